//! Tests of the allocator.

use super::*;
use std::sync::Mutex;
use tessera_memory::Scope;

/// A block that is filled with one byte, and checks that when it is freed.
struct Marked {
    address: usize,
    layout: Layout,
    mark: u8,
}

impl Marked {
    fn new(size: usize, mark: u8) -> Marked {
        let layout = Layout::from_size_align(size, 1).unwrap();
        // SAFETY: the layout is not empty, and the block has these bytes.
        unsafe {
            let block = CountingAlloc.alloc(layout);
            block.write_bytes(mark, size);
            Marked { address: block.expose_provenance(), layout, mark }
        }
    }
}

impl Drop for Marked {
    fn drop(&mut self) {
        let block = std::ptr::with_exposed_provenance_mut::<u8>(self.address);
        // SAFETY: the block has this layout, and is used here for the last time.
        unsafe {
            let bytes = std::slice::from_raw_parts(block, self.layout.size());
            assert!(bytes.iter().all(|&byte| byte == self.mark), "nobody else wrote here");
            CountingAlloc.dealloc(block, self.layout);
        }
    }
}

#[test]
fn a_growing_block_gets_room_and_a_fitted_one_gives_it_up() {
    let layout = |size| Layout::from_size_align(size, 8).unwrap();
    drop(Marked::new(1, 1));
    let before = taken_by_thread();
    // SAFETY: allocated, resized and freed with matching layouts.
    unsafe {
        let mut size = 1000;
        let mut ptr = CountingAlloc.alloc(layout(size));
        for (next, counted) in [(1008, 1008), (4200, 5120), (4300, 5120), (4300, 4352), (90, 96)] {
            ptr = CountingAlloc.realloc(ptr, layout(size), next);
            assert_eq!(taken_by_thread() - before, counted, "from {size} to {next}");
            size = next;
        }
        CountingAlloc.dealloc(ptr, layout(size));
    }
    assert_eq!(taken_by_thread(), before);
}

#[test]
fn a_block_keeps_its_account_through_all_sizes() {
    let layout = |size| Layout::from_size_align(size, 8).unwrap();
    drop(Marked::new(1, 1));
    let taken = || (tessera_memory::data_taken_by_thread(), taken_by_thread());
    for (account, other) in [(Account::Data, Account::Working), (Account::Working, Account::Data)] {
        let before = taken();
        // SAFETY: allocated, resized and freed with matching layouts.
        unsafe {
            let (scope, mut size) = (Scope::of(account), 10);
            let mut ptr = CountingAlloc.alloc_zeroed(layout(size));
            drop(scope);
            let _scope = Scope::of(other);
            for next in [5000, 70_000, 60_000, 3 << 20, 9 << 20, 90 << 20, 1 << 20, 9 << 20, 8] {
                ptr = CountingAlloc.realloc(ptr, layout(size), next);
                size = next;
                let (data, all) = (taken().0 - before.0, taken().1 - before.1);
                assert!(all >= size as i64);
                assert_eq!(data, if account == Account::Data { all } else { 0 }, "{size}");
            }
            CountingAlloc.dealloc(ptr, layout(size));
        }
        assert_eq!(taken(), before);
    }
}

#[test]
fn neighbors_outside_the_spans_have_their_own_accounts() {
    // Marks are only bits, so these addresses need no memory.
    let at = |offset: usize| std::ptr::without_provenance::<u8>((1 << 47) + offset);
    for size in [8, LARGEST + 8] {
        let all = [Account::Data, Account::Working, Account::Data];
        for (number, account) in all.into_iter().enumerate() {
            assert_eq!(accounts::open(at(number * size), size, account), account);
        }
        assert_eq!([0, 1, 2].map(|number| accounts::close(at(number * size), size)), all);
        assert_eq!(accounts::of(at(0), size), Account::Working);
    }
}

#[test]
fn every_class_fills_its_spans() {
    for class in Class::all() {
        let _scope = Scope::of(class.account());
        let numbers = 0..3 * class.blocks();
        let blocks: Vec<_> = numbers.map(|n| Marked::new(class.size(), n as u8 | 1)).collect();
        for block in &blocks {
            let span = Span::at(std::ptr::without_provenance(block.address)).expect("a span");
            assert!(span.is_used_for(class));
        }
    }
}

