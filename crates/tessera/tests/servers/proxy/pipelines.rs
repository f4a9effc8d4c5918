//! Pipelines over all shards, which run in batches.

use super::{KEYS, Shards, assert_has, counter, read, run, send};
use crate::common::{await_halted, eventually};
use rustix::process::Signal;
use tessera_testkit::Wire;

/// `count` copies of some commands. In each, `@` is another key, on the next shard.
fn spread(lines: &str, count: usize) -> String {
    let copy = |number: usize| lines.replace('@', &format!("{{{}}}{number}", KEYS[number % 3]));
    (0..count).map(copy).collect::<Vec<_>>().join(";")
}

fn replies(client: &mut Wire, lines: &str) -> Vec<String> {
    send(client, lines);
    lines.split(';').map(|_| read(client)).collect()
}

/// A client of the first node whose links are open.
fn linked(shards: &Shards) -> Wire {
    let mut client = shards.client(0);
    run(&mut client, "EXISTS a b c");
    client
}

#[test]
fn a_pipeline_takes_far_fewer_requests_than_it_has_commands() {
    const COUNT: usize = 900;
    let shards = Shards::start("");
    for (lines, wanted) in [
        ("SET @ 1", &["OK"][..]),
        ("GET @", &["1"]),
        ("SET @ 1; INCR @; GET @", &["OK", "2", "2"]),
        ("HSETNX @h f v; HGET @h f; DEL @h", &["1", "v", "1"]),
    ] {
        // On a busy machine a shard may be late for a batch.
        eventually(lines, || {
            let mut client = linked(&shards);
            let commands = shards.commands_during(|| {
                assert_eq!(replies(&mut client, &spread(lines, COUNT)), wanted.repeat(COUNT));
            });
            let requests = commands as usize - COUNT * wanted.len();
            if requests < COUNT / 5 { Ok(()) } else { Err(format!("{requests} requests")) }
        });
    }
}

#[test]
fn durable_writes_run_in_batches() {
    let shards = super::faults::durable();
    eventually("a batch commits", || {
        let mut client = linked(&shards);
        assert_eq!(replies(&mut client, &spread("SET @ 1; INCR @", 30)), ["OK", "2"].repeat(30));
        let batched = counter(&mut client, "proxy_batched_commands");
        if batched > 0 { Ok(()) } else { Err("none has".to_owned()) }
    });
}

#[test]
fn each_command_keeps_its_own_error() {
    let shards = Shards::start("");
    let mut client = linked(&shards);
    run(&mut client, "ACL SETUSER app on nopass +@all ~*; AUTH app any");
    shards.nodes[1].run_all(&["ACL SETUSER app -decr"]);
    let around = spread("INCR @", 30);
    let found = replies(&mut client, &format!("{around}; LPUSH {{b}}0 x; DECR c; {around}"));
    assert_eq!([&found[..30], &found[32..]], [["1"; 30], ["2"; 30]]);
    assert_has(&found[30], "WRONGTYPE");
    assert_has(&found[31], "NOPERM");
    shards.nodes[1].await_info("acl_access_denied_cmd", "1");

    shards.nodes[2].run_all(&["CONFIG SET maxmemory 1"]);
    for of_shards in replies(&mut client, &around).chunks(3) {
        assert_eq!(of_shards[..2], ["3", "3"]);
        assert_has(&of_shards[2], "OOM");
    }
}

#[test]
fn no_reader_sees_a_later_command_without_an_earlier_one() {
    let shards = Shards::start("");
    let mut readers = [0, 1, 2].map(|at| Wire::connect(shards.nodes[at].port).unwrap());
    let pipeline = ["INCR a; INCR c; INCR b"; 20].join(";");
    run(&mut linked(&shards), &pipeline);
    std::thread::scope(|scope| {
        let clients = [0; 100].map(|_| linked(&shards));
        let writer = scope.spawn(|| clients.map(|mut client| run(&mut client, &pipeline)));
        while !writer.is_finished() {
            let seen = [0, 1, 2].map(|at| run(&mut readers[at], &format!("GET {}", KEYS[at])));
            assert!(seen.is_sorted_by_key(|it| it.parse::<u32>().unwrap()), "{seen:?}");
        }
    });
    assert!(counter(&mut readers[0], "proxy_batched_commands") > 0);
}

#[test]
fn a_blocked_client_is_served_between_two_commands() {
    let shards = Shards::start("");
    for mut worker in [shards.client(2), Wire::connect(shards.nodes[2].port).unwrap()] {
        send(&mut worker, "BLPOP a 0");
        shards.nodes[2].await_info("blocked_clients", "1");
        let around = spread("SET @ 1", 30);
        let found =
            replies(&mut linked(&shards), &format!("{around}; RPUSH a job; LPOP a; {around}"));
        assert_eq!([&read(&mut worker), &found[31]], ["[a job]", "nil"]);
    }
}

#[test]
fn large_replies_are_not_made_before_the_client_reads() {
    let shards = Shards::start("");
    let mut client = linked(&shards);
    run(&mut client, &spread("SETRANGE @ 1000000 x", 3));
    send(&mut client, &vec![spread("INCR @n; GET @", 3); 50].join(";"));
    assert_eq!(read(&mut client), "1");
    let rounds: u32 = run(&mut shards.client(1), "GET {b}0n").parse().unwrap();
    assert!(rounds < 25, "{rounds} rounds have run");
}

#[test]
fn a_halted_shard_holds_up_neither_earlier_commands_nor_other_clients() {
    let shards = Shards::start("--cluster-node-timeout 600000 --proxy-max-hold-time 60000");
    let mut client = linked(&shards);
    shards.nodes[2].signal(Signal::STOP);
    await_halted(shards.nodes[2].pid());
    let healthy = ["INCR b; INCR c"; 10].join(";");
    send(&mut client, &format!("{healthy}; INCR a; {healthy}"));
    assert_eq!([0; 20].map(|_| read(&mut client))[19], "10");
    assert_eq!(run(&mut shards.client(1), &healthy), "20");
    shards.nodes[2].signal(Signal::CONT);
    assert_eq!([0; 21].map(|_| read(&mut client))[20], "30");
}

#[test]
fn keys_expire_during_a_pipeline_but_not_during_a_transaction() {
    let shards = Shards::start("");
    let mut client = shards.client(0);
    run(&mut client, "SETBIT a 33554431 1; SETBIT b 33554431 1; SETBIT c 33554431 1");
    // No machine counts the bits of 120 MiB in 2 ms.
    let (one_shard, all_shards) =
        ("BITCOUNT a;".repeat(30), "BITCOUNT a; BITCOUNT b; BITCOUNT c;".repeat(30));
    let lines = |slow: &str| format!("SET {{a}}token 1 PX 1; {slow} GET {{a}}token");
    assert_eq!(run(&mut client, &lines(&all_shards)), "nil");
    for mut client in [client, shards.nodes[2].wire()] {
        assert_eq!(run(&mut client, &lines(&one_shard)), "nil");
        let replies = run(&mut client, &format!("MULTI; {}; EXEC", lines(&one_shard)));
        assert_eq!(replies, format!("[OK{} 1]", " 1".repeat(30)));
    }
}
