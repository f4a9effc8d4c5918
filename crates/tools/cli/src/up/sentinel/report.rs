//! Reports in plain words, from the processes' states and from the Sentinels' events.
//!
//! Only the leader of a failover publishes some of its events. So all Sentinels are heard, and an
//! event that repeats another Sentinel's is dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::time::Duration;

use tessera_client::cluster::Connector;
use tessera_client::{ConnectOptions, Connection, Fault, Reply, auth_command};

use super::{NAME, followed_by};
use crate::up::process::{Node, password};

/// How long a Sentinel may take to accept a subscriber.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_millis(500);

const NO_REPLICA: &str = "-failover-abort-no-good-slave";

/// The state that was last reported.
pub(super) struct Reporter {
    primary: u16,
    is_primary_down: bool,
    /// The ports whose processes have ended.
    ended: BTreeSet<u16>,
    /// The primary of each replica, by port.
    followed: BTreeMap<u16, u16>,
    /// A subscription for each Sentinel that can be reached.
    subscriptions: Vec<Option<Connection>>,
}

impl Reporter {
    /// Begins with servers that all follow `primary`.
    pub(super) fn new(servers: &[Node], sentinels: &[Node], primary: u16) -> Reporter {
        Reporter {
            primary,
            is_primary_down: false,
            ended: BTreeSet::new(),
            followed: servers.iter().map(|server| (server.port, primary)).collect(),
            subscriptions: sentinels.iter().map(subscribe).collect(),
        }
    }

    /// Gives a line for each change since the last look.
    pub(super) fn look(&mut self, servers: &mut [Node], sentinels: &mut [Node]) -> Vec<String> {
        let mut events = Vec::new();
        for (sentinel, subscription) in sentinels.iter_mut().zip(&mut self.subscriptions) {
            if subscription.is_none() && sentinel.pid().is_some() {
                *subscription = subscribe(sentinel);
            }
            subscription.take_if(|connection| receive(connection, &mut events).is_err());
        }
        // One Sentinel's switch may be read before another's verdict that led to it.
        events.sort_by_key(|(channel, _)| channel != "+odown");

        let mut lines = Vec::new();
        lines.extend(servers.iter_mut().filter_map(|node| self.see_process("server", node)));
        lines.extend(sentinels.iter_mut().filter_map(|node| self.see_process("Sentinel", node)));
        lines.extend(events.iter().filter_map(|(channel, text)| self.see_event(channel, text)));
        let primary = self.primary;
        for server in servers.iter_mut() {
            // `-odown` is no proof of life: the Sentinels also publish it during a failover.
            if server.port == primary && self.is_primary_down && server.ask(&["PING"]).is_ok() {
                self.is_primary_down = false;
                lines.push(format!("the primary {primary} replies again"));
            }
            if server.pid().is_some()
                && followed_by(server) == Some(primary)
                && self.followed.insert(server.port, primary) != Some(primary)
            {
                lines.push(format!("server {} follows the primary {primary}", server.port));
            }
        }
        lines
    }

    fn see_process(&mut self, kind: &str, node: &mut Node) -> Option<String> {
        node.adopt_successor();
        let port = node.port;
        let Some(end) = node.ended() else {
            return self.ended.remove(&port).then(|| format!("{kind} {port} runs again"));
        };
        self.followed.remove(&port);
        self.ended.insert(port).then(|| {
            let hint = format!("{:13}start it again with: {}", "", node.command_line());
            format!("{kind} {port} has ended ({end})\n{hint}")
        })
    }

    fn see_event(&mut self, channel: &str, text: &str) -> Option<String> {
        let primary = self.primary;
        match (channel, &text.split(' ').collect::<Vec<_>>()[..]) {
            ("+switch-master", [NAME, _, _, _, port]) => {
                self.primary = port.parse().ok().filter(|port| *port != primary)?;
                self.is_primary_down = false;
                self.followed.remove(&primary);
                Some(format!("replica {port} is promoted: it is the primary in place of {primary}"))
            }
            ("+odown", ["master", NAME, _, port, ..]) if port.parse() == Ok(primary) => {
                let is_news = !std::mem::replace(&mut self.is_primary_down, true);
                is_news.then(|| format!("the Sentinels agree: the primary {primary} is down"))
            }
            (NO_REPLICA, ["master", NAME, ..]) => {
                Some(format!("no replica can take over from {primary}"))
            }
            _ => None,
        }
    }
}

/// A connection that gets a Sentinel's events, and does not block.
fn subscribe(sentinel: &Node) -> Option<Connection> {
    let connector = Connector::new(ConnectOptions::default()).with_timeout(SUBSCRIBE_TIMEOUT);
    let mut connection = connector.open("127.0.0.1", sentinel.port).ok()?.connection;
    if let Some(password) = password(&sentinel.files) {
        connection.ask(&auth_command(None, &password)).ok()?;
    }
    connection.ask(&["SUBSCRIBE", "+odown", "+switch-master", NO_REPLICA]).ok()?.array()?;
    connection.set_nonblocking(true).ok()?;
    Some(connection)
}

/// Adds the channel and the text of each event that has arrived.
fn receive(connection: &mut Connection, events: &mut Vec<(String, String)>) -> Result<(), Fault> {
    match connection.fill() {
        Err(Fault::Io(error)) if error.kind() == ErrorKind::WouldBlock => {}
        filled => filled?,
    }
    while let Some(reply) = connection.arrived()? {
        // The confirmation of a subscription ends with a number.
        if let Some([_, channel, text @ Reply::Bulk(_)]) = reply.array() {
            events.extend(channel.text().zip(text.text()));
        }
    }
    Ok(())
}
