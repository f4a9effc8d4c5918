//! Every write that is rolled back leaves the data, the log and a running snapshot as they were.

use crate::harness::tentative::{KEYS, Shard, script, words};
use crate::harness::{START, logged_commands};
use proptest::prelude::*;
use proptest::sample::select;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tessera_collections::capture::ValuePart;
use tessera_collections::module::{Item, Module};
use tessera_datatype::Type;
use tessera_datatype::test_host::TestHost;
use tessera_peer::wire::{self, Detour};
use tessera_store::{Entry, Shown, Snapshot, SnapshotSink};

/// Calls by family. `#` stands for a number, `@` for any key, `PAYLOAD` for a DUMP payload, and
/// `PART` for the first part of an array. Each call changes the data of [`Shard::fill`] if `#` is 2
/// and `@` is `list`.
const FAMILIES: [&str; 14] = [
    "del @; unlink @ n; rename @ new; rename zset @; renamenx @ new; copy @ set replace; \
     copy @ new db 1; move @ 1; expire @ #; pexpire @ -#; expireat @ 180000000#; \
     pexpireat @ 180000000000#; persist n; restore @ 0 PAYLOAD replace; set @ #; \
     restore-asking @ 0 PAYLOAD replace; sort ints store @; rename @ new, rename new @; \
     copy text @ db 1, move @ 1 replace",
    "append text #; append n #; setrange text #0 abc; setrange text #000 abc; setbit text #000 1; \
     bitfield text set u8 #00 7 incrby u16 #04 9; bitop xor @ text n; decr n; decrby n #; incr n; \
     incrby n #; incrbyfloat n #.5; increx n; delex text; delifeq n 5; getdel text; \
     getex text ex #; getset text #; mset @ # new #; msetnx new #; msetex 1 @ # ex 9; \
     psetex @ # v; setex @ # v; setnx new #; pfadd hll x#; pfmerge new hll; pfcount hll; \
     pfdebug todense hll; bitconvert new; bitroarop or @ text n",
    "lpush list m# x; rpush list m# x; lpushx list m#; rpushx list LONG; lpop list; rpop list; \
     lpop list #; rpop list #0; lset list # x; lset list -# LONG; linsert list before m# m2; \
     linsert list after m# LONG; lrem list 0 m#; lrem list -# m2; lrem list # m2; \
     lpush list LONG, lrem list 0 LONG; ltrim list # -#; ltrim list 1 #; ltrim list #0 -#0; \
     lmove list list left right; lmove list new right left; rpoplpush list @; blpop list 0; \
     brpop list 0; blmove list new left left 0; brpoplpush list new 0; \
     lmpop 1 list left count #; blmpop 0 1 list right count #; \
     lmovem list @ left left count # obo; lmovem list list right left count #00 bulk; \
     lmovem list new right right count #00 obo; blmovem list new left right 0 exactly # bulk",
    "hset hash m# x new# y; hmset hash m# LONG; hsetnx hash new# x; hdel hash m# m1; \
     hincrby hash m# 1; hincrbyfloat hash m# 1.5; hexpire hash # fields 2 m# m1; \
     hpexpire hash 0 fields 1 m#; hexpireat hash 180000000# fields 1 m#; hset aging m1 #; \
     hpexpireat hash 180000000000# fields 1 m#; hpersist aging fields 1 m1; \
     hgetex hash ex # fields 1 m#; hsetex hash ex # fields 1 m# x; hgetdel hash fields 1 m#; \
     himport set hash FIELDSET # LONG; himport set new FIELDSET # x",
    "sadd set m# x#; sadd ints x#; sadd ints -#; srem set m#; srem ints #; spop set; spop ints #; \
     spop set #; spop set 5#; smove set ints m#; sinterstore set set set; sunionstore @ set ints; \
     sdiffstore @ set ints",
    "zadd zset 9 m# # x#; zadd zset # LONG; zincrby zset # m#; zrem zset m#; zpopmin zset #; \
     zpopmax zset #0; bzpopmin zset 0; bzpopmax zset 0; zmpop 1 zset min; bzmpop 0 1 zset max; \
     zremrangebyrank zset # -#; zremrangebyscore zset # #0; zremrangebylex zset - [m#; \
     zrangestore @ zset 0 #; zunionstore zset 2 zset set; zinterstore @ 2 zset set; \
     zmove zset new min count #; zmove zset geo byscore # #00; bzmove zset geo max 0 count #00; \
     zmovemember zset geo xx members 2 m# m1; \
     zdiffstore @ 1 zset; geoadd geo # # m#; georadius geo 1 1 #00 km store @; \
     georadiusbymember geo m1 #00 km store @; geosearchstore @ geo frommember m1 byradius #00 km",
    "xadd stream * f #; xadd stream maxlen # * g LONG; xadd stream maxlen ~ #0 * f v; \
     xadd new * f v; xadd stream idmp p# i# * f v; xtrim stream minid #; xdel stream # 5 6 7 8; \
     xtrim stream maxlen # delref; xdelex stream delref ids 1 #; xack stream g #; \
     xackdel stream g ids 1 #; xnack stream g fail ids 1 #; xclaim stream g c# 0 # force; \
     xautoclaim stream g c# 0 0 count #; xreadgroup group g c# count # streams stream >; \
     xreadgroup group g new# streams stream 0, xreadgroup group g c1 streams stream 0; \
     xsetid stream 180000000000# entriesadded 9999; xcfgset stream idmp-maxsize #; \
     xidmprecord stream p1 i# #; xgroup create stream g# 0; xgroup setid stream g #; \
     xgroup destroy stream g, xgroup create stream g 0; xgroup createconsumer stream g new#; \
     xgroup delconsumer stream g c#",
    "json.set json $.m# [#]; json.set json $.new# \"LONG\"; json.set json $ {\"a\":[]}; \
     json.mset json $.m# 0 new $ 1; json.merge json $ {\"m#\":null,\"x\":{}}; json.del json $.m#; \
     json.merge json $.m# {\"x\":1}; json.forget json $.a[#]; json.clear json $.a; \
     json.numincrby json $.m# 1; json.nummultby json $.a[*] #; json.numpowby json $.m# 2; \
     json.toggle json $.b; json.strappend json $.s \"#\"; json.arrappend json $.a # \"LONG\"; \
     json.arrinsert json $.a # 1 2; json.arrpop json $.a #; json.arrtrim json $.a # #0",
    "bf.add bloom x#; bf.madd bloom a# b# c# d# e#; bf.insert bloom items y#; \
     bf.reserve new 0.1 #; bf.loadchunk bloom # x",
    "arset array #0 x LONG; armset array # x #000000 y; arinsert array x#; arring array # x; \
     arseek array #; ardel array #; ardelrange array # #0; restore-part new array first PART",
    "vadd vectors values 2 # -1 new#; vadd vectors values 2 -1 # m#; vrem vectors m#; \
     vsetattr vectors m# {}",
    "ts.create new; ts.alter series retention # labels a #; ts.add series #00 #; ts.add series # 9; \
     ts.madd series #00 1 series #000 2; ts.incrby series #; ts.decrby series #; \
     ts.del series # #0; ts.deleterule series {series}sums; rename series {series}new; \
     ts.create {series}new, ts.createrule series {series}new aggregation max #",
    "cf.reserve new #0; cf.add cuckoo x#; cf.addnx cuckoo x#; cf.insert cuckoo items a# b# c#; \
     cf.insertnx cuckoo items a#; cf.del cuckoo m#; cf.compact cuckoo; cf.loadchunk cuckoo # x; \
     cms.initbydim new # #; cms.initbyprob new 0.# 0.#; cms.incrby counts m# #; \
     cms.merge counts 1 counts weights #; topk.reserve new #; topk.add top x#; \
     topk.incrby top x# #0; tdigest.create new; tdigest.add digest # #0; \
     tdigest.merge digest 1 digest; tdigest.reset digest",
    "ft.sugadd suggestions m# # incr payload x#; ft.sugadd new x 1; ft.sugdel suggestions m#",
];

