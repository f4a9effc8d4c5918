//! Slow readers whose bytes spill: they get exactly the log, or a clear end.

use proptest::prelude::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tessera_log::{Log, LogLost, MemoryDisk, Reader, ReplId, Spill, SpillLimits, Spiller};
use tessera_slot::Offset;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
/// The bytes of the commands that come before a shared chunk.
const COMMANDS: &[u8] = b"*$01246\r\nSELECTPING";

/// The byte at an offset. No shift of the log gives the same bytes. Commands are ASCII, and these
/// are not.
fn byte_at(offset: u64) -> u8 {
    (offset.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 56) as u8 | 0x80
}

fn bytes(from: u64, count: u64) -> Vec<u8> {
    (from..from + count).map(byte_at).collect()
}

struct Node {
    log: Log,
    spill: Arc<Spill>,
    spiller: Spiller,
    disk: MemoryDisk,
    limits: SpillLimits,
}

impl Node {
    fn new() -> Node {
        let id = ReplId::from_random([1; 20]);
        let log = Log::new(id, 10 * KIB);
        log.activate(id);
        let spill = Arc::new(Spill::new(log.clone()));
        let disk = MemoryDisk::default();
        let limits = SpillLimits {
            target: 64 * MIB,
            most: 64 * MIB,
            window: 20 * KIB,
            block: 7000,
            is_memory_short: false,
        };
        let spiller = Spiller::new(Arc::clone(&spill), Box::new(disk.clone()));
        Node { log, spill, spiller, disk, limits }
    }

    fn reader(&self) -> Reader {
        self.log.start_transfer().1
    }

    fn append(&self, count: u64) {
        self.log.append_raw(0, &bytes(self.log.offset().0, count));
    }

    /// Appends a chunk of its own, as a large value is.
    fn append_shared(&self, count: u64) {
        self.log.append_command(0, &["PING"]);
        let bytes = bytes(self.log.offset().0, count);
        self.log.append(|to| to.encoded(0, bytes));
    }

    fn settle(&mut self) {
        while self.spiller.read_ahead() | self.spiller.write(Some(&self.limits)).unwrap() {}
    }

    /// Reads to the end, and checks each byte.
    fn read_all(&mut self, reader: &mut Reader) -> Result<(), LogLost> {
        while reader.lag() > 0 {
            if read(reader, usize::MAX)? == 0 {
                assert!(self.spiller.read_ahead(), "a reader that waits gets its bytes");
            }
        }
        Ok(())
    }
}

fn read(reader: &mut Reader, most: usize) -> Result<usize, LogLost> {
    let at = reader.offset().0;
    let found = reader.peek()?;
    let found = &found[..found.len().min(most)];
    let is_right = |(offset, byte): (u64, &u8)| *byte == byte_at(offset) || COMMANDS.contains(byte);
    assert!((at..).zip(found).all(is_right), "wrong bytes at {at}");
    let count = found.len();
    reader.advance(count);
    Ok(count)
}

#[test]
fn nothing_is_written_while_readers_keep_up() {
    let mut node = Node::new();
    let mut reader = node.reader();
    for _ in 0..100 {
        node.append(30 * KIB);
        node.settle();
        node.read_all(&mut reader).unwrap();
    }
    assert_eq!(node.spill.written_bytes(), 0);
}

#[test]
fn a_slow_reader_takes_disk_space_instead_of_memory_and_returns_it() {
    let mut node = Node::new();
    let mut reader = node.reader();
    for _ in 0..100 {
        node.append(100 * KIB);
        node.settle();
        assert!(node.log.bytes() < 300 * KIB);
    }
    assert!(node.spill.disk_bytes() > 9 * MIB);
    assert_eq!(reader.buffered_lag(), 0);
    node.read_all(&mut reader).unwrap();
    node.settle();
    assert_eq!(node.spill.disk_bytes(), 0);
}

#[test]
fn the_append_only_file_s_reader_never_spills() {
    let mut node = Node::new();
    let (_, mut of_file) = node.log.start_full_sync();
    node.append(MIB);
    node.settle();
    assert_eq!((node.spill.written_bytes(), of_file.buffered_lag()), (0, MIB));
    assert!(read(&mut of_file, usize::MAX).unwrap() > 0);
}

#[test]
fn without_room_absent_replicas_go_first_and_then_the_slowest_reader() {
    let mut node = Node::new();
    node.log.retain(Some(Offset(0)));
    node.append(MIB);
    let mut slowest = node.reader();
    node.append(MIB);
    let mut slow = node.reader();
    node.append(MIB);
    node.limits.target = 4 * MIB;
    node.settle();
    assert_eq!(node.log.first_offset(), Offset(0));

    node.limits.most = 2500 * KIB;
    node.settle();
    assert!(node.log.first_offset() > Offset(0) && slowest.check().is_ok());

    node.limits.most = 1500 * KIB;
    node.settle();
    assert_eq!(node.read_all(&mut slowest), Err(LogLost::NoSpace));
    assert_eq!((node.read_all(&mut slow), node.spill.aborted()), (Ok(()), 1));
}

