//! One user's connection: logged in, in a database, maybe in a transaction or subscribed.
//!
//! A [`Session`] sends commands and shows what comes back. It follows redirections if it is asked
//! to, connects again when that is needed, and keeps track of what the prompt shows.

use std::io::{self, IsTerminal as _};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tessera_client::{
    Address, ConnectOptions, Connection, Fault, Interrupts, Redirection, Reply, auth_command,
    reason,
};
use tessera_platform::os::AUTHORITIES;
use tessera_tls::{Files, tool_config};

use super::fallback::changes_one_node;
use super::options::{Options, number, text};
use super::screen;

/// Why something did not work.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// There is no connection, or it cannot be used. The whole text.
    #[error("{0}")]
    Said(String),
    /// A check has found neither that all is well nor that something is wrong. The exit code is 2.
    #[error("{0}")]
    NoVerdict(String),
    /// A cluster command cannot proceed. The text belongs to its output.
    #[error("{0}")]
    Blocked(String),
    /// The reason was shown already.
    #[error("")]
    Silent,
    /// The connection broke.
    #[error("Error: {0}")]
    Broken(#[from] Fault),
    /// A system call on a file or a terminal has failed.
    #[error("Error: {}", reason(.0))]
    System(#[from] io::Error),
}

/// The effect of a command on the session, apart from its reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Other,
    Monitor,
    Shutdown,
    Subscribe,
    Unsubscribe,
    Synchronise,
    Select,
    Auth,
    Multi,
    Exec,
    Discard,
    Reset,
    Hello,
}

impl Kind {
    fn of(words: &[Vec<u8>]) -> Kind {
        let name = words.first().map(|name| name.to_ascii_lowercase()).unwrap_or_default();
        match (name.as_slice(), words.len()) {
            (b"monitor", _) => Kind::Monitor,
            (b"shutdown", _) => Kind::Shutdown,
            (b"subscribe" | b"psubscribe" | b"ssubscribe", _) => Kind::Subscribe,
            (b"unsubscribe" | b"punsubscribe" | b"sunsubscribe", _) => Kind::Unsubscribe,
            (b"sync" | b"psync", _) => Kind::Synchronise,
            (b"select", 2) => Kind::Select,
            (b"auth", 2 | 3) => Kind::Auth,
            (b"multi", 1) => Kind::Multi,
            (b"exec", 1) => Kind::Exec,
            (b"discard", 1) => Kind::Discard,
            (b"reset", 1) => Kind::Reset,
            (b"hello", _) => Kind::Hello,
            _ => Kind::Other,
        }
    }
}

/// How many channels the connection listens to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Subscriptions {
    /// Channels and patterns.
    channels: i64,
    shard_channels: i64,
}

impl Subscriptions {
    fn is_any(self) -> bool {
        self.channels > 0 || self.shard_channels > 0
    }
}

/// A user's connection.
#[derive(Debug)]
pub(crate) struct Session {
    /// `database` in it is the one that is wanted, `host` and `port` are where the server is now.
    pub(crate) options: Options,
    connect_options: ConnectOptions,
    /// The server with this unix socket has not sent us elsewhere.
    uses_socket: bool,
    connection: Option<Connection>,
    /// The database that the connection is in.
    database: i64,
    speaks_resp3: bool,
    /// In a transaction: the database before it.
    before_transaction: Option<i64>,
    subscriptions: Subscriptions,
    /// Commands are typed one after the other.
    pub(crate) is_interactive: bool,
    /// Errors are red.
    pub(crate) has_colours: bool,
    interrupts: Option<Arc<Interrupts>>,
}

impl Session {
    /// A session that is not connected yet.
    ///
    /// # Errors
    /// If a certificate cannot be used.
    pub(crate) fn new(options: Options) -> Result<Session, Failure> {
        let tls = if options.tls { Some(encryption(&options)?) } else { None };
        let connect_options = ConnectOptions {
            tls,
            timeout: options.connect_timeout,
            prefers_ipv6: options.family == Some(6),
        };
        Ok(Session {
            uses_socket: options.socket.is_some(),
            options,
            connect_options,
            connection: None,
            database: 0,
            speaks_resp3: false,
            before_transaction: None,
            subscriptions: Subscriptions::default(),
            is_interactive: false,
            has_colours: false,
            interrupts: None,
        })
    }

