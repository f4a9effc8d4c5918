//! `cluster config set` and `doctor` warn about dangerous values, and the worst can be undone.

use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, Sender};
use std::thread;
use std::time::{Duration, Instant};

use super::{doctor_says, shard};
use crate::common::{TESSERA, eventually, free_ports, installed};
use crate::voters::{await_text, cluster_info, run, run_well};
use tessera_testkit::Server;

/// A round trip then takes longer than the nodes need to notice a timeout.
const BUS_DELAY: Duration = Duration::from_millis(150);
const HANDSHAKE: Duration = Duration::from_millis(800);

fn value(node: &Server, name: &str) -> String {
    node.say(&format!("CONFIG GET {name}")).array()[1].text()
}

#[test]
fn config_set_warns_and_doctor_complains_until_the_value_is_corrected() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = shard(&temp, || "--maxmemory 100mb".to_owned());
    let entry = nodes[0].address();
    run_well(&format!("config {entry} set requirepass sesame"));
    let set = |pair: &str| run_well(&format!("config {entry} set {pair} --pass sesame"));
    let doctor_says = |part| doctor_says(&format!("{entry} --pass sesame"), part);
    for (wrong, finding, right) in [
        ("maxmemory 900000gb", "maxmemory is too high for the host", "maxmemory 100mb"),
        ("maxmemory 900000gb", "The disk is too small for maxmemory", "maxmemory 100mb"),
        ("appendonly no", "appendonly and snapshots are off on all nodes", "appendonly yes"),
        ("primaryauth seasme", "primaryauth does not work on all nodes", "primaryauth sesame"),
        ("primaryuser nobody", "primaryauth does not work on all nodes", "primaryuser default"),
    ] {
        let text = set(wrong);
        assert!(text.contains(finding) && text.contains("[OK]"), "{wrong}: {text}");
        assert!(!text.contains("seasme") && doctor_says(finding), "{wrong}: {text}");
        let text = set(right);
        assert!(!text.contains("WARNING") && !doctor_says(finding), "{right}: {text}");
    }
    let text = set("requirepass other primaryauth other");
    assert!(!text.contains("WARNING"), "{text}");
}

#[test]
fn a_person_is_asked_before_the_cluster_would_stop() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = shard(&temp, String::new);
    let on_terminal = |pair: &str, answer: &str| {
        let line = format!("'{TESSERA}' cluster config {} set {pair}", nodes[0].address());
        let mut command = Command::new(installed("script"));
        command.args(["-qefc", &line, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        let mut keys = child.stdin.take().unwrap();
        keys.write_all(answer.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        (output.status.success(), String::from_utf8_lossy(&output.stdout).contains("Set it anyway"))
    };
    for pair in ["cluster-node-timeout 5", "maxmemory 3", "min-sync-replicas 3"] {
        let name = pair.split(' ').next().unwrap();
        let before = value(&nodes[0], name);
        assert_eq!(on_terminal(pair, "no\n"), (false, true), "{pair}");
        assert_eq!(value(&nodes[0], name), before);
    }
    assert_eq!(on_terminal("min-sync-replicas 1", ""), (true, false));
    assert_eq!(on_terminal("min-sync-replicas 4 --cluster-yes", ""), (true, false));
    assert_eq!(on_terminal("min-sync-replicas 3", "yes\n"), (true, true));
    assert_eq!(value(&nodes[0], "min-sync-replicas"), "3");
}

/// Options that make a node's peers reach its bus late, as on a busy machine. Each connection that
/// gets through is sent to `links`.
fn delayed_bus(links: Sender<TcpStream>) -> String {
    let (bus, front) = (free_ports(1), free_ports(1));
    let listener = TcpListener::bind(("127.0.0.1", front)).unwrap();
    thread::spawn(move || {
        for peer in listener.incoming().flatten() {
            let links = links.clone();
            thread::spawn(move || connect_late(peer, bus, &links));
        }
    });
    format!("--cluster-port {bus} --cluster-announce-bus-port {front}")
}

/// As with a slow TLS handshake, nothing arrives of a connection that is given up early.
fn connect_late(mut peer: TcpStream, port: u16, links: &Sender<TcpStream>) -> io::Result<()> {
    let mut early = Vec::new();
    peer.set_read_timeout(Some(HANDSHAKE))?;
    let deadline = Instant::now() + HANDSHAKE;
    while Instant::now() < deadline {
        let mut buffer = [0; 4096];
        match peer.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => early.extend(&buffer[..count]),
            Err(_) => break,
        }
    }
    peer.set_read_timeout(None)?;
    links.send(peer.try_clone()?).map_err(io::Error::other)?;
    let mut node = TcpStream::connect(("127.0.0.1", port))?;
    node.write_all(&early)?;
    pass_on_late(peer.try_clone()?, node.try_clone()?);
    pass_on_late(node, peer);
    Ok(())
}

fn pass_on_late(mut from: TcpStream, mut to: TcpStream) {
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(count @ 1..) = from.read(&mut buffer) {
            thread::sleep(BUS_DELAY);
            if to.write_all(&buffer[..count]).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

#[test]
fn a_node_timeout_that_keeps_the_nodes_apart_can_be_undone() {
    let temp = tempfile::tempdir().unwrap();
    let (sender, links) = mpsc::channel();
    let nodes = shard(&temp, || delayed_bus(sender.clone()));
    let entry = nodes[0].address();
    let mut reports = String::new();
    for (undo, right) in
        [("set cluster-node-timeout 20000", "20000"), ("unset cluster-node-timeout", "15000")]
    {
        // A single voter would need nobody for a change.
        eventually("all nodes vote", || {
            let voters = nodes.each_ref().map(|it| cluster_info(it, "cluster_settings_voters"));
            let is_all = voters.iter().all(|ids| ids.split(',').count() == nodes.len());
            if is_all { Ok(()) } else { Err(format!("{voters:?}")) }
        });
        // The reply may be an error, since the value can take effect before it is confirmed.
        let (_, text) = run(&format!("config {entry} set cluster-node-timeout 5"));
        assert!(text.contains("is only 5 milliseconds"), "{text}");
        await_text(&format!("doctor {entry}"), "is only 5 milliseconds on all nodes");
        // A busy link can outlive the timeout, but none can be opened again.
        for link in links.try_iter() {
            let _ = link.shutdown(Shutdown::Both);
        }
        await_text(&format!("doctor {entry}"), "does not reach");
        reports += &run_well(&format!("config {entry} {undo}"));
        eventually("the cluster works", || match run(&format!("doctor {entry}")) {
            (true, _) if nodes.iter().all(|it| value(it, "cluster-node-timeout") == right) => {
                Ok(())
            }
            (_, text) => Err(text),
        });
    }
    // A link may be opened by chance, while a starved node misses its timeouts.
    assert!(reports.contains("keeps the nodes apart"), "{reports}");
}
