//! The CF commands.

use crate::{TYPES, ask, check, items_of, numbers, propagated, series};
use proptest::prelude::*;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Protocol;

#[test]
fn items_are_added_counted_and_deleted() {
    let mut host = TestHost::new(TYPES);
    check(
        &mut host,
        "CF.EXISTS k a => :0
         CF.MEXISTS k a b => *2 :0 :0
         CF.COUNT k a => :0
         CF.DEL k a => -Not found
         CF.ADD k a => :1
         CF.ADD k a => :1
         CF.ADDNX k a => :0
         CF.INSERTNX k ITEMS a b b => *3 :0 :1 :0
         CF.INSERT k NOCREATE CAPACITY 10 ITEMS b c => *2 :1 :1
         CF.COUNT k b => :2
         CF.DEL k c => :1
         CF.DEL k c => :0
         CF.MEXISTS k a c => *2 :1 :0
         CF.DEBUG k => bktsize:2 buckets:512 items:4 deletes:1 filters:1 max_iterations:20 \
           expansion:1
         CF.INFO k => *16 +Size :1080 +Number of buckets :512 +Number of filters :1 \
           +Number of items inserted :4 +Number of items deleted :1 +Bucket size :2 \
           +Expansion rate :1 +Max iterations :20",
    );
    host.context.reply.protocol = Protocol::Resp3;
    check(
        &mut host,
        "CF.ADDNX k a => #f
         CF.INSERT k ITEMS d => *1 #t
         CF.INSERTNX k ITEMS d e => *2 :0 :1
         CF.EXISTS k d => #t
         CF.COUNT k d => :1
         CF.DEL k d => #t",
    );
}

#[test]
fn invalid_commands_are_refused() {
    check(
        &mut TestHost::new(TYPES),
        "CF.RESERVE k x => -Bad capacity
         CF.RESERVE k 3 => -Capacity must be in the range [2 * BUCKETSIZE, 1073741824]
         CF.RESERVE k 1073741825 => -Capacity must be in the range [2 * BUCKETSIZE, 1073741824]
         CF.RESERVE k 9 EXPANSION => -ERR wrong number of arguments for 'cf.reserve' command
         CF.RESERVE k 9 x EXPANSION => -Couldn't parse EXPANSION
         CF.RESERVE k 9 EXPANSION -1 => -EXPANSION: value must be in the range [0, 32768]
         CF.RESERVE k 999 BUCKETSIZE 256 => -BUCKETSIZE: value must be in the range [1, 255]
         CF.RESERVE k 9 MAXITERATIONS 0 => -MAXITERATIONS: value must be in the range [1, 65535]
         CF.INSERT k NOCREATE ITEMS a => -ERR not found
         CF.INSERT k NOCREATE ITEMS => -ERR wrong number of arguments for 'cf.insert' command
         CF.INSERT k x ITEMS a => -Unknown argument received
         CF.COMPACT k => -Cuckoo filter was not found
         CF.INFO k => -ERR not found
         CF.RESERVE k 4 => +OK
         CF.RESERVE k 4 => -ERR item exists
         CF.SCANDUMP k -1 => -Invalid position
         CF.SCANDUMP k 0 => *2 :0 nil
         CF.LOADCHUNK k 0 a => -Invalid position
         CF.LOADCHUNK k 1 a => -ERR item exists
         CF.LOADCHUNK k 2 aa => -Couldn't load chunk!
         CF.LOADCHUNK k 6 aa => -Couldn't load chunk!
         CF.LOADCHUNK new 1 a => -Invalid header
         CF.LOADCHUNK new 1 aaaaaaaaaabbbbbbbbbbccccccccccdddddddd => -Couldn't create filter!
         TOPK.RESERVE other 1 => +OK
         CF.ADD other a => WRONGTYPE
         CF.EXISTS other a => :0",
    );
}

#[test]
fn a_full_filter_keeps_its_items() {
    check(
        &mut TestHost::new(TYPES),
        "CF.RESERVE k 1000 BUCKETSIZE 1 EXPANSION 0 => +OK
         CF.INSERT k ITEMS a a a b => *4 :1 :1 :-1 :1
         CF.ADD k a => -Filter is full
         CF.COUNT k a => :2",
    );
}

#[test]
fn directives_do_not_make_a_replica_differ() {
    let mut host = TestHost::new(TYPES);
    host.context.config.data.cf_initial_size = 8;
    host.context.config.data.cf_bucket_size = 1;
    host.context.config.data.cf_max_expansions = 40;
    check(&mut host, "CF.ADDNX k a => :1");
    let reserve = "CF.RESERVE k 8 BUCKETSIZE 1 MAXITERATIONS 20 EXPANSION 1";
    assert_eq!(propagated(&host), [reserve, "CF.INSERTNX k NOCREATE ITEMS a"]);
    let added = (0..1000).take_while(|_| ask(&mut host, "CF.ADD k a") == ":1").count();
    assert_eq!(added, 78);
    check(&mut host, "CF.ADD k b => -Maximum expansions reached");

    host.context.config.data.cf_max_iterations = 5;
    host.context.config.data.cf_expansion_factor = 4;
    check(&mut host, "CF.ADD other a => :1");
    assert_eq!(propagated(&host)[0], "CF.RESERVE other 8 BUCKETSIZE 1 MAXITERATIONS 5 EXPANSION 4");
}

