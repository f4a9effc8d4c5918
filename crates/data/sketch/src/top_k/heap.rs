//! The listed items: a binary heap with the lowest count on top, and a hash table into it.
//!
//! The heap always has `k` places, and a vacant one has the count 0. Its order is part of the saved
//! form, and ties are broken as in Redis. The order of the members and of their chains is not.

use crate::table::{Table, set_word, word};
use std::sync::Arc;
use tessera_datatype::{Cursor, Defrag, SharedRows};

/// The bytes of an item, followed by a zero byte as in RDB.
#[derive(Clone, Debug)]
pub(super) struct Name(pub(super) Arc<[u8]>);

impl Name {
    pub(super) fn new(item: &[u8]) -> Name {
        Name(item.iter().copied().chain([0]).collect())
    }

    #[inline]
    pub(super) fn item(&self) -> &[u8] {
        &self.0[..self.0.len() - 1]
    }

    fn memory(&self) -> usize {
        2 * size_of::<usize>() + self.0.len()
    }
}

/// The index of a member plus 1, or [`NONE`].
type Link = u32;
const NONE: Link = 0;

#[derive(Clone, Default, Debug)]
struct Member {
    /// `None` only in the unused rows of a page.
    name: Option<Name>,
    fingerprint: u32,
    position: u32,
    /// The next member of its chain.
    next: Link,
}

/// The content of a place in the heap.
#[derive(Clone, Copy)]
struct Place {
    count: u32,
    member: Link,
}

/// A listed item.
pub(super) struct Listed<'a> {
    pub(super) name: &'a Name,
    pub(super) fingerprint: u32,
    pub(super) count: u32,
    pub(super) position: u32,
}

#[derive(Clone, Debug)]
pub(super) struct Heap {
    places: Table,
    /// The first member for each value of a fingerprint's lowest bits.
    chains: Table,
    members: SharedRows<Member>,
    name_bytes: usize,
}

impl Heap {
    pub(super) fn new(k: usize) -> Heap {
        Heap {
            places: Table::new(size_of::<Place>(), k),
            chains: Table::new(size_of::<Link>(), k.next_power_of_two()),
            members: SharedRows::new(1),
            name_bytes: 0,
        }
    }

    pub(super) fn k(&self) -> usize {
        self.places.len()
    }

    #[inline]
    pub(super) fn lowest_count(&self) -> u32 {
        self.place(0).count
    }

