//! Users, the login of nodes, and TLS.

use super::{Shards, assert_has, await_reply, run, show};
use crate::common::certificates::Certificates;
use crate::common::free_ports;
use tessera_testkit::join;

#[test]
fn a_user_has_the_same_rights_as_on_the_normal_port() {
    let shards = Shards::start("");
    let (mut admin, mut client) = (shards.client(0), shards.client(1));
    run(&mut admin, "MSET a 1 b 2 c secret; ACL SETUSER app on >pw +@all -@admin ~a %R~b");
    assert_eq!(run(&mut client, "AUTH app pw; MGET a b"), "[1 2]");
    for line in
        ["MGET a c", "MSET a 5 b 5", "COPY c a REPLACE", "CONFIG SET lazyfree-lazy-expire no"]
    {
        assert_has(&run(&mut client, line), "NOPERM");
    }
    for script in ["return(redis.call('GET','c'))", "redis.call('SET','b',5)"] {
        assert_has(&run(&mut client, &format!("EVAL {script} 1 a")), "ACL failure");
    }
    assert_has(&run(&mut client, "MULTI; INCR a; INCR b; EXEC"), "EXECABORT");
    // The rules of a key's owner count too.
    shards.nodes[2].run_all(&["ACL SETUSER app -incr -mset"]);
    for lines in ["INCR a", "MULTI; GET b; INCR a; EXEC"] {
        assert_has(&run(&mut client, lines), "NOPERM");
    }
    for keys in ["0", "1 a", "2 a b"] {
        let line = format!("EVAL redis.call('INCR','a') {keys}");
        assert_has(&run(&mut client, &line), "NOPERM");
    }
    shards.nodes[2].run_all(&["ACL DELUSER app"]);
    assert_has(&run(&mut client, "GET a"), "NOPERM User app does not exist");
    assert_eq!(run(&mut admin, "MGET a b c"), "[1 2 secret]");
}

#[test]
fn only_nodes_use_the_commands_of_nodes() {
    let shards = Shards::start("");
    let hello = format!("PEER HELLO 4 {}", shards.nodes[1].id());
    assert_has(&run(&mut shards.client(0), &hello), "not available on the proxy port");
    shards.nodes[0].run_all(&["ACL SETUSER app on >pw +@all ~app:*"]);
    let mut client = shards.nodes[0].wire();
    assert_has(&run(&mut client, &format!("AUTH app pw; {hello}")), "NOPERM");
    assert!(client.say("PEER x").is_error(""));
    assert_has(&run(&mut shards.client(0), "EVAL redis.call('PEER','x') 0"), "not allowed");
}

#[test]
fn renamed_commands_work_under_their_new_names_only() {
    let mut shards = Shards::none("");
    let file = shards.root().join("names.conf");
    std::fs::write(&file, "rename-command CONFIG secret\nrename-command FLUSHALL \"\"\n").unwrap();
    shards.extend_args(&["--include", file.to_str().unwrap()]);
    (0..3).for_each(|_| shards.spawn(&[]));
    join(&shards.all());
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "MSET a 1 b 2; secret SET notify-keyspace-events El"), "OK");
    assert_has(&show(&shards.nodes[2].say("secret GET notify-keyspace-events")), "lE");
    assert_has(&run(&mut client, "FLUSHALL"), "unknown command");
    let hello = format!("PEER HELLO 4 {}", shards.nodes[1].id());
    assert!(shards.nodes[0].say(&hello).is_error("NOPERM"));
}

#[test]
fn nodes_log_in_as_replicas_do() {
    let shards = Shards::start("");
    let mut owner = shards.nodes[2].wire();
    run(&mut owner, "ACL SETUSER node on >link +@all ~* &*; CONFIG SET requirepass pw");
    let mut client = shards.client(0);
    assert_has(&run(&mut client, "SET a 1"), "see primaryuser and primaryauth");
    shards.nodes[0].run_all(&["CONFIG SET primaryuser node primaryauth link"]);
    await_reply(&mut client, "SET a 1", "OK");
    assert_has(&run(&mut shards.client(2), "GET a"), "NOAUTH");
    assert_has(&show(&owner.say("CLIENT LIST")), "user=node");
}

