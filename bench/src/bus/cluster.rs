//! The nodes of one cluster: forms it, kills some, and waits for what the others say.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tessera_client::{Client, ClientError, info_field};
use tessera_slot::{SLOT_COUNT, Slot};

use super::Plan;
use super::parse::{self, Member};
use crate::server::{Program, Server};

/// The time between two looks at the nodes. Most looks ask one node.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// The time between two attempts to write.
const WRITE_EVERY: Duration = Duration::from_millis(5);

/// The primaries come first, and their replicas follow in the same order.
pub(super) struct Cluster {
    servers: Vec<Server>,
    ids: Vec<String>,
    /// The connection to each node, which is opened when it is needed.
    clients: Vec<Option<Client>>,
    /// The nodes that were killed: always the first ones.
    killed: usize,
    shards: usize,
    limit: Duration,
}

impl Cluster {
    /// Starts the nodes, and gives them epochs and slots as `redis-cli --cluster create` does.
    pub(super) fn start(program: &Program, plan: &Plan) -> Result<Cluster> {
        let size = plan.shards * (1 + usize::from(plan.has_replicas));
        let servers = (0..size).map(|_| Server::start_node(program, None, true));
        let mut cluster = Cluster {
            servers: servers.collect::<Result<_>>()?,
            ids: Vec::new(),
            clients: (0..size).map(|_| None).collect(),
            killed: 0,
            shards: plan.shards,
            limit: plan.limit,
        };
        for node in 0..size {
            let id = cluster.ask(node, "CLUSTER MYID")?;
            cluster.ids.push(id);
            cluster.ask(node, &format!("CLUSTER SET-CONFIG-EPOCH {}", node + 1))?;
        }
        for shard in 0..plan.shards {
            let Range { start, end } = cluster.slots_of(shard);
            cluster.ask(shard, &format!("CLUSTER ADDSLOTSRANGE {start} {}", end - 1))?;
        }
        Ok(cluster)
    }

    /// The number of nodes, dead ones too.
    pub(super) fn size(&self) -> usize {
        self.servers.len()
    }

    /// The time from the first CLUSTER MEET until all nodes know the roles and slots of all.
    pub(super) fn form(&mut self) -> Result<Duration> {
        let (started, size, first) = (Instant::now(), self.size(), self.servers[0].node().address);
        for node in 1..size {
            self.ask(node, &format!("CLUSTER MEET {} {}", first.ip(), first.port()))?;
        }
        let has_met = |members: &[Member<'_>]| {
            members.len() == size && members.iter().all(|member| member.is_healthy)
        };
        self.await_all(started, has_met)?.context("the nodes have not met within --limit")?;
        for node in self.shards..size {
            self.ask(node, &format!("CLUSTER REPLICATE {}", self.ids[node - self.shards]))?;
        }
        let ids = self.ids.clone();
        let planned = |node: usize| Member {
            id: &ids[node],
            is_healthy: true,
            primary: node.checked_sub(self.shards).map(|primary| ids[primary].as_str()),
            slots: if node < self.shards { self.slots_of(node).len() } else { 0 },
        };
        let mut planned: Vec<Member<'_>> = (0..size).map(planned).collect();
        planned.sort_by_key(|member| member.id);
        let agreed = self.await_all(started, |members| members == planned)?;
        agreed.context("the nodes do not agree within --limit")
    }

    /// Waits until all replicas have synchronized.
    pub(super) fn await_replication(&self) -> Result<()> {
        let mut replicas = self.servers[self.shards..].iter();
        replicas.try_for_each(|replica| replica.await_info("master_link_status", "up"))
    }

    /// Closes all connections of clients.
    pub(super) fn disconnect(&mut self) {
        self.clients.fill_with(|| None);
    }

    /// Kills the first primary. Gives the time until its replica takes a write, within the limit.
    pub(super) fn fail_over(&mut self) -> Result<Option<Duration>> {
        let mut replica = self.servers[self.shards].client()?;
        let started = self.kill(1)?;
        while started.elapsed() < self.limit {
            match replica.command(&["SET", Slot::MIN.tag(), "x"]) {
                Ok(_) => return Ok(Some(started.elapsed())),
                Err(ClientError::Refused(_)) => std::thread::sleep(WRITE_EVERY),
                Err(error) => return Err(error).context("the replica does not reply"),
            }
        }
        Ok(None)
    }

    /// Kills so many more primaries at once. Gives the time until all running nodes see all slots
    /// served; `None` at the limit.
    pub(super) fn fail_many(&mut self, count: usize) -> Result<Option<Duration>> {
        // With a primary down already, the rest might be no majority.
        self.await_service(Instant::now())?.context("the first failover has not ended")?;
        let started = self.kill(count)?;
        self.await_service(started)
    }

    /// Kills the next primaries, and gives the moment of the first signal.
    fn kill(&mut self, count: usize) -> Result<Instant> {
        let started = Instant::now();
        for server in &mut self.servers[self.killed..self.killed + count] {
            server.begin_kill()?;
        }
        self.killed += count;
        Ok(started)
    }

    /// A node that has not noticed a failure yet says ok too, so the owners are checked as well.
    fn await_service(&mut self, started: Instant) -> Result<Option<Duration>> {
        let dead = self.ids[..self.killed].to_vec();
        self.await_all(started, |members| parse::slots_without(members, &dead) == SLOT_COUNT)
    }

    /// The time since `started` until each running node says ok, with members that pass the check;
    /// `None` at the limit.
    ///
    /// A look begins at the node that said no last time, and ends at the first no. The time
    /// includes the last look, which asks all nodes.
    fn await_all(
        &mut self,
        started: Instant,
        check: impl Fn(&[Member<'_>]) -> bool,
    ) -> Result<Option<Duration>> {
        let mut next = self.killed;
        'looks: while started.elapsed() < self.limit {
            for node in (next..self.size()).chain(self.killed..next) {
                if !self.says_yes(node, &check)? {
                    next = node;
                    std::thread::sleep(LOOK_EVERY);
                    continue 'looks;
                }
            }
            return Ok(Some(started.elapsed()));
        }
        Ok(None)
    }

    fn says_yes(&mut self, node: usize, check: impl Fn(&[Member<'_>]) -> bool) -> Result<bool> {
        if info_field(&self.ask(node, "CLUSTER INFO")?, "cluster_state") != Some("ok") {
            return Ok(false);
        }
        let nodes = self.ask(node, "CLUSTER NODES")?;
        Ok(check(&parse::members(&nodes).context("CLUSTER NODES is not understood")?))
    }

    fn ask(&mut self, node: usize, line: &str) -> Result<String> {
        let client = match &mut self.clients[node] {
            Some(client) => client,
            none => none.insert(self.servers[node].client()?),
        };
        let reply = client.command(&line.split(' ').collect::<Vec<_>>());
        Ok(reply.with_context(|| format!("{line} on node {node}"))?.text().unwrap_or_default())
    }

    fn slots_of(&self, shard: usize) -> Range<usize> {
        shard * SLOT_COUNT / self.shards..(shard + 1) * SLOT_COUNT / self.shards
    }
}
