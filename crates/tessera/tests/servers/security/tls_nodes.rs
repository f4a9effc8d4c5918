//! Nodes that speak TLS with each other: replicas, the cluster bus, other servers as peers.

use std::io::Read;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::certificates::Certificates;
use crate::common::cluster::tag_in;
use crate::common::primaries::await_compact_packets;
use crate::common::{eventually, free_ports, installed, valkey_server};
use tempfile::TempDir;
use tessera_testkit::{Reply, Server, Wire, field_of};

/// A node with its ports: without TLS for the test, and with it for all others.
struct Node {
    server: Server,
    tls_port: u16,
}

impl Node {
    /// Starts a server that speaks TLS with others; `None`: Tessera.
    fn start(peer: Option<&Path>, certificates: &Certificates, root: &Path, more: &[&str]) -> Node {
        let tls_port = free_ports(1);
        let text = tls_port.to_string();
        let own = certificates.options();
        let own = own.iter().map(String::as_str);
        let options: Vec<&str> = ["--tls-port", &text, "--tls-replication", "yes"]
            .into_iter()
            .chain(own)
            .chain(more.iter().copied())
            .collect();
        let server = match peer {
            Some(program) => Server::peer(program, root, &options),
            None => Server::tessera(root, &options),
        };
        Node { server, tls_port }
    }

    fn follow(&self, primary: &Node) {
        let line = format!("REPLICAOF 127.0.0.1 {}", primary.tls_port);
        assert_eq!(self.server.say(&line).text(), "OK");
    }

    #[track_caller]
    fn await_link(&self) {
        eventually("the link is up", || {
            let text = self.server.wire().ask(&["INFO", "replication"]).text();
            let is_up = field_of(&text, "master_link_status") == "up";
            if is_up { Ok(()) } else { Err(text) }
        });
    }

