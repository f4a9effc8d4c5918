//! A node at `maxclients`.

use super::{Shards, assert_has, await_reply, counter, read, run};
use crate::common::eventually;
use tessera_testkit::Wire;

const FULL: &str = "ERR max number of clients reached";

#[test]
fn nodes_and_operators_have_places_of_their_own() {
    let mut shards = Shards::start("--maxclients 10");
    shards.add();
    let port = shards.nodes[2].port;
    let mut operator = shards.nodes[2].wire();
    run(&mut operator, "ACL SETUSER app on >pw +@all -@admin -@dangerous ~*");
    // These links exist before the clients come, and leave them all places.
    assert_has(&run(&mut shards.client(1), "SET a 1; INFO memory"), "used_memory");
    let take_place = |_| {
        eventually("a client gets a place", || {
            let mut client = Wire::connect(port).unwrap();
            let reply = run(&mut client, "GET a");
            if reply == "1" { Ok(client) } else { Err(reply) }
        })
    };
    let _clients: Vec<Wire> = (0..9).map(take_place).collect();
    assert_eq!(counter(&mut operator, "connected_clients"), 10);

    for lines in ["GET a", "PING", "CLUSTER SLOTS", "AUTH app pw; INFO", "INFO server; GET a"] {
        assert_eq!(run(&mut Wire::connect(port).unwrap(), lines), FULL, "{lines}");
    }
    assert_eq!(run(&mut shards.client(2), "GET b"), FULL);
    assert_eq!(read(&mut Wire::connect(port).unwrap()), FULL);

    // Silent connections keep nobody out.
    let _silent: Vec<Wire> = (0..100).map(|_| Wire::connect(port).unwrap()).collect();
    assert_eq!(run(&mut shards.client(0), "MSET a 2 b 2; GET a"), "2");
    await_reply(&mut shards.client(0), "CONFIG SET maxmemory-samples 7", "OK");
    shards.replicate(2);
    await_reply(&mut shards.nodes[3].wire(), "READONLY; GET a", "2");
    let findings = shards.tool("doctor", "");
    assert!(!findings.contains("max number") && !findings.contains("reach"), "{findings}");
    // This key is in one of the last shard's first slots.
    assert_eq!(run(&mut shards.client(0), "SET k1608 1"), "OK");
    let (from, to) = (shards.nodes[2].id(), shards.nodes[0].id());
    let slots = format!("--cluster-from {from} --cluster-to {to} --cluster-slots 20 --cluster-yes");
    assert_has(&shards.tool("reshard", &slots), "20 of 20 slots, 1 of 1 keys");
    assert_eq!(run(&mut Wire::connect(port).unwrap(), "CONFIG SET maxclients 20"), "OK");
    assert_eq!(run(&mut Wire::connect(port).unwrap(), "GET a"), "2");
}
