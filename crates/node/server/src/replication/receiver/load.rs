//! Loading the payload of a full synchronization, as `repl-diskless-load` wants it.
//!
//! | | with data | without |
//! | --- | --- | --- |
//! | `disabled`, `on-empty-db` | received into a file, then loaded | loaded as it comes |
//! | `swapdb` | loaded beside the old data, which it then replaces | loaded as it comes |
//! | `flush-before-load` | the old data is dropped, loaded as it comes | loaded as it comes |
//!
//! So a primary that fails meanwhile leaves a replica with its data, unless it was to be dropped
//! first, or the disk has no room for the file. The append-only file begins again with the payload
//! as its base, if it could be kept.

use super::Receiver;
use super::keepalive::{Source, while_loading};
use crate::persistence::snapshots::{KeptFile, Spool, Spooled};
use crate::persistence::{Into, Precaution, Watch, count_keys, fill, make_room};
use crate::server::{Server, random_id};
use std::io::{self, ErrorKind, Read};
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tessera_config::table::replication::ReplDisklessLoad;
use tessera_dataset::{LoadOptions, Loaded, Progress};
use tessera_engine::{Mode, StagedLibraries};
use tessera_log::Log;
use tessera_replication::{FollowEffect, FollowEvent, Position};
use tessera_store::ExclusiveGuard;
use tessera_table::Fail;

/// Bytes that are written to a file at once.
const PIECE: usize = 256 << 10;
/// How often the cluster core is asked whether the old data may go.
const ASK_EVERY: Duration = Duration::from_millis(2);
/// How often the primary hears from a replica that sets its data aside.
const BUSY_EVERY: Duration = Duration::from_millis(100);

const NOT_WANTED: &str = "another primary is to be followed";
const ELECTED: &str = "this node has been elected in its place, or may have the last in-sync copy";

/// How a payload is taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    /// As it comes. The old data, if there is any, is dropped before.
    Direct,
    /// Into a file. The old data is dropped when that is whole.
    File,
    /// As it comes, into a keyspace that then replaces the old one.
    Staged,
}

/// The payload as it comes: reading from it reads from the connection.
struct Payload<'a> {
    receiving: &'a mut Receiver,
    /// Gets everything that is read, as long as it can be written.
    copy: Option<Spool>,
    /// It is loaded beside the old data, so waiting for the rest takes memory.
    is_second_copy: bool,
}

impl<'a> Payload<'a> {
    fn of(receiving: &'a mut Receiver) -> Payload<'a> {
        Payload { receiving, copy: None, is_second_copy: false }
    }

    /// As [`Payload::of`], for somebody who wants no file of it. The append-only file does.
    fn copied(receiving: &'a mut Receiver) -> Payload<'a> {
        let wants_copy = receiving.server.persistence.aof.is_on();
        let copy = wants_copy.then(|| Spool::create_kept(Path::new("."))).transpose();
        Payload { copy: copy.inspect_err(cannot_keep).ok().flatten(), ..Payload::of(receiving) }
    }

    fn kept(self) -> Option<KeptFile> {
        self.copy?.finish_kept().inspect_err(cannot_keep).ok()?.1
    }
}

fn cannot_keep(error: &io::Error) {
    tracing::warn!("The PRIMARY's data cannot be kept for the append-only file: {error}");
}

impl Read for Payload<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let receiving = &mut *self.receiving;
        if !receiving.is_wanted() {
            return Err(io::Error::other(NOT_WANTED));
        }
        while receiving.payload.is_empty() && !receiving.payload_ended {
            if !receiving.is_wanted() {
                return Err(io::Error::other(NOT_WANTED));
            }
            if !receiving.is_connected() {
                return Err(ErrorKind::ConnectionAborted.into());
            }
            receiving.step();
            if self.is_second_copy && receiving.is_primary_silent() {
                receiving.lost("the primary is silent here and on the cluster bus");
            }
        }
        let count = receiving.payload.read(out)?;
        if let Some(copy) = &mut self.copy
            && let Err(error) = copy.write(&out[..count])
        {
            cannot_keep(&error);
            self.copy = None;
        }
        Ok(count)
    }
}

impl Source for Payload<'_> {
    fn receiver(&mut self) -> &mut Receiver {
        self.receiving
    }
}

/// A payload that is whole.
struct Received<'a> {
    receiving: &'a mut Receiver,
    file: Spooled,
}

impl Read for Received<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if !self.receiving.is_wanted() {
            return Err(io::Error::other(NOT_WANTED));
        }
        self.receiving.publish();
        self.file.read(out)
    }
}

