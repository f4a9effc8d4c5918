//! CLUSTER subcommands: replies, error texts and effects.

use crate::common::{Node, config, header, id, sent, three_shards};
use tessera_cluster::bus::{Body, Extension, Header, MessageFlags, Packet, PingKind};
use tessera_cluster::{ClusterConfig, Effect, Event, LinkId, PrimaryLink};
use tessera_resp::Value;
use tessera_slot::{Millis, Slot, SlotRange, SlotSet, SlotState};

fn text(value: Value) -> String {
    match value {
        Value::Verbatim(_, text) | Value::Simple(text) => text,
        Value::Bulk(bytes) => String::from_utf8(bytes).unwrap(),
        other => panic!("not a text: {other:?}"),
    }
}

fn range(start: u16, end: u16) -> SlotRange {
    SlotRange { start: Slot::from_low_bits(start), end: Slot::from_low_bits(end) }
}

fn slot_changes(node: &mut Node) -> Vec<(SlotRange, SlotState)> {
    let effects = node.effects().into_iter();
    effects
        .filter_map(|effect| if let Effect::SetSlots(list) = effect { Some(list) } else { None })
        .flatten()
        .collect()
}

#[test]
fn errors_are_those_of_redis() {
    let stranger = id(9);
    let (me, other, replica) = (id(1), id(2), id(4));
    let table = [
        ("nonsense", "ERR unknown subcommand 'nonsense'. Try CLUSTER HELP.".to_owned()),
        ("info x", "ERR wrong number of arguments for 'cluster|info' command".to_owned()),
        ("meet 127.0.0.1 x", "ERR Invalid base port specified: x".to_owned()),
        ("meet 127.0.0.1 1 x", "ERR Invalid bus port specified: x".to_owned()),
        ("meet nowhere 7000", "ERR Invalid node address specified: nowhere:7000".to_owned()),
        ("meet 127.0.0.1 70000", "ERR Invalid node address specified: 127.0.0.1:70000".to_owned()),
        ("addslots 1", "ERR Slot 1 is already busy".to_owned()),
        ("addslots 16384", "ERR Invalid or out of range slot".to_owned()),
        ("addslots -1", "ERR Invalid or out of range slot".to_owned()),
        ("delslots 1 1", "ERR Slot 1 specified multiple times".to_owned()),
        ("addslotsrange 5 1", "ERR start slot number 5 is greater than end slot number 1".to_owned()),
        ("addslotsrange 1 2 3", "ERR wrong number of arguments for 'cluster|addslotsrange' command".to_owned()),
        ("setslot 6000 migrating X", "ERR I'm not the owner of hash slot 6000".to_owned()),
        ("setslot 1 importing X", "ERR I'm already the owner of hash slot 1".to_owned()),
        ("setslot 1 migrating X", "ERR I don't know about node X".to_owned()),
        ("setslot 1 node X", "ERR Unknown node X".to_owned()),
        ("setslot 1 nonsense", "ERR Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP".to_owned()),
        ("failover", "ERR You should send CLUSTER FAILOVER to a replica".to_owned()),
        ("failover now", "ERR syntax error".to_owned()),
        ("reset now", "ERR syntax error".to_owned()),
        ("set-config-epoch x", "ERR value is not an integer or out of range".to_owned()),
        ("set-config-epoch 9", "ERR The user can assign a config epoch only when the node does not know any other node.".to_owned()),
    ];
    let mut node = Node::from_conf(&three_shards(1));
    for (line, error) in table {
        assert_eq!(node.error(line), error, "{line}");
    }
    for (line, error) in [
        (format!("forget {stranger}"), format!("ERR Unknown node {stranger}")),
        (format!("forget {me}"), "ERR I tried hard but I can't forget myself...".to_owned()),
        (format!("replicate {me}"), "ERR Can't replicate myself".to_owned()),
        (
            format!("replicate {replica}"),
            "ERR I can only replicate a master, not a replica.".to_owned(),
        ),
        (
            format!("replicate {other}"),
            "ERR To set a master the node must be empty and without assigned slots.".to_owned(),
        ),
        (format!("replicas {replica}"), "ERR The specified node is not a master".to_owned()),
        (format!("setslot 1 migrating {replica}"), "ERR Target node is not a master".to_owned()),
    ] {
        assert_eq!(node.error(&line), error, "{line}");
    }
    node.keys = 3;
    assert_eq!(
        node.error("reset"),
        "ERR CLUSTER RESET can't be called with master nodes containing keys"
    );
    assert_eq!(node.error("flushslots"), "ERR DB must be empty to perform CLUSTER FLUSHSLOTS.");
    assert_eq!(
        node.error(&format!("setslot 1 node {other}")),
        "ERR Can't assign hashslot 1 to a different node while I still hold keys for this hash slot."
    );
}

