//! A snapshot that cannot spill keeps old data in memory. That data causes no OOM error.

use super::{MIB, Receiver, SMALL_LIMITS, SPILLS, VALUE, number};
use crate::common::server::start;
use crate::common::wire::{Reply, Wire};

/// The parts of the data, which then takes three quarters of `maxmemory`.
const PARTS: usize = 900;

#[track_caller]
fn ask(wire: &mut Wire, words: &[&str]) {
    let reply = wire.ask(words);
    assert!(!matches!(reply, Reply::Error(_)), "{} gives {reply:?}", words[0]);
}

/// Writes the parts, and then replaces all of them while a backup is stalled and the disk is full.
/// `write` gets the number of the write, and a value. Returns the server's log.
fn replace_all(write: impl Fn(&mut Wire, usize, &str)) -> String {
    let no_room = ["--repl-spill-limit", "1"];
    let (_temp, server) = start(&[&SMALL_LIMITS[..], &SPILLS, &no_room].concat());
    let mut wire = server.wire();
    let mut write =
        |round: usize| write(&mut wire, round, &format!("{round:10}").repeat(VALUE / 10));
    (0..PARTS).for_each(&mut write);
    assert!(number(&server, "used_memory") > 44 * MIB);

    let _backup = Receiver::new(&server, true);
    for round in PARTS..2 * PARTS {
        write(round);
        if round % 50 == 0 {
            assert!(number(&server, "used_memory") < 80 * MIB);
        }
    }
    assert_eq!(number(&server, "spill_aborted_transfers"), 1);
    server.log_text()
}

#[test]
fn of_a_hash() {
    replace_all(|wire, round, value| {
        ask(wire, &["HSET", "k", &(round % PARTS).to_string(), value])
    });
}

#[test]
fn of_a_sorted_set() {
    replace_all(|wire, round, value| {
        ask(wire, &["ZADD", "k", &round.to_string(), value]);
        ask(wire, &["ZREMRANGEBYRANK", "k", "0", &format!("-{}", PARTS + 1)]);
    });
}

#[test]
fn of_a_list() {
    replace_all(|wire, _, value| {
        ask(wire, &["LPUSH", "k", value]);
        ask(wire, &["LTRIM", "k", "0", &(PARTS - 1).to_string()]);
    });
}

#[test]
fn of_a_stream() {
    replace_all(|wire, round, value| {
        let id = (round + 1).to_string();
        ask(wire, &["XADD", "k", "MAXLEN", &PARTS.to_string(), &id, "field", value]);
    });
}

#[test]
fn of_a_string() {
    replace_all(|wire, round, value| {
        // From the end, so that the string has its full size at once.
        let offset = (PARTS - 1 - round % PARTS) * VALUE;
        ask(wire, &["SETRANGE", "k", &offset.to_string(), value]);
    });
}

#[test]
fn of_a_flushed_database() {
    let log = replace_all(|wire, round, value| {
        if round == PARTS {
            ask(wire, &["FLUSHALL"]);
        }
        ask(wire, &["SET", &round.to_string(), value]);
    });
    assert!(log.contains(&format!("FLUSHALL has removed {PARTS} key(s)")), "{log}");
}
