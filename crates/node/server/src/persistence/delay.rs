//! Delays for each key that is saved or loaded (`rdb-key-save-delay`, `key-load-delay`), with which
//! tests see what happens meanwhile.

use std::time::{Duration, Instant};

/// How long a delay goes on before it is looked whether it is still wanted.
const STEP: Duration = Duration::from_millis(10);

/// Waits as long as is wanted for so many keys, however that is changed meanwhile. `micros`: the
/// directive's present value. False: `goes_on` has said that there is nothing to wait for any more.
pub(crate) fn delay(
    keys: u64,
    micros: impl Fn() -> i32,
    mut goes_on: impl FnMut() -> bool,
) -> bool {
    if keys == 0 || wanted(keys, micros()).is_zero() {
        return true;
    }
    let started = Instant::now();
    while goes_on() {
        let left = wanted(keys, micros()).saturating_sub(started.elapsed());
        if left.is_zero() {
            return true;
        }
        std::thread::sleep(left.min(STEP));
    }
    false
}

fn wanted(keys: u64, micros: i32) -> Duration {
    let micros = match u64::try_from(micros) {
        Ok(each) => keys.saturating_mul(each),
        // A negative one waits for a microsecond at one key of so many.
        Err(_) => keys / u64::from(micros.unsigned_abs()),
    };
    Duration::from_micros(micros)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[test]
    fn a_delay_is_as_long_as_is_wanted_by_the_end_of_it() {
        assert_eq!(wanted(7, 0), Duration::ZERO);
        assert_eq!(wanted(7, 1000), Duration::from_millis(7));
        assert_eq!(wanted(500, -100), Duration::from_micros(5));
        assert!(delay(0, || i32::MAX, || panic!("there is nothing to wait for")));
        // An hour, until it is changed.
        let looks = Cell::new(0);
        let micros = || if looks.get() < 3 { i32::MAX } else { 0 };
        assert!(delay(2, micros, || looks.replace(looks.get() + 1) < 100));
        assert!(!delay(2, || i32::MAX, || false));
    }
}
