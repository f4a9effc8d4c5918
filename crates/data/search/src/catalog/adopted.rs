//! The entries that only another server's definitions need.
//!
//! The parts that an index has lost are kept as an option that no release knows, so they reach
//! every node and every file as the index does.

use super::{Catalog, Edit, Entry, Kind, LONGEST_NAME, MOST_NAMES};
use serde_bytes::ByteBuf;

/// The name of the index follows.
const LEFT_OUT: &[u8] = b"LEFT_OUT ";
/// The most parts that are recorded for one index.
const MOST_PARTS: usize = 32;

/// The name of the index whose lost parts an option records, if it does.
pub(super) fn subject(option: &[u8]) -> Option<&[u8]> {
    option.strip_prefix(LEFT_OUT)
}

fn option_of(name: &[u8]) -> Vec<u8> {
    [LEFT_OUT, &name[..name.len().min(LONGEST_NAME)]].concat()
}

impl Catalog {
    /// The indexes of other servers that were not taken over whole, each with its lost parts.
    pub fn left_out(&self) -> impl Iterator<Item = (&[u8], &[ByteBuf])> {
        self.all(Kind::Setting).filter_map(|(option, parts)| Some((subject(option)?, parts)))
    }

    /// Whether an index, and not just an alias, has this name.
    pub fn has_index(&self, name: &[u8]) -> bool {
        self.get(Kind::Index, name).is_some()
    }

    /// Whether the other server has an index of this name that is missing here.
    pub(crate) fn lacks_index(&self, name: &[u8]) -> bool {
        !self.has_index(name) && self.get(Kind::Setting, &option_of(name)).is_some()
    }

    /// The change that records a lost part of an index. `None` forgets all its parts.
    pub(crate) fn leaving_out(&self, name: &[u8], part: Option<&str>) -> Catalog {
        let option = option_of(name);
        let known = self.get(Kind::Setting, &option);
        let mut parts = known.unwrap_or_default().to_vec();
        match part.map(|part| ByteBuf::from(part.as_bytes())) {
            None if known.is_some() => self.setting(Kind::Setting, &option, None),
            Some(part) if parts.len() < MOST_PARTS && !parts.contains(&part) => {
                parts.push(part);
                let has_room = known.is_some() || self.left_out().count() < MOST_NAMES;
                let change = has_room.then(|| self.setting(Kind::Setting, &option, Some(parts)));
                change.unwrap_or_default()
            }
            _ => Catalog::default(),
        }
    }

    /// The change that sets an alias, although an index hides it. Redis allows that.
    pub(crate) fn hidden_alias(&self, alias: &[u8], name: &[u8]) -> Catalog {
        self.setting(Kind::Alias, alias, Some(vec![name.to_vec().into()]))
    }

    fn setting(&self, kind: Kind, name: &[u8], words: Option<Vec<ByteBuf>>) -> Catalog {
        let entry = Entry { version: self.newest().saturating_add(1), words };
        Catalog([((kind, name.to_vec().into()), entry)].into())
    }
}

impl Edit<'_> {
    /// Forgets the lost parts of one index, or of all.
    pub(super) fn forget_left_out(&mut self, only: Option<&[u8]>) {
        let catalog = self.catalog;
        for (name, _) in catalog.left_out().filter(|it| only.is_none_or(|only| only == it.0)) {
            self.put(Kind::Setting, &option_of(name), None);
        }
    }
}
