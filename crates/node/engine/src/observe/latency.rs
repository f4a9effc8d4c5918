//! Moments in which the server was slow, by what it did then: LATENCY.
//!
//! Off until `latency-monitor-threshold` is set. An event keeps its last 160 seconds in which there
//! was something to note, each with the longest time.

use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};

/// The number of samples kept for an event.
const SAMPLES: usize = 160;

/// The longest time of an event within a second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample {
    /// Unix seconds.
    pub time: u64,
    /// The event's duration, in milliseconds.
    pub took: u64,
}

/// The recorded samples of an event.
#[derive(Clone, Default, Debug)]
pub struct Series {
    /// The oldest first; never empty.
    pub samples: VecDeque<Sample>,
    /// The longest time since LATENCY RESET, milliseconds.
    pub longest: u64,
    /// All times since then together, milliseconds.
    pub sum: u64,
    /// How many these were.
    pub count: u64,
}

impl Series {
    fn add(&mut self, sample: Sample) {
        self.longest = self.longest.max(sample.took);
        self.sum += sample.took;
        self.count += 1;
        match self.samples.back_mut() {
            Some(last) if last.time == sample.time => last.took = last.took.max(sample.took),
            _ => {
                self.samples.push_back(sample);
                if self.samples.len() > SAMPLES {
                    self.samples.pop_front();
                }
            }
        }
    }

    /// The last sample.
    pub fn latest(&self) -> Sample {
        *self.samples.back().expect("it is made with its first sample")
    }
}

/// All events. The mutex is a leaf, taken only when something was slow or is shown.
#[derive(Default)]
pub struct Latency(Mutex<BTreeMap<&'static str, Series>>);

impl Latency {
    /// Notes that something took so many milliseconds.
    pub(super) fn add(&self, event: &'static str, sample: Sample) {
        self.0.lock().entry(event).or_default().add(sample);
    }

    /// All events with their names, in the order of these.
    pub fn all(&self) -> Vec<(&'static str, Series)> {
        self.0.lock().iter().map(|(&event, series)| (event, series.clone())).collect()
    }

    /// An event by its name.
    pub fn get(&self, event: &[u8]) -> Option<(&'static str, Series)> {
        self.all().into_iter().find(|(name, _)| event == name.as_bytes())
    }

    /// Forgets those for which `is_meant`; gives how many there were.
    pub fn forget(&self, is_meant: impl Fn(&str) -> bool) -> usize {
        let mut events = self.0.lock();
        let before = events.len();
        events.retain(|event, _| !is_meant(event));
        before - events.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_keeps_its_longest_time() {
        let latency = Latency::default();
        for (time, took) in [(1, 5), (1, 9), (1, 7), (2, 3)] {
            latency.add("command", Sample { time, took });
        }
        let (_, series) = latency.get(b"command").expect("it was noted");
        assert_eq!((series.longest, series.sum, series.count), (9, 24, 4));
        assert_eq!(series.samples, [Sample { time: 1, took: 9 }, Sample { time: 2, took: 3 }]);
        assert_eq!(series.latest(), Sample { time: 2, took: 3 });
        assert_eq!((latency.forget(|_| false), latency.forget(|name| name == "command")), (0, 1));
        assert!(latency.all().is_empty());
    }

    #[test]
    fn the_log_has_a_limit() {
        let mut series = Series::default();
        (0..500).for_each(|time| series.add(Sample { time, took: 1000 - time }));
        assert_eq!((series.samples.len(), series.longest), (SAMPLES, 1000));
        assert_eq!(series.samples[0].time, 340);
    }
}