    /// From now on Ctrl-C ends a wait, not the program.
    pub(crate) fn notice_interrupts(&mut self) -> io::Result<()> {
        self.interrupts = Some(Arc::new(Interrupts::listen()?));
        Ok(())
    }

    /// How to connect.
    pub(crate) fn connect_options(&self) -> &ConnectOptions {
        &self.connect_options
    }

    /// Where the server is.
    fn address(&self) -> Address {
        match &self.options.socket {
            Some(path) if self.uses_socket => Address::Unix(path.clone()),
            _ => Address::Tcp(self.options.host.clone(), self.options.port),
        }
    }

    /// Makes another server the one to talk to.
    pub(crate) fn move_to(&mut self, host: String, port: u16) {
        self.options.host = host;
        self.options.port = port;
        self.uses_socket = false;
        self.connection = None;
    }

    /// Connects again: logs in, chooses the protocol and the database.
    ///
    /// # Errors
    /// If there is no connection. If there is one, but the server refuses the user or the database,
    /// it stays: some commands work all the same.
    pub(crate) fn connect(&mut self) -> Result<(), Failure> {
        self.connection = None;
        self.database = 0;
        self.speaks_resp3 = false;
        self.before_transaction = None;
        self.subscriptions = Subscriptions::default();
        let address = self.address();
        let mut connection =
            Connection::open(&address, &self.connect_options).map_err(|error| {
                let product = self.options.names.product;
                Failure::Said(format!(
                    "Could not connect to {product} at {address}: {}",
                    reason(&error)
                ))
            })?;
        connection.interrupts = self.interrupts.clone();
        if let Some(limit) = self.options.reply_timeout {
            connection.set_timeout(limit)?;
        }
        self.connection = Some(connection);
        self.log_in()?;
        self.select()?;
        self.choose_protocol()
    }

    fn log_in(&mut self) -> Result<(), Failure> {
        let Some(password) = self.options.password.clone() else { return Ok(()) };
        let user = self.options.user.clone();
        match self.ask(&auth_command(user.as_deref(), &password))? {
            Reply::Error(why) => Err(Failure::Said(format!("AUTH failed: {}", text(&why)))),
            _ => Ok(()),
        }
    }

    fn select(&mut self) -> Result<(), Failure> {
        let wanted = self.options.database;
        if wanted == self.database {
            return Ok(());
        }
        match self.ask(&["SELECT", &wanted.to_string()])? {
            Reply::Error(why) => {
                Err(Failure::Said(format!("SELECT {wanted} failed: {}", text(&why))))
            }
            _ => {
                self.database = wanted;
                Ok(())
            }
        }
    }

    fn choose_protocol(&mut self) -> Result<(), Failure> {
        let must = self.options.protocol == Some(3);
        let is_better = self.options.protocol.is_none() && self.options.output.format.is_json();
        if !must && !is_better {
            return Ok(());
        }
        if let Reply::Error(why) = self.ask(&["HELLO", "3"])? {
            let why = format!("HELLO 3 failed: {}", text(&why));
            if must {
                return Err(Failure::Said(why));
            }
            eprintln!("{why}");
            return Ok(());
        }
        self.speaks_resp3 = true;
        Ok(())
    }

    /// The connection.
    ///
    /// # Errors
    /// If there is none.
    pub(crate) fn connection(&mut self) -> Result<&mut Connection, Failure> {
        self.connection.as_mut().ok_or(Failure::Broken(Fault::Closed))
    }

    /// Sends a command and gives its reply, which is not shown.
    pub(crate) fn ask<A: AsRef<[u8]>>(&mut self, words: &[A]) -> Result<Reply, Failure> {
        let connection = self.connection()?;
        connection.send(words)?;
        loop {
            match connection.receive()? {
                Reply::Push(_) => {}
                Reply::Error(why) => {
                    return Ok(Reply::Error(tessera_client::without_arguments(why)));
                }
                reply => return Ok(reply),
            }
        }
    }

