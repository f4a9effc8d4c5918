//! The messages of handovers, which travel in ping extensions.
//!
//! ```text
//! entries DIGEST TABLE      request SLOT VERSION      refusal SLOT
//! ```
//!
//! Every ping has the digest of the sender's entries. A node that last showed another digest also
//! gets the entries of the sender's shard. If the two still differ, they exchange all entries.
//! While many slots move in a large cluster, digests always differ, so that exchange is paced.

use crate::Unreadable;
use crate::bus::{Extension, Header, MessageFlags, PingKind};
use crate::core::Cluster;
use crate::node::{Node, ShardId};
use crate::ownership::table::SlotTable;
use crate::slot_sets::union;
use std::borrow::Cow;
use tessera_slot::{NodeId, Slot};

pub(super) enum Message {
    /// The digest of the sender's committed entries, and some of them.
    Entries(u64, SlotTable),
    /// The sender asks for the release of a slot, which has this version.
    Request(Slot, u64),
    /// The sender keeps the slot.
    Refusal(Slot),
}

impl Message {
    fn to_extension(&self) -> Extension {
        Extension::Handover(match self {
            Message::Entries(digest, table) => format!("entries {digest} {}", table.to_text()),
            Message::Request(slot, version) => format!("request {slot} {version}"),
            Message::Refusal(slot) => format!("refusal {slot}"),
        })
    }

    fn parse(text: &str) -> Option<Message> {
        let slot = |text: &str| Slot::new(text.parse().ok()?);
        Some(match text.splitn(3, ' ').collect::<Vec<_>>()[..] {
            ["entries", digest, table] => {
                Message::Entries(digest.parse().ok()?, SlotTable::parse(table)?)
            }
            ["request", number, version] => Message::Request(slot(number)?, version.parse().ok()?),
            ["refusal", number] => Message::Refusal(slot(number)?),
            _ => return None,
        })
    }
}

impl Cluster {
    /// The entries for a ping to this node.
    pub(crate) fn entries_for(&mut self, receiver: NodeId) -> Option<Extension> {
        let receiver = self.nodes.get(receiver)?;
        if self.entries().is_empty() || !receiver.has_slot_versions() {
            return None;
        }
        let digest = self.open.versions.digest();
        let table = if receiver.reported.entries_digest == digest {
            SlotTable::default()
        } else if receiver.reported.entries_differ && self.may_send_all_entries() {
            self.handovers.sent_all_at = self.context.now();
            self.entries().clone()
        } else {
            let written = self.in_sync.slots_of(self.nodes.me().shard);
            let written = written.map(|table| table.slots(|_| true)).unwrap_or_default();
            self.entries().map(&union(&self.held_slots(), &written), |entry| entry)
        };
        Some(Message::Entries(digest, table).to_extension())
    }

    fn may_send_all_entries(&self) -> bool {
        let pause = 10 * self.nodes.pace();
        !self.nodes.is_large() || self.context.now().since(self.handovers.sent_all_at) >= pause
    }

    pub(super) fn send_message(&mut self, receiver: NodeId, message: &Message) {
        let is_understood = self.nodes.get(receiver).is_some_and(Node::has_slot_versions);
        if is_understood && let Some(link) = self.link_to(receiver) {
            let mut extensions = self.extensions_for(link);
            extensions.push(message.to_extension());
            self.send_ping_of(link, PingKind::Ping, MessageFlags::default(), extensions);
        }
    }

    /// Takes the messages of a known node's ping, before that is answered.
    pub(crate) fn take_messages(
        &mut self,
        sender: NodeId,
        kind: PingKind,
        extensions: &[Extension],
    ) {
        if !self.nodes.get(sender).is_some_and(Node::has_slot_versions) {
            self.leave_to_epochs_if_mixed();
            return;
        }
        let mut theirs = 0;
        let texts = extensions.iter().filter_map(|extension| match extension {
            Extension::Handover(text) => Some(text),
            _ => None,
        });
        for text in texts.take(2) {
            let Some(message) = Message::parse(text) else {
                self.context.log_unreadable("handover", sender, Unreadable::Malformed);
                continue;
            };
            match message {
                Message::Entries(digest, table) => {
                    theirs = digest;
                    self.take_entries_of_peer(&table);
                }
                Message::Request(slot, version) => self.take_request(sender, slot, version),
                Message::Refusal(slot) => self.take_refusal(slot),
            }
        }
        let differ = theirs != self.open.versions.digest();
        let Some(node) = self.nodes.get_mut(sender) else { return };
        node.reported.entries_digest = theirs;
        let differed = std::mem::replace(&mut node.reported.entries_differ, differ);
        if differ && !differed && kind == PingKind::Pong && self.may_send_all_entries() {
            self.ping(sender);
        }
    }

    /// A header whose claim is corrected by the entries. `shard`: the shard that the sender is
    /// surely in.
    pub(crate) fn corrected<'h>(
        &mut self,
        header: &'h Header,
        shard: Option<ShardId>,
    ) -> Cow<'h, Header> {
        if !self.has_entries() {
            return Cow::Borrowed(header);
        }
        if let Some(shard) = shard
            && self.nodes.set_shard(header.sender, shard)
        {
            self.ownership().place();
            self.context.changed();
        }
        let slots = self.ownership().corrected_claim(header.sender, &header.slots, shard.is_some());
        Cow::Owned(Header { slots, ..header.clone() })
    }
}
