//! A server under test: started alone on its core, asked for its memory and its CPU time.

use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use rustix::process::{Pid, Signal, WaitOptions};
use tempfile::TempDir;
use tessera_client::{Client, ConnectOptions};
use tessera_load::{self as load, Greeting, Node};
use tessera_platform::os;
use tessera_slot::SLOT_COUNT;

/// How long a server may take to start or to reply.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A program to compare, and how to start it.
#[derive(Clone, Debug)]
pub struct Program {
    /// Its name in tables.
    pub name: String,
    /// The executable.
    pub path: PathBuf,
    /// Arguments beyond those that every server gets.
    pub extra: Vec<String>,
}

impl Program {
    /// Whether it is memcached, which only the cache benchmark can drive.
    pub(crate) fn is_memcached(&self) -> bool {
        self.path.file_name().is_some_and(|name| name == "memcached")
    }
}

/// The way in for clients. The default is a plain port without a password.
#[derive(Clone, Debug, Default)]
pub(crate) struct Access {
    pub(crate) connect_options: ConnectOptions,
    pub(crate) password: Option<String>,
}

/// How long a server may take to load its data.
const LOADING_MAX: Duration = Duration::from_secs(600);

/// A running server; it is killed when dropped.
pub struct Server {
    process: Child,
    node: Node,
    access: Access,
    program: Program,
    core: Option<usize>,
    /// Its working directory, removed with it.
    dir: TempDir,
}

impl Server {
    /// Starts it in a fresh directory on a free port, pinned to `core`, and waits until it replies.
    /// With `cluster` it becomes a cluster of one node with all slots.
    pub fn start(program: &Program, core: Option<usize>, cluster: bool) -> Result<Server> {
        let server = Server::start_node(program, core, cluster)?;
        if cluster {
            form(std::slice::from_ref(&server)).with_context(|| program.name.clone())?;
        }
        Ok(server)
    }

    /// Starts a cluster of one node, whose arguments ask for TLS or a password.
    pub(crate) fn start_guarded(
        program: &Program,
        core: Option<usize>,
        access: &Access,
    ) -> Result<Server> {
        let server = Server::launch(program, core, true, access.clone())?;
        form(std::slice::from_ref(&server)).with_context(|| program.name.clone())?;
        Ok(server)
    }

    /// Starts so many servers as the primaries of one cluster, each with its share of the slots, in
    /// order.
    pub(crate) fn start_cluster(
        program: &Program,
        core: Option<usize>,
        count: usize,
    ) -> Result<Vec<Server>> {
        let nodes = (0..count).map(|_| Server::start_node(program, core, true));
        let nodes = nodes.collect::<Result<Vec<_>>>()?;
        form(&nodes).with_context(|| program.name.clone())?;
        Ok(nodes)
    }

    /// Starts twemproxy before these servers.
    pub(crate) fn start_twemproxy(
        path: &Path,
        core: Option<usize>,
        servers: &[Server],
    ) -> Result<Server> {
        let (dir, address) = (TempDir::new()?, format!("127.0.0.1:{}", free_port(false)?));
        let pool: String =
            servers.iter().map(|it| format!("   - {}:1\n", it.node.address)).collect();
        let file = dir.path().join("pool.yml");
        std::fs::write(
            &file,
            format!("pool:\n  listen: {address}\n  redis: true\n  servers:\n{pool}"),
        )?;
        let mut command = Command::new(path);
        command.args(["-a", "127.0.0.1", "-s", &free_port(false)?.to_string(), "-c"]).arg(file);
        // Debian's build would write these files to system directories.
        command.args(["-o", "log", "-p", "pid"]).current_dir(dir.path());
        let process = on_core(core, || command.stdin(Stdio::null()).stderr(Stdio::null()).spawn())?
            .with_context(|| format!("cannot start {}", path.display()))?;
        let program = Program { name: "twemproxy".into(), path: path.into(), extra: Vec::new() };
        let node = load::single(&address)?;
        let mut server = Server { process, node, access: Access::default(), program, core, dir };
        server.await_ready(TIMEOUT).context("twemproxy")?;
        Ok(server)
    }

