//! The division of time into buckets of equal duration.

/// Buckets of `duration` ms, one of which starts at `alignment`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grid {
    /// From 1 to `i64::MAX`.
    pub(crate) duration: u64,
    pub(crate) alignment: u64,
}

/// The times of a bucket, both included. A bucket that would start before 0 is shorter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Bucket {
    pub(crate) start: u64,
    pub(crate) last: u64,
}

impl Grid {
    /// The bucket that contains `time`.
    #[inline]
    pub(crate) fn bucket(self, time: u64) -> Bucket {
        let Grid { duration, alignment } = self;
        let offset = match time.checked_sub(alignment) {
            Some(ahead) => ahead % duration,
            None => duration - 1 - (alignment - time - 1) % duration,
        };
        Bucket {
            start: time.saturating_sub(offset),
            last: time.saturating_add(duration - 1 - offset),
        }
    }
}

impl Bucket {
    /// The start of the next bucket.
    pub(crate) fn end(self) -> u64 {
        self.last.saturating_add(1)
    }

    #[inline]
    pub(crate) fn contains(self, time: u64) -> bool {
        self.start <= time && time <= self.last
    }
}
