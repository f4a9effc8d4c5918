//! The size of slots, and the processor time of their commands.

use std::ops::{Add, AddAssign};

use tessera_client::Reply;
use tessera_slot::{Slot, SlotSet};

use crate::Query;

/// The size of some slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of slots.
    pub slots: u64,
    /// The number of keys in them.
    pub keys: u64,
    /// About how much memory the keys take.
    pub bytes: u64,
}

impl Add for Size {
    type Output = Size;

    fn add(self, other: Size) -> Size {
        Size {
            slots: self.slots + other.slots,
            keys: self.keys + other.keys,
            bytes: self.bytes + other.bytes,
        }
    }
}

impl AddAssign for Size {
    fn add_assign(&mut self, other: Size) {
        *self = *self + other;
    }
}

/// The total size of these slots.
pub fn sum(slots: &SlotSet, sizes: &[Size]) -> Size {
    slots.iter().map(|slot| sizes[slot.index()]).fold(Size::default(), |sum, size| sum + size)
}

/// How much processor time, in microseconds, the commands on a node's slots have taken: of so many
/// slots, those with most first. `None`: the node does not measure it.
pub(crate) fn slot_times<Q: Query>(
    session: &mut Q,
    count: usize,
) -> Result<Option<Vec<(Slot, u64)>>, Q::Error> {
    let words = ["CLUSTER", "SLOT-STATS", "ORDERBY", "cpu-usec", "LIMIT", &count.to_string()];
    let reply = session.ask(&words)?;
    let time = |entry: &Reply| {
        let [slot, figures] = entry.array()? else { return None };
        let slot = Slot::new(u16::try_from(slot.integer()?).ok()?)?;
        Some((slot, u64::try_from(figures.field("cpu-usec")?.integer()?).ok()?))
    };
    Ok(reply.array().map(|entries| entries.iter().filter_map(time).collect()))
}

/// A number of bytes for people.
pub fn human(bytes: i64) -> String {
    let mut amount = bytes as f64;
    for unit in ["B", "KiB", "MiB", "GiB"] {
        if amount < 1024.0 {
            return if unit == "B" { format!("{bytes} B") } else { format!("{amount:.1} {unit}") };
        }
        amount /= 1024.0;
    }
    format!("{amount:.1} TiB")
}