    /// Starts memcached with one worker thread. It gets none of the other peers' arguments.
    pub(crate) fn start_memcached(program: &Program, core: Option<usize>) -> Result<Server> {
        let dir = TempDir::new()?;
        let port = free_port(false)?.to_string();
        let node = load::single(&format!("127.0.0.1:{port}"))?;
        let mut command = Command::new(&program.path);
        // Memcached requires `-u` when root starts it, and ignores it otherwise.
        command.args(["-l", "127.0.0.1", "-p", &port, "-t", "1", "-u", "nobody"]);
        let process = on_core(core, || command.stdin(Stdio::null()).spawn())?
            .with_context(|| format!("cannot start {}", program.path.display()))?;
        let program = program.clone();
        let server = Server { process, node, access: Access::default(), program, core, dir };
        eventually(|| Ok(TcpStream::connect(server.node.address).map(drop)?))?;
        Ok(server)
    }

    /// Starts a replica of this node of a cluster, and waits until it has synchronized.
    pub(crate) fn start_replica(&self, core: Option<usize>) -> Result<Server> {
        let replica = Server::launch(&self.program, core, true, self.access.clone())?;
        let address = self.node.address;
        replica.say(&format!("CLUSTER MEET {} {}", address.ip(), address.port()))?;
        let id = self.client()?.command(&["CLUSTER", "MYID"])?.text().unwrap_or_default();
        eventually(|| replica.say(&format!("CLUSTER REPLICATE {id}")))?;
        replica.await_info("master_link_status", "up")?;
        Ok(replica)
    }

    /// The same outside of a cluster.
    pub(crate) fn start_follower(&self, core: Option<usize>) -> Result<Server> {
        let replica = Server::start(&self.program, core, false)?;
        replica.say(&format!(
            "REPLICAOF {} {}",
            self.node.address.ip(),
            self.node.address.port()
        ))?;
        let deadline = Instant::now() + LOADING_MAX;
        while let Err(error) = replica.await_info("master_link_status", "up") {
            ensure!(Instant::now() < deadline, error);
        }
        Ok(replica)
    }

    /// Waits until a field of INFO replication has this value.
    pub(crate) fn await_info(&self, field: &str, wanted: &str) -> Result<()> {
        eventually(|| {
            let value = self.info("replication", field)?;
            ensure!(value == wanted, "{} says {field}:{value}, not {wanted}", self.program.name);
            Ok(())
        })
    }

    /// Starts it without slots or peers, and waits until it replies.
    pub(crate) fn start_node(
        program: &Program,
        core: Option<usize>,
        cluster: bool,
    ) -> Result<Server> {
        Server::launch(program, core, cluster, Access::default())
    }

    fn launch(
        program: &Program,
        core: Option<usize>,
        cluster: bool,
        access: Access,
    ) -> Result<Server> {
        let dir = TempDir::new()?;
        let port = free_port(cluster)?;
        let tls_port = port.to_string();
        let mut more = vec!["--cluster-enabled", if cluster { "yes" } else { "no" }];
        if access.connect_options.tls.is_some() {
            more.extend(["--port", "0", "--tls-port", &tls_port]);
        }
        let process = spawn(program, core, dir.path(), port, &more)?;
        let node = Node::new(([127, 0, 0, 1], port).into(), access.connect_options.clone());
        let mut server = Server { process, node, access, program: program.clone(), core, dir };
        server.await_ready(TIMEOUT).with_context(|| program.name.clone())?;
        Ok(server)
    }

    /// Halts it, as SIGSTOP does, or lets it go on.
    pub(crate) fn set_halted(&self, halted: bool) -> Result<()> {
        let signal = if halted { Signal::STOP } else { Signal::CONT };
        let pid = Pid::from_child(&self.process);
        rustix::process::kill_process(pid, signal).context("the server cannot be halted")?;
        if halted {
            // Its threads go on for a moment after the signal is sent.
            rustix::process::waitpid(Some(pid), WaitOptions::UNTRACED)?;
        }
        Ok(())
    }

    /// Kills it as `kill -9` does, without waiting for its end.
    pub(crate) fn begin_kill(&mut self) -> Result<()> {
        Ok(self.process.kill()?)
    }

