//! The command line of the measurements: arguments in, tables out.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, Parser, Subcommand};

use tessera_bench::server::{self, Program};
use tessera_bench::workload::Workload;
use tessera_bench::{
    appendfsync, applying, bus, cache, compare, durable, families, growth, loading, matrix, mixes,
    moving, proxy, proxy_distance, proxy_sizes, report, saving, scaling, staleness,
};

#[derive(Parser)]
#[command(about = "Measurements of Redis-compatible servers, most of two in one run")]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Start two servers in turn, one core each way, and compare them.
    Compare(CompareArgs),
    /// Compare the traffic of four applications, plain and in the production configuration.
    Mixes(MixesArgs),
    /// Run the engine and the log on 1 to N threads, without sockets.
    Scaling(ScalingArgs),
    /// Compare commands of every family on two servers.
    Families(FamiliesArgs),
    /// Compare the memory that values of every type take on two servers.
    Memory(FamiliesArgs),
    /// Load many keys into an empty server and report the slowest command.
    Growth(GrowthArgs),
    /// Compare the speed, hit rate and resident memory of full caches.
    #[command(alias = "lru")]
    Cache(CacheArgs),
    /// Compare what clients notice while two servers save, rewrite and synchronize.
    Saving(DiskArgs),
    /// Compare writes a second with the append-only file on two servers.
    Appendfsync(DiskArgs),
    /// Compare how long two servers take to load their files.
    Loading(DiskArgs),
    /// Count how often a replica answers without what its primary has just acknowledged.
    Staleness(StalenessArgs),
    /// Compare how fast a replica applies writes with how fast its primary takes them.
    Applying(DiskArgs),
    /// Measure what durable writes cost, and how soon they go on after a fault.
    Durable(ClusterArgs),
    /// Measure what the proxy port costs, beside the normal port and twemproxy.
    Proxy(ProxyArgs),
    /// Compare the CPU time of one server and the proxy port as values and client counts grow.
    ProxySizes(ProxySizesArgs),
    /// Move hash slots between the nodes of a cluster, and see what clients notice.
    Moving(MovingArgs),
    /// Measure the agreement, the idle traffic and the failovers of a large cluster.
    Bus(BusArgs),
    /// Measure the tables and the chart of the manual again, and write them into its page.
    Report(ReportArgs),
}

#[derive(Args)]
struct Shape {
    /// Connections.
    #[arg(short = 'c', long, default_value_t = 50)]
    connections: usize,
    /// Bytes of a value.
    #[arg(short = 'd', long, default_value_t = 64)]
    value_size: usize,
}

#[derive(Args)]
struct Servers {
    /// Our server: a path. A program called `tessera` is started as `tessera server`.
    #[arg(long)]
    server: PathBuf,
    /// The server to compare with: any Redis-compatible program. Some commands take several.
    #[arg(long)]
    peer: Vec<PathBuf>,
    /// Another argument for our server, such as --server-arg=--io-threads --server-arg=1.
    #[arg(long)]
    server_arg: Vec<String>,
    /// Another argument for the peer.
    #[arg(long)]
    peer_arg: Vec<String>,
    /// Each server as a cluster of one node with all slots.
    #[arg(long)]
    cluster: bool,
    /// The core that the servers run on.
    #[arg(long, default_value_t = 0)]
    server_core: usize,
    /// The core that the generator runs on.
    #[arg(long, default_value_t = 1)]
    load_core: usize,
    /// Leave the choice of cores to the system.
    #[arg(long)]
    no_pin: bool,
}

impl Servers {
    fn ours(&self) -> Program {
        program(&self.server, &self.server_arg)
    }

    fn peer(&self) -> Option<Program> {
        self.peer.first().map(|path| self.peer_at(path))
    }

    fn peer_at(&self, path: &Path) -> Program {
        let mut peer = program(path, &self.peer_arg);
        if peer.name == self.ours().name {
            peer.name.push_str(" (peer)");
        }
        peer
    }

    /// Our server, then all peers.
    fn all(&self) -> Vec<Program> {
        let peers = self.peer.iter().map(|path| self.peer_at(path));
        std::iter::once(self.ours()).chain(peers).collect()
    }

    /// Pins this thread as asked; the core for the servers.
    fn pin(&self) -> Result<Option<usize>> {
        ensure!(self.peer.len() < 2, "only cache, mixes and compare --matrix take several peers");
        self.pin_load()
    }