impl Source for Received<'_> {
    fn receiver(&mut self) -> &mut Receiver {
        self.receiving
    }
}

/// Watches a payload being loaded.
struct Taking {
    server: Arc<Server>,
    version: u64,
    /// Keys for which `key-load-delay` has been waited.
    keys: u64,
    /// Libraries of functions, which come into use when all is loaded.
    libraries: StagedLibraries,
}

impl Taking {
    fn of(receiving: &Receiver) -> Taking {
        let (server, version) = (Arc::clone(&receiving.server), receiving.version);
        Taking { server, version, keys: 0, libraries: StagedLibraries::default() }
    }
}

impl Watch for Taking {
    fn memory_when_saved(&mut self, bytes: u64) {
        self.server.persistence.loading.set_memory_when_saved(bytes);
    }

    fn look(&mut self, progress: Progress) -> ControlFlow<()> {
        let loading = &self.server.persistence.loading;
        loading.set_keys(progress.keys, progress.expired);
        loading.note(progress.bytes);
        let new = progress.keys.saturating_sub(std::mem::replace(&mut self.keys, progress.keys));
        let micros = || self.server.engine.config().persistence.key_load_delay;
        match crate::persistence::delay::delay(new, micros, || {
            self.server.receiver.is_current(self.version)
        }) {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    }

    fn function(&mut self, code: &[u8]) -> Result<(), Fail> {
        tessera_engine::stage_library(&self.server.engine, &mut self.libraries, code)
    }
}

impl Receiver {
    /// Replaces all data by the payload's, which is about to come.
    pub(super) fn synchronise(&mut self) {
        self.owes_base = self.server.persistence.aof.is_on();
        let lacks_disk = std::mem::take(&mut self.lacks_disk);
        match self.way() {
            Way::File if lacks_disk => {
                tracing::warn!("The disk is full, so the PRIMARY's data is loaded as it comes.");
                self.load(None);
            }
            Way::Direct => self.load(None),
            Way::Staged => self.load_staged(),
            Way::File => match self.receive() {
                Ok(file) => self.load(Some(file)),
                Err(error) => {
                    tracing::warn!("The PRIMARY's data was not received whole: {error}");
                    self.lacks_disk =
                        matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
                            && !make_room(&self.server.engine.config());
                    self.event(FollowEvent::Failed, &[]);
                    self.end_load();
                }
            },
        }
    }

    /// Waits until the old data may be replaced. Returns where the payload's log begins, or `None`
    /// if the data must stay.
    fn release(&mut self) -> Option<Position> {
        if self.may_have_more()
            && let Some(precaution) = Precaution::begin(&self.server)
        {
            while !precaution.ends_within(BUSY_EVERY) {
                if !self.is_wanted() {
                    return None;
                }
                self.event(FollowEvent::Busy, &[]);
            }
        }
        let grant = loop {
            match self.event(FollowEvent::Release, &[]) {
                Some(FollowEffect::ReplaceData(grant)) => break grant,
                _ if self.follower.is_releasing() => std::thread::sleep(ASK_EVERY),
                _ => return None,
            }
        };
        if let keys @ 1.. = count_keys(&self.server, self.server.mailboxes.len()) {
            tracing::warn!(
                "THE DATA OF THIS NODE IS GIVEN UP: a full synchronization replaces its {keys} keys \
                 by those of its primary. That is expected if it was far behind, or if its slots \
                 have moved away. If they were a backup, restore that on the shard's present \
                 primary, and remove the data files of its replicas."
            );
        }
        Some(grant)
    }

    /// Whether the primary from which the data has come now has another history, as after a restart
    /// with less. Its offset proves nothing, since it may have taken writes since. In a durable
    /// shard the cluster core decides.
    fn may_have_more(&self) -> bool {
        let (server, engine) = (&self.server, &self.server.engine);
        self.follower.grant().is_some_and(|grant| !is_own_log(&engine.log, grant))
            && server.receiver.follows_source()
            && !engine.mode().intersects(Mode::IN_SYNC)
            && !server.receiver.is_incomplete()
            && count_keys(server, server.mailboxes.len()) > 0
    }

    fn way(&self) -> Way {
        let server = &self.server;
        if server.receiver.is_incomplete() || count_keys(server, server.mailboxes.len()) == 0 {
            return Way::Direct;
        }
        match server.engine.config().replication.repl_diskless_load {
            ReplDisklessLoad::FlushBeforeLoad | ReplDisklessLoad::Flushdb => Way::Direct,
            ReplDisklessLoad::Disabled | ReplDisklessLoad::OnEmptyDb => Way::File,
            ReplDisklessLoad::Swapdb => Way::Staged,
        }
    }

