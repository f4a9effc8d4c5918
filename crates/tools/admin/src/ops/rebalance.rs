//! `rebalance`: gives each primary its share of the slots, by weights.

use tessera_slot::SLOT_COUNT;

use super::check::check;
use super::evictions::Evictions;
use super::moving::{MoveMode, move_slot};
use super::nodes::LiveCluster;
use super::reshard::choose;
use super::whole::move_slots;
use super::{Context, Error, Event, Obstacle, Place, downgrade, unreachable};

/// A primary, and how many slots it has too many.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Balance {
    node: usize,
    surplus: i64,
}

/// Moves as few slots as it takes.
pub fn run(cx: &Context<'_>, entry: &Place) -> Result<(), Error> {
    let mut cluster = LiveCluster::load(cx, entry)?;
    let weights = weights(cx, &cluster)?;
    if check(cx, &mut cluster, true, false)?.problems > 0 {
        return Err(Obstacle::NeedsFix.into());
    }
    let total: f64 = weights.iter().map(|(_, weight)| weight).sum();
    let has: Vec<usize> =
        weights.iter().map(|(node, _)| cluster.nodes[*node].slots.len()).collect();
    let threshold = cx.options.threshold;
    let wanted: Vec<f64> = weights.iter().map(|(_, weight)| weight / total).collect();
    let Some(surplus) = surplus(&has, &wanted, threshold) else {
        cx.warn(&format!(
            "No rebalancing needed! All nodes are within the {threshold:.2}% threshold."
        ));
        return Ok(());
    };
    let nodes = weights.iter().zip(surplus);
    let mut balances: Vec<Balance> =
        nodes.map(|((node, _), surplus)| Balance { node: *node, surplus }).collect();
    balances.sort_by_key(|balance| balance.surplus);
    let count = balances.len();
    cx.step(&format!("Rebalancing across {count} nodes. Total weight = {total:.2}"));
    for &Balance { node, surplus } in &balances {
        cx.report(Event::Surplus(&cluster.nodes[node].place(), surplus));
    }
    let evictions = Evictions::of(&mut cluster)?;
    let targets = balances.iter().filter(|one| one.surplus < 0).map(|one| one.node);
    let targets: Vec<usize> = targets.collect();
    let sources = balances.iter().filter(|one| one.surplus > 0);
    let pairs =
        sources.clone().flat_map(|source| targets.iter().map(|&target| (source.node, target)));
    downgrade::check(cx, &mut cluster, pairs)?;
    let emptied = sources.filter(|one| one.surplus == cluster.nodes[one.node].slots.len() as i64);
    let emptied: Vec<usize> = emptied.map(|one| one.node).collect();
    unreachable::protect(cx, &mut cluster, &emptied)?;
    even_out(cx, &mut cluster, balances)?;
    evictions.warn(cx, &mut cluster, &targets)
}

/// The primaries that take part, with their weights.
pub(super) fn weights(cx: &Context<'_>, cluster: &LiveCluster) -> Result<Vec<(usize, f64)>, Error> {
    let primaries = cluster.primaries().into_iter();
    let takes_part =
        |at: &usize| cx.options.uses_empty_primaries || !cluster.nodes[*at].slots.is_empty();
    let mut weights: Vec<(usize, f64)> = primaries.filter(takes_part).map(|at| (at, 1.0)).collect();
    for word in &cx.options.weights {
        // A weight that is no number must not count as 0, which would empty the node.
        let parsed =
            word.split_once('=').and_then(|(id, weight)| Some((id, weight.parse::<f64>().ok()?)));
        let Some((id, weight)) = parsed.filter(|(id, weight)| !id.is_empty() && weight.is_finite())
        else {
            return Err(Obstacle::InvalidWeight { word: word.clone() }.into());
        };
        let id = id.to_ascii_lowercase();
        let Some(at) = cluster.nodes.iter().position(|node| node.id.starts_with(&id)) else {
            let word = cx.primary();
            return Err(Obstacle::UnknownWeighted { word, id }.into());
        };
        let weight = weight.max(0.0);
        weights.iter_mut().filter(|(node, _)| *node == at).for_each(|one| one.1 = weight);
    }
    if weights.iter().all(|(_, weight)| *weight == 0.0) {
        return Err(Obstacle::NoWeights.into());
    }
    Ok(weights)
}

