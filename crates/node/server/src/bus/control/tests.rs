use super::*;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_cluster::Cluster;
use tessera_dataset::{EntryFormat, PreservedEntries};
use tessera_engine::{Operation, SlotMigration};
use tessera_log::ReplId;
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet, SlotState};
use tessera_store::Snapshot;

/// The control thread of a server in cluster mode, which nobody runs.
pub(super) fn control() -> Control {
    control_with(Config::default())
}

pub(super) fn control_with(config: Config) -> Control {
    control_from(config, None)
}

fn control_from(mut config: Config, nodes_conf: Option<&str>) -> Control {
    config.cluster.enabled = true;
    let cluster_config = crate::bus::cluster_config(&config);
    let core = Cluster::new(cluster_config, nodes_conf, time::now(), 1).expect("it is valid");
    let cluster = Arc::new(ClusterHandle::new(core));
    let server = Server::without_threads(config, Some(Arc::clone(&cluster)));
    let applier = Applier::new(Arc::clone(&server), cluster);
    Control {
        probes: Probes::default(),
        checked_by: None,
        server,
        thread: 0,
        links: HashMap::new(),
        strangers: Strangers::default(),
        inbox: Inbox::new(mpsc::channel(EVENTS).0),
        handshakes: Default::default(),
        next_accepted: 0,
        saving: Saving::new(None),
        settings: None,
        reported: (None, None),
        inheritance: None,
        applier: Some(Arc::new(applier)),
        ping: PingSchedule::new(Millis(0), 1000),
        second_at: Millis(0),
        empty_slots_at: Millis(0),
        planned: Default::default(),
        certificates_at: Millis(0),
        tick_at: None,
        seen: None,
        quit: Arc::default(),
    }
}

#[tokio::test]
async fn a_link_that_has_ended_is_forgotten() {
    let mut control = control();
    let cluster = control.server.cluster.clone().expect("it is a cluster's");
    let route = Route::to(([127, 0, 0, 1], 1).into(), &control.server.engine.config());
    let links = [LinkId::Outgoing(1), LinkId::Accepted(1)];
    for link in links {
        control.links.insert(link, link::open(link, route, control.inbox.clone(), None, None));
    }
    for link in links {
        control.pass_on(&cluster, [Event::LinkDown { link, reason: LinkDownReason::Eof }]);
        assert!(!control.links.contains_key(&link), "{link:?}");
    }
}

#[test]
fn keys_of_lost_slots_are_dropped_and_replicas_told_even_if_the_log_is_closed() {
    for log_closed in [false, true] {
        let control = control();
        let engine = &control.server.engine;
        {
            let _alone = engine.keyspace.enter_exclusive();
            engine.log.activate(ReplId::from_random([2; 20]));
        }
        let slot = control.server.put(b"key");
        let end = engine.log.offset();
        control.server.log_closed.store(log_closed, Release);
        let applier = control.applier.as_ref().expect("of a cluster");
        applier.take(0, Task::Effect(Effect::DropKeys(Box::new(SlotSet::from_iter([slot])))));
        applier.step(0, &mut None);
        assert_eq!(engine.keyspace.peek_len(slot), 0);
        assert!(engine.log.offset() > end, "closed: {log_closed}");
    }
}

#[test]
fn only_what_depends_on_a_long_deletion_waits_for_it() {
    let control = control();
    let (server, applier) = (&control.server, control.applier.as_ref().expect("of a cluster"));
    let (keyspace, cluster) = (&server.engine.keyspace, server.cluster.as_ref().expect("it has"));
    let slots: SlotSet =
        (0..20_000).map(|at| server.put(format!("{{{}}}{at}", at % 9).as_bytes())).collect();
    let lost = slots.iter().last().expect("there are nine");
    let other = Slot::all().find(|slot| !slots.contains(*slot)).expect("there are more");
    let serve = |slot| {
        let range = SlotRange { start: slot, end: slot };
        applier.take(0, Task::Effect(Effect::SetSlots(vec![(range, SlotState::Served)])));
    };
    let mut deletion = None;

    // When a deletion has begun, its keys are hidden, and other slots change at once.
    applier.take(0, Task::Effect(Effect::DropKeys(Box::new(slots))));
    applier.step(0, &mut deletion);
    applier.step(0, &mut deletion);
    serve(other);
    assert_eq!(cluster.applying.load(Acquire), 0);
    assert!(keyspace.peek_len(lost) > 0 && keyspace.is_hidden(lost));

    // One of its own slots is served again only when it is empty.
    serve(lost);
    assert_eq!(cluster.applying.load(Acquire), 1);
    applier.step(0, &mut deletion);
    assert!(keyspace.peek_len(lost) == 0 && !keyspace.is_hidden(lost) && deletion.is_none());
}

