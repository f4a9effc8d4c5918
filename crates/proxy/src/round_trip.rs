//! How long a link's node takes to respond, as far as distance and commits cause that.

use std::collections::VecDeque;
use tessera_slot::Millis;

/// The quickest response of about so many milliseconds counts. Slower ones have waited for others.
const PERIOD: u64 = 250;

#[derive(Default, Debug)]
pub(crate) struct RoundTrip {
    /// When each request without a response was sent.
    sent: VecDeque<Millis>,
    /// The shortest times of the last period and of this one, and when this one began.
    shortest: [Option<u64>; 2],
    since: Millis,
}

impl RoundTrip {
    pub(crate) fn note_request(&mut self, now: Millis) {
        self.sent.push_back(now);
    }

    pub(crate) fn note_response(&mut self, now: Millis) {
        let Some(time) = self.sent.pop_front().map(|sent| now.since(sent)) else { return };
        let [_, current] = self.shortest;
        match now.since(self.since) {
            0..PERIOD => self.shortest[1] = Some(current.map_or(time, |it| it.min(time))),
            elapsed => {
                self.shortest = [current.filter(|_| elapsed < 2 * PERIOD), Some(time)];
                self.since = now;
            }
        }
    }

    /// The round trip in whole milliseconds; 0: it is shorter, or not known.
    pub(crate) fn millis(&self) -> u64 {
        self.shortest.into_iter().flatten().min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_slow_response_does_not_count_but_a_lasting_delay_does() {
        let mut round_trip = RoundTrip::default();
        for (sent, time, expected) in [(1000, 0, 0), (1010, 40, 0), (1300, 5, 0), (1600, 6, 5)] {
            round_trip.note_request(Millis(sent));
            round_trip.note_response(Millis(sent + time));
            assert_eq!(round_trip.millis(), expected, "at {sent}");
        }
    }
}
