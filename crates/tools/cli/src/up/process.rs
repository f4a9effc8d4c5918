//! One node: its process and a connection to ask it.

use std::fmt;
use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{self, Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use rustls::ClientConfig;
use tessera_admin::view::{self, SeenNode};
use tessera_client::{Client, ClientError, ConnectOptions, Reply, auth_command};

use tessera_config::split_args;
use tessera_platform::process::Handle;

use super::directory::{NodeFiles, is_directive, read_text};
use super::login::Login;
use super::proxy::{self, ProxyPort};
use super::{Options, UpError, ports};

/// How long a node may take to reply. A halted node costs this much each time.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// How long a process may take to be gone that was killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// How often a process is looked at that should end.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// A node of the cluster; its process may have ended.
#[derive(Debug)]
pub struct Node {
    /// Its port, which is its name here.
    pub port: u16,
    /// Its files.
    pub files: NodeFiles,
    program: PathBuf,
    program_args: Vec<String>,
    /// Arguments behind its configuration file.
    directives: Vec<String>,
    /// The proxy port of its last start; `None` if the program knows none.
    proxy_port: Option<ProxyPort>,
    /// The metrics port of its last start, if the configured one was in use.
    metrics_port: Option<u16>,
    process: Process,
    client: Option<Client>,
    /// How to connect to a node that speaks TLS, once that was needed.
    encryption: Option<Arc<ClientConfig>>,
    /// Its id in the cluster, once it has reported it.
    id: Option<String>,
    /// It belongs to no cluster, so it is recognized by the path of its configuration file.
    is_standalone: bool,
}

/// The process of a node.
#[derive(Debug)]
enum Process {
    /// There has been none.
    Absent,
    /// It was started here.
    Child(Child),
    /// Another process has started it. The handle stands for it, since its number may come to be
    /// another process's.
    Adopted(u32, Handle),
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// With this status.
    Seen(ExitStatus),
    /// The status is unknown, because the process was not a child of this one.
    Unseen,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::Seen(status) => status.fmt(f),
            End::Unseen => f.write_str("its process is gone"),
        }
    }
}

impl Node {
    /// Starts the node.
    pub fn start(port: u16, files: NodeFiles, options: &Options) -> Result<Node, UpError> {
        let mut node = Node::elsewhere(port, files, options);
        node.restart()?;
        Ok(node)
    }

    /// A node that another process runs; here it is only asked.
    pub(super) fn elsewhere(port: u16, files: NodeFiles, options: &Options) -> Node {
        Node {
            port,
            files,
            program: absolute(&options.program),
            program_args: options.program_args.clone(),
            directives: directives(options),
            proxy_port: options.metrics.then_some(ProxyPort::Configured),
            metrics_port: None,
            process: Process::Absent,
            client: None,
            encryption: None,
            id: None,
            is_standalone: false,
        }
    }

    /// A server outside a cluster, or a Sentinel, that takes these arguments behind its
    /// configuration file. It is not started.
    pub(super) fn standalone(
        port: u16,
        files: NodeFiles,
        options: &Options,
        arguments: &[&str],
    ) -> Node {
        let mut node = Node::elsewhere(port, files, options);
        node.directives = arguments.iter().map(|word| (*word).to_owned()).collect();
        (node.proxy_port, node.is_standalone) = (None, true);
        node
    }

    /// The node with these files if it runs already: what replies on its port has the id that its
    /// `nodes.conf` says.
    pub fn adopt(port: u16, files: NodeFiles, options: &Options) -> Option<Node> {
        let mut node = Node::elsewhere(port, files, options);
        node.id = Some(own_id(&node.files)?);
        node.process = node.find_process()?;
        Some(node)
    }

    /// The process that replies for this node, whoever has started it.
    fn find_process(&mut self) -> Option<Process> {
        if !self.is_the_one() {
            return None;
        }
        let number = self.field(&["INFO", "server"], "process_id").ok()?.parse().ok()?;
        let pid = Pid::from_raw(i32::try_from(number).ok()?)?;
        let process = Handle::open(pid)?;
        // It replies still, so the handle stands for it and no other.
        self.is_the_one().then_some(Process::Adopted(number, process))
    }

