//! One server of a case, with its replica and its clients.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use tessera_client::info_field;

use super::clients::Clients;
use super::limit::LimitFinder;
use super::protocol::Protocol;
use super::trace::Request;
use super::{Case, Memory, Plan};
use crate::server::{Program, Server, eventually};

/// A server's own counters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Status {
    pub(super) keys: u64,
    pub(super) evicted: u64,
    pub(super) expired: u64,
    /// Bytes that count toward the limit.
    pub(super) counted: u64,
}

/// A server being measured.
pub(super) struct Subject {
    pub(super) name: String,
    pub(super) server: Server,
    pub(super) clients: Clients,
    /// The server's CPU time during its own slices.
    pub(super) cpu_in_slices: Duration,
    replica: Option<Server>,
    protocol: Protocol,
    finder: Option<LimitFinder>,
}

impl Subject {
    /// Starts an empty server with the case's policy, limit and replica.
    pub(super) fn start(plan: &Plan, case: &Case, program: &Program) -> Result<Subject> {
        let core = plan.cores.map(|[core, _]| core);
        let protocol = if program.is_memcached() { Protocol::Memcached } else { Protocol::Resp };
        let server = match protocol {
            Protocol::Resp => Server::start(program, core, plan.cluster)?,
            Protocol::Memcached => Server::start_memcached(program, core)?,
        };
        let replica = if case.has_replica() { Some(start_replica(plan, &server)?) } else { None };
        let address = server.node().address;
        let clients = Clients::connect(address, protocol, plan.connections, plan.pipeline)?;
        let name = program.name.clone();
        let mut subject = Subject {
            name,
            server,
            clients,
            cpu_in_slices: Duration::ZERO,
            replica,
            protocol,
            finder: None,
        };
        let Some(policy) = case.policy() else { return Ok(subject) };
        if protocol == Protocol::Resp {
            subject.server.say(&format!("CONFIG SET maxmemory-policy {policy}"))?;
        }
        match plan.memory {
            Memory::Maxmemory(bytes) => subject.set_limit(bytes)?,
            Memory::Resident(bytes) => {
                let empty = subject.server.resident_memory()?;
                ensure!(empty < bytes, "the empty server already takes {} MiB", empty >> 20);
                subject.finder = Some(LimitFinder::new(bytes));
            }
        }
        Ok(subject)
    }

    /// Sends the requests and waits for the replica, so that it does not slow down the next server.
    pub(super) fn run(&mut self, requests: &[Request]) -> Result<()> {
        let cpu_before = self.server.cpu_time()?;
        self.clients.run(requests)?;
        self.cpu_in_slices += self.server.cpu_time()?.saturating_sub(cpu_before);
        let Some(replica) = &self.replica else { return Ok(()) };
        let written: u64 = self.server.info("replication", "master_repl_offset")?.parse()?;
        eventually(|| {
            let applied: u64 = replica.info("replication", "slave_repl_offset")?.parse()?;
            ensure!(applied >= written, "the replica does not catch up");
            Ok(())
        })
    }

    /// Moves the limit toward the target for resident memory, if there is one.
    pub(super) fn adjust_limit(&mut self, status: Status) -> Result<()> {
        let Some(finder) = &mut self.finder else { return Ok(()) };
        if status.evicted > status.keys / 3 {
            finder.release_reserve();
        }
        let limit = finder.step(status.counted, self.server.resident_memory()?);
        self.set_limit(limit)
    }

    fn set_limit(&self, bytes: u64) -> Result<()> {
        match self.protocol {
            Protocol::Resp => self.server.say(&format!("CONFIG SET maxmemory {bytes}")),
            Protocol::Memcached => {
                let command = format!("cache_memlimit {}", bytes >> 20);
                ask_memcached(&self.server, &command).map(drop)
            }
        }
    }

    pub(super) fn status(&self) -> Result<Status> {
        if self.protocol == Protocol::Memcached {
            let stats = ask_memcached(&self.server, "stats")?;
            return Ok(Status {
                keys: number(&stats, "curr_items")?,
                evicted: number(&stats, "evictions")?,
                expired: number(&stats, "reclaimed")? + number(&stats, "get_expired")?,
                counted: number(&ask_memcached(&self.server, "stats slabs")?, "total_malloced")?,
            });
        }
        let info = self.server.client()?.command(&["INFO"])?.text().unwrap_or_default();
        let exempt = number(&info, "mem_not_counted_for_evict").unwrap_or(0);
        Ok(Status {
            keys: self.server.keys()?,
            evicted: number(&info, "evicted_keys")?,
            expired: number(&info, "expired_keys")?,
            counted: number(&info, "used_memory")?.saturating_sub(exempt),
        })
    }
}

fn start_replica(plan: &Plan, primary: &Server) -> Result<Server> {
    primary.say("CONFIG SET repl-diskless-sync-delay 0")?;
    // The servers' defaults differ, and the backlog takes memory from the keys.
    primary.say("CONFIG SET repl-backlog-size 1mb")?;
    let core = plan.cores.map(|[_, core]| core);
    if plan.cluster { primary.start_replica(core) } else { primary.start_follower(core) }
}

fn number(info: &str, field: &str) -> Result<u64> {
    let value = info_field(info, field).and_then(|value| value.parse().ok());
    value.with_context(|| format!("the server does not report {field}"))
}

/// Sends a command to memcached. Returns any statistics in the format of INFO.
fn ask_memcached(server: &Server, command: &str) -> Result<String> {
    let mut stream = TcpStream::connect(server.node().address)?;
    stream.set_read_timeout(Some(Duration::from_secs(20)))?;
    stream.write_all(format!("{command}\r\n").as_bytes())?;
    let mut info = String::new();
    for line in BufReader::new(stream).lines() {
        let line = line?;
        if line == "END" || line == "OK" {
            return Ok(info);
        }
        let stat = line.strip_prefix("STAT ").with_context(|| format!("{command}: {line}"))?;
        info.push_str(&stat.replacen(' ', ":", 1));
        info.push_str("\r\n");
    }
    bail!("memcached closed the connection")
}
