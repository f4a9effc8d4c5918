//! A logged-in connection to one node, in RESP2.

use std::io;
use std::time::{Duration, Instant};

use super::{SeenNode, parse_nodes};
use crate::{
    Address, ConnectOptions, Connection, Fault, Reply, auth_command, reason, without_arguments,
};

/// How many commands of a pipeline are in flight.
const BATCH: usize = 256;

/// How long a limited reply may take after its first bytes.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

/// How many reads a limited reply may take. At 16 KiB each, this bounds it to 64 MiB.
const READS_MAX: usize = 4096;

/// An error reply to a command that must succeed. The text is redis-cli's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("Node {address} replied with error:\n{reply}")]
pub struct Refusal {
    address: String,
    /// The error, with its code.
    pub reply: String,
}

impl Refusal {
    /// The node at `address` has sent this error.
    pub fn new(address: String, reply: &[u8]) -> Refusal {
        Refusal { address, reply: String::from_utf8_lossy(reply).into_owned() }
    }
}

/// Why a node has given no usable reply. The texts are redis-cli's.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// No connection can be made. The first field is [`Connector::product`].
    #[error("Could not connect to {0} at {1}: {why}", why = reason(.2))]
    Unreachable(&'static str, Address, io::Error),
    /// The node refuses the login.
    #[error("AUTH failed: {} (node {})", .0.reply, .0.address)]
    Login(Refusal),
    /// The connection has failed or timed out, and must not be used again.
    #[error("Error: {0}")]
    Broken(#[from] Fault),
    /// The node has replied with an error. The connection is good.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The node has sent this line instead of a snapshot.
    #[error("SYNC with master failed: {0}")]
    Sync(String),
}

/// How to connect to any node of a cluster.
#[derive(Clone)]
pub struct Connector {
    /// TLS, and the timeout for connecting.
    pub options: ConnectOptions,
    /// The ACL user; `None`: the default one.
    pub user: Option<Vec<u8>>,
    /// Without a password there is no login.
    pub password: Option<Vec<u8>>,
    /// How long a node may be silent.
    pub reply_timeout: Option<Duration>,
    /// Whether the size and the duration of a reply are limited, for callers that are servers.
    pub limits_replies: bool,
    /// The server's name in messages.
    pub product: &'static str,
}

impl Connector {
    /// A connector without a login or limits on replies.
    pub fn new(options: ConnectOptions) -> Connector {
        Connector {
            options,
            user: None,
            password: None,
            reply_timeout: None,
            limits_replies: false,
            product: "Tessera",
        }
    }

    /// A copy with this timeout for replies, and for connecting unless that has its own.
    pub fn with_timeout(&self, timeout: Duration) -> Connector {
        let mut connector = Connector { reply_timeout: Some(timeout), ..self.clone() };
        connector.options.timeout.get_or_insert(timeout);
        connector
    }

    /// Connects to a node and logs in.
    pub fn open(&self, host: &str, port: u16) -> Result<Link, LinkError> {
        let address = Address::Tcp(host.to_owned(), port);
        let connection = Connection::open(&address, &self.options)
            .map_err(|error| LinkError::Unreachable(self.product, address, error))?;
        let is_limited = self.limits_replies;
        let mut link = Link { host: host.to_owned(), port, connection, database: 0, is_limited };
        if let Some(timeout) = self.reply_timeout {
            link.connection.set_timeout(timeout).map_err(Fault::Io)?;
        }
        if let Some(password) = &self.password {
            link.log_in(self.user.as_deref(), password)?;
        }
        Ok(link)
    }
}

/// A connection to a node. It never reconnects, so MULTI and SELECT are safe on it.
#[derive(Debug)]
pub struct Link {
    pub(super) host: String,
    pub(super) port: u16,
    /// For callers that send and receive separately.
    pub connection: Connection,
    database: u32,
    is_limited: bool,
}

impl Link {
    /// The node's address as `host:port`.
    pub fn place(&self) -> String {
        format!("{}:{}", self.host, self.port)
    }

    /// Sends AUTH.
    pub fn log_in(&mut self, user: Option<&[u8]>, password: &[u8]) -> Result<(), LinkError> {
        match self.call(&auth_command(user, password)) {
            Err(LinkError::Refused(refusal)) => Err(LinkError::Login(refusal)),
            reply => reply.map(drop),
        }
    }

    /// Selects a database, unless the last call has selected it.
    pub fn select(&mut self, database: u32) -> Result<(), LinkError> {
        if self.database != database {
            self.call(&["SELECT", &database.to_string()])?;
            self.database = database;
        }
        Ok(())
    }

    /// Sends a command. An error reply is `Ok`.
    pub fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, LinkError> {
        self.connection.send(words)?;
        Ok(self.receive()?)
    }

    /// Sends a command that must succeed.
    pub fn call<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, LinkError> {
        match self.ask(words)? {
            Reply::Error(why) => Err(Refusal::new(self.place(), &why).into()),
            reply => Ok(reply),
        }
    }

    /// Pipelines commands with short replies. Error replies are `Ok`.
    pub fn ask_all<A: AsRef<[u8]>>(
        &mut self,
        commands: &[impl AsRef<[A]>],
    ) -> Result<Vec<Reply>, LinkError> {
        let mut replies = Vec::with_capacity(commands.len());
        for batch in commands.chunks(BATCH) {
            self.connection.send_all(batch)?;
            for _ in batch {
                replies.push(self.receive()?);
            }
        }
        Ok(replies)
    }

    /// All nodes, as this one sees them. A malformed reply gives none.
    pub fn view(&mut self) -> Result<Vec<SeenNode>, LinkError> {
        let text = self.call(&["CLUSTER", "NODES"])?.text().unwrap_or_default();
        Ok(parse_nodes(&text).unwrap_or_default())
    }

    fn receive(&mut self) -> Result<Reply, Fault> {
        let mut begun = None;
        let mut reads = 0;
        loop {
            match self.connection.arrived()? {
                Some(Reply::Error(why)) => return Ok(Reply::Error(without_arguments(why))),
                Some(reply) => return Ok(reply),
                None => self.connection.fill()?,
            }
            reads += 1;
            let begun = begun.get_or_insert_with(Instant::now);
            if self.is_limited && (reads > READS_MAX || begun.elapsed() > TRANSFER_TIMEOUT) {
                return Err(io::Error::other("the reply is too large to show").into());
            }
        }
    }
}