    /// Runs the command of the command line. Messages that it asks for are shown until the end.
    pub(crate) fn run_once(&mut self, words: &[Vec<u8>]) -> Result<(), Failure> {
        if let Err(failure) = self.connect() {
            if self.connection.is_none() {
                return Err(failure);
            }
            eprintln!("{failure}");
        }
        self.run(words, self.options.repeat)?;
        while self.subscriptions.is_any() {
            let message = self.connection()?.receive()?;
            self.show(&message, false);
        }
        Ok(())
    }

    /// Runs a command so often, without end if that is negative, and shows the replies.
    ///
    /// # Errors
    /// If the connection breaks; or by a reply that is an error, if the options want that.
    pub(crate) fn run(&mut self, words: &[Vec<u8>], repeat: i64) -> Result<(), Failure> {
        if let Some(interrupts) = &self.interrupts {
            // One that nobody waited for.
            interrupts.take();
        }
        // A person sees the node in the prompt.
        let is_typed = || self.is_interactive && io::stdin().is_terminal();
        if self.options.uses_fallback && changes_one_node(words) && !is_typed() {
            let why = "This command changes one node, so it is not sent to a fallback. Use -h.";
            return Err(Failure::Said(why.to_owned()));
        }
        let mut left = repeat;
        while left != 0 {
            left = if left > 0 { left - 1 } else { left };
            if self.connection.as_mut().is_none_or(Connection::is_closed) {
                self.connect()?;
            }
            while let Some(redirection) = self.exchange(words)? {
                self.follow(redirection)?;
            }
            if !self.options.interval.is_zero() {
                std::thread::sleep(self.options.interval);
            }
        }
        Ok(())
    }

    /// Connects to where a command belongs.
    fn follow(&mut self, to: Redirection) -> Result<(), Failure> {
        let host = to.host_or(&self.options.host).to_owned();
        self.move_to(host, to.port);
        if self.is_interactive {
            let (slot, place) = (to.slot, self.address());
            screen::print(format!("-> Redirected to slot [{slot}] located at {place}\n"));
        }
        self.connect()?;
        if to.asks
            && let Reply::Error(why) = self.ask(&["ASKING"])?
        {
            return Err(Failure::Said(format!("ASKING failed: {}", text(&why))));
        }
        Ok(())
    }

    /// Sends a command once, and shows its reply or gives the redirection that it is.
    fn exchange(&mut self, words: &[Vec<u8>]) -> Result<Option<Redirection>, Failure> {
        let kind = Kind::of(words);
        self.connection()?.send(words)?;
        if kind == Kind::Synchronise {
            screen::print("Entering replica output mode...  (press Ctrl-C to quit)\n");
            return super::transfer::replica::follow(self).map(|()| None);
        }
        let is_text = replies_with_text(words);
        let shows_wait = self.is_interactive && io::stdout().is_terminal();
        self.connection()?.clock = (shows_wait && kind != Kind::Monitor).then_some(show_wait);
        let mut confirmations = match kind {
            Kind::Subscribe | Kind::Unsubscribe => (words.len() - 1).max(1),
            _ => 0,
        };
        loop {
            let reply = match self.receive(confirmations > 0) {
                Err(Failure::Broken(fault)) if fault.is_close() && kind == Kind::Shutdown => {
                    self.connection = None;
                    return Ok(None);
                }
                reply => reply?,
            };
            if let Reply::Error(error) = &reply {
                if self.options.follows
                    && let Some(to) = Redirection::read(error)
                {
                    return Ok(Some(to));
                }
                if self.options.fails && !self.is_interactive {
                    return Err(Failure::Said(text(error)));
                }
            }
            // Whoever listens to messages knows that they take their time.
            self.connection()?.clock = None;
            self.show(&reply, is_text);
            let is_message = self.is_message(&reply);
            if is_message && confirms(&reply, &words[0]) {
                self.count_subscriptions(&reply);
                confirmations = confirmations.saturating_sub(1);
                if confirmations > 0 {
                    continue;
                }
            } else if is_message || matches!(reply, Reply::Push(_)) {
                continue;
            }
            if kind == Kind::Monitor && !matches!(reply, Reply::Error(_)) {
                continue;
            }
            self.note(kind, words, &reply)?;
            return Ok(None);
        }
    }

