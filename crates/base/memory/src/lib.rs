//! The two accounts of memory, and the budget of working memory.
//!
//! *Data* is keys, values and indexes. It alone counts toward `maxmemory`. Everything else is
//! *working memory*, and so is every allocation outside a [`Scope`]: a buffer that nobody has
//! thought of costs no key. Whoever may need much working memory reserves it in the [`Budget`].
//!
//! Not here: the allocator (`store/src/alloc`), which asks for the account of a new block and
//! remembers it, and what a consumer does when it finds no room.

mod account;
mod budget;
mod counters;

pub use account::{Account, Adjustment, Scope};
pub use budget::{Budget, Consumer, LONGEST_WAIT_MS, Owner, Pressure, Reservation, Shortage};
pub use counters::{
    Unsettled, Usage, count, count_gaps, data_taken_by_thread, gaps, taken_by_thread, used_memory,
};
