//! The inverses of a consumer group's changes ([`crate::undo`]).

use super::{Consumer, ConsumerId, Group, Pending};
use crate::{Stream, StreamId, undo};
use std::cell::RefCell;
use std::sync::Arc;

thread_local! {
    /// The name of the group that is being changed. A group does not know its own.
    static NAME: RefCell<Arc<[u8]>> = RefCell::default();
}

/// Turns an inverse for the group that is being changed into one for its stream.
fn in_group(inverse: impl FnOnce(&mut Group)) -> impl FnOnce(&mut Stream) {
    let name = NAME.with_borrow(Arc::clone);
    move |stream| inverse(stream.groups.get_mut(&name).expect("later changes are undone"))
}

impl Group {
    /// Records the counters. All changes from now on are changes of this group.
    pub(in crate::stream) fn record_counters(&self, name: &[u8]) {
        let _scope = tessera_memory::Scope::working();
        NAME.set(name.into());
        let Group { last_id, entries_read, .. } = *self;
        let inverse = in_group(move |group| {
            group.last_id = last_id;
            group.entries_read = entries_read;
        });
        undo::record(name.len(), inverse);
    }

    /// Records the former state of a pending entry that has changed.
    pub(super) fn record_pending(&self, id: StreamId, old: Option<Pending>) {
        let inverse = in_group(move |group| match old {
            Some(old) => group.assign(id, old),
            None => {
                group.acknowledge(id);
            }
        });
        if self.pending.contains_key(&id) {
            undo::record(0, inverse);
        } else {
            undo::record_removal(inverse);
        }
    }

    /// Records the times of a consumer before they change.
    pub(super) fn record_times(&self, id: ConsumerId) {
        let Consumer { seen, active, .. } = *self.consumer(id);
        let inverse = in_group(move |group| {
            let consumer = group.consumer_mut(id);
            consumer.seen = seen;
            consumer.active = active;
        });
        undo::record(0, inverse);
    }

    /// Records that a consumer is created.
    pub(super) fn record_created(name: Box<[u8]>) {
        let bytes = name.len();
        let inverse = in_group(move |group| {
            group.delete_consumer(&name);
        });
        undo::record(bytes, inverse);
    }

    /// Records the deletion of a consumer, after that of its pending entries.
    pub(super) fn record_deleted(id: ConsumerId, consumer: &Consumer) {
        let Consumer { seen, active, .. } = *consumer;
        let name = consumer.name.clone();
        undo::record_removal(in_group(move |group| {
            // Earlier inverses know the consumer by its id, so it must get the same one.
            let at = group.free.iter().rposition(|&free| free == id).expect("the id is free again");
            group.free[at..].rotate_left(1);
            group.find_or_make(&name, seen);
            group.consumer_mut(id).active = active;
        }));
    }
}
