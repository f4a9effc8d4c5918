//! Shared settings: users and directives that are set once for the whole cluster.

use super::{Shards, assert_has, await_reply, read, run, send, words};
use crate::common::free_ports;
use rustix::process::Signal;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_testkit::{Server, join, run_to_end, start};

const SHARING: &str = "--cluster-shared-settings yes --cluster-bus-secret 0123456789abcdef \
                       --cluster-node-timeout 2000 --repl-diskless-sync-delay 0";
const OWN_USER: &str = "user old on nopass +@all\n";

impl Shards {
    /// Three primaries with `hz 11` and the user `old` in their files. The last has an ACL file.
    fn with_files(directives: &str) -> Shards {
        let mut shards = Shards::none(directives);
        std::fs::write(shards.path("users.acl"), OWN_USER).unwrap();
        let acl_file = format!("aclfile {}\n", shards.path("users.acl").display());
        for (at, users) in [OWN_USER, OWN_USER, &acl_file].into_iter().enumerate() {
            let file = shards.path(&format!("{at}.conf"));
            let port = free_ports(1);
            std::fs::write(&file, format!("proxy-port {port}\nhz 11\n{users}")).unwrap();
            let flags = [words(super::CLUSTER), words(directives)].concat();
            let node = Server::tessera_with_file(shards.root(), file.to_str().unwrap(), &flags);
            shards.nodes.push(node);
            shards.proxy_ports.push(port);
        }
        join(&shards.all());
        shards
    }

