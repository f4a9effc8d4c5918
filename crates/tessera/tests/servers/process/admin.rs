//! The admin port: administrators are answered whatever the other clients do.

use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::common::{eventually, free_ports};
use crate::process::faults::{SmallDisk, write_until_full};
use tessera_testkit::{Server, Wire, field_of, start};

/// How long a reply may take: it waits for nobody, but the machine may be busy.
const PROMPT: Duration = Duration::from_secs(3);

/// A server with an admin port, and that port.
fn administered(more: &[&str]) -> (tempfile::TempDir, Server, u16) {
    let port = free_ports(1);
    let text = port.to_string();
    let (temp, server) = start(&[&["--admin-port", &text][..], more].concat());
    (temp, server, port)
}

/// A connection to an admin port, on which every reply must be prompt.
#[track_caller]
fn connect(port: u16) -> Wire {
    Wire::connect_within(port, PROMPT).expect("it listens")
}

/// Asks for all that an administrator wants to know first.
#[track_caller]
fn inspect(admin: &mut Wire) {
    let info = admin.say("INFO everything").text();
    assert!(!field_of(&info, "used_memory").is_empty(), "{info}");
    assert!(admin.say("CLIENT LIST").text().contains(" cmd=client|list "));
    assert_eq!(admin.say("CONFIG GET maxclients").array()[0].text(), "maxclients");
    assert_eq!(admin.say("CONFIG SET slowlog-max-len 64").text(), "OK");
    admin.say("SLOWLOG GET 1").array();
    admin.say("MEMORY STATS").array();
    admin.say("DBSIZE").integer();
    admin.say("ACL LIST").array();
}

#[test]
fn an_administrator_is_answered_while_all_threads_are_busy() {
    let debug = ["--io-threads", "2", "--enable-debug-command", "yes"];
    let (_temp, server, port) = administered(&debug);
    let mut admin = connect(port);

    // Given: no thread serves its clients.
    let mut busy = [server.wire(), server.wire()];
    busy.iter_mut().for_each(|wire| wire.send(b"DEBUG SLEEP 4\r\n").expect("sent"));
    let began = Instant::now();
    eventually("the server stands still", || {
        let clients = admin.say("CLIENT LIST").text();
        if clients.contains(" cmd=debug ") { Ok(()) } else { Err(clients) }
    });
    // Then administrators are answered, also those who come now.
    inspect(&mut admin);
    inspect(&mut connect(port));
    assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    busy.iter_mut().for_each(|wire| assert_eq!(wire.read_reply().expect("it wakes").text(), "OK"));

    // Given: each thread runs a script that does not end, one of them with all keys locked.
    for (wire, script) in busy.iter_mut().zip(["1 k", "0"]) {
        wire.send(format!("EVAL 'while true do end' {script}\r\n").as_bytes()).expect("sent");
    }
    eventually("both run", || {
        let clients = admin.say("CLIENT LIST").text();
        if clients.matches(" cmd=eval ").count() == 2 { Ok(()) } else { Err(clients) }
    });
    inspect(&mut admin);
    let refused = Wire::connect(port).expect("it listens").say("CONFIG SET appendonly yes").text();
    assert!(refused.contains("a slow script is running"), "{refused}");
    inspect(&mut admin);
    // Then they can end them.
    eventually("all scripts are killed", || {
        let killed = admin.say("SCRIPT KILL");
        if killed.is_error("NOTBUSY") { Ok(()) } else { Err(killed.text()) }
    });
    for wire in &mut busy {
        let reply = wire.read_reply().expect("an answer").text();
        assert!(reply.contains("Script killed by user"), "{reply}");
    }
}

#[test]
fn an_administrator_is_served_beyond_maxclients_and_in_a_pause() {
    let (_temp, server, port) = administered(&["--maxclients", "2"]);
    let _held = eventually("two are served", || {
        let mut wires = [server.wire(), server.wire()];
        let replies = wires.each_mut().map(|wire| wire.try_ask(&["PING"]));
        match replies {
            [Ok(one), Ok(other)] if one.text() == "PONG" && other.text() == "PONG" => Ok(wires),
            replies => Err(format!("{replies:?}")),
        }
    });
    let refused = server.wire().read_reply().expect("it is told why");
    assert!(refused.is_error("ERR max number of clients reached"), "{refused:?}");
    let mut admin = connect(port);
    inspect(&mut admin);
    assert_eq!(admin.say("CONFIG SET maxclients 3").text(), "OK");
    let mut third = server.wire();
    assert_eq!(third.say("PING").text(), "PONG");

    assert_eq!(admin.say("CLIENT PAUSE 1000000 ALL").text(), "OK");
    third.send(b"GET k\r\n").expect("sent");
    inspect(&mut admin);
    assert_eq!(admin.say("CLIENT UNPAUSE").text(), "OK");
    assert_eq!(third.read_reply().expect("it goes on"), tessera_testkit::Reply::Null);
}