/// The writes that have no inverse, and never run under an undo log.
const IRREVERSIBLE: &str = "flushall flushdb swapdb migrate trimslots cluster|flushslot \
    function|delete function|flush function|load function|restore ft.create ft.alter \
    ft.dropindex ft.drop ft.aliasadd ft.aliasupdate ft.aliasdel ft.synupdate ft.dictadd ft.dictdel";

/// The lengths of values in their compact and in their large encodings.
const LENGTHS: [usize; 2] = [6, 60];

pub(crate) fn calls() -> impl Iterator<Item = &'static str> {
    FAMILIES.iter().flat_map(|family| family.split("; "))
}

fn shard(len: usize, padding: usize) -> Shard {
    let mut shard = Shard::new();
    shard.must("CONFIG SET list-max-listpack-size 8 stream-node-max-entries 4");
    shard.must("CONFIG SET hash-max-listpack-entries 8 zset-max-listpack-entries 8");
    shard.must("CONFIG SET set-max-listpack-entries 8 set-max-intset-entries 8");
    // A compressed list would be too small to be captured.
    if padding < 100 {
        shard.must("CONFIG SET list-compress-depth 2");
    }
    shard.fill(len, padding);
    shard
}

/// The commands of calls that have commas between them.
pub(crate) fn commands(shard: &mut Shard, lines: &str) -> Vec<Vec<Vec<u8>>> {
    let dump = shard.client.command(&["DUMP", "ints"]);
    let start = dump.iter().position(|&byte| byte == b'\n').expect("a line") + 1;
    let payload = dump.get(start..dump.len() - 2).unwrap_or_default();
    let mut all = Vec::from_iter(lines.replace("LONG", &"x".repeat(9000)).split(", ").map(words));
    for word in all.iter_mut().flatten().filter(|word| *word == b"PAYLOAD") {
        *word = payload.to_vec();
    }
    for word in all.iter_mut().flatten().filter(|word| *word == b"PART") {
        *word = array_part();
    }
    // A coordinator sends the fields of a fieldset in place of its name.
    for word in all.iter_mut().flatten().filter(|word| *word == b"FIELDSET") {
        word.clear();
        wire::encode(&vec![("m1", 0_usize), ("new", 1)], word);
    }
    all
}

