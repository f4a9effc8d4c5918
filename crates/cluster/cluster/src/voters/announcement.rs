//! The ping extension about voters. Words after the last known one are ignored.
//!
//! ```text
//! auto|named|primaries MEMBERS HOST REGISTER
//! ```

use crate::WantedVoters;

const WORDS: [(WantedVoters, &str); 3] = [
    (WantedVoters::Auto, "auto"),
    (WantedVoters::Named, "named"),
    (WantedVoters::Primaries, "primaries"),
];
/// The most bytes of a host id that count.
const LONGEST_HOST: usize = 255;

/// A node's part in the choice of the rule and the voters.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Announcement {
    /// The rule that the node needs. `Auto`: it accepts either.
    pub(crate) wants: WantedVoters,
    /// A hash of the members that it knows, while named voters are wanted.
    pub(crate) members: u64,
    /// Its `cluster-host-id`.
    pub(crate) host: String,
}

impl Announcement {
    pub(crate) fn new(wants: WantedVoters, members: u64, host: &str) -> Announcement {
        let host = host[..host.floor_char_boundary(LONGEST_HOST)].to_owned();
        Announcement { wants, members, host }
    }

    pub(crate) fn to_text(&self, register: &str) -> String {
        let wants = WORDS.iter().find(|(wants, _)| *wants == self.wants).map_or("", |it| it.1);
        format!("{wants} {} {} {register}", self.members, self.host)
    }

    /// Reads [`Announcement::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<(Announcement, &str)> {
        let mut words = text.split(' ');
        let first = words.next()?;
        let wants = WORDS.iter().find(|(_, word)| *word == first)?.0;
        let members = words.next()?.parse().ok()?;
        let host = words.next()?;
        Some((Announcement::new(wants, members, host), words.next()?))
    }
}
