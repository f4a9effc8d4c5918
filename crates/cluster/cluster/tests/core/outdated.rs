//! Nodes of Tessera 0.2 and 0.3 are refused, and no other node is.

use crate::common::{Node, TESSERA, header, id, sent, three_shards};
use tessera_cluster::bus::{Body, Extension, Gossip, Header, MessageFlags, NodeFlags, PingKind};
use tessera_cluster::{Effect, Event, OUTDATED};
use tessera_slot::Offset;

/// The flags and extensions of a ping.
type Ping = (MessageFlags, Vec<Extension>);

const FLAGS: MessageFlags = TESSERA
    .union(MessageFlags::EXT_DATA)
    .union(MessageFlags::NAMED_VOTERS)
    .union(MessageFlags::AUTOPILOT);

fn voters() -> Extension {
    Extension::Voters("auto 0 host ".into())
}

fn of_0_3() -> Ping {
    (FLAGS, vec![voters()])
}

fn of_0_4() -> Ping {
    (FLAGS, vec![Extension::Status(String::new()), voters()])
}

fn of_redis() -> Ping {
    (MessageFlags::default(), Vec::new())
}

/// Delivers a ping over a new link, and returns the effects.
fn ping(node: &mut Node, sender: u8, (message_flags, extensions): Ping) -> Vec<Effect> {
    let link = node.accept();
    node.effects();
    let body = Body::Ping { kind: PingKind::Ping, gossip: Vec::new(), extensions };
    node.receive(link, Header { message_flags, ..header(sender) }, body);
    node.effects()
}

fn names_the_release(effects: &[Effect]) -> bool {
    effects.iter().any(|it| matches!(it, Effect::Log { text, .. } if text.contains(OUTDATED)))
}

#[test]
fn only_old_releases_are_refused() {
    let shard = || Extension::ShardId(id(0xA2));
    for (what, packet, is_refused) in [
        ("0.2", (MessageFlags::EXT_DATA | MessageFlags::DURABLE_WRITES, vec![]), true),
        ("0.3", of_0_3(), true),
        ("0.3 to a stranger", (FLAGS, vec![Extension::Autopilot(vec![0; 9])]), true),
        ("0.4", of_0_4(), false),
        ("0.4 after a restart", (FLAGS, vec![]), false),
        ("0.4 in a handshake", (FLAGS, vec![shard()]), false),
        ("Redis 7.0", of_redis(), false),
        ("Valkey", (MessageFlags::EXT_DATA, vec![shard()]), false),
    ] {
        // Node 9 is no member.
        for sender in [2, 9] {
            let effects = ping(&mut Node::from_conf(&three_shards(1)), sender, packet.clone());
            let is_closed = effects.iter().any(|it| matches!(it, Effect::CloseLink { .. }));
            assert_eq!(names_the_release(&effects), is_refused, "{what} from {sender}");
            assert_eq!(is_closed, is_refused, "{what} from {sender}");
            assert_eq!(sent(&effects).is_empty(), is_refused, "{what} from {sender}");
        }
    }
}

#[test]
fn a_restarted_primary_gives_an_old_replica_no_empty_data() {
    for (first, waits) in [(Some(of_0_3()), true), (None, false)] {
        let mut node = Node::from_conf(&three_shards(1));
        node.handle(Event::Loaded { offset: Offset(0) });
        if let Some(packet) = first {
            ping(&mut node, 4, packet);
        }
        for _ in 0..30 {
            ping(&mut node, 2, of_redis());
            node.pass(1000);
        }
        assert_eq!(node.cluster.withholds_data(), waits);

        node.command(&format!("FORGET {}", id(4)));
        node.pass(3000);
        assert!(!node.cluster.withholds_data());
    }
}

#[test]
fn an_old_primary_is_declared_failed_only_after_its_upgrade() {
    for (pings, fails) in [(vec![of_0_3()], false), (vec![of_0_3(), of_0_4()], true)] {
        let mut node = Node::from_conf(&three_shards(1));
        node.handle(Event::Loaded { offset: Offset(100) });
        for packet in pings {
            ping(&mut node, 3, packet);
        }
        // Node 2 cannot reach it either, which makes a majority.
        let report = Gossip {
            node: id(3),
            ping_sent: 1,
            pong_received: 0,
            ip: "127.0.0.1".parse().ok(),
            port: 7003,
            secondary_port: 0,
            bus_port: 17_003,
            flags: NodeFlags::PRIMARY | NodeFlags::PFAIL,
        };
        let (link, mut has_failed) = (node.accept(), false);
        for _ in 0..20 {
            let gossip = vec![report.clone()];
            let body = Body::Ping { kind: PingKind::Ping, gossip, extensions: Vec::new() };
            node.receive(link, header(2), body);
            node.pass(500);
            let verdict = format!("Marking node {}", id(3));
            let is_verdict =
                |it: &Effect| matches!(it, Effect::Log { text, .. } if text.contains(&verdict));
            has_failed |= node.effects().iter().any(is_verdict);
        }
        assert_eq!(has_failed, fails);
    }
}
