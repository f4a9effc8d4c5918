//! A changed configuration takes effect, and is written back to its file.
//!
//! CONFIG SET is all or nothing. What can fail is prepared first ([`prepare`]): sockets are bound,
//! descriptors are asked for, a directory is opened. Only then the new configuration is set, and
//! [`Change::commit`] does the rest, which cannot fail. Dropping a [`Change`] undoes what was
//! prepared. Which effect a directive has stands in its row of the table
//! (`tessera_config::Effect`).
//!
//! All of this may block, so it runs on the thread of `deferred.rs` with nothing locked.

use crate::monitoring::Service;
use crate::net::accept::{
    Listener, Neighbours, Transport, bind_admin_socket, bind_clients, bind_tcp,
};
use crate::net::listeners::ListenerKind;
use crate::net::tls::Prepared;
use crate::server::Server;
use crate::server::mailbox::Message;
use crate::system::descriptors;
use crate::system::descriptors::Raised;
use crate::system::in_place;
use crate::system::machine;
use crate::system::oom_score::Before;
use crate::system::sources::{read_include, read_text};
use rustix::fd::OwnedFd;
use rustix::fs::{Mode as FileMode, OFlags, open, openat};
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tessera_config::{Config, Directive, Effect, SentinelLine, SetError, Source, check};
use tessera_engine::{ConfigChange, Engine, Mode, SettingsError};
use tessera_platform::file::OPEN_TO_ENTER;
use tessera_store::assert_unlocked;

/// How long the thread that accepts may take to close a socket on which nobody listens any more.
const CLOSING: Duration = Duration::from_millis(50);

/// How long a change that needs the exclusive global lock waits for scripts, in microseconds.
const SCRIPTS_TIMEOUT: u64 = 1_000_000;

/// The listeners whose sockets follow `bind`.
const BOUND_LISTENERS: [ListenerKind; 6] = [
    ListenerKind::Clients(Transport::Tcp),
    ListenerKind::Clients(Transport::Tls),
    ListenerKind::Clients(Transport::Proxy),
    ListenerKind::Clients(Transport::TlsProxy),
    ListenerKind::Administration,
    ListenerKind::Monitoring,
];

/// The TCP port of a listener; 0: none.
fn port_of(kind: ListenerKind, config: &Config) -> u16 {
    match kind {
        ListenerKind::Clients(transport) => transport.port(config),
        ListenerKind::Administration => config.network.admin_port,
        ListenerKind::AdministrationSocket => 0,
        ListenerKind::Monitoring => config.observe.metrics_port,
    }
}

/// Why a directive cannot take effect.
#[derive(Debug, thiserror::Error)]
enum EffectError {
    #[error("{}", words(.0))]
    System(io::Error),
    #[error("{0:#}")]
    AdminSocket(anyhow::Error),
    #[error("Two of port, tls-port, admin-port and metrics-port are the same.")]
    SamePorts,
    #[error("Unable to listen on this port. Check server logs.")]
    Port,
    #[error("Failed to bind to specified addresses.")]
    Addresses,
    #[error("Unable to update TLS configuration: {0}")]
    Tls(tessera_tls::SetupError),
    #[error("Failed to set current oom_score_adj. Check server logs.")]
    OomScore,
    #[error(
        "The operating system is not able to handle the specified number of clients, try with {0}"
    )]
    TooManyClients(u32),
    #[error("a slow script is running. Try again when it has ended")]
    SlowScript,
    #[error("{}", tessera_config::table::replication::Replication::NEEDS_CLUSTER)]
    NeedsCluster,
    #[error("the directory {} cannot be made: {}", dir.display(), words(error))]
    AofDirectory { dir: PathBuf, error: io::Error },
}

/// A change of the configuration of which nothing can fail any more.
pub(crate) struct Change {
    server: Arc<Server>,
    changed: Vec<&'static Directive>,
    /// The new sockets for clients and administrators.
    listeners: Vec<(ListenerKind, Vec<Listener>)>,
    encryption: Option<Prepared>,
    directory: Option<OwnedFd>,
    raised: Option<Raised>,
    /// The service that serves `metrics-port` from then on.
    monitoring: Option<Option<Service>>,
    /// `bind` changes: new sockets take the places of others on the same ports.
    neighbours: Neighbours,
    /// The process' score before this change.
    oom_score: Option<Before>,
}

impl Drop for Change {
    fn drop(&mut self) {
        if let Some(before) = self.oom_score.take() {
            self.server.oom_score.undo(before);
        }
        if self.neighbours == Neighbours::Own {
            self.server.listeners.share(None, false);
        }
    }
}