fn array_part() -> Vec<u8> {
    let mut host = TestHost::unchecked(&[Type::of::<tessera_array::Array>()]);
    host.line("ARSET key 0 x");
    let mut commands = host.keys[&b"key"[..]].value().rebuild(b"key").expect("it has parts");
    commands.next().expect("the first part").remove(4)
}

/// All that a client can find out about the data, at a time before anything expires.
pub(crate) fn state(shard: &mut Shard) -> Vec<String> {
    let mut lines = vec!["DEBUG DIGEST".to_owned(), "DUMP stream".to_owned()];
    lines.extend(["XINFO STREAM stream", "XINFO STREAM stream FULL COUNT 0"].map(String::from));
    for key in KEYS {
        lines.push(format!("OBJECT ENCODING {key}"));
        lines.push(format!("PEXPIRETIME {key}"));
        lines.push(format!("HPEXPIRETIME {key} FIELDS 9 m1 m2 m3 m4 m5 m6 m7 m8 m9"));
    }
    let ask =
        |line: &String| format!("{line}: {}", shard.client.command(&words(line)).escape_ascii());
    lines.iter().map(ask).collect()
}

fn check_rollback(shard: &mut Shard, lines: &str, in_multi: bool) {
    let before = state(shard);
    let mut log = shard.client.follow();
    let call = script("pcall", &commands(shard, lines), true);
    assert_eq!(shard.run(call, in_multi), Some(Detour::NeedsCopies), "{lines}");
    assert_eq!(logged_commands(&mut log).len(), 0, "{lines}");
    check_state(shard, &before, lines);
}

fn check_state(shard: &mut Shard, before: &[String], context: &str) {
    for (after, before) in state(shard).iter().zip(before) {
        assert_eq!(after, before, "{context}");
    }
}