#[test]
fn the_reader_of_a_snapshot_that_begins_within_a_deletion_hears_of_all_keys() {
    let control = control();
    let (server, engine) = (&control.server, &control.server.engine);
    engine.log.activate(ReplId::from_random([2; 20]));
    let mut deletion = tessera_transfer::Deletion::new(&server.engine, 0);
    deletion.add(&SlotSet::from_iter([server.put(b"first"), server.put(b"second")]));
    deletion.step();

    let format = EntryFormat::of(&engine.config(), &engine.keyspace, Default::default(), Millis(0));
    let global = engine.keyspace.enter_exclusive();
    let snapshot = Snapshot::start(
        &engine.keyspace,
        &global,
        Arc::new(PreservedEntries::new(format, Arc::default())),
    );
    let (_, mut reader) = engine.log.start_full_sync();
    drop(global);
    deletion.finish();

    let heard = String::from_utf8_lossy(reader.peek().expect("the history is kept")).into_owned();
    assert!(snapshot.is_ok() && heard.contains("first") && heard.contains("second"), "{heard}");
}

#[test]
fn a_failed_import_is_deleted_only_when_the_log_is_open_again() {
    let control = control();
    let (server, applier) = (&control.server, control.applier.as_ref().expect("of a cluster"));
    let (slot, node) = (server.put(b"key"), NodeId::default());
    let slots = SlotSet::from_iter([slot]);
    let job = SlotMigration::new(node, Operation::Import, slots, (node, node), Millis(0));
    applier.carry_out(0, Task::Effect(Effect::PauseWrites { longest: 0 }));
    applier.take(0, Task::CleanUp(Arc::new(job)));
    applier.step(0, &mut None);
    assert_eq!(server.engine.keyspace.peek_len(slot), 1);

    applier.tick(time::monotonic());
    let last = server.cluster.as_ref().and_then(|cluster| cluster.take_work().pop_back());
    let Some(Work::CleanUp(job)) = last else { panic!("the deletion is forgotten") };
    applier.take(0, Task::CleanUp(job));
    applier.step(0, &mut None);
    assert_eq!(server.engine.keyspace.peek_len(slot), 0);
}

/// nodes.conf of such a thread, in a directory that is not there yet.
#[tokio::test]
async fn strangers_do_not_take_all_descriptors() {
    let mut control = control();
    let cluster = control.server.cluster.clone().expect("it is a cluster's");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let addr = listener.local_addr().expect("it is bound");
    let mut peers = Vec::new();
    for _ in 0..300 {
        let peer = tokio::net::TcpStream::connect(addr).await.expect("it listens");
        let (socket, from) = listener.accept().await.expect("it has connected");
        control.arrive(socket, from, addr);
        peers.push(peer);
    }
    // Then the newest are served.
    assert_eq!(control.links.len(), 100);
    assert!(control.links.contains_key(&LinkId::Accepted(299)));
    assert!(!control.links.contains_key(&LinkId::Accepted(199)));
    // And one that has ended makes room for another.
    let event = Event::LinkDown { link: LinkId::Accepted(250), reason: LinkDownReason::Eof };
    control.pass_on(&cluster, [event]);
    let peer = tokio::net::TcpStream::connect(addr).await.expect("it listens");
    let (socket, from) = listener.accept().await.expect("it has connected");
    control.arrive(socket, from, addr);
    assert!(control.links.contains_key(&LinkId::Accepted(200)));
    drop(peer);
}

#[test]
fn commands_wait_from_a_promotion_until_its_slots_are_set() {
    let mut control = control();
    let server = Arc::clone(&control.server);
    let cluster = server.cluster.as_ref().expect("it is a cluster's");
    let range = SlotRange { start: Slot::MIN, end: Slot::MAX };
    let effects = vec![Effect::Promote, Effect::SetSlots(vec![(range, SlotState::Served)])];
    control.carry_out_batch(cluster, effects);

    let applier = control.applier.as_ref().expect("of a cluster");
    for _ in 0..3 {
        assert!(server.engine.mode().intersects(Mode::CHANGING_ROLE));
        applier.step(0, &mut None);
    }
    assert!(!server.engine.mode().intersects(Mode::CHANGING_ROLE));
    assert_eq!(server.engine.keyspace.enter(0).lock(Slot::MAX).state(), SlotState::Served);
}

#[test]
fn an_empty_slot_is_released_as_soon_as_no_effect_is_pending() {
    let nodes_conf = format!(
        "{} :0@0 myself,master - 0 0 0 connected\n\
         vars currentEpoch 0 lastVoteEpoch 0 sparedSlots 7\n",
        "a".repeat(40)
    );
    let mut control = control_from(Config::default(), Some(&nodes_conf));
    let cluster = control.server.cluster.clone().expect("it is a cluster's");
    cluster.event(Event::Tick);
    assert!(cluster.is_busy());
    control.forget_empty_slots(Millis(0));
    assert!(cluster.retained_slots().contains(Slot::from_low_bits(7)));

    control.work();
    while cluster.applying.load(Acquire) > 0 {
        control.applier.as_ref().expect("of a cluster").step(0, &mut None);
    }
    control.forget_empty_slots(Millis(1));
    assert!(cluster.retained_slots().is_empty());
}
