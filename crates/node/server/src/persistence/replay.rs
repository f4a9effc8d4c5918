//! Loading the append-only file: its base, then the commands of its increments, in batches whose
//! keys are prefetched together.

use super::aof::directory;
use super::file_client::FileClient;
use super::fill::Into;
use super::load::{AtStart, options};
use crate::persistence::disk::{OsDisk, beginning};
use crate::server::Server;
use crate::system::time;
use anyhow::{Context, Result, bail};
use std::fs::File;
use std::sync::Arc;
use std::time::Instant;
use tessera_config::Config;
use tessera_config::table::general::PropagationErrorBehavior;
use tessera_dataset::{Expired, LoadOptions, ModuleDialect};
use tessera_engine::{Cause, Lookahead, NotApplied, Prepared};
use tessera_log::{Identity, ReplId};
use tessera_persist::{
    AofDir, AofFile, Batch, CommandReader, Disk, Event, FileKind, LogEnd, ReadError, Start, Tail,
};
use tessera_slot::Offset;
use tessera_table::Args;

/// Commands that are looked up and prefetched together.
const BATCH: usize = 32;
/// Commands after which it is looked whether to go on, and how far it is.
const LOOK_EVERY: u64 = 4096;
/// Commands that have failed, of which the log tells.
const MOST_COMPLAINTS: u64 = 10;

/// The result of loading the append-only file.
pub(super) struct Replayed {
    /// The files, to go on with.
    pub(super) dir: AofDir<OsDisk>,
    /// The state at the end of the last file.
    pub(super) tail: Tail,
    pub(super) log_end: LogEnd,
}

/// Loads the append-only file; `None`: there is none. `thread` is a shard of the global lock.
///
/// # Errors
/// Why not.
pub(super) fn replay(server: &Arc<Server>, thread: usize) -> Result<Option<Replayed>> {
    let config = server.engine.config();
    let mut dir = directory(&config)?;
    if dir.has_old_file() {
        tracing::info!(
            "Found an append-only file of one piece: it becomes the base of the new form"
        );
        dir.adopt()?;
    }
    if dir.is_empty() {
        for name in dir.strangers() {
            tracing::warn!(
                "{name} looks like a part of an append-only file, but no manifest names it"
            );
        }
        return Ok(None);
    }
    let started = Instant::now();
    let files = dir.files().to_vec();
    let loading = &server.persistence.loading;
    loading.set_total(files.iter().map(|file| file.len).sum());
    let mut replay = Replay::new(server, thread, config);
    // Commands before the first log mark are another server's. A snapshot may say whose.
    *server.engine.module_dialect.lock() = ModuleDialect::RedisStack;
    let (mut tail, mut is_behind_base) = (Tail::of_rdb(0), false);
    for file in &files {
        let began = Instant::now();
        // A base's position in the replication log is valid only if no file follows it.
        let position = tail.position.filter(|_| !is_behind_base);
        is_behind_base = file.kind == FileKind::Base;
        tail = replay.file(file, position).with_context(|| format!("the file {}", file.name))?;
        let kind = if file.kind == FileKind::Base { "base" } else { "incr" };
        tracing::info!(
            "DB loaded from {kind} file {}: {:.3} seconds",
            file.name.rsplit('/').next().unwrap_or_default(),
            began.elapsed().as_secs_f64()
        );
        loading.next_file();
    }
    *server.engine.module_dialect.lock() = replay.own_dialect;
    tracing::info!(
        "DB loaded from append only file: {:.3} seconds, {} commands",
        started.elapsed().as_secs_f64(),
        replay.commands
    );
    Ok(Some(Replayed { dir, tail, log_end: replay.log_end }))
}

/// A load of the append-only file.
struct Replay<'a> {
    server: &'a Arc<Server>,
    disk: OsDisk,
    into: Into<'a>,
    config: Arc<Config>,
    client: FileClient,
    prepared: Vec<Prepared>,
    commands: u64,
    complaints: u64,
    /// The dialect of the commands that Tessera has appended, which follow a log mark.
    own_dialect: ModuleDialect,
    log_end: LogEnd,
}

