//! Sentinels that use TLS with their servers, their clients and each other.

use std::path::Path;

use super::{TIMERS, await_discovery, field};
use crate::common::certificates::Certificates;
use crate::common::{eventually, free_ports};
use tessera_testkit::{Server, Wire};

/// A server or a Sentinel, and its TLS port.
struct Node<'a> {
    process: Server,
    port: u16,
    certificates: &'a Certificates,
}

impl<'a> Node<'a> {
    fn server(root: &Path, certificates: &'a Certificates) -> Node<'a> {
        let port = free_ports(1);
        let file = root.join(format!("{port}.conf"));
        std::fs::write(&file, tls_lines(certificates, port)).unwrap();
        let process = Server::tessera_with_file(root, file.to_str().unwrap(), &[]);
        // The harness needs the plain port only to see that the server has started.
        process.run_all(&["CONFIG SET port 0"]);
        Node { process, port, certificates }
    }

    fn sentinel(root: &Path, certificates: &'a Certificates, lines: &str) -> Node<'a> {
        let port = free_ports(1);
        let mut process = super::start(root, &(tls_lines(certificates, port) + lines));
        // A Sentinel has no CONFIG SET, so closing its plain port takes a restart.
        process.kill();
        process.respawn_with(&["--port", "0"]);
        let node = Node { process, port, certificates };
        node.await_reply(&TIMERS.split(' ').collect::<Vec<_>>(), "OK");
        node
    }

    fn wire(&self) -> Wire {
        self.certificates.connect(self.port, Some("node")).unwrap()
    }

    /// Waits for a reply. A failover disconnects clients, so each attempt has its own connection.
    #[track_caller]
    fn await_reply(&self, words: &[&str], wanted: &str) {
        eventually(wanted, || {
            let wire = self.certificates.connect(self.port, Some("node"));
            let reply = wire.and_then(|mut wire| wire.try_ask(words));
            let text = reply.map_err(|error| error.to_string())?.text();
            if text.contains(wanted) { Ok(()) } else { Err(text) }
        });
    }
}

fn tls_lines(certificates: &Certificates, port: u16) -> String {
    let mut lines = format!("tls-port {port}\ntls-replication yes\n");
    for pair in certificates.options().chunks(2) {
        lines += &format!("{} \"{}\"\n", pair[0].trim_start_matches('-'), pair[1]);
    }
    lines
}

#[test]
fn sentinels_find_each_other_and_replace_a_primary_over_tls() {
    // Given a primary with a replica, and two Sentinels that need each other's votes.
    let temp = tempfile::tempdir().unwrap();
    let certificates = Certificates::new(temp.path());
    let [mut primary, replica] = [(); 2].map(|()| Node::server(temp.path(), &certificates));
    assert_eq!(primary.wire().say("SET key before").text(), "OK");
    assert_eq!(replica.wire().say(&format!("REPLICAOF 127.0.0.1 {}", primary.port)).text(), "OK");
    replica.await_reply(&["INFO"], "master_link_status:up");
    let lines = format!(
        "sentinel monitor shard 127.0.0.1 {} 2\nsentinel failover-timeout shard 10000\n",
        primary.port
    );
    let sentinels = [(); 2].map(|()| Node::sentinel(temp.path(), &certificates, &lines));
    for (sentinel, other) in sentinels.iter().zip(sentinels.iter().rev()) {
        let mut wire = sentinel.wire();
        await_discovery(&mut wire, 1);
        let known = wire.say("SENTINEL SENTINELS shard");
        assert_eq!(field(&known.array()[0], "port"), other.port.to_string());
        let anonymous = certificates.connect(sentinel.port, None);
        assert!(anonymous.and_then(|mut wire| wire.try_ask(&["PING"])).is_err());
    }

    // When the primary dies.
    primary.process.kill();

    // Then both name the replica's TLS port, which accepts writes.
    for sentinel in &sentinels {
        sentinel.await_reply(&["INFO"], &format!("status=ok,address=127.0.0.1:{},", replica.port));
        let address = sentinel.wire().say("SENTINEL GET-MASTER-ADDR-BY-NAME shard");
        assert_eq!(address.array()[1].text(), replica.port.to_string());
    }
    assert_eq!(replica.wire().say("SET key after GET").text(), "before");

    // And the old primary becomes a replica when it returns.
    primary.process.respawn_with(&["--port", "0"]);
    primary.await_reply(&["INFO"], "master_link_status:up");
    primary.await_reply(&["GET", "key"], "after");
}

#[test]
fn a_server_with_an_untrusted_certificate_counts_as_down() {
    let [ours, theirs] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let trusted = Certificates::new(ours.path());
    let untrusted = Certificates::new(theirs.path());
    let server = Node::server(theirs.path(), &untrusted);
    let mut admin = server.wire();
    // Only the Sentinel has a reason to refuse the connection.
    assert_eq!(admin.say("CONFIG SET tls-auth-clients no").text(), "OK");
    let lines = format!(
        "sentinel monitor shard 127.0.0.1 {} 2\nsentinel down-after-milliseconds shard 1000\n",
        server.port
    );
    let sentinel = Node::sentinel(ours.path(), &trusted, &lines);
    let known_run_id = || field(&sentinel.wire().say("SENTINEL MASTER shard"), "runid");
    sentinel.process.await_log("+sdown master shard");
    assert_eq!(known_run_id(), "");

    let [certificate, key] = ["crt", "key"].map(|ending| trusted.path("node", ending));
    let words = ["CONFIG", "SET", "tls-cert-file", &certificate, "tls-key-file", &key];
    assert_eq!(admin.ask(&words).text(), "OK");
    sentinel.process.await_log("-sdown master shard");
    let run_id = admin.info("server", "run_id");
    eventually("the Sentinel has the server's INFO", || {
        let known = known_run_id();
        if known == run_id { Ok(()) } else { Err(known) }
    });
}
