//! The commands and options that came with Redis 8. The replies are those of Redis 8.8.

use crate::harness::{Client, START, logged};

/// A client with five entries in `s`, of which the group `g` has four pending for `c`.
fn with_stream() -> Client {
    let mut client = Client::new();
    (1..=5).for_each(|id| drop(client.run(&format!("xadd s {id} a 1"))));
    client.run("xgroup create s g 0");
    client.run("xreadgroup group g c count 4 streams s >");
    client
}

#[test]
fn strings_are_compared_by_value_or_digest() {
    Client::new().expect(&[
        ("set a hello IFNE x", "+OK"),
        ("digest a", "$16|9555e8555c62dcfd"),
        ("set a x IFNE hello", "$-1"),
        ("set a x IFDEQ short GET", "-ERR must be exactly 16 hexadecimal characters"),
        ("set a x NX IFNE y", "-ERR syntax error"),
        ("delex a IFDNE 9555E8555C62DCFD", ":0"),
        ("delex a IFDEQ 9555E8555C62DCFD", ":1"),
        ("set a x IFDEQ 9555e8555c62dcfd", "$-1"),
        ("rpush l a", ":1"),
        ("delex l IFNE a", "-ERR Key should be of string type if conditions are specified"),
        ("delex l", ":1"),
    ]);
}

#[test]
fn a_counter_keeps_to_its_bounds() {
    Client::new().expect(&[
        ("increx n UBOUND 0 EX 10", "*2|:0|:0"),
        ("exists n", ":0"),
        ("increx n BYINT 9 UBOUND 7 SATURATE EX 10 ENX", "*2|:7|:7"),
        ("increx n EX 99 ENX", "*2|:8|:1"),
        ("ttl n", ":10"),
        ("increx n BYFLOAT -9.5 LBOUND -0.25 SATURATE PERSIST", "*2|$5|-0.25|$5|-8.25"),
        ("ttl n", ":-1"),
        ("increx n", "-ERR value is not an integer or out of range"),
        ("increx m ENX", "-ERR ENX flag requires an expiration"),
        ("increx m BYFLOAT 1 LBOUND inf", "-ERR LBOUND can't be greater than UBOUND"),
        ("set m -9223372036854775808", "+OK"),
        ("increx m BYINT -1 LBOUND 5 SATURATE", "-ERR applied increment would overflow"),
    ]);
}

#[test]
fn the_log_gets_commands_of_redis_7() {
    const RELEASE: &str = "XCLAIM s g __nacked__ 0 2-0 TIME 0 RETRYCOUNT 1 FORCE JUSTID LASTID 4-0";
    for (command, expected) in [
        ("delex a IFNE x", "DEL a"),
        ("set a 2 IFDNE 0000000000000000 KEEPTTL", "SET a 2 KEEPTTL"),
        ("increx a BYINT 2", "SET a 3 KEEPTTL"),
        ("increx a EX 1", "SET a 2 PXAT 1700000001000"),
        ("increx a PXAT 1", "UNLINK a"),
        ("increx a UBOUND 1", ""),
        ("bitop ONE b a none", "SET b 1"),
        ("bitop DIFF a none none", "DEL a"),
        ("zunionstore a 2 z z AGGREGATE COUNT", "DEL a; ZADD a 2 m"),
        ("xdelex s DELREF IDS 2 2 9", "XACK s g 2-0; XDEL s 2-0"),
        ("xackdel s g ACKED IDS 1 2", "XACK s g 2-0; XDEL s 2-0"),
        ("xnack s g FAIL IDS 1 2", RELEASE),
        ("xtrim s MAXLEN 3 DELREF", "XACK s g 2-0; XTRIM s MAXLEN 3"),
        ("xtrim s MAXLEN 0 ACKED", "XTRIM s MAXLEN 4; XDEL s 3-0; XSETID s 5-0 MAXDELETEDID 0-1"),
        ("xadd s KEEPREF MAXLEN 5 6 a 1", "XADD s 6-0 a 1; XTRIM s MAXLEN 5"),
        ("hsetex h FIELDS 1 f v EX 1", "HSETEX h PXAT 1700000001000 FIELDS 1 f v"),
        (
            "hsetex h PXAT 70368744177664 FIELDS 1 f v",
            "HSET h f v; HPEXPIREAT h 70368744177664 FIELDS 1 f",
        ),
    ] {
        let mut client = with_stream();
        ["set a 1", "zadd z 5 m", "xack s g 1 3"].iter().for_each(|line| drop(client.run(line)));
        let mut reader = client.follow();
        client.run(command);
        let mut logged = logged(&mut reader);
        logged.retain(|line| !["SELECT 0", "MULTI", "EXEC"].contains(&line.as_str()));
        assert_eq!(logged.join("; "), expected, "{command}");
    }
}

