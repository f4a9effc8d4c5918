//! Seals: what a link carries between nodes that share a secret (`cluster-bus-secret`).
//!
//! Each end proves that it knows the secret without showing it. From then on bytes come in records:
//! a length of four bytes, the content, and a code (HMAC-SHA-256) of the record's place, length and
//! content. The codes' keys are those of one link and one direction: nothing can be sent again,
//! left out or sent back.
//!
//! Not here: who speaks first, and what is done with those who do not know the secret.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// Random bytes that each end gives.
pub const NONCE_LEN: usize = 32;
/// Bytes of a proof.
pub const PROOF_LEN: usize = 32;
/// Bytes of a record's code.
const CODE_LEN: usize = 16;
/// The most bytes of content in a record.
const CONTENT_MAX: usize = 64 << 10;

/// A record is not what the peer has sent next.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("a record does not bear its seal")]
pub struct Forged;

/// The key material that both ends of a link know.
pub struct LinkKeys<'a> {
    /// The secret that they share.
    pub secret: &'a [u8],
    /// The random bytes of the one that has connected.
    pub opener: [u8; NONCE_LEN],
    /// The random bytes of the one that has accepted.
    pub accepter: [u8; NONCE_LEN],
}

impl std::fmt::Debug for LinkKeys<'_> {
    /// Prints no part of the secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LinkKeys")
    }
}

impl LinkKeys<'_> {
    fn code(&self, purpose: &[u8]) -> Hmac<Sha256> {
        let mut code = hmac(self.secret);
        for part in [purpose, &self.opener, &self.accepter] {
            code.update(part);
        }
        code
    }

    fn derive(&self, purpose: &[u8]) -> [u8; PROOF_LEN] {
        self.code(purpose).finalize().into_bytes().into()
    }

    /// The proof of an end that it knows the secret.
    pub fn proof(&self, of: End) -> [u8; PROOF_LEN] {
        self.derive(of.proof())
    }

    /// Whether the peer, which is this end, knows the secret.
    pub fn is_proven(&self, by: End, proof: &[u8]) -> bool {
        self.code(by.proof()).verify_slice(proof).is_ok()
    }

    /// The seal of what an end sends.
    pub fn seal(&self, of: End) -> Seal {
        Seal { key: hmac(&self.derive(of.key())), sequence: 0, pending: Vec::new() }
    }
}

/// An end of a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The one that has connected.
    Opener,
    /// The one that was connected to.
    Accepter,
}

impl End {
    fn proof(self) -> &'static [u8] {
        match self {
            End::Opener => b"proof of who connects",
            End::Accepter => b"proof of who accepts",
        }
    }

    fn key(self) -> &'static [u8] {
        match self {
            End::Opener => b"key of who connects",
            End::Accepter => b"key of who accepts",
        }
    }
}

fn hmac(key: &[u8]) -> Hmac<Sha256> {
    Hmac::new_from_slice(key).expect("a key may have any length")
}

/// One direction of a link, at one of its ends.
pub struct Seal {
    key: Hmac<Sha256>,
    /// The number of the next record.
    sequence: u64,
    /// Received bytes of records that are not whole yet.
    pending: Vec<u8>,
}

impl std::fmt::Debug for Seal {
    /// Prints no part of the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Seal").field("sequence", &self.sequence).finish_non_exhaustive()
    }
}

impl Seal {
    /// The code of a record, which is its length and its content.
    fn code(&mut self, record: &[u8]) -> Hmac<Sha256> {
        let mut code = self.key.clone();
        code.update(&self.sequence.to_be_bytes());
        code.update(record);
        self.sequence += 1;
        code
    }

    /// These bytes in records.
    pub fn close(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut sealed = Vec::with_capacity(bytes.len() + 32);
        for content in bytes.chunks(CONTENT_MAX) {
            let start = sealed.len();
            sealed.extend_from_slice(&(content.len() as u32).to_be_bytes());
            sealed.extend_from_slice(content);
            let code = self.code(&sealed[start..]).finalize().into_bytes();
            sealed.extend_from_slice(&code[..CODE_LEN]);
        }
        sealed
    }

    /// Takes received bytes, and gives the content of the records that are whole.
    ///
    /// # Errors
    /// If a record is not what the peer has sent next. The link is of no use then.
    pub fn open(&mut self, bytes: &[u8]) -> Result<Vec<u8>, Forged> {
        self.pending.extend_from_slice(bytes);
        let pending = std::mem::take(&mut self.pending);
        let (mut content, mut rest) = (Vec::new(), &pending[..]);
        while let Some((length, behind)) = rest.split_first_chunk::<4>() {
            let length = u32::from_be_bytes(*length) as usize;
            if length > CONTENT_MAX {
                return Err(Forged);
            }
            let Some((code, next)) =
                behind.get(length..).and_then(<[u8]>::split_first_chunk::<CODE_LEN>)
            else {
                break;
            };
            let record = &rest[..4 + length];
            self.code(record).verify_truncated_left(code).map_err(|_| Forged)?;
            content.extend_from_slice(&record[4..]);
            rest = next;
        }
        self.pending = rest.to_vec();
        Ok(content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other releases and processors must agree. The answers are from Python's `hmac`.
    #[test]
    fn proofs_and_records_have_known_bytes() {
        let hex = |bytes: &[u8]| bytes.iter().map(|it| format!("{it:02x}")).collect::<String>();
        let keys = LinkKeys { secret: b"k", opener: [1; 32], accepter: [2; 32] };
        let proof = "0102f547adc269b34ee2ccb4dd8e1af313f496ed1c4eecfef3074a0c40299f32";
        assert_eq!(hex(&keys.proof(End::Opener)), proof);
        let mut seal = keys.seal(End::Opener);
        assert_eq!(hex(&seal.close(b"one")), "000000036f6e650543627f9ff95323746da0018fa30996");
        assert_eq!(hex(&seal.close(b"two")), "0000000374776f74136d8ff4c34165e15ec5840180d0b8");
    }

    #[test]
    fn a_record_cannot_claim_much_memory() {
        let keys = LinkKeys { secret: b"k", opener: [1; 32], accepter: [2; 32] };
        let mut seal = keys.seal(End::Opener);
        assert_eq!(seal.open(&[0, 1, 0]), Ok(Vec::new()));
        assert_eq!(seal.open(&[1]), Err(Forged), "65,537 bytes");
    }
}