#[test]
fn errors_of_a_replica() {
    let mut node = Node::from_conf(&three_shards(4));
    let primary = id(1);
    assert_eq!(node.error("setslot 1 stable"), "ERR Please use SETSLOT only with masters.");
    assert_eq!(node.error(&format!("forget {primary}")), "ERR Can't forget my master!");
    assert_eq!(
        node.error("failover"),
        "ERR Master is down or failed, please use CLUSTER FAILOVER FORCE"
    );
}

#[test]
fn a_start_tells_the_driver_its_slots() {
    let mut node = Node::fresh();
    assert_eq!(node.command("addslotsrange 0 5460"), Value::ok());
    assert_eq!(slot_changes(&mut node), [(range(0, 5460), SlotState::Served)]);
    assert_eq!(node.command("delslots 7"), Value::ok());
    assert_eq!(slot_changes(&mut node), [(range(7, 7), SlotState::Remote { owner: None })]);
}

#[test]
fn a_new_node_serves_at_once_and_a_restarted_primary_after_two_seconds() {
    let mut node = Node::fresh();
    node.command("addslotsrange 0 16383");
    assert!(text(node.command("info")).starts_with("cluster_state:ok"));
    let save = node.batches().into_iter().filter_map(|batch| batch.save).next_back().unwrap();
    let mut restarted = Node::from_conf(&save.text);
    restarted.pass(1900);
    assert!(text(restarted.command("info")).starts_with("cluster_state:fail"));
    restarted.pass(200);
    assert!(text(restarted.command("info")).starts_with("cluster_state:ok"));
}

#[test]
fn a_slot_moves_out_and_in() {
    let (me, other) = (id(1), id(2));
    let mut node = Node::from_conf(&three_shards(1));
    node.command(&format!("setslot 5 migrating {other}"));
    assert_eq!(slot_changes(&mut node), [(range(5, 5), SlotState::Migrating { to: other })]);
    node.command("setslot 5 stable");
    assert_eq!(slot_changes(&mut node), [(range(5, 5), SlotState::Served)]);
    node.command(&format!("setslot 6000 importing {other}"));
    assert_eq!(
        slot_changes(&mut node),
        [(range(6000, 6000), SlotState::Importing { from: other })]
    );
    let nodes = text(node.command("nodes"));
    assert!(nodes.contains(&format!("0-5460 [6000-<-{other}]")), "{nodes}");
    let take = format!("setslot 6000 node {me}");
    assert!(node.error(&take).starts_with("ERR This node has not caught up"));
    let links = node.connect_all();
    for wait in [2000, 100] {
        for (link, addr) in &links {
            let pong = Body::Ping { kind: PingKind::Pong, gossip: vec![], extensions: vec![] };
            node.receive(*link, header((addr.port() - 17_000) as u8), pong);
        }
        node.pass(wait);
    }
    let before = node.cluster.claims().config_epoch;
    assert_eq!(node.command(&take), Value::ok());
    assert_eq!(slot_changes(&mut node), [(range(6000, 6000), SlotState::Served)]);
    assert!(node.cluster.claims().config_epoch > before, "the new owner must win");
}

#[test]
fn nodes_info_and_slots_have_their_shape() {
    let mut node = Node::from_conf(&three_shards(1));
    let nodes = text(node.command("nodes"));
    let first = format!("{} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460", id(1));
    assert_eq!(nodes.lines().next(), Some(first.as_str()));
    let info = text(node.command("info"));
    for line in [
        "cluster_state:fail",
        "cluster_slots_assigned:16384",
        "cluster_known_nodes:4",
        "cluster_size:3",
        "cluster_current_epoch:4",
        "cluster_my_epoch:1",
    ] {
        assert!(info.contains(&format!("{line}\r\n")), "{info}");
    }
    let Value::Array(slots) = node.command("slots") else { panic!("not an array") };
    assert_eq!(slots.len(), 3);
    let Value::Array(first) = &slots[0] else { panic!("not an array") };
    assert_eq!(first[..2], [Value::Integer(0), Value::Integer(5460)]);
    let owner = Value::Array(vec![
        Value::bulk("127.0.0.1"),
        Value::Integer(7000),
        Value::bulk(id(1).to_hex()),
        Value::Map(vec![]),
    ]);
    assert_eq!(first[2], owner);
    let Value::Array(shards) = node.command("shards") else { panic!("not an array") };
    assert_eq!(shards.len(), 3);
}

