//! Huge pages for dense spans, which save most misses of the TLB.
//!
//! A page fault that allocates a huge page can stop its thread for ten milliseconds, and a huge
//! page with few blocks wastes memory. So spans begin with small pages. A background thread has the
//! system collapse those that have filled up. Returning any part to the system splits the page.

use super::span::{GROUP, SPAN, Span};
use rustix::io::Result;
use tessera_platform::huge_pages;

/// The only size of a huge page that is used. Systems with larger pages have enough of the TLB.
const HUGE_PAGE: usize = GROUP * SPAN;
/// A huge page may add this many resident bytes.
const MOST_ADDED: usize = HUGE_PAGE / 32;

/// A walk through all spans, which collapses the dense ones.
#[derive(Debug)]
pub struct Collapser {
    /// The number of the next span.
    next: usize,
}

impl Collapser {
    /// `None`: this system or process has no such huge pages. There must be only one collapser.
    pub fn new() -> Option<Collapser> {
        (huge_pages::collapsed_size() == Some(HUGE_PAGE)).then_some(Collapser { next: 0 })
    }

    /// Makes the next huge page. False: the walk has ended without one, and begins again.
    ///
    /// # Errors
    /// As [`huge_pages::collapse`]. The next call tries other spans.
    pub fn step(&mut self) -> Result<bool> {
        let mut spans = Span::numbered(self.next..usize::MAX);
        while spans.len() >= GROUP {
            let group: [Span; GROUP] = std::array::from_fn(|_| spans.next().expect("just counted"));
            self.next += GROUP;
            let resident = || group.iter().map(|span| span.resident_bytes()).sum::<usize>();
            if group.iter().all(|span| span.is_huge()) || resident() < HUGE_PAGE - MOST_ADDED {
                continue;
            }
            // First, so that a span that is cleared meanwhile does not count as huge.
            group.iter().for_each(|span| span.set_huge(true));
            // SAFETY: spans that have been used stay mapped. Their range is aligned to 16 MiB.
            let collapsed = unsafe { huge_pages::collapse(group[0].start(), HUGE_PAGE) };
            return collapsed.map(|()| true).inspect_err(|_| group[0].set_huge(false));
        }
        self.next = 0;
        Ok(false)
    }
}
