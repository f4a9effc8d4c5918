//! Large strings and streams leave the source of an atomic migration in pieces.

use crate::slots::migrations::{CLUSTER, migrate};
use tessera_testkit::{Cluster, Server, field_of};

/// Bytes of each value.
const SIZE: usize = 96 << 20;
const ENTRIES: usize = 2000;

/// The most resident memory that the process has had, in bytes.
pub(crate) fn peak(server: &Server) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid()));
    let text = field_of(&status.expect("it runs"), "VmHWM");
    text.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

#[test]
fn the_source_holds_no_second_copy_of_a_large_string_or_stream() {
    let (_temp, [source, target]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();

    // Given: both in slot 0. Pending entries are deleted at the start, in the middle, at the end.
    let mut wire = source.wire();
    wire.say(&format!("SETRANGE {{06S}}text {SIZE} 12"));
    let filler = "x".repeat(SIZE / ENTRIES);
    for id in 1..=ENTRIES {
        wire.say(&format!("SETRANGE {{06S}}text {} {id}", (id - 1) * filler.len()));
        wire.ask(&["XADD", "{06S}log", &id.to_string(), "field", &filler]);
    }
    for line in [
        "XGROUP CREATE {06S}log idle 7",
        "XGROUP CREATE {06S}log busy $",
        "XCLAIM {06S}log busy ann 0 1 2 900 901 2000 FORCE JUSTID",
        "XDEL {06S}log 1 900 950 2000",
        "XNACK {06S}log busy FAIL IDS 1 901",
        "XCFGSET {06S}log IDMP-DURATION 1000",
        "XADD {06S}log IDMP producer 1 * sent once",
        "XADD {06S}small IDMP producer 1 * sent once",
        "EXPIRE {06S}log 1000",
        "EXPIRE {06S}text 1000",
    ] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    let questions = [
        "STRLEN {06S}text",
        "BITCOUNT {06S}text",
        "GETRANGE {06S}text 0 200000",
        "GETRANGE {06S}text -200000 -1",
        "PEXPIRETIME {06S}text",
        "XLEN {06S}log",
        "XRANGE {06S}log 899 901",
        "XINFO GROUPS {06S}log",
        "XPENDING {06S}log busy",
        "XADD {06S}log 2000 too late",
        "XADD {06S}log IDMP producer 1 * sent once",
        "XADD {06S}small IDMP producer 1 * sent once",
        "PEXPIRETIME {06S}log",
    ];
    let (replies, before) = (questions.map(|line| wire.say(line)), peak(&source));

    migrate(source.port, target.port, (0, 0));

    let growth = peak(&source).saturating_sub(before);
    assert!(growth < SIZE * 2 / 3, "the source has taken {growth} bytes more");
    for (line, reply) in questions.iter().zip(replies) {
        assert!(target.say(line) == reply, "{line}");
    }
}
