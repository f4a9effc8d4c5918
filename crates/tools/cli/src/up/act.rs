//! `up status`, `start`, `restart` and `stop`: nodes are handled from another terminal.
//!
//! A node that is started here outlives this process. The `up` that runs the cluster adopts it as
//! soon as it replies, and so does the next `up` if none runs.

use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use super::command::say;
use super::directory::Visited;
use super::form::Formation;
use super::process::Node;
use super::{UpError, WAIT_TIMEOUT, listed, stop_in_order, watch};
use crate::table::columns;

/// How often it is checked whether the other `up` has ended.
const LOOK_EVERY: Duration = Duration::from_millis(20);

impl Visited {
    /// Shows who runs the cluster, and each node's process and role.
    pub(super) fn status(&self, out: &mut dyn Write) {
        let runs = match self.supervisor() {
            Some(pid) => format!("`up` runs it as process {pid}"),
            None => "no `up` runs it".to_owned(),
        };
        say(out, format_args!("Cluster in {}: {runs}\n", self.root.display()));
        let mut rows = vec![["node", "process", "state"].map(str::to_owned)];
        for port in self.plan.ports() {
            let (pid, state) = match self.running(port) {
                Ok(Some(mut node)) => (node.pid(), watch::state_of(&mut node).to_string()),
                Ok(None) => (None, "down".to_owned()),
                Err(_) => (None, "does not answer".to_owned()),
            };
            rows.push([port.to_string(), pid.map_or("-".into(), |pid| pid.to_string()), state]);
        }
        say(out, format_args!("{}", columns(&rows).trim_end()));
    }

    /// Starts a node that is down; `None`: all that are.
    pub(super) fn start(&self, port: Option<u16>, out: &mut dyn Write) -> Result<(), UpError> {
        let mut down = Vec::new();
        for one in self.ports(port)? {
            match self.running(one)? {
                Some(_) => say(out, format_args!("Node {one} runs already.")),
                None => down.push(one),
            }
        }
        self.launch(&down, out)?;
        if port.is_none() { self.await_ok() } else { Ok(()) }
    }

    /// Stops a node in good order and starts it again; `None`: all, one after the other.
    pub(super) fn restart(&self, port: Option<u16>, out: &mut dyn Write) -> Result<(), UpError> {
        let mut down = Vec::new();
        let mut running = Vec::new();
        for one in self.ports(port)? {
            match self.running(one)? {
                Some(node) => running.push(node),
                None => down.push(one),
            }
        }
        self.launch(&down, out)?;
        for mut node in running {
            if port.is_none() {
                self.await_ok()?;
            }
            end(std::slice::from_mut(&mut node), out);
            self.launch(&[node.port], out)?;
        }
        if port.is_none() { self.await_ok() } else { Ok(()) }
    }

    /// Stops a node in good order; `None`: the whole cluster, with the `up` that runs it.
    pub(super) fn stop(&self, port: Option<u16>, out: &mut dyn Write) -> Result<(), UpError> {
        if port.is_none() {
            self.end_supervisor()?;
        }
        let found = self.ports(port)?.into_iter().map(|one| self.running(one).transpose());
        let (running, silent): (Vec<_>, Vec<_>) = found.flatten().partition(Result::is_ok);
        let mut running: Vec<Node> = running.into_iter().flatten().collect();
        end(&mut running, out);
        silent.into_iter().try_for_each(|silent| silent.map(drop))?;
        match port {
            Some(port) if running.is_empty() => {
                say(out, format_args!("Node {port} is down already."))
            }
            Some(_) => {}
            None => say(out, format_args!("The cluster is stopped.")),
        }
        Ok(())
    }

    /// The port that was named, or all.
    fn ports(&self, named: Option<u16>) -> Result<Vec<u16>, UpError> {
        match named {
            None => Ok(self.plan.ports().collect()),
            Some(port) if self.plan.has(port) => Ok(vec![port]),
            Some(port) => Err(UpError::NotInPlan { port, plan: self.plan.clone() }),
        }
    }

    /// The node, if it runs.
    fn running(&self, port: u16) -> Result<Option<Node>, UpError> {
        match Node::adopt(port, self.node(port), &self.options) {
            None if TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok() => {
                Err(UpError::Silent(port))
            }
            node => Ok(node),
        }
    }

    /// Starts nodes, and waits until they reply.
    fn launch(&self, ports: &[u16], out: &mut dyn Write) -> Result<(), UpError> {
        super::ports::move_buses(ports.iter().copied(), |port| self.node(port))?;
        let nodes = ports.iter().map(|&port| Node::start(port, self.node(port), &self.options));
        let mut nodes = nodes.collect::<Result<Vec<Node>, UpError>>()?;
        let replied = Formation::new(&mut nodes, WAIT_TIMEOUT, &|| false).await_replies();
        for node in &mut nodes {
            if let Some(pid) = node.abandon() {
                say(out, format_args!("Node {} is started, as process {pid}.", node.port));
            }
            if let Some(warning) = node.proxy_warning() {
                say(out, format_args!("{warning}"));
            }
        }
        replied
    }

    fn await_ok(&self) -> Result<(), UpError> {
        let node = |port| Node::elsewhere(port, self.node(port), &self.options);
        let mut nodes: Vec<Node> = self.plan.ports().map(node).collect();
        Formation::new(&mut nodes, WAIT_TIMEOUT, &|| false).await_ok(&self.plan)
    }

    /// Has the `up` that runs the cluster end as by Ctrl-C, and waits for that.
    fn end_supervisor(&self) -> Result<(), UpError> {
        let Some(number) = self.supervisor() else { return Ok(()) };
        if let Some(pid) = i32::try_from(number).ok().and_then(Pid::from_raw) {
            let sent = kill_process(pid, Signal::TERM).map_err(std::io::Error::from);
            sent.map_err(UpError::file(format!("process {number}")))?;
        }
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.supervisor() == Some(number) {
            if Instant::now() > deadline {
                return Err(UpError::Timeout { what: format!("process {number} does not end") });
            }
            std::thread::sleep(LOOK_EVERY);
        }
        Ok(())
    }
}

/// Ends nodes in good order, and says so.
fn end(nodes: &mut [Node], out: &mut dyn Write) {
    let killed = stop_in_order(nodes);
    nodes.iter().for_each(|node| say(out, format_args!("Node {} is stopped.", node.port)));
    if !killed.is_empty() {
        say(out, format_args!("These did not end and were killed: {}", listed(killed.iter())));
    }
}
