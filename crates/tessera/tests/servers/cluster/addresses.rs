//! Clusters whose nodes all restart with new addresses at once, as in Kubernetes.

use crate::common::{eventually, free_ports, installed};
use std::time::Duration;
use tessera_testkit::{Cluster, Server, await_well, field_of};

/// The directives of a node that lives at this address. Tests reach it at 127.0.0.1 too.
fn home<'a>(ip: &'a str, more: &[&'a str]) -> Vec<&'a str> {
    let second = if ip == "127.0.0.1" { "127.0.0.9" } else { ip };
    let own = [
        "--cluster-enabled",
        "yes",
        "--cluster-node-timeout",
        "3000",
        "--bind",
        "127.0.0.1",
        second,
        "--cluster-announce-ip",
        ip,
    ];
    [&own, more].concat()
}

/// Two primaries and a replica of the second, one at each of these addresses.
fn cluster(root: &std::path::Path, ips: [&str; 3], more: &[&str]) -> [Server; 3] {
    let nodes = ips.map(|ip| Server::tessera(root, &home(ip, more)));
    Cluster::shards(2).replicas_of(&[1]).form(&nodes.each_ref());
    let [first, _, replica] = &nodes;
    await_replica(replica);
    for (node, ip) in nodes.iter().zip(ips) {
        let seen = first.say("CLUSTER NODES").text();
        assert!(seen.contains(&format!("{ip}:{}@", node.port)), "{seen}");
    }
    nodes
}

#[track_caller]
fn await_replica(replica: &Server) {
    eventually("the replica follows", || {
        let info = replica.say("INFO replication").text();
        let is_up = field_of(&info, "master_link_status") == "up";
        if is_up { Ok(()) } else { Err(info) }
    });
}

/// Every node reaches all others, at their new addresses.
#[track_caller]
fn await_found(nodes: &[Server; 3], ips: [&str; 3]) {
    await_well(&nodes.iter().collect::<Vec<_>>());
    for node in nodes {
        eventually("all others are linked", || {
            let seen = node.say("CLUSTER NODES").text();
            let is_there = nodes.iter().zip(ips).all(|(other, ip)| {
                let place = format!(" {ip}:{}@", other.port);
                seen.lines().any(|line| line.contains(&place) && line.contains(" connected"))
            });
            if is_there { Ok(()) } else { Err(seen) }
        });
    }
    await_replica(&nodes[2]);
}

#[test]
fn a_cluster_with_new_addresses_finds_itself_at_the_seeds() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut nodes = cluster(temp.path(), ["127.0.0.2", "127.0.0.3", "127.0.0.4"], &[]);
    assert_eq!(nodes[0].say("SET {06S} v").text(), "OK");

    // When each node gets another address, of which some were others' before.
    nodes.iter_mut().for_each(Server::kill);
    let ips = ["127.0.0.3", "127.0.0.5", "127.0.0.2"];
    let seeds: Vec<String> =
        ips.iter().zip(&nodes).map(|(ip, node)| format!("{ip}:{}", node.port)).collect();
    let seeds: Vec<&str> =
        ["--cluster-seeds"].into_iter().chain(seeds.iter().map(String::as_str)).collect();
    for (node, ip) in nodes.iter_mut().zip(ips) {
        node.restart_with(&home(ip, &seeds));
    }

    // Then they find each other, and serve.
    await_found(&nodes, ips);
    assert_eq!(nodes[0].say("SET {06S} v").text(), "OK");
}

#[test]
fn a_cluster_with_new_addresses_finds_itself_by_its_host_names() {
    // Given: nodes that live elsewhere than their name will lead to.
    let temp = tempfile::tempdir().expect("a directory");
    let name = ["--cluster-announce-hostname", "localhost"];
    let mut nodes = cluster(temp.path(), ["127.0.0.2", "127.0.0.3", "127.0.0.4"], &name);
    nodes.iter_mut().for_each(Server::kill);
    for node in &mut nodes {
        node.restart_with(&home("127.0.0.1", &name)[..]);
    }
    await_found(&nodes, ["127.0.0.1"; 3]);
}