#[test]
fn the_calls_cover_every_write_command() {
    let mut shard = shard(6, 0);
    let list = shard.client.command(&words("COMMAND LIST FILTERBY ACLCAT write"));
    let list = String::from_utf8(list).expect("names are text");
    let mut missing = Vec::from_iter(list.lines().skip(2).step_by(2));
    assert!(missing.len() > 100);
    missing.retain(|name| !IRREVERSIBLE.split(' ').any(|other| other == *name));
    let lines = || calls().flat_map(|call| call.split(", "));
    missing.retain(|name| !lines().any(|line| line.starts_with(&(name.replace('|', " ") + " "))));
    assert_eq!(missing, [""; 0]);

    for call in calls() {
        shard.fill(6, 0);
        let mut log = shard.client.follow();
        let commands = commands(&mut shard, &call.replace('#', "2").replace('@', "list"));
        assert_eq!(shard.run(script("call", &commands, false), false), None, "{call}");
        assert!(!logged_commands(&mut log).is_empty(), "{call} changes nothing");
    }
}

#[test]
fn each_write_is_rolled_back() {
    for len in LENGTHS {
        let mut shard = shard(len, 20);
        for call in calls() {
            check_rollback(&mut shard, &call.replace('#', "2").replace('@', "list"), false);
        }
        for irreversible in ["flushall", "flushdb", "swapdb 0 1", "cluster flushslot 3432"] {
            check_rollback(&mut shard, &format!("del list, {irreversible}"), false);
        }
    }
}

#[test]
fn lazy_expiry_is_logged_exactly_if_it_is_kept() {
    let mut shard = shard(60, 0);
    shard.link.now = START.plus(2000);
    let lines = "del list, get n, hincrby hash m1 1";
    check_rollback(&mut shard, lines, false);

    let mut log = shard.client.follow();
    let call = script("call", &commands(&mut shard, lines), false);
    assert_eq!(shard.run(call, false), None);
    let logged = crate::harness::logged(&mut log).join(", ");
    assert!(logged.contains(" n, HDEL hash m1, hincrby"), "{logged}");
}

#[test]
fn many_writes_of_one_key_need_bounded_memory() {
    let mut shard = shard(60, 20);
    shard.must("CONFIG SET proxy-max-copy-bytes 50kb");
    check_rollback(&mut shard, &["lpush list LONG, rpop list"; 100].join(", "), false);
}

#[test]
fn deleting_and_trimming_do_not_count_as_copying() {
    let mut shard = shard(2000, 20);
    shard.must("CONFIG SET proxy-max-copy-bytes 1000");
    let trims = "ltrim list 0 9, zremrangebyrank zset 1 -1, xtrim stream maxlen 1, spop set 1999";
    let deletions = "del list stream json, rename hash zset, set text 1, sinterstore set none";
    for lines in [trims, deletions] {
        check_rollback(&mut shard, &format!("{lines}, incr n"), false);
    }
}

#[test]
fn a_branch_with_keys_costs_nothing_unless_it_is_taken() {
    let mut shard = shard(6, 0);
    shard.link.waits_for_locks = false;
    let engine = shard.client.engine.clone();
    // No command can have the exclusive global lock.
    let _other_thread = engine.keyspace.enter(1);
    for in_multi in [false, true] {
        for takes_it in [false, true, false] {
            let detour = shard.run(script("call", &[words("incr n")], takes_it), in_multi);
            assert_eq!(detour, takes_it.then_some(Detour::NeedsCopies));
        }
    }
    assert_eq!(shard.client.run("GET n"), "$1|9");
}

/// Calls of one family, with a few of the others between them.
fn sequence() -> impl Strategy<Value = String> {
    select(&FAMILIES[..]).prop_flat_map(|family| {
        let call = prop_oneof![
            6 => select(Vec::from_iter(family.split("; "))),
            1 => select(Vec::from_iter(calls())),
        ];
        let line =
            (call, 1..10u8, 1..10u8, select(&KEYS[..])).prop_map(|(call, first, rest, key)| {
                let call = call.replacen('#', &first.to_string(), 1);
                call.replace('#', &rest.to_string()).replace('@', key)
            });
        prop::collection::vec(line, 1..16).prop_map(|lines| lines.join(", "))
    })
}