#[test]
fn a_replica_is_told_whom_to_follow_and_a_reset_ends_it() {
    let mut node = Node::fresh();
    let host = "127.0.0.1".parse().unwrap();
    let mut replica = Node::from_conf(&three_shards(4));
    assert_eq!(replica.command("reset hard"), Value::ok());
    let effects = replica.effects();
    assert!(effects.contains(&Effect::Promote) && effects.contains(&Effect::DropAllKeys));
    assert_ne!(replica.cluster.id(), id(4));
    assert_eq!(text(node.command("bumpepoch")), "BUMPED 1");
    assert_eq!(text(node.command("bumpepoch")), "STILL 1");
    let text_of_file = three_shards(4);
    let mut cluster = tessera_cluster::Cluster::new(
        crate::common::config(),
        Some(&text_of_file),
        crate::common::at(0),
        1,
    )
    .unwrap();
    let follow =
        Effect::Follow { primary: id(1), host: Some(host), port: 7001, from_elsewhere: false };
    let batch = cluster.poll_batch().unwrap();
    assert!(batch.then.contains(&follow), "{:?}", batch.then);
}

#[test]
fn a_node_that_changes_its_shard_has_no_data_of_the_new_one() {
    let mut replica = Node::from_conf(&three_shards(4));
    let announced = |effects: Vec<Effect>| {
        effects.into_iter().find_map(|effect| match effect {
            Effect::Follow { primary, from_elsewhere, .. } => Some((primary, from_elsewhere)),
            _ => None,
        })
    };
    assert_eq!(replica.command(&format!("replicate {}", id(2))), Value::ok());
    assert_eq!(announced(replica.effects()), Some((id(2), true)));
    // Back before it was in sync there.
    assert_eq!(replica.command(&format!("replicate {}", id(1))), Value::ok());
    assert_eq!(announced(replica.effects()), Some((id(1), false)));
    replica.handle(Event::PrimaryLink(PrimaryLink::Up { heard: Millis(0) }));
    assert_eq!(replica.command(&format!("replicate {}", id(3))), Value::ok());
    assert_eq!(announced(replica.effects()), Some((id(3), true)));
}

#[test]
fn meeting_oneself_leaves_no_trace() {
    let mut node = Node::fresh();
    assert_eq!(node.command("meet 127.0.0.1 7000"), Value::ok());
    assert!(matches!(node.effects().as_slice(), [.., Effect::OpenLink { .. }]));
    assert!(text(node.command("nodes")).contains("handshake"));
    node.pass(2500);
    assert_eq!(text(node.command("nodes")).lines().count(), 1, "handshakes end");
    node.handle(Event::Tick);
}

#[test]
fn a_repeated_meet_outlasts_the_handshake_of_the_first() {
    let timeout = config().node_timeout;
    for (pause, is_renewed) in [(timeout / 4, false), (timeout - 100, true)] {
        let mut node = Node::fresh();
        let handshakes = |node: &mut Node| text(node.command("nodes")).matches("handshake").count();
        node.command("meet 10.0.0.9 7000");
        node.pass(pause);
        node.command("meet 10.0.0.9 7000");
        assert_eq!(handshakes(&mut node), 1);
        node.pass(timeout - pause + 300);
        assert_eq!(handshakes(&mut node), usize::from(is_renewed), "after {pause} ms");
    }
}

/// The slots that the node claims in the pongs of these effects, by link.
fn announced_claims(effects: &[Effect]) -> Vec<(LinkId, SlotSet)> {
    let pongs = sent(effects).into_iter().filter_map(|(link, packet)| match packet {
        Packet::Full(header, Body::Ping { kind: PingKind::Pong, .. }) => Some((link, header.slots)),
        _ => None,
    });
    pongs.collect()
}

