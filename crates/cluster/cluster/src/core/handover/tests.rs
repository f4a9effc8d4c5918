use super::*;
use crate::core::testing::{effects, start};
use crate::testing::{config, id, slots};
use crate::{ClusterConfig, Effect};

/// An entry that gives slots 0 to 9 to a shard.
fn entry(version: u64, shard: u8) -> String {
    format!("{version}.shard.{}:0-9", id(shard))
}

/// Primary 1, whose slots 0 to 9 have an entry of version 3. A durable one is its only witness.
fn owner(is_durable: bool) -> Cluster {
    let vars = format!("slotVersions {}", entry(3, 0xA1));
    let mut cluster = start(1, ClusterConfig { is_durable, ..config() }, &vars);
    if is_durable {
        cluster.lead().take_over();
        effects(&mut cluster);
        assert!(cluster.may_propose());
    }
    cluster
}

/// The effects on keys after a peer has sent an entry.
fn hear(cluster: &mut Cluster, entry: &str) -> Vec<Effect> {
    cluster.learn_from_peer(&SlotTable::parse(entry).unwrap());
    let mut all = effects(cluster);
    all.retain(|effect| matches!(effect, Effect::DropKeys(_) | Effect::SetAside(_)));
    all
}

#[test]
fn another_owner_at_the_same_version_is_outbid() {
    let mut cluster = owner(true);
    assert_eq!(hear(&mut cluster, &entry(3, 0xA2)), []);
    cluster.run_handovers();
    effects(&mut cluster);
    assert_eq!(cluster.entries().to_text(), entry(4, 0xA1));
    assert!(cluster.serves(&slots(0..=9)));
}

#[test]
fn a_durable_shard_sets_aside_the_slots_that_it_has_not_released() {
    for version in [6, 1003] {
        let mut cluster = owner(true);
        let set_aside = Effect::SetAside(Box::new(slots(0..=9)));
        assert_eq!(hear(&mut cluster, &entry(version, 0xA2)), [set_aside]);
        assert!(!cluster.serves(&slots(0..=0)));
    }
}

#[test]
fn released_slots_are_deleted_without_a_copy() {
    let mut cluster = owner(true);
    cluster.propose_release(&slots(0..=9), ShardId(id(0xA2)), Transfer::Whole(id(9)));
    effects(&mut cluster);
    assert_eq!(hear(&mut cluster, &entry(6, 0xA2)), [Effect::DropKeys(Box::new(slots(0..=9)))]);
}

#[test]
fn slots_of_a_shard_that_nobody_knows_keep_their_keys() {
    let mut cluster = owner(false);
    let dropped = hear(&mut cluster, &entry(6, 0xB7));
    assert!(dropped.iter().all(|it| *it == Effect::DropKeys(Box::default())), "{dropped:?}");
}
