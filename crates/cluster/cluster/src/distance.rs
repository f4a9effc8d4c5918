//! How far away another node is, judged by the round trips of pings.
//!
//! The replication link would not do, since load delays its acknowledgements.

/// A node is far away if a round trip takes longer than this, in milliseconds.
const NEAR_WITHIN: u64 = 10;
/// The number of slow pings among the last eight that makes it so. A busy node delays some replies,
/// and a reply to an earlier ping can make a later one look fast.
const SLOW_PINGS: u32 = 6;

/// One bit for each of the last eight pings, which is set if it was slow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Distance(u8);

impl Distance {
    pub(crate) fn note_round_trip(&mut self, millis: u64) {
        self.0 = self.0 << 1 | u8::from(millis > NEAR_WITHIN);
    }

    pub(crate) fn is_far(self) -> bool {
        self.0.count_ones() >= SLOW_PINGS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_pings_do_not_change_the_verdict() {
        for (round_trips, is_far) in [
            (&[40; 5][..], false),
            (&[10; 8], false),
            (&[11; 6], true),
            (&[40, 40, 2, 40, 40, 3, 40, 40], true),
            (&[40, 40, 40, 40, 40, 40, 1, 1, 1], false),
        ] {
            let mut distance = Distance::default();
            round_trips.iter().for_each(|millis| distance.note_round_trip(*millis));
            assert_eq!(distance.is_far(), is_far, "{round_trips:?}");
        }
    }
}