    /// Kills it as `kill -9` does, and waits until it has ended.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process.kill()?;
        self.process.wait()?;
        Ok(())
    }

    /// Kills it, and starts it again with the files that it left and more arguments; how long that
    /// takes until it has loaded its data.
    pub fn restart(&mut self, more: &[&str]) -> Result<Duration> {
        self.kill()?;
        let started = Instant::now();
        let port = self.node.address.port();
        self.process = spawn(&self.program, self.core, self.dir.path(), port, more)?;
        self.await_ready(LOADING_MAX).with_context(|| self.program.name.clone())?;
        Ok(started.elapsed())
    }

    /// The directory with its files.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Sends it a command, which must not fail.
    pub fn say(&self, line: &str) -> Result<()> {
        self.client()?.command(&line.split(' ').collect::<Vec<_>>())?;
        Ok(())
    }

    /// A field of a section of INFO.
    pub fn info(&self, section: &str, field: &str) -> Result<String> {
        let value = self.client()?.info_field(section, field)?;
        value.with_context(|| format!("INFO says no {field}"))
    }

    /// The node to send load to.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// A connection to it.
    pub(crate) fn client(&self) -> Result<Client> {
        let options = self.access.connect_options.clone();
        let mut client = Client::connect_by(self.node.address, TIMEOUT, options)?;
        if let Some(password) = &self.access.password {
            client.command(&["AUTH", password])?;
        }
        Ok(client)
    }

    /// The commands with which a load's connections log in.
    pub(crate) fn greeting(&self) -> Greeting {
        let mut greeting = Greeting::default();
        self.access.password.iter().for_each(|password| greeting.say(&["AUTH", password]));
        greeting
    }

    fn await_ready(&mut self, timeout: Duration) -> Result<()> {
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(status) = self.process.try_wait()? {
                bail!("the server ended at once: {status}");
            }
            let reply = self.client().and_then(|mut client| Ok(client.command(&["PING"])?));
            match reply {
                Ok(_) => return Ok(()),
                // It is there but does not let us in: waiting does not help.
                Err(error) if format!("{error}").starts_with("NOAUTH") => return Err(error),
                Err(error) if Instant::now() > deadline => return Err(error),
                Err(_) => std::thread::sleep(Duration::from_millis(5)),
            }
        }
    }

    /// The memory that it says it uses, in bytes (`used_memory` of INFO).
    pub fn used_memory(&self) -> Result<u64> {
        let value = self.client()?.info_field("memory", "used_memory")?;
        value.context("INFO says no used_memory")?.parse().context("used_memory is no number")
    }

    /// Its resident memory according to the kernel, in bytes.
    pub(crate) fn resident_memory(&self) -> Result<u64> {
        let path = format!("/proc/{}/statm", self.process.id());
        let statm = std::fs::read_to_string(&path).with_context(|| path.clone())?;
        let pages: u64 = statm.split(' ').nth(1).unwrap_or_default().parse().context(path)?;
        Ok(pages * rustix::param::page_size() as u64)
    }

    /// How many keys it holds.
    pub fn keys(&self) -> Result<u64> {
        let count = self.client()?.command(&["DBSIZE"])?.integer();
        count.and_then(|count| u64::try_from(count).ok()).context("DBSIZE answers no number")
    }

    /// The CPU time that it has used, in user and kernel, with the children that have ended.
    pub(crate) fn cpu_time(&self) -> Result<Duration> {
        let path = format!("/proc/{}/stat", self.process.id());
        let stat = std::fs::read_to_string(&path).with_context(|| path.clone())?;
        cpu_ticks(&stat).map(ticks_to_time).with_context(|| format!("{path} is not understood"))
    }
}

/// Tries something every few milliseconds until it succeeds; gives its error if it never does.
pub(crate) fn eventually(mut attempt: impl FnMut() -> Result<()>) -> Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(5)),
            outcome => return outcome,
        }
    }
}

