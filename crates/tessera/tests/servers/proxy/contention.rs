//! The number of requests between nodes does not grow with the number of waiting clients.

use super::{Shards, counter, read, run, send};
use crate::common::eventually;
use tessera_testkit::Wire;

/// Enough clients to queue at every node.
const FEW: usize = 60;
const MANY: usize = 600;
/// A node that stalls for half a second loses its places, and all its clients ask again. So the
/// best of this many rounds counts.
const ROUNDS: usize = 5;

fn connect(shards: &Shards, count: usize) -> Vec<Wire> {
    (0..count).map(|number| shards.client(number % 3)).collect()
}

#[test]
fn a_contended_transaction_takes_no_more_requests_among_many_clients() {
    let shards = Shards::start("--proxy-timeout 600000");
    let lines = ["MSET a 1 b 1 c 1", "INCR a", "MULTI; INCR c; INCR b; INCR a; EXEC", "MGET a b c"];
    let commands_with = |count| {
        let mut clients = connect(&shards, count);
        shards.commands_during(|| {
            for _ in 0..MANY / count {
                clients.iter_mut().zip(lines.iter().cycle()).for_each(|(it, line)| send(it, line));
                for (client, line) in clients.iter_mut().zip(lines.iter().cycle()) {
                    line.split(';').for_each(|_| assert!(!read(client).contains("BUSY")));
                }
            }
        })
    };
    let few = commands_with(FEW);
    let rounds = (0..ROUNDS).map(|_| commands_with(MANY));
    let mut rounds = rounds.inspect(|many| println!("{many} commands with many clients"));
    assert!(rounds.any(|many| many < 3 * few / 2), "{few} commands with few clients");
}

#[test]
fn idle_workers_leave_the_shards_alone_and_still_follow_a_migration() {
    let shards = Shards::start("--io-threads 1");
    let mut witness = shards.client(0);
    let mut workers: Vec<Wire> = (0..MANY).map(|_| shards.client(0)).collect();
    workers.iter_mut().for_each(|worker| send(worker, "BRPOP b c a 0"));
    eventually("all workers wait", || match counter(&mut witness, "blocked_clients") {
        count if count == MANY as u64 => Ok(()),
        count => Err(count.to_string()),
    });
    let idle = shards.commands_during(|| assert_eq!(run(&mut witness, "BRPOP other 2.2"), "nil"));
    assert!(idle < MANY as u64, "{idle} commands");

    let [target, source] = [1, 2].map(|at| &shards.nodes[at]);
    target.run_all(&[&format!("CLUSTER SETSLOT 15495 IMPORTING {}", source.id())]);
    source.run_all(&[&format!("CLUSTER SETSLOT 15495 MIGRATING {}", target.id())]);
    run(&mut witness, &format!("LPUSH a {}", "job ".repeat(MANY)));
    workers.iter_mut().for_each(|worker| assert_eq!(read(worker), "[a job]"));
}
