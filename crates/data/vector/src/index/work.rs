//! Background work: linking new nodes, retiring dead ones, and giving memory back.

use super::VectorIndex;
use super::lock::Reader;
use super::state::State;
use crate::graph::{Graph, Lists, Space, Walk, descend, link, repair};
use crate::options::Algorithm;

/// The dead nodes that one step retires.
const RETIREMENTS_PER_STEP: usize = 4;

/// The nodes and ids that one step renumbers.
const MOVES_PER_STEP: usize = 32;

const MAX_EF_CONSTRUCTION: usize = 4096;

impl State {
    pub(super) fn hnsw(&self) -> &Graph {
        self.graph.as_ref().expect("a flat index has no graph work")
    }
}

impl VectorIndex {
    /// Does one short step of the work that `set` and `remove` leave, in flat indexes too. Returns
    /// false if there was none, or if the rest must wait for another thread's step.
    pub fn work(&self) -> bool {
        let Some(saved) = self.saved.try_read() else { return false };
        if saved.is_some() {
            return false;
        }
        let retired = (0..RETIREMENTS_PER_STEP).take_while(|_| self.retire_next()).count();
        let linked = self.link_next();
        let compacted = self.compact();
        retired > 0 || linked || compacted
    }

    fn link_next(&self) -> bool {
        let mut state = self.state.read();
        let node = {
            let mut backlog = state.backlog.lock();
            let is_free = |node: &u32| !backlog.linking.contains(node);
            let Some(node) = backlog.waiting.iter().copied().find(is_free) else { return false };
            backlog.waiting.remove(&node);
            backlog.linking.push(node);
            node
        };
        self.link(&mut state, node);
        {
            let mut backlog = state.backlog.lock();
            backlog.linking.retain(|&other| other != node);
            // All its candidates may have been retired while it paused.
            if !state.hnsw().contains(node, 0) {
                backlog.waiting.insert(node);
            }
        }
        self.publish(&state);
        true
    }

    /// Finds neighbors for `node` in each of its layers. It may have some links already.
    fn link(&self, state: &mut Reader<'_, State>, node: u32) {
        let Algorithm::Hnsw { m, ef_construction, .. } = self.options.algorithm else { return };
        let ef = ef_construction.max(m).clamp(8, MAX_EF_CONSTRUCTION);
        let graph = state.hnsw();
        let entry = graph.entry_or(node);
        let top = graph.level(node).min(graph.level(entry));
        let mut start = descend(graph, &state.storage.around(node), entry, top);

        let mut layers = Vec::new();
        for level in (0..=top).rev() {
            let mut walk = Walk::new(state.hnsw(), start, level, ef);
            while !walk.step(state.hnsw(), &state.storage.around(node), |other| other != node) {
                state.pause();
            }
            let found = walk.finish();
            let mut present = found.iter().map(|scored| scored.node());
            start = present.find(|&other| state.hnsw().contains(other, level)).unwrap_or(node);
            layers.push(found);
        }
        // Layer 0 comes first, so that a walk that descends through the node can go on.
        let mut graph = state.hnsw();
        for (level, found) in layers.iter().rev().enumerate() {
            link(&mut graph, &state.storage, node, level, found);
            if !graph.contains(node, 0) {
                return;
            }
        }
        graph.promote(node);
    }

    fn retire_next(&self) -> bool {
        // Two threads would pick the same node.
        let Some(_retiring) = self.retiring.try_lock() else { return false };
        let (node, hole) = {
            let state = self.state.read();
            let backlog = state.backlog.lock();
            let node = state.dead.iter().rev().find(|node| !backlog.linking.contains(node));
            let Some(&node) = node else { return false };
            drop(backlog);
            (node, repair::survey(state.hnsw(), &state.storage, node, 0))
        };

        let state = &mut *self.state.write();
        if state.dead.contains(&node)
            && !state.backlog.get_mut().linking.contains(&node)
            && let Some(graph) = &mut state.graph
        {
            let weak = graph.remove(&state.storage, node, hole);
            state.backlog.get_mut().waiting.extend(weak);
            state.vacate(node);
            self.publish(state);
        }
        true
    }

    fn compact(&self) -> bool {
        if !self.state.read().is_sparse() {
            return false;
        }
        let mut state = self.state.write();
        let mut moves = 0;
        while moves < MOVES_PER_STEP && state.is_sparse() {
            let Some(ids) = state.shrink() else { break };
            moves += ids.max(1);
        }
        self.publish(&state);
        moves > 0
    }
}
