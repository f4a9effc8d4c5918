//! The commands of Redis 8.10 and 8.12 and of Valkey 9.2, with keys of several shards.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use super::waiting::await_blocked;
use super::{Shards, assert_has, read, run, send};

/// Each line has its setup, and then the commands whose replies are compared.
const STORIES: &[(&str, &str)] = &[
    (
        "RPUSH a 1 2 3 4 5 6;SET c v",
        "LMOVEM a b LEFT LEFT COUNT 2 OBO;LMOVEM a b RIGHT LEFT EXACTLY 2 BULK;\
         LMOVEM a b LEFT LEFT EXACTLY 3 BULK;LMOVEM a c LEFT LEFT;LMOVEM c a LEFT LEFT;\
         LMOVEM a b LEFT LEFT COUNT 0 OBO;BLMOVEM a b RIGHT RIGHT 0 COUNT 9 OBO;\
         BLMOVEM a b LEFT LEFT 0.01;LRANGE b 0 -1;EXISTS a",
    ),
    (
        "ZADD a 1 p 2.5 q 3 r 4 s 5 t inf u;ZADD b 0 q;SET c v",
        "ZMOVE a c MIN;ZMOVEMEMBER a b NX MEMBERS 3 p q none;ZMOVEMEMBER a b MEMBERS 2 r q XX;\
         ZMOVE a b BYSCORE (3 5 COUNT 1;BZMOVE a b MAX 0 COUNT 2;ZMOVE a b BYSCORE 8 9;\
         ZMOVE a b MIN COUNT;ZMOVEMEMBER a b MEMBERS 1 r;ZMOVE a c MIN;BZMOVE a a MIN 0;\
         BZMOVE a b MIN 0.01;ZRANGE b 0 -1 WITHSCORES",
    ),
    (
        "SADD a 1 2 3;SADD b 3 4;SET c x",
        "SUNIONCARD 2 a b APPROX;SDIFFCARD 2 a b;SDIFFCARD 2 a b LIMIT 1;\
         BITROAROP NOT a c;BITCOUNT a",
    ),
    (
        "XADD a 1 f v;XADD a 2 f v;XADD b 3 f v;XADD b 4 f v;XADD c 5 f v;\
         XGROUP CREATE a g 0;XGROUP CREATE b g 0;XGROUP CREATE c g 0",
        "XREAD MAXCOUNT 3 STREAMS a b c 0 0 0;XREAD MAXSIZE 70 STREAMS c a b 9 0 0;\
         XREAD MAXCOUNT 1 STREAMS a b 0 x;XREAD BLOCK 10 MAXCOUNT 1 STREAMS a b $ $;\
         XREADGROUP GROUP g u MAXCOUNT 3 STREAMS a b c > > >;XPENDING b g;XPENDING c g;\
         XREADGROUP GROUP g u MAXSIZE 1 STREAMS a b c > > >;\
         XREADGROUP GROUP g u MAXCOUNT 9 STREAMS a b c 0 0 0;\
         XADD a 6 f v;XADD b 7 f v;XREADGROUP GROUP g u MAXCOUNT 2 STREAMS a a b > > >;\
         XREADGROUP GROUP no u MAXCOUNT 1 STREAMS a b > >",
    ),
    (
        "HIMPORT PREPARE f name id",
        "HIMPORT SET a f x 1;HIMPORT SET b none 1;HGETALL a;MULTI;HIMPORT SET b f y 2;\
         HIMPORT PREPARE f z;HIMPORT SET c f 3;HIMPORT DISCARDALL;HIMPORT SET a f 4;EXEC;\
         HGETALL b;HGETALL c",
    ),
    (
        "SET a 1;SADD b x",
        "MULTI;INCR c;EXEC IFEQ a 1 XX b;MULTI;INCR c;EXEC NX b;MULTI;INCR c;EXEC IFNE b x;\
         MULTI;INCR c;EXEC NX;MULTI;EXEC XX c;SET a 2;MULTI;INCR a;EXEC;\
         MULTI;EVAL return(redis.call('incr','c')) 0;EXEC XX a;MULTI;DBSIZE;EXEC NX a;\
         MULTI;FLUSHALL;EXEC IFEQ a 0;MULTI;GET c;DBSIZE;EXEC XX a;MULTI;FLUSHALL;EXEC XX b;\
         SET a 3;WATCH c;MULTI;INCR a;EXEC IFEQ a 3;WATCH c;SET c 1;MULTI;INCR a;EXEC XX a;\
         SELECT 1;SET a old;SELECT 0;MOVE a 1 REPLACE;SELECT 1;GET a;SELECT 0",
    ),
];

