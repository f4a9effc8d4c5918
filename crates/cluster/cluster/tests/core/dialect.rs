//! A node counts as Redis or Valkey only when its own header has shown that.

use crate::common::{Node, TESSERA, header, id};
use tessera_cluster::Event;
use tessera_cluster::bus::{Body, Extension, MessageFlags, PingKind};
use tessera_resp::Value;
use tessera_slot::Offset;

#[test]
fn replicate_right_after_meet_keeps_the_in_sync_set() {
    for (flags, set) in [(TESSERA, vec![id(1)]), (MessageFlags::default(), vec![])] {
        // Given a new node that has only the reply to its MEET from node 1.
        let mut node = Node::fresh();
        node.handle(Event::Loaded { offset: Offset(0) });
        node.command("MEET 127.0.0.1 7001");
        let (link, _) = node.connect_all()[0];
        let pong = |extension| Body::Ping {
            kind: PingKind::Pong,
            gossip: vec![],
            extensions: vec![extension],
        };
        let mut first = header(1);
        first.message_flags = flags | MessageFlags::EXT_DATA;
        node.receive(link, first, pong(Extension::ShardId(id(0xA1))));

        // When it replicates that node, and hears the shard's record from another.
        assert_eq!(node.command(&format!("REPLICATE {}", id(1))), Value::ok());
        node.command("MEET 127.0.0.1 7002");
        let (link, _) = node.connect_all()[0];
        let register = format!("{0}/1/{1}/1/{1}/1/{1}.7/{2}/", id(0xA1), id(1), id(2));
        let mut second = header(2);
        second.message_flags = TESSERA | MessageFlags::EXT_DATA;
        for _ in 0..2 {
            node.receive(link, second.clone(), pong(Extension::InSync(register.clone())));
        }
        node.pass(200);

        // Then the record is void only under a primary without durable writes.
        assert_eq!(node.cluster.sync_status().set, set, "{flags:?}");
    }
}