impl<'a> Replay<'a> {
    fn new(server: &'a Arc<Server>, thread: usize, config: Arc<Config>) -> Replay<'a> {
        Replay {
            server,
            disk: OsDisk::at(&config.general.dir),
            into: Into { keyspace: &server.engine.keyspace, thread },
            config,
            client: FileClient::new(&server.engine, thread),
            prepared: Vec::new(),
            commands: 0,
            complaints: 0,
            own_dialect: ModuleDialect::Tessera,
            log_end: LogEnd::new(server.engine.log.backlog_size()),
        }
    }

    /// Loads one file. `position`: where the replication log stands behind the one before.
    fn file(&mut self, file: &AofFile, position: Option<(Identity, Offset)>) -> Result<Tail> {
        let mut start = Start { position, ..Start::of(file.len) };
        if file.kind == FileKind::Base {
            let head = beginning(&self.disk, &file.name, 6)?;
            if head.starts_with(b"REDIS") || head.starts_with(b"VALKEY") {
                let (bytes, position) = self.snapshot(file)?;
                start = Start { from: bytes, position, ..start };
                if bytes == file.len {
                    return Ok(Tail { position, ..Tail::of_rdb(bytes) });
                }
            }
        }
        // Each file begins in database 0.
        self.client.session.db = 0;
        let source = self.disk.read(&file.name, start.from)?;
        let mut reader = CommandReader::new(source, start);
        std::mem::swap(reader.log_end(), &mut self.log_end);
        let outcome = self.commands(&mut reader);
        std::mem::swap(reader.log_end(), &mut self.log_end);
        match outcome {
            Ok(()) => Ok(reader.tail()),
            Err(Fault::Read(ReadError::Truncated { valid_up_to, .. })) if file.is_last => {
                self.cut_short(file, valid_up_to)?;
                Ok(reader.tail())
            }
            Err(Fault::Read(error @ ReadError::Mismatch { .. })) => bail!(
                "The append only file is damaged: {error}. Use another copy of the data. Or make \
                 a backup of the directory, and cut the file there with: tessera check-aof --fix \
                 {path}. If you have edited it on purpose, use: tessera check-aof --accept-edits \
                 {path}",
                path = self.disk.path(&file.name).display()
            ),
            Err(Fault::Read(error)) => bail!(
                "Bad file format reading the append only file: {error}. Make a backup of the \
                 directory, then use: tessera check-aof --fix {}",
                self.disk.path(&file.name).display()
            ),
            Err(Fault::NotApplied(at, failure)) => bail!("{}", explain(at, &failure)),
            Err(Fault::Stopped) => bail!("the server was told to stop"),
        }
    }

    /// A file that ends within a command is taken as far as it goes, if the configuration says so.
    fn cut_short(&mut self, file: &AofFile, valid_up_to: u64) -> Result<()> {
        // A transaction that was not finished.
        self.server.engine.forget(self.into.thread, &mut self.client.session);
        let name = self.disk.path(&file.name);
        if !self.config.persistence.aof_load_truncated {
            bail!(
                "Unexpected end of file reading the append only file {}, at byte {valid_up_to}. \
                 You can: 1) Make a backup of your AOF file, then use tessera check-aof --fix. \
                 2) Alternatively you can set the 'aof-load-truncated' configuration option to \
                 yes and restart the server.",
                name.display()
            );
        }
        tracing::warn!("!!! Warning: short read while loading the AOF file {}!!!", name.display());
        tracing::warn!("AOF loaded anyway because aof-load-truncated is enabled");
        tracing::warn!(
            "Truncating the AOF {} at offset {valid_up_to}: {} bytes are left out",
            name.display(),
            file.len - valid_up_to
        );
        Ok(())
    }

    /// Loads the RDB file with which a base begins; gives its bytes, and the moment of the
    /// replication log.
    fn snapshot(&mut self, file: &AofFile) -> Result<(u64, Option<(Identity, Offset)>)> {
        let source: File = self.disk.read(&file.name, 0)?;
        // A command behind the base may have given the key more time.
        let options = LoadOptions { expired: Expired::Keep, ..options(self.server) };
        let loaded = AtStart::of(self.server).load(source, self.into, &options)?;
        self.own_dialect = loaded.origin.recorded_dialect.unwrap_or_default();
        let id = loaded.origin.repl_id.and_then(|id| ReplId::parse(&id).ok());
        let position = id.map(Identity::new).zip(loaded.origin.repl_offset);
        Ok((loaded.bytes, position))
    }

    fn commands(&mut self, reader: &mut CommandReader<File>) -> Result<(), Fault> {
        let mut looked = self.commands;
        while let Some(event) = reader.next(BATCH).map_err(Fault::Read)? {
            match event {
                Event::Time(_) => {}
                Event::OwnChanges => self.server.engine.keys.replica.note_change(),
                Event::ModuleDialect(number) => {
                    self.own_dialect = ModuleDialect::of_number(number).unwrap_or_default();
                }
                Event::Mark(_) => *self.server.engine.module_dialect.lock() = self.own_dialect,
                Event::Commands(batch) => {
                    let before = self.commands;
                    self.batch(batch)?;
                    let watch = AtStart::of(self.server);
                    if self.config.persistence.key_load_delay != 0
                        && watch.wait_for(self.commands - before).is_break()
                    {
                        return Err(Fault::Stopped);
                    }
                }
            }
            if self.commands - looked >= LOOK_EVERY {
                looked = self.commands;
                self.server.persistence.loading.note(reader.position());
                if self.server.stop.is_asked() {
                    return Err(Fault::Stopped);
                }
            }
        }
        Ok(())
    }

    fn batch(&mut self, batch: Batch<'_>) -> Result<(), Fault> {
        let engine = &self.server.engine;
        self.prepared.clear();
        let mut lookahead = Lookahead::default();
        for command in batch.commands() {
            let args = Args::new(command.bytes, command.spans);
            let prepared = engine.prepare_replicated(args);
            lookahead.add(engine, &prepared, args);
            self.prepared.push(prepared);
        }
        lookahead.prefetch(engine);
        let mut global = Some(engine.keyspace.enter_to_wait(self.into.thread));
        let now = time::unix();
        let mut failures = Vec::new();
        for (command, &prepared) in batch.commands().zip(&self.prepared) {
            self.client.run(engine, &mut global, now, (command, prepared), &mut failures);
        }
        drop(global);
        self.commands += self.prepared.len() as u64;
        failures.into_iter().try_for_each(|(at, failure)| self.judge(at, failure))
    }

    /// Decides whether the load goes on behind a command that has failed at this byte.
    fn judge(&mut self, at: u64, failure: NotApplied) -> Result<(), Fault> {
        let is_tolerated = match failure.cause {
            Cause::Harmless => true,
            _ if !failure.can_be_skipped() => false,
            // Clients had written to this replica, so the command has failed before too.
            Cause::State if self.server.engine.keys.replica.has_own_changes() => true,
            // Bases of version 0.1.0 set a stream's counters twice, and the first time may fail.
            Cause::State if failure.error.contains("entries_added specified in XSETID") => true,
            _ => self.config.general.propagation_error_behavior == PropagationErrorBehavior::Ignore,
        };
        if !is_tolerated {
            return Err(Fault::NotApplied(at, failure));
        }
        self.complaints += 1;
        if self.complaints <= MOST_COMPLAINTS {
            tracing::warn!("Skipped at byte {at} of the append only file: {failure}");
        }
        Ok(())
    }
}

/// Why a file cannot be loaded in full, and the ways out.
pub(super) fn explain(at: u64, failure: &NotApplied) -> String {
    // Tools look for Redis' words.
    let is_unknown = failure.error.starts_with("ERR unknown command");
    let what = match is_unknown {
        true => format!("Unknown command '{}' reading the append only file", failure.command),
        false => format!("Error reading the append only file: {failure}"),
    };
    if !failure.can_be_skipped() {
        return format!(
            "{what}, at byte {at}. Raise 'databases', or 'cluster-databases' in a cluster"
        );
    }
    let renamed = match is_unknown {
        true => " If the file was written with rename-command, a server needs the same lines.",
        false => "",
    };
    format!(
        "{what}, at byte {at}.{renamed} You can: 1) Start the server that has written the file, \
         delete keys of types that Tessera lacks, and run BGREWRITEAOF. 2) Make a backup of the \
         directory, and start with 'propagation-error-behavior ignore', which skips such commands \
         and loses their writes. Then run BGREWRITEAOF"
    )
}

/// Why commands are not loaded.
enum Fault {
    Read(ReadError),
    /// The command at this byte has failed.
    NotApplied(u64, NotApplied),
    Stopped,
}
