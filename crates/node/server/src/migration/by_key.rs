//! MIGRATE: the way of keys to another server.
//!
//! One thread sends keys (`deferred.rs`), in the order in which clients have asked, and waits for
//! the other server meanwhile. Keys go in windows: those of one are packed and sent without waiting
//! for replies, then each is deleted here when the reply says that it is there. The connection is
//! kept for the next MIGRATE.
//!
//! Redis and Valkey refuse each other's form of a hash whose fields expire, and nothing tells which
//! of them listens. So such a hash is sent a second time, in the other form, if it is refused.
//!
//! Not here: what a key looks like on its way, and that nobody changes it meanwhile
//! ([`Engine::pack`]).
//!
//! [`Engine::pack`]: tessera_engine::Engine::pack

use crate::net::outgoing::Route;
use crate::net::tls::Link;
use crate::server::Server;
use crate::system::time;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::ToSocketAddrs;
use std::time::Duration;
use tessera_engine::{LargeParcel, Migration, Packed, Parcel, Piece, Undelivered};
use tessera_log::encode_command;
use tessera_rdb::Version;
use tessera_slot::Millis;
use tessera_store::Busy;
use tessera_table::Fail;

/// The most keys that are on their way, and held, at a time.
const WINDOW: usize = 128;
/// Bytes that are collected before they are sent.
const CHUNK: usize = 64 << 10;
/// The longest reply to a command that is read. An error is one line.
const LONGEST_REPLY: u64 = 4096;
/// How long an unused connection is kept, in milliseconds.
const KEPT_FOR: u64 = 10_000;
/// The most connections that are kept.
const MOST_KEPT: usize = 64;
/// How long the thread waits for a slot, or for writes, before it tries again.
const RETRY: Duration = Duration::from_millis(1);
/// How often it looks for a commit.
const AWAIT_COMMIT: Duration = Duration::from_micros(100);

/// The connections that are kept for the next MIGRATE.
#[derive(Default)]
pub(crate) struct Connections {
    /// By host and port. A leaf: a connection is taken out to be used.
    kept: Mutex<HashMap<(String, u16), Connection>>,
}

/// A connection to another server.
struct Connection {
    socket: BufReader<Link>,
    /// The database that was selected there last; `None`: unknown.
    db: Option<i64>,
    /// The socket's time limits, in milliseconds; 0: they are not set yet.
    timeout_ms: u64,
    /// The form in which hashes with fields that expire are sent.
    aging: Version,
    /// It was used before, so the other server may have closed it.
    is_old: bool,
    /// When it was used last, by the monotonic clock.
    used: Millis,
}

impl Connections {
    /// How many there are.
    pub(crate) fn len(&self) -> usize {
        self.kept.lock().len()
    }

    /// Closes those that were not used for a while.
    pub(crate) fn close_idle(&self, now: Millis) {
        self.kept.lock().retain(|_, connection| now.since(connection.used) <= KEPT_FOR);
    }

    fn take(&self, migration: &Migration) -> Option<Connection> {
        self.kept.lock().remove(&(migration.host.clone(), migration.port))
    }

    fn keep(&self, migration: &Migration, mut connection: Connection) {
        connection.is_old = true;
        connection.used = time::monotonic();
        let mut kept = self.kept.lock();
        if kept.len() >= MOST_KEPT {
            let oldest = kept.iter().min_by_key(|(_, connection)| connection.used);
            if let Some(oldest) = oldest.map(|(address, _)| address.clone()) {
                kept.remove(&oldest);
            }
        }
        kept.insert((migration.host.clone(), migration.port), connection);
    }
}

impl Connection {
    fn open(server: &Server, migration: &Migration) -> io::Result<Connection> {
        let timeout = Duration::from_millis(migration.timeout_ms);
        let mut found = (migration.host.as_str(), migration.port).to_socket_addrs()?;
        let address = found.next().ok_or(ErrorKind::NotFound)?;
        let socket = Route::to(address, &server.engine.config()).connect_within(timeout)?;
        socket.set_nodelay(true)?;
        let link = match server.engine.config().tls.cluster {
            true => Link::encrypted(socket, &server.tls, timeout)?,
            false => Link::plain(socket),
        };
        let socket = BufReader::new(link);
        let (aging, used) = (Version::V80, time::monotonic());
        Ok(Connection { socket, db: None, timeout_ms: 0, aging, is_old: false, used })
    }

    fn set_timeouts(&mut self, migration: &Migration) -> io::Result<()> {
        // A connection is not used again after an error.
        if std::mem::replace(&mut self.timeout_ms, migration.timeout_ms) == migration.timeout_ms {
            return Ok(());
        }
        let timeout = Some(Duration::from_millis(migration.timeout_ms));
        self.socket.get_ref().socket().set_read_timeout(timeout)?;
        self.socket.get_ref().socket().set_write_timeout(timeout)
    }

