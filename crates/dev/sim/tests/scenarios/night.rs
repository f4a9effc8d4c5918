//! Which seeds a test runs: few by default, many in the night form.

/// The quick tier runs this many seeds of a long simulation, and the full tier runs the rest.
pub(crate) const FEW: u64 = 4;

/// Whether these seeds are too few to expect every kind of event among them.
pub(crate) fn are_few(seeds: &[u64]) -> bool {
    seeds.len() as u64 <= FEW
}

/// The number in an environment variable.
pub(crate) fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} is not a number: {text}")))
}

/// `TESSERA_SIM_SEED` alone, or `TESSERA_SIM_SEEDS` seeds, or so many. They begin at
/// `TESSERA_SIM_FIRST`, or at 0.
pub(crate) fn seeds(default: u64) -> Vec<u64> {
    match number("TESSERA_SIM_SEED") {
        Some(seed) => vec![seed],
        None => {
            let first = number("TESSERA_SIM_FIRST").unwrap_or(0);
            (first..first + number("TESSERA_SIM_SEEDS").unwrap_or(default)).collect()
        }
    }
}

/// Makes two tests of a function that takes a seed. The quick tier runs the first quarter of the
/// seeds, but at least three, and the full tier runs the rest.
macro_rules! test_seeds {
    ($scenario:ident, $count:expr) => {
        mod $scenario {
            #[test]
            fn first_seeds() {
                $crate::night::split($count).0.into_iter().for_each(super::$scenario);
            }

            #[test]
            #[ignore = "full tier: long"]
            fn more_seeds() {
                $crate::night::split($count).1.for_each(super::$scenario);
            }
        }
    };
}
pub(crate) use test_seeds;

/// The seeds of the quick tier, which the environment can change, and those of the full tier.
pub(crate) fn split(count: u64) -> (Vec<u64>, std::ops::Range<u64>) {
    let quick = (count / 4).max(3);
    (seeds(quick), quick..count)
}

/// Whether the nodes of a run know slot versions. A third of the runs move slots by config epoch,
/// as mixed clusters do.
pub(crate) fn has_slot_versions(seed: u64) -> bool {
    seed % 3 != 1
}
