//! Defragmentation of a consumer group.

use super::{Group, StreamId};
use crate::defrag::{Countdown, Defrag};
use crate::stream::map::{KeyWalk, Rebuild};

/// The position of a walk within a group.
#[derive(Debug, Default, Clone)]
pub(in crate::stream) struct GroupCursor {
    phase: Countdown,
    consumer: Countdown,
    pending: Rebuild<StreamId>,
    by_time: Rebuild<(i64, StreamId)>,
    names: KeyWalk<Box<[u8]>>,
    name_nodes: Rebuild<Box<[u8]>>,
}

#[derive(Clone, Copy)]
enum Phase {
    Pending,
    ByTime,
    Names,
    NameNodes,
    Consumers,
}

impl Group {
    /// As [`crate::Collection::defrag`].
    pub(in crate::stream) fn defrag(
        &mut self,
        cursor: &mut GroupCursor,
        defrag: &mut Defrag,
    ) -> bool {
        let phases =
            [Phase::Pending, Phase::ByTime, Phase::Names, Phase::NameNodes, Phase::Consumers];
        let has_more = cursor.phase.run_phases(&phases, defrag, |phase, defrag| match phase {
            Phase::Pending => self.pending.defrag_nodes(&mut cursor.pending, defrag),
            Phase::ByTime => {
                let Some(by_time) = &mut self.by_time else { return false };
                by_time.defrag_nodes(&mut cursor.by_time, defrag)
            }
            Phase::Names => self.names.defrag_entries(&mut cursor.names, defrag, |_, _| false),
            Phase::NameNodes => self.names.defrag_nodes(&mut cursor.name_nodes, defrag),
            Phase::Consumers => cursor.consumer.run(self.consumers.len(), defrag, |at, defrag| {
                self.defrag_consumer(at, &mut cursor.pending, defrag)
            }),
        });
        if !has_more {
            defrag.vec(&mut self.consumers);
            defrag.vec(&mut self.free);
        }
        has_more
    }

    fn defrag_consumer(
        &mut self,
        at: usize,
        cursor: &mut Rebuild<StreamId>,
        defrag: &mut Defrag,
    ) -> bool {
        defrag.charge(1);
        let Some(consumer) = &mut self.consumers[at] else { return false };
        let has_more = consumer.pending.defrag_nodes(cursor, defrag);
        if !has_more {
            defrag.slice(&mut consumer.name);
        }
        has_more
    }
}
