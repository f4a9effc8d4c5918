//! LMOVEM, ZMOVE and their variants, which move several elements at once.

use crate::harness::{Client, logged};
use crate::lists::{replies, waits};

const WRONG: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

fn filled() -> Client {
    let mut client = Client::new();
    for line in ["rpush l a b c d", "rpush m x", "zadd z 1 a 2 b 3.5 c", "zadd y 9 b", "set s v"] {
        client.run(line);
    }
    client.run("expire l 100");
    client
}

/// The strings of a reply, joined.
fn strings(reply: &str) -> String {
    reply.split('|').filter(|part| !part.starts_with(['*', '$'])).collect()
}

/// Runs a command, checks that its log has the same effect, and returns the reply and that log.
fn run_and_replay(client: &mut Client, line: &str) -> (String, String) {
    let (mut replica, mut reader) = (filled(), client.follow());
    let reply = client.run(line);
    let mut log = logged(&mut reader);
    log.iter().for_each(|line| drop(replica.run(line)));
    for read in ["lrange l 0 -1", "lrange m 0 -1", "ttl l", "zunion 1 z", "zunion 1 y withscores"] {
        assert_eq!(replica.run(read), client.run(read), "{line}: {read}");
    }
    if !log.is_empty() {
        log.retain(|line| line != "SELECT 0");
        assert_eq!([log.remove(0), log.pop().unwrap()], ["MULTI", "EXEC"], "{line}");
    }
    (reply, log.join("; "))
}

#[test]
fn elements_arrive_in_the_order_that_is_asked_for() {
    for (line, moved, source, destination) in [
        ("lmovem l m left right", "a", "bcd", "xa"),
        ("lmovem l m left left count 2 obo", "ba", "cd", "bax"),
        ("lmovem l m left left count 2 bulk", "ab", "cd", "abx"),
        ("lmovem l m left right exactly 2 obo", "ab", "cd", "xab"),
        ("lmovem l m right left count 2 obo", "cd", "ab", "cdx"),
        ("lmovem l m right right count 9 obo", "dcba", "", "xdcba"),
        ("blmovem l m right right 0 exactly 4 bulk", "abcd", "", "xabcd"),
        ("lmovem l m left left exactly 5 bulk", "", "abcd", "x"),
        ("lmovem l l left right count 3 bulk", "abc", "dabc", "x"),
        ("lmovem l l right left count 4 bulk", "abcd", "abcd", "x"),
        ("lmovem l l left left count 3 obo", "cba", "cbad", "x"),
        ("lmovem l l right right count 4 obo", "dcba", "dcba", "x"),
    ] {
        let mut client = filled();
        let (reply, log) = run_and_replay(&mut client, line);
        let found = [reply, client.run("lrange l 0 -1"), client.run("lrange m 0 -1")];
        assert_eq!(found.map(|it| strings(&it)), [moved, source, destination], "{line}");
        assert!(!log.to_lowercase().contains("move"), "{log}");
    }
}

#[test]
fn members_move_with_their_scores() {
    for (line, reply, log) in [
        ("zmove z y min", "*1|*2|$1|a|$1|1", "ZPOPMIN z 1; ZADD y 1 a"),
        (
            "bzmove z y max 0 count 2",
            "*2|*2|$1|c|$3|3.5|*2|$1|b|$1|2",
            "ZPOPMAX z 2; ZADD y 3.5 c 2 b",
        ),
        ("zmove z y byscore (1 +inf count 1", "*1|*2|$1|b|$1|2", "ZREM z b; ZADD y 2 b"),
        ("zmove z y byscore 4 5", "*-1", ""),
        ("zmove z z min", "*-1", ""),
        ("zmovemember z y members 3 a no a", "*1|*2|$1|a|$1|1", "ZREM z a; ZADD y 1 a"),
        ("zmovemember z y nx members 2 a b", "*1|*2|$1|a|$1|1", "ZREM z a; ZADD y 1 a"),
        ("zmovemember z y members 2 a b xx", "*1|*2|$1|b|$1|2", "ZREM z b; ZADD y 2 b"),
        ("zmovemember z none xx members 1 a", "*-1", ""),
    ] {
        assert_eq!(run_and_replay(&mut filled(), line), (reply.into(), log.into()), "{line}");
    }
    let mut client = filled();
    client.run("hello 3");
    client.expect(&[("zmove z y max", "*1|*2|$1|c|,3.5"), ("lmovem none l left left", "_")]);
}

#[test]
fn a_wrong_move_changes_nothing() {
    for (line, expected) in [
        ("lmovem l m left left count 2", "-ERR syntax error"),
        ("lmovem l m left left count 0 obo", "-ERR count should be greater than 0"),
        ("lmovem l s left left", WRONG),
        ("lmovem l s left left exactly 9 obo", "*-1"),
        ("zmove z s min", WRONG),
        ("zmove s z min", WRONG),
        ("zmove none s min", "*-1"),
        ("zmove z y min count", "-ERR wrong number of arguments for 'zmove' command"),
        ("zmove z y min limit 1", "-ERR syntax error"),
        ("zmove z y byscore a b", "-ERR min or max is not a float"),
        ("bzmove z y min -1", "-ERR timeout is negative"),
        ("zmovemember z y members 0 a", "-ERR Number of members must be a positive integer"),
        (
            "zmovemember z y nx members 1",
            "-ERR The `num-members` parameter must match the number of arguments",
        ),
        ("zmovemember z y nx members 1 a nx", "-ERR syntax error"),
        ("zmovemember z y nx xx a", "-ERR syntax error"),
        ("zmovemember z y members 1 a b", "-ERR syntax error"),
        (
            "zmovemember z y nx xx members 1 a",
            "-ERR XX and NX options at the same time are not compatible",
        ),
    ] {
        assert_eq!(run_and_replay(&mut filled(), line), (expected.into(), String::new()), "{line}");
    }
}

#[test]
fn a_client_waits_until_all_its_elements_are_there() {
    let mut pusher = Client::new();
    let (mut many, mut one, mut next) = (pusher.another(), pusher.another(), pusher.another());
    let many = waits(&mut many, "blmovem l m left right 0 exactly 3 bulk");
    let one = waits(&mut one, "blpop l 0");
    let next = waits(&mut next, "blmovem m n left right 0 count 2 obo");
    pusher.run("rpush l a b c");
    pusher.expect(&[("llen l", ":0"), ("llen m", ":1")]);
    let served = Vec::from_iter(replies(&pusher).into_iter().map(|(id, it)| (id, strings(&it))));
    assert_eq!(served, [(many, "abc".into()), (next, "ab".into())]);

    let mut late = pusher.another();
    pusher.run("rpush l d e");
    assert_eq!(replies(&pusher), [(one, "*2|$1|l|$1|d|".to_owned())]);
    let late = waits(&mut late, "blmovem l m left right 0 exactly 2 bulk");
    pusher.run("linsert l before e f");
    assert_eq!(replies(&pusher), [(late, "*2|$1|f|$1|e|".to_owned())]);
}

#[test]
fn a_client_waits_for_a_member() {
    let mut writer = Client::new();
    let mut waiting = writer.another();
    let id = waits(&mut waiting, "bzmove z y max 0");
    writer.expect(&[("zadd z 1 a 2 b", ":2"), ("zscore y b", "$1|2")]);
    assert_eq!(replies(&writer), [(id, "*1|*2|$1|b|$1|2|".to_owned())]);
    writer.run("multi");
    writer.run("bzmove none y min 0");
    writer.run("blmovem none l left left 0");
    writer.expect(&[("exec", "*2|*-1|*-1")]);
}
