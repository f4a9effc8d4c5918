use super::*;
use std::sync::atomic::Ordering::{Acquire, Release};
use tessera_cluster::Cluster;
use tessera_dataset::{EntryFormat, PreservedEntries};
use tessera_engine::{Operation, SlotMigration};
use tessera_log::ReplId;
use tessera_slot::{NodeId, Slot, SlotRange, SlotSet, SlotState};
use tessera_store::Snapshot;

/// The control thread of a server in cluster mode, which nobody runs.
fn control() -> Control {
    control_with(Config::default())
}

fn control_with(config: Config) -> Control {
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
        checked_by: server.engine.config(),
        server,
        thread: 0,
        links: HashMap::new(),
        strangers: Strangers::default(),
        inbox: Inbox::new(mpsc::channel(EVENTS).0),
        handshakes: Default::default(),
        next_accepted: 0,
        file: None,
        unsaved: None,
        save_failed: false,
        save_at: Millis(0),
        replacements: Limit::new(REPLACED_IN_A_ROW, REPLACED_EVERY),
        reported: (None, None),
        applier: Some(Arc::new(applier)),
        ping: PingSchedule::new(Millis(0), 1000),
        second_at: Millis(0),
        empty_slots_at: Millis(0),
        disk_failover: Default::default(),
        planned: Default::default(),
        suspected_primary: false,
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
        control.pass_on(&cluster, Event::LinkDown { link, reason: LinkDownReason::Eof });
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
    let mut deletion = crate::bus::deletion::Deletion::new(server, 0);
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
    applier.carry_out(0, Task::Effect(Effect::PauseWrites { until: Millis(1) }));
    applier.take(0, Task::CleanUp(Arc::new(job)));
    applier.step(0, &mut None);
    assert_eq!(server.engine.keyspace.peek_len(slot), 1);

    applier.tick(Millis(1));
    let last = server.cluster.as_ref().and_then(|cluster| cluster.take_work().pop_back());
    let Some(Work::CleanUp(job)) = last else { panic!("the deletion is forgotten") };
    applier.take(0, Task::CleanUp(job));
    applier.step(0, &mut None);
    assert_eq!(server.engine.keyspace.peek_len(slot), 0);
}

/// nodes.conf of such a thread, in a directory that is not there yet.
fn file_in_a_missing_dir(root: &std::path::Path) -> (NodesFile, std::path::PathBuf) {
    let dir = root.join("dir");
    std::fs::create_dir(&dir).expect("a directory");
    let (file, _) =
        NodesFile::open(&dir.join("nodes.conf"), &mut Vec::new()).expect("nobody has it");
    std::fs::remove_dir_all(&dir).expect("it is there");
    (file, dir)
}

fn conf(durable: bool) -> NodesConf {
    NodesConf {
        text: "vars currentEpoch 1 lastVoteEpoch 1\n".to_owned(),
        durable,
        way: SaveWay::Either,
    }
}

#[test]
fn what_could_not_be_written_at_leisure_is_written_later() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, dir) = file_in_a_missing_dir(temp.path());
    let mut control = control();
    control.file = Some(file);
    assert!(control.save(conf(false)));
    control.save_unsaved(true);
    assert!(control.save_failed);
    // When the disk takes it again, though nothing has changed since.
    std::fs::create_dir(&dir).expect("a directory");
    control.save_unsaved(true);
    assert!(!control.save_failed);
    let text = std::fs::read_to_string(dir.join("nodes.conf")).expect("it is written");
    assert_eq!(text, conf(false).text);
}

#[test]
fn an_urgent_promise_survives_a_crash_before_and_after_the_file_has_it() {
    let text = |epoch| format!("a :0 myself,master - 0 0 {epoch}\n");
    for (has_time, in_file) in [(false, 1), (true, 2)] {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("nodes.conf");
        let mut control = control();
        control.file = Some(NodesFile::open(&path, &mut Vec::new()).expect("nobody has it").0);
        assert!(control.save(NodesConf { text: text(1), ..conf(true) }));
        assert!(control.save(NodesConf { text: text(2), durable: true, way: SaveWay::Journal }));
        while has_time && control.unsaved.is_some() {
            control.save_unsaved(false);
        }
        drop(control);
        assert_eq!(std::fs::read_to_string(&path).expect("it is there"), text(in_file));
        assert_eq!(NodesFile::open(&path, &mut Vec::new()).expect("it is free").1, Some(text(2)));
    }
}

