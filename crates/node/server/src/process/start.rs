//! From a command line to a running server, and down again.

use crate::VERSION;
use crate::background::share::{Share, Work};
use crate::background::{deferred, expire, search};
use crate::bus::{ClusterHandle, Control, NodesFile, SettingsFile, cluster_config};
use crate::host::ServerHost;
use crate::io::IoThread;
use crate::monitoring::Service;
use crate::net::accept::{Listener, bind_at_start, listen, listen_for_administrators};
use crate::net::listeners::ListenerKind;
use crate::net::tls::Prepared;
use crate::persistence::Choice;
use crate::process::usage::{CalledAs, Information, information};
use crate::replication::receiver::{Receiver, ReceiverHandle};
use crate::replication::role::{initial_primary, set_primary};
use crate::server::mailbox::{Mailbox, Message};
use crate::server::{Flag, Paths, Server, random_bytes, random_id};
use crate::system::descriptors;
use crate::system::descriptors::TooFew;
use crate::system::sources::{read_include, read_text};
use crate::system::supervisor::Supervisor;
use crate::system::{logging, time};
use anyhow::{Context, Result, bail};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use tessera_acl::Users;
use tessera_cluster::{Cluster, Event};
use tessera_config::{Config, Source, command_line, expand_variables, load};
use tessera_engine::{Engine, EngineOptions, Mode, SavedSettings, check_renamed};
use tessera_sentinel::Sentinel;
use tessera_slot::{Slot, SlotState};
use tessera_types::modules;

/// Threads beside the I/O threads that run commands, walk the keyspace or count: the one for
/// administrators, the import thread, that of the replicas, the receiver, the control thread, the
/// applier's, the snapshot thread, the expiry thread, the one for deferred commands, and the one
/// that sends keys to others. All search threads count as one more.
const OTHER_THREADS: usize = 11;

