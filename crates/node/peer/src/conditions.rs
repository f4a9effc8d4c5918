//! A coordinator's decisions for a client's command as a whole. The order of fields is the format.

use super::wire::ByteBuf;
use serde::{Deserialize, Serialize};
use tessera_slot::Millis;

/// Clocks that differ by no more than this many milliseconds count as equal.
const CLOCK_TOLERANCE: u64 = 100;

/// The conditions under which a request runs. They follow it on the link.
#[derive(Clone, Default, PartialEq, Debug, Serialize, Deserialize)]
pub struct Conditions {
    /// The time at which the command runs on all shards.
    pub time: Option<Time>,
    /// A full node refuses the request. It never refuses a step or an effect by its flags.
    pub needs_memory: bool,
    /// A participant is full, so scripts on copies follow the rules for a full server.
    ///
    /// With any other request: the coordinator has no room for a large reply, and takes
    /// `Detour::NeedsRoom` instead. Release 0.4.0 neither sets that nor heeds it.
    pub lacks_memory: bool,
    /// The numbers of subscribers on all nodes, by channel, for PUBLISH in scripts.
    pub subscribers: Vec<(ByteBuf, u64)>,
}

/// A reading of the coordinator's clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Time {
    /// Unix time in milliseconds.
    pub unix: u64,
    /// About how many milliseconds old the reading is when it arrives.
    pub age: u64,
}

impl Time {
    /// The time, if the participant's own clock agrees with it. That clock showed `granted` when
    /// the intent was granted. A coordinator with a wrong clock must not make keys expire.
    pub(super) fn confirmed(self, granted: Millis, now: Millis) -> Option<Millis> {
        let earliest = granted.0.min(now.0.saturating_sub(self.age));
        let plausible = earliest.saturating_sub(CLOCK_TOLERANCE)..=now.0 + CLOCK_TOLERANCE;
        plausible.contains(&self.unix).then_some(Millis(self.unix))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_time_that_the_own_clock_has_shown_is_used() {
        for (unix, age, granted, is_used) in [
            (9_990, 10, 10_000, true),
            (7_000, 3_000, 10_000, true),
            (7_000, 0, 6_990, true),
            (7_000, 10, 10_000, false),
            (10_200, 0, 10_000, false),
        ] {
            let time = Time { unix, age }.confirmed(Millis(granted), Millis(10_000));
            assert_eq!(time.is_some(), is_used, "{unix} {age} {granted}");
        }
    }
}
