//! kill -9 at any moment: what was promised is there after the restart.
//!
//! `TESSERA_CRASH_ROUNDS=200` is the night form.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use crate::common::chance::{Chance, rounds};
use tessera_testkit::{Server, Wire, command, start};

const WRITERS: u64 = 6;

/// One writer's progress: the last number that was sent, and the last that was acknowledged.
#[derive(Default)]
struct Account {
    sent: AtomicU64,
    acknowledged: AtomicU64,
}

/// Writes numbers until the server is gone. Each goes to a key of its own, to a list, and in one
/// transaction to two keys.
fn write(port: u16, writer: u64, account: &Account) {
    let Ok(mut wire) = Wire::connect_within(port, Duration::from_secs(30)) else { return };
    loop {
        let number = account.sent.load(Relaxed) + 1;
        account.sent.store(number, Relaxed);
        let text = number.to_string();
        let key = |name: &str| format!("{name}:{writer}");
        let mut bytes = command(&["SET", &key("number"), &text]);
        bytes.extend(command(&["RPUSH", &key("list"), &text]));
        bytes.extend(command(&["MULTI"]));
        bytes.extend(command(&["SET", &key("{pair}:a"), &text]));
        bytes.extend(command(&["SET", &key("{pair}:b"), &text]));
        bytes.extend(command(&["EXEC"]));
        if wire.send(&bytes).is_err() {
            return;
        }
        for _ in 0..6 {
            match wire.read_reply() {
                Ok(reply) => assert!(!reply.is_error(""), "{reply:?}"),
                Err(_) => return,
            }
        }
        account.acknowledged.store(number, Relaxed);
    }
}

fn number_of(wire: &mut Wire, key: &str) -> u64 {
    match wire.ask(&["GET", key]) {
        tessera_testkit::Reply::Null => 0,
        reply => reply.text().parse().expect("a number"),
    }
}

/// Checks what one writer has left: at least the number `least` is there, and all of it is whole.
fn check(wire: &mut Wire, writer: u64, account: &Account, least: u64, what: &str) {
    let sent = account.sent.load(Relaxed);
    let number = number_of(wire, &format!("number:{writer}"));
    assert!(
        (least..=sent).contains(&number),
        "{what}: {number} is there, {least} was promised, {sent} was sent"
    );
    let a = number_of(wire, &format!("{{pair}}:a:{writer}"));
    let b = number_of(wire, &format!("{{pair}}:b:{writer}"));
    assert_eq!(a, b, "{what}: a transaction is whole or not there");
    assert!(a <= number && a + 1 >= number, "{what}: a prefix of what was written");
    // The whole list is read: a lost base leaves a gap, and a doubled replay repeats numbers.
    let list = wire.ask(&["LRANGE", &format!("list:{writer}"), "0", "-1"]);
    for (wanted, found) in (1u64..).zip(list.array()) {
        assert_eq!(found.text(), wanted.to_string(), "{what}: each number once, in order");
    }
    let listed = list.array().len() as u64;
    assert!(a >= least, "{what}: the transaction has {a}, {least} was promised");
    assert!((a..=number).contains(&listed), "{what}: the list has {listed}, not {a} to {number}");
    // The kill may have come between the writes of one number. The next round needs all of them.
    if listed < number {
        wire.say(&format!("RPUSH list:{writer} {number}"));
    }
    wire.say(&format!("MSET {{pair}}:a:{writer} {number} {{pair}}:b:{writer} {number}"));
    account.sent.store(number, Relaxed);
    account.acknowledged.store(number, Relaxed);
}

