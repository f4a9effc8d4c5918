//! Makes ten memory errors on purpose, so that `scripts/memcheck` can prove that each is reported.

use std::hint::black_box;
use tessera_store::{
    CountingAlloc, DefragPass, Keyspace, KeyspaceOptions, Lookup, Moved, NewValue, Placement,
    StringRef, flush_thread_cache, give_back_freed, renew_recycled,
};

#[global_allocator]
static ALLOCATOR: CountingAlloc = CountingAlloc;

/// A size whose class nothing else here uses, and which does not fill its block.
const SMALL: usize = 777;
const LARGE: usize = 100_000;

fn main() {
    // A block in the thread's cache: its link to the next, and its last byte.
    read_poisoned(freed(SMALL, || ()));
    read_poisoned(freed(SMALL, || ()).wrapping_add(SMALL - 1));
    // A block in its bin, and one whose span has gone back to the system.
    read_poisoned(freed(SMALL, flush_thread_cache));
    read_poisoned(freed(20_000, give_back_freed));

    // A large block that is freed, and one that is kept for reuse.
    read_poisoned(freed(LARGE, || ()));
    renew_recycled(usize::MAX);
    read_poisoned(freed(LARGE, || ()));

    // Memory that was never allocated, the unused end of a block, and the end that it gave up.
    let mut live = black_box(vec![1u8; SMALL]);
    read_poisoned(live.as_ptr().wrapping_add(8 << 20));
    read_poisoned(live.as_ptr().wrapping_add(SMALL));
    live.pop();
    live.shrink_to_fit();
    read_poisoned(live.as_ptr().wrapping_add(SMALL - 1));

    read_poisoned(moved_by_defragmentation());
}

/// The script looks for this function's name in the report.
#[inline(never)]
fn read_poisoned(address: *const u8) {
    // SAFETY: none; this is the error. The page is still mapped, and the byte is discarded.
    black_box(unsafe { black_box(address).read_volatile() });
}

fn freed(size: usize, afterward: fn()) -> *const u8 {
    let block = black_box(vec![1u8; size]);
    let address = block.as_ptr();
    drop(block);
    afterward();
    address
}

/// The old address of a value whose key still exists.
fn moved_by_defragmentation() -> *const u8 {
    let options =
        KeyspaceOptions { databases: 1, placement: Placement::Local, seed: 7, threads: 1 };
    // Dropping the keyspace would poison the values that have not moved too.
    let keyspace: &Keyspace = Box::leak(Box::new(Keyspace::new(options)));
    let value_address = |number: u32| {
        let key = number.to_be_bytes();
        let hash = keyspace.locate(&key);
        let mut global = keyspace.enter(0);
        let mut guard = global.lock(hash.slot());
        let found = match guard.lookup(0, &key, hash) {
            Lookup::Found(found) => found,
            Lookup::Vacant(vacant) => vacant.fill(NewValue::String(&[1; 2000]), None, 0),
        };
        let Some(StringRef::Bytes(bytes)) = found.string() else { unreachable!("it is a string") };
        bytes.as_ptr()
    };
    // The gaps have the size class and the account of the entries.
    let _scope = tessera_memory::Scope::data();
    let (before, gaps): (Vec<_>, Vec<_>) =
        (0..200).map(|number| (value_address(number), vec![1u8; 2014])).unzip();
    drop(black_box(gaps));

    let mut pass = DefragPass::default();
    while pass.step(keyspace, 0, 1000, &mut Moved::default()) {}
    let after: Vec<_> = (0..200).map(value_address).collect();
    before.into_iter().find(|old| !after.contains(old)).expect("a value has moved")
}