#[test]
fn the_proxy_port_and_the_links_speak_tls() {
    let mut shards = Shards::none("");
    let certificates = Certificates::new(shards.root());
    let ports = [(); 3].map(|()| free_ports(1));
    for port in ports {
        let tls = format!("--tls-replication yes --tls-port {}", free_ports(1));
        let files = certificates.options().join(" ");
        shards.spawn(&super::words(&format!("{files} {tls} --tls-proxy-port {port}")));
    }
    join(&shards.all());
    let mut client = certificates.connect(ports[0], Some("node")).unwrap();
    assert_eq!(run(&mut client, "MSET a 1 b 2 c 3; MGET c b a"), "[3 2 1]");
    let links = show(&shards.nodes[2].say("CLIENT LIST"));
    let tls_port = show(&shards.nodes[2].say("CONFIG GET tls-port").array()[1]);
    let link = links.lines().find(|line| line.contains("flags=L")).unwrap();
    assert_has(link, &format!("laddr=127.0.0.1:{tls_port} "));
}

#[test]
fn a_change_of_access_reaches_all_nodes_or_says_so() {
    let mut shards = Shards::none("");
    let files = [0, 1, 2, 3].map(|node| shards.root().join(format!("{node}.acl")));
    for file in &files {
        std::fs::write(file, "user app on >pw +@all ~*\n").unwrap();
        shards.spawn(&["--aclfile", file.to_str().unwrap()]);
    }
    join(&shards.all()[..3]);
    shards.meet_last();
    let ids: Vec<String> = shards.all().into_iter().map(tessera_testkit::Server::id).collect();
    let mut admin = shards.client(0);

    files[..3].iter().for_each(|file| std::fs::write(file, "").unwrap());
    assert_has(&run(&mut admin, "ACL LOAD"), &format!("in effect on node {}.", ids[3]));
    std::fs::write(&files[3], "").unwrap();
    assert_eq!(run(&mut admin, "ACL LOAD"), "OK");
    (0..4).for_each(|node| assert_has(&run(&mut shards.client(node), "AUTH app pw"), "WRONGPASS"));

    assert_has(&run(&mut admin, "CONFIG SET requirepass pw hz 20"), "cannot be set together");
    assert_eq!(run(&mut admin, "CONFIG SET requirepass pw"), "OK");
    for node in 0..4 {
        assert_has(&run(&mut shards.client(node), "GET a"), "NOAUTH");
        assert_eq!(run(&mut shards.client(node), "AUTH pw; MSET a 1 b 1 c 1"), "OK");
    }

    shards.nodes[3].signal(rustix::process::Signal::KILL);
    await_reply(&mut admin, "ACL DELUSER app", &format!("but not on node {}.", ids[3]));
}

#[test]
fn killing_the_clients_of_a_user_reaches_every_node() {
    let mut shards = Shards::start("");
    shards.add();
    shards.replicate(0);
    let mut admin = shards.client(0);
    assert_eq!(run(&mut admin, "ACL SETUSER u on >pw +@all ~*"), "OK");
    let ports = (0..4).flat_map(|node| [shards.client(node), shards.nodes[node].wire()]);
    let mut clients = Vec::from_iter(ports);
    clients.iter_mut().for_each(|client| assert_eq!(run(client, "AUTH u pw"), "OK"));
    let id = run(&mut clients[0], "CLIENT ID");
    assert_eq!(run(&mut admin, &format!("CLIENT KILL USER u ID {id}")), "1");
    assert_eq!(run(&mut admin, "ACL SETUSER u off; CLIENT KILL USER u"), "7");
    assert!(clients.iter_mut().all(|client| client.is_closed_by_peer()));
    assert_has(&run(&mut admin, "CLIENT KILL USER nobody"), "No such user");

    // The caller and the links between nodes belong to this user too.
    let mut other = shards.client(2);
    assert_eq!(run(&mut other, "MSET a 1 b 1 c 1"), "OK");
    run(&mut admin, "CLIENT KILL USER default TYPE normal");
    assert!(other.is_closed_by_peer());
    assert_eq!(run(&mut admin, "MGET a b c"), "[1 1 1]");

    let lost = shards.nodes[3].id();
    shards.nodes[3].kill();
    await_reply(&mut admin, "CLIENT KILL USER u", &format!("but not on node {lost}."));
}