#[test]
fn with_a_full_disk_a_reader_stays_until_memory_is_short() {
    let mut node = Node::new();
    let reader = node.reader();
    node.append(MIB);
    node.disk.set_full(true);
    assert!(node.spiller.write(Some(&node.limits)).is_err());
    node.limits.target = 0;
    node.settle();
    assert_eq!((reader.check(), node.spill.disk_bytes()), (Ok(()), 0));

    node.limits.is_memory_short = true;
    node.settle();
    assert_eq!(reader.check(), Err(LogLost::NoSpace));
    assert!(node.log.bytes() < 200 * KIB);
}

#[test]
fn a_damaged_block_is_never_sent() {
    let mut node = Node::new();
    let mut reader = node.reader();
    node.append(MIB);
    node.settle();
    node.disk.damage_next_read();
    assert_eq!(node.read_all(&mut reader), Err(LogLost::Unreadable));
}

#[test]
fn a_queue_is_bounded_unless_it_spills() {
    let mut node = Node::new();
    let queue = node.spill.queue(100 * KIB, || ());
    let all = bytes(0, 2 * MIB);
    let mut pushed = queue.push(&all).unwrap();
    assert_eq!((pushed as u64, queue.push(&all)), (100 * KIB, Ok(0)));
    while pushed < all.len() {
        node.settle();
        pushed += queue.push(&all[pushed..]).unwrap();
        assert!(node.spill.queue_memory() < 300 * KIB);
    }
    let mut popped = Vec::new();
    while queue.waiting() > 0 {
        node.spiller.read_ahead();
        popped.extend(queue.pop().unwrap());
    }
    assert!(popped == all);
    queue.close();
    node.settle();
    assert_eq!(node.spill.disk_bytes(), 0);
}

#[test]
fn readers_come_and_go_while_the_spiller_works_on_another_thread() {
    let Node { log, spill, mut spiller, limits, .. } = Node::new();
    let is_over = AtomicBool::new(false);
    let id = log.identity().id;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Relaxed) {
                if !(spiller.read_ahead() | spiller.write(Some(&limits)).unwrap()) {
                    std::thread::yield_now();
                }
            }
        });
        let reading = scope.spawn(|| {
            for round in 0..200 {
                let mut readers = vec![log.start_transfer().1];
                for _ in 0..round % 7 + 1 {
                    log.append_raw(0, &bytes(log.offset().0, 30 * KIB));
                    readers.extend(log.open_reader(&id, log.first_offset()));
                    std::thread::yield_now();
                }
                for mut reader in readers {
                    while reader.lag() > 0 {
                        if read(&mut reader, 20_000).unwrap() == 0 {
                            std::thread::yield_now();
                        }
                    }
                }
            }
        });
        let outcome = reading.join();
        is_over.store(true, Relaxed);
        outcome.unwrap();
    });
    assert_eq!(spill.aborted(), 0);
}

#[derive(Clone, Debug)]
enum Step {
    Append(u64),
    AppendShared(u64),
    /// A reader at this percentage of the log that is kept.
    Open(u64),
    Read(usize, usize),
    Close(usize),
    Retain(Option<u64>),
    Write(u8),
    ReadAhead,
    Backlog(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (1..60_000u64).prop_map(Step::Append),
        1 => (1..200_000u64).prop_map(Step::AppendShared),
        2 => (0..=100u64).prop_map(Step::Open),
        6 => (0..4usize, 1..100_000usize).prop_map(|(reader, most)| Step::Read(reader, most)),
        1 => (0..4usize).prop_map(Step::Close),
        1 => proptest::option::of(0..=100u64).prop_map(Step::Retain),
        4 => (1..20u8).prop_map(Step::Write),
        4 => Just(Step::ReadAhead),
        1 => (0..100_000u64).prop_map(Step::Backlog),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn every_reader_gets_exactly_the_log(steps in proptest::collection::vec(step(), 1..80)) {
        let mut node = Node::new();
        let mut readers = Vec::new();
        for step in steps {
            node.log.trim();
            let (first, end) = (node.log.first_offset().0, node.log.offset().0);
            let place = |percent: u64| Offset(first + (end - first) * percent / 100);
            match step {
                Step::Append(count) => node.append(count),
                Step::AppendShared(count) => node.append_shared(count),
                Step::Open(percent) => {
                    let id = node.log.identity().id;
                    readers.push(node.log.open_reader(&id, place(percent)).unwrap());
                }
                Step::Read(at, most) if at < readers.len() => {
                    read(&mut readers[at], most).unwrap();
                }
                Step::Close(at) if at < readers.len() => drop(readers.remove(at)),
                Step::Read(..) | Step::Close(_) => {}
                Step::Retain(percent) => node.log.retain(percent.map(place)),
                Step::Write(blocks) => {
                    (0..blocks).for_each(|_| _ = node.spiller.write(Some(&node.limits)).unwrap());
                }
                Step::ReadAhead => _ = node.spiller.read_ahead(),
                Step::Backlog(bytes) => node.log.set_backlog_limit(bytes),
            }
        }
        for mut reader in readers {
            node.read_all(&mut reader).unwrap();
        }
    }
}