    fn sharing() -> Shards {
        let shards = Shards::with_files(SHARING);
        shards.await_on_all("CLUSTER INFO", "cluster_shared_settings:yes");
        shards
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    fn file(&self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    /// Runs commands on a node's normal port.
    fn at(&self, node: usize, lines: &str) -> String {
        run(&mut self.nodes[node].wire(), lines)
    }

    #[track_caller]
    fn assert_on_all(&self, lines: &str, wanted: &str) {
        for node in 0..self.nodes.len() {
            assert_has(&self.at(node, lines), wanted);
        }
    }

    fn await_on_all(&self, lines: &str, wanted: &str) {
        self.nodes.iter().for_each(|node| await_reply(&mut node.wire(), lines, wanted));
    }

    fn restart_all(&mut self) {
        self.nodes.iter_mut().for_each(Server::kill);
        self.nodes.iter_mut().for_each(|node| node.respawn_with(&[]));
        self.nodes.iter().for_each(|node| node.await_info("loading", "0"));
    }
}

#[test]
fn sharing_needs_the_bus_secret() {
    let (temp, server) = start(&words("--cluster-enabled yes"));
    let flags =
        format!("--port {} --cluster-enabled yes --cluster-shared-settings yes", free_ports(1));
    assert_has(&run_to_end(&words(&flags), temp.path()).1, "needs cluster-bus-secret");
    let mut wire = server.wire();
    assert_has(&run(&mut wire, "CONFIG SHARED SET hz 20"), "Settings are not shared");
    let turn_on = "CONFIG SET cluster-shared-settings yes";
    assert_has(&run(&mut wire, turn_on), "needs cluster-bus-secret");
    assert_eq!(run(&mut wire, &format!("{turn_on} cluster-bus-secret 0123456789abcdef")), "OK");
    assert!(wire.ask(&["CONFIG", "SET", "cluster-bus-secret", ""]).is_error("ERR"));
}

#[test]
fn without_sharing_all_nodes_write_their_files() {
    let shards = Shards::with_files("");
    let lines = "ACL SETUSER app; MULTI; CONFIG SET hz 12; CONFIG REWRITE; EXEC";
    assert_eq!(run(&mut shards.client(0), lines), "[OK OK]");
    assert_has(&shards.file("0.conf"), "hz 12");
    assert_has(&shards.file("1.conf"), "hz 11");
    assert_has(&shards.file("1.conf"), "user app");
    // Only the last node has an ACL file.
    assert_has(&run(&mut shards.client(2), "ACL SAVE"), "has refused what other nodes have done");
    assert_has(&shards.file("users.acl"), "user app");
}

#[test]
fn shared_settings_outrank_the_files_until_they_are_unset() {
    let mut shards = Shards::sharing();
    let lines =
        "MULTI; CONFIG SET hz 20 appendonly yes; ACL SETUSER app on >pw; CONFIG GET hz; EXEC";
    assert_eq!(run(&mut shards.client(1), lines), "[OK OK [hz 20]]");
    shards.assert_on_all("AUTH app pw", "OK");
    let mut clients = [shards.client(0), shards.client(2)];
    clients.iter_mut().for_each(|client| assert_eq!(run(client, "AUTH old x"), "OK"));
    assert_eq!(run(&mut clients[0], "ACL DELUSER old nobody"), "1");
    assert!(clients.iter_mut().all(|client| client.is_closed_by_peer()));
    assert_eq!(shards.at(2, "ACL LOAD; ACL SAVE; ACL USERS"), "[app default]");
    assert_eq!(run(&mut shards.client(0), "CONFIG REWRITE"), "OK");
    assert!(!(shards.file("0.conf") + &shards.file("users.acl")).contains("user app"));
    assert_eq!(shards.at(0, "SET b kept; WAITAOF 1 0 0"), "[1 0]");

    shards.restart_all();
    shards.assert_on_all("ACL USERS", "[app default]");
    shards.assert_on_all("CONFIG GET hz", "20");
    await_reply(&mut shards.client(0), "GET b", "kept");
    assert_has(&shards.nodes[0].log_text(), "'hz' overrides this node's own value");
    assert_has(&shards.tool("config", "list"), "user old (deleted)");
    assert_eq!(shards.tool("config", "get hz"), "hz 20\n");

    assert_has(&shards.tool("config", "unset hz"), "[OK] 1 ");
    assert_has(&shards.tool("config", "unset user old app"), "[OK] 2 ");
    shards.assert_on_all("CONFIG GET hz", "11");
    shards.assert_on_all("ACL USERS", "[default old]");
}

#[test]
fn a_refused_change_changes_nothing() {
    let shards = Shards::sharing();
    let mut client = shards.client(0);
    for (line, error) in [
        ("CONFIG SET hz 20 timeout x", "couldn't be parsed"),
        ("CONFIG SET hz 20 nonsense 1", "Unknown option"),
        ("CONFIG SET hz 20 availability-zone a", "belongs to one node"),
        ("CONFIG SET hz 20 databases 2", "immutable"),
        ("CONFIG SET dbfilename x", "protected"),
        ("CONFIG SHARED SET dbfilename x", "protected"),
        ("CONFIG SHARED UNSET nonsense", "not a shareable"),
        ("ACL SETUSER app on bogus", "Syntax error"),
        ("ACL SETUSER default off", "would lock them out"),
        ("ACL SETUSER default -@dangerous", "need all its permissions"),
        ("ACL SHARED DELUSER default", "cannot be removed"),
        ("EVAL redis.call('CONFIG','SHARED','SET','hz',20) 0", "not allowed"),
    ] {
        assert_has(&run(&mut client, line), error);
    }
    assert_eq!(run(&mut client, "CONFIG SET availability-zone a"), "OK");
    assert_eq!(shards.tool("config", "list"), "");
    assert_has(&shards.tool("config", "set user old -config|set -acl|setuser"), "[OK]");
    for action in ["set hz 20", "unset hz", "set user old +@all", "unset user old"] {
        assert_has(&shards.tool("config", &format!("{action} --user old -a x")), "NOPERM");
    }
    shards.assert_on_all("CONFIG GET hz", "11");
}

#[test]
fn concurrent_changes_of_one_user_all_count() {
    let shards = Shards::sharing();
    let mut clients: Vec<_> = (0..9).map(|at| shards.client(at % 3)).collect();
    for (at, client) in clients.iter_mut().enumerate() {
        send(client, &format!("ACL SETUSER app ~key{at}"));
    }
    for (at, client) in clients.iter_mut().enumerate() {
        assert_eq!(read(client), "OK");
        shards.assert_on_all("ACL GETUSER app", &format!("~key{at}"));
    }
}

#[test]
fn the_doctor_names_nodes_that_differ() {
    let shards = Shards::sharing();
    let node = &shards.nodes[1];
    let limit = rustix::process::Rlimit { current: Some(500), maximum: Some(500) };
    let pid = rustix::process::Pid::from_raw(node.pid() as i32);
    rustix::process::prlimit(pid, rustix::process::Resource::Nofile, limit).unwrap();
    assert_has(&shards.tool("config", "set maxclients 700 hz 20"), "[OK]");
    shards.assert_on_all("CONFIG GET hz", "20");
    assert_has(&shards.at(1, "INFO"), "shared_settings_failed:1");
    node.run_all(&["CONFIG SET hz 30", "ACL SETUSER local >hunter2"]);
    let findings = shards.tool("doctor", "");
    assert_has(&findings, &format!("{} cannot apply the shared setting 'maxclients'", node.port));
    assert_has(&findings, &format!("{} differs from the shared settings in hz", node.port));
    assert_has(&findings, "own settings differ in user local");

    shards.tool("config", "set maxclients 100 hz 20");
    shards.tool("config", "delete user local");
    let findings = shards.tool("doctor", "");
    assert!(!findings.contains("setting"), "{findings}");
}

#[test]
fn the_password_rotates_under_load_and_reaches_absent_nodes() {
    let mut shards = Shards::sharing();
    shards.add();
    shards.replicate(0);
    let target = shards.nodes[1].id();
    let mut admin = shards.client(1);
    let mut writer = shards.client(2);
    let mut owner = shards.nodes[0].wire();
    let first = "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 99999 requirepass hunter0";
    assert_eq!(run(&mut admin, first), "OK");
    shards.nodes[3].kill();
    let is_done = AtomicBool::new(false);
    let replies = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                assert_eq!(run(&mut writer, "MSET a 1 b 2 c 3"), "OK");
            }
        });
        send(&mut owner, &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 0 9 NODE {target}"));
        let lines =
            ["CONFIG SHARED SET requirepass hunter1", "ACL SETUSER default resetpass >hunter2"];
        let replies = lines.map(|line| admin.try_ask(&words(line)));
        is_done.store(true, Relaxed);
        replies
    });
    assert_eq!(replies.map(|reply| reply.unwrap().text()), ["OK", "OK"]);
    assert_eq!(read(&mut owner), "OK");
    await_reply(&mut owner, "CLUSTER GETSLOTMIGRATIONS", "state success");

    shards.nodes[3].restart();
    shards.assert_on_all("AUTH hunter0", "WRONGPASS");
    await_reply(&mut shards.nodes[3].wire(), "AUTH hunter2; INFO", "master_link_status:up");
    shards.spawn(&[]);
    let mut early = shards.nodes[4].wire();
    run(&mut owner, &format!("CLUSTER MEET 127.0.0.1 {}", shards.nodes[4].port));
    await_reply(&mut early, "CLUSTER INFO", "cluster_state:ok");
    shards.assert_on_all("PING", "NOAUTH");
    shards.assert_on_all("AUTH hunter1", "WRONGPASS");
    assert_eq!(run(&mut shards.client(4), "AUTH hunter2; MGET a b c"), "[1 2 3]");

    assert_eq!(shards.at(1, "AUTH hunter2; CONFIG REWRITE"), "OK");
    let mut public = run(&mut admin, "SLOWLOG GET -1") + &shards.file("1.conf");
    public += &shards.tool("config", "list -a hunter2");
    for node in &shards.nodes {
        public += &node.log_text();
        let file = std::fs::metadata(node.dir.join("nodes.conf.settings")).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600);
    }
    assert!(!public.contains("hunter"), "{public}");
}

