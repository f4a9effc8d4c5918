//! The accounts of the blocks outside the spans.
//!
//! A bitmap of the address space marks the start of each block that is data. A header would push
//! every block whose size is a power of two into a larger size class.

use super::class::LARGEST;
use std::ptr::null_mut;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed};
use std::sync::atomic::{AtomicPtr, AtomicU64};
use tessera_memory::Account;
use tessera_platform::memory::{map_block, unmap_block};

/// The bytes of addresses that one leaf of a bitmap covers.
const REGION: usize = 1 << 32;
/// Addresses in user space have 48 bits.
const REGIONS: usize = (1 << 48) / REGION;

/// One bit for every `GRAIN` bytes. Leaves are mapped when they get their first mark, and stay.
struct Marks<const GRAIN: usize>([AtomicPtr<AtomicU64>; REGIONS]);

/// No two blocks above the largest class begin within the same grain.
static LARGE: Marks<LARGEST> = Marks::new();
/// Small blocks come here only when there are no addresses for spans.
static SMALL: Marks<8> = Marks::new();

impl<const GRAIN: usize> Marks<GRAIN> {
    const LEAF_BYTES: usize = REGION / GRAIN / 8;

    const fn new() -> Self {
        Marks([const { AtomicPtr::new(null_mut()) }; REGIONS])
    }

    /// The word and the bit of an address. `None`: it has no leaf, and none was to be or could be
    /// `added`.
    fn bit(&self, block: *const u8, added: bool) -> Option<(&AtomicU64, u64)> {
        let place = self.0.get(block.addr() / REGION)?;
        if added && place.load(Acquire).is_null() {
            let new = map_block(Self::LEAF_BYTES);
            let raced = place.compare_exchange(null_mut(), new.cast(), AcqRel, Acquire).is_err();
            if raced && !new.is_null() {
                // SAFETY: it was just mapped with this size, and nobody else knows it.
                unsafe { unmap_block(new, Self::LEAF_BYTES) };
            }
        }
        let (leaf, grain) = (place.load(Acquire), block.addr() % REGION / GRAIN);
        // SAFETY: a leaf is never unmapped, begins as zeros, and has a bit for each of its grains.
        (!leaf.is_null()).then(|| (unsafe { &*leaf.add(grain / 64) }, 1 << (grain % 64)))
    }
}

fn bit(block: *const u8, size: usize, added: bool) -> Option<(&'static AtomicU64, u64)> {
    if size > LARGEST { LARGE.bit(block, added) } else { SMALL.bit(block, added) }
}

/// Notes the account of a new block with this usable size. Returns the account that it has got,
/// which is working memory if there is no room for a mark.
pub(super) fn open(block: *const u8, size: usize, account: Account) -> Account {
    let Some((word, bit)) = (account == Account::Data).then(|| bit(block, size, true)).flatten()
    else {
        return Account::Working;
    };
    word.fetch_or(bit, Relaxed);
    Account::Data
}

/// The account of a block that is in use.
pub(super) fn of(block: *const u8, size: usize) -> Account {
    match bit(block, size, false) {
        Some((word, bit)) if word.load(Relaxed) & bit != 0 => Account::Data,
        _ => Account::Working,
    }
}

/// Forgets a block that is about to be freed, and returns its account.
pub(super) fn close(block: *const u8, size: usize) -> Account {
    match bit(block, size, false) {
        Some((word, bit)) if word.fetch_and(!bit, Relaxed) & bit != 0 => Account::Data,
        _ => Account::Working,
    }
}