/// The parts of each value that a snapshot has shown, by database and key.
#[derive(Default)]
struct Seen(Mutex<BTreeMap<Name, Vec<String>>>);

type Name = (usize, Vec<u8>);

impl SnapshotSink for Seen {
    fn preserve(&self, db: usize, entry: &Entry) {
        let old =
            self.0.lock().unwrap().insert((db, entry.key().into()), vec![format!("{entry:?}")]);
        assert!(old.is_none(), "a key is shown once");
    }
}

/// All that a file would hold of a module's value.
fn saved(module: &Module) -> String {
    let mut text = String::new();
    module.value().save_all(&mut |item| match item {
        Item::Long(long) => text += &format!("{:?}", long.into_vec()),
        item => text += &format!("{item:?}"),
    });
    text
}

/// Takes a snapshot, and calls `meanwhile` at its start and after each step within a large value.
fn snapshot(
    shard: &mut Shard,
    mut meanwhile: impl FnMut(&mut Shard),
) -> BTreeMap<Name, Vec<String>> {
    let keyspace = Arc::clone(&shard.client.engine.keyspace);
    let seen = Arc::new(Seen::default());
    let started = Snapshot::start(&keyspace, &keyspace.enter_exclusive(), seen.clone());
    let mut snapshot = started.expect("the only one");
    let mut large: Vec<(Name, Vec<String>)> = Vec::new();
    let mut see = |shown: Shown<'_>| match (shown, large.last_mut()) {
        (Shown::Entry(db, entry), _) => seen.preserve(db, entry),
        (Shown::Large(head), _) => {
            large.push(((head.db, head.key.to_vec()), vec![format!("{:?}", head.expiry)]))
        }
        (
            Shown::Part(ValuePart::Member(_) | ValuePart::Field { .. } | ValuePart::Scored { .. }),
            Some(last),
        ) => last.1.push(format!("{shown:?}")),
        (Shown::Part(ValuePart::Module(value, _)), Some(last)) => last.1.push(saved(value)),
        (Shown::End, Some(last)) => last.1.sort(),
        (_, last) => last.expect("a value has begun").1[0] += &format!("{shown:?}"),
    };
    meanwhile(shard);
    while snapshot.step(&mut keyspace.enter(1), &mut see) {
        if snapshot.is_within_large() {
            meanwhile(shard);
        }
    }
    assert!(snapshot.is_complete() && large.len() >= 7, "{} large values", large.len());
    let mut all = std::mem::take(&mut *seen.0.lock().unwrap());
    all.extend(large);
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]

    #[test]
    fn sequences_of_writes_are_rolled_back(
        len in select(&LENGTHS[..]),
        rounds in prop::collection::vec((sequence(), any::<[bool; 3]>()), 1..8),
    ) {
        let mut shard = shard(len, 20);
        for (lines, [in_multi, is_late, is_kept]) in rounds {
            shard.link.now = START.plus(if is_late { 2000 } else { 0 });
            check_rollback(&mut shard, &lines, in_multi);
            if is_kept {
                let call = script("pcall", &commands(&mut shard, &lines), false);
                assert_eq!(shard.run(call, in_multi), None);
                check_rollback(&mut shard, &lines, in_multi);
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 64))]

    #[test]
    fn a_running_snapshot_has_no_write_that_was_rolled_back(
        sequences in prop::collection::vec(sequence(), 100),
    ) {
        let mut shard = shard(300, 700);
        let before = state(&mut shard);
        let expected = snapshot(&mut shard, |_| ());
        let alone = calls().map(|call| call.replace('#', "2").replace('@', "list"));
        let mut first = Some(alone);
        let mut sequences = sequences.into_iter();
        let found = snapshot(&mut shard, |shard| {
            for lines in sequences.by_ref().take(3).chain(first.take().into_iter().flatten()) {
                let call = script("pcall", &commands(shard, &lines), true);
                assert_eq!(shard.run(call, false), Some(Detour::NeedsCopies));
            }
        });
        assert!(found == expected, "the snapshot differs");
        check_state(&mut shard, &before, "after the snapshot");
    }
}
