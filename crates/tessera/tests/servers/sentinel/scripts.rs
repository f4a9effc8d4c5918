//! A Sentinel's notification and client reconfiguration scripts, as real processes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::{await_discovery, field, start};
use crate::common::eventually;
use tessera_testkit::Server;

/// Writes a script, and returns the directive for it. The script appends its arguments to the file
/// `kind` in the Sentinel's directory, and then runs `rest`.
fn script(root: &Path, kind: &str, rest: &str) -> String {
    let path = root.join(format!("{kind}.sh"));
    fs::write(&path, format!("#!/bin/sh\nIFS='|'\necho \"$*\" >> {kind}\n{rest}\n")).unwrap();
    fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
    format!("sentinel {kind}-script shard \"{}\"\n", path.display())
}

/// Waits until no script is pending, and returns the arguments of each call so far.
#[track_caller]
fn calls(sentinel: &Server, kind: &str) -> Vec<String> {
    eventually("all scripts have finished", || {
        let pending = sentinel.say("SENTINEL PENDING-SCRIPTS").array().len();
        if pending == 0 { Ok(()) } else { Err(format!("{pending} are pending")) }
    });
    let text = fs::read_to_string(sentinel.dir.join(kind)).unwrap();
    text.lines().map(str::to_owned).collect()
}

/// Starts a Sentinel whose notification script is called for a single event, `+monitor`. The script
/// runs `rest` only after the retry delay has been shortened.
fn notify_once(root: &Path, primary: &Server, rest: &str) -> Server {
    let wait = "until [ -e go ]; do kill -0 $PPID || exit 2; sleep 0.05; done";
    let mut lines = format!("sentinel monitor shard 127.0.0.1 {} 2\n", primary.port);
    lines += &script(root, "notification", &format!("{wait}\n{rest}"));
    let sentinel = start(root, &lines);
    sentinel.run_all(&["SENTINEL DEBUG script-retry-delay 1"]);
    fs::write(sentinel.dir.join("go"), "").unwrap();
    sentinel
}

#[test]
fn a_failover_calls_the_scripts_of_the_leader_and_of_an_observer() {
    // Given two Sentinels. The observer votes, but can never reach its own quorum.
    let temp = tempfile::tempdir().unwrap();
    let [mut primary, replica] = [(); 2].map(|()| Server::tessera(temp.path(), &[]));
    replica.follow(&primary);
    let old = primary.port;
    let new = replica.port;
    let scripts = ["notification", "client-reconfig"].map(|kind| script(temp.path(), kind, ""));
    let [leader, observer] = [2, 3].map(|quorum| {
        let monitor = format!("sentinel monitor shard 127.0.0.1 {old} {quorum}\n");
        start(temp.path(), &(monitor + &scripts.concat()))
    });
    for sentinel in [&leader, &observer] {
        await_discovery(&mut sentinel.wire(), 1);
    }

    primary.kill();

    for (sentinel, role) in [(&leader, "leader"), (&observer, "observer")] {
        sentinel.await_log("+switch-master");
        let reconfiguration = format!("shard|{role}|start|127.0.0.1|{old}|127.0.0.1|{new}");
        assert_eq!(calls(sentinel, "client-reconfig"), [reconfiguration]);
        let events = calls(sentinel, "notification");
        for event in [
            format!("+sdown|master shard 127.0.0.1 {old}"),
            format!("+switch-master|shard 127.0.0.1 {old} 127.0.0.1 {new}"),
        ] {
            assert!(events.contains(&event), "the {role} lacks {event}: {events:#?}");
        }
        let elected = format!("+elected-leader|master shard 127.0.0.1 {old}");
        assert_eq!(events.contains(&elected), role == "leader", "{events:#?}");
        // Only warnings reach the script.
        assert!(sentinel.log_text().contains("+slave "));
        assert!(!events.iter().any(|event| event.starts_with("+slave|")), "{events:#?}");
    }
}

#[test]
fn the_exit_status_decides_whether_a_script_is_retried() {
    for (rest, runs, error) in [
        ("exit 0", 1, None),
        ("[ $(wc -l < notification) -eq 3 ]", 3, None),
        ("exit 1", 10, Some("notification.sh 0 1")),
        ("exit 2", 1, Some("notification.sh 0 2")),
    ] {
        let (temp, primary) = tessera_testkit::start(&[]);
        let sentinel = notify_once(temp.path(), &primary, rest);
        let event = format!("+monitor|master shard 127.0.0.1 {} quorum 2", primary.port);
        assert_eq!(calls(&sentinel, "notification"), vec![event; runs], "{rest}");
        match error {
            Some(error) => sentinel.await_log(error),
            None => assert!(!sentinel.log_text().contains("-script-error"), "{rest}"),
        }
    }
}

#[test]
fn a_script_that_hangs_is_killed_and_retried() {
    let (temp, primary) = tessera_testkit::start(&[]);
    let hang_once = "[ -e pid ] && exit 0\necho $$ > pid\nwhile kill -0 $PPID; do sleep 0.1; done";
    let sentinel = notify_once(temp.path(), &primary, hang_once);
    let pid = eventually("the script hangs", || {
        let written = fs::read_to_string(sentinel.dir.join("pid")).unwrap_or_default();
        let listed = field(&sentinel.say("SENTINEL PENDING-SCRIPTS").array()[0], "pid");
        if written.trim() == listed { Ok(listed) } else { Err(listed) }
    });

    sentinel.run_all(&["SENTINEL DEBUG script-max-runtime 1000"]);

    let path = temp.path().join("notification.sh");
    sentinel.await_log(&format!("-script-timeout {} {pid}", path.display()));
    // On a busy machine the second run can time out too.
    assert!(calls(&sentinel, "notification").len() >= 2);
    assert!(!Path::new("/proc").join(pid).exists());
}
