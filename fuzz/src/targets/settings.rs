//! The registers of voters and shared settings, and autopilot's messages: whatever a member sends,
//! the node's files can be read again. A damaged file of settings is refused or read, without a
//! panic.

use crate::Vary;
use std::net::SocketAddr;
use tessera_cluster::bus::{
    self, Body, Extension, Header, MessageFlags, NodeFlags, Packet, PingKind,
};
use tessera_cluster::{
    AutopilotConfig, Cluster, ClusterConfig, Effect, Event, LinkId, Now, SettingsKey, SettingsSave,
};
use tessera_slot::{Epoch, Millis, NodeId, Offset, SlotSet};

const ME: NodeId = NodeId([1; 20]);
const PEER: NodeId = NodeId([2; 20]);
const LINK: LinkId = LinkId::Accepted(0);

fn at(mono: u64) -> Now {
    Now { mono: Millis(mono), unix: Millis(1_700_000_000_000 + mono) }
}

fn key() -> SettingsKey {
    SettingsKey::derive(b"secret")
}

fn start(nodes_conf: &str) -> Cluster {
    let autopilot = Some(AutopilotConfig {
        balances: true,
        shards: Some(2),
        replicas: None,
        replace_after: 0,
        least_replicas: 0,
        most_in_sync: 1,
        is_sync_eligible: true,
    });
    let config = ClusterConfig { autopilot, settings_key: Some(key()), ..ClusterConfig::default() };
    Cluster::new(config, Some(nodes_conf), at(0), 1).expect("the node has written it")
}

fn register(content: &str) -> String {
    format!("{PEER}/2/{PEER}/2/{PEER}/3/{content}/{ME}/")
}

/// A message with a snapshot of revision 0.1.7, and a pending change to revision 0.2.9.
fn settings_message() -> Vec<u8> {
    let register = register("0.2.9");
    let status = [0, 1, 7, 0, 1, 7, 0, 1];
    let length = [register.len() as u8 | 0x80, (register.len() >> 7) as u8];
    let pending = [1, 0, 1, 7, 0, 2, 9, 1, 1, b'b', 1, 1, b'2'];
    let snapshot = [1, 1, 0, 1, 7, 1, 1, b'a', 1, b'1'];
    [&status[..], &length, register.as_bytes(), &pending, &snapshot].concat()
}

/// A poll with a summary and an order to move slots, and a report about a node that is down.
fn autopilot_message() -> Vec<u8> {
    let standing = [&[1][..], &PEER.0, &[1, 1, 0, 0, 7, 0]].concat();
    let summary = [1, 5, 1, b'x', 0, 2, 1, 0, 0];
    let order = [&[1, 2, 0, 4][..], &PEER.0, &[1, 0, 5, 9]].concat();
    let report = [1, 1, 1, 1, 1, 2, 0, 0, 0, 0, 3, 2, 9, 0, 1, 1, 1, 0, 1, 0, 0, 0, 0, 0, 0, 1];
    let trouble = [&[3; 40][..], &[1, 9, 1, 9, 0]].concat();
    [&standing[..], &[1], &PEER.0, &[1], &summary, &order, &report, &trouble].concat()
}

fn ping(announcement: &[u8], message: &[u8], autopilot: Vec<u8>) -> Event {
    let header = Header {
        sender: PEER,
        current_epoch: Epoch(1),
        config_epoch: Epoch(0),
        offset: Offset(0),
        slots: SlotSet::EMPTY,
        primary: None,
        ip: None,
        port: 7002,
        secondary_port: 0,
        bus_port: 17_002,
        flags: NodeFlags::PRIMARY,
        cluster_ok: true,
        message_flags: MessageFlags::EXT_DATA
            | MessageFlags::NAMED_VOTERS
            | MessageFlags::AUTOPILOT
            | MessageFlags::SHARED_SETTINGS,
    };
    let extensions = vec![
        Extension::Voters(String::from_utf8_lossy(announcement).into_owned()),
        Extension::Settings(key().encrypt(PEER, ME, message)),
        Extension::Autopilot(autopilot),
    ];
    let body = Body::Ping { kind: PingKind::Ping, gossip: Vec::new(), extensions };
    Event::Packet { link: LINK, bytes: bus::encode(&Packet::Full(Box::new(header), body)) }
}

/// A varied ping, perhaps after a sound one, and then a varied file.
pub fn voters_and_settings(bytes: &[u8]) {
    let mut nodes_conf = format!(
        "{ME} 127.0.0.1:7001@17001 myself,master - 0 0 1 connected 0-16383\n\
         {PEER} 127.0.0.1:7002@17002 master - 0 0 0 connected\n\
         vars currentEpoch 1 lastVoteEpoch 0\n"
    );
    let mut node = start(&nodes_conf);
    let address = SocketAddr::from(([127, 0, 0, 1], 17_001));
    node.handle(at(0), Event::LinkAccepted { link: LINK, peer: address, local: address });
    let announcement = [format!("named 7 host {}", register("switching")).into_bytes()];
    let message = [settings_message()];
    if bytes.len().is_multiple_of(2) {
        node.handle(at(1), ping(&announcement[0], &message[0], autopilot_message()));
        assert_eq!(node.autopilot_status().text, "x.", "the sound poll is understood");
        assert_eq!(node.settings().len(), 1, "the sound message is understood");
    }
    let varied = |valid: &[Vec<u8>]| Vary::new(bytes).input(valid);
    node.handle(
        at(2),
        ping(&varied(&announcement), &varied(&message), varied(&[autopilot_message()])),
    );
    for tick in 1..=3 {
        node.handle(at(tick * 900), Event::Tick);
    }
    let mut file = Vec::new();
    while let Some(batch) = node.poll_batch() {
        nodes_conf = batch.save.map_or(nodes_conf, |save| save.text);
        for effect in batch.then {
            match effect {
                Effect::SaveSettings(SettingsSave::Append(bytes)) => file.extend(bytes),
                Effect::SaveSettings(SettingsSave::Replace(bytes)) => file = bytes,
                _ => {}
            }
        }
    }
    let mut restarted = start(&nodes_conf);
    if !file.is_empty() {
        restarted.load_settings(&file).expect("the node has written it");
        assert_eq!(restarted.settings(), node.settings());
        let _ = start(&nodes_conf).load_settings(&varied(&[file]));
    }
}