    /// The next reply: `None`, or the text of an error.
    fn read_reply(&mut self) -> io::Result<Option<String>> {
        let mut line = Vec::new();
        (&mut self.socket).take(LONGEST_REPLY).read_until(b'\n', &mut line)?;
        let Some(text) = line.strip_suffix(b"\r\n") else {
            return Err(ErrorKind::UnexpectedEof.into());
        };
        let error = text.strip_prefix(b"-");
        Ok(error.map(|text| String::from_utf8_lossy(text).into_owned()))
    }
}

/// Why the other server can no longer be spoken with.
struct Broken {
    /// `writing` or `reading`.
    doing: &'static str,
    /// Nothing was heard, though the other server had time: trying again takes as long.
    timed_out: bool,
    /// It has answered something, so some keys may be there.
    has_replied: bool,
}

impl Broken {
    fn of(doing: &'static str, has_replied: bool) -> impl Fn(io::Error) -> Broken {
        move |error| {
            let timed_out = matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut);
            Broken { doing, timed_out, has_replied }
        }
    }
}

/// Sends keys, and deletes here those that have arrived. `thread` is the calling thread's shard of
/// the global lock. False: there were none.
///
/// # Errors
/// Why some, or all, have stayed.
pub(crate) fn migrate(server: &Server, thread: usize, migration: &Migration) -> Result<bool, Fail> {
    let mut way = Way {
        server,
        thread,
        migration,
        any: false,
        refused: None,
        in_wrong_form: Some(Vec::new()),
    };
    let sent = way.send_all();
    server.wake_senders(usize::MAX);
    match (way.refused, sent) {
        (Some(text), _) => {
            let text = tessera_resp::without_arguments(&text);
            Err(Fail::text(format!("ERR Target instance replied with error: {text}")))
        }
        (None, Err(fail)) => Err(fail),
        (None, Ok(())) => Ok(way.any),
    }
}

/// A MIGRATE that is being carried out.
struct Way<'a> {
    server: &'a Server,
    thread: usize,
    migration: &'a Migration,
    /// There were keys to send.
    any: bool,
    /// The first error of the other server.
    refused: Option<String>,
    /// The keys that are to be sent again in the other form; `None` while they are.
    in_wrong_form: Option<Vec<Vec<u8>>>,
}

impl<'a> Way<'a> {
    fn send_all(&mut self) -> Result<(), Fail> {
        let migration = self.migration;
        let connections = &self.server.migrate_connections;
        let mut connection = match connections.take(migration) {
            Some(connection) => connection,
            None => self.connect()?,
        };
        for window in migration.keys.chunks(WINDOW) {
            self.announce(window)?;
            let mut sent = self.send(&mut connection, window)?;
            if let Err(broken) = &sent
                && connection.is_old
                && !broken.has_replied
                && !broken.timed_out
            {
                connection = self.connect()?;
                sent = self.send(&mut connection, window)?;
            }
            if let Some(keys) = self.in_wrong_form.take_if(|keys| !keys.is_empty() && sent.is_ok())
            {
                let is_valkeys = connection.aging == Version::V80;
                connection.aging = if is_valkeys { Version::V12 } else { Version::V80 };
                sent = self.send(&mut connection, &keys)?;
                self.in_wrong_form = Some(Vec::new());
            }
            if let Err(Broken { doing, .. }) = sent {
                let text = format!("IOERR error or timeout {doing} to target instance");
                return Err(Fail::text(text));
            }
            connection.is_old = false;
        }
        connections.keep(migration, connection);
        Ok(())
    }

    /// With durable writes: waits until this node's successors know that these keys are leaving.
    fn announce(&self, keys: &[Vec<u8>]) -> Result<(), Fail> {
        let gate = || self.server.commits.gate.get();
        let (generation, since) = (gate().generation, time::boot());
        let Some(offset) = patiently(|| self.server.engine.note_leaving(self.thread, keys)) else {
            return Ok(());
        };
        self.server.wake_senders(usize::MAX);
        loop {
            let gate = gate();
            if gate.generation != generation || gate.has_expired(since, time::boot()) {
                return Err(Fail::text("IOERR error or timeout writing to the in-sync replicas"));
            }
            if gate.offset >= Some(offset) {
                return Ok(());
            }
            std::thread::sleep(AWAIT_COMMIT);
        }
    }

    fn connect(&self) -> Result<Connection, Fail> {
        Connection::open(self.server, self.migration).map_err(|error| {
            // As elsewhere, where a refusal is met with the first write.
            Fail::text(match error.kind() {
                ErrorKind::ConnectionRefused => "IOERR error or timeout writing to target instance",
                _ => "IOERR error or timeout connecting to the client",
            })
        })
    }

