//! Connections to nodes, each logged in as one user.

use std::collections::BTreeSet;
use std::fmt;
use std::net::ToSocketAddrs as _;
use std::time::Duration;

use parking_lot::Mutex;
use tessera_client::cluster::{self, Connector, LinkError, SeenNode};
use tessera_client::{ConnectOptions, Reply, reason};

use crate::failure::{Code, Failure};

/// How long a node may be silent before it counts as gone.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(2);

/// The same during an operation, unless that sets its own limit.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(60);

/// How many members a login may try.
const TRIES_MAX: usize = 5;

/// How many of them may refuse it. A node that was restarted may have lost the user.
const REFUSALS_MAX: usize = 3;

/// The address of a node.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Its host's name or address.
    pub host: String,
    /// Its port for clients.
    pub port: u16,
}

impl Place {
    /// Reads `host:port`. A URI or an option is none.
    pub fn parse(text: &str) -> Option<Place> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        let is_plain =
            host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte));
        let is_host = is_plain && (1..=253).contains(&host.len()) && !host.starts_with('-');
        let port = port.parse().ok().filter(|port| *port != 0)?;
        is_host.then(|| Place { host: host.to_owned(), port })
    }
}

impl fmt::Display for Place {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}:{}", self.host, self.port)
    }
}

/// An ACL user with its password.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// Empty for a user that needs none.
    pub password: Vec<u8>,
}

