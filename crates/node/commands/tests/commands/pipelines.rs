//! Commands in a pipeline have the same effects as in the general way.

use crate::harness::tentative::{Shard, words};
use crate::harness::{Client, START, logged, logged_commands};
use crate::undo;
use proptest::prelude::*;
use proptest::sample::select;
use tessera_config::Config;
use tessera_config::table::general::ProtectedAction;
use tessera_engine::{Iteration, Lookahead, Mode, Session};
use tessera_log::encode_command;
use tessera_resp::{Limits, Reply, RequestParser};
use tessera_slot::Offset;
use tessera_store::WaitBudget;
use tessera_table::Args;
use tessera_transfer::{Applied, Applier, ApplyHooks, StreamCommand};

/// Reads, and writes that take the fast path, fail, or are logged as several commands.
const OTHER_CALLS: &str = "get @; get n; mget text n @ n; exists @ n; ttl n; type @; strlen @; \
    hgetall hash; hget aging m1; hmget hash m1 m#; lrange list 0 #; smembers ints; \
    zrange zset 0 # withscores; zrank zset m#; xrange stream - + count #; json.get json $.a; \
    bf.exists bloom m#; object encoding @; set @ v ex #; set @ v pxat 170000000#000; \
    set @ v pxat #; incr @; hset @ f; hset new a # b # a 1; msetex 2 @ # new # px #; del @ @";

/// Runs commands as a server does with one client's batch. Returns their replies, and how many of
/// them have run in a pipeline.
fn run_pipelined(client: &mut Client, commands: &[Vec<Vec<u8>>]) -> (Vec<u8>, usize) {
    let engine = client.engine.clone();
    let parse = |words: &Vec<Vec<u8>>| {
        let (mut request, mut spans) = (Vec::new(), Vec::new());
        encode_command(&mut request, words);
        let limits = Limits { max_bulk: u64::MAX, authenticated: true };
        RequestParser::new().next(&mut request, limits, &mut spans).expect("a request");
        (request, spans)
    };
    let requests = Vec::from_iter(commands.iter().map(parse));
    let mut lookahead = Lookahead::default();
    let calls = Vec::from_iter(requests.iter().map(|(request, spans)| {
        let args = Args::new(request, spans);
        let prepared = engine.prepare(args);
        (prepared, lookahead.add(&engine, &prepared, args), args)
    }));
    lookahead.prefetch(&engine);
    let (mut reply, mut next, mut pipelined) = (Reply::default(), 0, 0);
    while next < calls.len() {
        let (config, budget) = (engine.config(), WaitBudget::unlimited());
        let (mut hashes, mut slots) = (Vec::new(), Vec::new());
        let iteration = Iteration::apart(0, client.now, &config, &budget, &mut hashes, &mut slots);
        let global = engine.keyspace.enter(0);
        engine.pipeline(&global, &iteration, &mut client.session, |pipeline| {
            while let Some((prepared, Some(keys), args)) = calls.get(next)
                && pipeline.run(prepared, lookahead.keys(*keys), *args, &mut reply)
            {
                next += 1;
                pipelined += 1;
            }
        });
        drop(global);
        if let Some(refused) = commands.get(next) {
            reply.buf.extend(client.command(refused));
            next += 1;
        }
    }
    (reply.buf, pipelined)
}

fn run_lines(client: &mut Client, lines: &str) -> (String, usize) {
    let (replies, pipelined) = run_pipelined(client, &Vec::from_iter(lines.split(", ").map(words)));
    (String::from_utf8(replies).expect("text").replace("\r\n", "|"), pipelined)
}

struct Untimed;