    /// The next reply. Messages are replies as long as the user is subscribed or about to be.
    fn receive(&mut self, wants_messages: bool) -> Result<Reply, Failure> {
        loop {
            let reply = self.connection()?.receive()?;
            if !matches!(reply, Reply::Push(_)) || wants_messages || self.subscriptions.is_any() {
                return Ok(reply);
            }
            if self.options.shows_pushes {
                screen::print(self.options.output.show_push(&reply));
            }
        }
    }

    fn show(&self, reply: &Reply, is_text: bool) {
        let text = self.options.output.show(reply, is_text);
        match reply {
            Reply::Error(_) if self.has_colours => {
                screen::print([b"\x1b[31m", text.trim_ascii_end(), b"\x1b[0m\n"].concat());
            }
            _ => screen::print(text),
        }
    }

    /// Whether this is a published message, or confirms a subscription.
    fn is_message(&self, reply: &Reply) -> bool {
        let parts = match reply {
            Reply::Push(parts) => parts,
            Reply::Array(parts) if !self.speaks_resp3 => parts,
            _ => return false,
        };
        let kind = parts.first().and_then(Reply::bytes).unwrap_or_default();
        parts.len() >= 3 && (kind.ends_with(b"message") || kind.ends_with(b"subscribe"))
    }

    fn count_subscriptions(&mut self, confirmation: &Reply) {
        let parts = confirmation.array().unwrap_or_default();
        let Some(count) = parts.get(2).and_then(Reply::integer) else { return };
        match parts[0].bytes() {
            Some(b"ssubscribe" | b"sunsubscribe") => self.subscriptions.shard_channels = count,
            _ => self.subscriptions.channels = count,
        }
    }

    /// Notes what a command has changed.
    fn note(&mut self, kind: Kind, words: &[Vec<u8>], reply: &Reply) -> Result<(), Failure> {
        let is_refused = matches!(reply, Reply::Error(_));
        match kind {
            Kind::Select if !is_refused => self.set_database(number(&words[1])),
            Kind::Auth => return self.select(),
            Kind::Multi if !is_refused => self.before_transaction = Some(self.database),
            Kind::Exec => {
                let before = self.before_transaction.take();
                if let (Reply::Error(_) | Reply::Null, Some(before)) = (reply, before) {
                    self.set_database(before);
                }
            }
            Kind::Discard if !is_refused => {
                let before = self.before_transaction.take();
                self.set_database(before.unwrap_or(self.database));
            }
            Kind::Reset if !is_refused => {
                self.before_transaction = None;
                self.subscriptions = Subscriptions::default();
                self.speaks_resp3 = false;
                self.set_database(0);
            }
            Kind::Hello if !is_refused => self.speaks_resp3 = matches!(reply, Reply::Map(_)),
            _ => {}
        }
        Ok(())
    }

    fn set_database(&mut self, number: i64) {
        self.database = number;
        self.options.database = number;
    }

    /// Ends the connection after something went wrong with it.
    pub(crate) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Whether messages come at any time.
    pub(crate) fn is_subscribed(&self) -> bool {
        self.connection.is_some() && self.subscriptions.is_any()
    }

    /// Shows the messages that have arrived.
    pub(crate) fn show_messages(&mut self) -> Result<(), Failure> {
        while let Some(message) = self.connection()?.arrived()? {
            self.show(&message, false);
        }
        Ok(())
    }