    /// Sends the keys of a window, and deletes those that have arrived. The outer error is this
    /// node's, the inner one the connection's.
    fn send(
        &mut self,
        connection: &mut Connection,
        keys: &[Vec<u8>],
    ) -> Result<Result<(), Broken>, Fail> {
        let (greetings, parcels) = match self.write(connection, keys) {
            Ok(written) => written,
            Err(error) => return Ok(Err(Broken::of("writing", false)(error))),
        };
        let mut greeting_refused = None;
        for at in 0..greetings {
            match connection.read_reply() {
                Ok(refused) => greeting_refused = greeting_refused.or(refused),
                Err(error) => return Ok(Err(Broken::of("reading", at > 0)(error))),
            }
        }
        for (at, mut parcel) in parcels.into_iter().enumerate() {
            let refused = match connection.read_reply() {
                Ok(refused) => greeting_refused.clone().or(refused),
                Err(error) => return Ok(Err(Broken::of("reading", greetings + at > 0)(error))),
            };
            let may_have =
                |text: &String| text.starts_with("UNCOMMITTED") || text.starts_with("BUSYKEY");
            parcel.set_in_doubt(refused.as_ref().is_none_or(may_have));
            match refused {
                Some(text)
                    if (text.contains("payload version") || text.contains("Bad data format"))
                        && let Some(key) = parcel.aging_key()
                        && let Some(keys) = &mut self.in_wrong_form =>
                {
                    keys.push(key.to_vec());
                }
                Some(text) => {
                    connection.db = None;
                    self.refused.get_or_insert(text);
                }
                None if self.migration.copy => {}
                None => self.delete(&mut parcel)?,
            }
        }
        Ok(Ok(()))
    }

    /// Writes AUTH and SELECT, as far as they are needed, and then the keys. Gives how many replies
    /// come before those to the keys, and the keys that are on their way.
    fn write(
        &mut self,
        connection: &mut Connection,
        keys: &[Vec<u8>],
    ) -> io::Result<(usize, Vec<Parcel<'a>>)> {
        connection.set_timeouts(self.migration)?;
        let (mut out, mut greetings) = (Vec::new(), 0);
        if let Some(login) = &self.migration.login {
            let user = login.user.iter().map(Vec::as_slice);
            let words = [&b"AUTH"[..]].into_iter().chain(user).chain([&login.password[..]]);
            encode_command(&mut out, &words.collect::<Vec<_>>());
            greetings += 1;
        }
        if connection.db != Some(self.migration.target_db) {
            encode_command(&mut out, &["SELECT", &self.migration.target_db.to_string()]);
            greetings += 1;
        }
        let mut parcels = Vec::new();
        for key in keys {
            match self.pack(key, connection.aging, &mut out) {
                Packed::Nothing => {}
                Packed::Whole(parcel) => parcels.push(parcel),
                Packed::Large(parcel, mut large) => {
                    if self.write_large(connection, &mut large, &mut out)? {
                        parcels.push(parcel);
                    }
                }
            }
            if !parcels.is_empty() && out.len() >= CHUNK {
                connection.socket.get_mut().write_all(&out)?;
                out.clear();
            }
        }
        if parcels.is_empty() {
            return Ok((0, parcels));
        }
        connection.socket.get_mut().write_all(&out)?;
        connection.db = Some(self.migration.target_db);
        self.any = true;
        Ok((greetings, parcels))
    }

    fn pack(&self, key: &[u8], aging: Version, out: &mut Vec<u8>) -> Packed<'a> {
        let engine = &self.server.engine;
        let mut packed =
            patiently(|| engine.pack(self.thread, time::unix(), self.migration, key, aging, out));
        if let Packed::Whole(parcel) | Packed::Large(parcel, _) = &mut packed {
            parcel.set_in_doubt(true);
        }
        packed
    }

    /// Writes the command for a large value. False: the value has vanished before that.
    fn write_large(
        &self,
        connection: &mut Connection,
        large: &mut LargeParcel<'_>,
        out: &mut Vec<u8>,
    ) -> io::Result<bool> {
        loop {
            match patiently(|| large.write_on(out)) {
                Piece::More => {}
                Piece::Last => return Ok(true),
                Piece::Nothing => return Ok(false),
                // The other server waits for the rest, which does not come.
                Piece::Torn => return Err(ErrorKind::InvalidData.into()),
            }
            if out.len() >= CHUNK {
                connection.socket.get_mut().write_all(out)?;
                out.clear();
            }
        }
    }

    /// Deletes a key that has arrived. However long its slot is locked, or writes are paused: both
    /// servers would have it.
    fn delete(&self, parcel: &mut Parcel<'_>) -> Result<(), Fail> {
        loop {
            match self.server.engine.delivered(self.thread, time::unix(), parcel) {
                Ok(()) => return Ok(()),
                Err(Undelivered::Busy) => std::thread::sleep(RETRY),
                Err(Undelivered::Demoted) => {
                    return Err(Fail::text(
                        "UNBLOCKED force unblock from blocking operation, instance state changed \
                         (master -> replica?)",
                    ));
                }
            }
        }
    }
}

/// Tries until the slot is free.
fn patiently<T>(mut attempt: impl FnMut() -> Result<T, Busy>) -> T {
    loop {
        match attempt() {
            Ok(done) => return done,
            Err(_) => std::thread::sleep(RETRY),
        }
    }
}
