//! Creates a cluster of new nodes, for `--cluster create`, `apply create` and `up`.
//!
//! Nodes get their slots and config epochs before they know each other, so no two claims collide.
//! Then all meet the first node. Once all know each other, the replicas get their primaries.

use crate::plan::Step;

/// A stage of [`form`] that callers may announce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// All slots are assigned, and each node gets a config epoch.
    Epochs,
    /// The nodes meet the first one.
    Meet,
}

/// The connections to the nodes of a new cluster. Nodes are given by index.
pub trait NewNodes {
    /// Why the creation stops.
    type Error;

    /// The number of nodes.
    fn count(&self) -> usize;

    /// A node's id.
    fn id(&mut self, node: usize) -> Result<String, Self::Error>;

    /// Runs a command on a node. An error reply is an error.
    fn run(&mut self, node: usize, words: &[&str]) -> Result<(), Self::Error>;

    /// Runs a command that a node refuses if an earlier attempt has already run it.
    fn try_run(&mut self, node: usize, words: &[&str]) -> Result<(), Self::Error>;

    /// Introduces a node and the first node to each other, by CLUSTER MEET.
    fn meet(&mut self, node: usize) -> Result<(), Self::Error>;

    /// Waits until all nodes know each other.
    fn await_join(&mut self) -> Result<(), Self::Error>;

    /// Is called when a stage begins.
    fn begin(&mut self, stage: Stage);
}

/// Runs the steps of a new cluster: all of [`crate::plan::Layout::steps`], or those that an
/// interrupted attempt has left.
pub fn form<N: NewNodes>(nodes: &mut N, steps: &[Step]) -> Result<(), N::Error> {
    for step in steps {
        if let Step::Serve { node, slots } = step {
            // Servers before Redis 7 have no ADDSLOTSRANGE.
            let slots: Vec<String> = slots.iter().map(|slot| slot.to_string()).collect();
            let mut words = vec!["CLUSTER", "ADDSLOTS"];
            words.extend(slots.iter().map(String::as_str));
            nodes.run(*node, &words)?;
        }
    }
    nodes.begin(Stage::Epochs);
    for node in 0..nodes.count() {
        nodes.try_run(node, &["CLUSTER", "SET-CONFIG-EPOCH", &(node + 1).to_string()])?;
    }
    nodes.begin(Stage::Meet);
    for step in steps {
        if let Step::Join { node, .. } = step {
            nodes.meet(*node)?;
        }
    }
    nodes.await_join()?;
    for step in steps {
        if let Step::Replicate { node, primary } = step {
            let id = nodes.id(*primary)?;
            nodes.run(*node, &["CLUSTER", "REPLICATE", &id])?;
        }
    }
    Ok(())
}
