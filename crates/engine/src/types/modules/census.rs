//! Counts of the values of each type, which decide whether a replica may lack that type.

use super::{DataType, TYPES};
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// The number of these types.
pub const TYPE_COUNT: usize = TYPES.len();
const _: () = assert!(TYPE_COUNT <= 32, "released primaries remember only 32 capabilities");

/// The parts of each count, which keep threads off each other's cache lines. A prime.
const PARTS: usize = 17;

#[repr(align(64))]
struct Part {
    made: AtomicU64,
    dropped: AtomicU64,
}

static COUNTS: [[Part; PARTS]; TYPE_COUNT] =
    [const { [const { Part { made: AtomicU64::new(0), dropped: AtomicU64::new(0) } }; PARTS] };
        TYPE_COUNT];

/// The values of one type since the process started.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Census {
    /// The values that were made.
    pub made: u64,
    /// The values that were dropped.
    pub dropped: u64,
}

/// One of the registered types.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ModuleType(usize);

impl ModuleType {
    /// All registered types.
    pub fn all() -> impl Iterator<Item = ModuleType> {
        (0..TYPE_COUNT).map(ModuleType)
    }

    #[inline]
    pub(super) fn named(name: &str) -> ModuleType {
        ModuleType::all().find(|it| it.name() == name).expect("the type is registered")
    }

    /// A number below [`TYPE_COUNT`].
    pub fn index(self) -> usize {
        self.0
    }

    /// Its name in TYPE, in RDB and in a replica's capabilities.
    pub fn name(self) -> &'static str {
        TYPES[self.0].name
    }

    /// Counts its values, including copies outside the keyspace.
    pub fn census(self) -> Census {
        let dropped = COUNTS[self.0].iter().map(|part| part.dropped.load(Relaxed)).sum();
        let made = COUNTS[self.0].iter().map(|part| part.made.load(Relaxed)).sum();
        Census { made, dropped }
    }

    /// The part for the calling thread, chosen by the address of its stack.
    fn part(self) -> &'static Part {
        &COUNTS[self.0][((&raw const self).addr() >> 20) % PARTS]
    }
}

/// Counts one value until it is dropped.
#[derive(Debug)]
pub(super) struct Counted<T: DataType>(PhantomData<T>);

impl<T: DataType> Counted<T> {
    pub(super) fn new() -> Counted<T> {
        ModuleType::named(T::NAME).part().made.fetch_add(1, Relaxed);
        Counted(PhantomData)
    }
}

impl<T: DataType> Drop for Counted<T> {
    fn drop(&mut self) {
        ModuleType::named(T::NAME).part().dropped.fetch_add(1, Relaxed);
    }
}
