//! Tessera as a Sentinel: its file, its scripts, its commands, and a coordinated failover.

use crate::common::{eventually, free_ports, http, installed, redis8_server, valkey_server};
use crate::sentinel::value;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use tessera_testkit::{Reply, Server, run_to_end};

const TESSERA: &str = env!("CARGO_BIN_EXE_tessera");

/// The program under the name of a server, as the peers are started.
pub(crate) fn own_program(root: &Path) -> PathBuf {
    let link = root.join("tessera-server");
    let _ = std::os::unix::fs::symlink(TESSERA, &link);
    link
}

fn start(root: &Path, lines: &str) -> Server {
    Server::sentinel(&own_program(root), root, lines)
}

/// The file of a Sentinel, for another one on another port.
fn lines_of(sentinel: &Server) -> String {
    let text = std::fs::read_to_string(sentinel.dir.join("sentinel.conf")).expect("it is there");
    let is_kept = |line: &&str| !line.starts_with("port ") && !line.starts_with("dir ");
    text.lines().filter(is_kept).map(|line| format!("{line}\n")).collect()
}

#[test]
fn the_file_goes_back_and_forth_between_tessera_and_its_peers() {
    let temp = tempfile::tempdir().expect("a directory");
    let (port, peer, candidate) = (free_ports(3), "b".repeat(40), "c".repeat(40));
    let first = format!(
        "SENTINEL MONITOR shard 127.0.0.1 {port} 2\r\nsentinel auth-pass shard secret\r\n\
         sentinel master-reboot-down-after-period shard 7\r\n\
         sentinel known-slave shard 127.0.0.1 {}\r\n\
         sentinel known-sentinel shard 127.0.0.1 {} {peer}\r\n",
        port + 1,
        port + 2
    );
    let vote = |sentinel: &Server, epoch: i64| {
        let line = format!("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 {port} {epoch} {candidate}");
        let reply = sentinel.say(&line);
        (reply.array()[1].text(), reply.array()[2].integer())
    };
    let state = |sentinel: &Server| {
        let about = sentinel.say("SENTINEL MASTER shard");
        let fields = ["port", "quorum", "num-slaves", "num-other-sentinels"];
        (sentinel.say("SENTINEL MYID").text(), fields.map(|name| value(&about, name)))
    };
    for program in &[installed("redis-server"), redis8_server(), valkey_server()] {
        let ours = start(temp.path(), &first);
        assert_eq!(vote(&ours, 5), (candidate.clone(), 5));
        let theirs = Server::sentinel(program, temp.path(), &lines_of(&ours));
        assert_eq!(state(&theirs), state(&ours), "{program:?}");
        assert_eq!(vote(&theirs, 5), ("*".to_owned(), 5), "it has voted in that epoch");
        assert_eq!(vote(&theirs, 6), (candidate.clone(), 6));
        let again = start(temp.path(), &lines_of(&theirs));
        assert_eq!(state(&again), state(&ours), "{program:?}");
        assert_eq!(vote(&again, 6), ("*".to_owned(), 6));
        assert!(lines_of(&again).contains("sentinel auth-pass shard secret"));
    }
}

#[test]
fn no_vote_is_sent_while_the_file_cannot_be_written() {
    let (temp, port) = (tempfile::tempdir().expect("a directory"), free_ports(1));
    let sentinel = start(temp.path(), &format!("sentinel monitor shard 127.0.0.1 {port} 2"));
    let file = sentinel.dir.join("sentinel.conf");
    std::fs::remove_file(&file).and_then(|()| std::fs::create_dir(&file)).expect("it is ours");
    let request = format!("SENTINEL IS-PRIMARY-DOWN-BY-ADDR 127.0.0.1 {port} 1 {}", "c".repeat(40));
    for _ in 0..2 {
        assert!(sentinel.say(&request).is_error("ERR Failed to save config file"));
    }
    std::fs::remove_dir(&file).expect("it is ours");
    assert_eq!(sentinel.say(&request).array()[2].integer(), 1);
    assert!(lines_of(&sentinel).contains("sentinel leader-epoch shard 1"));
}

