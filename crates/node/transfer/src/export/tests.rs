//! An export whose connection and target are played by the test.

use super::*;
use tessera_engine::{EngineOptions, Operation, SILENT};
use tessera_log::ReplId;
use tessera_slot::{NodeId, SlotSet};

const WINDOW: usize = 16 << 10;
/// In the slot that moves, and in another one.
const MOVING: &str = "{06S}";
const STAYING: &str = "{6ZJ}";

struct Host {
    now: Millis,
    limits: ExportLimits,
}

impl ExportHost for Host {
    fn now(&self) -> Millis {
        self.now
    }

    fn unix(&self) -> Millis {
        self.now
    }

    fn routing(&self) -> Option<Arc<RoutingView>> {
        None
    }

    fn limits(&self) -> ExportLimits {
        self.limits
    }

    fn with_core<T>(&self, _: impl FnOnce(&mut Cluster, Now) -> T) -> Option<T> {
        None
    }

    fn note(&mut self, _: ExportNews) {}
}

struct Fixture {
    export: SlotExport,
    host: Host,
    /// The bytes that the connection has taken, and the ACKs that the target has answered.
    sent: String,
    answered: usize,
}

impl Fixture {
    /// The snapshot has begun.
    fn new(spill: Option<u64>) -> Fixture {
        let config = Config::default();
        let limits =
            ExportLimits { window: WINDOW, may_lack: 1000, ..ExportLimits::of(&config, spill) };
        let replication_id = ReplId::from_random([1; 20]);
        let now = Millis(100_000);
        let options = EngineOptions {
            handlers: tessera_commands::install(),
            config,
            threads: 1,
            seed: 0,
            replication_id,
            now,
        };
        let engine = Arc::new(Engine::new(options));
        engine.log.activate(replication_id);
        let slots = SlotSet::from_iter([Slot::MIN]);
        let nodes = (NodeId([1; 20]), NodeId([2; 20]));
        let job = SlotMigration::new(NodeId([3; 20]), Operation::Export, slots, nodes, now);
        let mut host = Host { now, limits };
        let mut export = SlotExport::new(&engine, &Arc::new(job), Outbox::default(), &mut host);
        export.begin_snapshot(engine.log.start_full_sync().1, &host);
        Fixture { export, host, sent: String::new(), answered: 0 }
    }

    /// Clients write about a kilobyte so many times.
    fn write(&mut self, key: &str, count: usize) {
        for _ in 0..count {
            self.export.engine.log.append_command(0, &["SET", key, &"x".repeat(1000)]);
            self.export.pump(&mut self.host);
        }
    }

    /// The connection takes all that there is.
    fn send(&mut self) {
        self.export.pump(&mut self.host);
        while self.export.has_work() {
            let outbox = self.export.outbox();
            self.sent.push_str(std::str::from_utf8(outbox.unsent()).unwrap());
            outbox.note_taken(outbox.unsent().len(), self.host.now);
            self.export.pump(&mut self.host);
        }
    }

    /// The target runs all that was sent.
    fn answer(&mut self) {
        while self.answered < self.sent.matches("ACK").count() {
            self.answered += 1;
            self.export.hear(TargetWord::Ack, &mut self.host);
        }
    }

    /// Time passes, and the voters answer.
    fn pass(&mut self, millis: u64) {
        self.host.now = self.host.now.plus(millis);
        self.export.tick(&mut self.host);
        let view =
            SourceView { majority_replied: Some(self.host.now), ..self.export.view(&self.host) };
        let mut orders = Vec::new();
        self.export.source.handle(SourceEvent::Tick, &view, &mut orders);
        assert_eq!(self.export.carry_out_all(orders, &mut self.host), []);
    }

    fn is_in_cutover(&self) -> bool {
        matches!(self.export.flow, Flow::Cutover(_))
    }
}

#[test]
fn writes_stay_in_a_log_that_spills_and_follow_the_snapshot() {
    for (spill, memory) in [(Some(1 << 30), 0..3 * WINDOW), (None, 500_000..2_000_000)] {
        let mut fixture = Fixture::new(spill);
        fixture.write(MOVING, 500);
        fixture.write(STAYING, 500);
        fixture.send();
        let bytes = fixture.export.writes.as_ref().unwrap().bytes_in_memory();
        assert!(memory.contains(&bytes), "{bytes}");
        assert!(!fixture.sent.contains("SET") && !fixture.export.holds(Slot::MIN));

        fixture.export.end_snapshot(&mut fixture.host);
        fixture.send();
        let (_, writes) = fixture.sent.split_once("SNAPSHOT-EOF").unwrap();
        assert_eq!((writes.matches(MOVING).count(), writes.matches(STAYING).count()), (500, 0));
    }
}

#[test]
fn writers_wait_near_the_limit_of_the_log_until_the_target_stalls() {
    let mut fixture = Fixture::new(Some(100_000));
    fixture.write(MOVING, 70);
    assert!(!fixture.export.holds(Slot::MIN));
    fixture.write(MOVING, 20);
    assert!(fixture.export.holds(Slot::MIN));
    fixture.pass(fixture.host.limits.longest_hold + 1);
    fixture.write(MOVING, 1);
    assert!(!fixture.export.holds(Slot::MIN) && fixture.export.end().is_none());
}

#[test]
fn the_cutover_waits_for_what_the_sockets_still_hold() {
    let mut fixture = Fixture::new(Some(1 << 30));
    fixture.export.end_snapshot(&mut fixture.host);
    fixture.export.hear(TargetWord::RequestPause, &mut fixture.host);
    fixture.write(MOVING, 10);
    fixture.send();
    fixture.pass(2000);
    assert!(!fixture.is_in_cutover());

    fixture.send();
    fixture.answer();
    fixture.pass(1);
    assert!(fixture.is_in_cutover() && fixture.export.holds(Slot::MIN));
    fixture.send();
    assert!(fixture.sent.ends_with("PAUSED\r\n"));

    // A key that expires now is the target's to delete.
    fixture.write(MOVING, 1);
    fixture.send();
    assert_eq!(fixture.sent.matches(MOVING).count(), 10);
    fixture.export.fail("why", &mut fixture.host);
    assert!(!fixture.export.holds(Slot::MIN));
}

#[test]
fn a_target_that_takes_data_is_not_silent() {
    let mut fixture = Fixture::new(None);
    let silence = fixture.host.limits.silence;
    fixture.export.push_snapshot(&[b'x'; 100], &mut fixture.host);
    for _ in 0..5 {
        fixture.export.outbox().note_full(fixture.host.now);
        fixture.pass(silence);
        fixture.export.outbox().note_taken(1, fixture.host.now);
    }
    assert_eq!(fixture.export.end(), None);
    fixture.pass(silence + 1);
    assert_eq!(fixture.export.end(), Some(&SourceEnd::Failed(SILENT.to_owned())));
}

#[test]
fn a_log_that_is_lost_ends_an_export_whose_window_is_full() {
    let mut fixture = Fixture::new(Some(1 << 30));
    fixture.write(MOVING, 100);
    fixture.export.engine.log.deactivate();
    fixture.export.pump(&mut fixture.host);
    let (phase, why) = fixture.export.end().unwrap().phase();
    assert!(phase == Phase::Failed && why.ends_with("history was replaced"), "{why}");
}
