//! Replies, errors and events.

use crate::{TYPES, check, shown};
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

#[test]
fn elements_are_set_read_and_deleted_by_index() {
    let script = "
        ARSET a 0 x y z => :3
        ARMSET a 1 Y 10 007 => :1
        ARGET a 10 => 007
        ARMGET a 1 5 +2 => *3 Y nil z
        ARLEN a => :11
        ARCOUNT a => :4
        ARGETRANGE a 3 1 => *3 nil z Y
        ARGETRANGE missing 0 1 => *2 nil nil
        ARSCAN a 100 0 LIMIT 2 => *2 *2 :10 007 *2 :2 z
        ARDEL a 10 10 11 => :1
        ARLEN a => :3
        ARDELRANGE a 2 1 7 9 => :2
        ARDEL missing 0 => :0";
    check(&mut TestHost::new(TYPES), script);
}

#[test]
fn bad_arguments_are_refused_before_anything_changes() {
    let script = "
        ARSET a -1 x => -ERR invalid array index
        ARSET a 18446744073709551615 x => -ERR invalid array index
        ARSET a 18446744073709551614 x y => -ERR array index overflow
        ARMSET a 0 x y z => -ERR invalid array index
        ARMSET a 0 x 1 => -ERR wrong number of arguments for 'armset' command
        ARINFO a => -ERR no such key
        ARGETRANGE a 1000000 0 => -ERR range exceeds maximum of 1000000 items
        ARSCAN a 0 1 LIMIT 0 => -ERR LIMIT must be positive
        ARRING a 0 x => -ERR size must be positive
        ARLASTITEMS a x => -ERR invalid COUNT
        AROP a 0 1 AVG => -ERR unknown operation
        AROP a 0 1 MATCH => -ERR MATCH requires a value argument
        ARGREP a - + LIMIT 1 => -ERR syntax error";
    check(&mut TestHost::new(TYPES), script);
}

#[test]
fn the_highest_indexes_are_big_numbers() {
    let mut host = TestHost::new(TYPES);
    let script = "
        ARSET a 0 x => :1
        ARSEEK a 18446744073709551614 => :1
        ARINSERT a y z => -ERR insert index overflow
        ARINSERT a y => 18446744073709551614
        ARNEXT a => nil
        ARINSERT a z => -ERR insert index overflow";
    check(&mut host, script);
    host.context.reply.protocol = Protocol::Resp3;
    check(&mut host, "ARLEN a => (18446744073709551615");
}

#[test]
fn a_ring_keeps_its_newest_elements_when_its_size_changes() {
    let script = "
        ARRING r 3 a b c d => :0
        ARGETRANGE r 0 2 => *3 d b c
        ARLASTITEMS r 9 => *3 b c d
        ARRING r 5 e => :3
        ARGETRANGE r 0 4 => *5 b c d e nil
        ARRING r 2 f => :0
        ARLASTITEMS r 2 REV => *2 f e
        ARNEXT r => :1
        ARSEEK missing 1 => :0";
    check(&mut TestHost::new(TYPES), script);
}

#[test]
fn aggregates_skip_what_is_no_number() {
    let script = "
        ARSET n 0 0.1 0.2 word 6 -3.9 1e400 inf -inf 0.07 9223372036854775807 -0.0 0.0 => :12
        AROP n 0 2 SUM => 0.3
        AROP n 0 4 MIN => -3.9
        AROP n 5 0 MAX => 1e+400
        AROP n 6 7 SUM => nan
        AROP n 8 8 SUM => 0.070000000000000007
        AROP n 9 9 SUM => 9.2233720368547758e+18
        AROP n 2 7 XOR => :-5
        AROP n 2 2 OR => nil
        AROP n 0 99 MATCH 0.0 => :1
        AROP n 99 3 USED => :9";
    check(&mut TestHost::new(TYPES), script);
}

#[test]
fn predicates_find_elements() {
    let script = r"
        ARSET t 0 Alpha beta alphabet 42 a.b => :5
        ARGREP t - + MATCH alpha => *1 :2
        ARGREP t + - MATCH ALPHA NOCASE WITHVALUES LIMIT 1 => *1 *2 :2 alphabet
        ARGREP t - + EXACT 42 GLOB b* => *2 :1 :3
        ARGREP t - + MATCH a AND RE ^[[:lower:]]{4}$ => *1 :1
        ARGREP t - + RE ^(?i)A(l|\.) => *3 :0 :2 :4
        ARGREP t - + RE \<b\>|\d => *2 :3 :4
        ARGREP t - + RE \Q.\E => *1 :4
        ARGREP t - + RE ( => -ERR invalid regular expression: Missing ')'
        ARGREP t - + RE [b-a] => -ERR invalid regular expression: Invalid character range
        ARGREP t - + RE (a)\1 => -ERR regular expression backreferences are not supported";
    check(&mut TestHost::new(TYPES), script);
}

#[test]
fn expressions_that_would_exhaust_the_stack_or_memory_are_refused() {
    let mut host = TestHost::new(TYPES);
    for (pattern, reason) in [
        ("(".repeat(2000), "Nested too deeply"),
        ("(?i)".repeat(500), "Nested too deeply"),
        (format!("a{}", "{1,2}".repeat(400)), "Nested too deeply"),
        ("a{255}{255}{255}".to_owned(), "Out of memory"),
    ] {
        let reply = shown(&host.line(&format!("ARGREP t - + RE {pattern}")));
        assert_eq!(reply, format!("-ERR invalid regular expression: {reason}"));
    }
}

#[test]
fn writes_send_their_events_and_the_last_element_takes_the_key_along() {
    let mut host = TestHost::new(TYPES);
    for (command, events) in [
        ("ARSET a 0 x", &["arset a"][..]),
        ("ARMSET a 1 x", &["armset a"]),
        ("ARINSERT a x", &["arinsert a"]),
        ("ARRING a 2 x", &["arring a"]),
        ("ARSEEK a 0", &["arseek a"]),
        ("ARDEL a 5", &[]),
        ("ARDEL a 0", &["ardel a"]),
        ("ARDELRANGE a 0 9", &["ardelrange a", "del a"]),
    ] {
        host.line(command);
        assert_eq!(host.context.events, events, "{command}");
    }
    assert!(host.keys.is_empty());
}

#[test]
fn arinfo_describes_the_leaves() {
    let script = "
        ARMSET a 0 x 5 y => :2
        ARINFO a FULL => *24 count :2 len :6 next-insert-index :0 slices :1 directory-size :1 \
        super-dir-entries :0 slice-size :128 dense-slices :0 sparse-slices :1 avg-dense-size 0 \
        avg-dense-fill 0 avg-sparse-size 2";
    check(&mut TestHost::new(TYPES), script);
}