#[test]
fn threads_free_each_others_blocks_while_spans_are_drained_and_trimmed() {
    let places: Vec<Mutex<Option<Marked>>> = (0..4000).map(|_| Mutex::default()).collect();
    let work = |thread: u64| {
        let mut random = thread.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for step in 0..20_000 {
            random ^= random << 13;
            random ^= random >> 7;
            random ^= random << 17;
            // There are few sizes, so that threads meet at them, and the sizes drift.
            let size = 8 + (random % 4 + step / 2500).pow(4) as usize;
            let place = &places[(random >> 32) as usize % places.len()];
            *place.lock().unwrap() = Some(Marked::new(size, step as u8 | 1));
            match step % 900 {
                0 => _ = compact::drain(0..usize::MAX, 75),
                300 => compact::trim(0..usize::MAX),
                600 => give_back_freed(),
                _ => {}
            }
        }
    };
    std::thread::scope(|scope| (1..=6).for_each(|thread| drop(scope.spawn(move || work(thread)))));
}

#[test]
fn large_blocks_grow_and_shrink_and_keep_their_bytes() {
    const MIB: usize = 1 << 20;
    let layout = |size| Layout::from_size_align(size, 1).unwrap();
    drop(Marked::new(1, 1));
    let before = taken_by_thread();
    // SAFETY: allocated, resized and freed with matching layouts; only bytes that it has are
    // read and written.
    unsafe {
        let mut size = MIB;
        let mut ptr = CountingAlloc.alloc(layout(size));
        ptr.write_bytes(7, size);
        // Across the size from which on blocks are mapped, and back.
        for next in [7 * MIB, 8 * MIB, 8 * MIB + 1, 40 * MIB, 9 * MIB, 3 * MIB] {
            ptr = CountingAlloc.realloc(ptr, layout(size), next);
            assert_eq!((*ptr, *ptr.add(MIB - 1)), (7, 7), "{next}");
            ptr.add(next - 1).write(1);
            let taken = taken_by_thread() - before;
            assert!(taken >= next as i64, "{taken} for {next}");
            if next >= mapped::FROM {
                assert!(taken < (next + 4096) as i64, "{taken} for {next}");
            }
            size = next;
        }
        CountingAlloc.dealloc(ptr, layout(size));
        let zeros = CountingAlloc.alloc_zeroed(layout(9 * MIB));
        assert_eq!((*zeros, *zeros.add(9 * MIB - 1)), (0, 0));
        CountingAlloc.dealloc(zeros, layout(9 * MIB));
    }
    assert_eq!(taken_by_thread(), before);
}

#[test]
fn allocations_are_aligned_as_asked() {
    for align in [1, 2, 4, 8, 16, 32, 64, 128] {
        // Several of each size: the first of a page might be aligned by chance.
        let layouts = (1..200).map(|size| Layout::from_size_align(size, align).unwrap());
        let taken: Vec<(*mut u8, Layout)> = layouts
            .flat_map(|layout| [layout; 3])
            // SAFETY: the layout is not empty.
            .map(|layout| (unsafe { CountingAlloc.alloc(layout) }, layout))
            .collect();
        for (ptr, layout) in taken {
            assert_eq!(ptr.addr() % align, 0, "{layout:?}");
            // SAFETY: grown and freed once, with the layouts it has.
            unsafe {
                let grown = CountingAlloc.realloc(ptr, layout, layout.size() + 100);
                assert_eq!(grown.addr() % align, 0, "{layout:?}, grown");
                let layout = Layout::from_size_align(layout.size() + 100, align).unwrap();
                CountingAlloc.dealloc(grown, layout);
            }
        }
    }
}

#[test]
fn a_block_that_is_rounded_up_much_counts_by_its_pages() {
    let layout = |size| Layout::from_size_align(size, 1).unwrap();
    let before = taken_by_thread();
    // SAFETY: the block is resized and freed with its current layout.
    unsafe {
        let (mut block, mut size) = (CountingAlloc.alloc(layout(65_600)), 65_600);
        assert_eq!(taken_by_thread() - before, 68 << 10);
        for (new, kibibytes) in
            [(80_000, 80), (70_000, 72), (50_000, 68), (90_000, 88), (530_000, 520)]
        {
            (block, size) = (CountingAlloc.realloc(block, layout(size), new), new);
            assert_eq!(taken_by_thread() - before, kibibytes << 10, "{new}");
        }
        CountingAlloc.dealloc(block, layout(size));
    }
    assert_eq!(taken_by_thread(), before);
}
