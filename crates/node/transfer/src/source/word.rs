//! The messages of a target to its source.

use tessera_resp::{Limits, RequestParser, Step};

/// A message from the target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TargetWord {
    /// The reply to AUTH or ESTABLISH.
    Ok,
    /// The same, with the error's text. Later: why it has given up.
    Refused(String),
    /// The reply to CLUSTER MYID.
    Id(tessera_slot::NodeId),
    /// It is alive, and has run what was sent before it was asked.
    Ack,
    /// It wants the slots as soon as it has nearly everything.
    RequestPause,
    /// It has everything, and wants to claim the slots.
    RequestFailover,
}

/// The bytes of a node's id as a bulk string.
const ID_REPLY: usize = "$40\r\n".len() + 40 + "\r\n".len();

/// The target has said something that makes no sense.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the target does not speak as one")]
pub struct Nonsense;

impl TargetWord {
    /// Takes the first word that has come whole out of the input.
    ///
    /// # Errors
    /// If it is none that a target says.
    pub fn take(input: &mut Vec<u8>) -> Result<Option<TargetWord>, Nonsense> {
        let (word, len) = match input.first() {
            None => return Ok(None),
            Some(b'*') => {
                let (limits, mut spans) =
                    (Limits { max_bulk: 64, authenticated: true }, Vec::new());
                match RequestParser::new().next(input, limits, &mut spans) {
                    Ok(Step::Command { len, .. }) => {
                        let word = spans.last().map(|span| span.of(input));
                        (TargetWord::named(word.unwrap_or_default()), len)
                    }
                    Ok(Step::Incomplete { .. }) => return Ok(None),
                    Err(_) => return Err(Nonsense),
                }
            }
            Some(b'$') => {
                let Some(reply) = input.get(..ID_REPLY) else { return Ok(None) };
                let hex = reply.strip_prefix(b"$40\r\n").and_then(|it| it.strip_suffix(b"\r\n"));
                let id = hex.and_then(|hex| tessera_slot::NodeId::from_hex(hex).ok());
                (id.map(TargetWord::Id), ID_REPLY)
            }
            Some(kind) => {
                let Some(end) = input.windows(2).position(|end| end == b"\r\n") else {
                    return Ok(None);
                };
                let text = || String::from_utf8_lossy(&input[1..end]).into_owned();
                let word = match kind {
                    b'+' => Some(TargetWord::Ok),
                    b'-' => Some(TargetWord::Refused(text())),
                    _ => None,
                };
                (word, end + 2)
            }
        };
        input.drain(..len);
        word.map(Some).ok_or(Nonsense)
    }

    fn named(word: &[u8]) -> Option<TargetWord> {
        match word.to_ascii_uppercase().as_slice() {
            b"ACK" => Some(TargetWord::Ack),
            b"REQUEST-PAUSE" => Some(TargetWord::RequestPause),
            b"REQUEST-FAILOVER" => Some(TargetWord::RequestFailover),
            _ => None,
        }
    }
}