/// Prepares for a configuration that is about to be set. A relative `dir` becomes absolute.
///
/// # Errors
/// The directive that cannot take effect, and why. What was prepared for others is undone.
pub(crate) fn prepare(
    server: Arc<Server>,
    changed: &[&'static Directive],
    config: &mut Config,
) -> Result<Change, SetError> {
    assert_unlocked("CONFIG SET");
    let mut change = Change {
        server,
        changed: changed.to_vec(),
        listeners: Vec::new(),
        encryption: None,
        directory: None,
        raised: None,
        monitoring: None,
        neighbours: match changed.iter().any(|one| one.spec.effect == Some(Effect::Addresses)) {
            true => Neighbours::Own,
            false => Neighbours::None,
        },
        oom_score: None,
    };
    for directive in changed {
        let prepared = match directive.spec.effect {
            Some(effect) => change.prepare(effect, config),
            None => Ok(()),
        };
        prepared.map_err(|error| SetError::Refused {
            name: directive.name.to_owned(),
            reason: error.to_string(),
        })?;
    }
    Ok(change)
}

impl Change {
    fn prepare(&mut self, effect: Effect, config: &mut Config) -> Result<(), EffectError> {
        match effect {
            Effect::Listen => self.prepare_clients(Transport::Tcp, config)?,
            Effect::ListenEncrypted => self.prepare_clients(Transport::Tls, config)?,
            Effect::ListenProxy => self.prepare_clients(Transport::Proxy, config)?,
            Effect::ListenProxyEncrypted => self.prepare_clients(Transport::TlsProxy, config)?,
            Effect::Addresses => self.prepare_addresses(config)?,
            Effect::Encryption => self.prepare_encryption(config)?,
            Effect::Administration => {
                self.prepare_listeners(ListenerKind::Administration, config)?
            }
            Effect::AdministrationSocket => {
                let bound = bind_admin_socket(config).map_err(EffectError::AdminSocket)?;
                self.listeners
                    .push((ListenerKind::AdministrationSocket, bound.into_iter().collect()));
            }
            Effect::Monitoring => self.prepare_listeners(ListenerKind::Monitoring, config)?,
            Effect::OomScore => self.prepare_oom_score(config)?,
            Effect::Directory => {
                self.directory = Some(open_directory(config)?);
                self.prepare(Effect::AppendOnly, config)?;
            }
            Effect::Descriptors => self.raised = Some(descriptors_for_clients(config)?),
            Effect::AppendOnly => {
                if config.persistence.appendonly {
                    let claimed = self.server.persistence.claim_append_only_file(config);
                    claimed.map_err(EffectError::System)?;
                    aof_directory(config)?;
                    await_scripts(&self.server.engine)?;
                }
            }
            Effect::DurableWrites => {
                if config.replication.target_sync_replicas.is_explicit() && !config.cluster.enabled
                {
                    return Err(EffectError::NeedsCluster);
                }
            }
            Effect::Read
            | Effect::Disk
            | Effect::AppendFsync
            | Effect::Log
            | Effect::Title
            | Effect::Backlog
            | Effect::MemoryLimit
            | Effect::ReadOnly
            | Effect::GoodReplicas
            | Effect::Cluster => {}
        }
        Ok(())
    }

    /// Sets the process' score, once for both directives that ask for it.
    fn prepare_oom_score(&mut self, config: &Config) -> Result<(), EffectError> {
        if self.oom_score.is_some() {
            return Ok(());
        }
        let is_replica = self.server.engine.mode().intersects(Mode::REPLICA);
        self.oom_score = self.server.oom_score.adjust(config, is_replica).map_err(|error| {
            tracing::warn!("Unable to write oom_score_adj: {error}");
            EffectError::OomScore
        })?;
        Ok(())
    }

    fn prepare_clients(
        &mut self,
        transport: Transport,
        config: &Config,
    ) -> Result<(), EffectError> {
        self.prepare_listeners(ListenerKind::Clients(transport), config)?;
        if transport.is_encrypted() { self.prepare_encryption(config) } else { Ok(()) }
    }

    /// Binds the TCP sockets of a listener, once for all directives that ask for it.
    fn prepare_listeners(
        &mut self,
        kind: ListenerKind,
        config: &Config,
    ) -> Result<(), EffectError> {
        let port = port_of(kind, config);
        let is_done = match kind {
            ListenerKind::Monitoring => self.monitoring.is_some(),
            _ => self.listeners.iter().any(|(bound, _)| *bound == kind),
        };
        if is_done {
            return Ok(());
        }
        let neighbours = self.neighbours;
        if neighbours == Neighbours::Own {
            self.server.listeners.share(Some(kind), true);
        }
        let bind = || match kind {
            ListenerKind::Clients(transport) => bind_clients(config, transport, neighbours),
            _ => bind_tcp(config, port, neighbours),
        };
        let listeners = if port == 0 { Vec::new() } else { bind_patiently(bind)? };
        match kind {
            ListenerKind::Monitoring => {
                let service = Service::start(&self.server, listeners);
                self.monitoring = Some(service.map_err(EffectError::System)?);
            }
            _ => self.listeners.push((kind, listeners)),
        }
        Ok(())
    }

    /// Binds all ports on other addresses.
    fn prepare_addresses(&mut self, config: &Config) -> Result<(), EffectError> {
        // Sockets that may share their ports would not notice it.
        let ports = BOUND_LISTENERS.map(|kind| port_of(kind, config));
        let is_twice = |at: usize| ports[at] != 0 && ports[at + 1..].contains(&ports[at]);
        if (0..ports.len()).any(is_twice) {
            return Err(EffectError::SamePorts);
        }
        for kind in BOUND_LISTENERS {
            let bound = self.prepare_listeners(kind, config);
            bound.map_err(|_| EffectError::Addresses)?;
        }
        Ok(())
    }

    /// Reads certificates and keys, once for all directives that ask for it.
    fn prepare_encryption(&mut self, config: &Config) -> Result<(), EffectError> {
        if self.encryption.is_none() {
            self.encryption = crate::net::tls::prepare(config).map_err(|error| {
                tracing::warn!("{error}");
                EffectError::Tls(error)
            })?;
        }
        Ok(())
    }

    /// Gives a listener's new sockets to the threads that accept on them.
    fn listen(&mut self, kind: ListenerKind) {
        let (transport, thread) = match kind {
            ListenerKind::Clients(transport) => (transport, 0),
            ListenerKind::Administration => (Transport::Tcp, self.server.io_threads),
            ListenerKind::AdministrationSocket => (Transport::Unix, self.server.io_threads),
            ListenerKind::Monitoring => return self.monitor(),
        };
        if let Some((_, listeners)) =
            self.listeners.extract_if(.., |(bound, _)| *bound == kind).next()
        {
            let mailbox = &self.server.mailboxes[thread];
            let deliver = |listeners| mailbox.send(Message::Listen(transport, listeners));
            self.server.listeners.replace(kind, listeners, deliver);
        }
    }

    fn monitor(&mut self) {
        let Some(service) = self.monitoring.take() else { return };
        if let Some(service) = &service {
            self.server.listeners.note(ListenerKind::Monitoring, &service.listeners);
        }
        self.server.monitoring.replace(service);
    }

    fn carry_out(&mut self, effect: Effect, config: &Config) {
        // Before anybody can connect who needs them.
        if let Some(contexts) = self.encryption.take() {
            self.server.tls.set(contexts);
        }
        let engine = &self.server.engine;
        match effect {
            Effect::Read | Effect::Encryption => {}
            Effect::Listen => self.listen(ListenerKind::Clients(Transport::Tcp)),
            Effect::ListenEncrypted => self.listen(ListenerKind::Clients(Transport::Tls)),
            Effect::ListenProxy => self.listen(ListenerKind::Clients(Transport::Proxy)),
            Effect::ListenProxyEncrypted => self.listen(ListenerKind::Clients(Transport::TlsProxy)),
            Effect::Administration => self.listen(ListenerKind::Administration),
            Effect::AdministrationSocket => self.listen(ListenerKind::AdministrationSocket),
            Effect::Monitoring => self.listen(ListenerKind::Monitoring),
            Effect::Addresses => BOUND_LISTENERS.into_iter().for_each(|kind| self.listen(kind)),
            Effect::Directory => {
                if let Some(directory) = self.directory.take()
                    && let Err(error) = rustix::process::fchdir(directory)
                {
                    // It was searchable a moment ago.
                    tracing::warn!("Can't chdir to '{}': {error}", config.general.dir);
                }
                self.server.persistence.follow_directory(&self.server);
            }
            Effect::Descriptors => self.raised.take().into_iter().for_each(Raised::keep),
            Effect::Log => crate::system::logging::configure(&config.general),
            Effect::Title => {
                crate::system::title::set(config, self.server.paths.config_file.as_deref())
            }
            Effect::OomScore => self.oom_score = None,
            Effect::Backlog => {
                machine::limit_backlog(engine, config);
                machine::renew_automatic_limit(engine);
            }
            Effect::MemoryLimit => {
                warn_of_low_limit(config.memory.maxmemory.explicit(), engine.budget.usage().data);
                crate::system::cgroup::check_maxmemory(config);
                machine::limit_backlog(engine, config);
                machine::renew_automatic_limit(engine);
            }
            Effect::ReadOnly => {
                if engine.mode().intersects(Mode::REPLICA) {
                    engine.set_mode(Mode::READ_ONLY, config.replication.replica_read_only);
                }
            }
            Effect::GoodReplicas => self.server.count_good_replicas(config),
            Effect::DurableWrites => self.server.look_at_commit(),
            Effect::Cluster => {}
            Effect::Disk => self.server.persistence.note_disk(&self.server),
            Effect::AppendFsync => self.server.persistence.aof.note_policy(&self.server),
            Effect::AppendOnly => {
                let aof = &self.server.persistence.aof;
                match (config.persistence.appendonly, aof.is_on()) {
                    (true, false) => aof.turn_on(&self.server),
                    (false, true) => aof.turn_off(&self.server),
                    (true, true) | (false, false) => {}
                }
            }
        }
    }
}

impl ConfigChange for Change {
    fn commit(mut self: Box<Self>) {
        let config = self.server.engine.config();
        for directive in self.changed.clone() {
            match directive.spec.effect {
                Some(effect) => self.carry_out(effect, &config),
                None => tracing::warn!("{}", directive.warning()),
            }
        }
        // The core takes all of its directives at once, and the port that is announced to clients.
        let is_for_core = |directive: &Directive| {
            use Effect::{Cluster, DurableWrites, Encryption, Listen, ListenEncrypted};
            let effect = directive.spec.effect;
            matches!(effect, Some(Cluster | DurableWrites | Encryption | Listen | ListenEncrypted))
                || matches!(directive.name, "maxmemory-policy" | "appendonly" | "save")
        };
        if let Some(cluster) = &self.server.cluster
            && self.changed.iter().copied().any(is_for_core)
        {
            cluster.configure(&config);
            cluster.report_sharing(&self.server.engine);
        }
    }
}

/// Warns if a new `maxmemory` is below the bytes of the data.
fn warn_of_low_limit(limit: u64, used: u64) {
    if (1..used).contains(&limit) {
        tracing::warn!(
            "WARNING: the new maxmemory value set via CONFIG SET ({limit}) is smaller than the \
             current memory usage ({used}). Keys will be evicted or writes refused, depending on \
             maxmemory-policy."
        );
    }
}

/// Makes sure that there can be an append-only file.
fn aof_directory(config: &Config) -> Result<(), EffectError> {
    let persistence = &config.persistence;
    let dir = Path::new(&config.general.dir).join(&persistence.appenddirname);
    match std::fs::create_dir(&dir) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => {
            Err(EffectError::AofDirectory { dir, error })
        }
        _ => Ok(()),
    }
}

