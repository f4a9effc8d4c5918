//! The CPU time of one server and of a proxy port, with small and large values, few and many
//! clients, and long pipelines. Each figure comes from fresh servers.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::mpsc::{self, Receiver};
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tessera_cli::table::Table;
use tessera_client::{Address, ConnectOptions, Connection, Reply, encode};

use crate::server::{Program, Server, eventually, free_port};

const TIMEOUT: Duration = Duration::from_secs(120);
/// The elements that one command adds while a value is filled.
const FILL_STEP: usize = 1000;
const PIPELINE: usize = 10_000;
/// Its small key is undeclared, as in job queues. It has no spaces, so that it is one word.
const SCRIPT: &str = "return(redis.call('ZADD',KEYS[1],redis.call('INCR',ARGV[1]),'m0'))";

/// The servers and the cases to measure.
pub struct Plan {
    /// Our server.
    pub program: Program,
    /// The path of twemproxy, and the server behind it.
    pub twemproxy: Option<(PathBuf, Program)>,
    /// The core of all servers; `None`: any.
    pub core: Option<usize>,
    /// How long each measurement takes.
    pub duration: Duration,
    /// Only the cases whose names contain this text.
    pub only: String,
}

/// An operation that is repeated. Clients connect to the shard of the key `b`. The keys `a` and `c`
/// are on the two others.
#[derive(Default)]
struct Case {
    name: String,
    /// The commands that create its data.
    setup: Vec<String>,
    /// The commands of one operation, which are sent as a pipeline.
    operation: Vec<String>,
    clients: usize,
    /// Clients in BRPOP. An operation ends when one of them has an element.
    workers: usize,
    suits_twemproxy: bool,
}

impl Case {
    fn new(name: String, operation: &str) -> Case {
        let operation = operation.split(';').map(str::to_owned).collect();
        Case { name, operation, clients: 1, ..Case::default() }
    }
}

/// The commands that add `count` elements, each `prefix` and a number.
fn fill(command: &str, prefix: &str, count: usize) -> Vec<String> {
    let line = |first: usize| {
        let elements = (first..count.min(first + FILL_STEP)).map(|at| format!(" {prefix}{at}"));
        command.to_owned() + &elements.collect::<String>()
    };
    (0..count).step_by(FILL_STEP).map(line).collect()
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    for workers in [10, 1000] {
        let name = format!("job from the last of three lists, {workers} workers");
        cases.push(Case { workers, ..Case::new(name, "LPUSH c job") });
    }
    for clients in [10, 1000] {
        let name = format!("contended transaction, {clients} clients");
        cases.push(Case { clients, ..Case::new(name, "MULTI;INCR a;INCR c;EXEC") });
    }
    for (place, small_key) in [("two shards", "c"), ("hash tag", "{a}c")] {
        for size in [100, 100_000, 1_000_000] {
            let name = format!("script, {place}, sorted set of {size}");
            let case = Case::new(name, &format!("EVAL {SCRIPT} 1 a {small_key}"));
            cases.push(Case { setup: fill("ZADD a", "0 m", size), ..case });
        }
    }
    for size in [100, 100_000] {
        let setup = [fill("SADD a", "m", size), fill("SADD c", "m", 10)].concat();
        cases.push(Case { setup, ..Case::new(format!("SINTER of 10 and {size}"), "SINTER c a") });
    }
    for (place, tag) in [("one other shard", "{a}"), ("all shards", "")] {
        let sets: Vec<String> = (0..PIPELINE).map(|at| format!("SET {tag}key:{at} x")).collect();
        let case = Case::new(format!("pipeline of {PIPELINE} SETs, {place}"), &sets.join(";"));
        cases.push(Case { suits_twemproxy: tag.is_empty(), ..case });
    }
    cases
}

