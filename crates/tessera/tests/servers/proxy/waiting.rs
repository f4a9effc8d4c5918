//! Blocking commands with keys of several shards.

use super::{Shards, assert_has, read, run, send};
use crate::common::eventually;
use std::collections::BTreeSet;
use tessera_testkit::{Reply, Wire};

pub(super) fn await_blocked(shards: &Shards, count: &str) {
    let mut client = shards.client(0);
    eventually("the client waits", || {
        let found = client.info("clients", "blocked_clients");
        if found == count { Ok(()) } else { Err(found) }
    });
}

fn block(shards: &Shards, line: &str) -> Wire {
    await_blocked(shards, "0");
    let mut client = shards.client(0);
    send(&mut client, line);
    await_blocked(shards, "1");
    client
}

#[test]
fn a_write_on_either_port_ends_a_wait() {
    let shards = Shards::start("");
    let mut writer = shards.client(1);
    let mut client = block(&shards, "BLPOP a b c 0");
    shards.nodes[1].say("RPUSH c x");
    assert_eq!(read(&mut client), "[c x]");
    let mut client = block(&shards, "BLMOVE a c LEFT LEFT 0");
    run(&mut writer, "RPUSH a y");
    assert_eq!([read(&mut client), run(&mut writer, "RPOP c")], ["y", "y"]);
    let mut client = block(&shards, "BZPOPMIN a b 0");
    run(&mut writer, "ZADD b 1 m");
    assert_eq!(read(&mut client), "[b m 1]");
    run(&mut writer, "XADD a 1-1 f old");
    let mut client = block(&shards, "XREAD BLOCK 0 STREAMS c a $ $");
    run(&mut writer, "XADD a 1-2 f new");
    assert_eq!(read(&mut client), "[[a [[1-2 [f new]]]]]");
    assert_eq!(run(&mut client, "BRPOP b c 0.05"), "nil");
}

#[test]
fn a_client_that_has_left_takes_no_element() {
    let shards = Shards::start("");
    drop(block(&shards, "BLPOP a c 0"));
    await_blocked(&shards, "0");
    let (mut client, mut other) = (shards.client(0), shards.client(0));
    let id = run(&mut client, "CLIENT ID");
    send(&mut client, "BLPOP c a 0");
    await_blocked(&shards, "1");
    assert_eq!(run(&mut other, &format!("CLIENT UNBLOCK {id} ERROR")), "1");
    assert_has(&read(&mut client), "UNBLOCKED");
    assert_eq!(run(&mut other, "RPUSH a x; RPUSH c y; EXISTS a c"), "2");
}

#[test]
fn no_element_is_lost_or_doubled_while_its_list_moves() {
    const ELEMENTS: usize = 300;
    let shards = Shards::start("");
    let pop = |mut client: Wire| {
        let mut next = move || match client.say("BLPOP a b c 0") {
            Reply::Array(popped) => popped[1].text().parse::<usize>().ok(),
            other => panic!("{other:?}"),
        };
        std::iter::from_fn(&mut next).collect::<Vec<_>>()
    };
    let popped: Vec<usize> = std::thread::scope(|scope| {
        let poppers = [0, 1, 2].map(|at| shards.client(at)).map(|it| scope.spawn(move || pop(it)));
        let mut client = shards.client(0);
        for number in 0..ELEMENTS {
            run(&mut client, &format!("RPUSH {} {number}", super::KEYS[number % 3]));
            if number == ELEMENTS / 2 {
                shards.migrate(7000, 8000, 1, 2);
            }
        }
        super::await_reply(&mut client, "EXISTS a b c", "0");
        run(&mut client, "RPUSH c end end end");
        poppers.into_iter().flat_map(|it| it.join().unwrap()).collect()
    });
    assert_eq!((popped.len(), popped.iter().collect::<BTreeSet<_>>().len()), (ELEMENTS, ELEMENTS));
}

