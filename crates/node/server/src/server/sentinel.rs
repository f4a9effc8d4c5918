//! The way from other threads to that of the Sentinel role.

use parking_lot::Mutex;
use std::net::{IpAddr, ToSocketAddrs};
use tessera_resp::Value;
use tessera_sentinel::{Event, Status};
use tokio::sync::{mpsc, oneshot};

/// An input of the Sentinel's thread.
pub(crate) enum Input {
    Event(Event),
    /// A client's user and its command.
    Command(Vec<u8>, Vec<Vec<u8>>, oneshot::Sender<Value>),
}

/// The Sentinel as other threads see it.
pub(crate) struct SentinelHandle {
    pub(crate) inputs: mpsc::Sender<Input>,
    /// A leaf.
    pub(crate) status: Mutex<Status>,
}

impl SentinelHandle {
    /// Runs a command, and waits for its reply; `None`: the thread has ended.
    pub(crate) fn ask(&self, user: &[u8], words: Vec<Vec<u8>>) -> Option<Value> {
        if let Some(host) = tessera_sentinel::host_to_resolve(&words) {
            self.inputs.blocking_send(Input::Event(resolve(host))).ok()?;
        }
        let (sender, reply) = oneshot::channel();
        self.inputs.blocking_send(Input::Command(user.to_vec(), words, sender)).ok()?;
        reply.blocking_recv().ok()
    }

    pub(crate) fn status(&self) -> Status {
        self.status.lock().clone()
    }
}

/// Looks a name up, and blocks meanwhile. IPv4 goes first, since servers more often listen there.
pub(crate) fn resolve(host: String) -> Event {
    let found = (host.as_str(), 0).to_socket_addrs().into_iter().flatten();
    let mut ips: Vec<IpAddr> = found.map(|address| address.ip()).collect();
    ips.sort_by_key(IpAddr::is_ipv6);
    Event::Resolved(host, ips)
}
