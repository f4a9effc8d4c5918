//! The anomalies that checks have found in similar protocols, each as the story that led to it.
//!
//! The stories happen in the first shard. Clients work all the while, and the oracle judges them.

use super::operator::{Move, drain, set_slot};
use super::{
    await_that, begin, begin_with, config, fail, hosts, is_whole, must_end_well, options, state,
};
use crate::night::seeds;
use tessera_cluster::ClusterConfig;
use tessera_cluster::SyncState::{InSync, Leading, OutOfSync};
use tessera_config::table::persistence::AppendFsync::{self, Always, Everysec};
use tessera_sim::{Bug, DataOptions, HostId, Rule, Setup, Simulation};
use tessera_slot::{Slot, SlotSet};

/// The first shard's primary, its replica, and its second replica.
pub(super) const PRIMARY: HostId = 0;
pub(super) const FIRST: HostId = 3;
pub(super) const SECOND: HostId = 6;
/// A key of that shard.
pub(super) const KEY: &str = "b";

/// Tells a story once for each of a few seeds. The key is `old` when it begins.
pub(super) fn tell(
    replicas: usize,
    append_fsync: Option<AppendFsync>,
    story: impl Fn(&mut Simulation),
) {
    for seed in seeds(3) {
        let mut sim = begin(seed, Setup { shards: 3, replicas }, options(append_fsync));
        write(&mut sim, PRIMARY, "old");
        story(&mut sim);
        must_end_well(&mut sim);
    }
}

/// As [`tell`] with one replica, where slots move by config epoch as in a mixed cluster.
pub(super) fn tell_by_epoch(append_fsync: Option<AppendFsync>, story: impl Fn(&mut Simulation)) {
    for seed in seeds(3) {
        let config = ClusterConfig { slot_versions: false, ..config() };
        let mut sim =
            begin_with(seed, Setup { shards: 3, replicas: 1 }, config, options(append_fsync));
        sim.allow_two_owners(&SlotSet::from_iter([Slot::of_key(KEY.as_bytes())]));
        write(&mut sim, PRIMARY, "old");
        story(&mut sim);
        must_end_well(&mut sim);
    }
}

/// The reply to a command; empty if none comes.
pub(super) fn ask(sim: &mut Simulation, host: HostId, line: &str) -> String {
    sim.request(host, line, &mut |sim| sim.run_for(1)).unwrap_or_default()
}

/// Writes the key at a host, as soon as that acknowledges it.
#[track_caller]
pub(super) fn write(sim: &mut Simulation, host: HostId, value: &str) {
    let end = sim.now + 20_000;
    while ask(sim, host, &format!("SET {KEY} {value}")) != "+OK\r\n" {
        if sim.now > end {
            fail(sim, &format!("host {host} takes no write"));
        }
    }
}

/// The key as a host shows it; `None` for an error, or no reply.
pub(super) fn read(sim: &mut Simulation, host: HostId) -> Option<String> {
    let reply = ask(sim, host, &format!("GET {KEY}"));
    Some(reply.strip_prefix('$')?.lines().nth(1).unwrap_or_default().to_owned())
}

/// Ends the faults. The key must have this value then.
#[track_caller]
pub(super) fn must_keep(sim: &mut Simulation, value: &str) {
    sim.heal();
    await_that(sim, "the cluster is whole", is_whole);
    let found = hosts(sim).find_map(|host| read(sim, host));
    assert_eq!(found.as_deref(), Some(value), "seed {}", sim.seed);
}

/// Whether a primary has committed a set with this node.
pub(super) fn counts(sim: &Simulation, primary: HostId, host: HostId) -> bool {
    let set = sim.cluster(primary).map(|it| it.sync_status().set).unwrap_or_default();
    state(sim, primary) == Some(Leading) && sim.id(host).is_some_and(|id| set.contains(&id))
}

