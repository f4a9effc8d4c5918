//! The allocator's part in defragmentation ([`crate::defrag`]).

use super::bin::{self, Bin};
use super::class::Class;
use super::span::Span;
use std::ops::Range;
use tessera_memory::Account;

/// The resident bytes that are free, but lie among blocks in use.
pub fn fragmented_memory() -> usize {
    Class::all().map(|class| Bin::lock(class).fragmented_bytes()).sum()
}

/// The number of spans that have ever been used.
pub(crate) fn span_count() -> usize {
    Span::numbered(0..usize::MAX).len()
}

/// Whether an allocation should move, because its span is being emptied.
pub(crate) fn is_draining(address: *const u8) -> bool {
    Span::at(address).is_some_and(Span::is_draining)
}

/// Begins to empty those of some spans that are at most `percent` full, as long as the other spans
/// of their classes have room. Only data can move. Returns their number.
pub(crate) fn drain(spans: Range<usize>, percent: usize) -> usize {
    let mut count = 0;
    for span in Span::numbered(spans) {
        if span.class().account() == Account::Data
            && span.header().used.get() * 100 <= span.class().blocks() * percent
            && let Some(mut bin) = Bin::of_partly_used(span)
        {
            count += usize::from(bin.drain(span));
        }
    }
    count
}

/// Returns the spans that were emptied to the system.
pub(crate) fn release_drained() {
    bin::purge(bin::MOST_KEPT);
}

/// Stops emptying some spans, and returns their free pages to the system. A block that cannot move
/// then keeps only its own pages.
pub(crate) fn trim(spans: Range<usize>) {
    Span::numbered(spans).for_each(trim_span);
}

fn trim_span(span: Span) {
    let Some(mut bin) = Bin::of_partly_used(span) else { return };
    bin.stop_draining(span);
    let class = span.class();
    let page = rustix::param::page_size();
    let mut cleared = 0;
    let mut next = 0;
    while let Some(first) = (next..class.blocks()).find(|&block| bin.is_free(span, block)) {
        let used = (first..class.blocks()).find(|&block| !bin.is_free(span, block));
        next = used.unwrap_or(class.blocks());
        let pages =
            (first * class.size()).next_multiple_of(page)..next * class.size() / page * page;
        if pages.is_empty() {
            continue;
        }
        cleared += pages.len();
        // The blocks are allocated for the system call, so that the bin need not stay locked.
        bin.take_run(span, first..next);
        drop(bin);
        // SAFETY: the pages lie within the blocks that were just taken.
        unsafe { span.clear(pages) };
        bin = Bin::lock(class);
        for block in first..next {
            // SAFETY: it was just taken.
            unsafe { bin.give(span.start().add(block * class.size())) };
        }
        if !span.is_used_for(class) {
            return;
        }
    }
    bin.set_resident(span, class.blocks() - cleared.div_ceil(class.size()));
}
