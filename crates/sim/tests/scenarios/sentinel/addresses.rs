//! A Sentinel learns new addresses: of a host name, and of the primary.

use super::world::{SERVERS, World};
use tessera_resp::Value;

/// Whether the first Sentinel sends clients to this server.
fn names(world: &mut World, server: usize) -> bool {
    let address = [format!("10.0.0.{server}"), "6379".to_owned()].map(Value::bulk);
    world.command(SERVERS, "SENTINEL get-master-addr-by-name m") == Value::Array(address.into())
}

/// One Sentinel that knows server 0 as `a`, and server 1 as `b`.
fn with_names() -> World {
    let mut world = World::new(1, 1, &[]);
    world.names.extend([("a", vec![0]), ("b", vec![1])]);
    let lines = ["resolve-hostnames yes", "monitor m a 6379 1", "known-replica m b 6379"];
    world.restart_with(SERVERS, &lines);
    world.run_for(3000);
    world
}

#[test]
fn a_name_is_followed_though_its_old_address_replies() {
    let mut world = with_names();
    for (hosts, expected) in [(vec![], 0), (vec![0], 0), (vec![2, 0], 0), (vec![2], 2)] {
        world.names.insert("a", hosts.clone());
        world.run_for(1500);
        assert!(names(&mut world, expected), "{hosts:?}");
    }
}

#[test]
fn a_stranger_at_the_old_address_of_a_name_is_left_alone() {
    for (name, host) in [("a", 0), ("b", 1)] {
        for new in [vec![99], vec![]] {
            let mut world = with_names();
            world.kill(host);
            world.run_for(2500);
            world.names.insert(name, new.clone());
            world.hosts[host].follows = None;
            world.start(host);
            world.run_for(20_000);
            assert_eq!(world.hosts[host].follows, None, "{name} at {new:?}");
        }
    }
}