#[test]
fn slots_changed_by_command_are_announced_to_all_at_once() {
    let other = id(2);
    for (line, numbers) in [
        ("delslots 7".to_owned(), 7..=7),
        ("delslotsrange 10 20".to_owned(), 10..=20),
        (format!("setslot 30 node {other}"), 30..=30),
        ("flushslots".to_owned(), 0..=5460),
    ] {
        let mut node = Node::from_conf(&three_shards(1));
        let links: Vec<LinkId> = node.connect_all().into_iter().map(|(link, _)| link).collect();
        assert_eq!(links.len(), 3);
        node.effects();
        assert_eq!(node.command(&line), Value::ok());
        let announced = announced_claims(&node.effects());
        let gone = |slots: &SlotSet| {
            numbers.clone().all(|number| !slots.contains(Slot::from_low_bits(number)))
        };
        assert_eq!(announced.iter().map(|(link, _)| *link).collect::<Vec<_>>(), links, "{line}");
        assert!(announced.iter().all(|(_, slots)| gone(slots)), "{line}");
    }
}

#[test]
fn many_changes_by_command_are_announced_once_in_a_tick() {
    let mut node = Node::from_conf(&three_shards(1));
    node.connect_all();
    node.effects();
    assert_eq!(node.command("delslots 1"), Value::ok());
    assert_eq!(announced_claims(&node.effects()).len(), 3);

    // If more of them follow before the tick, the others learn of all at once, at the tick.
    for line in ["delslots 2", "delslots 3", "addslots 1", "addslots 2"] {
        assert_eq!(node.command(line), Value::ok());
        assert_eq!(announced_claims(&node.effects()), [], "{line}");
    }
    node.pass(100);
    let announced = announced_claims(&node.effects());
    assert_eq!(announced.len(), 3);
    for (_, slots) in announced {
        let [one, two, three] = [1, 2, 3].map(|number| slots.contains(Slot::from_low_bits(number)));
        assert!(one && two && !three);
    }
}

/// The names of the nodes of each shard.
fn shards_of(node: &mut Node) -> Vec<Vec<String>> {
    let Value::Array(shards) = node.command("shards") else { panic!("not an array") };
    let field = |map: &Value, name: &str| {
        let Value::Map(fields) = map else { panic!("not a map: {map:?}") };
        let found = fields.iter().find(|(key, _)| *key == Value::bulk(name));
        found.map(|(_, value)| value.clone()).expect("the field is there")
    };
    let names = |shard: &Value| {
        let Value::Array(nodes) = field(shard, "nodes") else { panic!("not an array") };
        nodes.iter().map(|node| text(field(node, "id"))).collect()
    };
    shards.iter().map(names).collect()
}

#[test]
fn a_replica_is_in_its_primarys_shard_before_it_has_said_so() {
    // Given: a node that has just become a replica of another one, and has announced its role but
    // not its shard.
    let conf = three_shards(1).replace(
        &format!("shard-id={} slave {}", id(0xA1), id(1)),
        &format!("shard-id={} master -", id(0xA4)),
    );
    let mut node = Node::from_conf(&conf);
    assert_eq!(shards_of(&mut node).len(), 4, "it has been an empty primary");
    node.connect_all();
    let link = node.accept();
    let replica = Header {
        primary: Some(id(2)),
        slots: SlotSet::EMPTY,
        message_flags: MessageFlags::EXT_DATA,
        ..header(4)
    };
    let extensions = vec![Extension::ShardId(id(0xA4))];
    let body = Body::Ping { kind: PingKind::Ping, gossip: Vec::new(), extensions };
    node.receive(link, replica, body);

    // Then it is shown with its primary all the same.
    let mut shards = shards_of(&mut node);
    shards.sort();
    let name = |byte| id(byte).to_string();
    assert_eq!(shards, [vec![name(1)], vec![name(2), name(4)], vec![name(3)]]);
}

#[test]
fn a_forgotten_node_is_banned_for_as_long_as_is_configured() {
    for ttl in [1000, 3000] {
        let mut node = Node::from_conf(&three_shards(1));
        let config = ClusterConfig { blacklist_ttl: ttl, ..config() };
        node.handle(Event::ConfigChanged(Box::new(config)));
        let forget = format!("forget {}", id(2));
        assert_eq!(node.command(&forget), Value::ok());
        node.pass(ttl - 100);
        assert_eq!(node.command(&forget), Value::ok(), "it is still banned");
        node.pass(200);
        assert_eq!(node.error(&forget), format!("ERR Unknown node {}", id(2)));
    }
}