/// Ends the storm when the test has seen enough, or fails.
struct EndOfStorm<'a>(&'a AtomicBool);

impl Drop for EndOfStorm<'_> {
    fn drop(&mut self) {
        self.0.store(true, Relaxed);
    }
}

#[test]
fn an_administrator_is_answered_in_a_storm_of_connections() {
    let (_temp, server, port) = administered(&["--maxclients", "50", "--requirepass", "secret"]);
    let mut admin = connect(port);
    assert!(admin.say("INFO").is_error("NOAUTH"));
    assert!(admin.say("GET k").is_error("NOAUTH"));
    assert_eq!(admin.say("AUTH secret").text(), "OK");
    let mut client = Wire::connect_within(server.port, PROMPT).expect("it listens");
    assert_eq!(client.say("AUTH secret").text(), "OK");
    let (is_over, connected) = (AtomicBool::new(false), AtomicUsize::new(0));
    std::thread::scope(|scope| {
        let _end = EndOfStorm(&is_over);
        for _ in 0..4 {
            scope.spawn(|| {
                while !is_over.load(Relaxed) {
                    let storm =
                        (0..100).flat_map(|_| TcpStream::connect(("127.0.0.1", server.port)));
                    connected.fetch_add(storm.collect::<Vec<_>>().len(), Relaxed);
                }
            });
        }
        for _ in 0..20 {
            // A client that is already connected gets a fair share, too.
            assert_eq!(client.say("SET k v").text(), "OK");
            inspect(&mut admin);
            let mut another = connect(port);
            assert_eq!(another.say("AUTH secret").text(), "OK");
            inspect(&mut another);
        }
    });
    assert!(connected.load(Relaxed) > 400, "{connected:?}");

    // Strangers at the admin port itself take only each other's places.
    let strangers: Vec<Wire> = (0..100).map(|_| connect(port)).collect();
    let mut another = connect(port);
    assert_eq!(another.say("AUTH secret").text(), "OK");
    inspect(&mut another);
    inspect(&mut admin);
    let clients = admin.say("CLIENT LIST").text();
    let theirs = format!("127.0.0.1:{port} ");
    assert_eq!(clients.matches(&theirs).count(), 16, "{clients}");
    drop(strangers);
}

#[test]
fn an_established_client_keeps_its_share_while_thousands_reconnect() {
    const WAVE: usize = 200;
    const WAVES: usize = 25;
    let (_temp, server) = start(&["--io-threads", "1", "--requirepass", "secret"]);
    let mut client = Wire::connect_within(server.port, PROMPT).expect("it listens");
    assert_eq!(client.say("AUTH secret").text(), "OK");
    eventually("it has loaded", || {
        let reply = client.say("PING").text();
        if reply == "PONG" { Ok(()) } else { Err(reply) }
    });
    let reconnect = |_| {
        let mut wire = server.wire();
        wire.send(b"AUTH secret\r\nINCR served\r\n").expect("sent");
        wire
    };
    let mut waits = Vec::new();
    std::thread::scope(|scope| {
        let storm = scope.spawn(|| {
            for _ in 0..WAVES {
                for mut wire in (0..WAVE).map(reconnect).collect::<Vec<_>>() {
                    assert_eq!(wire.read_reply().expect("it is let in").text(), "OK");
                    wire.read_reply().expect("it is served").integer();
                }
            }
        });
        // No wait may exceed `PROMPT`. Each is also counted in newcomers served meanwhile.
        let mut before = 0;
        while !storm.is_finished() {
            let served = client.say("INCRBY served 0").integer() as usize;
            waits.extend(Some(served - before).filter(|&others| others > 0));
            before = served;
        }
    });
    assert_eq!(client.say("INCRBY served 0").integer() as usize, WAVE * WAVES);
    waits.sort_unstable();
    assert!(waits[waits.len() / 2] < WAVE / 2, "it waits for whole waves: {waits:?}");
}

