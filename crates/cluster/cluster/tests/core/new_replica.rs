//! A node that restarts just after its shard has gained a replica still recognizes a failover.

use crate::common::{Node, at, config, header, id, three_shards};
use tessera_cluster::bus::{Body, Extension, Header, MessageFlags, NodeFlags, PingKind};
use tessera_cluster::{Cluster, ClusterConfig, Effect, ViewRole};
use tessera_slot::{Epoch, SlotSet};

/// The line of node 5 while it is an empty primary in a shard of its own.
fn empty_primary() -> String {
    format!("{} 127.0.0.1:7005@17005,,shard-id={} master - 0 0 0 connected\n", id(5), id(0xA5))
}

/// Starts a node that follows no primary into another shard.
fn start(nodes_conf: &str) -> Node {
    let mut node = Node::fresh();
    let config = ClusterConfig { allow_replica_migration: false, ..config() };
    node.cluster = Cluster::new(config, Some(nodes_conf), at(node.now), 1).expect("a sound file");
    node.batches();
    node
}

/// The header of node 5 as a replica of node 1.
fn as_replica() -> Header {
    Header { sender: id(5), port: 7005, bus_port: 17005, ..header(4) }
}

/// The header of node 5 once it has the slots of node 1.
fn as_winner() -> Header {
    Header {
        primary: None,
        flags: NodeFlags::PRIMARY,
        config_epoch: Epoch(5),
        current_epoch: Epoch(5),
        ..as_replica()
    }
}

/// A winner names its shard, unless it is Redis 7.0 or has just restarted.
fn winner_extensions() -> [Vec<Extension>; 2] {
    [vec![Extension::ShardId(id(0xA1))], vec![]]
}

fn ping(node: &mut Node, mut header: Header, extensions: Vec<Extension>) {
    header.message_flags = MessageFlags::EXT_DATA;
    let link = node.accept();
    node.receive(link, header, Body::Ping { kind: PingKind::Ping, gossip: vec![], extensions });
}

#[track_caller]
fn assert_follows_with_its_keys(node: &mut Node) {
    let effects = node.effects();
    assert!(!effects.iter().any(|effect| matches!(effect, Effect::DropKeys(_))));
    assert_eq!(node.cluster.role(), ViewRole::Replica(Some(id(5))));
}

#[test]
fn a_new_replica_of_the_shard_is_saved_at_once() {
    for me in [1, 4] {
        let mut node = start(&(empty_primary() + &three_shards(me)));
        ping(&mut node, as_replica(), vec![]);
        let saved = node.batches().into_iter().find_map(|batch| batch.save).expect("a save");
        assert!(saved.durable);
        let restarted = start(&saved.text).cluster.snapshot();
        assert_eq!(restarted.member(id(5)).expect("known").role, ViewRole::Replica(Some(id(1))));
    }
}

#[test]
fn a_winner_that_the_file_places_in_another_shard_is_followed() {
    let foreign_replica = empty_primary().replace("master -", &format!("slave {}", id(2)));
    for line in [empty_primary(), foreign_replica] {
        for me in [1, 4] {
            for extensions in winner_extensions() {
                let mut node = start(&(line.clone() + &three_shards(me)));
                ping(&mut node, as_winner(), extensions);
                assert_follows_with_its_keys(&mut node);
            }
        }
    }
}

#[test]
fn a_winner_that_a_third_node_reports_first_is_followed() {
    for silence in [0, 1500] {
        for extensions in winner_extensions() {
            let mut node = start(&(empty_primary() + &three_shards(1)));
            let link = node.accept();
            let slots = Box::new(as_winner().slots);
            node.receive(
                link,
                header(2),
                Body::Update { node: id(5), config_epoch: Epoch(5), slots },
            );
            node.pass(silence);
            ping(&mut node, as_winner(), extensions);
            assert_follows_with_its_keys(&mut node);
        }
    }
}

#[test]
fn a_new_owner_in_another_shard_is_not_followed() {
    let names_another_shard = (as_winner(), vec![Extension::ShardId(id(0xA5))]);
    let has_other_slots_too = (Header { slots: SlotSet::FULL, ..as_winner() }, vec![]);
    for (header, extensions) in [names_another_shard, has_other_slots_too] {
        let mut node = start(&(empty_primary() + &three_shards(1)));
        ping(&mut node, header, extensions);
        assert!(node.effects().iter().any(|effect| matches!(effect, Effect::DropKeys(_))));
        assert_eq!(node.cluster.role(), ViewRole::Primary);
    }
}
