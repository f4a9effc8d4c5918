//! Clients that close their connections before they have their replies.

use super::{Shards, await_reply, read, run, send};
use crate::common::{await_halted, eventually};
use rustix::process::Signal;
use tessera_testkit::Wire;

/// Sends commands to the first node, hangs up, and waits until the node is done with that client.
fn send_and_leave(shards: &Shards, lines: &str) {
    let mut client = shards.client(0);
    let id = run(&mut client, "CLIENT ID");
    send(&mut client, lines);
    drop(client);
    eventually("the client is gone", || {
        let listed = shards.nodes[0].say(&format!("CLIENT LIST ID {id}")).text();
        if listed.is_empty() { Ok(()) } else { Err(listed) }
    });
}

#[test]
fn commands_that_wait_for_a_paused_shard_end_with_their_client() {
    let shards = Shards::start("--proxy-timeout 600000");
    let mut witness = shards.client(0);
    run(&mut witness, "MSET a new b new c new; LPUSH {a}q job");
    shards.nodes[2].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    for lines in [
        "BRPOP {a}q 0",
        "BRPOP {b}q {a}q 0",
        "BLMOVE {a}q {c}q LEFT LEFT 0",
        "SET a old; SET b old; MULTI; SET c old; EXEC",
        "MSET a old b old c old",
        "MULTI; SET a old; EXEC",
        "EVAL redis.call('SET','b','old')redis.call('SET','a','old') 0",
        "FLUSHALL",
        &["SET a old"; 30_000].join(";"),
    ] {
        send_and_leave(&shards, lines);
    }
    shards.nodes[2].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!(run(&mut witness, "MULTI; MGET a b c; LLEN {a}q; EXEC"), "[[new new new] 1]");
}

#[test]
fn commands_that_a_paused_valkey_holds_back_end_with_their_client() {
    let shards = Shards::with_valkey("--proxy-timeout 600000", "");
    let mut witness = shards.client(1);
    run(&mut witness, "SET a new; LPUSH {a}q job");
    shards.nodes[2].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    send(&mut witness, "INCR {a}n");
    for lines in ["BRPOP {a}q 0", "SET a old"] {
        send_and_leave(&shards, lines);
    }
    shards.nodes[2].await_info("blocked_clients", "1");
    shards.nodes[2].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!(read(&mut witness), "1");
    assert_eq!(run(&mut witness, "MULTI; GET a; LLEN {a}q; EXEC"), "[new 1]");
}

#[test]
fn a_write_that_its_client_gave_up_does_not_run_after_a_failover() {
    let mut shards = Shards::start("--proxy-timeout 600000 --cluster-node-timeout 600000");
    shards.add();
    shards.replicate(2);
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    send_and_leave(&shards, "INCR a");
    let mut retry = shards.client(0);
    send(&mut retry, "INCR a");
    shards.nodes[3].run_all(&["CLUSTER FAILOVER TAKEOVER"]);
    assert_eq!([read(&mut retry), run(&mut retry, "GET a")], ["1", "1"]);
}

#[test]
fn a_client_that_closes_at_once_gets_all_its_commands_run() {
    let shards = Shards::start("");
    send_and_leave(&shards, &["INCR a; PING; INCR b; MULTI; INCR a; INCR c; EXEC"; 100].join(";"));
    assert_eq!(run(&mut shards.client(1), "MGET a b c"), "[200 100 100]");
}

#[test]
fn a_pop_times_out_in_the_queue_behind_another() {
    let shards = Shards::start("--io-threads 1 --proxy-timeout 600000");
    let [mut first, mut second, mut witness]: [Wire; 3] = [0; 3].map(|at| shards.client(at));
    run(&mut witness, "RPUSH a x y");
    shards.nodes[2].run_all(&["CLIENT PAUSE 600000 WRITE"]);
    send(&mut first, "BLMOVE a b LEFT LEFT 0");
    await_reply(&mut witness, "CLIENT LIST", "cmd=blmove");
    assert_eq!(run(&mut second, "BLMOVE a b LEFT LEFT 0.1"), "nil");
    shards.nodes[2].run_all(&["CLIENT UNPAUSE"]);
    assert_eq!([read(&mut first), run(&mut witness, "LRANGE a 0 -1")], ["x", "[y]"]);
}
