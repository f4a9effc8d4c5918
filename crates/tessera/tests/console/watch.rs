//! `tessera cluster watch` at a terminal, while a primary dies.

use std::process::{Command, Stdio};

use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, eventually, free_ports, installed};
use crate::terminal::Terminal;
use tessera_testkit::Wire;

/// Waits until a line of the screen has all these words.
#[track_caller]
fn await_line(terminal: &Terminal, words: &[&str]) {
    eventually("the line is shown", || {
        let lines = terminal.lines();
        let is_there = lines.iter().any(|line| words.iter().all(|word| line.contains(word)));
        if is_there { Ok(()) } else { Err(format!("{words:?} in\n{}", lines.join("\n"))) }
    });
}

#[test]
fn a_failover_is_seen_as_it_happens() {
    let script = installed("script");
    let home = tempfile::tempdir().expect("a directory");
    let mut cluster = UpCluster::start(&[]);
    let shards = cluster.shards();
    let place = |port: u16| format!("127.0.0.1:{port}");
    let (primary, replica) = (place(shards[0].primary), place(shards[0].replicas[0]));
    // Given: the view, by way of a node that is not going to die.
    let watch = format!("{TESSERA} cluster watch {}", place(shards[1].primary));
    let mut terminal = Terminal::run(&script, &watch, home.path(), (40, 120));
    await_line(&terminal, &["3 shards", "all 6 nodes answer"]);
    for port in cluster.ports() {
        await_line(&terminal, &[&place(port), " ok "]);
    }
    await_line(&terminal, &[&primary, "primary", "5461"]);

    // When a primary dies, then that is shown, and who takes its place.
    cluster.nodes.kill(shards[0].primary).expect("it runs");
    await_line(&terminal, &[&primary, "failed"]);
    await_line(&terminal, &[&replica, "primary", "5461", " ok "]);
    await_line(&terminal, &[&replica, "took over slots 0-5460 from", &primary]);

    // When a key ends it, then the terminal is as it was: its first screen, with a cursor.
    terminal.press("q");
    assert!(terminal.await_end().success());
    eventually("the terminal is as it was", || {
        if terminal.is_restored() { Ok(()) } else { Err(terminal.lines().join("\n")) }
    });
}

#[test]
fn without_a_terminal_there_is_another_way() {
    let mut watch = Command::new(TESSERA);
    watch.args(["cluster", "watch"]).stdin(Stdio::null());
    let output = watch.output().expect("it runs");
    assert_eq!(output.status.code(), Some(1));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("`tessera cluster status`"), "{errors}");
}

#[test]
fn up_shows_its_cluster_and_goes_on_without_the_view() {
    let script = installed("script");
    let home = tempfile::tempdir().expect("a directory");
    let (dir, port) = (home.path().join("cluster"), free_ports(6));
    let up = format!("{TESSERA} up --watch --no-persistence --port {port} --dir {}", dir.display());
    let mut terminal = Terminal::run(&script, &up, home.path(), (40, 120));
    await_line(&terminal, &["3 shards", "all 6 nodes answer"]);
    terminal.press("q");
    await_line(&terminal, &["The cluster goes on. Ctrl-C stops all nodes."]);
    assert_eq!(Wire::connect(port).expect("it runs").say("PING").text(), "PONG");
    terminal.press("\x03");
    await_line(&terminal, &["Stopped."]);
    assert!(terminal.await_end().success());
}
