//! Defragmentation of the records of idempotent producers.

use super::{Idempotence, Producer};
use crate::defrag::{Countdown, Defrag};
use crate::stream::map::{KeyWalk, Rebuild};
use std::sync::Arc;

/// The position of a walk within the records.
#[derive(Debug, Default, Clone)]
pub(in crate::stream) struct IdempotenceCursor {
    phase: Countdown,
    producers: KeyWalk<Arc<[u8]>>,
    producer: ProducerCursor,
    nodes: Rebuild<Arc<[u8]>>,
}

#[derive(Debug, Default, Clone)]
struct ProducerCursor {
    phase: Countdown,
    message: Countdown,
    nodes: Rebuild<Arc<[u8]>>,
}

#[derive(Clone, Copy)]
enum Phase {
    Entries,
    Nodes,
}

const PHASES: &[Phase] = &[Phase::Entries, Phase::Nodes];

impl Idempotence {
    /// As [`crate::Collection::defrag`]. Records that a capture or a copy shares are skipped,
    /// because moving them would free nothing.
    pub(in crate::stream) fn defrag(
        shared: &mut Arc<Idempotence>,
        cursor: &mut IdempotenceCursor,
        defrag: &mut Defrag,
    ) -> bool {
        let Some(records) = Arc::get_mut(shared) else { return false };
        let producers = &mut records.producers;
        let has_more = cursor.phase.run_phases(PHASES, defrag, |phase, defrag| match phase {
            Phase::Entries => {
                producers.defrag_entries(&mut cursor.producers, defrag, |producer, defrag| {
                    producer.defrag(&mut cursor.producer, defrag)
                })
            }
            Phase::Nodes => producers.defrag_nodes(&mut cursor.nodes, defrag),
        });
        if has_more {
            return true;
        }
        if let Some(name) = &mut records.swept
            && defrag.wants(name.as_ptr(), name.len())
        {
            *name = Arc::from(&**name);
        }
        if defrag.wants(std::ptr::from_ref(records).cast(), size_of::<Idempotence>()) {
            *shared = Arc::new(std::mem::replace(records, records.without_records()));
        }
        false
    }
}

impl Producer {
    fn defrag(&mut self, cursor: &mut ProducerCursor, defrag: &mut Defrag) -> bool {
        let has_more = cursor.phase.run_phases(PHASES, defrag, |phase, defrag| match phase {
            Phase::Entries => cursor.message.run(self.order.len(), defrag, |at, defrag| {
                self.defrag_message(at, defrag);
                false
            }),
            Phase::Nodes => self.entries.defrag_nodes(&mut cursor.nodes, defrag),
        });
        if !has_more {
            defrag.deque(&mut self.order);
        }
        has_more
    }

    /// The queue and the map share a message's id, so both must switch to the copy.
    fn defrag_message(&mut self, at: usize, defrag: &mut Defrag) {
        let message = &mut self.order[at];
        if defrag.wants(message.as_ptr(), message.len()) {
            *message = Arc::from(&**message);
            self.entries.replace_key(Arc::clone(message), defrag);
        }
    }
}