    fn pin_load(&self) -> Result<Option<usize>> {
        if self.no_pin {
            return Ok(None);
        }
        server::pin_to(self.load_core)?;
        Ok(Some(self.server_core))
    }
}

#[derive(Args)]
struct CompareArgs {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    shape: Shape,
    /// Depths of pipelining.
    #[arg(short = 'P', long, value_delimiter = ',', default_value = "1,16,64")]
    pipelines: Vec<usize>,
    /// The workloads that are measured at each pipeline depth.
    #[arg(short = 't', long, value_enum, value_delimiter = ',', default_value = "set,get")]
    tests: Vec<Workload>,
    /// How many keys are loaded before.
    #[arg(short = 'r', long, default_value_t = 1_000_000)]
    keys: u64,
    /// How often each server is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 3.0)]
    seconds: f64,
    /// Measure these cases of all sizes, in place of the one that the options describe.
    #[arg(long, value_enum, conflicts_with_all = ["pipelines", "tests", "keys", "value_size", "cluster"])]
    matrix: Option<matrix::Cases>,
    /// Only cases of the matrix with this in their names, such as `GET 64 KB`; may be repeated.
    #[arg(long, requires = "matrix")]
    only: Vec<String>,
    /// Write a chart of the named and the lost cases to this file, as SVG.
    #[arg(long, requires = "matrix")]
    chart: Option<PathBuf>,
}

#[derive(Args)]
struct MixesArgs {
    #[command(flatten)]
    servers: Servers,
    /// The configurations of the servers.
    #[arg(long, value_enum, value_delimiter = ',', default_value = "plain,default,production")]
    setups: Vec<mixes::Setup>,
    /// Only these mixes: sessions, limiter, leaderboard, cache.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// The size of the data, relative to the usual one.
    #[arg(long, default_value_t = 1.0)]
    scale: f64,
    /// Connections.
    #[arg(short = 'c', long, default_value_t = 50)]
    connections: usize,
    /// Commands that a connection sends at once, rounded up to whole passes over a mix.
    #[arg(short = 'P', long, default_value_t = 16)]
    pipeline: usize,
    /// How often each server is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 2.0)]
    seconds: f64,
}

#[derive(Args)]
struct ScalingArgs {
    /// The most threads [default: the cores]
    #[arg(long)]
    threads: Option<usize>,
    /// How many keys.
    #[arg(short = 'r', long, default_value_t = 1_000_000)]
    keys: u64,
    /// How often each is measured.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 0.5)]
    seconds: f64,
}

#[derive(Args)]
struct FamiliesArgs {
    #[command(flatten)]
    servers: Servers,
    /// Connections.
    #[arg(short = 'c', long, default_value_t = 50)]
    connections: usize,
    /// Depths of pipelining.
    #[arg(short = 'P', long, value_delimiter = ',', default_value = "1,16")]
    pipelines: Vec<usize>,
    /// Only rows with one of these in their names, such as `zadd,hset`.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Measure vector sets, arrays, sketches and time series. The peer must have them.
    #[arg(long)]
    redis8_types: bool,
    /// How often each server is measured.
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 2.0)]
    seconds: f64,
}