#[test]
fn replicas_get_only_the_items_for_which_there_was_memory() {
    let mut host = TestHost::new(TYPES);
    host.context.growth_limit = Some(2000);
    check(
        &mut host,
        "CF.RESERVE k 4000 => -OOM
         CF.RESERVE k 1000 BUCKETSIZE 1 EXPANSION 2 => +OK
         CF.INSERT k ITEMS a a a b => *4 :1 :1 :-1 :1",
    );
    assert_eq!(propagated(&host), ["CF.INSERT k NOCREATE ITEMS a a b"]);
    check(&mut host, "CF.ADD k a => -OOM");
}

#[test]
fn growth_is_limited() {
    let mut host = TestHost::unchecked(TYPES);
    check(
        &mut host,
        "CF.RESERVE huge 1000000 BUCKETSIZE 1 EXPANSION 32768 => +OK
         CF.INSERT huge ITEMS a a => *2 :1 :1
         CF.ADD huge a => -ERR Insufficient memory
         CF.RESERVE k 64 BUCKETSIZE 1 => +OK",
    );
    let outcomes = numbers(&mut host, &format!("CF.INSERT k ITEMS {}", "a ".repeat(2051)));
    assert_eq!(outcomes[2049..], [1.0, -1.0]);
}

#[test]
fn deletions_give_layers_back() {
    let mut host = TestHost::new(TYPES);
    host.line("CF.RESERVE k 16");
    host.line(&format!("CF.INSERT k ITEMS {}", series("i", 0..100)));
    assert!(numbers(&mut host, "CF.INFO k")[2] > 5.0);
    (5..100).for_each(|n| assert_eq!(ask(&mut host, &format!("CF.DEL k i{n}")), ":1"));
    check(&mut host, "CF.COMPACT k => +OK \n CF.MEXISTS k i0 i1 i2 i3 i4 => *5 :1 :1 :1 :1 :1");
    assert_eq!(numbers(&mut host, "CF.INFO k")[2], 1.0);
}

#[test]
fn false_positives_have_the_rate_that_the_load_predicts() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("CF.RESERVE k 32768");
    host.line(&format!("CF.INSERT k ITEMS {}", series("in", 0..16_384)));
    let mut found = |prefix, count| -> f64 {
        numbers(&mut host, &format!("CF.MEXISTS k {}", series(prefix, 0..count))).iter().sum()
    };
    assert_eq!(found("in", 16_384), 16_384.0);
    // Half of the four slots hold one of 255 fingerprints, which makes 392.
    let false_positives = found("out", 50_000);
    assert!((330.0..460.0).contains(&false_positives), "{false_positives}");
}

#[test]
fn chunks_copy_a_filter() {
    let mut host = TestHost::unchecked(TYPES);
    host.line("CF.RESERVE k 1500000 BUCKETSIZE 3");
    host.line(&format!("CF.INSERT k ITEMS {} {}", "a ".repeat(7), series("i", 0..500)));
    let mut copy = TestHost::unchecked(TYPES);
    let mut cursor = b"0".to_vec();
    let mut chunks = 0;
    loop {
        let reply = host.run(&[b"CF.SCANDUMP", b"k", &cursor]);
        let lines: Vec<_> = reply.splitn(4, |byte| *byte == b'\n').collect();
        cursor = lines[1][1..].trim_ascii().to_vec();
        let Some(chunk) = lines[3].strip_suffix(b"\r\n") else { break };
        assert_eq!(copy.run(&[b"CF.LOADCHUNK", b"k", &cursor, chunk]), b"+OK\r\n");
        chunks += 1;
    }
    assert_eq!(chunks, 5);
    assert!(items_of(&copy) == items_of(&host));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_filter_never_loses_an_item(
        bucket_size in 1..5,
        expansion in 0..5,
        steps in prop::collection::vec((0..8, 0..60_usize), 0..200),
    ) {
        let mut host = TestHost::new(TYPES);
        host.line(&format!("CF.RESERVE k 16 BUCKETSIZE {bucket_size} EXPANSION {expansion}"));
        let mut model = [0; 60];
        for (step, item) in steps {
            match step {
                0..5 if ask(&mut host, &format!("CF.ADD k {item}")) == ":1" => model[item] += 1,
                5..7 if model[item] > 0 => {
                    prop_assert_eq!(ask(&mut host, &format!("CF.DEL k {item}")), ":1");
                    model[item] -= 1;
                }
                _ => drop(host.line("CF.COMPACT k")),
            }
        }
        for (item, copies) in model.into_iter().enumerate() {
            let count = numbers(&mut host, &format!("CF.COUNT k {item}"))[0];
            prop_assert!(count >= copies as f64);
        }
        prop_assert_eq!(numbers(&mut host, "CF.INFO k")[3], model.iter().sum::<usize>() as f64);
        host.check_values();
    }
}