/// Cuts a replica off from the primary, until it has left the set.
pub(super) fn drop_from_set(sim: &mut Simulation, replica: HostId) {
    sim.cut(PRIMARY, replica);
    await_that(sim, "the replica leaves the set", |sim| !counts(sim, PRIMARY, replica));
}

/// The first replica takes over by force, and writes. At that very moment the old primary is read.
#[track_caller]
fn must_not_be_stale(sim: &mut Simulation, before_the_read: impl Fn(&mut Simulation)) {
    sim.command(FIRST, "FAILOVER FORCE");
    write(sim, FIRST, "new");
    before_the_read(sim);
    assert_eq!(read(sim, PRIMARY), None, "seed {}", sim.seed);
    must_keep(sim, "new");
}

#[test]
fn a_second_failover_keeps_what_the_first_successor_has_inherited() {
    tell(2, None, |sim| {
        drop_from_set(sim, SECOND);
        write(sim, PRIMARY, "new");
        sim.kill(PRIMARY);
        await_that(sim, "the successor adds the other", |sim| counts(sim, FIRST, SECOND));
        sim.kill(FIRST);
        must_keep(sim, "new");
    });
}

#[test]
fn a_held_reply_is_not_released_by_the_same_offset_of_another_log() {
    tell(1, None, |sim| {
        sim.cut(PRIMARY, FIRST);
        let forced = sim.now + 5;
        let reply = sim.request(PRIMARY, &format!("SET {KEY} gone"), &mut |sim| {
            sim.run_for(1);
            if sim.now == forced {
                assert!(sim.held_replies(PRIMARY) > 0);
                sim.isolate(PRIMARY);
                sim.command(FIRST, "FAILOVER FORCE");
                write(sim, FIRST, &"new".repeat(1000));
                sim.mend_network();
            }
        });
        assert!(reply.is_some_and(|reply| reply.starts_with("-UNCOMMITTED")), "seed {}", sim.seed);
        must_keep(sim, &"new".repeat(1000));
    });
}

#[test]
fn a_restarted_primary_remembers_its_in_sync_set() {
    tell(1, Some(Always), |sim| {
        sim.isolate(FIRST);
        sim.kill(PRIMARY);
        sim.start(PRIMARY);
        write(sim, PRIMARY, "new");
        assert!(!counts(sim, PRIMARY, FIRST), "it commits without a member, seed {}", sim.seed);

        // When it falls silent, then the replica that it has left behind waits for it.
        let primary = sim.id(PRIMARY);
        sim.pause(PRIMARY);
        sim.mend_network();
        sim.command(FIRST, "FAILOVER FORCE");
        sim.run_for(8000);
        let status = sim.cluster(FIRST).expect("it runs").sync_status();
        assert_eq!((status.state, status.waiting_for), (OutOfSync, Vec::from_iter(primary)));
        must_keep(sim, "new");
    });
}

#[test]
fn an_emptied_primary_does_not_lead() {
    tell(1, Some(Always), |sim| {
        sim.pause(FIRST);
        sim.lose_disk(PRIMARY);
        sim.start(PRIMARY);
        sim.run_for(12_000);
        assert_eq!(read(sim, PRIMARY), None, "seed {}", sim.seed);
        must_keep(sim, "old");
    });
}

#[test]
fn an_emptied_replica_is_not_elected() {
    tell(1, Some(Always), |sim| {
        sim.kill(PRIMARY);
        sim.lose_disk(FIRST);
        sim.start(FIRST);
        sim.run_for(1000);
        sim.command(FIRST, "FAILOVER FORCE");
        sim.run_for(8000);
        assert_eq!(state(sim, FIRST), Some(OutOfSync), "seed {}", sim.seed);
        must_keep(sim, "old");
    });
}

#[test]
fn a_forced_failover_fences_the_old_primary() {
    tell(1, None, |sim| {
        sim.isolate(PRIMARY);
        must_not_be_stale(sim, |sim| {
            assert_ne!(ask(sim, PRIMARY, &format!("SET {KEY} late")), "+OK\r\n")
        });
    });
}

