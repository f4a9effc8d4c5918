//! Replies, scores and errors.

use crate::{TYPE, ask, check};
use tessera_datatype::test_host::TestHost;

#[test]
fn strings_are_added_updated_and_deleted() {
    let mut host = TestHost::new(&[TYPE]);
    check(
        &mut host,
        "FT.SUGGET k a => *0
         FT.SUGLEN k => :0
         FT.SUGDEL k a => :0
         FT.SUGADD k pear 2 PAYLOAD green => :1
         FT.SUGADD k Pear 3 INCR => :2
         FT.SUGADD k pear 4 incr => :2
         FT.SUGGET k p WITHPAYLOADS WITHSCORES => *6 pear 3 green Pear 1.5 nil
         FT.SUGADD k pear 1 PAYLOAD \"\" => :2
         FT.SUGGET k P WITHPAYLOADS WITHSCORES => *6 Pear 1.5 nil pear 0.5 green
         FT.SUGDEL k pea => :0
         FT.SUGDEL k PEAR => :0
         FT.SUGDEL k pear => :1
         FT.SUGADD k pear inf => :2
         FT.SUGADD k pear -inf INCR => :2
         FT.SUGGET k p WITHPAYLOADS WITHSCORES => *6 Pear 1.5 nil pear 0 nil
         FT.SUGDEL k pear => :1
         FT.SUGLEN k => :1
         FT.SUGDEL k Pear => :1",
    );
    assert!(host.keys.is_empty());
}

#[test]
fn scores_depend_on_length_edits_and_equality() {
    check(
        &mut TestHost::new(&[TYPE]),
        "FT.SUGADD k cart 1 => :1
         FT.SUGADD k carts 1 => :2
         FT.SUGADD k Cart 7 => :3
         FT.SUGADD k card 1 => :4
         FT.SUGADD k dart 1 => :5
         FT.SUGGET k cart WITHSCORES => *6 cart 2147483648 Cart 7 carts 0.7071067690849304
         FT.SUGGET k cart FUZZY MAX 2 WITHSCORES => *4 cart 2147483648 card 290630304
         FT.SUGGET k dort FUZZY WITHSCORES => *2 dart 0.1353352814912796
         FT.SUGGET k \"\" OPTIMIZE => *5 Cart card cart dart carts
         FT.SUGGET k c MAX 2.9 => *2 Cart card
         FT.SUGADD k Cart 10 => :5
         FT.SUGGET k c TRIM => *3 Cart card cart",
    );
}

#[test]
fn case_is_folded_in_all_scripts() {
    check(
        &mut TestHost::new(&[TYPE]),
        "FT.SUGADD k Größe 1 => :1
         FT.SUGADD k ΟΔΟΣ 1 => :2
         FT.SUGADD k ılık 1 => :3
         FT.SUGADD k 🍐🍏 1 => :4
         FT.SUGGET k GRÖS => *1 Größe
         FT.SUGGET k grÖẞ => *1 Größe
         FT.SUGGET k οδος => *1 ΟΔΟΣ
         FT.SUGGET k I => *0
         FT.SUGGET k 🍐 => *1 🍐🍏",
    );
}

#[test]
fn wrong_arguments_change_nothing() {
    let mut host = TestHost::new(&[TYPE]);
    check(
        &mut host,
        "FT.SUGADD k a nan => -ERR invalid score
         FT.SUGADD k a 1 PAYLOAD => -Invalid payload: Expected an argument, but none provided
         FT.SUGADD k a 1 NX => -Unknown argument `NX`
         FT.SUGADD k a 1 a b c d => -ERR wrong number of arguments for 'ft.sugadd' command
         FT.SUGGET k a NEAR => -Unrecognized argument: NEAR
         FT.SUGGET k a MAX => -MAX: Expected an argument, but none provided
         FT.SUGGET k a MAX x => -MAX: Could not convert argument to expected type
         FT.SUGGET k a MAX 0 => -MAX: Value is outside acceptable bounds",
    );
    assert!(host.keys.is_empty());
    assert_eq!(ask(&mut host, &format!("FT.SUGADD k {} 1", "é".repeat(255))), ":1");
    let mut get = |prefix: String| ask(&mut host, &format!("FT.SUGGET k {prefix}"));
    assert!(get("é".repeat(100)).starts_with("*1 "));
    assert_eq!(get("é".repeat(101)), "-Invalid query length");
    assert_eq!(get("e".repeat(101)), "-Invalid query");
}

#[test]
fn a_string_that_redis_drops_is_refused_unless_it_is_replayed() {
    let mut host = TestHost::new(&[TYPE]);
    for (text, len) in [("", 0), (&"a".repeat(256), 0), (&"語".repeat(171), 0), ("a\0b", 1)] {
        let add = format!("FT.SUGADD k {text} 1");
        host.context.is_replayed = false;
        assert!(ask(&mut host, &add).starts_with("-ERR a suggestion must have 1 to 255"));
        host.context.is_replayed = true;
        assert_eq!(ask(&mut host, &add), format!(":{len}"));
        assert_eq!(host.keys.len(), 1);
        host.check_values();
        assert_eq!(ask(&mut host, &format!("FT.SUGDEL k {text}")), format!(":{len}"));
        assert!(host.keys.is_empty());
    }
}