impl ApplyHooks for Untimed {
    fn before(&mut self, _: &Session, _: &StreamCommand<'_>) {}
    fn after(&mut self, _: &mut Session, _: &StreamCommand<'_>) {}
    fn pause(&mut self) {}
    fn complain(&mut self, _: &str) {}
}

/// Applies commands as a primary's stream.
fn apply(replica: &Client, commands: &[Vec<Vec<u8>>]) -> Applied {
    let mut stream = Vec::new();
    commands.iter().for_each(|command| encode_command(&mut stream, command));
    let mut primary = replica.another().session;
    primary.is_primary = true;
    let mut applier = Applier::default();
    applier.receive(&stream);
    applier.apply(&replica.engine, &mut primary, (0, replica.now), &mut Untimed)
}

/// A server outside a cluster with values of every type, some of which have expired if `is_late`.
fn filled(is_late: bool) -> Shard {
    let mut config = Config::default();
    config.general.enable_debug_command = ProtectedAction::Yes;
    let client = Client::with(config);
    let mut shard = Shard { link: client.another(), client };
    shard.fill(12, 0);
    shard.client.now = START.plus(if is_late { 2000 } else { 0 });
    shard
}

/// Checks replies, counters, the log, the data and a replica. Returns the pipelined commands.
fn check(lines: &str, is_late: bool) -> usize {
    let [mut general, mut pipelined, mut replica] = [(); 3].map(|()| filled(is_late));
    let commands = undo::commands(&mut filled(false), lines);
    let mut logs = [&general, &pipelined, &replica].map(|shard| shard.client.follow());
    let expected = Vec::from_iter(commands.iter().flat_map(|it| general.client.command(it)));
    let (replies, count) = run_pipelined(&mut pipelined.client, &commands);
    assert_eq!(replies.escape_ascii().to_string(), expected.escape_ascii().to_string(), "{lines}");
    for info in ["INFO commandstats errorstats", "INFO keyspace"] {
        assert_eq!(pipelined.client.run(info), general.client.run(info), "{lines}");
    }
    let log = logged_commands(&mut logs[1]);
    assert_eq!(logged_commands(&mut logs[0]), log, "{lines}");
    assert!(apply(&replica.client, &log).halt.is_none(), "{lines}");
    assert_eq!(logged_commands(&mut logs[2]), log, "{lines}");

    [&mut general, &mut pipelined, &mut replica].into_iter().for_each(|it| it.client.now = START);
    assert_eq!(undo::state(&mut pipelined), undo::state(&mut general), "{lines}");
    assert_eq!(replica.client.run("DEBUG DIGEST"), general.client.run("DEBUG DIGEST"), "{lines}");
    count
}

/// The calls of all write commands that cannot block, and [`OTHER_CALLS`].
fn calls() -> impl Iterator<Item = &'static str> {
    let may_block = |call: &&str| ["bl", "br", "bz"].iter().any(|start| call.starts_with(start));
    undo::calls().filter(move |call| !may_block(call)).chain(OTHER_CALLS.split("; "))
}

#[test]
fn each_command_does_the_same_between_other_writes() {
    let calls = Vec::from_iter(calls());
    let mut pipelined = 0;
    for (at, some) in calls.chunks(5).enumerate() {
        let lines = some.join(", incr other, ").replace('#', "2").replace('@', "list");
        pipelined += check(&lines, at % 2 == 0);
    }
    assert!(pipelined > calls.len() * 3 / 2, "{pipelined} for {} calls", calls.len());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    #[test]
    fn any_commands_do_the_same(
        calls in proptest::collection::vec(
            (select(Vec::from_iter(calls())), 1..9, select(&["list", "n", "aging", "new"][..])),
            1..60,
        ),
        is_late: bool,
    ) {
        let line = |(call, number, key): &(&str, i32, &str)| {
            call.replace('#', &number.to_string()).replace('@', key)
        };
        check(&Vec::from_iter(calls.iter().map(line)).join(", "), is_late);
    }
}

#[test]
fn durable_replies_depend_on_the_writes_that_they_tell_of() {
    let mut writer = Client::new();
    let mut log = writer.follow();
    writer.run("SET brief 1 PX 10");
    writer.engine.set_mode(Mode::DURABLE | Mode::IN_SYNC, true);
    writer.now = START.plus(20);
    let mut reader = writer.another();
    let mut dependence_of = |line: &str| {
        assert_eq!(run_lines(&mut reader, line).1, 1);
        reader.session.depends.take().expect("a read needs the lease")
    };

    let lines = "get untouched, set a 1, hset b f 1, get untouched, get brief, mset c 1 d 2";
    assert_eq!(run_lines(&mut writer, lines), ("$-1|+OK|:1|$-1|$-1|+OK|".to_owned(), 6));
    let end = writer.engine.log.offset();
    assert_eq!((writer.session.depends.take(), writer.session.last_write), (Some(end), end));
    assert_eq!(logged(&mut log).len(), 6, "SELECT, and five writes");
    writer.run("SET later 1");
    for line in ["get a", "hget b f", "exists brief", "mget untouched d"] {
        assert_eq!(dependence_of(line), end, "{line}");
    }
    assert_eq!(dependence_of("get untouched"), Offset(0));
}

#[test]
fn requests_that_need_more_take_the_general_way() {
    let mut client = Client::new();
    let mut other = client.another();
    assert_eq!(run_lines(&mut client, "set a 1, incr a, get a").1, 3);

    other.run("WATCH a");
    assert_eq!(run_lines(&mut client, "incr a, set a 1, incr b"), (":3|+OK|:1|".to_owned(), 1));
    other.expect(&[("MULTI", "+OK"), ("EXEC", "*-1")]);

    client.run("ACL SETUSER limited on nopass ~a +@all");
    client.run("AUTH limited x");
    let (replies, pipelined) = run_lines(&mut client, "incr a, incr b, mget a b, get a");
    assert_eq!((replies.matches("-NOPERM").count(), pipelined), (2, 2), "{replies}");

    client.engine.set_mode(Mode::REPLICA | Mode::READ_ONLY, true);
    let (replies, pipelined) = run_lines(&mut client, "get a, incr a, set a 1");
    assert_eq!((replies.matches("-READONLY").count(), pipelined), (2, 1), "{replies}");

    let (replies, pipelined) = run_lines(&mut Shard::new().client, "mset {t}a 1 {t}b 2, mget a b");
    assert_eq!((replies.starts_with("+OK|-CROSSSLOT"), pipelined), (true, 1), "{replies}");
}

#[test]
fn a_replica_halts_exactly_before_the_command_of_a_pipeline_that_fails() {
    let mut replica = Client::new();
    let mut log = replica.follow();
    let stream = ["set a 1", "hset b f 1", "incr b", "set a 2"].map(words);
    let halt = apply(&replica, &stream).halt.expect("INCR fails on a hash");
    assert_eq!(halt.failure.command, "incr");
    assert_eq!(logged(&mut log), ["set a 1", "hset b f 1"]);
    assert_eq!(replica.run("GET a"), "$1|1");
}