#[test]
fn a_removed_replica_renews_no_lease() {
    tell(2, None, |sim| {
        drop_from_set(sim, SECOND);
        sim.isolate(PRIMARY);
        sim.isolate(SECOND);
        sim.mend(PRIMARY, SECOND);
        must_not_be_stale(sim, |_| {});
    });
}

#[test]
fn a_lease_has_a_margin_for_a_fast_clock() {
    tell(1, None, |sim| {
        sim.set_drift(FIRST, 100);
        sim.run_for(1000);
        sim.isolate(PRIMARY);
        must_not_be_stale(sim, |_| {});
    });
}

#[test]
fn a_primary_that_was_stopped_gives_no_old_value() {
    tell(1, None, |sim| {
        sim.isolate(PRIMARY);
        sim.pause(PRIMARY);
        must_not_be_stale(sim, |sim| sim.resume(PRIMARY));
    });
}

#[test]
fn a_new_primary_shows_no_write_that_it_has_not_committed() {
    tell(2, None, |sim| {
        // The write reaches one replica of two, which takes over and is cut off in its turn.
        sim.cut(PRIMARY, SECOND);
        sim.cut(FIRST, SECOND);
        sim.order(PRIMARY, &format!("SET {KEY} new"));
        sim.run_for(10);
        sim.pause(PRIMARY);
        sim.command(FIRST, "FAILOVER FORCE");
        await_that(sim, "the replica takes over", |sim| counts(sim, FIRST, SECOND));
        sim.isolate(FIRST);
        assert_eq!(read(sim, FIRST), None, "seed {}", sim.seed);
        sim.kill(FIRST);
        sim.kill(PRIMARY);
    });
}

#[test]
fn a_removal_that_no_witness_has_heard_of_bars_no_replica() {
    tell(1, None, |sim| {
        sim.isolate(PRIMARY);
        sim.isolate(FIRST);
        sim.run_for(4000);
        sim.kill(PRIMARY);
        must_keep(sim, "old");
    });
}

#[test]
fn a_write_that_took_effect_gets_no_error_that_clients_retry() {
    tell(2, None, |sim| {
        sim.cut(PRIMARY, SECOND);
        let cut = sim.now + 10;
        let reply = sim.request(PRIMARY, &format!("SET {KEY} new"), &mut |sim| {
            sim.run_for(1);
            if sim.now == cut {
                sim.isolate(PRIMARY);
                sim.command(FIRST, "FAILOVER FORCE");
                // The old primary finds meanwhile that the cluster is down.
                sim.run_for(3000);
            }
        });
        assert!(reply.is_some_and(|reply| reply.starts_with("-UNCOMMITTED")), "seed {}", sim.seed);
        must_keep(sim, "new");
    });
}

#[test]
fn a_move_of_slots_is_not_undone_by_the_target_s_failover() {
    const TARGET: HostId = 1;
    const ITS_REPLICA: HostId = 4;
    tell(1, None, |sim| {
        let slot = Slot::of_key(KEY.as_bytes());
        let target = sim.id(TARGET).expect("it runs");
        sim.slow_network(ITS_REPLICA);
        assert!(sim.move_slots(PRIMARY, &SlotSet::from_iter([slot]), target));
        let owns = |sim: &Simulation, host| {
            sim.cluster(host).is_some_and(|node| node.claims().slots.contains(slot))
        };
        while !owns(sim, TARGET) {
            sim.order(PRIMARY, &format!("SET {KEY} {}", sim.now));
            sim.run_for(5);
            assert!(sim.now < 30_000, "the slot does not move, seed {}", sim.seed);
        }
        write(sim, TARGET, "new");
        assert_eq!(state(sim, ITS_REPLICA), Some(InSync), "seed {}", sim.seed);
        sim.kill(TARGET);
        must_keep(sim, "new");
        assert!(owns(sim, ITS_REPLICA), "seed {}", sim.seed);
    });
}