/// How many slots each has more than its part of all; `None`: it is not worth a move. `has`: what
/// they have; `wanted`: their parts, which are 1 together.
fn surplus(has: &[usize], wanted: &[f64], threshold: f64) -> Option<Vec<i64>> {
    let expected: Vec<i64> =
        wanted.iter().map(|part| (part * SLOT_COUNT as f64 + 1e-6) as i64).collect();
    let is_off = |(&has, &expected): (&usize, &i64)| match has {
        0 => expected > 1,
        has => (100.0 - 100.0 * expected as f64 / has as f64).abs() > threshold,
    };
    if threshold <= 0.0 || !has.iter().zip(&expected).any(is_off) {
        return None;
    }
    let pairs = has.iter().zip(&expected);
    let mut surplus: Vec<i64> = pairs.map(|(&has, expected)| has as i64 - expected).collect();
    // The remainder from rounding goes to the nodes that receive slots anyway.
    let mut left: i64 = surplus.iter().sum();
    while left > 0 {
        let before = left;
        for (one, part) in surplus.iter_mut().zip(wanted) {
            if left > 0 && *one <= 0 && *part > 0.0 {
                *one -= 1;
                left -= 1;
            }
        }
        if left == before {
            break;
        }
    }
    Some(surplus)
}

/// Moves slots from the last ones to the first ones.
fn even_out(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    mut balances: Vec<Balance>,
) -> Result<(), Error> {
    let (mut to, mut from) = (0, balances.len() - 1);
    while to < from {
        let (target, source) = (balances[to], balances[from]);
        let count = target.surplus.abs().min(source.surplus.max(0));
        if count > 0 {
            let [start, end] = [source.node, target.node].map(|at| cluster.nodes[at].place());
            cx.detail(format!("Moving {count} slots from {start} to {end}\n"));
            let slots = choose(cluster, &[source.node], count as usize);
            if cx.options.simulates {
                cx.report(Event::SlotsMoved(slots.len()));
            } else if cx.options.moves_whole {
                move_slots(cx, cluster, &slots, target.node, &mut |_, _| {})?;
            } else {
                for (slot, source) in slots {
                    cx.check_stop()?;
                    let ends = (source, target.node);
                    move_slot(cx, cluster, ends, slot, MoveMode::Quiet)?;
                    cx.report(Event::SlotsMoved(1));
                }
            }
            cx.detail("\n");
        }
        balances[to].surplus += count;
        balances[from].surplus -= count;
        if balances[to].surplus >= 0 {
            to += 1;
        }
        if balances[from].surplus <= 0 {
            from -= 1;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_follow_the_weights() {
        let third = 1.0 / 3.0;
        assert_eq!(surplus(&[5461, 5462, 5461], &[third; 3], 2.0), None);
        assert_eq!(
            surplus(&[5461, 5462, 5461, 0], &[0.25; 4], 2.0),
            Some(vec![1365, 1366, 1365, -4096])
        );
        assert_eq!(surplus(&[8192, 8192], &[0.0, 1.0], 2.0), Some(vec![8192, -8192]));
        // A node without weight gets nothing of what is rounded.
        let all = surplus(&[0, 16_384, 0, 0], &[0.0, third, third, third], 2.0);
        assert_eq!(all.map(|all| all[0]), Some(0));
        // The sum is nothing, whatever is rounded.
        let all = surplus(&[16_384, 0, 0], &[third; 3], 2.0).expect("much to do");
        assert_eq!((all.iter().sum::<i64>(), all[0]), (0, 10_923));
    }
}