    /// Whether the primary has said nothing for the node timeout, on this link and on the bus.
    fn is_primary_silent(&self) -> bool {
        let Some(cluster) = &self.server.cluster else { return false };
        let transfer = self.follower.link().status(crate::system::time::monotonic()).transfer;
        let silence = transfer.map_or(0, |transfer| transfer.last_io_seconds * 1000);
        silence >= self.server.engine.config().cluster.node_timeout && cluster.suspects_primary()
    }

    /// Takes the payload into a file, which the append-only file may have afterward.
    fn receive(&mut self) -> io::Result<(Spooled, Option<KeptFile>)> {
        let dir = Path::new(".");
        let mut spool = match self.server.persistence.aof.is_on() {
            true => Spool::create_kept(dir)?,
            false => Spool::create(dir)?,
        };
        let mut piece = vec![0; PIECE];
        loop {
            match Payload::of(self).read(&mut piece)? {
                0 => return spool.finish_kept(),
                count => spool.write(&piece[..count])?,
            }
        }
    }

    /// Replaces all data by the payload's: what has been received, or else what comes. The old data
    /// is gone from the start: while the loading goes on clients are told so.
    fn load(&mut self, received: Option<(Spooled, Option<KeptFile>)>) {
        let server = Arc::clone(&self.server);
        let engine = &server.engine;
        // A node that was told meanwhile to follow another primary, or none, keeps its data, and
        // may have taken writes since.
        if !server.receiver.begin_loading(self.version) {
            return;
        }
        let Some(grant) = self.release() else {
            server.receiver.end_loading();
            self.lost(ELECTED);
            return self.end_load();
        };
        self.announce_load();
        engine.set_mode(Mode::LOADING, true);
        drop_data(&server);
        self.publish();
        let started = std::time::Instant::now();
        let into = Into { keyspace: &engine.keyspace, thread: server.mailboxes.len() };
        let mut taking = Taking::of(self);
        let (loaded, base) = match received {
            Some((file, kept)) => {
                let mut received = Received { receiving: self, file };
                (take_in(&mut received, into, &mut taking), kept)
            }
            None => {
                let mut payload = Payload::copied(self);
                let loaded = take_in(&mut payload, into, &mut taking);
                let kept = if loaded.is_ok() { payload.kept() } else { None };
                (loaded, kept)
            }
        };
        match self.while_wanted(loaded) {
            Ok(loaded) => {
                engine.scripting.functions.replace_libraries(taking.libraries);
                let ((), needs_base) = adopt(&server, grant, &loaded, base, |_| ());
                self.end_well(&loaded, started, needs_base);
            }
            Err(error) => self.fail(error),
        }
        engine.set_mode(Mode::LOADING, false);
        self.go_on();
    }

    /// Loads the payload beside the old data, and exchanges the two. Clients are served meanwhile,
    /// if the old data is of the same replication log.
    fn load_staged(&mut self) {
        let server = Arc::clone(&self.server);
        let engine = &server.engine;
        if !server.receiver.begin_loading(self.version) {
            return;
        }
        let mode = match self.follower.grant().is_some_and(|grant| is_own_log(&engine.log, grant)) {
            true => Mode::ASYNC_LOADING,
            false => Mode::LOADING,
        };
        self.announce_load();
        engine.set_mode(mode, true);
        self.publish();
        let started = std::time::Instant::now();
        let mut staging = engine.keyspace.staging();
        let mut taking = Taking::of(self);
        let mut payload = Payload { is_second_copy: true, ..Payload::copied(self) };
        let into = Into { keyspace: &staging, thread: 0 };
        let loaded = take_in(&mut payload, into, &mut taking);
        let base = if loaded.is_ok() { payload.kept() } else { None };
        let released = self
            .while_wanted(loaded)
            .and_then(|loaded| Ok((loaded, self.release().ok_or_else(|| ELECTED.to_owned())?)));
        match released {
            Ok((loaded, grant)) => {
                // A snapshot under way cannot be completed.
                server.persistence.saves.cancel();
                let replace = |global: &mut ExclusiveGuard<'_>| {
                    engine.invalidate_all(global);
                    engine.scripting.functions.replace_libraries(taking.libraries);
                    global.replace_by(&mut staging)
                };
                let (old, needs_base) = adopt(&server, grant, &loaded, base, replace);
                engine.keyspace.discards().flushed(old);
                server.disconnect_replicas();
                self.end_well(&loaded, started, needs_base);
            }
            Err(error) => {
                self.fail(error);
                server.receiver.end_applying();
                let loaded = staging.enter_exclusive().flush(None);
                engine.keyspace.discards().flushed(loaded);
            }
        }
        engine.set_mode(mode, false);
        self.go_on();
    }

