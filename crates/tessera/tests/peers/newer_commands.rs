//! The commands of Redis 8.8 and Valkey 9.1 in replication streams, append-only files and payloads,
//! in both directions.

use crate::await_same_offset;
use crate::common::{eventually, installed, redis8_server, valkey_server};
use crate::types::follow;
use tessera_testkit::{Reply, Server};

/// Writes that Redis 7.0 does not have. `%` is a prefix of keys.
const WRITES: &str = "
    MSET %a hello %b old %c hello %d 1 %bits 7z; DELEX %a IFDEQ 9555e8555c62dcfd; DELEX %d
    SET %b new IFNE x; SET %c 5 IFDNE 0000000000000000 IFDNE 1111111111111111
    INCREX %c BYINT 9 UBOUND 10 SATURATE PXAT 4102444800000; INCREX %f BYFLOAT 1.5
    MSETEX 2 %m 1 %n 2 NX PXAT 4102444800000
    BITOP DIFF %diff %b %bits; BITOP DIFF1 %diff1 %b %bits; BITOP ANDOR %andor %b %bits %c
    BITOP ONE %one %b %bits %c
    ZADD %y 5 a 6 b; ZADD %z 1 a; ZUNIONSTORE %z 2 %y %z WEIGHTS 0.1 2 AGGREGATE COUNT
    XADD %s 1 a 1; XADD %s 2 a 1; XADD %s 3 a 1; XADD %s 4 a 1; XADD %s 5 a 1; XADD %s 6 a 1
    XADD %s 7 a 1; XADD %s 8 a 1; XADD %s 9 a 1; XGROUP CREATE %s g 0; XGROUP CREATE %s h 0
    XREADGROUP GROUP g c STREAMS %s >; XREADGROUP GROUP h c COUNT 8 STREAMS %s >
    XACK %s g 1 3; XACK %s h 1 3; XTRIM %s MINID 5 ACKED; XADD %s DELREF MINID 3 10 a 1
    XDELEX %s DELREF IDS 1 4; XACKDEL %s g ACKED IDS 1 5; XACKDEL %s h ACKED IDS 1 5
    XNACK %s g FAIL IDS 3 8 6 7; XNACK %s h FATAL IDS 1 9 FORCE
    XREADGROUP GROUP g d COUNT 1 CLAIM 3600000 STREAMS %s >
    XADD %p 4102444800000-0 a 0; XCFGSET %p IDMP-MAXSIZE 2; XADD %p IDMP p 1 * a 1
    XADD %p IDMP p 2 * a 2; XADD %p IDMP p 2 * a 2; XADD %p IDMPAUTO p MAXLEN 3 * a 3 b 4";

/// Writes to fields that expire: those of both families, then those that only Redis takes.
const FIELD_WRITES: [&str; 2] = [
    "HSETEX h FNX PXAT 4102444800000 FIELDS 5 a 1 b 2 c 3 d 4 e 5; HINCRBYFLOAT h a 0.5
     HINCRBY h a0 1; HGETEX h PERSIST FIELDS 1 b; HGETDEL h FIELDS 1 c; HPEXPIRE h 0 FIELDS 1 d
     HEXPIREAT h 4102444801 GT FIELDS 2 e b; HSETEX h KEEPTTL FIELDS 1 e 6",
    "HSETEX h FIELDS 1 f 1 PXAT 4102444800000; HEXPIREAT h 4102444802 FIELDS 2 b f NX",
];

fn write(server: &Server, lines: &str, prefix: &str) {
    let mut wire = server.wire();
    for line in lines.split([';', '\n']).map(str::trim).filter(|line| !line.is_empty()) {
        let reply = wire.say(&line.replace('%', prefix));
        assert!(!reply.is_error(""), "{line}: {reply:?}");
    }
}

/// The result of [`WRITES`], as far as every server can show it.
fn state(server: &Server, prefix: &str) -> Vec<Reply> {
    let mut wire = server.wire();
    let mut ask = |line: &str| wire.say(&line.replace('%', prefix));
    let mut state = Vec::from(
        [
            "MGET %a %b %c %d %f %m %n %diff %diff1 %andor %one",
            "PEXPIRETIME %c",
            "PEXPIRETIME %n",
            "ZRANGEBYSCORE %z 2.1 2.1",
            "ZRANGEBYSCORE %z 0.1 0.1",
            "XRANGE %s - +",
            "XRANGE %p - +",
            "XINFO GROUPS %p",
        ]
        .map(&mut ask),
    );
    for group in ["g", "h"] {
        let pending = ask(&format!("XPENDING %s {group} - + 100"));
        let id_and_count = |row: &Reply| [row.array()[0].clone(), row.array()[3].clone()];
        state.extend(pending.array().iter().flat_map(id_and_count));
    }
    state
}

