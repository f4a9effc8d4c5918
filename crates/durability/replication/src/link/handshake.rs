//! The words of the handshake: what is sent, and what the replies mean.

use super::Progress;
use crate::Acknowledgement;
use tessera_log::{ReplId, encode_command};
use tessera_slot::Offset;

use super::mark::{MARK_LEN, MarkScanner};
use super::{Ending, LinkConfig, LinkFault, Position};

/// The module types in one command. A primary hangs up on more than ten words from a client that is
/// not logged in, and the replica would not learn why.
const TYPES_PER_COMMAND: usize = 3;

/// The reply that comes next. After PING's the announcements are sent all at once.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Awaited {
    Ping,
    Auth,
    ListeningPort,
    IpAddress,
    Capabilities,
    /// The reply to the types from this index on. The first ones go with the version.
    Types(usize),
    NodeId,
    /// Whether the server is the node that this replica follows. This needs no further ACL rights.
    PrimaryId,
    /// The first line of the reply to CLUSTER MYID. Redis and Valkey can be asked only so.
    MyId,
    /// Its second line, the name.
    MyIdText,
}

impl Awaited {
    /// The reply after this one, which was `line`; `None` if PSYNC is next.
    pub(crate) fn next(self, line: &[u8], config: &LinkConfig) -> Option<Awaited> {
        match self {
            Awaited::Ping if config.password.is_some() => Some(Awaited::Auth),
            Awaited::Ping | Awaited::Auth => Some(Awaited::ListeningPort),
            Awaited::ListeningPort if config.announce_ip.is_some() => Some(Awaited::IpAddress),
            Awaited::ListeningPort | Awaited::IpAddress => Some(Awaited::Capabilities),
            Awaited::Capabilities => Some(Awaited::Types(0)),
            Awaited::Types(first) if first + TYPES_PER_COMMAND < config.types.len() => {
                Some(Awaited::Types(first + TYPES_PER_COMMAND))
            }
            Awaited::Types(_) if config.node_id.is_some() => Some(Awaited::NodeId),
            Awaited::Types(_) | Awaited::NodeId => config.primary_id.map(|_| Awaited::PrimaryId),
            Awaited::PrimaryId => line.starts_with(b"-").then_some(Awaited::MyId),
            // A server that refuses CLUSTER MYID is taken for the primary.
            Awaited::MyId => line.starts_with(b"$").then_some(Awaited::MyIdText),
            Awaited::MyIdText => None,
        }
    }

    /// Whether one can go on after this reply.
    pub(crate) fn check(self, line: &[u8], config: &LinkConfig) -> Result<(), LinkFault> {
        match self {
            // AUTH follows, so a primary that asks for it is not wrong yet.
            Awaited::Ping if line.starts_with(b"-NOAUTH") || line.starts_with(b"-NOPERM") => Ok(()),
            Awaited::Ping if line.starts_with(b"-ERR operation not permitted") => Ok(()),
            // A primary whose disk fails still has its data, and needs a replica to take over.
            Awaited::Ping if line.starts_with(b"-MISCONF") => Ok(()),
            // A node at `maxclients` admits its replicas once they have shown what they are.
            Awaited::Ping if config.node_id.is_some() && line.starts_with(b"-ERR max number") => {
                Ok(())
            }
            Awaited::Ping if line.starts_with(b"-LOADING") => Err(LinkFault::NotNow(text(line))),
            Awaited::Ping if !line.starts_with(b"+") => Err(LinkFault::Ping(text(line))),
            Awaited::Auth if line.starts_with(b"-") => Err(LinkFault::Auth(text(line))),
            Awaited::PrimaryId if line.ends_with(crate::WRONG_NODE.as_bytes()) => {
                Err(LinkFault::WrongNode)
            }
            Awaited::MyId if line.ends_with(b"cluster support disabled") => {
                Err(LinkFault::WrongNode)
            }
            Awaited::MyIdText if config.primary_id.is_some_and(|id| id.to_hex() != line) => {
                Err(LinkFault::WrongNode)
            }
            // Primaries differ in the options that they know; none of them is needed.
            _ => Ok(()),
        }
    }
}