    /// Waits until a key has this value.
    #[track_caller]
    fn await_value(&self, key: &str, value: &str) {
        eventually("the key has arrived", || {
            let found = self.server.say(&format!("GET {key}"));
            if found == Reply::Bulk(value.into()) { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
}

fn certificates() -> (TempDir, Certificates) {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    (temp, certificates)
}

/// Writes keys of many sizes; gives how many.
fn fill(server: &Server) -> i64 {
    const KEYS: i64 = 2000;
    let mut wire = server.wire();
    for at in 0..KEYS {
        let value = "v".repeat(1 << (at % 14));
        assert_eq!(wire.ask(&["SET", &format!("key:{at}"), &value]).text(), "OK");
    }
    let large = vec![b'x'; 9 << 20];
    assert_eq!(wire.ask(&[&b"SET"[..], b"large", &large]).text(), "OK");
    KEYS + 1
}

#[track_caller]
fn assert_same(one: &Server, other: &Server) {
    let digest = |server: &Server| server.say("DEBUG DIGEST").text();
    eventually("both have the same data", || {
        let both = [digest(one), digest(other)];
        if both[0] == both[1] { Ok(()) } else { Err(format!("{both:?}")) }
    });
}

#[test]
fn a_replica_over_tls_has_all_data_in_every_way_of_getting_it() {
    let (temp, certificates) = certificates();
    let debug = ["--enable-debug-command", "yes"];
    let start = |more: &[&str]| {
        let more = [&debug[..], more].concat();
        Node::start(None, &certificates, temp.path(), &more)
    };
    let (primary, replica) = (start(&[]), start(&[]));
    let keys = fill(&primary.server);
    replica.follow(&primary);
    replica.await_link();
    assert_eq!(replica.server.say("DBSIZE").integer(), keys);
    assert_same(&primary.server, &replica.server);

    // The stream goes on, also what is larger than any buffer; each reply comes after it.
    let mut wire = primary.server.wire();
    fill(&primary.server);
    assert_eq!(wire.say("SET last one").text(), "OK");
    assert_eq!(wire.say("WAIT 1 20000").integer(), 1);
    assert_eq!(replica.server.say("GET last").text(), "one");
    assert_same(&primary.server, &replica.server);
    // The replica has named its TLS port: that is where others find it.
    let line = wire.info("replication", "slave0");
    assert!(line.contains(&format!("port={},state=online", replica.tls_port)), "{line}");

    // A connection that breaks is resumed.
    assert_eq!(wire.say("CLIENT KILL TYPE replica").integer(), 1);
    assert_eq!(wire.say("SET after it").text(), "OK");
    replica.await_value("after", "it");
    assert_eq!(wire.info("stats", "sync_partial_ok"), "1");

    // By a file, whose length is told first; and to a replica of the replica.
    assert_eq!(wire.say("CONFIG SET repl-diskless-sync no").text(), "OK");
    let (third, fourth) = (start(&[]), start(&[]));
    third.follow(&primary);
    fourth.follow(&replica);
    for node in [&third, &fourth] {
        node.await_link();
        assert_same(&primary.server, &node.server);
    }

    // A primary that has no certificate of the authority is not followed.
    let (_other, foreign) = self::certificates();
    let stranger = Node::start(None, &foreign, temp.path(), &[]);
    third.follow(&stranger);
    eventually("it says why", || {
        let log = third.server.log_text();
        if log.contains("No TLS connection with primary") { Ok(()) } else { Err(log) }
    });
    assert_eq!(third.server.wire().info("replication", "master_link_status"), "down");
    assert_eq!(third.server.say("GET last").text(), "one");
}

#[test]
fn a_handshake_with_a_silent_primary_does_not_keep_a_replica_from_the_next() {
    let (temp, certificates) = certificates();
    let [primary, replica] = [(); 2].map(|()| Node::start(None, &certificates, temp.path(), &[]));
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let line = format!("REPLICAOF 127.0.0.1 {}", silent.local_addr().unwrap().port());
    assert_eq!(replica.server.say(&line).text(), "OK");
    let (mut socket, _) = silent.accept().unwrap();
    socket.read_exact(&mut [0]).unwrap();
    replica.follow(&primary);
    replica.await_link();
    let log = replica.server.log_text();
    assert!(!log.contains("No TLS connection"), "the handshake has timed out: {log}");
}

#[test]
fn a_node_may_be_another_to_those_that_it_connects_to() {
    let (temp, certificates) = certificates();
    certificates.sign("replicator", "replicator", &[]);
    let by_name = ["--tls-auth-clients-user", "CN"];
    let primary = Node::start(None, &certificates, temp.path(), &by_name);
    let line = "ACL SETUSER replicator on +psync +replconf +ping";
    assert_eq!(primary.server.say(line).text(), "OK");
    let [certificate, key] = ["crt", "key"].map(|end| certificates.path("replicator", end));
    let other = ["--tls-client-cert-file", &certificate, "--tls-client-key-file", &key];
    let replica = Node::start(None, &certificates, temp.path(), &other);
    replica.follow(&primary);
    replica.await_link();
    let listed = primary.server.say("CLIENT LIST TYPE replica").text();
    assert!(listed.contains(" user=replicator "), "{listed}");
}

#[test]
fn redis_and_this_server_follow_each_other_over_tls() {
    let redis = installed("redis-server");
    let (temp, certificates) = certificates();
    let start =
        |peer: Option<&Path>| Node::start(peer, &certificates, temp.path(), &["--save", ""]);
    for (primary, replica) in [(None, Some(redis.as_path())), (Some(redis.as_path()), None)] {
        let (primary, replica) = (start(primary), start(replica));
        let keys = fill(&primary.server);
        replica.follow(&primary);
        replica.await_link();
        assert_eq!(replica.server.say("DBSIZE").integer(), keys);
        assert_eq!(primary.server.say("SET after it").text(), "OK");
        replica.await_value("after", "it");

        // A key goes to the other server by TLS too, if the directives say so.
        assert_eq!(replica.server.say("REPLICAOF NO ONE").text(), "OK");
        assert_eq!(replica.server.say("FLUSHALL").text(), "OK");
        assert_eq!(primary.server.say("CONFIG SET tls-cluster yes").text(), "OK");
        let line = format!("MIGRATE 127.0.0.1 {} after 0 9000", replica.tls_port);
        assert_eq!(primary.server.say(&line).text(), "OK");
        assert_eq!(replica.server.say("GET after").text(), "it");
    }
}

/// Six nodes whose bus, replication and clients speak TLS, as redis-cli makes a cluster of them.
struct Cluster {
    nodes: Vec<Node>,
    certificates: Certificates,
    redis_cli: PathBuf,
    _temp: TempDir,
}

impl Cluster {
    /// `peer`: the last node is this program.
    fn start(redis_cli: PathBuf, peer: Option<&Path>) -> Cluster {
        const OPTIONS: [&str; 6] =
            ["--cluster-enabled", "yes", "--tls-cluster", "yes", "--cluster-node-timeout", "3000"];
        let (temp, certificates) = certificates();
        let start = |at| {
            let peer = peer.filter(|_| at == 5);
            Node::start(peer, &certificates, temp.path(), &OPTIONS)
        };
        let nodes: Vec<Node> = (0..6).map(start).collect();
        let cluster = Cluster { nodes, certificates, redis_cli, _temp: temp };
        let addresses = cluster.nodes.iter().map(|node| format!("127.0.0.1:{}", node.tls_port));
        let addresses: Vec<String> = addresses.collect();
        let mut words = vec!["--cluster", "create"];
        words.extend(addresses.iter().map(String::as_str));
        words.extend(["--cluster-replicas", "1", "--cluster-yes"]);
        let said = cluster.cli(&words);
        assert!(said.contains("[OK] All 16384 slots covered."), "{said}");
        cluster.await_ok(0..6);
        cluster
    }

    fn cli(&self, words: &[&str]) -> String {
        let mut command = Command::new(&self.redis_cli);
        command.args(self.certificates.cli_options("node")).args(words);
        let output = command.output().expect("redis-cli runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    }

    /// Waits until these nodes serve, and those that are replicas have their data.
    #[track_caller]
    fn await_ok(&self, nodes: impl IntoIterator<Item = usize>) {
        for at in nodes {
            eventually("the node is well", || {
                let mut wire = self.nodes[at].server.wire();
                let state = field_of(&wire.say("CLUSTER INFO").text(), "cluster_state");
                let link = wire.info("replication", "master_link_status");
                let is_well = state == "ok" && (link.is_empty() || link == "up");
                is_well.then_some(()).ok_or(format!("{at}: {state}, {link}"))
            });
        }
    }

    fn wire(&self, at: usize) -> Wire {
        self.certificates.connect(self.nodes[at].tls_port, Some("node")).expect("it is let in")
    }
}

/// All that a reply says, as one text.
fn words_of(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => items.iter().map(words_of).collect::<Vec<_>>().join(" "),
        Reply::Null => String::new(),
        other => other.text(),
    }
}

#[test]
fn a_cluster_over_tls_survives_the_loss_of_a_primary() {
    let redis_cli = installed("redis-cli");
    let mut cluster = Cluster::start(redis_cli, None);

    // Clients get the port that they can speak with.
    let tag = tag_in(&[(16_000, 16_383)]);
    let key = format!("{{{tag}}}:k");
    let moved = |wire: &mut Wire| {
        let reply = wire.ask(&["GET", &key]).text();
        reply.rsplit(':').next().and_then(|port| port.parse::<u16>().ok()).expect("a port")
    };
    let owner = &cluster.nodes[2];
    assert_eq!(moved(&mut cluster.wire(0)), owner.tls_port);
    assert_eq!(moved(&mut cluster.nodes[0].server.wire()), owner.server.port);
    for command in ["CLUSTER SLOTS", "CLUSTER NODES", "CLUSTER SHARDS"] {
        let encrypted = words_of(&cluster.wire(0).say(command));
        let plain = words_of(&cluster.nodes[0].server.say(command));
        assert!(encrypted.contains(&owner.tls_port.to_string()), "{command}: {encrypted}");
        assert!(plain.contains(&owner.server.port.to_string()), "{command}: {plain}");
    }
    let conf = std::fs::read_to_string(cluster.nodes[0].server.dir.join("nodes.conf"));
    let conf = conf.expect("it is there");
    assert!(conf.contains(&format!(",tls-port={},", owner.tls_port)), "{conf}");

    await_compact_packets(&cluster.nodes[0].server);
    slots_move_as_a_whole(&cluster);

    // When a primary is killed, then its replica takes over, over TLS.
    let first = cluster.nodes[0].tls_port.to_string();
    let set = ["-c", "-p", &first, "SET", &key, "kept"];
    assert!(cluster.cli(&set).contains("OK"));
    cluster.nodes[2].server.run_all(&[&format!("SET {key}:last 1"), "WAIT 1 0"]);
    cluster.nodes[2].server.kill();
    eventually("another node serves its slots", || {
        let said = cluster.cli(&["-c", "-p", &first, "GET", &key]);
        if said.contains("kept") { Ok(()) } else { Err(said) }
    });
    cluster.nodes[2].server.restart();
    cluster.await_ok(0..6);
    assert_eq!(cluster.nodes[2].server.wire().info("replication", "role"), "slave");
}

/// Moves a hundred slots of the first primary to the second one, with a key.
fn slots_move_as_a_whole(cluster: &Cluster) {
    let key = format!("{{{}}}:moves", tag_in(&[(100, 199)]));
    let [source, target] = [0, 1].map(|at| &cluster.nodes[at].server);
    assert_eq!(source.wire().ask(&["SET", &key, "along"]).text(), "OK");
    let name = target.say("CLUSTER MYID").text();
    let line = format!("CLUSTER MIGRATESLOTS SLOTSRANGE 100 199 NODE {name}");
    assert_eq!(source.say(&line).text(), "OK");
    eventually("the key has moved", || {
        let found = target.wire().ask(&["GET", &key]).text();
        if found == "along" { Ok(()) } else { Err(found) }
    });
}

#[test]
fn redis_is_a_node_of_a_cluster_over_tls() {
    let redis_cli = installed("redis-cli");
    let redis = installed("redis-server");
    peer_takes_over(Cluster::start(redis_cli, Some(&redis)));
}

#[test]
fn valkey_is_a_node_of_a_cluster_over_tls() {
    let valkey = valkey_server();
    peer_takes_over(Cluster::start(valkey.with_file_name("valkey-cli"), Some(&valkey)));
}

/// The last node replaces its primary, which then follows it.
fn peer_takes_over(mut cluster: Cluster) {
    let peer = cluster.nodes[5].server.say("ROLE");
    assert_eq!(peer.array()[0].text(), "slave", "redis-cli has made it a replica");
    let port: u16 = peer.array()[2].text().parse().expect("a port");
    let primary = cluster.nodes.iter().position(|node| node.tls_port == port).expect("one of them");
    cluster.nodes[primary].server.kill();
    eventually("it takes over", || {
        let role = cluster.nodes[5].server.say("ROLE").array()[0].text();
        if role == "master" { Ok(()) } else { Err(role) }
    });
    cluster.await_ok((0..6).filter(|&at| at != primary));
    cluster.nodes[primary].server.restart();
    cluster.await_ok(0..6);
}