impl Credentials {
    /// The credentials of a client that does not log in.
    pub(crate) fn anonymous() -> Credentials {
        Credentials { user: "default".to_owned(), password: Vec::new() }
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The way to the cluster, which all users share.
pub(crate) struct Gateway {
    pub(crate) seed: Place,
    connector: Connector,
    /// Logins go to these: the seed until the members are known. Those that reply come first.
    pub(crate) members: Mutex<Vec<Place>>,
    /// The addresses of nodes that have left the cluster. They get no more passwords.
    pub(crate) departed: Mutex<BTreeSet<Place>>,
}

impl Gateway {
    pub(crate) fn new(seed: Place, options: ConnectOptions) -> Gateway {
        let options = ConnectOptions { timeout: Some(SILENCE_TIMEOUT), ..options };
        let connector = Connector::new(options).with_timeout(SILENCE_TIMEOUT);
        Gateway {
            members: Mutex::new(vec![seed.clone()]),
            departed: Mutex::default(),
            seed,
            connector: Connector { limits_replies: true, ..connector },
        }
    }

    /// The address to try when no member replies: the seed, unless it leads to a node that has
    /// left. All members may have moved, as after a restart in Kubernetes.
    pub(crate) fn fallback(&self) -> Option<&Place> {
        let departed = self.departed.lock().clone();
        if departed.is_empty() {
            return Some(&self.seed);
        }
        let mut addresses = (self.seed.host.as_str(), self.seed.port).to_socket_addrs().ok()?;
        let has_left = addresses.any(|address| {
            departed.contains(&Place { host: address.ip().to_string(), port: address.port() })
        });
        (!has_left).then_some(&self.seed)
    }

    /// Connects to an address, and does not log in.
    pub(crate) fn connect(&self, place: &Place) -> Result<Link, Failure> {
        let link = self.connector.open(&place.host, place.port);
        Ok(Link { link: link.map_err(|error| failure(place, error))?, place: place.clone() })
    }

    /// Connects to a node as this user.
    pub(crate) fn open(&self, place: &Place, credentials: &Credentials) -> Result<Link, Failure> {
        let mut link = self.connect(place)?;
        link.log_in(credentials)?;
        Ok(link)
    }

    /// The connector for this user's operations, whose commands may be slow.
    pub(crate) fn connector(&self, credentials: &Credentials) -> Connector {
        let user = Some(credentials.user.clone().into_bytes());
        let password = Some(credentials.password.clone());
        Connector { user, password, ..self.connector.with_timeout(OPERATION_TIMEOUT) }
    }

    /// Tries members in turn on new connections, and gives the first success.
    ///
    /// The failure is `Unreachable` only if none has replied.
    pub(crate) fn try_members<T>(
        &self,
        attempt: impl Fn(Link) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let places: Vec<Place> = self.members.lock().iter().take(TRIES_MAX).cloned().collect();
        let (mut refusals, mut silence) = (Vec::new(), None);
        for place in &places {
            match self.connect(place).and_then(&attempt) {
                Ok(value) => return Ok(value),
                Err(failure) if failure.code == Code::Unreachable => silence = Some(failure),
                Err(failure) => refusals.push(failure),
            }
            if refusals.len() == REFUSALS_MAX {
                break;
            }
        }
        if refusals.is_empty()
            && !places.contains(&self.seed)
            && let Some(seed) = self.fallback()
        {
            return self.connect(seed).and_then(&attempt);
        }
        let refusal = refusals.into_iter().min_by_key(|failure| failure.code != Code::Login);
        Err(refusal.or(silence).expect("there is always a member"))
    }
}

/// A connection to a node, on which every wait and every reply has a limit.
pub(crate) struct Link {
    link: cluster::Link,
    pub(crate) place: Place,
}

impl tessera_admin::Query for Link {
    type Error = Failure;

    fn ask(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        Link::ask(self, words)
    }
}

impl Link {
    /// Logs in. Even the anonymous user does, since a client certificate may stand for another.
    pub(crate) fn log_in(&mut self, credentials: &Credentials) -> Result<(), Failure> {
        let outcome = self.link.log_in(Some(credentials.user.as_bytes()), &credentials.password);
        outcome.map_err(|error| failure(&self.place, error))
    }

    /// Fails if the server is a Sentinel. HELLO says so, and needs no permission.
    pub(crate) fn refuse_sentinel(&mut self) -> Result<(), Failure> {
        let hello = self.ask(&["HELLO", "2"])?;
        let mut fields = hello.array().unwrap_or_default().as_chunks::<2>().0.iter();
        if fields.any(|it| it[0].bytes() == Some(b"mode") && it[1].bytes() == Some(b"sentinel")) {
            return Err(Code::Refused.because(format!(
                "{} is a Sentinel, which has no data. Point the dashboard at a node of a cluster, \
                 or at a primary that SENTINEL MASTERS lists.",
                self.place
            )));
        }
        Ok(())
    }

    /// Sends a command. An error reply is `Ok`.
    pub(crate) fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Failure> {
        self.link.ask(words).map_err(|error| failure(&self.place, error))
    }

    /// Sends a command that must succeed.
    pub(crate) fn call<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Failure> {
        self.link.call(words).map_err(|error| failure(&self.place, error))
    }

    /// Sends commands with short replies in batches.
    pub(crate) fn ask_all<A: AsRef<[u8]>, C: AsRef<[A]>>(
        &mut self,
        commands: &[C],
    ) -> Result<Vec<Reply>, Failure> {
        self.link.ask_all(commands).map_err(|error| failure(&self.place, error))
    }

    /// All nodes, as this one sees them.
    pub(crate) fn view(&mut self) -> Result<Vec<SeenNode>, Failure> {
        self.link.view().map_err(|error| failure(&self.place, error))
    }

    /// Whether the node has closed the connection.
    pub(crate) fn is_closed(&mut self) -> bool {
        self.link.connection.is_closed()
    }
}

fn failure(place: &Place, error: LinkError) -> Failure {
    match error {
        LinkError::Unreachable(.., error) => {
            Code::Unreachable.because(format!("{place}: {}", reason(&error)))
        }
        LinkError::Sync(why) => Code::Refused.because(why),
        LinkError::Broken(fault) => Code::Unreachable.because(format!("{place}: {fault}")),
        LinkError::Login(refusal) if refusal.reply.starts_with("WRONGPASS") => {
            Code::Login.because("The user or the password is wrong, or the user is disabled.")
        }
        LinkError::Login(refusal) | LinkError::Refused(refusal) => {
            Failure::of_reply(refusal.reply.as_bytes())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_never_an_option() {
        let parse = |text| Place::parse(text).map(|place| place.to_string());
        assert_eq!(parse("db-1.example:7000").as_deref(), Some("db-1.example:7000"));
        assert_eq!(parse("[::1]:7000").as_deref(), Some("::1:7000"));
        for bad in ["--eval:1", "[-a]:1", ":1", "a:0", "a", "a b:1", "u:p@a:1", "a:1@2", "a:65536"]
        {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }
}