/// Moves the key's slot, key by key, between two of three shards.
fn move_key_by_key(sim: &mut Simulation, shards: [usize; 2]) -> Option<()> {
    let (slot, setup) = (Slot::of_key(KEY.as_bytes()), Setup { shards: 3, replicas: 1 });
    Move { slot, shards }.attempt(sim, setup, &mut |sim| sim.run_for(1))
}

#[test]
fn a_transaction_is_not_sent_to_the_copy_of_a_key_that_the_source_still_has() {
    const TARGET: HostId = 1;
    tell(1, None, |sim| {
        let (slot, pass) =
            (Slot::of_key(KEY.as_bytes()), &mut |sim: &mut Simulation| sim.run_for(1));
        let [source, target] = [PRIMARY, TARGET].map(|host| sim.id(host).expect("it runs"));
        set_slot(sim, TARGET, slot, &format!("IMPORTING {source}"), pass).expect("it opens");
        set_slot(sim, PRIMARY, slot, &format!("MIGRATING {target}"), pass).expect("it opens");
        // The read waits until the open slot is committed. The next replies then come in one piece.
        assert_eq!(read(sim, PRIMARY).as_deref(), Some("old"));
        let mut transact = |keys: &[&str]| {
            let writes: String = keys.iter().map(|key| format!("SET {key} new\n")).collect();
            ask(sim, PRIMARY, &format!("MULTI\n{writes}EXEC"))
        };
        let replies = transact(&["{b}absent", KEY]);
        assert!(replies.starts_with("+OK\r\n+QUEUED\r\n+QUEUED\r\n-TRYAGAIN"), "{replies}");
        let replies = transact(&["{b}absent"]);
        assert!(replies.starts_with("+OK\r\n+QUEUED\r\n-ASK"), "{replies}");
        move_key_by_key(sim, [0, 1]).expect("nothing fails");
        must_keep(sim, "old");
    });
}

#[test]
fn a_primary_that_has_missed_a_slot_s_last_move_does_not_import_it() {
    const THIRD: HostId = 2;
    tell_by_epoch(None, |sim| {
        sim.cut(THIRD, 1);
        move_key_by_key(sim, [0, 1]).expect("nothing fails");
        let (slot, source) = (Slot::of_key(KEY.as_bytes()), sim.id(1).expect("it runs"));
        let reply = ask(sim, THIRD, &format!("CLUSTER SETSLOT {slot} IMPORTING {source}"));
        assert!(reply.contains("has not heard the source"), "{reply}, seed {}", sim.seed);
        sim.mend_network();
        await_that(sim, "the cluster is whole", is_whole);
        move_key_by_key(sim, [1, 2]).expect("it has heard the source by now");
        must_keep(sim, "old");
    });
}

#[test]
fn a_removal_outlives_the_voters_that_have_stored_it() {
    tell(1, Some(Everysec), |sim| {
        sim.isolate(FIRST);
        drop_from_set(sim, FIRST);
        write(sim, PRIMARY, "new");
        for old in [1, 2] {
            let new = sim.add_host();
            sim.cut(new, FIRST);
            sim.meet(new, old);
            sim.run_for(4000);
            drain(sim, old, new);
            await_that(sim, "the slots move", |sim| {
                sim.takes_writes(new) && !sim.takes_writes(old)
            });
        }
        sim.kill(PRIMARY);
        [1, 2].into_iter().for_each(|old| sim.pause(old));
        sim.mend_network();
        sim.run_for(5000);
        sim.command(FIRST, "FAILOVER FORCE");
        sim.run_for(5000);
        assert!(!sim.takes_writes(FIRST), "seed {}", sim.seed);
        must_keep(sim, "new");
    });
}

