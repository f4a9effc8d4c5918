//! The Sentinel role.

use tessera_resp::Value;

/// The core of a Sentinel.
pub trait SentinelHost {
    /// Runs `SENTINEL …` or `PUBLISH …`, and waits until the file has what the reply promises.
    /// Called with nothing locked, and only in the Sentinel role. `user` is the client's.
    fn sentinel(&self, user: &[u8], words: Vec<Vec<u8>>) -> Value;
}
