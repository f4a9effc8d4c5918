//! Replies and errors, as Redis 8.8 gives them.

use crate::{TYPE, expect, line, run, value};
use std::collections::BTreeSet;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

fn three_elements() -> TestHost {
    let mut host = TestHost::new(&[TYPE]);
    expect(
        &mut host,
        &[
            (r#"VADD k VALUES 2 1 0 east SETATTR {"n":1}"#, ":1"),
            ("VADD k VALUES 2 0 2 north CAS EF 10", ":1"),
            (r#"VADD k VALUES 2 -3 0 west Q8 M 16 SETATTR {"n":3}"#, ":1"),
        ],
    );
    host
}

#[test]
fn elements_are_added_updated_and_removed() {
    let mut host = three_elements();
    expect(&mut host, &[("VADD k VALUES 2 0 -4 east", ":0")]);
    assert_eq!(host.context.propagated.len(), 1, "an update is propagated");
    expect(
        &mut host,
        &[
            ("VEMB k east", "*2 0 -4"),
            ("VGETATTR k east", r#"{"n":1}"#),
            ("VGETATTR k north", "$-1"),
            ("VSETATTR k north text", ":1"),
            ("VGETATTR k north", "text"),
            ("VSETATTR k south text", ":0"),
            ("VCARD k", ":3"),
            ("VDIM k", ":2"),
            ("VREM k east", ":1"),
            ("VREM k east", ":0"),
            ("VISMEMBER k east", ":0"),
            ("VISMEMBER k west", ":1"),
            ("VLINKS k west WITHSCORES", "*1 *2 north 0.5"),
        ],
    );
    assert_eq!(run(&mut host, &["VSETATTR", "k", "west", ""]), ":1");
    let info = "*18 +quant-type +int8 +hnsw-m :16 +vector-dim :2 +projection-input-dim :0 +size :2 \
                +max-level :0 +attributes-count :1 +vset-uid :0 +hnsw-max-node-uid :2";
    expect(&mut host, &[("VINFO k", info), ("VREM k west", ":1"), ("VREM k north", ":1")]);
    assert!(host.keys.is_empty());
}

#[test]
fn a_missing_key_is_an_empty_set() {
    expect(
        &mut TestHost::new(&[TYPE]),
        &[
            ("VCARD k", ":0"),
            ("VDIM k", "-ERR key does not exist"),
            ("VEMB k a", "$-1"),
            ("VGETATTR k a", "$-1"),
            ("VINFO k", "*-1"),
            ("VISMEMBER k a", ":0"),
            ("VLINKS k a", "$-1"),
            ("VRANDMEMBER k", "$-1"),
            ("VRANDMEMBER k -2", "*0"),
            ("VRANGE k - +", "*0"),
            ("VREM k a", ":0"),
            ("VSETATTR k a b", ":0"),
            ("VSIM k anything goes", "*0"),
        ],
    );
}

#[test]
fn similar_elements_come_with_their_details_in_both_protocols() {
    let mut host = three_elements();
    expect(
        &mut host,
        &[
            ("VSIM k ELE east", "*3 east north west"),
            ("VSIM k VALUES 2 -1 0 WITHSCORES TRUTH NOTHREAD", "*6 west 1 north 0.5 east 0"),
            ("VSIM k ELE east COUNT 2 WITHATTRIBS", r#"*4 east {"n":1} north $-1"#),
            ("VSIM k ELE east EPSILON 0.5", "*2 east north"),
            ("VSIM k ELE east FILTER .n>1 FILTER-EF 5", "*1 west"),
            ("VSIM k ELE east COUNT 9223372036854775807 EF 1000000", "*3 east north west"),
        ],
    );
    host.context.reply.protocol = Protocol::Resp3;
    expect(
        &mut host,
        &[
            ("VSIM k ELE north COUNT 1", "*1 north"),
            ("VSIM k ELE north COUNT 1 WITHSCORES", "%1 north ,1"),
            ("VSIM k ELE north COUNT 1 WITHATTRIBS WITHSCORES", "%1 north *2 ,1 _"),
            ("VISMEMBER k north", "#t"),
            ("VREM k south", "#f"),
        ],
    );
}

#[test]
fn vectors_are_quantized_and_reduced_as_in_redis() {
    let mut host = TestHost::new(&[TYPE]);
    let norm = &b"$18\r\n3.7416574954986572\r\n"[..];
    let forms: [(&str, &[u8], &[u8]); 3] = [
        ("Q8", b"*4\r\n+int8\r\n$3\r\n*U\x81\r\n", b"$18\r\n0.8017836809158325\r\n"),
        ("BIN", b"*3\r\n+bin\r\n$8\r\n\x03\0\0\0\0\0\0\0\r\n", b""),
        ("NOQUANT", b"*3\r\n+f32\r\n$12\r\nw\xd6\x88>w\xd6\x08?\xb2AM\xbf\r\n", b""),
    ];
    for (key, start, range) in forms {
        line(&mut host, &format!("VADD {key} VALUES 3 1 2 -3 a {key}"));
        let raw = host.run(&[b"VEMB", key.as_bytes(), b"a", b"RAW"]);
        assert_eq!(raw, [start, norm, range].concat(), "{key}");
    }
    expect(
        &mut host,
        &[
            ("VEMB Q8 a", "*3 0.992125928401947 2.007874011993408 -3"),
            ("VEMB BIN a", "*3 1 1 -1"),
            ("VADD Q8 VALUES 3 3 2 1 b", ":1"),
            ("VADD Q8 VALUES 3 inf 1 0 infinite", ":1"),
            ("VSIM Q8 ELE a WITHSCORES", "*6 a 1 b 0.6439026594161987 infinite 0.5"),
            ("VADD r REDUCE 2 VALUES 2 1 2 a", ":1"),
            ("VEMB r a", "*2 2.1213202476501465 -0.7015389204025269"),
        ],
    );
}

#[test]
fn ranges_follow_the_order_of_names() {
    expect(
        &mut three_elements(),
        &[
            ("VRANGE k - +", "*3 east north west"),
            ("VRANGE k (east [west", "*2 north west"),
            ("VRANGE k [east (west -1", "*2 east north"),
            ("VRANGE k [f + 1", "*1 north"),
            ("VRANGE k - + 0", "*0"),
            ("VRANGE k [west [east", "*0"),
        ],
    );
}

#[test]
fn random_members_are_distinct_unless_the_count_is_negative() {
    let mut host = three_elements();
    let pairs: BTreeSet<String> = (0..200).map(|_| line(&mut host, "VRANDMEMBER k 2")).collect();
    assert_eq!(pairs.len(), 6, "{pairs:?}");
    assert_eq!(line(&mut host, "VRANDMEMBER k 9223372036854775807"), "*3 east north west");
    assert_eq!(line(&mut host, "VRANDMEMBER k -7").split(' ').count(), 8);
    let single: BTreeSet<String> = (0..50).map(|_| line(&mut host, "VRANDMEMBER k")).collect();
    assert_eq!(Vec::from_iter(single), ["east", "north", "west"]);
}

#[test]
fn wrong_arguments_are_refused() {
    let mut host = three_elements();
    line(&mut host, "VADD r REDUCE 2 VALUES 3 1 2 3 a");
    for (command, error) in [
        ("VADD k VALUES 0 a", "invalid vector specification"),
        ("VADD k VALUES 2 1 nan a", "invalid vector specification"),
        ("VADD k FP32 12345 a", "invalid vector specification"),
        ("VADD k REDUCE 3 VALUES 2 1 1 a", "invalid vector specification"),
        ("VADD k VALUES 2 1 1", "wrong number of arguments for 'vadd' command"),
        ("VADD k VALUES 2 1 1 a EF", "invalid option after element"),
        ("VADD k VALUES 2 1 1 a EF 0", "invalid EF"),
        ("VADD k VALUES 2 1 1 a M 3", "invalid M"),
        ("VADD k VALUES 2 1 1 a M 8", "asked M value mismatch with existing vector set"),
        ("VADD k VALUES 2 1 1 a BIN", "asked quantization mismatch with existing vector set"),
        ("VADD k VALUES 1 1 a", "Vector dimension mismatch - got 1 but set has 2"),
        ("VADD k REDUCE 1 VALUES 2 1 1 a", "cannot add projection to existing set without"),
        ("VADD r VALUES 3 1 1 1 a", "Vector dimension mismatch - got 3 but set has 2"),
        ("VADD r REDUCE 2 VALUES 2 1 1 a", "Input dimension mismatch for projection - got 2 but"),
        ("VSIM r VALUES 1 1", "Input dimension mismatch for projection - got 1 but"),
        ("VSIM k ELE south", "element not found in set"),
        ("VSIM k ELE east COUNT 0", "invalid COUNT"),
        ("VSIM k ELE east EPSILON 0", "invalid EPSILON"),
        ("VSIM k ELE east FILTER-EF 0", "invalid FILTER-EF"),
        ("VSIM k ELE east FILTER", "syntax error in VSIM command"),
        ("VEMB k east COOKED", "invalid option"),
        ("VLINKS k east RAW", "wrong number of arguments for 'vlinks' command"),
        ("VRANDMEMBER k x", "COUNT value is not an integer"),
        ("VRANDMEMBER k -9223372036854775807", "COUNT value is out of range"),
        ("VRANDMEMBER missing -9223372036854775808", "COUNT value is out of range"),
        ("VRANGE k a +", "invalid start range format"),
        ("VRANGE k - [", "invalid end range format"),
        ("VRANGE k + -", "'-' can only be used as first argument, '+' only as second"),
        ("VRANGE k - + x", "invalid COUNT value"),
    ] {
        let reply = line(&mut host, command);
        assert!(reply.starts_with(&format!("-ERR {error}")), "{command}: {reply}");
    }
}

#[test]
fn sizes_are_checked_before_allocating() {
    let mut host = three_elements();
    let widest = "0".repeat(4 * 65_536);
    let reduce = |to| ["VADD", "r", "REDUCE", to, "FP32", &widest, "a"];
    host.context.growth_limit = Some(1 << 20);
    assert_eq!(run(&mut host, &reduce("65536")), "-ERR the projection matrix would exceed 256 MiB");
    assert_eq!(run(&mut host, &reduce("5")), "-OOM");
    assert_eq!(line(&mut host, "VRANDMEMBER k -1000000"), "-OOM");
    let too_wide = widest.clone() + "0000";
    assert!(run(&mut host, &["VADD", "r", "FP32", &too_wide, "a"]).starts_with("-ERR invalid"));
    assert_eq!(run(&mut host, &reduce("2")), ":1");
    assert_eq!(run(&mut host, &["VSETATTR", "k", "east", &widest]), ":1");
    assert!(value(&host).value().memory(1) > widest.len());
    host.check_values();
}
