//! Keeps the link to the primary alive while its payload is loaded.
//!
//! One large value can keep the loading thread from the link for longer than `repl-timeout`. So
//! another thread tells the link that this replica is busy. It does not while the loading thread
//! waits for the primary or for the disk, which is how a real silence still times out.

use super::Receiver;
use parking_lot::Mutex;
use std::io::{self, Read};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use tessera_replication::FollowEvent;

/// Half of the shortest `repl-timeout`.
const PERIOD: Duration = Duration::from_millis(500);

/// A payload that comes over the link, or has come.
pub(super) trait Source: Read + Send {
    fn receiver(&mut self) -> &mut Receiver;
}

/// A payload that the two threads share.
pub(super) struct Shared<'a, 's, S>(&'a Mutex<&'s mut S>);

impl<S: Source> Read for Shared<'_, '_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        self.0.lock().read(out)
    }
}

/// Lets `load` read the payload.
pub(super) fn while_loading<S: Source, T>(
    source: &mut S,
    load: impl FnOnce(Shared<'_, '_, S>) -> T,
) -> T {
    let source = &Mutex::new(source);
    std::thread::scope(|scope| {
        let (_loading, ended) = mpsc::channel::<()>();
        let keep_alive = move || {
            while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                source.lock().receiver().event(FollowEvent::Busy, &[]);
            }
        };
        let thread = std::thread::Builder::new().name("keepalive".to_owned());
        if let Err(error) = thread.spawn_scoped(scope, keep_alive) {
            tracing::warn!("No thread keeps the link alive while the data is loaded: {error}");
        }
        load(Shared(source))
    })
}
