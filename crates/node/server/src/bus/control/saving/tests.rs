use super::super::tests::{control, control_with};
use super::*;
use tessera_config::Config;
use tessera_platform::os::Thread;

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
    control.saving = Saving::new(Some(file));
    assert!(control.save(conf(false)));
    control.save_at_leisure();
    control.saving.collect(Duration::MAX);
    assert!(control.saving.has_failed);
    // When the disk takes it again, though nothing has changed since.
    std::fs::create_dir(&dir).expect("a directory");
    control.save_at_end();
    assert!(!control.saving.has_failed);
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
        control.saving =
            Saving::new(Some(NodesFile::open(&path, &mut Vec::new()).expect("nobody has it").0));
        assert!(control.save(NodesConf { text: text(1), ..conf(true) }));
        assert!(control.save(NodesConf { text: text(2), durable: true, way: SaveWay::Journal }));
        while has_time && (control.saving.unsaved.is_some() || control.saving.under_way.is_some()) {
            control.save_at_leisure();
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
        control.saving =
            Saving::new(Some(NodesFile::open(&path, &mut Vec::new()).expect("nobody has it").0));
        control.saving.replacements = Limit::new(2, u64::MAX);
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
    control.saving = Saving::new(Some(file));
    let thread = std::sync::OnceLock::new();
    std::thread::scope(|scope| {
        let save = scope.spawn(|| {
            thread.get_or_init(Thread::current);
            assert!(control.save(conf(true)));
        });
        // The thread sleeps only between two attempts, so the first one has failed by then.
        while !thread.get().is_some_and(|thread| thread.is_sleeping()) {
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
    control.saving = Saving::new(Some(file));
    assert!(control.save(conf(true)));
    // It is written when the disk takes it again.
    std::fs::create_dir(&dir).expect("a directory");
    control.save_at_end();
    assert!(dir.join("nodes.conf").exists());
}

#[test]
fn a_server_that_is_to_end_does_not_wait_for_the_disk() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, _) = file_in_a_missing_dir(temp.path());
    let mut control = control();
    control.saving = Saving::new(Some(file));
    control.quit.set();
    assert!(!control.save(conf(true)), "what follows must not be done");
}

#[test]
fn a_promise_is_not_replaced_by_an_older_content_that_is_being_written() {
    let temp = tempfile::tempdir().expect("a directory");
    let path = temp.path().join("nodes.conf");
    let mut control = control();
    control.saving = Saving::new(Some(NodesFile::open(&path, &mut Vec::new()).expect("free").0));
    assert!(control.save(NodesConf { text: "older\n".to_owned(), ..conf(false) }));
    control.save_at_leisure();
    assert!(control.saving.under_way.is_some());
    assert!(control.save(conf(true)));
    control.save_at_end();
    assert_eq!(std::fs::read_to_string(&path).expect("it is there"), conf(true).text);
}
