//! The commands and options of Redis 8.10 and 8.12 and of Valkey 9.2, other than moves.

use crate::harness::{Client, logged};
use crate::lists::{replies, waits};

const WRONG: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";
const ABORT: &str = "-EXECABORT Transaction discarded because of:";

fn client_after(lines: &str) -> Client {
    let mut client = Client::new();
    for line in lines.split("; ") {
        assert!(!client.run(line).starts_with('-'), "{line}");
    }
    client
}

#[test]
fn unions_and_differences_are_counted() {
    client_after("sadd a 1 2 3; sadd b 3 x; set s v").expect(&[
        ("sunioncard 3 a b none", ":4"),
        ("sunioncard 2 a b APPROX LIMIT 2", ":2"),
        ("sdiffcard 2 a b LIMIT 0", ":2"),
        ("sdiffcard 2 a b LIMIT 1", ":1"),
        ("sdiffcard 2 none a", ":0"),
        ("sdiffcard 2 none s", &format!("-{WRONG}")),
        ("sdiffcard 1 a APPROX", "-ERR syntax error"),
        ("sunioncard 0 a", "-ERR numkeys should be greater than 0"),
        ("sunioncard 1 a LIMIT -1", "-ERR LIMIT can't be negative"),
        ("command getkeys sunioncard 2 a b APPROX", "*2|$1|a|$1|b"),
    ]);
}

#[test]
fn xx_tells_a_missing_key_from_an_empty_result() {
    client_after("sadd s a; zadd z 1 a").expect(&[
        ("sismember none a XX", ":-1"),
        ("sismember s b XX", ":0"),
        ("sismember s a NX", "-ERR wrong number of arguments for 'sismember' command"),
        ("zrange none 0 -1 XX", "*-1"),
        ("zrevrangebylex none + - XX", "*-1"),
        ("zrangebyscore z 5 6 XX", "*0"),
        ("zrangestore d z 0 -1 XX", "-ERR syntax error"),
        ("increx n XX", "*2|:0|:0"),
        ("increx n NX BYINT 5", "*2|:5|:5"),
        ("increx n NX EX 9", "*2|:5|:0"),
        ("increx n XX", "*2|:6|:1"),
        ("increx n NX XX", "-ERR syntax error"),
        ("ttl n", ":-1"),
        ("multi", "+OK"),
        ("sismember s a XX", "+QUEUED"),
        ("move s 1 x", "-ERR wrong number of arguments for 'move' command"),
        ("exec", "-EXECABORT Transaction discarded because of previous errors."),
    ]);
}

/// The IDs in a reply, without their sequence numbers.
fn ids(reply: &str) -> String {
    reply.split('|').filter_map(|part| part.strip_suffix("-0")).collect()
}

#[test]
fn a_read_of_several_streams_keeps_to_its_budget() {
    let mut client = client_after(
        "xadd a 1 f v; xadd a 2 f v; xadd a 3 f v; xadd b 4 f v; xadd b 5 f v; \
         xgroup create a g 0; xgroup create b g 0",
    );
    for (line, expected) in [
        ("xread MAXCOUNT 4 streams a b 0 0", "1234"),
        ("xread COUNT 2 MAXCOUNT 3 streams a b 0 0", "124"),
        ("xread MAXSIZE 1 streams a b 0 0", "1"),
        ("xread MAXSIZE 100 streams a b 0 0", "1234"),
        ("xreadgroup group g c MAXCOUNT 2 streams a b > >", "12"),
        ("xreadgroup group g c MAXSIZE 40 streams a b > >", "34"),
        ("xreadgroup group g c MAXCOUNT 3 streams b a 0 0", "412"),
        ("xreadgroup group g d CLAIM 0 MAXSIZE 1 streams a b > >", "1"),
        ("xreadgroup group g d streams a b 0 >", "15"),
    ] {
        assert_eq!(ids(&client.run(line)), expected, "{line}");
    }
    client.expect(&[
        ("xread MAXCOUNT 1 streams a b 2 0", "*1|*2|$1|a|*1|*2|$3|3-0|*2|$1|f|$1|v"),
        ("xread MAXSIZE 0 streams a 0", "-ERR MAXSIZE must be a positive integer"),
        (
            "xread MAXCOUNT 1 COUNT 2 streams a 0",
            "-ERR MAXCOUNT must be greater than or equal to COUNT",
        ),
        ("command getkeys xread MAXCOUNT 1 MAXSIZE 1 streams a 0", "*1|$1|a"),
    ]);
    let mut waiting = client.another();
    waits(&mut waiting, "xread BLOCK 0 MAXCOUNT 1 streams a $");
    ["multi", "xadd a 6 f v", "xadd a 7 f v", "exec"].iter().for_each(|it| drop(client.run(it)));
    assert_eq!(ids(&replies(&client)[0].1), "6");
}

