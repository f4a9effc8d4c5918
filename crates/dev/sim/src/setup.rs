//! Ways for a cluster to begin.

use crate::data::DataOptions;
use crate::net::{BUS_PORT, CLIENT_PORT, HostId, ip_of};
use crate::simulation::Simulation;
use tessera_cluster::ClusterConfig;
use tessera_slot::{NodeId, SLOT_COUNT};

/// A cluster of this many shards, each with this many replicas. Host `s` is the primary of shard
/// `s`; the replicas follow, shard by shard in turn.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Setup {
    /// The number of primaries.
    pub shards: usize,
    /// Replicas of each primary.
    pub replicas: usize,
}

impl Setup {
    /// The number of nodes.
    pub fn nodes(self) -> usize {
        self.shards * (1 + self.replicas)
    }

    /// The shard that a host belongs to at the beginning.
    pub fn shard_of(self, host: HostId) -> usize {
        host % self.shards
    }

    /// The hosts that are in one of the first shards now. Replicas may have migrated.
    pub fn members(self, sim: &Simulation, shard: usize) -> Vec<HostId> {
        let id = shard_name(sim.seed, shard).to_string();
        (0..sim.host_count()).filter(|&host| sim.shard_id(host) == Some(&id)).collect()
    }

    /// The slots of a shard, as first and last.
    pub fn slots_of(self, shard: usize) -> (usize, usize) {
        let start = shard * SLOT_COUNT / self.shards;
        (start, (shard + 1) * SLOT_COUNT / self.shards - 1)
    }

    /// A cluster that was formed before: every node starts from its nodes.conf.
    pub fn resumed(self, seed: u64, config: ClusterConfig) -> Simulation {
        self.resume(Simulation::new(seed, self.nodes(), config))
    }

    /// As [`Setup::resumed`], with data and clients.
    pub fn resumed_with_data(
        self,
        seed: u64,
        config: ClusterConfig,
        options: DataOptions,
    ) -> Simulation {
        let mut sim = Simulation::new(seed, self.nodes(), config);
        sim.give_data(self, options);
        self.resume(sim)
    }

    fn resume(self, mut sim: Simulation) -> Simulation {
        let seed = sim.seed;
        for (at, host) in sim.hosts[..self.nodes()].iter_mut().enumerate() {
            let file = self.nodes_conf(seed, at);
            host.disk.file = Some(file.clone());
            host.disk.synced = Some(file);
        }
        for host in 0..self.nodes() {
            sim.start(host);
        }
        sim
    }

    fn nodes_conf(self, seed: u64, me: HostId) -> String {
        let mut text = String::new();
        for host in 0..self.nodes() {
            let shard = self.shard_of(host);
            let myself = if host == me { "myself," } else { "" };
            let (role, primary, slots) = if host < self.shards {
                let (start, end) = self.slots_of(shard);
                ("master", "-".to_owned(), format!(" {start}-{end}"))
            } else {
                ("slave", name(seed, shard).to_string(), String::new())
            };
            text.push_str(&format!(
                "{} {}:{CLIENT_PORT}@{BUS_PORT},,shard-id={} {myself}{role} {primary} 0 0 {} connected{slots}\n",
                name(seed, host),
                ip_of(host),
                shard_name(seed, shard),
                shard + 1,
            ));
        }
        text + &format!("vars currentEpoch {} lastVoteEpoch 0\n", self.shards)
    }

    /// A cluster that is formed by commands, as `redis-cli --cluster create` does it.
    ///
    /// # Panics
    /// If it does not form.
    pub fn formed(self, seed: u64, config: ClusterConfig) -> Simulation {
        let mut sim = Simulation::new(seed, self.nodes(), config);
        for host in 0..self.nodes() {
            sim.start(host);
            sim.command(host, &format!("SET-CONFIG-EPOCH {}", host + 1));
        }
        for shard in 0..self.shards {
            let (start, end) = self.slots_of(shard);
            sim.command(shard, &format!("ADDSLOTSRANGE {start} {end}"));
        }
        for host in 1..self.nodes() {
            sim.meet(host, 0);
        }
        let all = self.nodes();
        let knows = |sim: &Simulation, host| {
            let view = sim.cluster(host).and_then(|cluster| cluster.routing_view());
            view.is_some_and(|view| view.nodes.len() == all)
        };
        let met =
            sim.run_while_looking_every(250, 60_000, |sim| !(0..all).all(|host| knows(sim, host)));
        assert!(met.is_some(), "the nodes do not all know each other, seed {seed}");
        for host in self.shards..all {
            let primary = sim.id(self.shard_of(host));
            sim.command(host, &format!("REPLICATE {}", primary.expect("it was started")));
            // The tool waits for each reply.
            sim.run_for(1);
        }
        sim
    }
}

fn shard_name(seed: u64, shard: usize) -> NodeId {
    name(seed, shard + 1_000_000)
}

/// A name that is a function of seed and number.
fn name(seed: u64, number: usize) -> NodeId {
    let mut rng = crate::rng::Rng::new(seed ^ (number as u64).wrapping_mul(0x1000_0000_01B3));
    let mut id = [0; 20];
    for chunk in id.chunks_mut(8) {
        chunk.copy_from_slice(&rng.next_u64().to_be_bytes()[..chunk.len()]);
    }
    NodeId(id)
}
