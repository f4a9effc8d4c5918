//! Ping extensions: length, type, two bytes of padding, then data padded to a multiple of eight.

use super::decode::{DecodeError, Reader};
use super::layout::NAME_LEN;
use std::net::{Ipv4Addr, Ipv6Addr};
use tessera_slot::NodeId;

const HOSTNAME: u16 = 0;
const HUMAN_NODENAME: u16 = 1;
const FORGOTTEN_NODE: u16 = 2;
const SHARD_ID: u16 = 3;
const CLIENT_IPV4: u16 = 4;
const CLIENT_IPV6: u16 = 5;
const CLIENT_PORT: u16 = 6;
const CLIENT_TLS_PORT: u16 = 7;
const AVAILABILITY_ZONE: u16 = 8;
/// Tessera's own types begin here, far from those of Redis and Valkey.
const IN_SYNC: u16 = 0x5400;
const HANDOVER: u16 = 0x5401;
const VOTERS: u16 = 0x5402;
const SETTINGS: u16 = 0x5403;
const AUTOPILOT: u16 = 0x5404;
const STATUS: u16 = 0x5405;
const ADMISSION: u16 = 0x5408;

/// Length (4), type (2), padding (2).
const EXTENSION_HEADER: usize = 8;

/// The length of an extension that names a forgotten node: its name, and for how long it is banned.
pub(super) const FORGOTTEN_LEN: usize = EXTENSION_HEADER + NAME_LEN + 8;

/// An announced name is at most this long (NET_HOST_STR_LEN without its zero byte).
const MAX_TEXT: usize = 255;

/// One extension of a ping.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Extension {
    /// Type 0: the sender's hostname.
    Hostname(String),
    /// Type 1: the sender's name for humans.
    HumanNodename(String),
    /// Type 2: a node that was removed by CLUSTER FORGET.
    ForgottenNode {
        /// The node.
        node: NodeId,
        /// For how many seconds it stays banned.
        ttl: u64,
    },
    /// Type 3: the shard of the sender.
    ShardId(NodeId),
    /// Type 4 of Valkey 8: the sender's IPv4 address for clients. To Redis 8 that is the cluster's
    /// internal secret, which is no address, and is not offered one.
    ClientIpv4(String),
    /// Type 5 of Valkey 8: the same for IPv6.
    ClientIpv6(String),
    /// Type 6 of Valkey 9.1: the sender's port for clients.
    ClientPort(u16),
    /// Type 7 of Valkey 9.1: the same for TLS.
    ClientTlsPort(u16),
    /// Type 8 of Valkey 9.1: the sender's zone of the data center.
    AvailabilityZone(String),
    /// Type 0x5400: a shard's register of durable writes, as text. Only nodes that have announced
    /// [`MessageFlags::DURABLE_WRITES`](super::MessageFlags::DURABLE_WRITES) get it.
    InSync(String),
    /// Type 0x5401: a message about the handover of slots, as text. Only nodes that have announced
    /// [`MessageFlags::SLOT_VERSIONS`](super::MessageFlags::SLOT_VERSIONS) get it.
    Handover(String),
    /// Type 0x5402: the sender's wishes and its register of the voters, as text. Only nodes that
    /// have announced [`MessageFlags::NAMED_VOTERS`](super::MessageFlags::NAMED_VOTERS) get it.
    Voters(String),
    /// Type 0x5403: an encrypted message about shared settings, after its length of four bytes.
    Settings(Vec<u8>),
    /// Type 0x5404: a message of autopilot, after its length of four bytes.
    Autopilot(Vec<u8>),
    /// Type 0x5405: the sender's description of its process, as text. Only nodes that have
    /// announced [`MessageFlags::DURABLE_WRITES`](super::MessageFlags::DURABLE_WRITES) get it.
    Status(String),
    /// Type 0x5408: passes, challenges and proofs, as text. Only Tessera nodes get it, and only
    /// from a node that has had a password.
    Admission(String),
    /// Any other type.
    Other(u16),
}

impl Extension {
    /// Reads one extension; it takes exactly the length it gives.
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Extension, DecodeError> {
        let length = reader.u32()? as usize;
        let kind = reader.u16()?;
        reader.bytes(2)?;
        if length < EXTENSION_HEADER || !length.is_multiple_of(8) {
            return Err(DecodeError::Extension);
        }
        let data = reader.bytes(length - EXTENSION_HEADER)?;
        let mut data_reader = Reader::new(data);
        Ok(match kind {
            HOSTNAME => Extension::Hostname(text(data)?),
            HUMAN_NODENAME => Extension::HumanNodename(text(data)?),
            FORGOTTEN_NODE => {
                let node = data_reader.name()?;
                Extension::ForgottenNode { node, ttl: data_reader.u64()? }
            }
            SHARD_ID => Extension::ShardId(data_reader.name()?),
            CLIENT_IPV4 => {
                address::<Ipv4Addr>(data).map_or(Extension::Other(kind), Extension::ClientIpv4)
            }
            CLIENT_IPV6 => {
                address::<Ipv6Addr>(data).map_or(Extension::Other(kind), Extension::ClientIpv6)
            }
            CLIENT_PORT | CLIENT_TLS_PORT if data.is_empty() => Extension::Other(kind),
            CLIENT_PORT => Extension::ClientPort(data_reader.u16()?),
            CLIENT_TLS_PORT => Extension::ClientTlsPort(data_reader.u16()?),
            AVAILABILITY_ZONE => {
                text(data).map_or(Extension::Other(kind), Extension::AvailabilityZone)
            }
            IN_SYNC => Extension::InSync(padded_text(data)?),
            HANDOVER => Extension::Handover(padded_text(data)?),
            VOTERS => Extension::Voters(padded_text(data)?),
            STATUS => Extension::Status(padded_text(data)?),
            ADMISSION => Extension::Admission(padded_text(data)?),
            SETTINGS => {
                let length = data_reader.u32()? as usize;
                Extension::Settings(data_reader.bytes(length)?.to_vec())
            }
            AUTOPILOT => {
                let length = data_reader.u32()? as usize;
                Extension::Autopilot(data_reader.bytes(length)?.to_vec())
            }
            other => Extension::Other(other),
        })
    }

