//! The last terms of a shard that began with a node's files, and where those files ended.
//!
//! Old files may lack committed writes without anybody's knowing. So each primary passes the list
//! on to its shard. A node that was away compares it with its own: an entry that only one of the
//! two has is an offset at which their histories may have parted.
//!
//! ```text
//! term/run/offset,term/run/offset
//! ```

use tessera_slot::{Offset, RunToken};

/// The length of the list.
const MOST_LOADS: usize = 8;

/// The start of a term with a node's files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Load {
    pub(super) term: u64,
    /// The process. Two starts from the same snapshot differ in nothing else.
    pub(super) run: RunToken,
    pub(super) offset: Offset,
}

impl Load {
    fn parse(text: &str) -> Option<Load> {
        let mut numbers = text.splitn(3, '/').map(|number| number.parse().ok());
        let term = numbers.next()??;
        let run = RunToken(numbers.next()??);
        Some(Load { term, run, offset: Offset(numbers.next()??) })
    }
}

/// The last of those starts, the oldest first.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Loads(Vec<Load>);

impl Loads {
    /// Reads [`Loads::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Loads> {
        let entries = text.split_terminator(',').take(MOST_LOADS);
        entries.map(Load::parse).collect::<Option<_>>().map(Loads)
    }

    pub(crate) fn to_text(&self) -> String {
        let text = |load: &Load| format!("{}/{}/{}", load.term, load.run.0, load.offset);
        self.0.iter().map(text).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn push(&mut self, load: Load) {
        if self.0.len() == MOST_LOADS {
            self.0.remove(0);
        }
        self.0.push(load);
    }

    /// The lowest offset at which the two histories may have parted.
    pub(super) fn parting(&self, other: &Loads) -> Option<Offset> {
        self.unknown_to(other).chain(other.unknown_to(self)).min()
    }

    /// The offsets of the entries that another list lacks, and has not dropped for their age.
    fn unknown_to(&self, other: &Loads) -> impl Iterator<Item = Offset> {
        let oldest_term = if other.0.len() == MOST_LOADS { other.0[0].term } else { 0 };
        let unknown =
            self.0.iter().filter(move |it| it.term >= oldest_term && !other.0.contains(it));
        unknown.map(|load| load.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_part_at_the_lowest_entry_that_only_one_has() {
        let full = "2/7/20,3/7/30,4/7/40,5/7/50,6/7/60,7/7/70,8/7/80,9/7/90";
        for (one, other, expected) in [
            ("", "", None),
            ("1/7/10", "1/7/10", None),
            ("1/7/10", "1/8/10", Some(10)),
            ("1/7/10", "1/7/10,4/7/70,6/7/50", Some(50)),
            ("1/7/10,2/7/20", full, Some(30)),
        ] {
            let [one, other] = [one, other].map(|text| Loads::parse(text).unwrap());
            assert_eq!(one.parting(&other), expected.map(Offset), "{one:?}, {other:?}");
            assert_eq!(other.parting(&one), expected.map(Offset), "{other:?}, {one:?}");
        }
    }

    #[test]
    fn the_oldest_entry_makes_room() {
        let mut loads = Loads::default();
        (1..=9).for_each(|term| loads.push(Load { term, run: RunToken(7), offset: Offset(0) }));
        assert_eq!(loads.to_text(), "2/7/0,3/7/0,4/7/0,5/7/0,6/7/0,7/7/0,8/7/0,9/7/0");
        assert_eq!(Loads::parse("2/7/0,3/7"), None);
    }
}
