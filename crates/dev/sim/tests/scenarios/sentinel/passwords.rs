//! Sentinels give passwords to each other and to servers, but not to forgers of hellos.

use super::world::{FAKE, SERVERS, World};

const LINES: [&str; 2] = ["auth-pass m secret", "resolve-hostnames yes"];

/// Sends a hello over a server's channel, and to the first Sentinel without a login.
fn forge(world: &mut World, hello: &str) {
    for _ in 0..4 {
        world.publish(0, hello);
        world.command(SERVERS, &format!("PUBLISH __sentinel__:hello {hello}"));
        world.run_for(1000);
    }
}

/// The hello of the fake, which names itself as the primary.
fn fake_hello() -> String {
    format!("10.0.0.{FAKE},26379,{FAKE:040},5,m,10.0.0.{FAKE},6379,5")
}

#[test]
fn a_fake_sentinel_gets_no_password_even_after_it_was_saved() {
    for password in ["secret", "another", ""] {
        let mut world = World::with_password(1, 3, &LINES, password);
        forge(&mut world, &fake_hello());
        world.sentinels().for_each(|sentinel| world.kill(sentinel));
        world.sentinels().for_each(|sentinel| world.start(sentinel));
        forge(&mut world, &fake_hello());
        assert!(world.reached.contains(&FAKE), "{password}");
        assert!(!world.told_password.contains(&FAKE), "{password}");

        // The real ones have logged in to each other again.
        world.kill(0);
        let has_switched = |world: &mut World| world.agreed_primary().is_some();
        assert!(world.run_until(20_000, has_switched).is_some(), "{password}");
    }
}

#[test]
fn fake_sentinels_give_a_lone_one_no_majority() {
    for password in ["secret", ""] {
        let mut world = World::with_password(1, 3, &["down-after-milliseconds m 1000"], password);
        for port in [26_379, 26_380] {
            forge(&mut world, &format!("10.0.0.{FAKE},{port},{port:040},0,m,10.0.0.0,6379,0"));
        }
        world.cuts.extend([(0, SERVERS), (SERVERS, SERVERS + 1), (SERVERS, SERVERS + 2)]);
        world.run_for(20_000);
        // Without a password nothing tells them from real ones.
        assert_eq!(world.has_said("+elected-leader"), password.is_empty());
        assert_eq!(world.has_said("+odown"), password.is_empty());
    }
}

#[test]
fn the_password_of_the_sentinels_does_not_get_that_of_the_servers() {
    let mut world = World::with_password(1, 3, &LINES, "another");
    for _ in 0..4 {
        world.command_as(SERVERS, true, &format!("PUBLISH __sentinel__:hello {}", fake_hello()));
        world.run_for(1000);
    }
    assert!(world.has_said("nothing vouches"));
    assert!(!world.told_secret.contains(&FAKE));
}

#[test]
fn a_forger_cannot_give_a_real_sentinel_a_name_that_it_controls() {
    for is_listed in [false, true] {
        let mut world = World::with_password(1, 3, &LINES, "secret");
        let id = format!("{:040}", 4);
        if is_listed {
            let known = format!("known-sentinel m 10.0.0.4 26379 {id}");
            let lines = [&LINES[..], &["monitor m 10.0.0.0 6379 2", &known]].concat();
            world.restart_with(SERVERS, &lines);
            world.run_for(3000);
        }
        world.names.insert("forged", vec![4]);
        for _ in 0..3 {
            for host in ["10.0.0.99", "forged"] {
                world.publish(0, &format!("{host},26379,{id},0,m,10.0.0.0,6379,0"));
            }
            world.run_for(3000);
        }
        world.names.insert("forged", vec![FAKE as u8]);
        world.run_for(3000);
        assert!(!world.told_password.contains(&FAKE), "{is_listed}");
    }
}
