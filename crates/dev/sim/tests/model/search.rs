//! A breadth-first search through all states of a model.

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasherDefault, Hash, Hasher};

use crate::effects::Violation;
use crate::protocol::Step;
use crate::rules::Model;
use crate::state::State;

/// An entry of a search's trail: the entry before it, and the node and the step from there.
type Edge<S> = (Option<u32>, u8, S);

/// A shortest run that breaks a promise.
pub(crate) struct Counterexample<V = Violation, S = Step> {
    pub(crate) violation: V,
    steps: Vec<(u8, S)>,
}

impl<V, S: Copy> Counterexample<V, S> {
    /// Follows the trail back from the step that broke the promise.
    pub(crate) fn trace(violation: V, trail: &[Edge<S>], last: Edge<S>) -> Self {
        let back = std::iter::successors(Some(last), |(before, ..)| {
            before.map(|before| trail[before as usize])
        });
        let mut steps: Vec<_> = back.map(|(_, node, step)| (node, step)).collect();
        steps.reverse();
        Counterexample { violation, steps }
    }
}

impl<V: fmt::Debug, S: fmt::Debug> fmt::Display for Counterexample<V, S> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "{:?} after:", self.violation)?;
        self.steps.iter().try_for_each(|(node, step)| writeln!(out, "  node {node}: {step:?}"))
    }
}

/// Shows every reachable state to `visit`, and returns their number.
///
/// A state is remembered by a hash of 64 bits. Among a million states, two share a hash with a
/// probability below one in ten million.
pub(crate) fn search(
    model: &Model,
    mut visit: impl FnMut(&State),
) -> Result<usize, Counterexample> {
    let roles = roles(model);
    let mut seen = HashSet::with_hasher(BuildHasherDefault::<Mixer>::default());
    seen.insert(fingerprint(model, &roles, &model.start()));
    let mut trail = Vec::new();
    let mut queue = VecDeque::from([(model.start(), None)]);
    let mut steps = Vec::new();
    while let Some((state, entry)) = queue.pop_front() {
        visit(&state);
        for node in 0..model.nodes {
            model.steps(&state, node, &mut steps);
            for step in steps.drain(..) {
                let mut next = state;
                if let Err(violation) = model.take(&mut next, node, step) {
                    return Err(Counterexample::trace(violation, &trail, (entry, node, step)));
                }
                if seen.insert(fingerprint(model, &roles, &next)) {
                    queue.push_back((next, Some(trail.len() as u32)));
                    trail.push((entry, node, step));
                }
            }
        }
    }
    Ok(seen.len())
}

/// For each witness, a bit for each set of witnesses that it is in.
fn roles(model: &Model) -> Vec<u64> {
    let role = |witness| {
        model.witnesses.iter().fold(1, |role, set| role << 1 | u64::from(set.has(witness)))
    };
    model.all_witnesses().iter().map(role).collect()
}

/// Witnesses of one role are interchangeable. Their hashes are added, so their order is lost.
fn fingerprint(model: &Model, roles: &[u64], state: &State) -> u64 {
    let State { nodes, witnesses, records, record_count, told, told_in, used } = state;
    let mut all = Mixer(0);
    for (role, witness) in roles.iter().zip(witnesses) {
        let mut one = Mixer(0);
        (role, witness).hash(&mut one);
        all.0 = all.0.wrapping_add(one.0);
    }
    let (nodes, records) = (&nodes[..model.nodes as usize], &records[..*record_count as usize]);
    (nodes, records, told, told_in, used).hash(&mut all);
    all.0
}

/// A hash for many single bytes, at which the standard one is slow.
#[derive(Default)]
pub(crate) struct Mixer(u64);

impl Hasher for Mixer {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u8(*byte));
    }

    #[inline(always)]
    fn write_u8(&mut self, byte: u8) {
        self.write_u64(byte.into());
    }

    #[inline(always)]
    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    #[inline(always)]
    fn write_u64(&mut self, number: u64) {
        let product = (self.0 ^ number ^ 0x5555).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = product ^ product >> 32;
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