#[test]
fn several_shards_answer_as_one_server_does() {
    let shards = Shards::start("");
    let directory = tempfile::tempdir().expect("a directory");
    let single = tessera_testkit::Server::tessera(directory.path(), &[]);
    for protocol in ["HELLO 2", "HELLO 3"] {
        let (mut proxied, mut direct) = (shards.client(0), single.wire());
        for (setup, lines) in STORIES {
            for client in [&mut proxied, &mut direct] {
                run(client, &format!("{protocol};FLUSHALL;{setup}"));
            }
            for line in lines.split(';') {
                assert_eq!(proxied.say(line), direct.say(line), "{protocol}: {line}");
            }
        }
    }
}

#[test]
fn a_client_that_needs_several_elements_holds_nobody_up() {
    let shards = Shards::start("");
    let [mut many, mut one, mut member] = [0; 3].map(|node| shards.client(node));
    let mut writer = shards.client(1);
    send(&mut many, "BLMOVEM a b LEFT RIGHT 0 EXACTLY 3 BULK");
    await_blocked(&shards, "1");
    send(&mut one, "BLPOP a 0");
    send(&mut member, "BZMOVE c {a}z MIN 0");
    await_blocked(&shards, "3");
    run(&mut writer, "RPUSH a 1 2;ZADD c 1 m");
    assert_eq!([read(&mut one), read(&mut member)], ["[a 1]", "[[m 1]]"]);
    run(&mut writer, "RPUSH a 3 4");
    assert_eq!([read(&mut many), run(&mut writer, "LRANGE b 0 -1")], ["[2 3 4]"; 2]);
}

#[test]
fn conditions_of_exec_lose_no_update() {
    let shards = Shards::start("");
    run(&mut shards.client(0), "SET a 0");
    std::thread::scope(|scope| {
        for mut client in [0, 1, 2].map(|node| shards.client(node)) {
            scope.spawn(move || {
                for _ in 0..10 {
                    let seen: u32 = run(&mut client, "GET a").parse().expect("a number");
                    let next = seen + 1;
                    run(&mut client, &format!("MULTI;SET a {next};INCR b;EXEC IFEQ a {seen}"));
                }
            });
        }
    });
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "GET a"), run(&mut client, "GET b"));
    let script = "EVAL return(redis.call('himport','prepare','f','x')) 1 a";
    assert_has(&run(&mut client, script), "cannot use fieldsets");
}

#[test]
fn conditions_of_exec_need_neither_a_quiet_key_nor_other_commands() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    run(&mut client, "ACL SETUSER few on >secret ~* -@all +multi +exec +incr;SET a 0");
    assert_eq!(run(&mut client, "AUTH few secret"), "OK");
    let is_done = AtomicBool::new(false);
    let replies: Vec<String> = std::thread::scope(|scope| {
        for mut writer in [0, 1, 2, 0].map(|node| shards.client(node)) {
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Relaxed) {
                    run(&mut writer, "INCR a");
                }
            });
        }
        let replies =
            (0..20).map(|_| run(&mut client, "MULTI;INCR b;EXEC XX a IFNE a x")).collect();
        is_done.store(true, Relaxed);
        replies
    });
    assert_eq!(replies, Vec::from_iter((1..=20).map(|count| format!("[{count}]"))));
}

#[test]
fn a_snapshot_of_redis_8_12_is_restored_or_refused_by_name() {
    // A protected string, a Roaring bitmap of 21 bits, and a set whose members could expire.
    const KEYS: &[u8] = b"REDIS0017\xfe\0\xf1\0\x01a\x01v\
        \x21\x01b\x04\x1f\x01\0\0\0\0\0\0\0\0\0\0\0\x3b\x30\0\0\x01\0\0\x14\0\
        \x02\0\x01\0\x01\0\x06\0\x12\0\
        \x23\x01c\0\0\0\0\0\0\0\0\x01\0\x01m";
    const EXPIRING_SET: &[u8] = b"\x23\x01d\0\0\0\0\0\x10\0\0\x01\x01\x01m";
    let shards = Shards::start("");
    let file = shards.root().join("newest.rdb");
    let restore = |more: &[u8]| {
        std::fs::write(&file, [KEYS, more, b"\xff", &[0; 8]].concat()).expect("it is written");
        shards.tool("restore", file.to_str().expect("it is text"))
    };
    let mut client = shards.client(0);
    assert_has(&restore(EXPIRING_SET), "set with expiring members");
    assert_eq!(run(&mut client, "DBSIZE"), "0");
    assert_has(&restore(b""), "BLESS");
    assert_eq!(run(&mut client, "MULTI;GET a;BITCOUNT b;SMEMBERS c;EXEC"), "[v 21 [m]]");
}
