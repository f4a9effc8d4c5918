//! The background tells how many bytes it has freed, so that other threads can take them back.

use std::time::{Duration, Instant};
use tessera_store::{CountingAlloc, Keyspace, KeyspaceOptions, Placement};

#[global_allocator]
static ALLOCATOR: CountingAlloc = CountingAlloc;

#[test]
fn bytes_count_as_freed_only_if_the_background_has_freed_them() {
    const BYTES: i64 = 1 << 20;
    let placement = Placement::Local;
    let keyspace = Keyspace::new(KeyspaceOptions { databases: 1, placement, seed: 7, threads: 1 });
    let discards = keyspace.discards();
    let discard = || discards.buffers(vec![vec![1; BYTES as usize]]);
    discard();
    assert_eq!(discards.freed_bytes(), 0);
    let freed = std::thread::scope(|scope| {
        scope.spawn(|| discards.work(|| ()));
        let deadline = Instant::now() + Duration::from_secs(30);
        // Buffers are freed at once until the worker has started.
        while discards.freed_bytes() < BYTES && Instant::now() < deadline {
            discard();
            std::thread::sleep(Duration::from_millis(1));
        }
        discards.close();
        discards.freed_bytes()
    });
    assert!(freed >= BYTES, "{freed}");
}
