//! A single server: data types, replication, files, threads, clients and security.

use crate::common::certificates::Certificates;
use crate::common::{free_ports, modules, values};
use crate::tessera;
use tessera_testkit::{Server, command, start};

const WITH_DEBUG: [&str; 2] = ["--enable-debug-command", "yes"];

/// Adds values of every type, and returns the digest of all data.
fn fill(server: &Server, prefix: &str) -> String {
    let before = digest(server);
    values::fill(server, prefix);
    modules::fill(&mut server.wire(), &format!("{prefix}module:"));
    let after = digest(server);
    assert_ne!(after, before);
    after
}

fn digest(server: &Server) -> String {
    server.say("DEBUG DIGEST").text()
}

#[test]
fn a_replica_gets_every_type_by_snapshot_and_by_stream() {
    let (temp, primary) = start(&WITH_DEBUG);
    fill(&primary, "before:");
    let replica = Server::tessera(temp.path(), &WITH_DEBUG);
    replica.follow(&primary);
    fill(&primary, "after:");
    primary.run_all(&["SET last 1", "WAIT 1 0"]);
    assert_eq!(digest(&replica), digest(&primary));
}

#[test]
fn every_type_survives_a_crash_in_a_snapshot() {
    let (_temp, mut server) = start(&WITH_DEBUG);
    let expected = fill(&server, "");
    server.run_all(&["BGSAVE"]);
    server.await_info("rdb_changes_since_last_save", "0");
    server.kill();
    server.restart();
    assert_eq!(digest(&server), expected);
}

#[test]
fn every_type_survives_a_crash_in_the_append_only_file() {
    let (_temp, mut server) = start(&[WITH_DEBUG, ["--appendonly", "yes"]].concat());
    fill(&server, "");
    server.run_all(&["SET last 1", "WAITAOF 1 0 0"]);
    let expected = digest(&server);
    server.kill();
    server.restart();
    assert_eq!(digest(&server), expected);
}

#[test]
fn clients_on_several_threads_lose_no_increment() {
    let (temp, server) = start(&["--io-threads", "4"]);
    tessera(temp.path(), &format!("bench -p {} -c 8 -n 4000 -q INCR counter", server.port));
    assert_eq!(server.say("GET counter").text(), "4000");
}

#[test]
fn blocked_clients_and_subscribers_are_woken() {
    let (_temp, server) = start(&[]);
    let mut subscriber = server.wire();
    subscriber.say("SUBSCRIBE news");
    let mut worker = server.wire();
    worker.send(&command(&["BLPOP", "jobs", "0"])).expect("it is connected");
    server.await_info("blocked_clients", "1");

    server.run_all(&["RPUSH jobs first", "PUBLISH news hello"]);
    assert_eq!(worker.read_reply().expect("a job").array()[1].text(), "first");
    assert_eq!(subscriber.read_reply().expect("a message").array()[2].text(), "hello");
}

#[test]
fn a_user_logs_in_over_tls_and_reaches_only_its_own_keys() {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    let port = free_ports(1);
    let mut options = certificates.options();
    options.extend(["--tls-port".to_owned(), port.to_string()]);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let server = Server::tessera(temp.path(), &options);
    server.run_all(&["ACL SETUSER app on >secret ~app:* +@all", "ACL SETUSER default off"]);

    let mut client = certificates.connect(port, Some("node")).expect("a handshake");
    assert!(client.say("SET app:key 1").is_error("NOAUTH"));
    assert_eq!(client.say("AUTH app secret").text(), "OK");
    assert_eq!(client.say("SET app:key 1").text(), "OK");
    assert!(client.say("SET other 1").is_error("NOPERM"));
}