#[test]
fn a_test_can_switch_random_pings_off() {
    for is_on in [true, false] {
        let mut node = Node::from_conf(&three_shards(1));
        node.handle(Event::ConfigChanged(Box::new(ClusterConfig {
            node_timeout: 60_000,
            ..config()
        })));
        node.handle(Event::RandomPings(is_on));
        for (link, address) in node.connect_all() {
            let pong = Body::Ping { kind: PingKind::Pong, gossip: vec![], extensions: vec![] };
            node.receive(link, header((address.port() - 17_000) as u8), pong);
        }
        node.pass(100);
        node.effects();
        node.pass(1500);
        assert_eq!(!sent(&node.effects()).is_empty(), is_on);
    }
}

#[test]
fn a_manual_failover_is_given_up_after_as_long_as_is_configured() {
    for timeout in [1000, 3000] {
        let mut node = Node::from_conf(&three_shards(4));
        let config = ClusterConfig { manual_failover_timeout: timeout, ..config() };
        node.handle(Event::ConfigChanged(Box::new(config)));
        assert_eq!(node.command("failover force"), Value::ok());
        let gives_up = |node: &mut Node| {
            node.effects().iter().any(|effect| {
                matches!(effect, Effect::Log { text, .. } if text == "Manual failover timed out.")
            })
        };
        node.pass(timeout);
        assert!(!gives_up(&mut node), "{timeout}");
        node.pass(200);
        assert!(gives_up(&mut node), "{timeout}");
    }
}

#[test]
fn the_name_for_people_is_sent_to_other_nodes() {
    let mut node = Node::from_conf(&three_shards(1));
    let config = ClusterConfig { announce_human_nodename: "first".to_owned(), ..config() };
    node.handle(Event::ConfigChanged(Box::new(config)));
    node.connect_all();
    let link = node.accept();
    // A peer that understands it.
    let peer = Header { message_flags: MessageFlags::EXT_DATA, ..header(2) };
    let (kind, gossip, extensions) = (PingKind::Ping, Vec::new(), Vec::new());
    node.receive(link, peer, Body::Ping { kind, gossip, extensions });

    let packets = sent(&node.effects());
    let announced = Extension::HumanNodename("first".to_owned());
    let announces = |packet: &Packet| match packet {
        Packet::Full(_, Body::Ping { extensions, .. }) => extensions.contains(&announced),
        _ => false,
    };
    let to_peer = packets.iter().filter(|(to, _)| *to == link);
    assert!(to_peer.clone().any(|(_, packet)| announces(packet)), "{packets:?}");
}

#[test]
fn a_replica_may_ask_for_the_role_before_it_has_told_of_its_own() {
    // Given: node 1 knows node 4 as a primary without slots.
    let mut node = Node::from_conf(&three_shards(1));
    let link = node.accept();
    let alone = Header {
        primary: None,
        slots: SlotSet::EMPTY,
        flags: tessera_cluster::bus::NodeFlags::PRIMARY,
        ..header(4)
    };
    let ping = Body::Ping { kind: PingKind::Ping, gossip: vec![], extensions: vec![] };
    node.receive(link, alone, ping);
    node.effects();

    // When that one follows node 1, and its first word is that it wants to take over.
    node.receive(link, header(4), Body::MfStart);

    // Then node 1 pauses its writes for it.
    let pauses = |effect: &Effect| matches!(effect, Effect::PauseWrites { .. });
    assert!(node.effects().iter().any(pauses));
}

#[test]
fn a_repeated_request_for_a_failover_keeps_writes_paused() {
    let mut node = Node::from_conf(&three_shards(1));
    let link = node.accept();
    node.receive(link, header(4), Body::MfStart);
    node.receive(link, header(4), Body::MfStart);
    let is_switch =
        |effect: &Effect| matches!(effect, Effect::PauseWrites { .. } | Effect::ResumeWrites);
    let last = node.effects().into_iter().rfind(is_switch);
    assert!(matches!(last, Some(Effect::PauseWrites { .. })), "{last:?}");
}

