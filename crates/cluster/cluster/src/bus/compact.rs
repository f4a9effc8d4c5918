//! Compact packets, which Tessera nodes send each other in place of the most frequent full ones.
//!
//! The two ends of a link remember what the sender has said of itself, and a packet repeats that
//! only when it has changed. The receiver rebuilds the full header, so the rules of the protocol
//! are the same for both kinds of packets. A new link begins with nothing remembered.
//! docs/internals/protocols.md has the layout.

use super::decode::{DecodeError, Reader};
use super::layout::{self, LIGHT_HEADER_LEN, SLOTS_LEN};
use super::{Extension, Gossip, Header, MessageFlags, MessageType, NodeFlags, PingKind};
use crate::slot_sets;
use std::net::IpAddr;
use tessera_slot::{Epoch, NodeId, Offset, SLOT_COUNT, SlotSet};

/// The number of buckets that the nodes are hashed into.
pub const BUCKETS: usize = 64;
/// A hash of the nodes in each bucket.
pub type BucketHashes = [u32; BUCKETS];

/// With so many ranges of slots, and more, their bitmap is shorter.
const BITMAP_FROM: usize = SLOTS_LEN / 4;
/// The longest section that is remembered, in bytes. It is read again for each packet.
const REMEMBERED_MAX: usize = 4096;
/// The most entries of a list, as in a full packet.
const ENTRIES_MAX: usize = u16::MAX as usize;

bitflags::bitflags! {
    /// The contents of a packet. They stand where a full packet has the port.
    #[derive(Clone, Copy, PartialEq, Eq, Debug)]
    struct Parts: u16 {
        const DESCRIPTION = 1;
        const EXTENSIONS = 1 << 1;
        const BUCKETS = 1 << 2;
        /// The cluster is `ok` to the sender.
        const CLUSTER_OK = 1 << 3;
    }
}

/// A PING, PONG or MEET.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Heartbeat {
    /// One of the three kinds.
    pub kind: PingKind,
    /// A hash of the nodes that the sender knows, and of their health.
    pub digest: u64,
    /// The same for each bucket, if the sender wants to hear of those that differ.
    pub buckets: Option<Box<BucketHashes>>,
    /// The gossip section. Its times only say whether they are 0.
    pub gossip: Vec<Gossip>,
    /// All extensions, whether they travel or are remembered.
    pub extensions: Vec<Extension>,
}

/// The part of a compact packet beside its header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Message {
    /// PING, PONG, MEET.
    Heartbeat(Heartbeat),
    /// FAIL, of any number of nodes.
    Fail(Vec<NodeId>),
    /// FAILOVER_AUTH_REQUEST.
    AuthRequest,
}

impl Message {
    /// The type that it has on the wire and in CLUSTER INFO.
    pub(crate) fn message_type(&self) -> MessageType {
        match self {
            Message::Heartbeat(Heartbeat { kind: PingKind::Ping, .. }) => MessageType::Ping,
            Message::Heartbeat(Heartbeat { kind: PingKind::Pong, .. }) => MessageType::Pong,
            Message::Heartbeat(Heartbeat { kind: PingKind::Meet, .. }) => MessageType::Meet,
            Message::Fail(_) => MessageType::Fail,
            Message::AuthRequest => MessageType::AuthRequest,
        }
    }
}

/// Whether a packet, as the framer cuts it, is a compact one.
pub fn is_compact(bytes: &[u8]) -> bool {
    bytes.get(layout::VER..layout::VER + 2) == Some(&layout::COMPACT_VERSION.to_be_bytes())
}

/// The memory of one direction of a link. The sender and the receiver each have one, and
/// every compact packet must pass both, in order.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Codec {
    description: Box<[u8]>,
    extensions: Box<[u8]>,
}