#[test]
fn a_halted_shard_delays_neither_an_earlier_key_nor_a_timeout() {
    let shards = Shards::start("--cluster-node-timeout 600000");
    let mut client = block(&shards, "BLPOP b a 0");
    let mut brief = shards.client(1);
    send(&mut brief, "BLPOP a 2.5");
    shards.nodes[1].await_info("blocked_clients", "1");
    shards.nodes[2].signal(rustix::process::Signal::STOP);
    assert_eq!(read(&mut brief), "nil");
    shards.nodes[0].say("RPUSH b job");
    assert_eq!(read(&mut client), "[b job]");
}

#[test]
fn a_key_of_another_type_does_not_end_a_wait() {
    let shards = Shards::start("");
    let mut client = block(&shards, "BLPOP a 2.5");
    shards.nodes[2].say("SET a text");
    assert_eq!(read(&mut client), "nil");
    assert_has(&run(&mut client, "BLPOP b a 0"), "WRONGTYPE");
}

#[test]
fn a_waiter_is_served_before_the_next_command_of_the_writer() {
    let shards = Shards::start("");
    for (wait, feed, served) in [
        ("BLPOP a 0", "RPUSH a go", "[a go]"),
        ("BRPOP c a 0", "RPUSH a go", "[a go]"),
        ("BLMPOP 0 1 a LEFT", "RPUSH a go", "[a [go]]"),
        ("BLMOVE a c LEFT LEFT 0", "RPUSH a go", "go"),
        ("BZPOPMIN a 0", "ZADD a 1 go", "[a go 1]"),
        ("XREAD BLOCK 0 STREAMS a $", "XADD a 1-1 f go", "[[a [[1-1 [f go]]]]]"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS a >", "XADD a 1-1 f go", "[[a [[1-1 [f go]]]]]"),
    ] {
        let anywhere = [
            "DEL a",
            "SET a other",
            "PEXPIRE a 0",
            "RENAME a {a}other",
            "MULTI; UNLINK a; EXEC",
            "EVAL redis.call('del',KEYS[1]) 1 a",
            "EVAL return(1) 0; EVAL redis.call('del',KEYS[1]) 1 a",
            "FLUSHALL",
        ];
        let on_normal_port = anywhere.map(|next| (shards.nodes[2].wire(), next));
        let on_proxy_port =
            anywhere.into_iter().chain(["DEL a b"]).map(|it| (shards.client(1), it));
        for (mut writer, next) in on_proxy_port.chain(on_normal_port) {
            run(&mut shards.client(1), "DEL a c");
            if wait.starts_with("XREADGROUP") {
                run(&mut writer, "XGROUP CREATE a g $ MKSTREAM");
            }
            let mut client = block(&shards, wait);
            run(&mut writer, &format!("{feed}; {next}"));
            assert_eq!(read(&mut client), served, "{wait}; {next}");
        }
    }
}

#[test]
fn a_writer_that_has_yielded_to_one_waiter_yields_to_the_next() {
    let shards = Shards::start("");
    for mut writer in [shards.client(1), shards.nodes[2].wire()] {
        for next in ["DEL a", "SET a other; DEL a", "MULTI; DEL a; EXEC", "DEL a; GET a; GET a"] {
            for _ in 0..5 {
                let mut client = block(&shards, "BLPOP a 0");
                run(&mut writer, &format!("RPUSH a go; {next}"));
                assert_eq!(read(&mut client), "[a go]", "{next}");
            }
        }
    }
}

#[test]
fn all_earlier_waiters_are_served_before_their_key_is_deleted() {
    let shards = Shards::start("");
    let (mut first, mut second) = (block(&shards, "BLPOP a 0"), shards.client(0));
    send(&mut second, "BLPOP a 0");
    await_blocked(&shards, "2");
    assert_eq!(run(&mut shards.client(1), "RPUSH a x y z; DEL a"), "1");
    assert_eq!([read(&mut first), read(&mut second)], ["[a x]", "[a y]"]);
}
