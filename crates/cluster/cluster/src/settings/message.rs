//! The ping extension about settings: a [`Message`] in the encoding of `versioned.rs`, encrypted
//! with AES-SIV (RFC 5297) under a key that is derived from the bus secret.
//!
//! The names of sender and receiver are authenticated too, so a valid message proves that its
//! sender knows the secret, even on a link without seals. The cipher is deterministic, so compact
//! packets leave an unchanged message out. A replayed message is as harmless as a late one.

use super::document::{Change, Revision, Update};
use aes_siv::siv::Aes128Siv;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use tessera_slot::NodeId;

/// A node's copy of the register, and the content that goes with it. The file has these too.
#[derive(Serialize, Deserialize)]
pub(super) struct State {
    pub(super) register: String,
    /// The change that the record names, unless it is known to be committed.
    pub(super) pending: Option<Change>,
    pub(super) update: Option<Update>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Message {
    /// The sender's committed settings, which are on its disk.
    pub(super) revision: Revision,
    /// The settings that are in effect there.
    pub(super) applied: Revision,
    pub(super) is_empty: bool,
    pub(super) wants_update: bool,
    pub(super) state: State,
}

/// The key that encrypts shared settings on the bus.
#[derive(Clone, PartialEq, Eq)]
pub struct SettingsKey([u8; 32]);

impl std::fmt::Debug for SettingsKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SettingsKey")
    }
}

impl SettingsKey {
    /// The key for a `cluster-bus-secret`.
    pub fn derive(secret: &[u8]) -> SettingsKey {
        let code = Hmac::<Sha256>::new_from_slice(secret).expect("a key may have any length");
        SettingsKey(code.chain_update(b"key of shared settings").finalize().into_bytes().into())
    }

    /// Encrypts a message from one node to another.
    pub fn encrypt(&self, from: NodeId, to: NodeId, plain: &[u8]) -> Vec<u8> {
        let mut cipher = Aes128Siv::new(&self.0.into());
        cipher.encrypt([from.0, to.0], plain).expect("two headers are allowed")
    }

    /// `None`: the sender has another secret.
    pub(super) fn decrypt(&self, from: NodeId, to: NodeId, bytes: &[u8]) -> Option<Vec<u8>> {
        Aes128Siv::new(&self.0.into()).decrypt([from.0, to.0], bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use sha2::Digest;

    use super::*;

    /// Other releases and processors must agree. The answers are from Python's `cryptography`.
    #[test]
    fn encrypted_messages_have_known_bytes() {
        let hex = |bytes: &[u8]| bytes.iter().map(|it| format!("{it:02x}")).collect::<String>();
        let key = SettingsKey::derive(b"secret");
        let (from, to) = (NodeId([1; 20]), NodeId([2; 20]));
        let short = key.encrypt(from, to, b"short");
        assert_eq!(hex(&short), "14b18bbf336b52095d1fbe6de1d30ae105e3744637");
        // The processor encrypts the blocks of a long message in parallel.
        let long = key.encrypt(from, to, &[b'x'; 5000]);
        let digest = "53350786ef7c86f66aafd0046aca0c012ac138a149df685b88d3f148800604ec";
        assert_eq!(hex(&Sha256::digest(&long)), digest);
        assert_eq!(key.decrypt(from, to, &long), Some(vec![b'x'; 5000]));
    }
}
