//! The lists of field names that many small hashes have in common.
//!
//! A list is registered when a thread has met it often, and stays for the life of the process. So
//! hashes refer to it without a reference count, and threads read it without a lock. Once the table
//! is full, hashes with other names keep their own copies.

use crate::hasher::hasher;
use crate::listpack::{Digits, Element};
use std::cell::Cell;
use std::sync::OnceLock;
use tessera_memory::Scope;

/// The places of the table, and how many of them a list may take, from its hash on.
const PLACES: usize = 4096;
const PROBES: usize = 8;
/// The most names in a list, and the most bytes of them.
const MOST_NAMES: usize = 64;
const MOST_BYTES: usize = 1024;
/// A list is registered when it has come this many times more often than its rivals for a counter.
/// Hashes whose names are data have many different lists, which cancel each other out.
const POPULAR: u32 = 64;
const COUNTERS: usize = 256;

static TABLE: [OnceLock<Box<Names>>; PLACES] = [const { OnceLock::new() }; PLACES];

thread_local! {
    /// A part of the hash of the list that leads, and its lead.
    static CANDIDATES: [Cell<(u32, u32)>; COUNTERS] = const { [const { Cell::new((0, 0)) }; COUNTERS] };
}

/// A registered list of different names.
pub(super) struct Names {
    id: u16,
    hash: u64,
    names: Box<[Box<[u8]>]>,
}

impl Names {
    /// The list with this number.
    #[inline]
    pub(super) fn with_id(id: u16) -> &'static Names {
        TABLE[usize::from(id)].get().expect("a registered list stays")
    }

    /// The list of these names, if it is registered or has become popular now.
    pub(super) fn find<'a>(
        names: impl Iterator<Item = Element<'a>> + Clone,
    ) -> Option<&'static Names> {
        let hash = hash_of(names.clone())?;
        let is_same = |known: &Names| known.hash == hash && known.is(names.clone());
        for id in (0..PROBES).map(|probe| (hash as usize).wrapping_add(probe) % PLACES) {
            let known = match TABLE[id].get() {
                Some(known) => known,
                None => {
                    let new = Names::if_popular(id as u16, hash, names.clone())?;
                    TABLE[id].get_or_init(|| new)
                }
            };
            if is_same(known) {
                return Some(known);
            }
        }
        None
    }

    fn if_popular<'a>(
        id: u16,
        hash: u64,
        names: impl Iterator<Item = Element<'a>>,
    ) -> Option<Box<Names>> {
        if !vote(hash) {
            return None;
        }
        // They outlive the keys, so no eviction would free them.
        let _scope = Scope::working();
        let names: Box<[Box<[u8]>]> = names.map(|name| name.to_vec().into()).collect();
        let are_different = (1..names.len()).all(|at| !names[..at].contains(&names[at]));
        are_different.then(|| Box::new(Names { id, hash, names }))
    }

    fn is<'a>(&self, mut names: impl Iterator<Item = Element<'a>>) -> bool {
        let mut digits = Digits::default();
        let mut is_next = |own: &[u8]| names.next().is_some_and(|it| it.text(&mut digits) == own);
        self.names.iter().all(|own| is_next(own)) && names.next().is_none()
    }

    pub(super) fn id(&self) -> u16 {
        self.id
    }

    /// The names in their order. They are [`Element::Bytes`] even where they are integers.
    #[inline]
    pub(super) fn iter(&self) -> impl Iterator<Item = Element<'_>> + Clone {
        self.names.iter().map(|name| Element::Bytes(name))
    }

    /// The position of a name.
    #[inline]
    pub(super) fn position(&self, name: &[u8]) -> Option<usize> {
        // Names often have the same length and beginning. The last byte saves most calls of memcmp.
        let is_it =
            |own: &[u8]| own.len() == name.len() && own.last() == name.last() && own == name;
        self.names.iter().position(|own| is_it(own))
    }
}

/// `None`: the list is empty, or too long to be shared.
fn hash_of<'a>(names: impl Iterator<Item = Element<'a>>) -> Option<u64> {
    let (mut hash, mut count, mut bytes) = (0u64, 0, 0);
    let mut digits = Digits::default();
    for name in names {
        let name = name.text(&mut digits);
        count += 1;
        bytes += name.len();
        if count > MOST_NAMES || bytes > MOST_BYTES {
            return None;
        }
        hash = hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ hasher().hash(name).0;
    }
    (count > 0).then_some(hash)
}

/// Counts a list that is not registered, by majority vote. True: it is popular.
fn vote(hash: u64) -> bool {
    CANDIDATES.with(|candidates| {
        let counter = &candidates[(hash >> 16) as usize % COUNTERS];
        let own = (hash >> 32) as u32;
        let (leader, lead) = match counter.get() {
            (leader, lead) if leader == own || lead == 0 => (own, lead + 1),
            (leader, lead) => (leader, lead - 1),
        };
        counter.set((leader, lead % POPULAR));
        lead == POPULAR
    })
}