    /// Takes over the node's new process, if it was started again by hand or by `up start`.
    pub(super) fn adopt_successor(&mut self) {
        if self.ended().is_some() {
            self.adopt_running();
        }
    }

    /// Takes over the process that replies for this node, if there is one.
    pub(super) fn adopt_running(&mut self) {
        if let Some(process) = self.find_process() {
            self.process = process;
        }
    }

    /// Starts it again if it has ended.
    pub fn restart(&mut self) -> Result<(), UpError> {
        if self.pid().is_some() {
            return Ok(());
        }
        self.proxy_port = self.proxy_port.map(|_| ProxyPort::choose(self.port, &self.files));
        self.metrics_port = ports::substitute_metrics_port(self.port, &self.files);
        let log = || {
            let file = File::options().create(true).append(true).open(&self.files.log);
            file.map_err(UpError::file(&self.files.log))
        };
        let mut command = Command::new(&self.program);
        command
            .args(&self.program_args)
            .arg(&self.files.config)
            .args(self.arguments())
            .current_dir(&self.files.dir)
            .stdin(Stdio::null())
            .stdout(log()?)
            .stderr(log()?)
            // A Ctrl-C at the terminal is for `up` alone, which ends the nodes in good order.
            .process_group(0);
        let spawned = command.spawn();
        let program = self.program.clone();
        let child = spawned.map_err(|source| UpError::Program { program, source })?;
        self.process = Process::Child(child);
        self.client = None;
        Ok(())
    }

    /// All arguments behind its configuration file.
    fn arguments(&self) -> Vec<String> {
        let proxy = self.proxy_port.iter().flat_map(|port| port.arguments(&self.files));
        let metrics = self
            .metrics_port
            .iter()
            .flat_map(|port| ["--metrics-port".to_owned(), port.to_string()]);
        // Only Tessera's nodes have a proxy port, and know the directive.
        let nodes = self.proxy_port.and_then(|_| super::directory::node_count(&self.files));
        let memory = nodes.map_or_default(|nodes| super::memory::arguments(&self.files, nodes));
        self.directives.iter().cloned().chain(proxy).chain(metrics).chain(memory).collect()
    }

    /// The line for the user if it was started without its proxy port.
    pub(super) fn proxy_warning(&self) -> Option<String> {
        let Some(ProxyPort::Taken(taken)) = self.proxy_port else { return None };
        Some(format!(
            "Node {} runs without a proxy port: port {taken} is in use. Free it, or set `{}` in {}.",
            self.port,
            proxy::directive(&self.files),
            self.files.config.display()
        ))
    }

    /// The port that it has by this directive, if it has one.
    pub(super) fn listens_at(&mut self, directive: &str) -> Option<u16> {
        let reply = self.ask(&["CONFIG", "GET", directive]).ok()?;
        reply.field(directive)?.text()?.parse().ok().filter(|port| *port != 0)
    }

    /// How to start it by hand.
    pub fn command_line(&self) -> String {
        let mut words = vec![self.program.display().to_string()];
        words.extend(self.program_args.iter().cloned());
        words.push(self.files.config.display().to_string());
        words.extend(self.arguments());
        words.iter().map(|word| shell_word(word)).collect::<Vec<_>>().join(" ")
    }

    /// Its process id, while it runs.
    pub fn pid(&mut self) -> Option<u32> {
        if self.ended().is_some() {
            return None;
        }
        match &self.process {
            Process::Absent => None,
            Process::Child(child) => Some(child.id()),
            Process::Adopted(number, _) => Some(*number),
        }
    }

    /// How its process ended, if it has.
    pub fn ended(&mut self) -> Option<End> {
        match &mut self.process {
            Process::Absent => None,
            // An error here would mean that the process is not our child, which it is.
            Process::Child(child) => child.try_wait().ok().flatten().map(End::Seen),
            Process::Adopted(_, process) => process.has_ended().then_some(End::Unseen),
        }
    }

    /// The last line that it printed.
    pub(crate) fn last_line(&self) -> String {
        let log = fs::read(&self.files.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&log);
        let last = text.lines().rev().find(|line| !line.trim().is_empty());
        last.unwrap_or("it printed nothing").trim().to_owned()
    }

