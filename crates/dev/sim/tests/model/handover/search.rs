//! A breadth-first search through all states of a handover.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault};

use super::effects::Violation;
use super::protocol::Step;
use super::rules::Model;
use super::state::State;
use crate::search::{Counterexample, Mixer};

/// Shows every reachable state to `visit`, and returns their number. A state is remembered by its
/// hash, as in [`crate::search::search`].
pub(super) fn search(
    model: &Model,
    mut visit: impl FnMut(&State),
) -> Result<usize, Counterexample<Violation, Step>> {
    let hasher = BuildHasherDefault::<Mixer>::default();
    let mut seen = HashSet::with_hasher(hasher.clone());
    seen.insert(hasher.hash_one(State::start()));
    let mut trail = Vec::new();
    let mut queue = VecDeque::from([(State::start(), None)]);
    let mut steps = Vec::new();
    while let Some((state, entry)) = queue.pop_front() {
        visit(&state);
        for shard in 0..model.shards {
            model.steps(&state, shard, &mut steps);
            for step in steps.drain(..) {
                let mut next = state.clone();
                if let Err(violation) = model.take(&mut next, shard, step) {
                    return Err(Counterexample::trace(violation, &trail, (entry, shard, step)));
                }
                if seen.insert(hasher.hash_one(&next)) {
                    queue.push_back((next, Some(trail.len() as u32)));
                    trail.push((entry, shard, step));
                }
            }
        }
    }
    Ok(seen.len())
}