/// Makes one cluster of these servers, and waits until all of them say so.
fn form(nodes: &[Server]) -> Result<()> {
    for (at, node) in nodes.iter().enumerate() {
        let [first, end] = [at, at + 1].map(|at| at * SLOT_COUNT / nodes.len());
        let mut client = node.client()?;
        client.command(&[
            "CLUSTER",
            "ADDSLOTSRANGE",
            &first.to_string(),
            &(end - 1).to_string(),
        ])?;
        let address = nodes[0].node().address;
        if at > 0 {
            let (ip, port) = (address.ip().to_string(), address.port().to_string());
            client.command(&["CLUSTER", "MEET", &ip, &port])?;
        }
    }
    let deadline = Instant::now() + TIMEOUT;
    let known = format!("cluster_known_nodes:{}\r", nodes.len());
    for node in nodes {
        let mut client = node.client()?;
        while !client
            .command(&["CLUSTER", "INFO"])?
            .text()
            .is_some_and(|info| info.contains("cluster_state:ok\r") && info.contains(&known))
        {
            ensure!(Instant::now() < deadline, "the cluster does not come up");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
    Ok(())
}

/// Starts a program in this directory, pinned to `core`. Later arguments win.
fn spawn(
    program: &Program,
    core: Option<usize>,
    dir: &Path,
    port: u16,
    more: &[&str],
) -> Result<Child> {
    let mut command = Command::new(&program.path);
    if is_multi_call(&program.path) {
        command.arg("server");
    }
    command
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
        .args(["--save", "", "--appendonly", "no"])
        .args(&program.extra)
        .args(more)
        .current_dir(dir)
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    let spawned = on_core(core, || command.spawn())?;
    spawned.with_context(|| format!("cannot start {}", program.path.display()))
}

impl Drop for Server {
    fn drop(&mut self) {
        // It holds nothing of value, and it may be gone already.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// `tessera` itself is started as `tessera server`; by any other name it is the server.
fn is_multi_call(path: &Path) -> bool {
    path.file_name().is_some_and(|name| name == "tessera")
}

/// The sum of utime, stime, cutime and cstime in a line of /proc/<pid>/stat (proc(5)): fields 14 to
/// 17. The second field, the name in parentheses, may itself hold anything.
fn cpu_ticks(stat: &str) -> Option<u64> {
    let after_name = &stat[stat.rfind(')')? + 1..];
    let fields: Vec<&str> = after_name.split_ascii_whitespace().collect();
    fields.get(11..15)?.iter().map(|ticks| ticks.parse::<u64>().ok()).sum()
}

fn ticks_to_time(ticks: u64) -> Duration {
    Duration::from_secs_f64(ticks as f64 / rustix::param::clock_ticks_per_second() as f64)
}

/// A free port; for a cluster one whose bus port (10,000 above) is free too.
pub(crate) fn free_port(cluster: bool) -> Result<u16> {
    for _ in 0..100 {
        let port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let bus = port.checked_add(10_000);
        if !cluster || bus.is_some_and(|bus| TcpListener::bind(("127.0.0.1", bus)).is_ok()) {
            return Ok(port);
        }
    }
    bail!("no free port with a free bus port")
}

/// Pins this thread to a core.
pub fn pin_to(core: usize) -> Result<()> {
    os::set_allowed_cores(&[core]).with_context(|| format!("no core {core} here"))
}

/// Does something while pinned to a core; a process started meanwhile stays there.
fn on_core<T>(core: Option<usize>, action: impl FnOnce() -> T) -> Result<T> {
    let Some(core) = core else { return Ok(action()) };
    let before = os::allowed_cores()?;
    pin_to(core)?;
    let result = action();
    os::set_allowed_cores(&before)?;
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_of_a_stat_line() {
        let line = "12 (a ) b) S 1 12 12 0 -1 4194560 100 0 0 0 250 50 7 1 20 0 4 0 99 1000 10";
        assert_eq!(cpu_ticks(line), Some(308));
        assert_eq!(cpu_ticks("12 (x"), None);
    }

    #[test]
    fn only_the_multi_call_binary_takes_a_subcommand() {
        assert!(is_multi_call(Path::new("/x/tessera")));
        assert!(!is_multi_call(Path::new("redis-server")));
    }
}