#[test]
fn a_sentinel_has_its_own_commands_and_metrics() {
    let (temp, port) = (tempfile::tempdir().expect("a directory"), free_ports(2));
    let sentinel = start(temp.path(), &format!("metrics-port {port}"));
    let monitor = format!("SENTINEL MONITOR shard 127.0.0.1 {} 1", port + 1);
    sentinel.run_all(&[&monitor, "SENTINEL SET shard quorum 2", "SENTINEL FLUSHCONFIG"]);
    for (line, count) in [
        ("SENTINEL MASTERS", 1),
        ("SENTINEL PRIMARIES", 1),
        ("SENTINEL SLAVES shard", 0),
        ("SENTINEL SENTINELS shard", 0),
        ("SENTINEL PENDING-SCRIPTS", 0),
        ("SENTINEL INFO-CACHE shard", 2),
        ("SENTINEL GET-PRIMARY-ADDR-BY-NAME shard", 2),
        ("SENTINEL CONFIG GET announce*", 6),
        ("SENTINEL DEBUG", 26),
        ("SENTINEL SIMULATE-FAILURE HELP", 2),
        ("SENTINEL HELP", 51),
        ("ROLE", 2),
    ] {
        assert_eq!(sentinel.say(line).array().len(), count, "{line}");
    }
    for (line, error) in [
        ("SET a b", "ERR unknown command"),
        ("PUBLISH a b", "ERR Only HELLO"),
        ("SENTINEL CKQUORUM shard", "NOQUORUM 1 usable"),
        ("SENTINEL FAILOVER shard", "NOGOODSLAVE"),
        ("SENTINEL SET shard quorum 1 parallel-syncs x", "ERR Invalid argument 'x'"),
        ("SENTINEL SET shard notification-script /bin/true", "ERR Reconfiguration of scripts"),
    ] {
        assert!(sentinel.say(line).is_error(error), "{line}");
    }
    assert_eq!(value(&sentinel.say("SENTINEL PRIMARY shard"), "quorum"), "2");
    let (_, metrics) = http::get(port, "/metrics").expect("they are served");
    assert!(metrics.contains("\nredis_sentinel_masters 1\n"), "{metrics}");
    assert_eq!(sentinel.say("SENTINEL RESET sh*").integer(), 1);
    sentinel.run_all(&["SENTINEL REMOVE shard"]);
    assert_eq!(sentinel.wire().info("sentinel", "sentinel_masters"), "0");
    assert!(Server::tessera(temp.path(), &[]).say("SENTINEL MYID").is_error("ERR unknown command"));
}

#[test]
fn a_coordinated_failover_loses_no_write_and_scripts_get_plain_arguments() {
    // Given a primary with a replica, under a name that a shell would expand.
    let temp = tempfile::tempdir().expect("a directory");
    let [primary, replica] = [(); 2].map(|()| Server::tessera(temp.path(), &[]));
    replica.follow(&primary);
    let (name, script) = ("$(id) x", temp.path().join("script"));
    std::fs::write(&script, "#!/bin/sh\nprintf '%s|' \"$@\" >> \"$0.out\"\n").expect("it is ours");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).expect("it is ours");
    let (from, to, path) = (primary.port, replica.port, script.display());
    let lines = format!(
        "sentinel monitor '{name}' 127.0.0.1 {from} 1\nsentinel client-reconfig-script '{name}' {path}"
    );
    let sentinel = start(temp.path(), &lines);
    // A busy machine must not put it into TILT mode.
    sentinel.run_all(&["SENTINEL DEBUG tilt-trigger 60000"]);

    // When a client counts until it is refused or disconnected.
    let mut wire = primary.wire();
    let counter = std::thread::spawn(move || {
        let replies = std::iter::repeat_with(|| wire.try_ask(&["INCR", "count"]));
        replies.take_while(|reply| matches!(reply, Ok(Reply::Integer(_)))).count()
    });
    eventually("the failover begins", || {
        let reply = sentinel.wire().ask(&["SENTINEL", "FAILOVER", name, "COORDINATED"]).text();
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });

    // Then the new primary has all that was acknowledged.
    let acknowledged = counter.join().expect("it does not panic");
    let wanted = format!("{name}|leader|start|127.0.0.1|{from}|127.0.0.1|{to}|");
    eventually("the script has run", || {
        let said = std::fs::read_to_string(script.with_extension("out")).unwrap_or_default();
        if said == wanted { Ok(()) } else { Err(said) }
    });
    let count =
        eventually("it takes writes", || match replica.wire().try_ask(&["INCRBY", "count", "0"]) {
            Ok(Reply::Integer(count)) => Ok(count),
            other => Err(format!("{other:?}")),
        });
    assert_eq!(count, acknowledged as i64);
}

#[test]
fn a_file_that_is_a_bind_mount_is_saved_in_place() {
    let temp = tempfile::tempdir().expect("a directory");
    let monitor = format!("sentinel monitor shard 127.0.0.1 {} 2", free_ports(1));
    let mut sentinel = start(temp.path(), &monitor);
    sentinel.kill();
    let file = sentinel.dir.join("sentinel.conf");
    let mounted = Command::new("mount").arg("--bind").args([&file, &file]).output();
    assert!(mounted.is_ok_and(|output| output.status.success()), "mounting needs root");
    sentinel.restart();
    let reply = sentinel.say("SENTINEL REMOVE shard");
    Command::new("umount").arg("-l").arg(&file).status().expect("it runs");
    assert_eq!(reply.text(), "OK");
    let lines = lines_of(&sentinel);
    assert!(lines.contains("sentinel myid") && !lines.contains("shard"), "{lines}");
}

