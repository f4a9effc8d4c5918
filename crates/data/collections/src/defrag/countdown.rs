//! A loop over indexes that can be interrupted and resumed.

use super::Defrag;
use std::collections::VecDeque;

/// The position of a loop from the last index to the first. In this direction appended items cannot
/// prolong the loop, and items that move down after a removal are not missed.
#[derive(Debug, Default, Clone)]
pub(crate) struct Countdown {
    /// The number of indexes left; `None` outside the loop.
    left: Option<usize>,
}

impl Countdown {
    /// Visits indexes below `len` until the budget is spent, and at least one. `visit` returns
    /// whether its item needs another step. Returns whether more is left; otherwise the countdown
    /// is ready for another loop.
    pub(crate) fn run(
        &mut self,
        len: usize,
        defrag: &mut Defrag,
        mut visit: impl FnMut(usize, &mut Defrag) -> bool,
    ) -> bool {
        let mut left = self.left.take().map_or(len, |left| left.min(len));
        while left > 0 {
            if visit(left - 1, defrag) {
                break;
            }
            left -= 1;
            if defrag.is_spent() {
                break;
            }
        }
        self.left = (left > 0).then_some(left);
        left > 0
    }

    /// Repeats `advance` until it returns false or the budget is spent. Returns whether more is
    /// left. The loop gives up after twice the initial `len`, which allows for some insertions.
    pub(crate) fn run_while(
        &mut self,
        len: usize,
        defrag: &mut Defrag,
        mut advance: impl FnMut(&mut Defrag) -> bool,
    ) -> bool {
        let mut left = self.left.take().unwrap_or(2 * len);
        while left > 0 && advance(defrag) {
            left -= 1;
            if defrag.is_spent() {
                self.left = Some(left);
                return true;
            }
        }
        false
    }

    /// As [`Countdown::run`], for a fixed list of phases, from the first to the last.
    pub(crate) fn run_phases<P: Copy>(
        &mut self,
        phases: &[P],
        defrag: &mut Defrag,
        mut visit: impl FnMut(P, &mut Defrag) -> bool,
    ) -> bool {
        self.run(phases.len(), defrag, |at, defrag| visit(phases[phases.len() - 1 - at], defrag))
    }

    /// As [`Countdown::run`], for the items of a deque. Finally moves the deque's own buffer.
    pub(crate) fn run_deque<T>(
        &mut self,
        deque: &mut VecDeque<T>,
        defrag: &mut Defrag,
        mut visit: impl FnMut(&mut T, &mut Defrag) -> bool,
    ) -> bool {
        let has_more = self.run(deque.len(), defrag, |at, defrag| visit(&mut deque[at], defrag));
        if !has_more {
            defrag.deque(deque);
        }
        has_more
    }
}
