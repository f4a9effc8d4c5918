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

#[test]
fn a_sentinel_with_its_original_file_learns_the_primary_and_guards_the_password() {
    const PASSWORD: &str = "auth-pass m secret";
    // Further lines, the Sentinels' password, and whether the new primary is watched.
    let cases: [(&[&str], &str, bool); 7] = [
        (&[], "", true),
        (&[PASSWORD], "", false),
        (&[PASSWORD], "secret", true),
        (&[PASSWORD], "another", true),
        (&[PASSWORD, "known-sentinel m 10.0.0.4 26379"], "", true),
        (&[PASSWORD, "allow-credentials-to 10.0.0.0/24"], "", true),
        (&[PASSWORD, "allow-credentials-to 10.0.0.0 10.0.0.4/31"], "secret", false),
    ];
    for (lines, password, is_watched) in cases {
        let mut world = World::with_password(1, 3, &[PASSWORD], password);
        world.kill(0);
        world.run_for(3000);
        world.events.clear();
        world.told_password.clear();
        world.restart_with(SERVERS, &[lines, &["monitor m 10.0.0.0 6379 2"]].concat());
        world.run_for(5000);
        assert!(names(&mut world, 1), "{lines:?}");
        let has_switched = world.events.iter().any(|it| it.starts_with("+switch-master"));
        assert_eq!(has_switched, is_watched, "{lines:?}");
        assert_eq!(world.told_password.contains(&1), is_watched && !lines.is_empty(), "{lines:?}");
        assert!(is_watched || world.has_said("nothing vouches"), "{lines:?}");
    }
}

#[test]
fn a_hello_in_the_name_of_a_configured_sentinel_needs_its_confirmation() {
    let mut world = World::new(1, 3, &["auth-pass m secret", "known-sentinel m 10.0.0.4 26379"]);
    let hello = format!("10.0.0.4,26379,{:040},5,m,10.0.0.99,6379,5", 4);
    world.publish(0, &hello);
    world.command(SERVERS, &format!("PUBLISH __sentinel__:hello {hello}"));
    world.run_for(3000);
    assert!(!world.reached.contains(&99));
}
