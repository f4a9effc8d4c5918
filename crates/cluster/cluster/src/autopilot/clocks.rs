//! The time that most hosts agree on.

use crate::fitness::CLOCK_TOLERANCE;
use std::collections::BTreeMap;
use tessera_slot::{Millis, NodeId};

/// Each member's Unix time, minus the leader's monotonic clock. So a jump of the leader's own wall
/// clock changes only one of them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks(BTreeMap<NodeId, i128>);

impl Clocks {
    pub(crate) fn note(&mut self, node: NodeId, unix: u64, now: Millis) {
        self.0.insert(node, i128::from(unix) - i128::from(now.0));
    }

    /// The median of the hosts' clocks; `None` unless most of them are close to it. `host_of` gives
    /// `None` for a node that no longer counts.
    pub(crate) fn agreed(
        &mut self,
        now: Millis,
        host_of: impl Fn(NodeId) -> Option<String>,
    ) -> Option<u64> {
        let mut by_host = BTreeMap::new();
        self.0.retain(|node, clock| host_of(*node).map(|it| by_host.insert(it, *clock)).is_some());
        let mut clocks: Vec<i128> = by_host.into_values().collect();
        clocks.sort_unstable();
        let median = *clocks.get(clocks.len() / 2)?;
        let is_close = |clock: &&i128| clock.abs_diff(median) <= (CLOCK_TOLERANCE / 2).into();
        // One host alone may just be the first that has reported.
        let close = clocks.iter().filter(is_close).count();
        let time = u64::try_from(median + i128::from(now.0)).ok()?;
        (close > 1 && 2 * close > clocks.len()).then_some(time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::id;

    /// The agreed time of nodes with these hosts and clocks, 5 ms after their reports.
    fn agreed(nodes: &[(&str, u64)]) -> Option<u64> {
        let mut clocks = Clocks::default();
        for (number, (_, unix)) in (0..).zip(nodes) {
            clocks.note(id(number), *unix, Millis(100));
        }
        clocks.agreed(Millis(105), |node| Some(nodes[usize::from(node.0[0])].0.to_owned()))
    }

    #[test]
    fn each_host_has_one_vote() {
        const AHEAD: u64 = 7_200_000;
        let nodes = [("a", AHEAD), ("a", AHEAD), ("a", AHEAD), ("b", 1000), ("c", 1010)];
        assert_eq!(agreed(&nodes), Some(1015));
        assert_eq!(agreed(&nodes[..4]), None);
        assert_eq!(agreed(&nodes[..3]), None);
        assert_eq!(agreed(&[]), None);
    }
}