/// AUTH and all REPLCONF commands of the handshake.
pub(crate) fn announce(config: &LinkConfig) -> Vec<u8> {
    let mut out = Vec::new();
    if let Some(password) = &config.password {
        let user = config.user.as_ref().map(String::as_bytes);
        let args: Vec<&[u8]> =
            [&b"AUTH"[..]].into_iter().chain(user).chain([&password[..]]).collect();
        encode_command(&mut out, &args);
    }
    let port = config.listening_port.to_string();
    encode_command(&mut out, &[b"REPLCONF", &b"listening-port"[..], port.as_bytes()]);
    if let Some(ip) = &config.announce_ip {
        encode_command(&mut out, &[b"REPLCONF", &b"ip-address"[..], ip.as_bytes()]);
    }
    encode_command(&mut out, &["REPLCONF", "capa", "eof", "capa", "psync2", "capa", "prompt-ack"]);
    let types: Vec<&str> = config.types.iter().flat_map(|&name| ["capa", name]).collect();
    let mut groups = types.chunks(2 * TYPES_PER_COMMAND);
    let version = ["REPLCONF", "version", &config.version];
    encode_command(&mut out, &[&version, groups.next().unwrap_or_default()].concat());
    for group in groups {
        encode_command(&mut out, &[&["REPLCONF"], group].concat());
    }
    if let Some(id) = config.node_id {
        encode_command(&mut out, &["REPLCONF", "set-cluster-node-id", &id.to_string()]);
    }
    if let Some(id) = config.primary_id {
        encode_command(&mut out, &["REPLCONF", "primary-node-id", &id.to_string()]);
    }
    out
}

/// PSYNC names the first byte that is wanted, hence one more than what was applied.
pub(crate) fn psync(position: Option<Position>, fails_over: bool) -> Vec<u8> {
    let (id, first_wanted) = match position {
        Some(Position { id, offset }) => (id.to_string(), (offset.0 + 1).to_string()),
        None => ("?".to_owned(), "-1".to_owned()),
    };
    let mut out = Vec::new();
    let more = fails_over.then_some("FAILOVER");
    let command: Vec<&str> = ["PSYNC", &id, &first_wanted].into_iter().chain(more).collect();
    encode_command(&mut out, &command);
    out
}

/// REPLCONF ACK, with FACK if there is an append-only file.
pub(crate) fn ack(Progress { applied, fsynced, sync }: Progress) -> Vec<u8> {
    let mut out = Vec::with_capacity(160);
    let (applied, fsynced) = (applied.to_string(), fsynced.map(|it| it.to_string()));
    let sync = sync.map(Acknowledgement::to_text);
    let mut words = vec!["REPLCONF", "ACK", &applied];
    words.extend(fsynced.iter().flat_map(|fsynced| ["FACK", fsynced]));
    words.extend(sync.iter().flat_map(|sync| ["SYNC", sync]));
    encode_command(&mut out, &words);
    out
}

/// A good reply to PSYNC.
#[derive(PartialEq, Eq, Debug)]
pub(crate) enum PsyncReply {
    FullResync(Position),
    /// With the replication log's new name, if the primary gave one.
    Continue(Option<ReplId>),
}