fn fields(server: &Server) -> [Reply; 2] {
    ["HMGET h a a0 b c d e f", "HPEXPIRETIME h FIELDS 7 a a0 b c d e f"]
        .map(|line| server.say(line))
}

/// The server still knows the producers' messages, and the order of the released entries.
#[track_caller]
fn assert_remembers(server: &Server, prefix: &str) {
    let say = |line: &str| server.say(&line.replace('%', prefix));
    assert_eq!(say("XADD %p IDMP p 2 * a 2").text(), "4102444800000-2");
    assert_eq!(say("XADD %p IDMPAUTO p * b 4 a 3").text(), "4102444800000-3");
    assert_eq!(say("XADD %p IDMP p 1 * a 1").text(), "4102444800000-4", "it has made room");
    let info = say("XINFO STREAM %p");
    let counters: Vec<String> = info.array()[14..26].iter().map(Reply::text).collect();
    let expected = "idmp-duration 100 idmp-maxsize 2 pids-tracked 1 iids-tracked 2 iids-added 4 \
                    iids-duplicates 3";
    assert_eq!(counters.join(" "), expected);
    assert_eq!(say("XINFO CONSUMERS %s g").array().len(), 2);
    let read = say("XREADGROUP GROUP g e CLAIM 3600000 STREAMS %s >");
    let entries = read.array()[0].array()[1].array();
    let ids: Vec<String> = entries.iter().map(|entry| entry.array()[0].text()).collect();
    assert_eq!(ids, ["6-0", "7-0", "10-0"]);
}

/// Writes before and after the replica comes, and compares.
fn replicated(primary: &Server, replica: &Server) {
    write(primary, WRITES, "early:");
    follow(replica, primary);
    write(primary, WRITES, "late:");
    await_same_offset(primary, replica);
    for prefix in ["early:", "late:"] {
        assert_eq!(state(replica, prefix), state(primary, prefix), "{prefix}");
    }
}

#[test]
fn older_and_newer_servers_follow_the_new_commands() {
    let peers = [installed("redis-server"), valkey_server(), redis8_server()];
    for (number, program) in peers.iter().enumerate() {
        let temp = tempfile::tempdir().expect("a directory");
        let primary = Server::tessera(temp.path(), &[]);
        let replica = Server::peer(program, temp.path(), &[]);
        replicated(&primary, &replica);
        // Redis 7.0 has no fields that expire.
        if number > 0 {
            FIELD_WRITES.iter().for_each(|lines| write(&primary, lines, ""));
            await_same_offset(&primary, &replica);
            assert_eq!(fields(&replica), fields(&primary), "{program:?}");
        }
        assert_eq!(replica.say("INFO errorstats").text().trim(), "# Errorstats", "{program:?}");

        // And: it takes the payload of a stream with producers.
        replica.say("REPLICAOF NO ONE");
        let moved = primary.say(&format!("MIGRATE 127.0.0.1 {} late:p 1 5000", replica.port));
        assert_eq!(moved.text(), "OK", "{program:?}");
    }
}

#[test]
fn tessera_follows_the_new_commands_of_redis_8_and_keeps_them_in_its_file() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &[]);
    let mut replica = Server::tessera(temp.path(), &["--appendonly", "yes"]);
    replicated(&primary, &replica);
    FIELD_WRITES.iter().for_each(|lines| write(&primary, lines, ""));
    await_same_offset(&primary, &replica);
    assert_eq!(fields(&replica), fields(&primary));

    await_rewritten(&replica);
    replica.say("REPLICAOF NO ONE");
    restart(&mut replica);
    for prefix in ["early:", "late:"] {
        assert_eq!(state(&replica, prefix), state(&primary, prefix), "{prefix}");
        assert_remembers(&replica, prefix);
        assert_remembers(&primary, prefix);
    }
}

