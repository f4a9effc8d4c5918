//! Ping extensions as a later release may write them.

use crate::common::{Node, config, header, id, sent, three_shards};
use tessera_cluster::bus::{Body, Extension, MessageFlags, PingKind};
use tessera_cluster::{AutopilotConfig, ClusterConfig, Effect, Event, LinkId, SettingsKey};

fn key() -> SettingsKey {
    SettingsKey::derive(b"secret")
}

/// Node 1 with autopilot, and its link to node 2.
fn start() -> (Node, LinkId) {
    let autopilot = Some(AutopilotConfig {
        balances: false,
        shards: None,
        replicas: None,
        replace_after: 60_000,
        least_replicas: 0,
        most_in_sync: 1,
        is_sync_eligible: true,
    });
    let config = ClusterConfig { autopilot, settings_key: Some(key()), ..config() };
    let mut node = Node::from_conf(&three_shards(1));
    node.handle(Event::ConfigChanged(Box::new(config)));
    let links = node.connect_all();
    let (link, _) = links.iter().find(|(_, address)| address.port() == 17_002).unwrap();
    node.effects();
    (node, *link)
}

fn receive(node: &mut Node, link: LinkId, sender: u8, kind: PingKind, extension: Extension) {
    let mut header = header(sender);
    header.message_flags = MessageFlags::EXT_DATA
        | MessageFlags::AUTOPILOT
        | MessageFlags::SHARED_SETTINGS
        | MessageFlags::NAMED_VOTERS
        | MessageFlags::SLOT_VERSIONS
        | MessageFlags::DURABLE_WRITES;
    let extensions = vec![Extension::Status(String::new()), extension];
    node.receive(link, header, Body::Ping { kind, gossip: vec![], extensions });
}

/// A body as version 9 writes it, with an unknown field.
fn of_version_9(body: &[u8], oldest_reader: u8) -> Vec<u8> {
    [body, &[9, oldest_reader, 1, 77, 1, b'x']].concat()
}

fn autopilot(oldest_reader: u8) -> Extension {
    Extension::Autopilot(of_version_9(&[0, 1, 1, 0, 0, 0, 0, 0, 0], oldest_reader))
}

fn settings(oldest_reader: u8) -> Extension {
    Extension::Settings(key().encrypt(id(2), id(1), &of_version_9(&[0; 11], oldest_reader)))
}

#[test]
fn additions_are_skipped_and_unreadable_messages_are_reported() {
    for (extension, subject) in [
        (autopilot(2), None),
        (settings(2), None),
        (Extension::Voters("auto 0 host  later".into()), None),
        (Extension::Other(0x54FF), None),
        (autopilot(9), Some("autopilot")),
        (Extension::Autopilot(vec![7]), Some("autopilot")),
        (settings(9), Some("settings")),
        (Extension::Voters("later".into()), Some("voters")),
        (Extension::Voters("auto 0 host later".into()), Some("voters")),
        (Extension::InSync("later".into()), Some("in-sync")),
        (Extension::Handover("later".into()), Some("handover")),
    ] {
        let (mut node, _) = start();
        let link = node.accept();
        receive(&mut node, link, 2, PingKind::Ping, extension.clone());
        let effects = node.effects();
        let reported = effects.iter().find_map(|effect| match effect {
            Effect::Log { text, .. } => text.strip_prefix("Cannot read the ")?.split(' ').next(),
            _ => None,
        });
        assert_eq!(reported, subject, "{extension:?}");
        assert!(sent(&effects).iter().any(|(on, _)| *on == link), "a member gets its pong");
    }
}

#[test]
fn autopilot_pauses_while_it_cannot_read_a_member() {
    let (mut node, link) = start();
    for (oldest_reader, is_paused) in [(9, true), (2, false)] {
        receive(&mut node, link, 2, PingKind::Pong, autopilot(oldest_reader));
        let text = node.cluster.autopilot_status().text;
        let reason = "127.0.0.1:7002 sends messages that this release cannot read";
        assert_eq!(text.contains(reason), is_paused, "{text}");
    }
}

#[test]
fn a_stranger_whose_cluster_cannot_be_read_is_not_met() {
    for (oldest_reader, is_met) in [(9, false), (2, true)] {
        let (mut node, _) = start();
        let link = node.accept();
        receive(&mut node, link, 5, PingKind::Meet, autopilot(oldest_reader));
        let connects = node.connect_all().iter().any(|(_, address)| address.port() == 17_005);
        assert_eq!(connects, is_met);
    }
}
