//! Limits of transactions; slow clients and shards.

use super::{Shards, assert_has, await_reply, counter, read, run, send};
use crate::common::await_halted;
use rustix::process::Signal;

#[test]
fn a_transaction_beyond_a_limit_changes_nothing() {
    let limits = "--proxy-max-copy-bytes 1000 --proxy-max-keys 4 --proxy-max-hold-time 200";
    let shards = Shards::start(limits);
    let mut client = shards.client(0);
    run(&mut client, &format!("RPUSH a {0} {0}; SET b 1", "v".repeat(1000)));
    assert_has(&run(&mut client, "RENAME a b"), "proxy-max-copy-bytes");
    assert_has(&run(&mut client, "DEL a b c d e"), "proxy-max-keys");
    let now = "redis.call('TIME')[1]";
    let slow = format!("redis.call('DEL','b') local t={now} while {now}-t<2 do end");
    assert_has(&client.ask(&["EVAL", &slow, "2", "b", "c"]).text(), "proxy-max-hold-time");
    assert_eq!(run(&mut client, "EXISTS a b"), "2");
    // These copy nothing.
    assert_eq!(run(&mut client, "MULTI; RPUSH a x; INCR b; EXEC"), "[3 2]");
    assert_eq!(run(&mut client, "LMOVE a c RIGHT LEFT"), "x");
}

#[test]
fn a_halted_shard_holds_up_only_its_own_clients() {
    let shards = Shards::start("--cluster-node-timeout 600000 --proxy-timeout 1500");
    let [mut writer, mut other, mut late] = [0; 3].map(|at| shards.client(at));
    for client in [&mut writer, &mut other, &mut late] {
        run(client, "MSET a 0 b 0 c 0");
    }
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    send(&mut writer, "INCR a");
    assert_eq!(run(&mut other, "MULTI; INCR b; INCR c; EXEC"), "[1 1]");
    assert_has(&read(&mut writer), "UNCOMMITTED");
    assert_has(&run(&mut writer, "MSET a 9 b 9"), "CLUSTERDOWN");
    assert_eq!(counter(&mut other, "proxy_unknown_outcomes"), 1);
    shards.nodes[2].signal(Signal::CONT);
    // MGET takes an intent, which could turn the INCR away. Nobody would send that again.
    await_reply(&mut shards.nodes[2].wire(), "GET a", "1");
    await_reply(&mut late, "MGET a b c", "[1 1 1]");
}

#[test]
fn a_client_that_does_not_read_takes_bounded_memory() {
    const READS: usize = 400;
    let shards = Shards::start("");
    let (mut client, mut other) = (shards.client(0), shards.client(0));
    run(&mut client, "SETRANGE a 999999 x");
    send(&mut client, &["GET a"; READS].join(";"));
    let mut last = 0;
    let forwarded = crate::common::eventually("its commands wait", || {
        (0..20).for_each(|_| assert_eq!(run(&mut shards.client(1), "STRLEN a"), "1000000"));
        let now = counter(&mut other, "proxy_forwarded_commands");
        (std::mem::replace(&mut last, now) == now).then_some(now).ok_or(now.to_string())
    });
    assert!(forwarded < 40, "{forwarded} replies are held");
    (0..READS).for_each(|_| assert_eq!(read(&mut client).len(), 1_000_000));
}

#[test]
fn a_message_crosses_a_link_once_for_all_its_subscribers() {
    let shards = Shards::start("--io-threads 1");
    let mut listeners = [0; 80].map(|at| shards.client(at));
    listeners.iter_mut().for_each(|listener| drop(run(listener, "SSUBSCRIBE a")));
    let message = "m".repeat(1 << 20);
    assert_eq!(shards.client(0).ask(&["SPUBLISH", "a", &message]).integer(), 80);
    listeners.iter_mut().for_each(|listener| assert!(read(listener).len() > message.len()));
    let sent = counter(&mut shards.nodes[2].wire(), "total_net_output_bytes");
    assert!(sent < 2 << 20, "{sent} bytes");
}