#[test]
fn a_fieldset_belongs_to_its_connection() {
    let mut client = client_after("hset h old 1; expire h 9; set s v; himport prepare f name id");
    client.expect(&[
        ("himport set h f ann 7", "+OK"),
        ("hgetall h", "*4|$2|id|$1|7|$4|name|$3|ann"),
        ("ttl h", ":-1"),
        ("himport set s none 1", &format!("-{WRONG}")),
        ("himport set h f 1", "-ERR value count does not match fieldset field count"),
        ("himport prepare f a a", "-ERR duplicate field name in fieldset"),
        // These are also the arguments of a SET with an expiry.
        ("himport prepare ex a", "+OK"),
        ("himport set k ex 5", "+OK"),
        ("hget k a", "$1|5"),
        ("himport discard ex", ":1"),
        ("himport discard ex", ":0"),
    ]);
    client.another().expect(&[("himport set h f 1 2", "-ERR no such fieldset")]);
    let before = client.session.info.memory();
    client.expect(&[("reset", "+RESET"), ("himport discardall", ":0")]);
    assert!(client.session.info.memory() < before);
}

#[test]
fn the_positions_of_bits_are_listed() {
    client_after("setbit b 1 1; setbit b 6 1; setbit b 9 1; sadd s a").expect(&[
        ("bitrangeintarray b 0 -1", "*3|:1|:6|:9"),
        ("bitrangeintarray b -1 -1", "*1|:9"),
        ("bitrangeintarray b 0 -1 LIMIT 1", "*2|:1|:6"),
        ("bitrangeintarray b 0 -1 LIMIT 1 BIT", "*1|:1"),
        ("bitrangeintarray b 5 8 ZEROS BIT", "*3|:5|:7|:8"),
        ("bitrangeintarray b 0 -1 LIMIT 0", "*0"),
        ("bitrangeintarray none 0 -1 LIMIT", "-ERR syntax error"),
        ("bitrangeintarray s 0 -1", &format!("-{WRONG}")),
    ]);
}

#[test]
fn exec_runs_only_if_its_conditions_hold() {
    let mut client = client_after("set a 1; sadd s x");
    for (conditions, expected) in [
        ("IFEQ a 1 IFNE a 2 XX s NX none IFNE none 1", "*1|:1"),
        ("IFEQ a 2", "*-1"),
        ("IFEQ none 1", "*-1"),
        ("XX a IFNE a 1", "*-1"),
        ("NX s", "*-1"),
        ("IFEQ s x", &format!("{ABORT} {WRONG}")),
        ("IFEQ a", &format!("{ABORT} invalid check condition syntax")),
        ("XX n", "*1|:2"),
    ] {
        let exec = format!("exec {conditions}");
        client.expect(&[("multi", "+OK"), ("incr n", "+QUEUED"), (&exec, expected)]);
    }
    client.expect(&[("command getkeys exec IFEQ a 1 NX b", "*2|$1|a|$1|b")]);
}

#[test]
fn the_conditions_of_exec_need_the_right_to_read_their_keys() {
    let mut client = client_after("acl setuser u on nopass +@all ~a db=1; auth u x");
    for (first, exec, is_allowed) in [
        ("ping", "exec NX a", false),
        ("select 1", "exec NX a", false),
        ("select 1", "exec", true),
        ("ping", "exec NX a", true),
        ("ping", "exec NX b", false),
    ] {
        client.expect(&[("multi", "+OK"), (first, "+QUEUED")]);
        let reply = client.run(exec);
        assert_eq!(!reply.contains("NOPERM"), is_allowed, "{first}, {exec}: {reply}");
    }
}

#[test]
fn the_log_gets_commands_that_older_servers_know() {
    for (command, expected) in [
        ("himport set new f 1", "HSET new x 1"),
        ("himport set h f 1", "MULTI; UNLINK h; HSET h x 1; EXEC"),
        ("bitconvert new", "SET new"),
        ("bitconvert a", ""),
        ("bitroarop or b a", "BITOP or b a"),
        ("bitroarop one b a", "SET b 1"),
        ("increx a XX", "SET a 2 KEEPTTL"),
        ("move a 1 replace", "MULTI; UNLINK a; MOVE a 1; EXEC"),
    ] {
        let mut client = client_after("set a 1; hset h y 1; himport prepare f x");
        let mut reader = client.follow();
        client.run(command);
        let mut logged = logged(&mut reader);
        logged.retain(|line| !line.starts_with("SELECT"));
        assert_eq!(logged.join("; "), expected, "{command}");
    }
}

#[test]
fn move_replaces_a_key_on_the_replica_too() {
    let setup = "select 1; rpush a x; select 0; set a new ex 9";
    let (mut client, mut replica) = (client_after(setup), client_after(setup));
    let mut reader = client.follow();
    client.expect(&[("move a 1", ":0"), ("move a 1 replace", ":1"), ("move a 1 replace", ":0")]);
    logged(&mut reader).iter().for_each(|line| drop(replica.run(line)));
    for client in [&mut client, &mut replica] {
        client.expect(&[
            ("dbsize", ":0"),
            ("select 1", "+OK"),
            ("get a", "$3|new"),
            ("ttl a", ":9"),
        ]);
    }
}