#[test]
fn released_entries_have_no_consumer_and_are_claimed_first() {
    let mut client = with_stream();
    client.now = START.plus(10);
    client.expect(&[
        ("xnack s g SILENT IDS 3 4 2 9", ":2"),
        ("xpending s g", "*4|:4|$3|1-0|$3|4-0|*1|*2|$1|c|$1|2"),
        ("xpending s g IDLE 99 4 + 9", "*1|*4|$3|4-0|$0||:-1|:0"),
        ("xinfo consumers s g", "*1|*8|$4|name|$1|c|$7|pending|:2|$4|idle|:10|$8|inactive|:10"),
        (
            "xreadgroup group g d count 1 claim 11 streams s >",
            "*1|*2|$1|s|*1|*4|$3|4-0|*2|$1|a|$1|1|:1700000000010|:0",
        ),
        ("xclaim s g d 9999999999999 2 JUSTID", "*1|$3|2-0"),
        ("xdel s 1", ":1"),
        (
            "xreadgroup group g d claim 10 streams s >",
            "*1|*2|$1|s|*2|*4|$3|3-0|*2|$1|a|$1|1|:10|:1|*4|$3|5-0|*2|$1|a|$1|1|:0|:0",
        ),
    ]);
}

#[test]
fn a_reader_that_claims_is_woken_by_a_release_and_by_time_but_not_in_a_pause() {
    let mut client = with_stream();
    client.run("xreadgroup group g c streams s >");
    let mut readers = [client.another(), client.another()];
    for reader in &mut readers {
        assert_eq!(reader.run("xreadgroup group g d block 0 claim 50 streams s >"), "");
    }
    client.run("xnack s g FAIL IDS 1 3");
    let waiting_at = |client: &Client, ms| {
        client.engine.serve_timed(client.thread, START.plus(ms));
        client.engine.waits.blocking.clients()
    };
    assert_eq!(waiting_at(&client, 49), 1);
    client.run("client pause 1000 WRITE");
    assert_eq!(waiting_at(&client, 50), 1);
    client.run("client unpause");
    assert_eq!(waiting_at(&client, 50), 0);
}

#[test]
fn a_message_is_a_duplicate_until_it_is_forgotten() {
    let mut client = Client::new();
    client.run("config set stream-idmp-duration 2 stream-idmp-maxsize 1");
    let id = |id: &str| format!("$15|{id}");
    assert_eq!(client.run("xadd s IDMP p 1 * a 1"), id("1700000000000-0"));
    client.now = START.plus(1999);
    assert_eq!(client.run("xadd s IDMP p 1 * a 2"), id("1700000000000-0"));
    client.now = START.plus(2000);
    assert_eq!(client.run("xadd s IDMP p 1 * a 1"), id("1700000002000-0"));
    assert_eq!(client.run("xadd s IDMP p 2 * a 1"), id("1700000002000-1"));
    assert_eq!(client.run("xadd s IDMP p 1 * a 1"), id("1700000002000-2"));
    assert_eq!(client.run("xcfgset s IDMP-MAXSIZE 5"), "+OK");
    assert_eq!(client.run("xadd s IDMP p 1 * a 1"), id("1700000002000-3"));
}

#[test]
fn a_client_cannot_write_the_note_that_changes_a_streams_producers() {
    let mut source = Client::new();
    source.run("xadd s 1 a 1");
    let mut reader = source.follow();
    source.run("xcfgset s IDMP-MAXSIZE 5");
    let note = crate::harness::logged_commands(&mut reader).pop().expect("a command");
    for is_primary in [false, true] {
        let mut client = with_stream();
        client.session.is_primary = is_primary;
        assert_eq!(client.command(&note), b":0\r\n");
        assert_eq!(client.run("xinfo stream s").contains("idmp-maxsize|:5"), is_primary);
    }
}

#[test]
fn a_group_before_the_first_entry_lags_by_the_length() {
    let mut client = Client::new();
    for (command, lag) in [
        ("xadd s 1-0 a 1", None),
        ("xgroup create s g 0 ENTRIESREAD 7", Some(1)),
        ("xadd s 2-0 a 1", Some(2)),
        ("xgroup setid s g 0 ENTRIESREAD 2", Some(2)),
        ("xgroup setid s g 1 ENTRIESREAD 1", Some(1)),
        ("xadd s MAXLEN 1 3-0 a 1", Some(1)),
        ("xsetid s 9-0 ENTRIESADDED 50", Some(1)),
        ("xtrim s MAXLEN 0", Some(0)),
    ] {
        client.run(command);
        let end = lag.map_or("*0".to_owned(), |lag| format!("lag|:{lag}"));
        let groups = client.run("xinfo groups s");
        assert!(groups.ends_with(&end), "{command}: {groups}");
    }
}
