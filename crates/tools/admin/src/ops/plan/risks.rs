//! Looks for the harm that a plan may do to the nodes that get slots.

use std::collections::BTreeSet;

use tessera_client::{Reply, info_field};

use super::Plan;
use crate::ops::downgrade::Downgrades;
use crate::ops::nodes::Node;
use crate::ops::{Context, Error, Risk, unreachable};
use crate::plan::{Step, after};
use crate::protection::Protection;
use crate::size::sum;
use crate::survey;
use crate::voting::will_be_named;

impl Plan {
    /// Compares each node that gets keys with the node that has them now.
    pub(super) fn compare_protection(&mut self) -> Result<(), Error> {
        let find = |member: usize| self.cluster.find(&self.members[member].id);
        let pair = |from: usize, to: usize| find(from).zip(find(to));
        let mut moves: BTreeSet<_> =
            self.unfinished.iter().filter_map(|one| pair(one.from, one.to)).collect();
        let mut failovers = Vec::new();
        let mut copies = Vec::new();
        for step in &self.steps {
            match *step {
                Step::Move { from, to, .. } => moves.extend(pair(from, to)),
                Step::TakeOver { from, node } => failovers.extend(pair(from, node)),
                Step::Replicate { node, primary } => copies.extend(pair(primary, node)),
                Step::Serve { .. } | Step::Join { .. } | Step::Leave { .. } => {}
            }
        }
        let all = moves.iter().copied().chain(failovers);
        self.downgrades = Downgrades::find(&mut self.cluster, all)?;
        self.downgrades.check_handover(&mut self.cluster, &moves)?;
        // A weaker replica is only a warning, since the keys stay on their primary.
        let of_replicas = Downgrades::find(&mut self.cluster, copies)?;
        self.warnings.extend(self.downgrades.warnings.union(&of_replicas.warnings).cloned());
        Ok(())
    }

    /// Fails if a primary that gives all its slots away has unreachable keys. It would drop them
    /// when it becomes a replica.
    pub(super) fn protect_unreachable_keys(&mut self, cx: &Context<'_>) -> Result<(), Error> {
        let after = after(&self.members, &self.steps);
        let emptied = self.steps.iter().filter_map(|step| match *step {
            Step::Move { from, .. } if after[from].slots.is_empty() => {
                self.cluster.find(&self.members[from].id)
            }
            _ => None,
        });
        let emptied: Vec<usize> = emptied.collect();
        unreachable::protect(cx, &mut self.cluster, &emptied)
    }

    /// Warns of each new node that lacks users of the cluster, and will not be sent them.
    pub(super) fn compare_users(&mut self) -> Result<(), Error> {
        for step in &self.steps {
            let Step::Join { node, .. } = step else { continue };
            let Some(at) = self.cluster.find(&self.members[*node].id) else { continue };
            let [member, new] = self.cluster.pair((0, at));
            let is_shared = shared_settings(member)?.is_some_and(|state| state != "no");
            if is_shared && shared_settings(new)?.is_some() {
                continue;
            }
            let Some((wanted, present)) = users(member)?.zip(users(new)?) else { continue };
            let lacking: Vec<&str> = wanted.difference(&present).map(String::as_str).collect();
            if !lacking.is_empty() {
                self.warnings.push(Risk::LacksUsers {
                    place: new.place(),
                    count: lacking.len(),
                    example: lacking[0].to_owned(),
                });
            }
        }
        Ok(())
    }

    /// Whether the cluster will have enough voters for a failover.
    pub(super) fn leaves_three_voters(&mut self) -> Result<bool, Error> {
        let after = after(&self.members, &self.steps);
        if after.iter().filter(|member| !member.slots.is_empty()).count() >= 3 {
            return Ok(true);
        }
        let stays = |node: &&mut Node| after.iter().any(|member| member.id == node.id);
        let staying: Vec<_> = self.cluster.nodes.iter_mut().filter(stays).map(Node::link).collect();
        Ok(staying.len() >= 3 && will_be_named(staying)?)
    }

    /// The risks for the nodes that get slots.
    pub(super) fn risks(&mut self) -> Result<Vec<Risk>, Error> {
        let after = after(&self.members, &self.steps);
        let has_replicas = after.iter().any(|other| other.replica_of.is_some());
        let (members, sizes) = (&self.members, &self.sizes);
        let risks = self.cluster.ask_nodes(|node| {
            let mut risks = Vec::new();
            let Some(at) = members.iter().position(|member| member.id == node.id) else {
                return Ok(risks);
            };
            let (before, place) = (&members[at], &members[at].place);
            let new = after[at].slots.combined(&before.slots, |after, before| after & !before);
            if new.is_empty() {
                return Ok(risks);
            }
            let limit = node.info_number("memory", "maxmemory")?;
            // A replica that takes over has the keys already.
            let coming = if before.replica_of.is_none() { sum(&new, sizes).bytes } else { 0 };
            let used = node.data_memory()?;
            let memory = crate::plan::Memory { used, limit, ..Default::default() };
            if coming > memory.room() {
                let needed = used + coming;
                risks.push(Risk::Memory { place: place.clone(), needed, limit });
            }
            let replicas = after.iter().filter(|other| other.replica_of == Some(at)).count() as u64;
            if let Some(wanted) = survey::lacks_replicas(node.link())?.filter(|n| *n > replicas) {
                risks.push(Risk::TooFewReplicas { place: place.clone(), wanted, replicas });
            }
            if replicas == 0 && has_replicas && Protection::ask(node.link())?.can_be_durable {
                risks.push(Risk::OnlyCopy { place: place.clone() });
            }
            Ok(risks)
        })?;
        Ok(risks.into_iter().flatten().collect())
    }
}

/// A node's `cluster_shared_settings`; `None` if it does not know shared settings.
fn shared_settings(node: &mut Node) -> Result<Option<String>, Error> {
    let info = node.try_ask(&["CLUSTER", "INFO"])?.text().unwrap_or_default();
    Ok(info_field(&info, "cluster_shared_settings").map(str::to_owned))
}

/// The names of a node's users; `None` if it refuses to list them.
fn users(node: &mut Node) -> Result<Option<BTreeSet<String>>, Error> {
    let reply = node.try_ask(&["ACL", "USERS"])?;
    Ok(reply.array().map(|names| names.iter().filter_map(Reply::text).collect()))
}