#[test]
fn a_cluster_with_new_addresses_goes_by_edited_files() {
    // Charts and operators for Kubernetes remember where each pod was. Before they start the nodes
    // they replace the addresses in nodes.conf, as `sed "s/ OLD:/ NEW:/g"` does.
    let temp = tempfile::tempdir().expect("a directory");
    let (before, after) =
        (["127.0.0.2", "127.0.0.3", "127.0.0.4"], ["127.0.0.5", "127.0.0.6", "127.0.0.7"]);
    let mut nodes = cluster(temp.path(), before, &[]);
    for node in &nodes {
        eventually("the others are in its file, which is written at leisure", || {
            let text = std::fs::read_to_string(node.dir.join("nodes.conf"));
            let text = text.map_err(|error| error.to_string())?;
            let are_there = before.iter().all(|ip| text.contains(&format!(" {ip}:")));
            if are_there { Ok(()) } else { Err(text) }
        });
    }
    nodes.iter_mut().for_each(Server::kill);
    for (node, ip) in nodes.iter_mut().zip(after) {
        let file = node.dir.join("nodes.conf");
        let mut text = std::fs::read_to_string(&file).expect("each node has written it");
        for (old, new) in before.iter().zip(after) {
            text = text.replace(&format!(" {old}:"), &format!(" {new}:"));
        }
        std::fs::write(&file, text).expect("writable");
        node.restart_with(&home(ip, &[]));
    }
    await_found(&nodes, after);
}

/// Starts a server that was killed on another port. The port is a part of the address.
fn restart_at(server: &mut Server, port: u16, more: &[&str]) {
    server.port = port;
    server.restart_with(&[&["--port", &port.to_string()], more].concat());
}

#[test]
fn nodes_that_exchange_their_addresses_find_each_other() {
    let temp = tempfile::tempdir().expect("a directory");
    let ips = ["127.0.0.1"; 3];
    let mut nodes = cluster(temp.path(), ips, &[]);
    let seeds = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.port));
    let seeds = ["--cluster-seeds", &seeds[0], &seeds[1], &seeds[2]];
    for order in [[1, 0, 2], [0, 2, 1], [1, 2, 0]] {
        let ports = order.map(|at| nodes[at].port);
        nodes.iter().for_each(|node| assert_eq!(node.say("CLUSTER SAVECONFIG").text(), "OK"));
        nodes.iter_mut().for_each(Server::kill);
        nodes.iter_mut().zip(ports).for_each(|(node, port)| restart_at(node, port, &seeds));
        await_found(&nodes, ips);
    }
}

#[test]
fn a_replica_keeps_its_data_while_another_server_has_its_primarys_address() {
    let temp = tempfile::tempdir().expect("a directory");
    let [_first, mut primary, replica] = cluster(temp.path(), ["127.0.0.1"; 3], &[]);
    let mut wire = primary.wire();
    assert_eq!(wire.say("SET a mine").text(), "OK");
    assert_eq!(wire.say("WAIT 1 0").integer(), 1);
    primary.kill();
    let refusals =
        || replica.log_text().matches("another server has the primary's address").count();
    for options in [["--cluster-enabled", "yes"], ["--cluster-enabled", "no"]] {
        let redis = Server::peer(&installed("redis-server"), temp.path(), &options);
        for mut other in [redis, Server::tessera(temp.path(), &options)] {
            other.kill();
            let before = refusals();
            restart_at(&mut other, primary.port, &[]);
            eventually("the replica has tried it", || {
                if refusals() > before { Ok(()) } else { Err(replica.log_text()) }
            });
            assert_eq!(other.wire().info("stats", "sync_full"), "0");
            assert_eq!(replica.say("DBSIZE").integer(), 1);
        }
    }
}

#[test]
fn a_replica_that_starts_without_its_primarys_address_is_a_replica() {
    let temp = tempfile::tempdir().expect("a directory");
    let [mut first, mut primary, mut replica] = cluster(temp.path(), ["127.0.0.1"; 3], &[]);
    assert_eq!(replica.say("CLUSTER SAVECONFIG").text(), "OK");
    [&mut first, &mut primary, &mut replica].into_iter().for_each(Server::kill);
    let file = replica.dir.join("nodes.conf");
    let text = std::fs::read_to_string(&file).expect("it has written it");
    let place = format!(":{}@", primary.port);
    std::fs::write(&file, text.replace(&format!("127.0.0.1{place}"), &place)).expect("writable");
    replica.restart();
    eventually("it is a replica", || match replica.wire().info("replication", "role") {
        role if role == "slave" => Ok(()),
        role => Err(role),
    });
    assert!(replica.say("FLUSHALL").is_error("READONLY"));
    primary.restart();
    await_replica(&replica);
}

