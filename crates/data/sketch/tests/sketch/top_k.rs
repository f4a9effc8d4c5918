//! The TOPK commands.

use crate::{Random, TYPES, ask, check, numbers};
use proptest::prelude::*;
use std::collections::BTreeSet;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

#[test]
fn frequent_items_push_others_out() {
    let mut host = TestHost::new(TYPES);
    check(
        &mut host,
        "TOPK.RESERVE k 2 100 3 0.9 => +OK
         TOPK.LIST k => *0
         TOPK.ADD k a b a => *3 nil nil nil
         TOPK.INCRBY k c 5 d 1 => *2 b nil
         TOPK.LIST k => *2 c a
         TOPK.LIST k WITHCOUNT => *4 c :5 a :2
         TOPK.QUERY k a b => *2 :1 :0
         TOPK.COUNT k a b e => *3 :2 :1 :0
         TOPK.INFO k => *8 +k :2 +width :100 +depth :3 +decay 0.9",
    );
    host.context.reply.protocol = Protocol::Resp3;
    check(
        &mut host,
        "TOPK.RESERVE plain 5 => +OK
         TOPK.INFO plain => %4 +k :5 +width :8 +depth :7 +decay ,0.9
         TOPK.QUERY k a b => *2 #t #f",
    );
}

#[test]
fn invalid_commands_are_refused() {
    let mut host = TestHost::new(TYPES);
    host.context.growth_limit = Some(1 << 20);
    check(
        &mut host,
        "TOPK.RESERVE k 0 => -TopK: invalid k
         TOPK.RESERVE k 1 2 => -ERR wrong number of arguments for 'topk.reserve' command
         TOPK.RESERVE k 1 4294967296 1 1 => -TopK: invalid width
         TOPK.RESERVE k 1 1 0 1 => -TopK: invalid depth
         TOPK.RESERVE k 1 1 1 1.1 => -TopK: invalid decay value. must be '<= 1' & '> 0'
         TOPK.RESERVE k 4294967295 => -ERR Insufficient memory to create topk data structure
         TOPK.RESERVE k 1000000 => -OOM
         TOPK.ADD k a => -TopK: key does not exist
         TOPK.RESERVE k 3 => +OK
         TOPK.RESERVE k 3 => -TopK: key already exists
         TOPK.LIST k x => -WITHCOUNT keyword expected
         CF.ADD other a => :1
         TOPK.LIST other => WRONGTYPE",
    );
}

/// Redis sends too few elements in this case.
#[test]
fn an_invalid_increment_ends_the_command() {
    let mut host = TestHost::new(TYPES);
    host.line("TOPK.RESERVE k 3");
    let error = format!(
        "-TopK: increment must be an integer greater or equal to 0{}and smaller or equal to \
         100,000",
        " ".repeat(28)
    );
    let reply = ask(&mut host, "TOPK.INCRBY k a 100000 b 100001 c 1");
    assert_eq!(reply, format!("*3 nil {error} {error}"));
    check(&mut host, "TOPK.LIST k WITHCOUNT => *2 a :100000");
}

#[test]
fn empty_and_binary_items_are_kept() {
    let mut host = TestHost::new(TYPES);
    host.line("TOPK.RESERVE k 3 100 3 0.9");
    host.run(&[b"TOPK.ADD", b"k", b"", b"a\0b", b""]);
    host.run(&[b"TOPK.ADD", b"k", b""]);
    assert_eq!(host.line("TOPK.LIST k"), "*2\r\n$0\r\n\r\n$3\r\na\0b\r\n");
    host.check_values();
}

#[test]
fn a_repeated_command_draws_new_numbers() {
    let mut host = TestHost::new(TYPES);
    host.line("TOPK.RESERVE k 1 1 1 0.9");
    host.line("TOPK.INCRBY k old 20");
    let tries = (0..1000).take_while(|_| ask(&mut host, "TOPK.ADD k new") != "*1 old").count();
    // Wearing the bucket down takes 72 tries on average, and 19 more make the count 20.
    assert!((50..160).contains(&tries), "{tries}");
}

#[test]
fn the_most_frequent_items_of_a_skewed_stream_are_found() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("TOPK.RESERVE k 50 400 4 0.9");
    let mut random = Random(1);
    let mut model = vec![0.0; 20_000];
    for _ in 0..50_000 {
        let item = random.zipf(model.len());
        model[item] += 1.0;
        host.line(&format!("TOPK.ADD k {item}"));
    }
    let list = numbers(&mut host, "TOPK.LIST k WITHCOUNT");
    let mut counts = model.clone();
    counts.sort_by(|a: &f64, b| b.total_cmp(a));
    let mut found = 0;
    for &[item, estimate] in list.as_chunks().0 {
        let count = model[item as usize];
        assert!((0.9 * count..=count).contains(&estimate), "{item}: {estimate} for {count}");
        found += usize::from(count >= counts[49]);
    }
    assert!(found >= 48, "{found}");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_list_follows_the_replies(
        k in 1..12_usize,
        width in 1..20,
        decay in prop::sample::select(vec![0.5, 0.9, 0.9999, 1.0]),
        steps in prop::collection::vec((0..40, prop_oneof![1..3, 1..100_000]), 0..100),
    ) {
        let mut host = TestHost::new(TYPES);
        host.line(&format!("TOPK.RESERVE k {k} {width} 2 {decay}"));
        let mut model = BTreeSet::new();
        for (item, increment) in steps {
            let expelled = numbers(&mut host, &format!("TOPK.INCRBY k {item} {increment}"));
            if let [expelled] = expelled[..] {
                prop_assert!(model.remove(&(expelled as i32)));
            }
            if ask(&mut host, &format!("TOPK.QUERY k {item}")) == "*1 :1" {
                model.insert(item);
            }
            prop_assert!(model.len() <= k);
        }
        for item in 0..40 {
            let is_listed = ask(&mut host, &format!("TOPK.QUERY k {item}")) == "*1 :1";
            prop_assert_eq!(is_listed, model.contains(&item));
        }
        let list = numbers(&mut host, "TOPK.LIST k WITHCOUNT");
        prop_assert!(list.iter().step_by(2).all(|item| model.contains(&(*item as i32))));
        prop_assert!(list.iter().skip(1).step_by(2).rev().is_sorted());
        host.check_values();
    }
}