#[test]
fn redirections_name_an_owners_new_address_without_waiting_for_a_tick() {
    let mut node = Node::from_conf(&three_shards(1));
    let link = node.accept();
    let (kind, gossip) = (PingKind::Ping, Vec::new());
    let extensions = vec![Extension::ClientPort(6400)];
    let peer = Header { message_flags: MessageFlags::EXT_DATA, ..header(2) };
    node.receive(link, peer, Body::Ping { kind, gossip, extensions });

    let view = node.cluster.routing_view().expect("it has started");
    let moved = view.moved(Slot::from_low_bits(6000), Default::default());
    assert_eq!(moved.as_deref(), Some("MOVED 6000 127.0.0.1:6400"));
}

#[test]
fn open_slots_are_listed_in_the_order_of_their_numbers() {
    let mut node = Node::from_conf(&three_shards(2));
    for line in [format!("6000 migrating {}", id(3)), format!("7 importing {}", id(1))] {
        assert_eq!(node.command(&format!("setslot {line}")), Value::ok());
    }
    let nodes = text(node.command("nodes"));
    assert!(nodes.contains(&format!(" [7-<-{}] [6000->-{}]", id(1), id(3))), "{nodes}");
}

#[test]
fn a_takeover_in_the_replication_stream_is_passed_over() {
    let mut node = Node::from_conf(&three_shards(4));
    node.replicated("failover takeover");
    assert!(!node.cluster.claims().is_primary);
    node.command("failover takeover");
    assert!(node.cluster.claims().is_primary);
}

#[test]
fn a_replica_spares_the_keys_of_an_import_whose_end_alone_it_hears() {
    for (keys, retained) in [(0, ""), (3, "6000")] {
        let mut node = Node::from_conf(&three_shards(4));
        node.keys = keys;
        node.replicated("setslot 6000 stable");
        assert_eq!(node.cluster.retained_field(), retained);
    }
}

#[test]
fn a_replica_opens_a_slot_for_a_target_whose_promotion_it_has_missed() {
    let target = format!("{} 127.0.0.1:7005@17005 slave - 0 0 5 connected\n", id(5));
    let mut node = Node::from_conf(&(target + &three_shards(4)));
    assert_eq!(node.replicated(&format!("setslot 7 migrating {}", id(5))), Value::ok());
    assert!(node.cluster.open_slots().contains(&id(5).to_string()));
}

#[test]
fn a_promoted_replica_still_takes_the_orders_that_were_on_their_way() {
    let mut node = Node::from_conf(&three_shards(4));
    assert_eq!(node.command("failover takeover"), Value::ok());
    // The node that the orders name has become a replica in this node's view.
    let link = node.accept();
    let ping = Body::Ping { kind: PingKind::Ping, gossip: Vec::new(), extensions: Vec::new() };
    let message_flags = MessageFlags::SLOT_VERSIONS;
    node.receive(link, Header { primary: Some(id(3)), message_flags, ..header(2) }, ping);

    for order in ["6000 importing", "5 migrating", "6 node"] {
        assert_eq!(node.replicated(&format!("setslot {order} {}", id(2))), Value::ok());
    }
    assert_eq!(node.cluster.open_slots(), format!("6000<{0},5>{0},", id(2)));
    assert!(node.cluster.claims().slots.contains(Slot::from_low_bits(6)));
}

#[test]
fn a_replica_takes_an_assignment_to_a_node_whose_shard_has_failed_over_since() {
    let replica = |byte, of: &str, shard| {
        let address = format!("127.0.0.1:700{byte}@1700{byte},,shard-id={}", id(shard));
        format!("{} {address} slave {of} 0 0 2 connected\n", id(byte))
    };
    let conf = [
        three_shards(4),
        replica(5, &id(2).to_string(), 0xA2),
        replica(6, &id(5).to_string(), 0xA2),
        replica(7, "-", 0xA7),
    ];
    let mut node = Node::from_conf(&conf.concat());

    for named in [6, 7] {
        assert_eq!(node.replicated(&format!("setslot {named} node {}", id(named))), Value::ok());
    }
    let nodes = text(node.command("nodes"));
    assert!(nodes.contains(" 6 5461-10922") && nodes.contains(" 0-5 7-5460"), "{nodes}");
}