pub(crate) fn parse_psync_reply(line: &[u8]) -> Result<PsyncReply, LinkFault> {
    let mut words = line.split(|byte| *byte == b' ');
    match words.next().unwrap_or_default() {
        b"+FULLRESYNC" => {
            let id = words.next().and_then(|word| ReplId::parse(word).ok());
            let offset = words.next().and_then(parse_number);
            let (Some(id), Some(offset)) = (id, offset) else {
                return Err(LinkFault::Protocol(text(line)));
            };
            Ok(PsyncReply::FullResync(Position { id, offset: Offset(offset) }))
        }
        b"+CONTINUE" => match words.next() {
            None | Some(b"") => Ok(PsyncReply::Continue(None)),
            Some(word) => match ReplId::parse(word) {
                Ok(id) => Ok(PsyncReply::Continue(Some(id))),
                Err(_) => Err(LinkFault::Protocol(text(line))),
            },
        },
        b"-NOMASTERLINK" | b"-LOADING" => Err(LinkFault::NotNow(text(line))),
        b"-NOAUTH" => Err(LinkFault::Psync(format!(
            "{} Set primaryauth (masterauth) on this replica",
            text(line)
        ))),
        _ if line.starts_with(b"-") => Err(LinkFault::Psync(text(line))),
        _ => Err(LinkFault::Protocol(text(line))),
    }
}

/// `$<length>` or `$EOF:<mark>`.
pub(crate) fn parse_payload_header(line: &[u8]) -> Result<Ending, LinkFault> {
    if line.starts_with(b"-") {
        return Err(LinkFault::Aborted(text(line)));
    }
    let wrong = || LinkFault::Protocol(text(line));
    let announced = line.strip_prefix(b"$").ok_or_else(wrong)?;
    if let Some(mark) = announced.strip_prefix(b"EOF:") {
        let mark: [u8; MARK_LEN] = mark.try_into().map_err(|_| wrong())?;
        return Ok(Ending::Mark { scanner: Box::new(MarkScanner::new(mark)), read: 0 });
    }
    let total = parse_number(announced).ok_or_else(wrong)?;
    Ok(Ending::Length { left: total, total })
}

/// A decimal number without sign that fits in 63 bits, as offsets and lengths of the protocol do.
fn parse_number(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let value: i64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    u64::try_from(value).ok()
}

fn text(line: &[u8]) -> String {
    let text = String::from_utf8_lossy(line.strip_prefix(b"-").unwrap_or(line));
    tessera_resp::without_arguments(&text).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replies_to_psync() {
        let id = ReplId::from_random([7; 20]);
        let full = format!("+FULLRESYNC {id} 1234");
        let granted = PsyncReply::FullResync(Position { id, offset: Offset(1234) });
        assert_eq!(parse_psync_reply(full.as_bytes()), Ok(granted));
        let renamed = format!("+CONTINUE {id}");
        assert_eq!(parse_psync_reply(renamed.as_bytes()), Ok(PsyncReply::Continue(Some(id))));
        assert_eq!(parse_psync_reply(b"+CONTINUE"), Ok(PsyncReply::Continue(None)));
        for bad in [
            "",
            "+OK",
            "+DUALCHANNELSYNC",
            "+FULLRESYNC",
            "+FULLRESYNC ? 1",
            &format!("+FULLRESYNC {id} -1"),
            &format!("+FULLRESYNC {id} 9223372036854775808"),
            "+CONTINUE abc",
        ] {
            let reply = parse_psync_reply(bad.as_bytes());
            assert!(matches!(reply, Err(LinkFault::Protocol(_))), "{bad}: {reply:?}");
        }
    }

    #[test]
    fn payload_headers() {
        assert!(matches!(
            parse_payload_header(b"$123"),
            Ok(Ending::Length { left: 123, total: 123 })
        ));
        let marked = [&b"$EOF:"[..], &[b'x'; MARK_LEN]].concat();
        assert!(matches!(parse_payload_header(&marked), Ok(Ending::Mark { .. })));
        assert!(matches!(parse_payload_header(b"-ERR no"), Err(LinkFault::Aborted(_))));
        for bad in [&b"$"[..], b"$-1", b"123", b"$12x", b"$EOF:short"] {
            assert!(matches!(parse_payload_header(bad), Err(LinkFault::Protocol(_))));
        }
    }
}
