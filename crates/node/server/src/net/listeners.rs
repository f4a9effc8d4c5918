//! The sockets on which the server listens, each for its directive.
//!
//! CONFIG SET `bind` changes the addresses while the ports stay. The new sockets are bound before
//! the old ones are closed: so nobody is refused in between, and if one cannot be bound everything
//! is as before. The system lets sockets share a port only if all of them carry SO_REUSEPORT, which
//! they do for that moment alone.
//!
//! Not here: the sockets themselves, which belong to whoever accepts (`io/thread.rs`,
//! `monitoring/`), and those of the cluster bus, which stay where they were at the start.

use crate::net::accept::{Listener, Transport};
use parking_lot::Mutex;
use socket2::Socket;
use std::sync::Weak;
use std::time::{Duration, Instant};

/// How long CONFIG SET waits for a busy thread to close its sockets.
const CLOSES_WITHIN: Duration = Duration::from_secs(1);

/// The purpose of a listener.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ListenerKind {
    /// The port of a transport.
    Clients(Transport),
    /// `admin-port`.
    Administration,
    /// `admin-socket`.
    AdministrationSocket,
    /// `metrics-port`.
    Monitoring,
}

/// The sockets that are listened on.
#[derive(Default)]
pub(crate) struct Listeners(Mutex<Vec<(ListenerKind, Weak<Socket>)>>);

impl Listeners {
    /// These sockets are listened on from now on.
    pub(crate) fn note(&self, kind: ListenerKind, listeners: &[Listener]) {
        let mut all = self.0.lock();
        all.retain(|(_, socket)| socket.strong_count() > 0);
        all.extend(listeners.iter().map(|listener| (kind, listener.watch())));
    }

    /// Makes these the only sockets of a listener. `deliver` gives them to the thread that accepts.
    /// Waits until that thread has closed the former ones, for at most [`CLOSES_WITHIN`].
    pub(crate) fn replace(
        &self,
        kind: ListenerKind,
        listeners: Vec<Listener>,
        deliver: impl FnOnce(Vec<Listener>),
    ) {
        let mut former = self.0.lock().clone();
        former.retain(|(of, _)| *of == kind);
        self.note(kind, &listeners);
        deliver(listeners);
        let deadline = Instant::now() + CLOSES_WITHIN;
        while former.iter().any(|(_, old)| old.strong_count() > 0) && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Records the listeners for clients, by transport.
    pub(crate) fn note_clients(&self, listeners: &[Listener]) {
        for listener in listeners {
            if listener.transport() != Transport::Unix {
                self.note(
                    ListenerKind::Clients(listener.transport()),
                    std::slice::from_ref(listener),
                );
            }
        }
    }

    /// Records the listeners for administrators, by transport.
    pub(crate) fn note_administrators(&self, listeners: &[Listener]) {
        for listener in listeners {
            let kind = match listener.transport() {
                Transport::Unix => ListenerKind::AdministrationSocket,
                _ => ListenerKind::Administration,
            };
            self.note(kind, std::slice::from_ref(listener));
        }
    }

    /// Whether others may be bound beside the sockets of a listener; `None`: of all listeners.
    pub(crate) fn share(&self, kind: Option<ListenerKind>, is_shared: bool) {
        for (_, socket) in self.0.lock().iter().filter(|(of, _)| kind.is_none_or(|d| d == *of)) {
            if let Some(socket) = socket.upgrade() {
                // Where it fails, binding does, and says so.
                let _ = socket.set_reuse_port(is_shared);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::accept::{Neighbours, bind_tcp};
    use std::net::TcpStream;
    use tessera_config::Config;

    fn config(addresses: &[&str]) -> Config {
        let mut config = Config::default();
        config.network.bind.0 = addresses.iter().map(|address| (*address).to_owned()).collect();
        config
    }

    #[test]
    fn former_sockets_are_closed_when_they_have_been_replaced() {
        let old = bind_tcp(&config(&["127.0.0.1"]), 0, Neighbours::None).expect("a port");
        let (listeners, watched) = (Listeners::default(), old[0].watch());
        listeners.note(ListenerKind::Clients(Transport::Tcp), &old);
        let close_late = move || {
            std::thread::sleep(Duration::from_millis(20));
            drop(old);
        };
        listeners.replace(ListenerKind::Clients(Transport::Tcp), Vec::new(), |_| {
            drop(std::thread::spawn(close_late))
        });
        assert_eq!(watched.strong_count(), 0);
    }

    #[test]
    fn sockets_share_a_port_for_a_moment() {
        let (listeners, all, one) = (Listeners::default(), config(&["*"]), config(&["127.0.0.1"]));
        let old = bind_tcp(&all, 0, Neighbours::None).expect("a port");
        let port = old[0].address().expect("it is bound").port();
        listeners.note(ListenerKind::Clients(Transport::Tcp), &old);
        let bind = |config| bind_tcp(config, port, Neighbours::Own);
        // BSD lets one address bind beside the wildcard, so only equal ones conflict everywhere.
        assert!(bind(&all).is_err(), "it is taken");
        listeners.share(Some(ListenerKind::Clients(Transport::Tls)), true);
        assert!(bind(&all).is_err(), "that is another listener");
        listeners.share(Some(ListenerKind::Clients(Transport::Tcp)), true);
        let new = bind(&one).expect("they share it");
        listeners.note(ListenerKind::Clients(Transport::Tcp), &new);
        listeners.share(None, false);
        drop(old);
        assert!(bind_tcp(&one, port, Neighbours::None).is_err(), "it is taken again");
        assert!(TcpStream::connect(("127.0.0.1", port)).is_ok());
        // macOS has no other loopback address, and would wait for a reply from it.
        #[cfg(target_os = "linux")]
        assert!(TcpStream::connect(("127.0.0.2", port)).is_err());
    }
}