    /// A load begins: commands wait for a moment, and INFO shows how far it is.
    fn announce_load(&self) {
        let loading = &self.server.persistence.loading;
        let transfer = self.follower.link().status(crate::system::time::monotonic()).transfer;
        loading.begin_progress();
        loading.set_total(transfer.and_then(|transfer| transfer.total).unwrap_or(0));
        loading.hold_commands();
    }

    /// A node that was told meanwhile to follow another primary, or none, must not take this
    /// primary's replication log as its own after that. From here to `end_applying` such an order
    /// waits.
    fn while_wanted(&self, loaded: Result<Loaded, String>) -> Result<Loaded, String> {
        match loaded {
            Ok(_) if !self.server.receiver.begin_applying(self.version) => {
                Err(NOT_WANTED.to_owned())
            }
            loaded => loaded,
        }
    }

    /// A payload was not loaded. INFO shows why, unless the transfer was cut off.
    fn fail(&mut self, why: String) {
        tracing::warn!("Failed trying to load the PRIMARY synchronization DB: {why}");
        if self.is_wanted() && (self.payload_ended || self.is_connected()) {
            let why = why.replace(char::is_control, " ");
            self.server.receiver.state.lock().load_error =
                Some(format!("its data cannot be loaded: {why}"));
            self.back_off();
        }
        if self.event(FollowEvent::Failed, &[]) == Some(FollowEffect::DropData) {
            drop_data(&self.server);
        }
    }

    /// The data is the primary's. `needs_base`: the append-only file has no copy of it.
    fn end_well(&mut self, loaded: &Loaded, started: std::time::Instant, needs_base: bool) {
        tracing::info!(
            "PRIMARY <-> REPLICA sync: Finished with success: {} keys in {} ms",
            loaded.keys,
            started.elapsed().as_millis()
        );
        let tell_core = self.server.cluster.as_ref().map(|cluster| |event| cluster.event(event));
        self.server.engine.adopt_origin(loaded, tell_core);
        self.event(FollowEvent::Replaced, &[]);
        self.server.receiver.state.lock().load_error = None;
        if needs_base {
            if self.owes_base {
                // This node may be promoted before the disk has room.
                self.server.persistence.aof.refuse_writes_until_base(&self.server);
            }
            self.server.persistence.aof.rewrites.ask(&self.server);
        }
        self.server.persistence.saves.note_replaced(&self.server);
        crate::system::machine::renew_automatic_limit(&self.server.engine);
        self.server.receiver.end_applying();
        self.retry_delay_ms = 0;
        self.session.db = loaded.stream_db;
    }

    /// The payload has been loaded, or not.
    fn go_on(&mut self) {
        self.server.persistence.loading.end_progress();
        self.server.receiver.end_loading();
        self.end_load();
        self.apply_received();
    }

    /// Tells the link of the outcome. One that has the whole payload reconnects only after that.
    fn end_load(&mut self) {
        self.payload.clear();
        self.event(FollowEvent::LoadEnded, &[]);
        self.publish();
    }
}

/// Whether the data here is an earlier state of what the primary grants.
fn is_own_log(log: &Log, grant: Position) -> bool {
    let identity = log.identity();
    log.is_active() && identity.id == grant.id
}

/// Empties this node. Replicas of it begin again: they must not continue from a replication log
/// whose data is gone.
fn drop_data(server: &Server) {
    let engine = &server.engine;
    let mut global = engine.enter_exclusive();
    let flushed = engine.drop_replicated(&mut global, random_id());
    server.note_log_replaced();
    drop(global);
    engine.keyspace.discards().flushed(flushed);
    server.disconnect_replicas();
}