#[test]
fn a_file_in_a_directory_that_is_not_writable_is_saved_in_place() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(1);
    let file = temp.path().join("sentinel.conf");
    let monitor = format!("sentinel monitor shard 127.0.0.1 {} 2", free_ports(1));
    std::fs::write(&file, format!("port {port}\nbind 127.0.0.1\n{monitor}\n")).expect("it is ours");
    std::fs::set_permissions(temp.path(), PermissionsExt::from_mode(0o555)).expect("it is ours");
    // Root obeys permissions without this capability.
    let args = ["--bounding-set", "-dac_override", TESSERA, "sentinel", "sentinel.conf"];
    let args = args.map(str::to_owned).to_vec();
    let mut sentinel = Server::run(&installed("setpriv"), args, port, temp.path().to_owned());
    sentinel.await_log("overwritten in place");
    let id = sentinel.say("SENTINEL MYID").text();
    assert_eq!(sentinel.say("SENTINEL REMOVE shard").text(), "OK");
    sentinel.kill();
    sentinel.restart();
    assert_eq!(sentinel.say("SENTINEL MYID").text(), id);
    assert!(!lines_of(&sentinel).contains("shard"));
}

#[test]
fn a_template_may_leave_an_optional_number_empty() {
    let temp = tempfile::tempdir().expect("a directory");
    let monitor = format!("sentinel monitor m 127.0.0.1 {} 2", free_ports(1));
    let empty =
        "sentinel announce-ip \"\"\nsentinel announce-port \"\"\nsentinel parallel-syncs m ''";
    let sentinel = start(temp.path(), &format!("{monitor}\n{empty}"));
    assert_eq!(value(&sentinel.say("SENTINEL CONFIG GET announce-port"), "announce-port"), "0");
    assert_eq!(value(&sentinel.say("SENTINEL MASTER m"), "parallel-syncs"), "1");
}

#[test]
fn a_file_may_have_fractions_and_a_bad_monitor_line_is_explained() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(1);
    let lines = format!("sentinel monitor m 127.0.0.1 {port} 2.0\nsentinel parallel-syncs m 3.5");
    let about = start(temp.path(), &lines).say("SENTINEL MASTER m");
    assert_eq!(["quorum", "parallel-syncs"].map(|name| value(&about, name)), ["2", "3"]);
    for (rest, error) in [
        ("127.0.0.1:6379 2", "separate words"),
        ("127.0.0.1 6379", "Wrong number of arguments"),
        ("127.0.0.1 6379 0.5", "Quorum must be"),
    ] {
        let line = format!("sentinel monitor m {rest}");
        std::fs::write(temp.path().join("bad.conf"), line).expect("it is ours");
        let (status, said) = run_to_end(&["bad.conf", "--sentinel"], temp.path());
        assert!(!status.success() && said.contains(error), "{said}");
    }
}

#[test]
fn an_empty_replica_does_not_replace_a_primary_that_restarts() {
    // Given a primary with an append-only file, and a replica without files.
    let temp = tempfile::tempdir().expect("a directory");
    let mut primary =
        Server::tessera(temp.path(), &["--appendonly", "yes", "--appendfsync", "always"]);
    let port = primary.port.to_string();
    let mut replica = Server::tessera(temp.path(), &["--replicaof", "127.0.0.1", &port]);
    primary.run_all(&["SET key value"]);
    replica.await_info("master_link_status", "up");
    let sentinel = start(temp.path(), &format!("sentinel monitor m 127.0.0.1 {port} 1"));
    sentinel.run_all(&["SENTINEL DEBUG tilt-trigger 60000"]);
    sentinel.await_log("+slave");

    // When both stop, and the Sentinel sees the replica return first.
    replica.kill();
    primary.kill();
    replica.restart();
    sentinel.await_log("+odown");
    eventually("the Sentinel has the replica's INFO", || {
        let replicas = sentinel.say("SENTINEL REPLICAS m");
        let time = value(&replicas.array()[0], "master-link-down-time");
        if time == "-1000" { Ok(()) } else { Err(time) }
    });
    primary.restart();

    // Then the data is kept.
    replica.await_info("master_link_status", "up");
    assert_eq!(replica.say("GET key").text(), "value");
    assert!(!sentinel.log_text().contains("+try-failover"));
}