#[test]
fn an_administrator_is_answered_while_the_disk_is_full() {
    let temp = tempfile::tempdir().expect("a directory");
    let dir = temp.path().join("small");
    let _disk = SmallDisk::mount(&dir, "2m");
    let (port, path) = (free_ports(1), dir.display().to_string());
    let more = ["--dir", &path, "--appendonly", "yes", "--appendfsync", "always"];
    let cluster = ["--cluster-enabled", "yes", "--admin-port", &port.to_string()];
    let server = Server::tessera(temp.path(), &[&more[..], &cluster].concat());
    assert_eq!(server.say("CLUSTER ADDSLOTSRANGE 0 16383").text(), "OK");
    eventually("it serves", || {
        let reply = server.say("SET k v");
        if reply.is_error("") { Err(reply.text()) } else { Ok(()) }
    });

    // Given: no write is taken any more, and the node cannot keep what the cluster has agreed upon.
    let mut writer = Wire::connect_within(server.port, Duration::from_secs(1)).expect("it listens");
    write_until_full(&mut writer, &"v".repeat(10_000));
    let mut admin = connect(port);
    eventually("the disk is full", || {
        std::fs::write(dir.join("ballast"), vec![0; 4096]).err().map(drop).ok_or_else(String::new)
    });
    let mut halting = server.wire();
    halting.send(b"CLUSTER BUMPEPOCH\r\n").expect("sent");
    eventually("the node halts", || {
        let log = server.log_text();
        if log.contains("Can't update cluster config file") { Ok(()) } else { Err(log) }
    });
    // Then administrators are told all the same, and may change what needs no disk.
    inspect(&mut admin);
    inspect(&mut connect(port));
    assert_eq!(field_of(&admin.say("CLUSTER INFO").text(), "cluster_slots_assigned"), "16384");
    assert!(admin.say("CLUSTER NODES").text().contains("myself"));
    assert!(admin.say("CONFIG REWRITE").is_error("ERR"));
}

#[test]
fn the_admin_port_takes_commands_of_administration_only() {
    let socket = std::env::temp_dir().join(format!("tessera-admin-{}", std::process::id()));
    let path = socket.display().to_string();
    let (_temp, server, port) = administered(&["--admin-socket", &path]);
    let user = "ACL SETUSER watcher on >secret +info +client|list";
    assert_eq!(server.say(user).text(), "OK");
    let mut local = Wire::connect_unix(&socket).expect("it listens");
    for mut admin in [connect(port), local] {
        for command in ["GET k", "EVAL x 0", "FLUSHALL", "MONITOR", "SUBSCRIBE c", "MULTI", "SYNC"]
        {
            let reply = admin.say(command);
            let name = command.split(' ').next().unwrap_or_default();
            let message = format!("ERR {name} does not run on the admin port");
            assert!(reply.is_error(&message), "{reply:?}");
        }
        assert!(admin.say("MEMORY USAGE k").is_error("ERR MEMORY USAGE does not run"));
        assert!(admin.say("NONSENSE").is_error("ERR unknown command"));
        assert_eq!(admin.say("PING").text(), "PONG");
        // Users may do there what they may do elsewhere.
        assert_eq!(admin.say("AUTH watcher secret").text(), "OK");
        assert!(!admin.say("INFO").is_error(""));
        assert!(admin.say("CONFIG GET port").is_error("NOPERM"));
    }
    local = Wire::connect_unix(&socket).expect("it listens");

    // It may go to another port, and away; the socket stays.
    let other = free_ports(1);
    assert_eq!(server.say(&format!("CONFIG SET admin-port {other}")).text(), "OK");
    inspect(&mut connect(other));
    let is_closed = |port: u16| {
        eventually("nobody listens", || match TcpStream::connect(("127.0.0.1", port)) {
            Ok(_) => Err("somebody does".to_owned()),
            Err(_) => Ok(()),
        });
    };
    is_closed(port);
    assert_eq!(local.say("CONFIG SET admin-port 0").text(), "OK");
    is_closed(other);
    inspect(&mut local);
    assert_eq!(local.say("CONFIG SET admin-port 0 bind 127.0.0.1").text(), "OK");
    inspect(&mut Wire::connect_unix(&socket).expect("it listens"));
    // An administrator can end the server.
    let mut server = server;
    local.send(b"SHUTDOWN NOSAVE\r\n").expect("sent");
    assert!(server.await_end().success());
    assert!(!socket.exists(), "its file is gone");
}

#[test]
fn the_admin_socket_can_move_while_the_server_runs() {
    let (temp, server) = start(&["--enable-protected-configs", "yes"]);
    let [first, second] = ["first", "second"].map(|name| temp.path().join(name));
    let set = |path: &str| server.wire().ask(&["CONFIG", "SET", "admin-socket", path]);
    assert_eq!(set(&first.display().to_string()).text(), "OK");
    let mut admin = Wire::connect_unix(&first).expect("it listens");
    assert!(admin.say("GET k").is_error("ERR GET does not run on the admin port"));

    // A path that cannot be used changes nothing.
    assert!(set("gone/socket").is_error("ERR CONFIG SET failed"));
    inspect(&mut Wire::connect_unix(&first).expect("it listens"));

    assert_eq!(set(&second.display().to_string()).text(), "OK");
    inspect(&mut Wire::connect_unix(&second).expect("it listens"));
    assert_eq!(set("").text(), "OK");
    eventually("the files are gone", || match first.exists() || second.exists() {
        true => Err("one is there".to_owned()),
        false => Ok(()),
    });
    inspect(&mut admin);

    // It makes a file, so it is protected as `dir` is.
    let (_temp, server) = start(&[]);
    assert!(server.say("CONFIG SET admin-socket s").is_error("ERR CONFIG SET failed"));
}