    /// Sends it a signal if it runs.
    pub fn signal(&mut self, signal: Signal) {
        let Some(number) = self.pid() else { return };
        // It may end between the question and the signal; then there is nothing to do.
        match &self.process {
            Process::Adopted(_, process) => process.signal(signal),
            // Waiting for a child is ours alone, so its number cannot have gone to another process.
            _ => {
                if let Some(pid) = i32::try_from(number).ok().and_then(Pid::from_raw) {
                    let _ = kill_process(pid, signal);
                }
            }
        }
    }

    /// Has nothing to do with its process any more. Gives its id, if it runs.
    pub fn abandon(&mut self) -> Option<u32> {
        let pid = self.pid();
        self.process = Process::Absent;
        pid
    }

    /// Kills it at once and waits until it is gone.
    pub fn kill(&mut self) {
        self.client = None;
        // All of this fails only if it is gone already.
        match &mut self.process {
            Process::Absent => {}
            Process::Child(child) => {
                let _ = child.kill();
                let _ = child.wait();
            }
            Process::Adopted(_, process) => {
                process.signal(Signal::KILL);
                self.await_end(Instant::now() + KILL_TIMEOUT);
            }
        }
    }

    /// Asks it to end, also if it was started again by hand.
    pub(crate) fn ask_to_end(&mut self) {
        self.adopt_successor();
        self.signal(Signal::TERM);
        // A halted process ends only once it goes on.
        self.signal(Signal::CONT);
        self.client = None;
    }

    /// Whether what replies on its port is this node, not a stranger; it may have been started by
    /// hand.
    fn is_the_one(&mut self) -> bool {
        if self.is_standalone {
            let Ok(own) = fs::canonicalize(&self.files.config) else { return false };
            let path = self.field(&["INFO", "server"], "config_file");
            return path.is_ok_and(|path| fs::canonicalize(path).is_ok_and(|path| path == own));
        }
        let id = self.ask(&["CLUSTER", "MYID"]).ok().and_then(|reply| reply.text());
        // Under autopilot a forgotten node returns with a new id.
        id.is_some() && (id == self.id || id == own_id(&self.files))
    }

    /// Waits for its end; false if it still runs at the deadline.
    pub fn await_end(&mut self, deadline: Instant) -> bool {
        while self.pid().is_some() {
            if Instant::now() > deadline {
                return false;
            }
            std::thread::sleep(LOOK_EVERY);
        }
        true
    }

    /// Sends a command and waits for the reply. A connection that fails is made again by the next
    /// question.
    pub fn ask<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Reply, ClientError> {
        self.ask_while(args, &|| false)
    }

    /// As [`Node::ask`], but waits for a slow node as long as `keeps_waiting` says so. The command
    /// is sent once, since not every command can be repeated.
    pub(super) fn ask_while<A: AsRef<[u8]>>(
        &mut self,
        args: &[A],
        keeps_waiting: &dyn Fn() -> bool,
    ) -> Result<Reply, ClientError> {
        let is_awaited = |error: &ClientError| error.is_timeout() && keeps_waiting();
        let mut client = loop {
            match self.client.take().map_or_else(|| self.connect(), Ok) {
                Err(error) if is_awaited(&error) => {}
                connected => break connected?,
            }
        };
        let mut reply = client.command(args);
        while reply.as_ref().is_err_and(is_awaited) {
            reply = client.receive();
        }
        if matches!(reply, Ok(_) | Err(ClientError::Refused(_))) {
            self.client = Some(client);
        }
        reply
    }

    fn connect(&mut self) -> Result<Client, ClientError> {
        if let (None, Some(certificates)) = (&self.encryption, &self.files.certificates) {
            self.encryption = Some(certificates.trusted()?);
        }
        let tls = self.encryption.clone().map(|config| (config, None));
        let connect_options = ConnectOptions { tls, ..ConnectOptions::default() };
        let mut client =
            Client::connect_by(("127.0.0.1", self.port), REPLY_TIMEOUT, connect_options)?;
        if let Login { user, password: Some(password) } = Login::of(&self.files) {
            client.command(&auth_command(user.as_deref(), &password))?;
        }
        Ok(client)
    }