/// Rounds of writing, a kill after `longest` milliseconds at most, and a restart.
fn crash(policy: &str, (seed, rounds): (u64, u64), longest: u64) {
    let mut chance = Chance(seed);
    let temp = tempfile::tempdir().expect("a directory");
    let more = [
        "--appendonly",
        "yes",
        "--appendfsync",
        policy,
        "--auto-aof-rewrite-min-size",
        "100kb",
        "--auto-aof-rewrite-percentage",
        "50",
        "--enable-debug-command",
        "yes",
    ];
    let mut server = Server::tessera(temp.path(), &more);
    let accounts: Vec<Account> = (0..WRITERS).map(|_| Account::default()).collect();
    let port = server.port;
    for round in 0..rounds {
        let started = Instant::now();
        let pause = Duration::from_millis(50 + chance.below(longest));
        let action = chance.below(5);
        std::thread::scope(|scope| {
            for (writer, account) in (0..).zip(&accounts) {
                scope.spawn(move || write(port, writer, account));
            }
            let action = match action {
                0 => Some("BGREWRITEAOF"),
                1 => Some("BGSAVE"),
                _ => None,
            };
            if let (Some(action), Ok(mut wire)) = (action, Wire::connect(port)) {
                std::thread::sleep(pause / 2);
                let _ = wire.send(format!("{action}\r\n").as_bytes());
            }
            std::thread::sleep(pause.saturating_sub(started.elapsed()));
            server.kill();
        });
        server.restart();
        let mut wire = server.wire();
        for (writer, account) in (0..).zip(&accounts) {
            let what = format!("{policy} seed {seed} round {round} writer {writer}");
            check(&mut wire, writer, account, account.acknowledged.load(Relaxed), &what);
        }
        if policy != "no" {
            assert_eq!(wire.say("WAITAOF 1 0 0").array()[0].integer(), 1);
        }
        assert_eq!(wire.info("persistence", "aof_last_write_status"), "ok");
    }
    let total: u64 = accounts.iter().map(|account| account.acknowledged.load(Relaxed)).sum();
    assert!(total > rounds * WRITERS, "hardly anything was written: {total}");
}

#[test]
fn nothing_acknowledged_is_lost_under_always() {
    crash("always", (1, rounds(14)), 500);
}

#[test]
fn nothing_acknowledged_is_lost_under_everysec() {
    crash("everysec", (2, rounds(8)), 1200);
}

#[test]
fn nothing_acknowledged_is_lost_without_syncs() {
    crash("no", (3, rounds(6)), 500);
}

#[test]
fn a_client_that_closes_its_side_behind_commands_that_wait_gets_all_answers() {
    use std::io::{Read, Write};
    let (_temp, server) = start(&["--save", "3600 1"]);
    for _ in 0..20 {
        let mut socket = std::net::TcpStream::connect(("127.0.0.1", server.port)).expect("it runs");
        socket.write_all(b"FLUSHALL\r\nCONFIG SET hz 11\r\nINCR a\r\n").expect("sent");
        socket.shutdown(std::net::Shutdown::Write).expect("it is open");
        let mut replies = String::new();
        socket.read_to_string(&mut replies).expect("it ends in order");
        assert_eq!(replies, "+OK\r\n+OK\r\n:1\r\n");
    }
}

#[test]
fn flushall_with_save_points_is_answered_when_the_snapshot_is_empty() {
    let (_temp, mut server) = start(&["--save", "3600 1"]);
    let mut wire = server.wire();
    for round in 0..10 {
        assert_eq!(wire.say("MSET a 1 b 2 c 3").text(), "OK");
        assert_eq!(wire.say("SAVE").text(), "OK");
        if round % 2 == 1 {
            // This snapshot is given up, and the client waits for the next one.
            wire.say("BGSAVE");
        }
        wire.send(b"FLUSHALL\r\nINFO persistence\r\n").expect("sent");
        assert_eq!(wire.read_reply().expect("an answer").text(), "OK");
        let info = wire.read_reply().expect("an answer").text();
        assert!(info.contains("rdb_changes_since_last_save:0\r"), "round {round}: {info}");
    }
    server.kill();
    server.restart();
    let mut wire = server.wire();
    assert_eq!(wire.say("DBSIZE").integer(), 0);

    // Transactions and scripts cannot wait.
    assert_eq!(wire.say("MULTI").text(), "OK");
    wire.say("FLUSHALL");
    assert_eq!(wire.say("EXEC").array()[0].text(), "OK");
    assert_eq!(wire.ask(&["EVAL", "return redis.call('flushall')", "0"]).text(), "OK");
    assert_eq!(wire.say("PING").text(), "PONG");
}
