//! The Sentinel role.

use tessera_resp::Value;

/// The core of a Sentinel.
pub trait SentinelHost {
    /// Runs `SENTINEL …` or `PUBLISH …`, and waits until the file has what the reply promises.
    /// Called with nothing locked, and only in the Sentinel role.
    fn sentinel(&self, words: Vec<Vec<u8>>) -> Value;
}
