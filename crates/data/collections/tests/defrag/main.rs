//! Defragmentation moves every sparse block, in bounded steps, and changes nothing else.

mod allocator;
mod values;

use tessera_collections::capture::OldParts;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::{AnyCollection, SharedBytes, growth};
use values::{TYPES, add, filled, remove, thinned};

/// Takes a step that moves everything it meets. Returns whether more is left.
fn step(value: &mut AnyCollection, cursor: &mut Cursor, budget: usize) -> bool {
    let mut defrag = Defrag::new(|_| true);
    defrag.set_budget(budget);
    value.defrag(cursor, &mut defrag)
}

fn content(value: &AnyCollection) -> String {
    format!("{} {} {value:?}", value.encoding(), value.memory(0))
}

/// Walks a value and asserts that it frees all sparse blocks, only a few in each step.
fn assert_complete(mut value: AnyCollection, budget: usize) {
    /// A step finishes the bucket that it has begun.
    const OVERRUN: usize = 64;
    let before = content(&value);
    let mut defrag = Defrag::new(allocator::is_sparse);
    let mut cursor = Cursor::default();
    growth::take_grown();
    let mut has_more = true;
    while has_more {
        let remaining = allocator::remaining();
        defrag.set_budget(budget);
        has_more = value.defrag(&mut cursor, &mut defrag);
        assert!(remaining - allocator::remaining() <= budget + OVERRUN, "{:?}", value.kind());
        assert!(!has_more || defrag.is_spent());
    }
    assert_eq!(allocator::remaining(), 0, "{:?} of {}", value.kind(), value.len());
    assert!(!growth::take_grown());
    assert!(content(&value) == before, "{:?} of {}", value.kind(), value.len());

    let mut again = Defrag::new(allocator::is_sparse);
    assert!(!value.defrag(&mut Cursor::default(), &mut again));
    assert_eq!(again.hits, 0);
}

#[test]
fn one_walk_frees_every_sparse_block() {
    for new in TYPES {
        for len in [0, 1, 2, 3, 20, 800] {
            for (stride, budget) in [(1, 0), (1, 50), (37, 3)] {
                assert_complete(allocator::sparse(stride, || filled(new(), len)), budget);
                assert_complete(allocator::sparse(stride, || thinned(new(), len)), budget);
            }
        }
    }
}

#[test]
fn one_walk_frees_table_segments_and_deep_trees() {
    for new in TYPES {
        assert_complete(allocator::sparse(1, || filled(new(), 8000)), 100);
    }
}

#[test]
fn a_walk_completes_after_another_was_abandoned() {
    for new in TYPES {
        for steps in 1..30 {
            let value = allocator::sparse(1, || {
                let mut value = filled(new(), 50);
                let mut cursor = Cursor::default();
                (0..steps).for_each(|_| _ = step(&mut value, &mut cursor, 30));
                value
            });
            assert_complete(value, 10);
        }
    }
}

/// The parts of the next step of a capture. After the last one, another capture begins.
fn next_parts(value: &mut AnyCollection) -> Vec<String> {
    let mut parts = Vec::new();
    if value.is_capturable() {
        value.begin_capture(OldParts::default());
    } else if !value.capture_step(300, &mut |part| parts.push(format!("{part:?}"))) {
        drop(value.end_capture());
    }
    parts
}

#[test]
fn edits_and_captures_agree_with_a_twin_that_is_never_moved() {
    const LEN: usize = 300;
    for new in TYPES {
        let mut value = filled(new(), LEN);
        let mut twin = filled(new(), LEN);
        let mut cursor = Cursor::default();
        for number in LEN..1500 {
            step(&mut value, &mut cursor, number % 100);
            for value in [&mut value, &mut twin] {
                add(value, number);
                remove(value, 2_654_435_761 % number);
            }
            assert_eq!(next_parts(&mut value), next_parts(&mut twin));
            if number.is_multiple_of(100) {
                assert!(content(&value) == content(&twin), "{:?} at {number}", value.kind());
            }
        }
    }
}

fn with_address(value: AnyCollection) -> (AnyCollection, usize) {
    let kind = value.kind();
    let (form, pointer) = value.into_parts();
    // SAFETY: the parts came from a value of this kind.
    (unsafe { AnyCollection::from_parts(kind, form, pointer) }, pointer.addr().get())
}

#[test]
fn a_captured_value_keeps_its_address() {
    for new in TYPES {
        let (mut value, address) = with_address(filled(new(), 50));
        value.begin_capture(OldParts::default());
        assert!(!step(&mut value, &mut Cursor::default(), usize::MAX));
        assert_eq!(with_address(value).1, address);
    }
}

#[test]
fn a_walk_ends_while_elements_are_appended() {
    for new in TYPES {
        let mut value = filled(new(), 50);
        let mut cursor = Cursor::default();
        // Each index of a stream is walked at the length that it has when its turn comes.
        let budget = if matches!(value, AnyCollection::Stream(_)) { 50 } else { 0 };
        let ends = (5..200).any(|round| {
            (0..10).for_each(|number| add(&mut value, round * 10 + number));
            !step(&mut value, &mut cursor, budget)
        });
        assert!(ends, "{:?}", value.kind());
    }
}

#[test]
fn a_cursor_from_any_other_value_is_safe() {
    let build = |new: fn() -> AnyCollection| [0, 2, 20, 200].map(|len| filled(new(), len));
    let mut others: Vec<_> = TYPES.into_iter().flat_map(build).collect();
    let before: Vec<_> = others.iter().map(content).collect();
    for new in TYPES {
        let mut value = filled(new(), 100);
        let mut cursor = Cursor::default();
        while step(&mut value, &mut cursor, 40) {
            for other in &mut others {
                assert!(!step(other, &mut cursor.clone(), usize::MAX));
            }
        }
    }
    assert!(others.iter().map(content).eq(before));
}

#[test]
fn shared_bytes_move_only_with_a_sole_owner() {
    let mut bytes = allocator::sparse(1, || SharedBytes::within(b"a value.".to_vec(), 2..7));
    let mut defrag = Defrag::new(allocator::is_sparse);
    let other = bytes.clone();
    bytes.defrag(&mut defrag);
    assert_eq!(defrag.hits, 0);
    drop(other);
    bytes.defrag(&mut defrag);
    assert_eq!(allocator::remaining(), 0);
    assert_eq!(&*bytes, b"value");
}
