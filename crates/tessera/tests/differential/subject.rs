//! The Tessera that is compared: an engine in this process, or the proxy port of a cluster.

use crate::draw::Request;
use crate::harness::Client;
use crate::pair::unix_ms;
use crate::peer::Peer;
use tessera_config::Config;
use tessera_config::table::general::ProtectedAction;
use tessera_engine::{Outcome, Park};
use tessera_slot::Millis;

/// A client of Tessera.
pub(crate) enum Subject {
    /// An engine is called without any socket.
    Engine(Box<Client>),
    /// A proxy port is spoken to over TCP.
    Proxy(Peer),
}

/// Removes what an earlier sequence has left in a real server.
pub(crate) fn reset(server: &mut Peer) {
    let settings = ["CONFIG RESETSTAT", "CONFIG SET maxmemory 0", "ACL DELUSER u"];
    for line in ["RESET", "FLUSHALL", "SCRIPT FLUSH"].into_iter().chain(settings) {
        server.command(&line.split(' ').collect::<Vec<_>>());
    }
}

impl Subject {
    /// A new client without any key: of this proxy port, or else of a new engine.
    pub(crate) fn new(proxy_port: Option<u16>) -> Subject {
        if let Some(mut proxy) = proxy_port.map(Peer::connect) {
            reset(&mut proxy);
            return Subject::Proxy(proxy);
        }
        let mut config = Config::default();
        config.general.enable_debug_command = ProtectedAction::Yes;
        Subject::Engine(Box::new(Client::with(config)))
    }

    /// The reply to a command that does not block.
    pub(crate) fn command<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Vec<u8> {
        let client = match self {
            Subject::Proxy(proxy) => return proxy.command(words),
            Subject::Engine(client) => client,
        };
        client.now = Millis(unix_ms());
        let reply = client.command(words);
        if let Outcome::Wait(Park::Blocked { deadline: Some(_) }) = client.outcome {
            // A wrong password is answered a little later.
            let late = client.engine.time_out(client.thread, &client.session.info);
            return late.expect("it waits").bytes;
        }
        reply
    }

    /// As [`Peer::may_block`].
    pub(crate) fn may_block(&mut self, request: &Request) -> (Vec<u8>, Option<bool>) {
        let client = match self {
            Subject::Proxy(proxy) => return proxy.may_block(request),
            Subject::Engine(client) => client,
        };
        client.now = Millis(unix_ms());
        let reply = client.command(request);
        if !matches!(client.outcome, Outcome::Wait(_)) {
            return (reply, Some(false));
        }
        let id = client.session.info.id;
        client.another().command(&["CLIENT", "UNBLOCK", &id.to_string()]);
        let mut replies = client.host.replies.lock().expect("no test has panicked with it");
        (replies.drain(..).flat_map(|(_, reply)| reply).collect(), Some(true))
    }
}
