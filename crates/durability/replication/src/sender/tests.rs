//! A sender with a real log and spiller, and a socket that takes what the test allows.

use super::*;
use crate::{PayloadQueue, SyncPermission};
use tessera_log::{LogLost, MemoryDisk, Spill, SpillLimits, Spiller};
use tessera_slot::TransferState;

const MIB: usize = 1 << 20;

struct Primary {
    log: Log,
    spill: Arc<Spill>,
    spiller: Spiller,
    limits: SpillLimits,
    sender: Sender<PayloadQueue>,
    now: Millis,
}

impl Primary {
    fn new() -> Primary {
        let id = ReplId::from_random([1; 20]);
        let log = Log::new(id, 1024);
        log.activate(id);
        let spill = Arc::new(Spill::new(log.clone()));
        Primary {
            spiller: Spiller::new(Arc::clone(&spill), Box::new(MemoryDisk::default())),
            limits: SpillLimits {
                target: 100 << 20,
                most: 100 << 20,
                window: 1024,
                block: 16 << 10,
                is_memory_short: false,
            },
            sender: Sender::new(ReplicaSession::new(Millis(0), 60_000), log.clone()),
            now: Millis(0),
            log,
            spill,
        }
    }

    fn handle(&mut self, event: SessionEvent<'_>) -> Vec<SenderEffect> {
        let mut effects = Vec::new();
        self.sender.handle(self.now, event, &mut effects);
        effects
    }

    /// Asks for a full resync, whose payload is complete at once.
    fn full_resync(&mut self, payload: &[u8]) {
        let effects = self.handle(SessionEvent::Psync(&[b"?", b"-1"], SyncPermission::Granted));
        let [SenderEffect::StartSnapshot { contents, .. }] = effects[..] else {
            panic!("{effects:?}");
        };
        let queue = self.spill.queue(100 << 20, || ());
        let source = Arc::new(PayloadQueue::new(queue, contents.has_stream));
        source.begin(&self.log);
        assert_eq!(source.push(payload), Some(payload.len()));
        source.finish(true);
        self.sender.await_payload(source);
        assert_eq!(self.second(0, 0).0, []);
    }

    /// A second in which so many bytes are written, and the socket takes so many.
    fn second(&mut self, written: usize, mut room: usize) -> (Vec<SenderEffect>, Vec<u8>) {
        self.now = self.now.plus(1000);
        self.log.append_raw(0, &vec![b'w'; written]);
        while self.spiller.write(Some(&self.limits)).expect("there is room") {}
        let (mut effects, mut received) = (Vec::new(), Vec::new());
        self.sender.tick(self.now, || [b'm'; 40], &mut effects);
        loop {
            let socket = |bytes: &[u8]| {
                let count = bytes.len().min(room);
                room -= count;
                received.extend_from_slice(&bytes[..count]);
                Ok::<_, Infallible>((count > 0).then_some(count))
            };
            self.sender.send(self.now, socket, usize::MAX).expect("the connection stays");
            if !self.spiller.read_ahead() {
                return (effects, received);
            }
        }
    }
}

#[test]
fn no_log_is_kept_for_a_client_that_wants_only_the_snapshot() {
    let mut primary = Primary::new();
    primary.handle(SessionEvent::Replconf(&[b"rdb-only", b"1"]));
    primary.full_resync(b"snapshot");
    primary.second(5 * MIB, 0);
    assert_eq!((primary.log.reader_count(), primary.spill.disk_bytes()), (0, 0));
    let (kind, report) = primary.sender.measure(primary.now, None).expect("it is running");
    assert_eq!((kind, report.lag), (TransferKind::Backup, 0));
    let (_, received) = primary.second(0, MIB);
    assert!(received.ends_with(&[&b"snapshot"[..], &[b'm'; 40]].concat()));
}

#[test]
fn the_writes_during_a_slow_resync_wait_on_disk_and_arrive_after_it() {
    let mut primary = Primary::new();
    primary.full_resync(&vec![b's'; 20 * MIB]);
    let mut reports = Vec::new();
    for _ in 0..6 {
        primary.second(2 * MIB, MIB);
        reports.extend(primary.sender.measure(primary.now, None));
    }
    let (kind, report) = reports[5];
    assert_eq!((kind, report.state), (TransferKind::FullResync, TransferState::Slow));
    assert_eq!((report.rate, report.write_rate), (MIB as u64, 2 * MIB as u64));
    assert_eq!(primary.sender.pending(), 0);
    assert!(primary.log.bytes() < MIB as u64 && primary.spill.disk_bytes() > 11 * MIB as u64);

    primary.second(0, 20 * MIB);
    let effects = primary.handle(SessionEvent::Replconf(&[b"ack", b"0"]));
    assert_eq!(effects, [SenderEffect::Streaming]);
    let status = primary.sender.status(primary.now).expect("it is a replica");
    assert_eq!(status.resumes_at, Some(Offset(0)));
    assert!(primary.second(0, 20 * MIB).1 == vec![b'w'; 12 * MIB]);
    assert_eq!(primary.sender.measure(primary.now, None), None);
    assert_eq!(primary.spill.disk_bytes(), 0);
}

#[test]
fn a_resync_ends_as_soon_as_its_log_is_given_up() {
    let mut primary = Primary::new();
    primary.full_resync(b"snapshot");
    primary.limits.most = MIB as u64;
    let (effects, _) = primary.second(2 * MIB, 0);
    assert_eq!(effects, [SenderEffect::Close(SendError::Log(LogLost::NoSpace))]);
}

#[test]
fn a_resync_ends_as_soon_as_its_payload_is_given_up() {
    let mut primary = Primary::new();
    primary.full_resync(&vec![b's'; 60 * MIB]);
    primary.limits.most = MIB as u64;
    let (effects, _) = primary.second(0, 0);
    assert_eq!(effects, [SenderEffect::Close(SendError::Snapshot)]);
}

#[test]
fn a_replica_does_not_resume_a_part_that_it_cannot_apply() {
    for (resumable_from, resumes) in [(10, true), (11, false)] {
        let mut primary = Primary::new();
        primary.second(100, 0);
        primary.sender.resumable_from = Offset(resumable_from);
        let id = primary.log.identity().id;
        let effects =
            primary.handle(SessionEvent::Psync(&[id.as_bytes(), b"11"], SyncPermission::Granted));
        assert_eq!(effects[0] == SenderEffect::Resumed(Offset(10), 90), resumes, "{effects:?}");
    }
}