    /// The prompt shown before the user's input.
    pub(crate) fn prompt(&self) -> String {
        if self.connection.is_none() {
            return "not connected> ".to_owned();
        }
        let mut prompt = match self.address() {
            Address::Unix(path) => {
                let product = self.options.names.product.to_lowercase();
                format!("{product} {}", path.display())
            }
            Address::Tcp(host, port) if host.contains(':') => format!("[{host}]:{port}"),
            place => place.to_string(),
        };
        if self.database != 0 {
            prompt.push_str(&format!("[{}]", self.database));
        }
        if self.before_transaction.is_some() {
            prompt.push_str("(TX)");
        }
        if self.subscriptions.is_any() {
            prompt.push_str("(subscribed mode)");
        }
        prompt.push_str("> ");
        prompt
    }

    /// The time between two steps of a mode that samples.
    pub(crate) fn interval_or(&self, usual: Duration) -> Duration {
        Some(self.options.interval).filter(|interval| !interval.is_zero()).unwrap_or(usual)
    }
}

/// Shows for how many seconds a command waits; 0: no longer.
fn show_wait(seconds: u64) {
    screen::print(match seconds {
        0 => "\r\x1b[K".to_owned(),
        _ => format!("\r(waiting for {seconds} s; Ctrl-C ends it)\x1b[K"),
    });
}

/// Whether a message confirms the command of this name.
fn confirms(message: &Reply, name: &[u8]) -> bool {
    let kind = message.array().and_then(|parts| parts.first()?.bytes());
    kind.is_some_and(|kind| kind.eq_ignore_ascii_case(name))
}

/// Whether a command replies with lines for people. RESP3 says so itself, RESP2 does not.
fn replies_with_text(words: &[Vec<u8>]) -> bool {
    let word = |at: usize| words.get(at).map(|word| word.to_ascii_lowercase()).unwrap_or_default();
    let (name, sub) = (word(0), word(1));
    match (name.as_slice(), sub.as_slice()) {
        (b"info" | b"lolwut", _) => true,
        (b"debug", b"htstats" | b"htstats-key" | b"client-eviction") => true,
        (b"memory", b"malloc-stats" | b"doctor") => true,
        (b"client", b"list" | b"info") => true,
        (b"proxy", b"info") => true,
        (b"cluster", b"nodes" | b"info") | (b"latency", b"doctor") => words.len() == 2,
        (b"latency", b"graph") => words.len() == 3,
        _ => false,
    }
}

/// Files on this machine.
#[derive(Debug)]
pub struct Disk;

impl Files for Disk {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        std::fs::read(path)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let paths = std::fs::read_dir(directory)?;
        paths.map(|entry| Ok(entry?.path().to_string_lossy().into_owned())).collect()
    }
}

type Encryption = (Arc<rustls::ClientConfig>, Option<rustls::pki_types::ServerName<'static>>);

/// Builds the TLS settings from the options.
fn encryption(options: &Options) -> Result<Encryption, Failure> {
    let mut files = options.tls_files.clone();
    if files.ca_cert_file.is_empty() && files.ca_cert_dir.is_empty() {
        let usual = AUTHORITIES.iter().find(|path| Path::new(path).exists());
        match (std::env::var("SSL_CERT_DIR"), usual) {
            (Ok(own), _) => files.ca_cert_dir = own,
            (_, Some(&path)) if Path::new(path).is_dir() => files.ca_cert_dir = path.to_owned(),
            (_, Some(&path)) => files.ca_cert_file = path.to_owned(),
            (_, None) => {}
        }
    }
    let config = tool_config(&files, options.trusts_all, &Disk);
    let config = config
        .map_err(|error| Failure::Said(format!("Could not negotiate a TLS connection: {error}")))?;
    Ok((Arc::new(config), options.server_name.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_for_people_are_known_by_their_commands() {
        let is_text = |line: &str| {
            replies_with_text(&line.split(' ').map(|word| word.into()).collect::<Vec<_>>())
        };
        for line in ["INFO", "info memory", "cluster NODES", "client list", "latency graph x"] {
            assert!(is_text(line), "{line}");
        }
        for line in ["get info", "cluster slots", "cluster nodes x", "latency graph", "client id"] {
            assert!(!is_text(line), "{line}");
        }
    }
}