impl Codec {
    /// Writes the next packet of the link.
    pub fn encode(&mut self, header: &Header, message: &Message) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        out.resize(LIGHT_HEADER_LEN, 0);
        let mut parts = Parts::empty();
        parts.set(Parts::CLUSTER_OK, header.cluster_ok);
        put_number(&mut out, header.current_epoch.0);
        put_number(&mut out, header.offset.0);
        let is_new = put_if_new(&mut out, &mut self.description, describe(header));
        parts.set(Parts::DESCRIPTION, is_new);
        match message {
            Message::Heartbeat(heartbeat) => parts |= self.put_heartbeat(&mut out, heartbeat),
            Message::Fail(nodes) => nodes.iter().for_each(|node| out.extend(node.0)),
            Message::AuthRequest => {}
        }
        let fixed = [
            &layout::SIGNATURE[..],
            &(out.len() as u32).to_be_bytes(),
            &layout::COMPACT_VERSION.to_be_bytes(),
            &parts.bits().to_be_bytes(),
            &(message.message_type() as u16).to_be_bytes(),
            &header.message_flags.bits().to_be_bytes(),
        ];
        out[..LIGHT_HEADER_LEN].copy_from_slice(&fixed.concat());
        out
    }

    fn put_heartbeat(&mut self, out: &mut Vec<u8>, heartbeat: &Heartbeat) -> Parts {
        let mut parts = Parts::empty();
        out.extend(heartbeat.digest.to_be_bytes());
        let mut extensions = Vec::new();
        heartbeat.extensions.iter().for_each(|extension| extension.write(&mut extensions));
        parts.set(Parts::EXTENSIONS, put_if_new(out, &mut self.extensions, extensions));
        if let Some(buckets) = &heartbeat.buckets {
            parts |= Parts::BUCKETS;
            out.extend(buckets.iter().flat_map(|hash| hash.to_be_bytes()));
        }
        heartbeat.gossip.iter().for_each(|entry| put_gossip(out, entry));
        parts
    }

    /// Reads the next packet of the link. After an error the link is of no use.
    pub fn decode(&mut self, bytes: &[u8]) -> Result<(Box<Header>, Message), DecodeError> {
        let mut reader = Reader::of_packet(bytes, layout::COMPACT_VERSION)?;
        let parts = Parts::from_bits_truncate(reader.u16()?);
        let kind = reader.u16()?;
        let message_flags = MessageFlags::from_bits_retain(reader.u16()?);
        let (current_epoch, offset) = (Epoch(number(&mut reader)?), Offset(number(&mut reader)?));
        if parts.contains(Parts::DESCRIPTION) {
            self.description = section(&mut reader)?;
        }
        let mut header = described(&self.description)?;
        (header.current_epoch, header.offset) = (current_epoch, offset);
        (header.cluster_ok, header.message_flags) =
            (parts.contains(Parts::CLUSTER_OK), message_flags);
        let message = match MessageType::from_number(kind) {
            Some(MessageType::Ping) => self.heartbeat(reader, parts, PingKind::Ping)?,
            Some(MessageType::Pong) => self.heartbeat(reader, parts, PingKind::Pong)?,
            Some(MessageType::Meet) => self.heartbeat(reader, parts, PingKind::Meet)?,
            Some(MessageType::Fail) => Message::Fail(all(reader, name)?),
            Some(MessageType::AuthRequest) => reader.end().map(|()| Message::AuthRequest)?,
            _ => return Err(DecodeError::Compact(kind)),
        };
        Ok((header, message))
    }

    fn heartbeat(
        &mut self,
        mut reader: Reader<'_>,
        parts: Parts,
        kind: PingKind,
    ) -> Result<Message, DecodeError> {
        let digest = reader.u64()?;
        if parts.contains(Parts::EXTENSIONS) {
            self.extensions = section(&mut reader)?;
        }
        let extensions = all(Reader::new(&self.extensions), Extension::read)?;
        forget_if_long(&mut self.extensions);
        let mut buckets = parts.contains(Parts::BUCKETS).then(|| Box::new([0; BUCKETS]));
        for hash in buckets.iter_mut().flat_map(|buckets| buckets.iter_mut()) {
            *hash = reader.u32()?;
        }
        let gossip = all(reader, gossip)?;
        Ok(Message::Heartbeat(Heartbeat { kind, digest, buckets, gossip, extensions }))
    }
}

/// Reads items up to the end.
fn all<T>(
    mut reader: Reader<'_>,
    item: impl Fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    let mut items = Vec::new();
    while reader.end().is_err() {
        if items.len() == ENTRIES_MAX {
            return Err(DecodeError::Field);
        }
        items.push(item(&mut reader)?);
    }
    Ok(items)
}