#[test]
fn a_primary_with_old_data_finds_its_replica_through_one_seed_and_gives_way() {
    const TTL: Duration = Duration::from_secs(3);
    let temp = tempfile::tempdir().expect("a directory");
    let more = ["--appendonly", "yes", "--cluster-node-timeout", "15000"];
    let mut nodes = cluster(temp.path(), ["127.0.0.1"; 3], &more);
    // Given: the primary's file lacks the last write, and has keys that expire while it is down.
    let mut wire = nodes[1].wire();
    for key in 0..100 {
        wire.say(&format!("SET {{a}}{key} x PX {}", TTL.as_millis()));
    }
    wire.say("WAITAOF 1 1 0");
    let files = std::fs::read_dir(nodes[1].dir.join("appendonlydir")).expect("it is there");
    let paths = files.map(|file| file.expect("it is listed").path());
    let old = Vec::from_iter(paths.map(|path| (std::fs::read(&path).expect("readable"), path)));
    wire.say("SET a last");
    wire.say("WAITAOF 1 1 0");
    nodes.iter().for_each(|node| assert_eq!(node.say("CLUSTER SAVECONFIG").text(), "OK"));
    nodes.iter_mut().for_each(Server::kill);
    old.iter().for_each(|(bytes, path)| std::fs::write(path, bytes).expect("writable"));
    std::thread::sleep(TTL);

    // When all start at new addresses, and know only where the other primary is.
    let ports = [(); 3].map(|()| free_ports(1));
    let seed = ["--cluster-seeds", &format!("127.0.0.1:{}", ports[0])];
    nodes.iter_mut().zip(ports).for_each(|(node, port)| restart_at(node, port, &seed));

    let value = eventually("the replica has taken over", || match nodes[2].say("GET a") {
        reply if reply.is_error("") => Err(nodes[1].log_text()),
        reply => Ok(reply.text()),
    });
    assert_eq!(value, "last");
}

#[test]
fn a_host_name_in_place_of_an_address_leads_to_the_node() {
    let temp = tempfile::tempdir().expect("a directory");
    let ips = ["127.0.0.1"; 3];
    let mut nodes = cluster(temp.path(), ips, &[]);
    nodes.iter().for_each(|node| assert_eq!(node.say("CLUSTER SAVECONFIG").text(), "OK"));
    nodes.iter_mut().for_each(Server::kill);
    for node in &mut nodes {
        let file = node.dir.join("nodes.conf");
        let text = std::fs::read_to_string(&file).expect("each node has written it");
        std::fs::write(&file, text.replace(" 127.0.0.1:", " localhost:")).expect("writable");
        node.restart_with(&["--cluster-announce-ip", "localhost"]);
    }
    await_found(&nodes, ips);
    assert_eq!(nodes[0].say("CLUSTER NODES").text().matches(",localhost ").count(), 3);
}

#[test]
fn a_transaction_sees_the_host_name_that_it_has_set() {
    let options = ["--cluster-enabled", "yes", "--cluster-announce-hostname", "old.example"];
    let (_temp, server) = tessera_testkit::start(&options);
    let mut wire = server.wire();
    let mut exec = |lines: &[&str]| {
        wire.say("MULTI");
        lines.iter().for_each(|line| assert_eq!(wire.say(line).text(), "QUEUED"));
        wire.say("EXEC").array().iter().map(|reply| reply.text()).collect::<Vec<_>>()
    };
    let set = "CONFIG SET cluster-announce-hostname new.example";
    let replies = exec(&["CLUSTER NODES", set, "CLUSTER NODES", "PING"]);
    assert!(
        replies[0].contains("old.example") && replies[2].contains("new.example"),
        "{replies:?}"
    );
    assert_eq!(replies[3], "PONG");

    // No description shows what a later command changes.
    let replies = exec(&[set, "CLUSTER NODES", "CLUSTER ADDSLOTS 7", "CLUSTER NODES"]);
    assert!(replies[1].ends_with("connected\n") && replies[3].ends_with(" 7\n"), "{replies:?}");
}

#[test]
fn a_name_is_listened_on_with_all_its_addresses() {
    use std::net::{TcpListener, TcpStream, ToSocketAddrs};
    for bind in ["localhost", "localhost 127.0.0.1", "localhost *"] {
        let (_temp, server) = tessera_testkit::start(&["--bind", bind]);
        let all = ("localhost", server.port).to_socket_addrs().expect("a known name");
        for address in all.filter(|address| TcpListener::bind((address.ip(), 0)).is_ok()) {
            assert!(TcpStream::connect(address).is_ok(), "{bind}: {address}");
        }
    }
}

#[test]
fn a_primary_that_cannot_be_reached_is_named_in_the_log() {
    let (_temp, server) = tessera_testkit::start(&[]);
    let port = crate::common::free_ports(1);
    assert_eq!(server.say(&format!("REPLICAOF 127.0.0.1 {port}")).text(), "OK");
    let line = format!("# Error condition on socket for SYNC with 127.0.0.1:{port}: Connection");
    crate::common::eventually("the failure is logged", || {
        let log = server.log_text();
        if log.matches(&line).count() == 1 { Ok(()) } else { Err(log) }
    });
}