    /// The item at a position, unless that is vacant.
    pub(super) fn at(&self, position: usize) -> Option<Listed<'_>> {
        let link = self.place(position).member;
        (link != NONE).then(|| self.listed(link))
    }

    /// The items in no particular order, without the first `skipped` ones.
    pub(super) fn all(&self, skipped: usize) -> impl Iterator<Item = Listed<'_>> {
        (skipped + 1..=self.members.len()).map(|link| self.listed(link as Link))
    }

    /// A file may list an item twice. Then its last position counts, whatever the chain's order.
    #[inline]
    pub(super) fn position_of(&self, item: &[u8], fingerprint: u32) -> Option<usize> {
        let mut position = None;
        let mut link = word(self.chains.cell(self.chain_of(fingerprint)), 0);
        while link != NONE {
            let member = self.member(link);
            if member.fingerprint == fingerprint && member.name.as_ref()?.item() == item {
                position = position.max(Some(member.position as usize));
            }
            link = member.next;
        }
        position
    }

    /// Updates a listed item's count, or puts the item in place of the top one and returns that.
    pub(super) fn offer(&mut self, item: &[u8], fingerprint: u32, count: u32) -> Option<Name> {
        if let Some(position) = self.position_of(item, fingerprint) {
            self.sink(position, Place { count, ..self.place(position) });
            return None;
        }
        let mut member = self.place(0).member;
        let expelled = if member == NONE {
            member = self.new_member();
            None
        } else {
            self.release(member)
        };
        self.assign(member, Name::new(item), fingerprint, 0);
        self.sink(0, Place { count, member });
        expelled
    }

    /// Fills a vacant position without reordering.
    pub(super) fn restore(&mut self, position: usize, name: Name, fingerprint: u32, count: u32) {
        let member = self.new_member();
        self.assign(member, name, fingerprint, position);
        self.set_place(position, Place { count, member });
    }

    /// Stores a place at its position or below. The first step down also passes an equal count.
    #[inline]
    fn sink(&mut self, start: usize, sinking: Place) {
        let mut position = start;
        while let Some((child, lower)) = self.lower_child(position) {
            if lower.count > sinking.count || lower.count == sinking.count && position != start {
                break;
            }
            self.move_to(position, lower);
            position = child;
        }
        if position == start {
            self.set_place(position, sinking);
        } else {
            self.move_to(position, sinking);
        }
    }

    #[inline]
    fn lower_child(&self, position: usize) -> Option<(usize, Place)> {
        let children = 2 * position + 1..self.k().min(2 * position + 3);
        children.map(|child| (child, self.place(child))).min_by_key(|(_, place)| place.count)
    }

    fn move_to(&mut self, position: usize, place: Place) {
        self.set_place(position, place);
        if place.member != NONE {
            self.member_mut(place.member).position = position as u32;
        }
    }

    fn new_member(&mut self) -> Link {
        self.members.push();
        self.members.len() as Link
    }

    /// Gives an item to a member that has none.
    fn assign(&mut self, link: Link, name: Name, fingerprint: u32, position: usize) {
        self.name_bytes += name.memory();
        let chain = self.chains.cell_mut(self.chain_of(fingerprint));
        let next = word(chain, 0);
        set_word(chain, 0, link);
        let position = position as u32;
        *self.member_mut(link) = Member { name: Some(name), fingerprint, position, next };
    }

    /// Takes a member out of its chain, and returns its item.
    fn release(&mut self, link: Link) -> Option<Name> {
        let Member { name, fingerprint, next, .. } = std::mem::take(self.member_mut(link));
        self.name_bytes -= name.as_ref().map_or(0, Name::memory);
        let chain = self.chains.cell_mut(self.chain_of(fingerprint));
        let mut before = word(chain, 0);
        if before == link {
            set_word(chain, 0, next);
            return name;
        }
        while self.member(before).next != link {
            before = self.member(before).next;
        }
        self.member_mut(before).next = next;
        name
    }

    #[inline]
    fn chain_of(&self, fingerprint: u32) -> usize {
        fingerprint as usize & (self.chains.len() - 1)
    }

    #[inline]
    fn place(&self, position: usize) -> Place {
        let cell = self.places.cell(position);
        Place { count: word(cell, 0), member: word(cell, 1) }
    }

    #[inline]
    fn set_place(&mut self, position: usize, place: Place) {
        let cell = self.places.cell_mut(position);
        set_word(cell, 0, place.count);
        set_word(cell, 1, place.member);
    }

    #[inline]
    fn member(&self, link: Link) -> &Member {
        &self.members.row(link as usize - 1)[0]
    }

    #[inline]
    fn member_mut(&mut self, link: Link) -> &mut Member {
        &mut self.members.row_mut(link as usize - 1)[0]
    }

    fn listed(&self, link: Link) -> Listed<'_> {
        let Member { ref name, fingerprint, position, .. } = *self.member(link);
        let name = name.as_ref().expect("a member in use has an item");
        Listed { name, fingerprint, count: self.place(position as usize).count, position }
    }

    pub(super) fn memory(&self) -> usize {
        self.places.memory() + self.chains.memory() + self.members.memory() + self.name_bytes
    }

    pub(super) fn allocated(&self) -> usize {
        self.places.allocated() + self.chains.allocated() + self.members.memory() + self.name_bytes
    }

    pub(super) fn unshare(&mut self) {
        self.places.unshare();
        self.chains.unshare();
        for link in 1..=self.members.len() {
            let name = self.member_mut(link as Link).name.as_mut();
            Arc::make_mut(&mut name.expect("a member in use has an item").0);
        }
    }

    /// Works on one of its three arrays; `None` if there is no such array. Otherwise returns
    /// whether pages are left.
    pub(super) fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> Option<bool> {
        Some(match cursor.limit {
            0 => self.places.defrag(&mut cursor.index, defrag),
            1 => self.chains.defrag(&mut cursor.index, defrag),
            2 => self.members.defrag(&mut cursor.index, defrag, &mut defrag_names),
            _ => return None,
        })
    }
}

fn defrag_names(members: &mut [Member], defrag: &mut Defrag) {
    for Name(bytes) in members.iter_mut().filter_map(|member| member.name.as_mut()) {
        if Arc::strong_count(bytes) == 1 && defrag.wants(bytes.as_ptr(), bytes.len()) {
            *bytes = Arc::from(&**bytes);
        }
    }
}
