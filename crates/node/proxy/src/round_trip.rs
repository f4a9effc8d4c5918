//! How long a link's node takes to respond, as far as distance and commits cause that.

use std::collections::VecDeque;
use tessera_slot::Millis;

/// The quickest response of about so many milliseconds counts. Slower ones have waited for others.
const PERIOD: u64 = 250;
/// In a period with so many responses, all may have waited for a processor. It raises no estimate.
const BUSY: u32 = 1000;
/// After a pause, a response that takes so many milliseconds replaces the estimate. A burst of
/// requests can cause a shorter delay.
const FAR: u64 = 8;

#[derive(Default, Debug)]
pub(crate) struct RoundTrip {
    /// When each request without a response was sent.
    sent: VecDeque<Millis>,
    /// The shortest times of the last period and of this one, and when this one began.
    shortest: [Option<u64>; 2],
    since: Millis,
    /// The number of responses in this period.
    responses: u32,
}

impl RoundTrip {
    pub(crate) fn note_request(&mut self, now: Millis) {
        self.sent.push_back(now);
    }

    pub(crate) fn note_response(&mut self, now: Millis) {
        let Some(time) = self.sent.pop_front().map(|sent| now.since(sent)) else { return };
        let elapsed = now.since(self.since);
        if elapsed >= PERIOD {
            let last = match self.responses {
                _ if elapsed >= 2 * PERIOD && time >= FAR => None,
                BUSY.. => Some(self.millis()),
                _ => self.shortest[1],
            };
            (self.shortest, self.since, self.responses) = ([last, None], now, 0);
        }
        self.shortest[1] = Some(self.shortest[1].map_or(time, |it| it.min(time)));
        self.responses = self.responses.saturating_add(1);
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

    #[test]
    fn a_busy_link_is_not_taken_for_a_distant_one() {
        for (in_flight, expected) in [(50, 0), (5, 2)] {
            let mut round_trip = RoundTrip::default();
            round_trip.note_request(Millis(0));
            round_trip.note_response(Millis(0));
            for sent in (1000..5000).step_by(2) {
                (0..in_flight).for_each(|_| round_trip.note_request(Millis(sent)));
                (0..in_flight).for_each(|_| round_trip.note_response(Millis(sent + 2)));
            }
            assert_eq!(round_trip.millis(), expected, "{in_flight} requests at a time");
        }
    }
}
