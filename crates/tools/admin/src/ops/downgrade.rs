//! Keeps durable keys from moving to a node that is not durable or not persistent, or by a
//! way that can lose them.

use std::collections::{BTreeMap, BTreeSet};

use super::create::guards_bus;
use super::nodes::{LiveCluster, Node};
use super::{Context, Error, Obstacle, Risk};
use crate::durability::Durability;
use crate::handover::Handover;
use crate::protection::Protection;

/// The protection that keys would lose on their new nodes.
#[derive(Default)]
pub(super) struct Downgrades {
    /// A risk for each node that protects them less.
    pub(super) warnings: BTreeSet<Risk>,
    /// The first of these that is about the end of durability.
    refusal: Option<Risk>,
}

impl Downgrades {
    /// Compares each source with its target. Nodes are given by their places.
    pub(super) fn find(
        cluster: &mut LiveCluster,
        pairs: impl IntoIterator<Item = (usize, usize)>,
    ) -> Result<Downgrades, Error> {
        let pairs: BTreeSet<(usize, usize)> = pairs.into_iter().collect();
        let nodes: BTreeSet<usize> = pairs.iter().flat_map(|&(from, to)| [from, to]).collect();
        let mut protections = BTreeMap::new();
        for at in nodes {
            protections.insert(at, Protection::ask(cluster.nodes[at].link())?);
        }
        let mut found = Downgrades::default();
        for (from, to) in pairs {
            if let Some(downgrade) = protections[&from].downgrade_to(protections[&to]) {
                let place = cluster.nodes[to].place();
                let warning = Risk::Downgrade { place, lacking: downgrade.lacking.to_string() };
                if downgrade.ends_durability {
                    found.refusal.get_or_insert_with(|| warning.clone());
                }
                found.warnings.insert(warning);
            }
        }
        Ok(found)
    }

    /// Adds a refusal if slots would move by epoch from or to a durable shard.
    pub(super) fn check_handover(
        &mut self,
        cluster: &mut LiveCluster,
        moves: &BTreeSet<(usize, usize)>,
    ) -> Result<(), Error> {
        let nodes: BTreeSet<usize> = moves.iter().flat_map(|&(from, to)| [from, to]).collect();
        let mut is_durable = false;
        for &at in &nodes {
            is_durable = is_durable || Protection::ask(cluster.nodes[at].link())?.is_durable;
        }
        if !is_durable {
            return Ok(());
        }
        // All nodes are asked, since the members do not know one that is about to join.
        for node in &mut cluster.nodes {
            if Handover::ask(node.link())?.is_by_epoch {
                self.warnings.insert(Risk::ByEpoch);
                self.refusal.get_or_insert(Risk::ByEpoch);
                break;
            }
        }
        Ok(())
    }

    pub(super) fn warn(&self, cx: &Context<'_>) {
        for warning in &self.warnings {
            cx.risk(warning.clone());
        }
    }

    /// Fails if durability would end, unless the user has allowed that.
    pub(super) fn enforce(&self, cx: &Context<'_>) -> Result<(), Error> {
        let Some(why) = &self.refusal else { return Ok(()) };
        if cx.options.allows_durability_loss || cx.options.simulates {
            return Ok(());
        }
        let why = why.clone();
        Err(match why {
            Risk::ByEpoch => Obstacle::RisksDurability { why }.into(),
            _ => Obstacle::EndsDurability { why }.into(),
        })
    }
}

/// Warns or fails before slots move between these sources and targets.
pub(super) fn check(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    pairs: impl IntoIterator<Item = (usize, usize)>,
) -> Result<(), Error> {
    let pairs: BTreeSet<(usize, usize)> = pairs.into_iter().collect();
    let mut downgrades = Downgrades::find(cluster, pairs.iter().copied())?;
    downgrades.check_handover(cluster, &pairs)?;
    downgrades.enforce(cx)?;
    downgrades.warn(cx);
    Ok(())
}

/// Warns if a node that is about to join would end the durable writes of `auto`.
pub(super) fn warn_of_older(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    new: &mut Node,
) -> Result<(), Error> {
    if guards_bus(new)? {
        return Ok(());
    }
    for node in &mut cluster.nodes {
        let info = node.try_ask(&["INFO", "replication"])?.text().unwrap_or_default();
        if Durability::read(&info).is_some_and(|it| it.is_on() && !it.auto_rule.is_empty()) {
            cx.risk(Risk::OlderMember { place: new.place() });
            break;
        }
    }
    Ok(())
}
