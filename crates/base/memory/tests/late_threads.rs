//! A program of its own, since it uses up the counters that threads can own.

use tessera_memory::{Account, count, data_taken_by_thread, taken_by_thread};

#[test]
fn a_thread_that_shares_its_counters_sees_only_its_own_bytes() {
    for _ in 0..200 {
        let taken = std::thread::spawn(|| {
            count(Account::Working, 10);
            count(Account::Data, 3);
            (taken_by_thread(), data_taken_by_thread())
        });
        assert_eq!(taken.join().expect("it ends"), (13, 3));
    }
}
