//! Single commands that the differential test reaches rarely, or not at all.

use super::{Shards, assert_has, await_reply, read, run, send};

#[test]
fn wrong_arguments_with_keys_of_several_shards_get_the_errors_of_one_server() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "RPUSH a 1"), "1");
    for (line, error) in [
        ("LMPOP 2 a b", "ERR syntax error"),
        ("ZMPOP 2 a b", "ERR syntax error"),
        ("BLMPOP 0 2 a b", "ERR syntax error"),
        ("BZMPOP 0 2 a b", "ERR syntax error"),
        ("BLMOVE a b UP LEFT x", "ERR syntax error"),
        ("BLMOVE a b LEFT LEFT x", "ERR timeout is not a float"),
        ("XREADGROUP STREAMS a b c > > >", "ERR Missing GROUP option"),
        ("MULTI;ASKING;EXEC", "[ERR This instance has cluster support disabled]"),
        ("CLUSTER SETSLOT 1 STABLE", "ERR This instance has cluster support disabled"),
    ] {
        assert_has(&run(&mut client, line), error);
    }
    assert_eq!(run(&mut client, "LLEN a"), "1");
}

#[test]
fn sort_takes_a_pattern_that_names_no_key() {
    let shards = Shards::start("");
    assert_eq!(run(&mut shards.client(0), "RPUSH a 1;SORT a GET b"), "[nil]");
}

#[test]
fn clients_that_wait_get_their_elements_in_the_order_of_their_arrival() {
    let shards = Shards::start("");
    let mut pusher = shards.client(0);
    let wait = |at: usize| {
        let mut waiter = shards.client(0);
        // The later clients have fewer shards to ask, and would be quicker.
        send(&mut waiter, ["BLPOP b c a 0", "BLPOP c a 0", "BLPOP a 0"][at]);
        await_reply(&mut pusher, "INFO clients", &format!("blocked_clients:{}", at + 1));
        waiter
    };
    let waiters = [0, 1, 2].map(wait);
    assert_eq!(run(&mut pusher, "RPUSH a 0 1 2"), "3");
    assert_eq!(waiters.map(|mut waiter| read(&mut waiter)), ["[a 0]", "[a 1]", "[a 2]"]);
}

#[test]
fn no_later_command_overtakes_a_client_that_waits() {
    let shards = Shards::start("");
    let (mut waiter, mut pusher) = (shards.client(0), shards.client(2));
    for later in ["LPOP a", "BLPOP a 0.01", "LINDEX a 0"] {
        send(&mut waiter, "BLPOP a 0");
        await_reply(&mut shards.client(0), "INFO clients", "blocked_clients:1");
        assert_eq!(run(&mut pusher, &format!("RPUSH a 1;{later}")), "nil", "{later}");
        assert_eq!(read(&mut waiter), "[a 1]");
    }
}

#[test]
fn an_invalidation_follows_the_reply_of_the_move_that_has_caused_it() {
    let shards = Shards::start("");
    let mut waiter = shards.client(0);
    assert_eq!(run(&mut waiter, "HELLO 3;CLIENT TRACKING on;LLEN {a}to"), "0");
    send(&mut waiter, "BLMOVE a {a}to LEFT LEFT 0");
    await_reply(&mut shards.client(0), "INFO clients", "blocked_clients:1");
    assert_eq!(run(&mut shards.client(1), "RPUSH a element"), "1");
    assert_eq!(read(&mut waiter), "element");
    assert_eq!(read(&mut waiter), "[invalidate [{a}to]]");
}

#[test]
fn with_noloop_a_clients_own_script_invalidates_nothing() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "HELLO 3;CLIENT TRACKING on NOLOOP;GET a;GET {a}other"), "nil");
    assert_eq!(run(&mut client, "EVAL return(redis.call('incr',KEYS[1])) 1 a"), "1");
    assert_eq!(run(&mut shards.client(1), "INCR {a}other"), "1");
    assert_eq!(read(&mut client), "[invalidate [{a}other]]");
}

#[test]
fn writes_of_several_slots_follow_these_slots_to_their_next_owner() {
    let shards = Shards::start("--enable-debug-command yes");
    let (mut client, source) = (shards.client(0), &shards.nodes[2]);
    source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 1"]);
    std::thread::scope(|scope| {
        scope.spawn(|| shards.migrate(15_000, 16_383, 2, 1));
        await_reply(&mut source.wire(), "CLUSTER GETSLOTMIGRATIONS", "waiting-to-pause");
        // The slots of a and x move. That of d stays.
        assert_eq!(run(&mut client, "MSET a 1 x 1;MULTI;INCR a;INCR x;INCR d;EXEC"), "[2 2 1]");
        assert_eq!(run(&mut client, "MSET {a}2 3 {d}2 3;RENAME {d}2 {x}2"), "OK");
        source.run_all(&["DEBUG SLOTMIGRATION PREVENT-PAUSE 0"]);
    });
    assert_eq!(run(&mut client, "MGET a x d {a}2 {x}2 {d}2"), "[2 2 1 3 3 nil]");
    assert_eq!(shards.nodes[1].say("DBSIZE").integer(), 4);
}

#[test]
fn info_counts_the_keys_of_all_shards() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "MSET a 1 b 2 c 3;SELECT 5;SET a 1;GET b;GET c"), "nil");
    for protocol in ["HELLO 2", "HELLO 3"] {
        let lines = format!("{protocol};INFO");
        await_reply(&mut client, &lines, "\r\ndb0:keys=3,expires=0,");
        await_reply(&mut client, &lines, "\r\ndb5:keys=1,expires=0,");
        await_reply(&mut client, &lines, "\r\nkeyspace_misses:2\r\n");
    }
    assert_eq!(run(&mut client, "COMMAND INFO nosuch"), "[nil]");
}

#[test]
fn a_memory_limit_reaches_all_shards_and_spoils_a_transaction_as_it_is_queued() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    assert_has(&run(&mut client, "CONFIG SET maxmemory 1;SET a 1"), "OOM ");
    assert_has(&run(&mut client, "MULTI;SET a 1"), "OOM ");
    assert_eq!(run(&mut shards.client(1), "CONFIG SET maxmemory 0"), "OK");
    assert_has(&run(&mut client, "EXEC"), "EXECABORT ");
    assert_eq!(run(&mut client, "MSETNX a 1 b 2 c 3"), "1");
}

#[test]
fn debug_reaches_other_shards_only_where_the_clients_node_allows_it() {
    let mut shards = Shards::start("--enable-debug-command yes");
    let mut client = shards.client(0);
    assert_eq!(run(&mut client, "DEBUG SET-ACTIVE-EXPIRE 0;SET a 1 PX 1;SET c 1"), "OK");
    assert_eq!(run(&mut client, "DEBUG SLEEP 0.3;DBSIZE"), "2");
    await_reply(&mut client, "DEBUG SET-ACTIVE-EXPIRE 1;DBSIZE", "1");
    assert_has(&run(&mut client, "APPEND c 2;DEBUG OBJECT c"), "encoding:raw");
    assert_eq!(run(&mut client, "DEBUG RELOAD;OBJECT ENCODING c"), "int");

    shards.extend_args(&["--enable-debug-command", "no"]);
    shards.add();
    assert_has(&run(&mut shards.client(3), "DEBUG OBJECT c"), "DEBUG command not allowed");
}