/// Writes a section behind its length, unless the receiver remembers it. True if it was written.
fn put_if_new(out: &mut Vec<u8>, remembered: &mut Box<[u8]>, section: Vec<u8>) -> bool {
    let is_new = **remembered != *section;
    if is_new {
        put_number(out, section.len() as u64);
        out.extend(&section);
        *remembered = section.into();
        forget_if_long(remembered);
    }
    is_new
}

fn forget_if_long(remembered: &mut Box<[u8]>) {
    if remembered.len() > REMEMBERED_MAX {
        *remembered = Box::default();
    }
}

fn section(reader: &mut Reader<'_>) -> Result<Box<[u8]>, DecodeError> {
    let length = usize::try_from(number(reader)?).map_err(|_| DecodeError::Short)?;
    Ok(reader.bytes(length)?.into())
}

/// LEB128: seven bits in a byte, the lowest first.
fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn number(reader: &mut Reader<'_>) -> Result<u64, DecodeError> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let [byte] = reader.array()?;
        number |= u64::from(byte & 0x7F) << shift;
        if byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DecodeError::Field)
}

fn name(reader: &mut Reader<'_>) -> Result<NodeId, DecodeError> {
    reader.array().map(NodeId)
}

/// An address behind its length, which is 0 if there is none.
fn put_ip(out: &mut Vec<u8>, ip: Option<IpAddr>) {
    match ip {
        None => out.push(0),
        Some(IpAddr::V4(ip)) => out.extend([4].into_iter().chain(ip.octets())),
        Some(IpAddr::V6(ip)) => out.extend([16].into_iter().chain(ip.octets())),
    }
}

fn ip(reader: &mut Reader<'_>) -> Result<Option<IpAddr>, DecodeError> {
    match reader.array()? {
        [0] => Ok(None),
        [4] => Ok(Some(reader.array::<4>()?.into())),
        [16] => Ok(Some(reader.array::<16>()?.into())),
        _ => Err(DecodeError::Field),
    }
}

fn put_slots(out: &mut Vec<u8>, slots: &SlotSet) {
    let ranges = slot_sets::ranges(slots);
    out.extend((ranges.len() as u16).to_be_bytes());
    if ranges.len() >= BITMAP_FROM {
        return out.extend(slots.to_bitmap());
    }
    let ends = ranges.iter().flat_map(|range| [range.start, range.end]);
    out.extend(ends.flat_map(|slot| (slot.index() as u16).to_be_bytes()));
}

fn slots(reader: &mut Reader<'_>) -> Result<SlotSet, DecodeError> {
    let count = usize::from(reader.u16()?);
    if count >= BITMAP_FROM {
        return reader.slots();
    }
    let (mut bitmap, mut lowest) = ([0; SLOTS_LEN], 0);
    for _ in 0..count {
        let (start, end) = (usize::from(reader.u16()?), usize::from(reader.u16()?));
        if start < lowest || end < start || end >= SLOT_COUNT {
            return Err(DecodeError::Field);
        }
        let (first, last) = (start / 8, end / 8);
        let before = bitmap[first];
        bitmap[first..=last].fill(0xFF);
        bitmap[first] = before | 0xFF << (start % 8);
        bitmap[last] &= 0xFF >> (7 - end % 8);
        lowest = end + 1;
    }
    Ok(SlotSet::from_bitmap(&bitmap))
}

/// The fields of a header that seldom change.
fn describe(header: &Header) -> Vec<u8> {
    let mut out = Vec::with_capacity(96);
    out.extend(header.sender.0);
    put_number(&mut out, header.config_epoch.0);
    put_slots(&mut out, &header.slots);
    put_ip(&mut out, header.ip);
    let fields = [header.port, header.secondary_port, header.bus_port, header.flags.bits()];
    out.extend(fields.into_iter().flat_map(u16::to_be_bytes));
    out.extend(header.primary.iter().flat_map(|primary| primary.0));
    out
}