/// Why the server did not start, or stopped by itself. Printed as it is.
#[derive(Debug, thiserror::Error)]
#[error("{0:#}")]
pub struct StartError(#[from] anyhow::Error);

/// Runs a server until it is asked to stop. `args` are those of redis-server: a configuration file,
/// then `--directive value …`; or one such as `--version`, which is answered instead.
///
/// # Errors
/// Why it could not start; nothing is left behind then.
pub fn run(name: CalledAs, args: &[Vec<u8>]) -> Result<(), StartError> {
    tessera_commands::install();
    // `--sentinel` with arguments is a line of the configuration too.
    let is_flag = |at: &usize| {
        args[*at] == b"--sentinel"
            && (*at == 0 || args.get(at + 1).is_none_or(|next| next.starts_with(b"-")))
    };
    let is_sentinel = args.iter().any(|arg| arg == b"--sentinel");
    let args: Vec<_> =
        (0..args.len()).filter(|at| !is_flag(at)).map(|at| args[at].clone()).collect();
    let defaults = if is_sentinel { Config::for_sentinel() } else { default_config() };
    match information(name, &args, &defaults) {
        Some(Information::Good(text)) => print(&text)?,
        Some(Information::Bad(text)) => return Err(anyhow::Error::msg(text).into()),
        None => start(name, &args, defaults)?,
    }
    Ok(())
}

/// Prints a text. Its reader may leave before the end, as `head` does.
fn print(text: &str) -> Result<()> {
    match writeln!(std::io::stdout(), "{text}") {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        written => written.context("Can't write to standard output"),
    }
}

/// A configuration with where it came from.
struct Settings {
    config: Config,
    warnings: Vec<String>,
    file: Option<PathBuf>,
    /// The directives that some line names.
    named: Vec<&'static str>,
}

fn settings(args: &[Vec<u8>], defaults: Config) -> Result<Settings> {
    let variable = |name: &str| Some(std::env::var_os(name)?.into_encoded_bytes());
    let line = command_line(&expand_variables(args, variable)?);
    let mut sources = Vec::new();
    let mut file = None;
    if let Some(path) = &line.file {
        let text = read_text(path)
            .with_context(|| format!("Fatal error, can't open config file '{path}'"))?;
        file = Some(std::path::absolute(path)?);
        sources.push(Source::new(path.clone(), text));
    }
    if line.stdin {
        let text = tessera_config::text::read(std::io::stdin())
            .context("Fatal error, can't read the configuration from standard input")?;
        sources.push(Source::new("stdin", text));
    }
    sources.push(line.options);
    let loaded = load(defaults, sources, &mut |path| read_include(Path::new(""), path))
        .map_err(|error| anyhow::anyhow!("{error}"))?;
    check_renamed(&loaded.config).map_err(|error| anyhow::anyhow!("{error}"))?;
    let mut warnings = loaded.warnings;
    for line in &loaded.config.modules {
        warnings.push(modules::check_line(line).map_err(|error| anyhow::anyhow!("{error}"))?);
    }
    Ok(Settings { config: loaded.config, warnings, file, named: loaded.named })
}

/// The defaults of this machine.
pub(crate) fn default_config() -> Config {
    Config::for_cores(std::thread::available_parallelism().map_or(1, std::num::NonZero::get))
}

fn start(name: CalledAs, args: &[Vec<u8>], defaults: Config) -> Result<()> {
    let Settings { mut config, mut warnings, file, named } = settings(args, defaults)?;
    let executable = std::env::current_exe().unwrap_or_default();
    let started_in = std::env::current_dir().unwrap_or_default();
    prepare_process(&mut config, &mut warnings)?;
    config.cluster.shared_settings |=
        !named.contains(&"cluster-shared-settings") && had_autopilot(&config);
    let own = config.clone();
    let saved = log_failure(&own, take_saved_settings(&mut config, &mut warnings))?;

    let sentinel = log_failure(&config, open_sentinel(&config, file.as_deref()))?;
    let opened = open(&config, &own, &mut warnings);
    let Opened { users, encryption, listeners, administration, monitoring, cluster } =
        log_failure(&config, opened)?;
    let choice = crate::persistence::choose(&mut config, &mut warnings);
    let mut choice = log_failure(&config, choice)?;
    let ClusterParts { bus_files, bus_listeners, core, has_damaged_identity } = cluster;
    let supervisor = Supervisor::of(&config);
    leave_the_terminal(&config, supervisor)?;
    announce(&config, &warnings, file.as_deref());
    let pid_file = PidFile::write(&config);

    let paths = Paths {
        executable: executable.display().to_string(),
        started_in,
        config_file: file.map(|file| file.display().to_string()),
    };
    crate::system::title::set(&config, paths.config_file.as_deref());
    let server = make_server(&config, core, paths)?;
    server.persistence.take_claims(&mut choice);
    if has_damaged_identity {
        server.persistence.set_aside.note_damaged_identity();
    }
    server.adjust_oom_score();
    encryption.into_iter().for_each(|contexts| server.tls.set(contexts));
    crate::process::users::announce(&users);
    saved.apply(&server.engine, &own, users);
    // Before anybody is answered: whoever has seen the server may ask it to end.
    watch_signals(&server)?;
    server.replication_tick();
    sentinel.into_iter().try_for_each(|core| start_sentinel(&server, core))?;

    let (quit, runtime) = (Arc::new(Flag::default()), Control::runtime()?);
    let mut threads = start_event_loops(&server, listeners, administration)?;
    spawn_others(&server, &quit, &mut threads, runtime, (bus_files, bus_listeners))?;
    server.listeners.note(ListenerKind::Monitoring, &monitoring);
    server.monitoring.replace(Service::start(&server, monitoring)?);
    tracing::info!("Server initialized");
    supervisor.notify_status("Loading the data");
    if !load_data(&server, &config, &choice)? {
        return Ok(());
    }
    supervisor.notify_ready();

    let ending = crate::process::shutdown::await_end(&server);
    supervisor.notify_stopping();
    if ending == crate::process::shutdown::Ending::Orderly {
        stop(&server, &quit, threads);
    }
    drop(pid_file);
    tracing::info!("{} is now ready to exit, bye bye...", name.server());
    Ok(())
}

/// Starts the I/O threads, of which the first gets the listeners, and the threads for
/// administrators and replicas.
fn start_event_loops(
    server: &Arc<Server>,
    mut listeners: Vec<Listener>,
    administration: Vec<Listener>,
) -> Result<Threads> {
    server.listeners.note_clients(&listeners);
    server.listeners.note_administrators(&administration);
    let make = |index, listeners| IoThread::new(index, Arc::clone(server), listeners);
    let io = (0..server.io_threads).map(|index| make(index, std::mem::take(&mut listeners)));
    let io = io.collect::<std::io::Result<_>>()?;
    let admin = make(server.io_threads, administration)?;
    let replicas = server.replicas_thread().map(|index| make(index, Vec::new())).transpose()?;
    // All have their descriptors now, of which clients may take the rest.
    let mut threads = Threads::default();
    spawn_io(io, &mut threads)?;
    threads.spawn("admin".to_owned(), move || admin.run(|| ()))?;
    if let Some(replicas) = replicas {
        threads.spawn("replicas".to_owned(), move || replicas.run(|| ()))?;
    }
    Ok(threads)
}

/// Sets the process' allocator, page size, directory and limits.
fn prepare_process(config: &mut Config, warnings: &mut Vec<String>) -> Result<()> {
    tessera_store::purge_promptly();
    if config.general.disable_thp {
        tessera_platform::huge_pages::disable_on_faults();
    }
    enter_dir(config)?;
    raise_descriptor_limit(config, warnings)
}

/// Whether the saved settings date from autopilot, which turned sharing on. Without them a node
/// whose autopilot is off by now would get old passwords back, and might not load its files.
fn had_autopilot(config: &Config) -> bool {
    let cluster = &config.cluster;
    let read = || SettingsFile::beside(Path::new(&cluster.config_file))?.load(SavedSettings::read);
    cluster.enabled
        && cluster.bus_secret.reveal().is_some()
        && read().is_ok_and(|saved| saved.are_of_autopilot())
}

/// Reads the saved shared settings, and sets their directives. They decide how the node starts: for
/// example, whether it loads an append-only file.
fn take_saved_settings(config: &mut Config, warnings: &mut Vec<String>) -> Result<SavedSettings> {
    if !config.cluster.enabled || !config.cluster.shared_settings {
        return Ok(SavedSettings::default());
    }
    let file = SettingsFile::beside(Path::new(&config.cluster.config_file))?;
    let saved = match file.load(SavedSettings::read) {
        // `open_cluster` finds the damage too.
        Err(error) if SettingsFile::is_damage(&error) && may_start_as_new(config) => {
            SavedSettings::default()
        }
        read => read?,
    };
    saved.override_config(config);
    raise_descriptor_limit(config, warnings)?;
    Ok(saved)
}

/// Goes into the background, if that is wanted, and speaks through the log from there on.
fn leave_the_terminal(config: &Config, supervisor: Supervisor) -> Result<()> {
    // A supervisor watches the process that it has started.
    if config.general.daemonize && supervisor == Supervisor::Nobody {
        // No thread runs yet.
        tessera_platform::process::daemonize().context("Could not go into the background")?;
    }
    logging::start(&config.general)
        .with_context(|| format!("Can't open the log file '{}'", config.general.logfile))?;
    crate::system::crash::watch();
    Ok(())
}

/// The system resources and file contents that a server needs to start.
struct Opened {
    users: Users,
    encryption: Option<Prepared>,
    listeners: Vec<Listener>,
    administration: Vec<Listener>,
    monitoring: Vec<Listener>,
    cluster: ClusterParts,
}

/// Does what can fail. It is done in the foreground, where the reason can be read. `own` is
/// the configuration without the shared settings.
fn open(config: &Config, own: &Config, warnings: &mut Vec<String>) -> Result<Opened> {
    let users = crate::process::users::at_start(own)?;
    let (encryption, listeners) = open_ports(config)?;
    let administration = listen_for_administrators(config)?;
    let monitoring = open_monitoring(config)?;
    let cluster = open_cluster(config, warnings)?;
    anyhow::ensure!(
        !listeners.is_empty() || config.cluster.enabled,
        "Configured to not listen anywhere, exiting."
    );
    Ok(Opened { users, encryption, listeners, administration, monitoring, cluster })
}

fn open_sentinel(config: &Config, file: Option<&Path>) -> Result<Option<Sentinel>> {
    let core = crate::sentinel::core(config)?;
    if core.is_some() {
        logging::set_role(logging::Role::Sentinel);
        crate::sentinel::check_file(file)?;
    }
    Ok(core)
}

fn start_sentinel(server: &Arc<Server>, core: Sentinel) -> Result<()> {
    let started = crate::sentinel::start(server, core, crate::process::settings::save_sentinel);
    started.inspect_err(|error| tracing::error!("{error:#}"))
}

/// The state of a server that has no threads yet, and loads its data.
fn make_server(config: &Config, core: Option<Cluster>, paths: Paths) -> Result<Arc<Server>> {
    let io_threads = usize::from(config.network.io_threads);
    let engine = Arc::new(Engine::new(EngineOptions {
        handlers: tessera_commands::install(),
        config: config.clone(),
        threads: io_threads + OTHER_THREADS,
        seed: u64::from_le_bytes(random_bytes()),
        replication_id: random_id(),
        now: time::unix(),
    }));
    crate::system::machine::renew_ceiling(&engine);
    crate::system::machine::limit_backlog(&engine, config);
    let mut mailboxes = Vec::new();
    // Further threads serve administrators, and in a cluster imports and replicas.
    for _ in 0..=io_threads + 2 * usize::from(core.is_some()) {
        mailboxes.push(Arc::new(Mailbox::new().context("Could not create an event descriptor")?));
    }
    let receiver = Arc::new(ReceiverHandle::new(initial_primary(config, core.as_ref())));
    let cluster = core.map(|core| Arc::new(ClusterHandle::new(core)));
    if let Some(cluster) = &cluster {
        cluster.report_sharing(&engine);
        engine.set_mode(Mode::HOLDS_LOGINS, cluster.starts_with_logins_held());
        let mut global = engine.enter_exclusive();
        global.set_states(Slot::all(), SlotState::Remote { owner: None });
        drop(global);
        engine.set_mode(Mode::CLUSTER_DOWN, true);
        engine.set_mode(Mode::SETTLING, true);
    }
    let server = Arc::new(Server::new(engine, mailboxes, receiver, cluster, paths));
    server.persistence.loading.begin();
    server.persistence.loading.hold_commands();
    server.engine.set_mode(Mode::LOADING, true);
    server.engine.set_host(Arc::new(ServerHost::of(&server)));
    server.engine.set_event_sink(Arc::new(ServerHost::of(&server)));
    Ok(server)
}

/// Loads the data, and then follows whom the configuration names. False: the server was asked to
/// stop meanwhile.
fn load_data(server: &Arc<Server>, config: &Config, choice: &Choice) -> Result<bool> {
    if config.sentinel.is_some() {
        crate::persistence::end_loading(server);
    } else if let Err(error) = crate::persistence::load(server, choice, server.mailboxes.len()) {
        if server.stop.is_asked() {
            tracing::warn!("The server is told to stop while it loads its data. It does.");
            return Ok(false);
        }
        tracing::error!("{error:#}. Exiting.");
        return Err(error);
    }
    // In a cluster, the core gives the order to follow.
    if server.cluster.is_none() {
        server.receiver.follow_initial(|primary| set_primary(server, Some(primary)));
    }
    if config.network.port != 0 {
        tracing::info!("Ready to accept connections tcp");
    }
    if config.tls.port != 0 {
        tracing::info!("Ready to accept connections tls");
    }
    if !config.network.unixsocket.is_empty() {
        tracing::info!("Ready to accept connections unix");
    }
    Ok(true)
}

/// Goes to `dir`, and remembers it as an absolute path.
pub(crate) fn enter_dir(config: &mut Config) -> Result<()> {
    let dir = &config.general.dir;
    if !dir.is_empty() {
        std::env::set_current_dir(dir).with_context(|| format!("Can't chdir to '{dir}'"))?;
    }
    config.general.dir = std::env::current_dir()?.display().to_string();
    Ok(())
}

/// A descriptor for every client; fewer clients, and a warning, where the system gives fewer
/// descriptors.
fn raise_descriptor_limit(config: &mut Config, warnings: &mut Vec<String>) -> Result<()> {
    let wanted = config.network.maxclients;
    let (raised, few) = descriptors::raise(wanted, config.network.io_threads);
    raised.keep();
    if config.cluster.enabled {
        descriptors::raise_for_nodes();
    }
    let Some(TooFew { clients, limit }) = few else { return Ok(()) };
    anyhow::ensure!(
        clients > 0,
        "Your current 'ulimit -n' of {limit} is not enough for the server to start. Please increase your open file \
         limit. Exiting."
    );
    warnings.push(format!(
        "Current maximum open files is {limit}. maxclients has been reduced from {wanted} to {clients} to compensate \
         for low ulimit. If you need higher maxclients increase 'ulimit -n'."
    ));
    config.network.maxclients = clients;
    Ok(())
}

/// Has the log file say why the server does not start, for those who watch that alone. Without a
/// file standard error has it anyway.
fn log_failure<T>(config: &Config, result: Result<T>) -> Result<T> {
    let general = &config.general;
    if let Err(error) = &result
        && !general.logfile.is_empty()
        && logging::start(general).is_ok()
    {
        tracing::error!("{error:#}");
    }
    result
}

/// Prepares the TLS configuration and opens the listeners for clients.
fn open_ports(config: &Config) -> Result<(Option<Prepared>, Vec<Listener>)> {
    let encryption = crate::net::tls::prepare(config).context("Failed to configure TLS")?;
    Ok((encryption, listen(config)?))
}

/// The sockets of `metrics-port`.
fn open_monitoring(config: &Config) -> Result<Vec<Listener>> {
    match config.observe.metrics_port {
        0 => Ok(Vec::new()),
        port => bind_at_start(config, port),
    }
}

/// The parts that only a node of a cluster has.
#[derive(Default)]
struct ClusterParts {
    bus_files: Option<(NodesFile, SettingsFile)>,
    bus_listeners: Vec<Listener>,
    core: Option<Cluster>,
    /// nodes.conf or the shared settings cannot be read, and the core is that of a new node.
    has_damaged_identity: bool,
}

/// Whether a node that has lost its promises can rejoin. It must not use its name again.
fn may_start_as_new(config: &Config) -> bool {
    config.cluster.autopilot && !cluster_config(config).seeds.is_empty()
}

fn open_cluster(config: &Config, warnings: &mut Vec<String>) -> Result<ClusterParts> {
    if !config.cluster.enabled {
        return Ok(ClusterParts::default());
    }
    let settings = cluster_config(config);
    let port = settings.bus_port();
    if port == 0 {
        bail!(
            "Cluster bus port number too high for port {}: it is the port plus 10000 unless 'cluster-port' is \
             set, and must be below 65536.",
            config.network.port
        );
    }
    if config.replication.replicaof.0.is_some() {
        bail!("replicaof directive not allowed in cluster mode");
    }
    let path = Path::new(&config.cluster.config_file);
    let (file, text) = NodesFile::open(path, warnings)?;
    if text.as_deref() == Some("") {
        // Other servers make it so before they write it for the first time.
        warnings.push(format!(
            "The cluster configuration file {} is EMPTY: this node begins as a new one. If it was a member of a cluster, it has \
             forgotten its name, its slots and its votes.",
            path.display()
        ));
    }
    let seed = u64::from_le_bytes(random_bytes());
    let start_as_new = || Cluster::new(settings.clone(), None, time::now(), seed);
    let loaded = Cluster::new(settings.clone(), text.as_deref(), time::now(), seed);
    let mut has_damaged_identity = loaded.is_err();
    let mut core = match loaded {
        Err(error) if may_start_as_new(config) => {
            warnings.push(format!("Corrupted cluster config file {}: {error}", path.display()));
            start_as_new()?
        }
        loaded => loaded.with_context(|| {
            format!("Unrecoverable error: corrupted cluster config file {}", path.display())
        })?,
    };
    anyhow::ensure!(
        !core.is_arbiter_with_data(),
        "cluster-arbiter is set, but by {} this node has slots or is a replica. Start it without \
         cluster-arbiter, and move its slots away or send CLUSTER REPLICATE NO ONE.",
        path.display()
    );
    let settings_file = SettingsFile::beside(path)?;
    match settings_file.load(|content| core.load_settings(content)) {
        Err(error) if SettingsFile::is_damage(&error) && may_start_as_new(config) => {
            warnings.push(format!("{error:#}"));
            has_damaged_identity = true;
            core = start_as_new()?;
        }
        loaded => loaded?,
    }
    // Before anything else: what this node has is known when its files are loaded.
    core.handle(time::now(), Event::Loading);
    let listeners = bind_at_start(config, port)?;
    anyhow::ensure!(!listeners.is_empty(), "The cluster bus needs an address in 'bind'.");
    Ok(ClusterParts {
        bus_files: Some((file, settings_file)),
        bus_listeners: listeners,
        core: Some(core),
        has_damaged_identity,
    })
}

fn announce(config: &Config, warnings: &[String], file: Option<&Path>) {
    let mode = tessera_commands::mode_name(config);
    tracing::info!("oO0OoO0OoO0Oo Tessera is starting oO0OoO0OoO0Oo");
    tracing::info!(
        "Tessera version={VERSION}, bits=64, io-threads={}, pid={}, just started",
        config.network.io_threads,
        std::process::id()
    );
    match file {
        Some(file) => tracing::info!("Configuration loaded from {}", file.display()),
        None => tracing::warn!(
            "Warning: no config file specified, using the default config. In order to specify a config file use \
             tessera server /path/to/redis.conf"
        ),
    }
    warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    crate::system::cgroup::check_maxmemory(config);
    for port in [config.proxy.port, config.proxy.tls_port].into_iter().filter(|&port| port != 0) {
        tracing::info!("The whole cluster is served as one server on port {port}");
    }
    if config.network.admin_port != 0 {
        tracing::info!("Administrators are served on port {}", config.network.admin_port);
    }
    if config.observe.metrics_port != 0 {
        tracing::info!("Metrics and health on port {}", config.observe.metrics_port);
    }
    tracing::info!(
        "Running mode={mode}, port={}. PID: {}",
        config.network.port,
        std::process::id()
    );
}

/// The threads of the server, to be joined at its end.
#[derive(Default)]
struct Threads(Vec<JoinHandle<()>>);

impl Threads {
    fn spawn(&mut self, name: String, run: impl FnOnce() + Send + 'static) -> Result<()> {
        self.0.push(std::thread::Builder::new().name(name).spawn(run)?);
        Ok(())
    }
}

/// Starts the I/O threads. They close their connections only when none of them listens any more, so
/// a client that has seen the server end cannot connect again.
fn spawn_io(io: Vec<IoThread>, threads: &mut Threads) -> Result<()> {
    let ended = Arc::new(std::sync::Barrier::new(io.len()));
    for (index, thread) in io.into_iter().enumerate() {
        let ended = Arc::clone(&ended);
        threads.spawn(format!("io-{index}"), move || thread.run(|| _ = ended.wait()))?;
    }
    Ok(())
}

fn spawn_others(
    server: &Arc<Server>,
    quit: &Arc<Flag>,
    threads: &mut Threads,
    runtime: tokio::runtime::Runtime,
    (bus_files, bus_listeners): (Option<(NodesFile, SettingsFile)>, Vec<Listener>),
) -> Result<()> {
    let first = server.mailboxes.len();
    let shared = || Arc::clone(server);
    let freeing = Arc::clone(&server.engine);
    threads.spawn("free".to_owned(), move || {
        let mut share = Share::new(&freeing, Work::FREE);
        freeing.keyspace.discards().work(|| {
            // Near the limit, writers wait for memory that is not freed yet.
            let limit = freeing.config().memory.maxmemory.bytes;
            if limit == 0 || (tessera_store::used_memory() as u64) < limit / 4 * 3 {
                share.rest(&freeing);
            }
        });
    })?;
    let receiving = shared();
    threads.spawn("follow".to_owned(), move || Receiver::run(receiving, first))?;
    let (control, flag) = (shared(), Arc::clone(quit));
    // The control thread starts the applier's, which has the number after its own.
    threads.spawn("control".to_owned(), move || {
        let (thread, bus) = (first + 1, (bus_files, bus_listeners));
        let run = Control::run(runtime, control, thread, bus, flag);
        if let Err(error) = run {
            tracing::error!("Fatal: the control thread failed: {error}");
            std::process::exit(1);
        }
    })?;
    let sync = shared();
    threads.spawn("snapshot".to_owned(), move || sync.snapshots.run(&sync.engine, first + 3))?;
    let expiry = shared();
    // Definitions of indexes may come with loaded data, or from a primary.
    let expire =
        move || expire::run(&expiry, first + 4, || search::start_indexers(&expiry, first + 7));
    threads.spawn("expire".to_owned(), expire)?;
    search::add_searcher(server, first + 7);
    let moving = shared();
    // It runs no commands, so it can share a shard of the global lock.
    threads
        .spawn("defrag".to_owned(), move || crate::background::defrag::run(&moving, first + 4))?;
    let appending = shared();
    threads.spawn("aof".to_owned(), move || crate::persistence::run_aof(&appending))?;
    let (spilling, flag) = (shared(), Arc::clone(quit));
    threads.spawn("spill".to_owned(), move || crate::persistence::run_spill(&spilling, &flag))?;
    let deferring = shared();
    threads.spawn("deferred".to_owned(), move || {
        deferred::run(&deferring, &deferring.deferred, first + 5);
    })?;
    // It is not joined, since it may wait for another server: it ends with the process.
    let migrating = shared();
    std::thread::Builder::new()
        .name("migrate".to_owned())
        .spawn(move || deferred::run(&migrating, &migrating.migrations, first + 6))?;
    Ok(())
}

/// SIGTERM and SIGINT stop the server; the second one at once. After SIGHUP certificates are read
/// again. It stops nothing, as in Redis: a server outlives the terminal that it was started at.
/// SIGALRM stops nothing either: operators send it to Redis for a stack trace.
fn watch_signals(server: &Arc<Server>) -> Result<()> {
    use signal_hook::consts::{SIGALRM, SIGHUP, SIGINT, SIGTERM};
    let mut signals = signal_hook::iterator::Signals::new([SIGTERM, SIGINT, SIGHUP, SIGALRM])?;
    let server = Arc::clone(server);
    // The thread is not joined: it ends with the process.
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        for signal in &mut signals {
            if signal == SIGHUP {
                server.deferred.renew_certificates();
                continue;
            }
            if signal == SIGALRM {
                tracing::warn!("Received SIGALRM. The server goes on, and writes no stack trace.");
                continue;
            }
            let config = server.engine.config();
            let general = &config.general;
            let (name, mut options) = match signal {
                SIGINT => ("SIGINT", general.shutdown_on_sigint),
                _ => ("SIGTERM", general.shutdown_on_sigterm),
            };
            options.failover |= signal != SIGINT && config.cluster.autopilot;
            tracing::warn!("Received {name} scheduling shutdown...");
            server.stop.ask_by_signal(options);
        }
    })?;
    Ok(())
}

fn stop(server: &Arc<Server>, quit: &Flag, threads: Threads) {
    server.monitoring.replace(None);
    server.mailboxes.iter().for_each(|mailbox| mailbox.send(Message::Quit));
    quit.set();
    server.receiver.quit();
    server.snapshots.quit();
    server.engine.spill.wake();
    server.persistence.aof.quit();
    server.deferred.close();
    server.engine.keyspace.discards().close();
    for thread in threads.0 {
        let _ = thread.join();
    }
}

/// The file with the process id, while the server runs.
struct PidFile(PathBuf);

impl PidFile {
    fn write(config: &Config) -> Option<PidFile> {
        let path = match (config.general.pidfile.as_str(), config.general.daemonize) {
            ("", false) => return None,
            ("", true) => "/var/run/redis.pid",
            (path, _) => path,
        };
        // CONFIG SET dir may take the process elsewhere.
        let path = std::path::absolute(path).unwrap_or_else(|_| PathBuf::from(path));
        match std::fs::write(&path, format!("{}\n", std::process::id())) {
            Ok(()) => Some(PidFile(path)),
            Err(error) => {
                tracing::warn!("Failed to write PID file: {error}");
                None
            }
        }
    }
}

impl Drop for PidFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
