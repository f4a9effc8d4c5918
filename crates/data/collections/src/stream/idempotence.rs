//! A stream remembers its producers' messages, so that a retried XADD adds no second entry.
//!
//! A record maps a producer's own id of a message to the id of its entry. Its age is that of the
//! entry's id. Records that are too old are invisible at once, and are freed by later additions.

mod defrag;

pub(super) use defrag::IdempotenceCursor;

use super::id::StreamId;
use super::map::Map;
use super::{Stream, StreamBody};
use crate::undo;
use std::collections::VecDeque;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

/// How long records are kept, and how many.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// The age at which a record is forgotten.
    pub seconds: u64,
    /// The most records of one producer.
    pub records: u64,
}

impl Retention {
    /// The retention of a stream that nobody has configured.
    pub const DEFAULT: Retention = Retention { seconds: 100, records: 100 };
    /// The values that `seconds` may have.
    pub const SECONDS: RangeInclusive<u64> = 1..=86_400;
    /// The values that `records` may have.
    pub const RECORDS: RangeInclusive<u64> = 1..=10_000;

    /// Whether the record of this entry still counts at `now` (Unix ms).
    fn holds(self, entry: StreamId, now: u64) -> bool {
        entry.ms.saturating_add(self.seconds * 1000) > now
    }
}

/// The records of one producer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Producer {
    /// The ids of its messages, the oldest first.
    order: VecDeque<Arc<[u8]>>,
    entries: Map<Arc<[u8]>, StreamId>,
}

impl Producer {
    fn records(&self) -> impl ExactSizeIterator<Item = (&[u8], StreamId)> {
        self.order.iter().map(|message| (&**message, self.entries[message]))
    }

    /// Drops the oldest record of this producer, whose name is `name`.
    fn forget_oldest(&mut self, name: &[u8]) {
        if let Some(message) = self.order.pop_front()
            && let Some(entry) = self.entries.remove(&message)
            && undo::is_on()
        {
            record_inverse(name, 0, move |producer| producer.put_back(0, message, entry));
        }
    }

    fn put_back(&mut self, at: usize, message: Arc<[u8]>, entry: StreamId) {
        self.order.insert(at, Arc::clone(&message));
        self.entries.insert(message, entry);
    }
}

fn records_of(stream: &mut Stream) -> &mut Idempotence {
    Arc::make_mut(stream.idempotence.as_mut().expect("later changes are undone"))
}

/// Records the inverse of a change of one producer, which exists only while it has records.
fn record_inverse(name: &[u8], bytes: usize, inverse: impl FnOnce(&mut Producer) + Send + 'static) {
    let name: Arc<[u8]> = name.into();
    undo::record(name.len() + bytes, move |stream| {
        let producers = &mut records_of(stream).producers;
        let producer = producers.entry(Arc::clone(&name)).or_default();
        inverse(producer);
        if producer.order.is_empty() {
            producers.remove(&name);
        }
    });
}

impl StreamBody {
    /// Applies [`Idempotence::merge`], and frees some records that are too old at `now` (Unix ms).
    pub fn merge_idempotence(&mut self, change: &Idempotence, now: u64) {
        if self.idempotence.as_ref().is_none_or(|known| known.retention != change.retention) {
            let old = self.idempotence.replace(Arc::new(change.without_records()));
            if undo::is_on() {
                undo::record(0, |stream: &mut Stream| stream.idempotence = old);
            }
        }
        let known = Arc::make_mut(self.idempotence.as_mut().expect("it was just set"));
        if undo::is_on() {
            let Idempotence { added, duplicates, .. } = *known;
            let swept = known.swept.clone();
            undo::record(0, move |stream| {
                let known = records_of(stream);
                known.added = added;
                known.duplicates = duplicates;
                known.swept = swept;
            });
        }
        known.merge(change);
        known.sweep(now);
    }
}

/// The records of all producers of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Idempotence {
    retention: Retention,
    /// How many records were ever made.
    pub added: u64,
    /// How many messages were recognized as duplicates.
    pub duplicates: u64,
    producers: Map<Arc<[u8]>, Producer>,
    /// The producer that [`Idempotence::sweep`] has looked at last.
    swept: Option<Arc<[u8]>>,
}

impl Idempotence {
    /// No records yet.
    pub fn new(retention: Retention) -> Idempotence {
        let producers = Map::new();
        Idempotence { retention, added: 0, duplicates: 0, producers, swept: None }
    }

    /// The retention and the counters, without any record.
    pub fn without_records(&self) -> Idempotence {
        let Idempotence { retention, added, duplicates, .. } = *self;
        Idempotence { added, duplicates, ..Idempotence::new(retention) }
    }

    /// How long records are kept, and how many.
    pub fn retention(&self) -> Retention {
        self.retention
    }