    /// The nodes of the cluster as this one sees them.
    pub(crate) fn cluster_nodes(&mut self) -> Result<Vec<SeenNode>, ClientError> {
        let text = self.ask(&["CLUSTER", "NODES"])?.text().unwrap_or_default();
        let seen = view::parse_nodes(&text)
            .ok_or(ClientError::Protocol("CLUSTER NODES has another form".to_owned()))?;
        if self.id.is_none() {
            self.id = view::myself(&seen).map(|node| node.id.clone());
        }
        Ok(seen)
    }

    /// Whether it says that it follows another node.
    pub fn is_replica(&mut self) -> bool {
        let follows = |seen: &SeenNode| seen.myself && seen.primary.is_some();
        self.cluster_nodes().is_ok_and(|seen| seen.iter().any(follows))
    }

    /// Whether it writes an append-only file.
    pub(super) fn has_append_only_file(&mut self) -> Result<bool, ClientError> {
        Ok(self.field(&["INFO", "persistence"], "aof_enabled")? == "1")
    }

    /// Whether it says that it has neither an append-only file nor snapshots.
    pub(crate) fn is_in_memory_only(&mut self) -> bool {
        let has_no_rules = |reply: Reply| {
            reply.field("save").and_then(Reply::text).is_some_and(|rules| rules.is_empty())
        };
        matches!(self.has_append_only_file(), Ok(false))
            && self.ask(&["CONFIG", "GET", "save"]).is_ok_and(has_no_rules)
    }

    /// How many keys it holds; 0 if it does not reply.
    pub fn key_count(&mut self) -> i64 {
        self.ask(&["DBSIZE"]).ok().and_then(|reply| reply.integer()).unwrap_or(0)
    }

    /// The value of a field of INFO or CLUSTER INFO.
    pub fn field<A: AsRef<[u8]>>(
        &mut self,
        question: &[A],
        name: &str,
    ) -> Result<String, ClientError> {
        let text = self.ask(question)?.text().unwrap_or_default();
        let mut fields = text.lines().filter_map(|line| line.split_once(':'));
        let value = fields.find(|(field, _)| *field == name).map(|(_, value)| value.trim());
        Ok(value.unwrap_or_default().to_owned())
    }
}

/// A word as a shell reads it.
pub(super) fn shell_word(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_./:=+,@%".contains(c);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// The password that a node wants, by its configuration file.
pub(super) fn password(files: &NodeFiles) -> Option<Vec<u8>> {
    configured(files, "requirepass").filter(|password| !password.is_empty())
}

/// The value of a directive in a node's configuration file.
pub(super) fn configured(files: &NodeFiles, directive: &str) -> Option<Vec<u8>> {
    let text = read_text(&files.config).ok()?;
    let line = text.split(|&byte| byte == b'\n').rfind(|line| is_directive(line, directive))?;
    split_args(line).ok()?.into_iter().nth(1)
}

/// The directives that a node is given in addition to its configuration file.
fn directives(options: &Options) -> Vec<String> {
    let without: &[&str] =
        if options.persistence { &[] } else { &["--appendonly", "no", "--save", ""] };
    without.iter().map(|word| (*word).to_owned()).collect()
}

/// The id that a node has given itself, by its own file.
fn own_id(files: &NodeFiles) -> Option<String> {
    let text = String::from_utf8(read_text(&files.dir.join("nodes.conf")).ok()?).ok()?;
    let line = text.lines().find(|line| {
        line.split_ascii_whitespace().nth(2).is_some_and(|flags| flags.starts_with("myself"))
    })?;
    line.split_ascii_whitespace().next().map(str::to_owned)
}

/// A path holds from any directory, and the node starts in its own; a mere name is looked up.
fn absolute(program: &Path) -> PathBuf {
    let is_name = program.components().count() == 1;
    if is_name { program.to_owned() } else { path::absolute(program).unwrap_or(program.to_owned()) }
}

impl Drop for Node {
    /// No process that was started here outlives the cluster that it belongs to. One that was found
    /// running, with its data, is left as it was.
    fn drop(&mut self) {
        if matches!(self.process, Process::Child(_)) && self.pid().is_some() {
            self.kill();
        }
    }
}