/// Waits for the scripts that run now. One without an end would stop this thread in
/// [`Change::commit`], and with it each later CONFIG SET and change of users.
fn await_scripts(engine: &Engine) -> Result<(), EffectError> {
    let asked = engine.host().clock_us();
    while engine.scripting.scripts.slow_script_since().is_some_and(|begun| begun <= asked) {
        if engine.host().clock_us() - asked > SCRIPTS_TIMEOUT {
            return Err(EffectError::SlowScript);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(())
}

/// Binds sockets. A port that a CONFIG SET before this one has freed may be taken for a moment yet.
fn bind_patiently(
    bind: impl Fn() -> anyhow::Result<Vec<Listener>>,
) -> Result<Vec<Listener>, EffectError> {
    let deadline = Instant::now() + CLOSING;
    loop {
        match bind() {
            Ok(listeners) => return Ok(listeners),
            Err(error) if is_taken(&error) && Instant::now() < deadline => {
                std::thread::sleep(CLOSING / 10);
            }
            Err(error) => {
                tracing::warn!("{error:#}");
                return Err(EffectError::Port);
            }
        }
    }
}

fn is_taken(error: &anyhow::Error) -> bool {
    let cause = error.root_cause().downcast_ref::<io::Error>();
    cause.is_some_and(|cause| cause.kind() == ErrorKind::AddrInUse)
}

/// Opens `dir`, and puts its absolute path into the configuration.
fn open_directory(config: &mut Config) -> Result<OwnedFd, EffectError> {
    let dir = &mut config.general.dir;
    let flags = OPEN_TO_ENTER | OFlags::DIRECTORY | OFlags::CLOEXEC;
    let directory = open(dir.as_str(), flags, FileMode::empty()).map_err(system)?;
    // Nobody can work in a directory that they may not search.
    openat(&directory, ".", flags, FileMode::empty()).map_err(system)?;
    let path = std::fs::canonicalize(&*dir).map_err(EffectError::System)?;
    *dir = path.display().to_string();
    Ok(directory)
}

fn descriptors_for_clients(config: &Config) -> Result<Raised, EffectError> {
    let network = &config.network;
    descriptors::make_room(network.maxclients, network.io_threads)
        .map_err(|few| EffectError::TooManyClients(few.clients))
}

/// CONFIG REWRITE: writes the configuration back to its file, as a whole. `says_defaults`: every
/// directive gets a line.
///
/// # Errors
/// Why it could not be written; the old file is then still whole.
pub(crate) fn rewrite(server: &Server, says_defaults: bool) -> Result<(), SettingsError> {
    assert_unlocked("CONFIG REWRITE");
    write_back(server, server.engine.shared.own_config(&server.engine.config()), says_defaults)
}

/// The same for a Sentinel, with these lines of its own.
pub(crate) fn save_sentinel(
    server: &Server,
    lines: Vec<Vec<Vec<u8>>>,
) -> Result<(), SettingsError> {
    let mut config = (*server.engine.config()).clone();
    config.sentinel = Some(lines.into_iter().map(SentinelLine::new).collect());
    write_back(server, config, false)
}

fn write_back(
    server: &Server,
    mut config: Config,
    says_defaults: bool,
) -> Result<(), SettingsError> {
    let path = server.paths.config_file.as_ref();
    let path = Path::new(path.ok_or(SettingsError::NoConfigFile)?);
    let failed = |error: io::Error| SettingsError::NotRewritten(words(&error));
    let old = match read_text(path) {
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        Err(error) => return Err(failed(error)),
    };
    // REPLICAOF changes it, too.
    config.replication.replicaof = server.followed();
    let mut include = |path: &str| read_include(&server.paths.started_in, path);
    let read = check(config.defaults(), [Source::new("", old.clone())], &mut include);
    if config.general.aclfile.is_empty() {
        config.users = crate::process::users::lines_for_included(server, &read.included_users);
    }
    let text = match says_defaults {
        true => config.rewrite_all(&old),
        false => config.rewrite_over(&old, &read.config),
    };
    protect_shared_secrets(server, path).map_err(failed)?;
    let written = match replace(path, &text) {
        Err(error) if config.sentinel.is_some() && in_place::is_needed(&error) => {
            in_place::overwrite(path, &text)
        }
        written => written,
    };
    written.map_err(failed)
}

/// Makes a file private if it is about to get values that were shared.
pub(crate) fn protect_shared_secrets(server: &Server, path: &Path) -> io::Result<()> {
    if server.engine.shared.are_left_over(&server.engine.config()) && path.exists() {
        std::fs::set_permissions(path, PermissionsExt::from_mode(0o600))?;
    }
    Ok(())
}

/// Writes a new file and renames it over the old one. Returns when both are on disk. The path is
/// absolute.
pub(crate) fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    // The next start would refuse it.
    tessera_config::text::check_limits(text)?;
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(format!(".tmp-{}", std::process::id()));
    let write = || {
        let mut file = create_like(temporary.as_ref(), path)?;
        file.write_all(text)?;
        file.sync_all()?;
        std::fs::rename(&temporary, path)?;
        path.parent().map_or(Ok(()), tessera_platform::file::sync_directory)
    };
    write().inspect_err(|_| drop(std::fs::remove_file(&temporary)))
}

/// Creates a file with the permissions of `model`. It is to hold secrets, so it is private until it
/// has them, and stays so if there is no model.
fn create_like(path: &Path, model: &Path) -> io::Result<File> {
    // A file that a crash has left would keep its permissions.
    let _ = std::fs::remove_file(path);
    let file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    if let Ok(model) = std::fs::metadata(model) {
        // The process may not be in that group, and some file systems have no permissions.
        let kept = if fchown(&file, None, Some(model.gid())).is_ok() { 0o777 } else { 0o707 };
        let _ = file.set_permissions(PermissionsExt::from_mode(model.mode() & kept));
    }
    Ok(file)
}

/// The system's message for an error, without the error number that Rust appends.
fn words(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(code) => nix::errno::Errno::from_raw(code).desc().to_owned(),
        None => error.to_string(),
    }
}

fn system(error: rustix::io::Errno) -> EffectError {
    EffectError::System(error.into())
}