/// The replication log goes on where the primary's does, and the append-only file begins anew: with
/// `base`, which holds the data, if it is there. `replace` puts the data in place, if it is not
/// yet.
/// Gives its result, and whether the append-only file still needs a base.
fn adopt<T>(
    server: &Arc<Server>,
    grant: Position,
    loaded: &Loaded,
    base: Option<KeptFile>,
    replace: impl FnOnce(&mut ExclusiveGuard<'_>) -> T,
) -> (T, bool) {
    let engine = &server.engine;
    let mut global = engine.enter_exclusive();
    let replaced = replace(&mut global);
    engine.adopt_log(&mut global, grant, loaded);
    (replaced, server.persistence.aof.note_replaced(server, &mut global, base))
}

/// Reads a whole payload into a keyspace.
fn take_in(
    payload: &mut impl Source,
    into: Into<'_>,
    taking: &mut Taking,
) -> Result<Loaded, String> {
    tracing::info!("PRIMARY <-> REPLICA sync: Loading DB in memory");
    let options = LoadOptions::of(
        &taking.server.engine.config(),
        tessera_types::modules::loaders(),
        crate::system::time::unix(),
    );
    let loaded = while_loading(payload, |payload| fill(payload, into, &options, taking));
    let loaded = loaded.map_err(|error| format!("Internal error in RDB: {error}"))?;
    let transactions = loaded.origin.transactions.as_deref();
    taking.server.engine.check_transactions(transactions).map_err(|error| error.to_string())?;
    // The payload's end mark may come after the data's own end: only then is the link ready to go
    // on.
    match payload.read(&mut [0]) {
        Ok(0) => Ok(loaded),
        Ok(_) => Err("bytes after the end of the data".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use crate::bus::{ClusterHandle, cluster_config};
    use crate::replication::receiver::{Primary, Receiver};
    use crate::server::Server;
    use crate::system::time;
    use std::sync::Arc;
    use tessera_cluster::Cluster;
    use tessera_engine::Mode;
    use tessera_log::ReplId;
    use tessera_replication::{FollowEvent, LinkPhase};

    /// Takes the state machine through a handshake that ends in a full resync, without a socket.
    fn grant(receiving: &mut Receiver) {
        for event in
            [FollowEvent::Tick, FollowEvent::Connected, FollowEvent::Received(b"+PONG\r\n")]
        {
            receiving.effects_of(event);
        }
        let asks = |effects| format!("{effects:?}").contains("Send");
        while !asks(receiving.effects_of(FollowEvent::Received(b"+OK\r\n"))) {
            let phase = receiving.follower.link().status(time::monotonic()).phase;
            assert_eq!(phase, LinkPhase::Handshake);
        }
        let reply = format!("+FULLRESYNC {} 1\r\n$1\r\n", ReplId::from_random([2; 20]));
        receiving.effects_of(FollowEvent::Received(reply.as_bytes()));
        assert!(receiving.follower.grant().is_some());
    }

    #[test]
    fn a_payload_drops_nothing_when_the_core_has_been_elected() {
        // Given: the core is a primary already, but nodes.conf is not on disk yet, so the receiver
        // still follows.
        let mut config = tessera_config::Config::default();
        config.cluster.enabled = true;
        let core = Cluster::new(cluster_config(&config), None, time::now(), 1).expect("no file");
        let cluster = Arc::new(ClusterHandle::new(core));
        let server = Server::without_threads(config, Some(cluster));
        let slot = server.put(b"key");
        let primary = Primary { host: "127.0.0.1".to_owned(), port: 1, id: None };
        server.receiver.set(Some(primary.clone()));
        let version = server.receiver.state.lock().version;
        let mut receiving = Receiver::new(Arc::clone(&server), 0, primary, version);

        // When a full synchronization is granted.
        grant(&mut receiving);
        receiving.synchronise();

        // Then the data that the node was elected with is all there.
        assert_eq!(server.engine.keyspace.peek_len(slot), 1);
        assert!(
            !server.engine.mode().intersects(Mode::LOADING) && !server.receiver.is_incomplete()
        );
    }

    #[test]
    fn a_payload_that_is_no_longer_wanted_drops_nothing() {
        // Given: a full synchronization was granted, but then nobody was to be followed any more.
        let server = Server::without_threads(tessera_config::Config::default(), None);
        let slot = server.put(b"key");
        let primary = Primary { host: "127.0.0.1".to_owned(), port: 1, id: None };
        server.receiver.set(Some(primary.clone()));
        let version = server.receiver.state.lock().version;
        let mut receiving = Receiver::new(Arc::clone(&server), 0, primary, version);
        server.receiver.set(None);

        // When the receiver comes to it.
        grant(&mut receiving);
        receiving.synchronise();

        // Then the data is what it was.
        assert_eq!(server.engine.keyspace.peek_len(slot), 1);
        assert!(
            !server.engine.mode().intersects(Mode::LOADING) && !server.receiver.is_incomplete()
        );
    }
}
