//! A snapshot that cannot spill keeps old data in memory. That data causes no OOM error.

use super::{MIB, Receiver, SMALL_LIMITS, SPILLS, VALUE, number};
use tessera_testkit::{Reply, Server, Wire, start};

/// The parts of the data, which then takes three quarters of `maxmemory`.
const PARTS: usize = 900;

#[track_caller]
fn ask(wire: &mut Wire, words: &[&str]) {
    let reply = wire.ask(words);
    assert!(!matches!(reply, Reply::Error(_)), "{} gives {reply:?}", words[0]);
}

fn start_without_room() -> (tempfile::TempDir, Server) {
    start(&[&SMALL_LIMITS[..], &SPILLS, &["--repl-spill-limit", "1"]].concat())
}

/// Writes the parts, and then replaces all of them while a backup is stalled and the disk is full.
/// `write` gets the number of the write, and a value. Returns the server's log.
fn replace_all(write: impl Fn(&mut Wire, usize, &str)) -> String {
    let (_temp, server) = start_without_room();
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

/// Sets a member of a document, which is created if necessary.
fn set_member(wire: &mut Wire, key: &str, member: usize, value: &str) {
    ask(wire, &["JSON.SET", key, "$", "{}", "NX"]);
    ask(wire, &["JSON.SET", key, &format!("$.m{member}"), &format!("\"{value}\"")]);
}

#[test]
fn of_a_document_that_is_being_written() {
    replace_all(|wire, round, value| set_member(wire, "k", round % PARTS, value));
}

#[test]
fn of_a_document_that_is_changed_in_several_places_at_once() {
    replace_all(|wire, round, value| {
        if round < PARTS {
            return set_member(wire, "k", round, value);
        }
        let (text, at) = (format!("\"{value}\""), round - PARTS);
        let [first, second] = [at, at + 1].map(|member| format!("m{member}"));
        match at % 4 {
            0 => ask(wire, &["JSON.SET", "k", &format!("$['{first}','{second}']"), &text]),
            2 => {
                let [first, second] = [first, second].map(|name| format!("$.{name}"));
                ask(wire, &["JSON.MSET", "k", &first, &text, "k", &second, &text]);
            }
            _ => {}
        }
    });
}

#[test]
fn of_documents_that_wait() {
    replace_all(|wire, round, value| {
        set_member(wire, &(round % 90).to_string(), round % PARTS, value);
    });
}

#[test]
fn of_documents_that_are_replaced_whole() {
    replace_all(|wire, round, value| {
        if round % 4 == 0 {
            let document = format!("[\"{value}\",\"{value}\",\"{value}\",\"{value}\"]");
            ask(wire, &["JSON.SET", &(round % PARTS).to_string(), "$", &document]);
        }
    });
}

#[test]
fn of_a_document_that_is_deleted_while_it_is_written() {
    replace_all(|wire, round, value| {
        if round == PARTS + 50 {
            ask(wire, &["DEL", "old"]);
        }
        set_member(wire, if round < PARTS { "old" } else { "new" }, round, value);
    });
}

#[test]
fn of_a_bloom_filter() {
    replace_all(|wire, round, value| {
        if round == 0 {
            ask(wire, &["BF.RESERVE", "k", "0.01", "41000000", "NONSCALING"]);
        }
        // A chunk replaces whole blocks, unlike an item.
        let chunk = [value, &value[..4000]].concat();
        let end = 1 + (round % PARTS + 1) * chunk.len();
        ask(wire, &["BF.LOADCHUNK", "k", &end.to_string(), &chunk]);
        if round >= PARTS {
            ask(wire, &["BF.ADD", "k", &round.to_string()]);
        }
    });
}

#[test]
fn small_changes_of_a_document_leave_maxmemory_in_force() {
    let (_temp, server) = start_without_room();
    let (mut wire, value) = (server.wire(), "v".repeat(VALUE));
    (0..PARTS).for_each(|member| set_member(&mut wire, "k", member, &value));

    let _backup = Receiver::new(&server, true);
    let text = format!("\"{value}\"");
    for _ in 0..20 {
        set_member(&mut wire, "k", 0, &value);
        ask(&mut wire, &["JSON.SET", "k", "$['m1','m500']", &text]);
        ask(&mut wire, &["JSON.MSET", "k", "$.m2", &text, "k", "$.m600", &text]);
    }
    let refusal = (0..PARTS).find_map(|key| match wire.ask(&["SET", &key.to_string(), &value]) {
        Reply::Error(text) => Some(text),
        _ => None,
    });
    assert!(refusal.is_some_and(|text| text.starts_with("OOM")));
    assert_eq!(number(&server, "spill_aborted_transfers"), 0);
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