#[test]
fn tessera_follows_the_new_commands_of_valkey() {
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let (primary, replica) =
        (Server::peer(&valkey, temp.path(), &[]), Server::tessera(temp.path(), &[]));
    follow(&replica, &primary);
    write(&primary, "MSETEX 2 a 1 b 2 NX EX 100; SET a 3 IFEQ 1 KEEPTTL; DELIFEQ b 2", "");
    write(&primary, FIELD_WRITES[0], "");
    await_same_offset(&primary, &replica);
    assert_eq!(fields(&replica), fields(&primary));
    for line in ["MGET a b", "PEXPIRETIME a"] {
        assert_eq!(replica.say(line), primary.say(line), "{line}");
    }
}

#[test]
fn producers_and_released_entries_survive_every_way_that_a_stream_takes() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &[]);
    let options = ["--appendonly", "yes", "--aof-use-rdb-preamble", "no"];
    let mut replica = Server::tessera(temp.path(), &options);
    // Given: streams that are large enough to be saved part by part, and small ones.
    let fill = "for i=1,3000 do redis.call('XADD',KEYS[1],'0-'..i,'a',string.rep('x',200)) end";
    primary.wire().ask(&["EVAL", fill, "1", "large:p"]);
    write(&primary, &WRITES.replace("MAXLEN 3 ", ""), "large:");
    replicated(&primary, &replica);
    for key in ["s", "p"] {
        let Reply::Bulk(payload) = primary.say(&format!("DUMP late:{key}")) else { panic!() };
        let copy = format!("restored:{key}");
        assert_eq!(primary.wire().ask(&[b"RESTORE", copy.as_bytes(), b"0", &payload]).text(), "OK");
    }
    await_same_offset(&primary, &replica);

    // When: the replica writes all of them as commands, and loads these.
    replica.say("REPLICAOF NO ONE");
    await_rewritten(&replica);
    replica.say("BGREWRITEAOF");
    await_rewritten(&replica);
    restart(&mut replica);

    for prefix in ["large:", "early:", "late:", "restored:"] {
        assert_remembers(&replica, prefix);
    }
}

#[test]
fn a_reader_that_waits_gets_the_entries_that_become_idle() {
    let temp = tempfile::tempdir().expect("a directory");
    let server = Server::tessera(temp.path(), &[]);
    write(&server, "XADD s 1 a 1; XGROUP CREATE s g 0; XREADGROUP GROUP g c STREAMS s >", "");
    let read = server.say("XREADGROUP GROUP g d BLOCK 0 CLAIM 200 STREAMS s >");
    let entry = read.array()[0].array()[1].array()[0].array();
    assert_eq!((entry[0].text().as_str(), entry[3].integer()), ("1-0", 1));
    assert!(entry[2].integer() >= 200, "{entry:?}");
}

#[test]
fn fields_and_missing_keys_are_published_as_by_redis_8() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let servers = [Server::tessera(temp.path(), &[]), Server::peer(&redis, temp.path(), &[])];
    let [ours, theirs] = servers.map(|server| {
        let mut listener = server.wire();
        listener.say("PSUBSCRIBE *");
        let lines = "CONFIG SET notify-keyspace-events EhmSTIV; HSET h a 1 b,c 2 d 3; HDEL h a none
            HINCRBY h d 1; HSETNX h e 1; HEXPIRE h 99 FIELDS 2 d none; HPERSIST h FIELDS 2 d e
            HSETEX h EX 99 FIELDS 1 f 1; HGETEX h PERSIST FIELDS 1 f; HGETDEL h FIELDS 2 d e
            GETSET a 1; SET b 1 GET; DIGEST c; DELEX c IFEQ 1; XACKDEL c g IDS 1 1; PUBLISH end 1";
        write(&server, lines, "");
        let messages = std::iter::repeat_with(|| listener.read_reply().expect("a message"));
        messages.take_while(|message| message.array()[2].text() != "end").collect::<Vec<_>>()
    });
    assert!(ours.len() > 50);
    assert_eq!(ours, theirs);
}

fn await_rewritten(server: &Server) {
    eventually("no rewrite", || {
        let states = ["aof_rewrite_in_progress", "aof_rewrite_scheduled"];
        let states = states.map(|field| server.wire().info("persistence", field));
        if states == ["0", "0"] { Ok(()) } else { Err(format!("{states:?}")) }
    });
}

fn restart(server: &mut Server) {
    let _ = server.wire().try_ask(&["SHUTDOWN", "NOSAVE"]);
    server.await_end();
    server.restart();
}