#[test]
fn a_primary_that_has_logged_setslot_and_not_run_it_knows_the_move_when_it_leads_again() {
    tell(2, None, |sim| {
        let (slot, target) = (Slot::of_key(KEY.as_bytes()), 1);
        let [from, to] = [PRIMARY, target].map(|host| sim.id(host).expect("it runs"));
        let pass = &mut |sim: &mut Simulation| sim.run_for(1);
        set_slot(sim, target, slot, &format!("IMPORTING {from}"), pass).expect("it is opened");
        // Only the first replica gets the order, so it times out.
        sim.cut(PRIMARY, SECOND);
        assert_eq!(set_slot(sim, PRIMARY, slot, &format!("MIGRATING {to} TIMEOUT 50"), pass), None);
        sim.mend_network();
        for host in [FIRST, PRIMARY] {
            sim.run_for(5000);
            sim.command(host, "FAILOVER");
            await_that(sim, "it leads", |sim| state(sim, host) == Some(Leading) && is_whole(sim));
            let reply = ask(sim, host, &format!("SET {{{KEY}}}new 1"));
            assert!(reply.starts_with("-ASK "), "seed {}, host {host}: {reply}", sim.seed);
        }
        let setup = Setup { shards: 3, replicas: 2 };
        Move { slot, shards: [0, 1] }.attempt(sim, setup, pass).expect("the move ends");
    });
}

#[test]
fn under_appendfsync_always_all_nodes_may_lose_power_at_once() {
    tell(2, Some(Always), |sim| {
        sim.run_for(500);
        write(sim, PRIMARY, "new");
        hosts(sim).for_each(|host| sim.cut_power(host));
        // Any one member is enough.
        sim.lose_disk(PRIMARY);
        sim.lose_disk(FIRST);
        must_keep(sim, "new");
    });
}

#[test]
fn a_clean_restart_of_all_nodes_keeps_their_copies() {
    tell(1, Some(AppendFsync::No), |sim| {
        write(sim, PRIMARY, "new");
        hosts(sim).for_each(|host| sim.shut_down(host));
        hosts(sim).for_each(|host| sim.cut_power(host));
        must_keep(sim, "new");
    });
}

#[test]
#[ignore = "full tier: long"]
fn the_oracle_finds_a_gate_that_opens_too_early() {
    let is_broken = |seed, bug| {
        let options = DataOptions { clients: 45, bug, ..options(None) };
        let mut sim = begin(seed, Setup { shards: 3, replicas: 2 }, options);
        sim.run_for(1000);
        // The primary and one replica go on, while the other takes over.
        for other in hosts(&sim).filter(|host| ![PRIMARY, FIRST].contains(host)) {
            sim.cut(PRIMARY, other);
            sim.cut(FIRST, other);
        }
        sim.command(SECOND, "FAILOVER FORCE");
        sim.run_for([600, 1900][seed as usize % 2]);
        sim.mend_network();
        sim.run_for(2000);
        sim.read_all_keys(5000);
        sim.verdict().iter().any(|violation| violation.rule == Rule::Durable)
    };
    for bug in [Bug::ShowsUncommitted, Bug::KeepsGeneration] {
        let seed = (0..60).find(|seed| is_broken(*seed, Some(bug)));
        let seed = seed.unwrap_or_else(|| panic!("{bug:?} is not found"));
        assert!(!is_broken(seed, None), "seed {seed}");
    }
}

#[test]
fn without_its_lease_a_replaced_primary_gives_an_old_value() {
    let options = DataOptions { bug: Some(Bug::NeedsNoLease), ..options(None) };
    let sim = &mut begin(0, Setup { shards: 3, replicas: 1 }, options);
    write(sim, PRIMARY, "old");
    sim.isolate(PRIMARY);
    sim.command(FIRST, "FAILOVER FORCE");
    write(sim, FIRST, "new");
    assert_eq!(read(sim, PRIMARY).as_deref(), Some("old"));
}