#[test]
fn an_operator_who_is_locked_out_adds_a_user_to_one_node() {
    let mut shards = Shards::sharing();
    assert_eq!(run(&mut shards.client(0), "CONFIG SET requirepass forgotten"), "OK");
    shards.nodes[0].kill();
    let text = shards.file("0.conf") + "user rescue on >temporary +@all\n";
    std::fs::write(shards.path("0.conf"), text).unwrap();
    shards.nodes[0].restart();
    assert_has(&shards.tool("config", "set requirepass new --user rescue -a temporary"), "[OK]");
    shards.assert_on_all("AUTH new", "OK");
    assert_has(&shards.tool("config", "unset requirepass -a new"), "[OK]");
    shards.assert_on_all("PING", "PONG");
    assert_eq!(shards.tool("config", "list"), "");
}

#[test]
fn an_operator_who_is_locked_out_by_a_directive_starts_one_node_without_sharing() {
    let mut shards = Shards::with_files(&SHARING.replace("settings yes", "settings no"));
    shards.assert_on_all("CONFIG SET cluster-shared-settings yes", "OK");
    shards.await_on_all("CLUSTER INFO", "cluster_shared_settings:yes");
    assert_eq!(run(&mut shards.client(0), "CONFIG SET maxclients 1"), "OK");
    shards.nodes[0].kill();

    shards.nodes[0].restart();
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "CONFIG SET cluster-shared-settings yes"), "OK");
    assert_eq!(run(&mut client, "CONFIG SHARED SET maxclients 100"), "OK");
    shards.assert_on_all("CONFIG GET maxclients", "100");
}

#[test]
fn without_a_majority_changes_fail_and_the_saved_copy_counts() {
    let mut shards = Shards::sharing();
    assert_eq!(run(&mut shards.client(0), "CONFIG SET hz 20"), "OK");
    shards.nodes[1..].iter().for_each(|node| node.signal(Signal::STOP));
    let mut waiting = shards.client(0);
    send(&mut waiting, "CONFIG SET timeout 30");
    assert_eq!(shards.at(0, "CONFIG SET lfu-log-factor 5"), "OK");
    shards.nodes.iter_mut().for_each(Server::kill);
    assert!(waiting.read_reply().is_err(), "the change was still pending");
    shards.nodes[0].restart();
    // Its first reply has waited for this.
    assert_has(&shards.nodes[0].log_text(), "Using the saved copy");
    assert_has(&shards.tool("config", "set hz 30"), "majority");
    assert_eq!(shards.at(0, "CONFIG GET hz"), "[hz 20]");
}

#[test]
fn a_node_that_stops_sharing_can_keep_the_values_in_a_private_file() {
    let shards = Shards::sharing();
    assert_eq!(run(&mut shards.client(0), "ACL SETUSER app; CONFIG SET hz 20"), "OK");
    shards.nodes[1].run_all(&["CONFIG SET cluster-shared-settings no", "CONFIG REWRITE"]);
    assert_has(&shards.file("1.conf"), "hz 20");
    assert_has(&shards.file("1.conf"), "user app");
    assert_eq!(shards.path("1.conf").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let finding = format!("do not reach 127.0.0.1:{}", shards.nodes[1].port);
    assert_has(&shards.tool("doctor", ""), &finding);
}