/// A header with the fields of a description.
fn described(description: &[u8]) -> Result<Box<Header>, DecodeError> {
    let reader = &mut Reader::new(description);
    let header = Box::new(Header {
        sender: name(reader)?,
        config_epoch: Epoch(number(reader)?),
        slots: slots(reader)?,
        ip: ip(reader)?,
        port: reader.u16()?,
        secondary_port: reader.u16()?,
        bus_port: reader.u16()?,
        flags: NodeFlags::from_bits_retain(reader.u16()?),
        primary: reader.end().is_err().then(|| name(reader)).transpose()?,
        current_epoch: Epoch(0),
        offset: Offset(0),
        cluster_ok: false,
        message_flags: MessageFlags::default(),
    });
    reader.end().map(|()| header)
}

fn put_gossip(out: &mut Vec<u8>, entry: &Gossip) {
    out.extend(entry.node.0);
    out.push(u8::from(entry.ping_sent != 0) | u8::from(entry.pong_received != 0) << 1);
    put_ip(out, entry.ip);
    let fields = [entry.port, entry.secondary_port, entry.bus_port, entry.flags.bits()];
    out.extend(fields.into_iter().flat_map(u16::to_be_bytes));
}

fn gossip(reader: &mut Reader<'_>) -> Result<Gossip, DecodeError> {
    let (node, [times]) = (name(reader)?, reader.array()?);
    Ok(Gossip {
        node,
        ping_sent: u32::from(times & 1),
        pong_received: u32::from(times >> 1 & 1),
        ip: ip(reader)?,
        port: reader.u16()?,
        secondary_port: reader.u16()?,
        bus_port: reader.u16()?,
        flags: NodeFlags::from_bits_retain(reader.u16()?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{header, id, three_shards};
    use proptest::prelude::*;
    use tessera_slot::Slot;

    fn ping(extensions: Vec<Extension>) -> Message {
        let (kind, gossip) = (PingKind::Ping, Vec::new());
        Message::Heartbeat(Heartbeat { kind, digest: 7, buckets: None, gossip, extensions })
    }

    #[test]
    fn a_heartbeat_repeats_only_what_has_changed() {
        let (mut sender, mut receiver) = (Codec::default(), Codec::default());
        let mut length = |header: &Header, message: &Message| {
            let bytes = sender.encode(header, message);
            assert!(is_compact(&bytes));
            assert_eq!(receiver.decode(&bytes), Ok((Box::new(header.clone()), message.clone())));
            bytes.len()
        };
        let (mut header, named) =
            (header(&three_shards(1), 1), ping(vec![Extension::ShardId(id(9))]));
        assert!(length(&header, &named) > 100);
        header.offset = Offset(1 << 40);
        assert_eq!(length(&header, &named), 31);
        assert_eq!(length(&header, &Message::Fail(vec![id(2), id(3)])), 63);
        assert_eq!(length(&header, &named), 31);
        header.primary = Some(id(3));
        assert!(length(&header, &named) > 70);
        assert_eq!(length(&header, &ping(Vec::new())), 32, "the extensions are withdrawn");
        let long = ping(vec![Extension::ShardId(id(9)); 100]);
        assert_eq!(length(&header, &long), length(&header, &long), "they are not remembered");
        assert_eq!(length(&header, &ping(Vec::new())), 31);
    }

    #[test]
    fn a_packet_that_builds_on_one_which_never_came_is_refused() {
        let (mut sender, header) = (Codec::default(), header(&three_shards(1), 1));
        sender.encode(&header, &Message::AuthRequest);
        let second = sender.encode(&header, &Message::AuthRequest);
        assert_eq!(Codec::default().decode(&second), Err(DecodeError::Short));
    }

    proptest! {
        #[test]
        fn slots_come_back_as_they_were(
            runs in prop::collection::vec((0u16..16_384, 1u16..20), 0..1500),
        ) {
            let runs = runs.into_iter().flat_map(|(start, length)| start..start + length);
            let set: SlotSet = runs.map(Slot::from_low_bits).collect();
            let mut bytes = Vec::new();
            put_slots(&mut bytes, &set);
            prop_assert!(bytes.len() <= 2 + SLOTS_LEN);
            prop_assert_eq!(slots(&mut Reader::new(&bytes)), Ok(set));
        }
    }
}