    /// Appends the extension.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        let mut data = Vec::with_capacity(NAME_LEN + 8);
        let kind = match self {
            Extension::Hostname(text) | Extension::HumanNodename(text) => {
                data.extend_from_slice(text.as_bytes());
                data.push(0);
                if matches!(self, Extension::Hostname(_)) { HOSTNAME } else { HUMAN_NODENAME }
            }
            Extension::ForgottenNode { node, ttl } => {
                data.extend_from_slice(&node.to_hex());
                data.extend_from_slice(&ttl.to_be_bytes());
                FORGOTTEN_NODE
            }
            Extension::ShardId(shard) => {
                data.extend_from_slice(&shard.to_hex());
                SHARD_ID
            }
            Extension::ClientIpv4(ip) => {
                data.extend_from_slice(format!("{ip}\0").as_bytes());
                CLIENT_IPV4
            }
            Extension::ClientIpv6(ip) => {
                data.extend_from_slice(format!("{ip}\0").as_bytes());
                CLIENT_IPV6
            }
            Extension::ClientPort(port) => {
                data.extend_from_slice(&port.to_be_bytes());
                CLIENT_PORT
            }
            Extension::ClientTlsPort(port) => {
                data.extend_from_slice(&port.to_be_bytes());
                CLIENT_TLS_PORT
            }
            Extension::AvailabilityZone(zone) => {
                data.extend_from_slice(&zone.as_bytes()[..zone.floor_char_boundary(MAX_TEXT)]);
                data.push(0);
                AVAILABILITY_ZONE
            }
            Extension::InSync(text) => {
                data.extend_from_slice(text.as_bytes());
                IN_SYNC
            }
            Extension::Handover(text) => {
                data.extend_from_slice(text.as_bytes());
                HANDOVER
            }
            Extension::Voters(text) => {
                data.extend_from_slice(text.as_bytes());
                VOTERS
            }
            Extension::Status(text) | Extension::Admission(text) => {
                data.extend_from_slice(text.as_bytes());
                if matches!(self, Extension::Status(_)) { STATUS } else { ADMISSION }
            }
            Extension::Settings(bytes) | Extension::Autopilot(bytes) => {
                data.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
                data.extend_from_slice(bytes);
                if matches!(self, Extension::Settings(_)) { SETTINGS } else { AUTOPILOT }
            }
            Extension::Other(kind) => *kind,
        };
        data.resize(data.len().next_multiple_of(8), 0);
        let length = (EXTENSION_HEADER + data.len()) as u32;
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&kind.to_be_bytes());
        out.extend_from_slice(&[0, 0]);
        out.extend_from_slice(&data);
    }
}

/// A text of any length, without its padding.
fn padded_text(data: &[u8]) -> Result<String, DecodeError> {
    let text = data.split(|&byte| byte == 0).next().unwrap_or_default();
    Ok(str::from_utf8(text).map_err(|_| DecodeError::Extension)?.into())
}

/// An address as text that ends with a zero byte.
fn address<T: std::str::FromStr>(data: &[u8]) -> Option<String> {
    let end = data.iter().position(|&byte| byte == 0)?;
    let text = std::str::from_utf8(&data[..end]).ok()?;
    text.parse::<T>().is_ok().then(|| text.to_owned())
}

/// A text that ends with a zero byte. It goes into nodes.conf, where spaces, commas and quotes have
/// a meaning: they are replaced, and so is what is no UTF-8, since an odd name is no reason to lose
/// a node.
fn text(data: &[u8]) -> Result<String, DecodeError> {
    let end = data.iter().position(|&byte| byte == 0).ok_or(DecodeError::Extension)?;
    if end > MAX_TEXT {
        return Err(DecodeError::Extension);
    }
    let plain = |char: char| match char {
        ',' | '=' | '"' | '\'' | char::REPLACEMENT_CHARACTER => '?',
        char if char.is_whitespace() || char.is_control() => '?',
        char => char,
    };
    Ok(String::from_utf8_lossy(&data[..end]).chars().map(plain).collect())
}