    /// The entry that a message has become, if that is still remembered at `now` (Unix ms).
    pub fn find(&self, producer: &[u8], message: &[u8], now: u64) -> Option<StreamId> {
        let entry = *self.producers.get(producer)?.entries.get(message)?;
        self.retention.holds(entry, now).then_some(entry)
    }

    /// Remembers the entry that a message has become. The producer's oldest record makes room.
    pub fn record(&mut self, name: &[u8], message: &[u8], entry: StreamId) {
        let producer = self.producers.entry(name.into()).or_default();
        let message: Arc<[u8]> = message.into();
        let old = producer.entries.insert(Arc::clone(&message), entry).and_then(|old| {
            let at = producer.order.iter().position(|known| *known == message)?;
            producer.order.remove(at);
            Some((at, old))
        });
        if undo::is_on() {
            record_inverse(name, message.len(), move |producer| {
                let message = producer.order.pop_back().expect("it was recorded last");
                producer.entries.remove(&message);
                if let Some((at, entry)) = old {
                    producer.put_back(at, message, entry);
                }
            });
        }
        producer.order.push_back(message);
        if producer.order.len() as u64 > self.retention.records {
            producer.forget_oldest(name);
        }
    }

    /// Takes the retention, the counters and the records of `change`. Another retention drops the
    /// records that were there.
    pub fn merge(&mut self, change: &Idempotence) {
        if self.retention != change.retention {
            *self = Idempotence::new(change.retention);
        }
        (self.added, self.duplicates) = (change.added, change.duplicates);
        for (producer, records) in change.producers() {
            records.for_each(|(message, entry)| self.record(producer, message, entry));
        }
    }

    /// Frees the old records of the next two producers. One call for each new record keeps up with
    /// producers that never return.
    pub fn sweep(&mut self, now: u64) {
        for _ in 0..2 {
            let behind = self.swept.take().map_or(Bound::Unbounded, Bound::Excluded);
            let mut rest = self.producers.range_mut((behind, Bound::Unbounded));
            let Some((name, producer)) = rest.next() else { continue };
            while producer.records().next().is_some_and(|(_, id)| !self.retention.holds(id, now)) {
                producer.forget_oldest(name);
            }
            let name = Arc::clone(name);
            if producer.order.is_empty() {
                self.producers.remove(&name);
            }
            self.swept = Some(name);
        }
    }

    /// Each producer with its messages and their entries, the oldest first.
    pub fn producers(
        &self,
    ) -> impl ExactSizeIterator<Item = (&[u8], impl ExactSizeIterator<Item = (&[u8], StreamId)>)>
    {
        self.producers.iter().map(|(name, producer)| (&**name, producer.records()))
    }

    /// How many producers and how many records are remembered at `now` (Unix ms).
    pub fn tracked(&self, now: u64) -> (u64, u64) {
        let counts = self.producers.values().map(|producer| {
            producer.entries.values().filter(|&&entry| self.retention.holds(entry, now)).count()
        });
        counts.fold((0, 0), |(producers, records), count| {
            (producers + u64::from(count > 0), records + count as u64)
        })
    }

    /// Bytes of memory, about. A message's id is taken to be as long as its producer's oldest.
    pub(super) fn memory(&self) -> usize {
        /// A record's places in the queue and in the tree, and the head of its allocation.
        const EACH: usize = 80;
        let of_producer = |(name, producer): (&Arc<[u8]>, &Producer)| {
            let record = EACH + producer.order.front().map_or(0, |message| message.len());
            name.len() + size_of::<Producer>() + producer.order.len() * record
        };
        size_of::<Idempotence>() + self.producers.iter().map(of_producer).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_go_by_number_and_by_age() {
        let mut known = Idempotence::new(Retention { seconds: 1, records: 2 });
        for (ms, message) in [(10, b"a"), (20, b"b"), (30, b"c")] {
            known.record(b"p", message, StreamId::new(ms, 0));
        }
        assert_eq!(known.find(b"p", b"a", 30), None);
        assert_eq!(known.find(b"p", b"b", 1019), Some(StreamId::new(20, 0)));
        assert_eq!(known.find(b"p", b"b", 1020), None);
        assert_eq!(known.find(b"q", b"b", 30), None);
        assert_eq!(known.tracked(1020), (1, 1));
    }

    #[test]
    fn producers_that_never_return_are_freed() {
        let mut known = Idempotence::new(Retention { seconds: 1, records: 2 });
        for second in 0..1000 {
            known.record(second.to_string().as_bytes(), b"m", StreamId::new(second * 1000, 0));
            known.sweep(second * 1000);
        }
        assert!(known.producers().len() < 10, "{known:?}");
    }
}