/// Measures the cases, and prints the table.
pub fn run(plan: &Plan) -> Result<()> {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files })?;
    let mut table = Table::new(&["CPU ms of all servers", "one server", "proxy port", "twemproxy"]);
    for case in cases().iter().filter(|case| case.name.contains(&plan.only)) {
        let cell = |servers: Vec<Server>, address| match measure(plan, case, &servers, address) {
            Ok(time) => format!("{:.3}", time.as_secs_f64() * 1000.0),
            Err(error) => {
                eprintln!("{}: {error}", case.name);
                "failed".to_owned()
            }
        };
        let server = Server::start(&plan.program, plan.core, false)?;
        let address = server.node().address;
        let alone = cell(vec![server], address);

        let shards = Server::start_cluster(&plan.program, plan.core, 3)?;
        let port = free_port(false)?;
        shards[0].say(&format!("CONFIG SET proxy-port {port}"))?;
        let proxied = cell(shards, SocketAddr::new(address.ip(), port));

        let twemproxy = match &plan.twemproxy {
            Some((path, peer)) if case.suits_twemproxy => {
                let peers = (0..3).map(|_| Server::start(peer, plan.core, false));
                let mut servers = peers.collect::<Result<Vec<_>>>()?;
                servers.push(Server::start_twemproxy(path, plan.core, &servers)?);
                let address = servers[3].node().address;
                cell(servers, address)
            }
            _ => String::new(),
        };
        table.row([case.name.clone(), alone, proxied, twemproxy]);
    }
    print!("{table}");
    Ok(())
}

/// The CPU time of `servers` for one operation.
fn measure(plan: &Plan, case: &Case, servers: &[Server], address: SocketAddr) -> Result<Duration> {
    let mut clients = (0..case.clients).map(|_| connect(address)).collect::<Result<Vec<_>>>()?;
    Pipeline::new(&case.setup).run(&mut clients[0])?;
    let popped = start_workers(case.workers, &servers[0], address)?;
    let pipeline = Pipeline::new(&case.operation);
    let mut repeat = |duration| -> Result<u32> {
        let deadline = Instant::now() + duration;
        if let Some(popped) = &popped {
            return repeat_until(deadline, || {
                pipeline.run(&mut clients[0])?;
                popped.recv_timeout(TIMEOUT)?
            });
        }
        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for client in &mut clients {
                threads.push(scope.spawn(|| repeat_until(deadline, || pipeline.run(client))));
            }
            threads.into_iter().map(|thread| thread.join().expect("a client panicked")).sum()
        })
    };
    // The first operations open links and compile the script.
    repeat(plan.duration / 10)?;
    let cpu_time = || servers.iter().map(Server::cpu_time).sum::<Result<Duration>>();
    let before = cpu_time()?;
    let count = repeat(plan.duration)?;
    Ok(cpu_time()?.saturating_sub(before) / count)
}

/// Runs an operation at least once, and returns how often.
fn repeat_until(deadline: Instant, mut operation: impl FnMut() -> Result<()>) -> Result<u32> {
    let mut count = 0;
    while count == 0 || Instant::now() < deadline {
        operation()?;
        count += 1;
    }
    Ok(count)
}

/// Blocks clients in BRPOP, if `count` is not 0. They report each pop, and end with their server.
fn start_workers(
    count: usize,
    server: &Server,
    address: SocketAddr,
) -> Result<Option<Receiver<Result<()>>>> {
    if count == 0 {
        return Ok(None);
    }
    let (sender, popped) = mpsc::sync_channel(0);
    for _ in 0..count {
        let mut worker = connect(address)?;
        let sender = sender.clone();
        let pop = Pipeline::new(&["BRPOP a b c 0".to_owned()]);
        std::thread::spawn(move || while sender.send(pop.run(&mut worker)).is_ok() {});
    }
    eventually(|| match server.info("clients", "blocked_clients")?.parse::<usize>()? {
        blocked if blocked < count => bail!("only {blocked} workers are blocked"),
        _ => Ok(()),
    })?;
    Ok(Some(popped))
}

fn connect(address: SocketAddr) -> Result<Connection> {
    let address = Address::Tcp(address.ip().to_string(), address.port());
    let connection = Connection::open(&address, &ConnectOptions::default())?;
    connection.set_timeout(TIMEOUT)?;
    Ok(connection)
}

/// Encoded commands, and their number.
struct Pipeline {
    bytes: Vec<u8>,
    count: usize,
}

impl Pipeline {
    fn new(lines: &[String]) -> Pipeline {
        let mut bytes = Vec::new();
        for line in lines {
            encode(&mut bytes, &line.split(' ').collect::<Vec<_>>());
        }
        Pipeline { bytes, count: lines.len() }
    }

    /// Sends the commands, and fails at the first error reply.
    fn run(&self, connection: &mut Connection) -> Result<()> {
        connection.send_raw(&self.bytes)?;
        for _ in 0..self.count {
            if let Reply::Error(why) = connection.receive()? {
                bail!("{}", String::from_utf8_lossy(&why));
            }
        }
        Ok(())
    }
}