#[derive(Args)]
struct GrowthArgs {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    shape: Shape,
    /// Commands that a connection sends at once.
    #[arg(short = 'P', long, default_value_t = 1)]
    pipeline: usize,
    /// How many keys.
    #[arg(short = 'r', long, default_value_t = 10_000_000)]
    keys: u64,
    /// How often they are loaded, each time into an empty server.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Args)]
struct CacheArgs {
    #[command(flatten)]
    servers: Servers,
    /// Values of maxmemory-policy.
    #[arg(long, value_delimiter = ',', default_value = "allkeys-lru,allkeys-lfu,volatile-ttl")]
    policies: Vec<String>,
    /// Only cases with one of these in their names: read/POLICY, replica/POLICY, write/POLICY,
    /// expire.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Adjust each server's maxmemory until it has this much resident memory.
    #[arg(long, value_name = "MIB", default_value_t = 128)]
    resident: u32,
    /// Give all servers this maxmemory instead.
    #[arg(long, value_name = "MIB", conflicts_with = "resident")]
    maxmemory: Option<u32>,
    /// How many different keys are read [default: 16,384 for each MiB]
    #[arg(short = 'r', long)]
    keys: Option<u64>,
    /// The exponent of Zipf's law.
    #[arg(long, default_value_t = 0.99)]
    skew: f64,
    /// How many requests are measured in each case.
    #[arg(short = 'n', long, default_value_t = 800_000)]
    requests: u64,
    /// How often each case is measured.
    #[arg(long, default_value_t = 1)]
    rounds: usize,
    /// Connections.
    #[arg(short = 'c', long, default_value_t = 50)]
    connections: usize,
    /// Commands that a connection sends at once.
    #[arg(short = 'P', long, default_value_t = 16)]
    pipeline: usize,
}

#[derive(Args)]
struct DiskArgs {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    shape: Shape,
    /// Depths of pipelining, for `appendfsync`.
    #[arg(short = 'P', long, value_delimiter = ',', default_value = "1,16")]
    pipelines: Vec<usize>,
    /// How many keys.
    #[arg(short = 'r', long, default_value_t = 1_000_000)]
    keys: u64,
    /// How often each is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 3.0)]
    seconds: f64,
}

#[derive(Args)]
struct ClusterArgs {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    shape: Shape,
    /// How many keys.
    #[arg(short = 'r', long, default_value_t = 1_000_000)]
    keys: u64,
    /// How often each is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 1.5)]
    seconds: f64,
}

#[derive(Args)]
struct ProxyArgs {
    #[command(flatten)]
    load: ClusterArgs,
    /// The program of twemproxy (nutcracker), which is measured before three of the peer.
    #[arg(long)]
    twemproxy: Option<PathBuf>,
    /// Count round trips instead, on six durable shards that are so many milliseconds apart.
    #[arg(long, value_name = "MS", conflicts_with = "twemproxy")]
    delay: Option<f64>,
}

#[derive(Args)]
struct ProxySizesArgs {
    #[command(flatten)]
    servers: Servers,
    /// The program of twemproxy (nutcracker), which runs the pipeline in front of three peers.
    #[arg(long, requires = "peer")]
    twemproxy: Option<PathBuf>,
    /// How many seconds each measurement takes.
    #[arg(short = 's', long, default_value_t = 3.0)]
    seconds: f64,
    /// Only the cases whose names contain this text.
    #[arg(long)]
    only: Option<String>,
}

#[derive(Args)]
struct MovingArgs {
    #[command(flatten)]
    servers: Servers,
    #[command(flatten)]
    shape: Shape,
    /// How many keys the whole cluster has.
    #[arg(short = 'r', long, default_value_t = 8_192_000)]
    keys: u64,
    /// How many slots move.
    #[arg(long, default_value_t = 4000)]
    slots: u16,
    /// Members of a sorted set among the keys that move.
    #[arg(long, default_value_t = 0)]
    members: u64,
    /// Then move one slot back and forth so many times, for a percentile of the pause.
    #[arg(long, default_value_t = 0)]
    hand_overs: usize,
    /// Clients only write, to the node whose slots move, as fast as they can.
    #[arg(long)]
    flood: bool,
    /// Keep the cores from sleeping, since a virtual machine may wait long to get them back.
    #[arg(long)]
    awake: bool,
    /// A redis-cli that moves slots key by key, too.
    #[arg(long)]
    tool: Option<PathBuf>,
}

#[derive(Args)]
struct StalenessArgs {
    #[command(flatten)]
    servers: Servers,
    /// How many writes in a round.
    #[arg(short = 'n', long, default_value_t = 3000)]
    writes: usize,
    /// How often each server is measured.
    #[arg(long, default_value_t = 3)]
    rounds: usize,
}

#[derive(Args)]
struct BusArgs {
    /// Our server: a path. A program called `tessera` is started as `tessera server`.
    #[arg(long)]
    server: PathBuf,
    /// A server to compare with, such as Valkey or another build of ours; may be repeated.
    #[arg(long)]
    peer: Vec<PathBuf>,
    /// Another argument for our server.
    #[arg(long)]
    server_arg: Vec<String>,
    /// Another argument for the peers.
    #[arg(long)]
    peer_arg: Vec<String>,
    /// How many nodes, with the replicas.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u16).range(3..=1000))]
    nodes: u16,
    /// Replicas of each primary. With 1, failovers are measured too.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u16).range(0..=1))]
    replicas: u16,
    /// How many seconds the idle traffic is counted.
    #[arg(short = 's', long, default_value_t = 30.0)]
    seconds: f64,
    /// How many seconds an agreement or a failover may take.
    #[arg(long, default_value_t = 120.0)]
    limit: f64,
    /// The program that this process measures, in the namespaces that its parent has made.
    #[arg(long, hide = true)]
    inside: Option<usize>,
}

#[derive(Args)]
struct ReportArgs {
    /// The build to publish, from scripts/dist.
    #[arg(long)]
    server: PathBuf,
    /// Valkey's server, for $PAIR and $ALL.
    #[arg(long)]
    valkey: Option<PathBuf>,
    /// Redis' server, for $ALL.
    #[arg(long)]
    redis: Option<PathBuf>,
    /// Builds with --release and with --profile dist alone, for $RELEASE and $NO_PGO.
    #[arg(long, num_args = 2, value_names = ["RELEASE", "NO_PGO"])]
    builds: Vec<PathBuf>,
    /// Only the measurements with this in their commands; may be repeated.
    #[arg(long)]
    only: Vec<String>,
    /// The page.
    #[arg(long, default_value = "docs/reference/measured.md")]
    page: PathBuf,
}

fn main() -> Result<()> {
    match Cli::parse().command {
        Command::Compare(args) => run_compare(args),
        Command::Mixes(args) => run_mixes(args),
        Command::Scaling(args) => {
            scaling::run(&scaling::Plan {
                threads: args.threads.unwrap_or(std::thread::available_parallelism()?.get()).max(1),
                keys: args.keys.max(1),
                rounds: args.rounds.max(1),
                duration: seconds(args.seconds)?,
            });
            Ok(())
        }
        Command::Families(args) => families::run(&families_plan(args)?),
        Command::Memory(args) => families::run_memory(&families_plan(args)?),
        Command::Growth(args) => run_growth(&args),
        Command::Cache(args) => run_cache(args),
        Command::Saving(args) => run_saving(&args),
        Command::Appendfsync(args) => run_appendfsync(args),
        Command::Loading(args) => loading::run(&loading::Plan {
            programs: pair(&args.servers)?,
            keys: args.keys,
            value_size: args.shape.value_size,
            rounds: args.rounds.max(1),
        }),
        Command::Staleness(args) => staleness::run(&staleness::Plan {
            programs: std::iter::once(args.servers.ours()).chain(args.servers.peer()).collect(),
            writes: args.writes,
            rounds: args.rounds.max(1),
        }),
        Command::Applying(args) => run_applying(args),
        Command::Durable(args) => durable::run(&cluster_plan(&args)?),
        Command::Proxy(ProxyArgs { load, delay: Some(millis), .. }) => {
            proxy_distance::run(&cluster_plan(&load)?, seconds(millis / 1000.0)?)
        }
        Command::Proxy(args) => proxy::run(&cluster_plan(&args.load)?, args.twemproxy.as_deref()),
        Command::ProxySizes(args) => proxy_sizes::run(&proxy_sizes::Plan {
            core: args.servers.pin()?,
            program: args.servers.ours(),
            twemproxy: args.twemproxy.zip(args.servers.peer()),
            duration: seconds(args.seconds)?,
            only: args.only.unwrap_or_default(),
        }),
        Command::Moving(args) => run_moving(args),
        Command::Bus(args) => run_bus(&args),
        Command::Report(args) => run_report(args),
    }
}

fn program(path: &Path, extra: &[String]) -> Program {
    let name = path
        .file_name()
        .map_or_else(|| path.display().to_string(), |name| name.to_string_lossy().into_owned());
    // Absolute: the server starts in a directory of its own. A program that does not exist is
    // reported when it is started.
    let path = std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    Program { name, path, extra: extra.to_vec() }
}

/// A duration that a measurement can have.
fn seconds(seconds: f64) -> Result<Duration> {
    ensure!(seconds > 0.0 && seconds <= 86_400.0, "the time must be above 0 and at most a day");
    Ok(Duration::from_secs_f64(seconds))
}

/// Our server and the one to compare it with.
fn pair(servers: &Servers) -> Result<[Program; 2]> {
    let Some(peer) = servers.peer() else {
        anyhow::bail!("--peer says what to compare with");
    };
    Ok([servers.ours(), peer])
}

fn families_plan(args: FamiliesArgs) -> Result<families::Plan> {
    ensure!(args.pipelines.iter().all(|&depth| depth > 0), "a pipeline has at least one command");
    Ok(families::Plan {
        has_redis8_types: args.redis8_types,
        server_core: args.servers.pin()?,
        programs: pair(&args.servers)?,
        rounds: args.rounds.max(1),
        duration: seconds(args.seconds)?,
        pipelines: args.pipelines,
        connections: args.connections,
        only: args.only,
    })
}

fn run_matrix(args: CompareArgs, cases: matrix::Cases) -> Result<()> {
    let servers = &args.servers;
    ensure!(!servers.peer.is_empty(), "--peer says what to compare with");
    ensure!(args.shape.connections > 0, "there must be connections");
    matrix::run(&matrix::Plan {
        programs: servers.all(),
        cores: servers.pin_load()?.map(|server_core| [server_core, servers.load_core]),
        cases,
        only: args.only,
        rounds: args.rounds.max(1),
        duration: seconds(args.seconds)?,
        connections: args.shape.connections,
        chart: args.chart,
    })
}

fn run_compare(args: CompareArgs) -> Result<()> {
    if let Some(cases) = args.matrix {
        return run_matrix(args, cases);
    }
    ensure!(args.pipelines.iter().all(|&depth| depth > 0), "a pipeline has at least one command");
    let server_core = args.servers.pin()?;
    compare::run(&compare::Plan {
        programs: pair(&args.servers)?,
        rounds: args.rounds.max(1),
        duration: seconds(args.seconds)?,
        pipelines: args.pipelines,
        workloads: args.tests,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        keys: args.keys,
        cluster: args.servers.cluster,
        server_core,
    })
}

fn run_mixes(args: MixesArgs) -> Result<()> {
    ensure!(args.pipeline > 0, "a pipeline has at least one command");
    ensure!(args.connections > 0, "there must be connections");
    ensure!(args.scale > 0.0 && args.scale <= 1000.0, "the scale must be above 0 and at most 1000");
    let servers = &args.servers;
    let tables = mixes::run(&mixes::Plan {
        programs: servers.all(),
        setups: args.setups,
        only: args.only,
        scale: args.scale,
        rounds: args.rounds.max(1),
        duration: seconds(args.seconds)?,
        connections: args.connections,
        pipeline: args.pipeline,
        cores: servers.pin_load()?.map(|server_core| [server_core, servers.load_core]),
    })?;
    tables.iter().for_each(|table| println!("{table}"));
    Ok(())
}

fn run_growth(args: &GrowthArgs) -> Result<()> {
    ensure!(args.pipeline > 0, "a pipeline has at least one command");
    let server_core = args.servers.pin()?;
    growth::run(&growth::Plan {
        programs: std::iter::once(args.servers.ours()).chain(args.servers.peer()).collect(),
        keys: args.keys,
        rounds: args.rounds.max(1),
        connections: args.shape.connections,
        pipeline: args.pipeline,
        value_size: args.shape.value_size,
        cluster: args.servers.cluster,
        server_core,
    })
}

fn run_cache(args: CacheArgs) -> Result<()> {
    ensure!(args.pipeline > 0, "a pipeline has at least one command");
    ensure!(args.requests > 0 && args.connections > 0, "there must be requests and connections");
    ensure!((0.0..=10.0).contains(&args.skew), "the skew must be between 0 and 10");
    let memory = match args.maxmemory {
        Some(mib) => cache::Memory::Maxmemory(u64::from(mib) << 20),
        None => cache::Memory::Resident(u64::from(args.resident) << 20),
    };
    ensure!(memory.bytes() > 0, "a cache needs memory");
    let servers = &args.servers;
    cache::run(&cache::Plan {
        programs: servers.all(),
        policies: args.policies,
        only: args.only,
        memory,
        keys: args.keys.unwrap_or(memory.bytes() / 64),
        skew: args.skew,
        requests: args.requests,
        rounds: args.rounds.max(1),
        connections: args.connections,
        pipeline: args.pipeline,
        cluster: servers.cluster,
        cores: servers.pin_load()?.map(|server_core| [server_core, servers.load_core]),
    })?;
    Ok(())
}

fn run_saving(args: &DiskArgs) -> Result<()> {
    saving::run(&saving::Plan {
        server_core: args.servers.pin()?,
        programs: pair(&args.servers)?,
        keys: args.keys,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        duration: seconds(args.seconds)?,
        rounds: args.rounds.max(1),
    })
}

fn run_appendfsync(args: DiskArgs) -> Result<()> {
    ensure!(args.pipelines.iter().all(|&depth| depth > 0), "a pipeline has at least one command");
    appendfsync::run(&appendfsync::Plan {
        server_core: args.servers.pin()?,
        programs: pair(&args.servers)?,
        keys: args.keys,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        pipelines: args.pipelines,
        duration: seconds(args.seconds)?,
        rounds: args.rounds.max(1),
    })
}

fn run_applying(args: DiskArgs) -> Result<()> {
    ensure!(args.pipelines.iter().all(|&depth| depth > 0), "a pipeline has at least one command");
    let load_core = args.servers.load_core;
    applying::run(&applying::Plan {
        cores: args.servers.pin()?.map(|server_core| [server_core, load_core]),
        programs: std::iter::once(args.servers.ours()).chain(args.servers.peer()).collect(),
        keys: args.keys,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        pipelines: args.pipelines,
        duration: seconds(args.seconds)?,
        rounds: args.rounds.max(1),
    })
}

fn cluster_plan(args: &ClusterArgs) -> Result<durable::Plan> {
    ensure!(args.keys > 0 && args.shape.connections > 0, "there must be keys and connections");
    let load_core = args.servers.load_core;
    Ok(durable::Plan {
        cores: args.servers.pin()?.map(|server_core| [server_core, load_core]),
        programs: pair(&args.servers)?,
        keys: args.keys,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        duration: seconds(args.seconds)?,
        rounds: args.rounds.max(1),
    })
}

fn run_moving(args: MovingArgs) -> Result<()> {
    ensure!((1..=5461).contains(&args.slots), "the first node has 5461 slots to give");
    if args.awake {
        tessera_bench::awake::keep(&tessera_platform::os::allowed_cores()?)?;
    }
    moving::run(&moving::Plan {
        server_core: args.servers.pin()?,
        programs: std::iter::once(args.servers.ours()).chain(args.servers.peer()).collect(),
        keys: args.keys,
        slots: args.slots,
        members: args.members,
        cutovers: args.hand_overs,
        connections: args.shape.connections,
        value_size: args.shape.value_size,
        flood: args.flood,
        tool: args.tool,
    })
}

fn run_bus(args: &BusArgs) -> Result<()> {
    ensure!(args.nodes.is_multiple_of(1 + args.replicas), "with replicas, --nodes must be even");
    let shards = usize::from(args.nodes / (1 + args.replicas));
    ensure!(shards >= 3, "a cluster needs three primaries to fail over");
    let mut programs = vec![program(&args.server, &args.server_arg)];
    for path in &args.peer {
        let mut peer = program(path, &args.peer_arg);
        if programs.iter().any(|other| other.name == peer.name) {
            peer.name = path.display().to_string();
        }
        programs.push(peer);
    }
    let plan = bus::Plan {
        programs,
        shards,
        has_replicas: args.replicas > 0,
        duration: seconds(args.seconds)?,
        limit: seconds(args.limit)?,
    };
    args.inside.map_or_else(|| bus::run(&plan), |program| bus::run_inside(&plan, program))
}

fn run_report(args: ReportArgs) -> Result<()> {
    let given = args.valkey.iter().chain(&args.redis).chain(&args.builds);
    for path in given.chain([&args.server]) {
        ensure!(path.is_file(), "{} is not a file", path.display());
    }
    // The measurements run in the page's directory.
    let option = |name: &str, path: Option<&PathBuf>| {
        let path = std::path::absolute(path?).ok()?;
        Some(vec![format!("--{name}={}", path.display())])
    };
    let one_thread =
        |name: &str| Some(vec![format!("--{name}=--io-threads"), format!("--{name}=1")]);
    let join = |parts: &[Option<Vec<String>>]| {
        parts.iter().cloned().collect::<Option<Vec<_>>>().map(|parts| parts.concat())
    };
    let ours = join(&[option("server", Some(&args.server)), one_thread("server-arg")]);
    let pair = join(&[ours.clone(), option("peer", args.valkey.as_ref())]);
    let all = join(&[pair.clone(), option("peer", args.redis.as_ref())]);
    let build =
        |at| join(&[ours.clone(), option("peer", args.builds.get(at)), one_thread("peer-arg")]);
    report::run(&report::Plan {
        page: args.page,
        bench: std::env::current_exe()?,
        variables: vec![
            ("$RELEASE", build(0)),
            ("$NO_PGO", build(1)),
            ("$TESSERA", ours.clone()),
            ("$PAIR", pair),
            ("$ALL", all),
        ],
        only: args.only,
        origin: report::origin(&args.server)?,
    })
}