#[test]
fn in_a_burst_of_saves_the_journal_takes_what_a_restart_would_believe() {
    let text = |name, epoch| format!("{name} :0 myself,master -\nvars currentEpoch {epoch}\n");
    // The last two are those of CLUSTER RESET HARD.
    for (last, way, is_in_file) in [
        (text("a", 3), SaveWay::Either, false),
        (text("a", 3), SaveWay::File, true),
        (text("a", 0), SaveWay::Either, true),
        (text("b", 3), SaveWay::Either, true),
    ] {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("nodes.conf");
        let in_file = || std::fs::read_to_string(&path).expect("it is there");
        let mut control = control();
        control.file = Some(NodesFile::open(&path, &mut Vec::new()).expect("nobody has it").0);
        control.replacements = Limit::new(2, u64::MAX);
        for epoch in [1, 2] {
            assert!(control.save(NodesConf { text: text("a", epoch), ..conf(true) }));
            assert_eq!(in_file(), text("a", epoch));
        }

        assert!(control.save(NodesConf { text: last.clone(), durable: true, way }));
        drop(control);
        assert_eq!(in_file() == last, is_in_file, "{last} {way:?}");
        assert_eq!(NodesFile::open(&path, &mut Vec::new()).expect("it is free").1, Some(last));
    }
}

#[test]
fn merged_saves_take_the_strictest_way_of_the_durable_ones() {
    use SaveWay::{Either, File, Journal};
    for (saves, expected) in [
        ([(true, File), (true, Journal)], File),
        ([(true, Journal), (true, Either)], Either),
        ([(true, Journal), (false, Either)], Journal),
        ([(false, Either), (true, Journal)], Journal),
    ] {
        let work = saves.map(|(durable, way)| {
            let save = Some(NodesConf { way, ..conf(durable) });
            Work::Batch(Box::new(tessera_cluster::Batch { save, then: Vec::new() }))
        });
        let merged = last_save(&mut work.into());
        assert_eq!(merged, Some(NodesConf { way: expected, ..conf(true) }), "{saves:?}");
    }
}

#[test]
fn what_must_be_on_disk_first_waits_for_the_disk() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, dir) = file_in_a_missing_dir(temp.path());
    let mut control = control();
    control.file = Some(file);
    let thread = std::sync::OnceLock::new();
    std::thread::scope(|scope| {
        let save = scope.spawn(|| {
            thread.get_or_init(|| std::fs::canonicalize("/proc/thread-self").expect("it is Linux"));
            assert!(control.save(conf(true)));
        });
        // The thread sleeps only between two attempts, so the first one has failed by then.
        let stat = || std::fs::read_to_string(thread.get()?.join("stat")).ok();
        while !stat().is_some_and(|stat| stat.contains(") S ")) {
            assert!(!save.is_finished(), "there is no disk");
            std::thread::yield_now();
        }
        std::fs::create_dir(&dir).expect("a directory");
        save.join().expect("it ends");
    });
    assert!(dir.join("nodes.conf").exists());
}

#[test]
fn a_node_that_does_its_best_goes_on_without_its_file() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, dir) = file_in_a_missing_dir(temp.path());
    let mut config = Config::default();
    config.cluster.config_save_behavior = ClusterConfigSave::BestEffort;
    let mut control = control_with(config);
    control.file = Some(file);
    assert!(control.save(conf(true)));
    // It is written when the disk takes it again.
    std::fs::create_dir(&dir).expect("a directory");
    control.save_unsaved(true);
    assert!(dir.join("nodes.conf").exists());
}

#[test]
fn a_server_that_is_to_end_does_not_wait_for_the_disk() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, _) = file_in_a_missing_dir(temp.path());
    let mut control = control();
    control.file = Some(file);
    control.quit.set();
    assert!(!control.save(conf(true)), "what follows must not be done");
}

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
    control.pass_on(&cluster, event);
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
