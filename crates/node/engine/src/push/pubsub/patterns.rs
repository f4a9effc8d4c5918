//! The patterns that somebody has subscribed to.

use super::subscriber::{Subscriber, Subscribers};
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tessera_config::Glob;

/// A pattern, ready to be compared, and who gets what fits it.
struct Pattern {
    glob: Glob,
    subscribers: Subscribers,
}

/// The patterns. Each message is compared with all of them.
#[derive(Default)]
pub struct Patterns {
    by_text: RwLock<BTreeMap<Box<[u8]>, Pattern>>,
    /// How many there are: where there are none, nothing has to be locked.
    count: AtomicUsize,
}

impl Patterns {
    pub fn len(&self) -> usize {
        self.count.load(Relaxed)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Adds a client of this thread, which has not subscribed to the pattern.
    pub(crate) fn add(&self, pattern: &[u8], thread: usize, subscriber: Subscriber) {
        let mut patterns = self.by_text.write();
        let new =
            || Pattern { glob: Glob::new(pattern, false), subscribers: Subscribers::default() };
        let entry = patterns.entry(pattern.into()).or_insert_with(new);
        entry.subscribers.add(thread, subscriber);
        self.count.store(patterns.len(), Relaxed);
    }

    /// Removes a client of this thread.
    pub(crate) fn remove(&self, pattern: &[u8], thread: usize, client: u64) {
        let mut patterns = self.by_text.write();
        let Some(entry) = patterns.get_mut(pattern) else { return };
        entry.subscribers.remove(thread, client);
        if entry.subscribers.is_empty() {
            patterns.remove(pattern);
            self.count.store(patterns.len(), Relaxed);
        }
    }

    /// All patterns, with their subscribers.
    pub(crate) fn each(&self, mut act: impl FnMut(&[u8], &Subscribers)) {
        for (text, pattern) in &*self.by_text.read() {
            act(text, &pattern.subscribers);
        }
    }

    /// The patterns that fit a channel, with their subscribers.
    pub(crate) fn matching(&self, channel: &[u8], mut act: impl FnMut(&[u8], &Subscribers)) {
        for (text, pattern) in &*self.by_text.read() {
            if pattern.glob.matches(channel) {
                act(text, &pattern.subscribers);
            }
        }
    }
}
