//! Sentinels of Redis and Valkey watch Tessera servers. They find the replicas and each other,
//! replace a primary that is dead or halted, and make a replica of it when it comes back.

use crate::common::{await_halted, eventually, installed, valkey_server};
use rustix::process::Signal;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tessera_testkit::{Reply, Server, Wire, field_of};

/// The address that the servers tell others, as behind a NAT.
const ANNOUNCED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

#[test]
fn sentinels_replace_a_primary_that_fails() {
    let redis = installed("redis-server");
    fail_over_twice([&redis; 3]);
}

#[test]
fn sentinels_of_valkey_replace_a_primary_that_fails() {
    let valkey = valkey_server();
    fail_over_twice([&valkey.with_file_name("valkey-sentinel"); 3]);
}

#[test]
fn sentinels_of_tessera_redis_and_valkey_form_one_quorum() {
    let redis = installed("redis-server");
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    fail_over_twice([&crate::sentinel_role::own_program(temp.path()), &redis, &valkey]);
}

fn fail_over_twice(programs: [&PathBuf; 3]) {
    let temp = tempfile::tempdir().expect("a directory");
    let mut servers: Vec<Server> = (0..3).map(|_| server(temp.path())).collect();
    for replica in &servers[1..] {
        let order = format!("REPLICAOF {ANNOUNCED} {}", servers[0].port);
        assert_eq!(replica.say(&order).text(), "OK");
    }
    let watched = servers[0].port;
    let sentinels = programs.map(|program| sentinel(program, temp.path(), watched));
    await_watch(&sentinels);

    // A primary that is killed is replaced, and comes back as a replica.
    write(&servers[0], "first");
    servers[0].kill();
    let second = await_other_primary(&sentinels, &servers, 0);
    assert_eq!(servers[second].say("GET first").text(), "value");
    servers[0].restart();
    await_replicas(&servers, second);
    await_watch(&sentinels);

    // So is one that is halted. It has learned nothing meanwhile.
    write(&servers[second], "second");
    servers[second].signal(Signal::STOP);
    await_halted(servers[second].pid());
    let third = await_other_primary(&sentinels, &servers, second);
    assert_eq!(servers[third].say("GET second").text(), "value");
    servers[second].signal(Signal::CONT);
    await_replicas(&servers, third);
    for server in &servers {
        let keys = ["first", "second"].map(|key| server.say(&format!("GET {key}")).text());
        assert_eq!(keys, ["value", "value"], "on {}", server.port);
        let file = std::fs::read_to_string(server.wire().info("server", "config_file"));
        let file = file.expect("it is there");
        let is_replica = file.lines().any(|line| line.starts_with("replicaof "));
        assert_eq!(is_replica, server.port != servers[third].port, "what Sentinel has written");
    }
}

/// A server that announces another address than the one it was started with, and has a file for
/// CONFIG REWRITE.
fn server(root: &Path) -> Server {
    let dir = tempfile::tempdir_in(root).expect("a directory").keep();
    let file = dir.join("server.conf");
    let text = format!("replica-announce-ip {ANNOUNCED}\nrepl-diskless-sync-delay 0\n");
    std::fs::write(&file, text).expect("it is writable");
    let file = file.to_str().expect("it is UTF-8");
    Server::tessera_with_file(root, file, &["--bind", "127.0.0.1", "127.0.0.2"])
}

/// A Sentinel reconnects once a second. With a shorter timeout it may take a new primary for dead.
fn sentinel(redis: &Path, root: &Path, primary: u16) -> Server {
    let lines = format!(
        "sentinel monitor shard {ANNOUNCED} {primary} 2\n\
         sentinel down-after-milliseconds shard 2000\n\
         sentinel failover-timeout shard 3000\n"
    );
    Server::sentinel(redis, root, &lines)
}

/// Writes a key, which all replicas have then.
#[track_caller]
fn write(primary: &Server, key: &str) {
    let mut wire = primary.wire();
    assert_eq!(wire.say(&format!("SET {key} value")).text(), "OK");
    assert_eq!(wire.say("WAIT 2 20000").integer(), 2);
}

/// Waits until each Sentinel knows the others, and two replicas that are well.
#[track_caller]
fn await_watch(sentinels: &[Server]) {
    for sentinel in sentinels {
        eventually("the Sentinel knows all", || {
            let about = sentinel.say("SENTINEL MASTER shard");
            let counts =
                ["num-slaves", "num-other-sentinels", "flags"].map(|name| value(&about, name));
            let replicas = sentinel.say("SENTINEL REPLICAS shard");
            let links: Vec<String> =
                replicas.array().iter().map(|one| value(one, "master-link-status")).collect();
            match counts == ["2", "2", "master"] && links == ["ok", "ok"] {
                true => Ok(()),
                false => Err(format!("{counts:?} {links:?}")),
            }
        });
    }
}

/// Waits until all Sentinels name the same new primary, and it is one. Gives its place.
#[track_caller]
fn await_other_primary(sentinels: &[Server], servers: &[Server], old: usize) -> usize {
    eventually("there is another primary", || {
        let received: Vec<Reply> =
            sentinels.iter().map(|one| one.say("SENTINEL GET-MASTER-ADDR-BY-NAME shard")).collect();
        let place = servers.iter().position(|server| {
            let address = [ANNOUNCED.to_string(), server.port.to_string()];
            let is_meant =
                |reply: &Reply| reply.array().iter().map(Reply::text).eq(address.clone());
            received.iter().all(is_meant)
        });
        match place.filter(|&place| place != old) {
            Some(place) if role(&servers[place]) == "master" => Ok(place),
            _ => Err(format!("{received:?}")),
        }
    })
}

/// Waits until all others follow this primary.
#[track_caller]
fn await_replicas(servers: &[Server], primary: usize) {
    let port = servers[primary].port.to_string();
    for server in servers.iter().filter(|server| server.port != servers[primary].port) {
        eventually("the replica follows the new primary", || {
            let text = replication(server);
            let fields = ["role", "master_port", "master_link_status"];
            let seen = fields.map(|field| field_of(&text, field));
            if seen == ["slave", &port, "up"] { Ok(()) } else { Err(format!("{seen:?}")) }
        });
    }
}

/// INFO replication, as asked at the address that it announces. Empty if the connection breaks:
/// Sentinels disconnect all clients of a server whose role they change.
fn replication(server: &Server) -> String {
    let address = SocketAddr::from((ANNOUNCED, server.port));
    let mut wire = Wire::connect_to(address, Duration::from_secs(20)).expect("it answers there");
    wire.try_ask(&["INFO", "replication"]).map_or_else(|_| String::new(), |text| text.text())
}

/// Its role; empty if nobody knows at this moment.
fn role(server: &Server) -> String {
    field_of(&replication(server), "role")
}

/// A value in a reply whose names and values alternate.
pub(crate) fn value(fields: &Reply, name: &str) -> String {
    let mut pairs = fields.array().as_chunks::<2>().0.iter();
    pairs.find(|pair| pair[0].text() == name).map_or_else(String::new, |pair| pair[1].text())
}
