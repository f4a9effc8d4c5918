//! A server with the default settings: its append-only file, the other files and servers in its
//! directory, and its memory limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::{TESSERA, eventually, free_ports};
use tessera_testkit::{Reply, Server, run_to_end};

const INCREMENT: &str = "appendonlydir/appendonly.aof.1.incr.aof";
/// Runs the rest as a root that file permissions apply to.
const UNPRIVILEGED: [&str; 2] = ["--bounding-set=-dac_override", TESSERA];
const NOBODY: u32 = 65_534;

/// Starts `program` in a directory, with `first`, the word `server`, a free port and `more`.
fn start_as(program: &str, first: &[&str], dir: &Path, more: &[&str]) -> Server {
    let port = free_ports(1);
    let own = ["server", "--port", &port.to_string()].map(str::to_owned);
    let words = |args: &[&str]| args.iter().map(|it| (*it).to_owned()).collect::<Vec<_>>();
    let args = [words(first), own.into(), words(more)].concat();
    Server::run(Path::new(program), args, port, dir.to_owned())
}

fn start_in(dir: &Path, more: &[&str]) -> Server {
    start_as(TESSERA, &[], dir, more)
}

fn crash(server: &mut Server) {
    server.kill();
    server.restart();
}

fn get(server: &Server, key: &str) -> Option<String> {
    Some(server.say(&format!("GET {key}"))).filter(|it| *it != Reply::Null).map(|it| it.text())
}

fn await_write(server: &Server, write: &str) {
    eventually("writes are taken", || match server.say(write) {
        Reply::Error(text) => Err(text),
        _ => Ok(()),
    });
}

fn copies(dir: &Path) -> Vec<PathBuf> {
    let folders = fs::read_dir(dir.join("set-aside")).into_iter().flatten();
    folders.map(|folder| folder.expect("it can be read").path()).collect()
}

#[test]
fn the_append_only_file_is_on_unless_appendonly_or_save_is_given() {
    for (more, is_on) in
        [(&[][..], "1"), (&["--save", "60 1"], "0"), (&["--appendonly", "no"], "0")]
    {
        let temp = tempfile::tempdir().expect("a directory");
        let mut server = start_in(temp.path(), more);
        assert_eq!(server.wire().info("persistence", "aof_enabled"), is_on, "{more:?}");
        server.run_all(&["SET a 1", "SAVE", "SET a 2"]);
        crash(&mut server);
        assert_eq!(get(&server, "a").as_deref(), Some(if is_on == "1" { "2" } else { "1" }));
    }
}

#[test]
fn the_default_file_gives_way_to_a_snapshot_from_elsewhere() {
    let temp = tempfile::tempdir().expect("a directory");
    let (dump, backup) = (temp.path().join("dump.rdb"), temp.path().join("backup"));
    // As 0.4.0 ran by default.
    let mut server = start_in(temp.path(), &["--appendonly", "no"]);
    server.run_all(&["SET a old", "SAVE"]);
    server.kill();
    server = start_in(temp.path(), &[]);
    server.run_all(&["SET b upgraded"]);
    crash(&mut server);
    server.run_all(&["SAVE", "SET a new"]);
    fs::copy(&dump, &backup).expect("there is a snapshot");
    server.run_all(&["SAVE", "SET c last"]);
    // A copy of the same snapshot has another time, and changes nothing.
    fs::write(&dump, fs::read(&dump).expect("it is there")).expect("it is writable");
    crash(&mut server);
    assert_eq!(server.say("DBSIZE").integer(), 3);
    assert!(copies(temp.path()).is_empty());

    server.signal(rustix::process::Signal::TERM);
    server.await_end();
    server.restart();
    server.kill();
    fs::write(&dump, "damaged").expect("it is writable");
    assert!(!run_to_end(&["--port", &server.port.to_string()], temp.path()).0.success());
    assert!(copies(temp.path()).is_empty());

    fs::rename(&backup, &dump).expect("it is writable");
    server.restart();
    assert_eq!((get(&server, "a").as_deref(), get(&server, "c")), (Some("old"), None));
    server.run_all(&["SET d restored"]);
    crash(&mut server);
    assert_eq!(get(&server, "d").as_deref(), Some("restored"));
    let kept = start_in(&copies(temp.path())[0], &[]);
    assert_eq!(get(&kept, "c").as_deref(), Some("last"));
}

#[test]
fn the_append_only_file_follows_a_change_of_directory() {
    let [first, second] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    start_in(second.path(), &[]).run_all(&["SET other 1"]);
    let mut server = start_in(first.path(), &["--enable-protected-configs", "yes"]);
    let path = second.path().display().to_string();
    server.run_all(&["SET a 1", &format!("CONFIG SET dir {path}")]);
    server.await_info("aof_rewrites", "2");
    server.run_all(&["INCR a"]);
    server.kill();
    server.restart_with(&["--dir", &path]);
    assert_eq!((get(&server, "a").as_deref(), get(&server, "other")), (Some("2"), None));
    assert_eq!(copies(second.path()).len(), 1);
}

#[test]
fn servers_in_one_directory_never_share_a_file() {
    for (first, second) in
        [(&[][..], &[][..]), (&["--dbfilename", "a.rdb"], &["--dbfilename", "b.rdb"])]
    {
        let temp = tempfile::tempdir().expect("a directory");
        let mut servers = [first, second].map(|more| start_in(temp.path(), more));
        for server in &mut servers {
            server.run_all(&["SET saved 1", "SAVE", &format!("SET port {}", server.port)]);
        }
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().rev().for_each(Server::restart);
        for server in &servers {
            assert_eq!(get(server, "port"), Some(server.port.to_string()), "{second:?}");
        }
    }
}

#[test]
fn files_that_another_server_uses_are_refused_when_they_are_asked_for() {
    let temp = tempfile::tempdir().expect("a directory");
    let _first = start_in(temp.path(), &["--appendonly", "yes"]);
    let port = free_ports(1).to_string();
    let (status, output) = run_to_end(&["--port", &port, "--appendonly", "yes"], temp.path());
    assert!(!status.success() && output.contains("another running server uses"), "{output}");

    let second = start_in(temp.path(), &["--save", ""]);
    for line in ["SAVE", "CONFIG SET appendonly yes"] {
        let Reply::Error(error) = second.say(line) else { panic!("{line} has succeeded") };
        assert!(error.contains("another running server uses"), "{error}");
    }
    assert!(!temp.path().join("dump.rdb").exists());
}

#[test]
fn the_next_server_of_a_rolling_deployment_waits_for_the_files() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut old = start_in(temp.path(), &[]);
    let isolated = ["--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh", TESSERA];
    let port = old.port.to_string();
    let mut command = Command::new("unshare");
    command.args(isolated).args(["server", "--port", &port, "--logfile", "log"]);
    let mut new = command.current_dir(temp.path()).spawn().expect("it starts");
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
        old.await_log("The data will be loaded when its files are free");
        old.run_all(&["SET a last"]);
        old.kill();
        eventually("the new server has the last write", || {
            let mut command = Command::new("nsenter");
            command.args(["--net", "--target", &new.id().to_string(), TESSERA, "cli", "-p", &port]);
            let output = command.args(["GET", "a"]).output().expect("it runs");
            if output.stdout == b"last\n" { Ok(()) } else { Err(format!("{output:?}")) }
        });
    }));
    new.kill().and_then(|()| new.wait()).expect("it is ours");
    assert!(outcome.is_ok());
}

#[test]
fn a_directory_that_may_not_be_written_stops_only_an_explicit_file() {
    let temp = tempfile::tempdir().expect("a directory");
    start_in(temp.path(), &[]).run_all(&["SET a 1"]);
    std::os::unix::fs::chown(temp.path(), Some(NOBODY), None).expect("the test runs as root");
    fs::set_permissions(temp.path(), std::os::unix::fs::PermissionsExt::from_mode(0o755))
        .expect("the test runs as root");
    let server = start_as("setpriv", &UNPRIVILEGED, temp.path(), &[]);
    assert_eq!(server.wire().info("persistence", "aof_enabled"), "0");
    assert_eq!(get(&server, "a").as_deref(), Some("1"));
    drop(server);

    let mut command = Command::new("setpriv");
    let port = free_ports(1).to_string();
    command.args(UNPRIVILEGED).args(["server", "--port", &port, "--appendonly", "yes"]);
    let output = command.current_dir(temp.path()).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "{text}");
    for part in [&temp.path().display().to_string(), "nobody (uid 65534)", "root (uid 0)"] {
        assert!(text.contains(part), "{text}");
    }
}

#[test]
fn a_first_start_on_a_full_disk_takes_writes_only_when_the_file_has_its_base() {
    let temp = tempfile::tempdir().expect("a directory");
    let dir = temp.path().join("disk");
    let _disk = crate::process::faults::SmallDisk::mount(&dir, "4m");
    let plain = ["--rdbcompression", "no", "--dir", dir.to_str().expect("it is text")];
    let old = start_in(temp.path(), &[&plain[..], &["--appendonly", "no"]].concat());
    old.run_all(&["SETRANGE large 1000000 x", "SAVE"]);
    drop(old);
    // There is room for writes, but not for the base.
    fs::write(dir.join("ballast"), vec![1; 2_700_000]).expect("it fits");
    let mut server = start_in(temp.path(), &plain);
    assert_eq!(server.say("STRLEN large").integer(), 1_000_001);
    assert!(server.say("SET a 1").is_error("MISCONF"));

    fs::remove_file(dir.join("ballast")).expect("it is there");
    await_write(&server, "SET a 2");
    crash(&mut server);
    assert_eq!((get(&server, "a").as_deref(), server.say("DBSIZE").integer()), (Some("2"), 2));
}

#[test]
fn writes_are_refused_while_the_old_file_cannot_be_set_aside() {
    for is_turned_off in [false, true] {
        let temp = tempfile::tempdir().expect("a directory");
        let (dump, obstacle) = (temp.path().join("dump.rdb"), temp.path().join("set-aside"));
        let mut server = start_in(temp.path(), &[]);
        server.run_all(&["SET a backup", "SAVE"]);
        let backup = fs::read(&dump).expect("it is there");
        server.run_all(&["SET a old", "SAVE"]);
        server.kill();
        fs::write(&dump, backup).expect("it is writable");
        fs::write(&obstacle, "").expect("it is writable");
        server.restart();
        assert_eq!(get(&server, "a").as_deref(), Some("backup"));
        assert!(server.say("SET b 1").is_error("MISCONF"));
        server.signal(rustix::process::Signal::TERM);
        server.await_end();
        server.restart();

        if is_turned_off {
            server.run_all(&["CONFIG SET appendonly no", "SET b 1"]);
            await_write(&server, "BGREWRITEAOF");
            server.await_info("aof_last_bgrewrite_status", "err");
            server.run_all(&["CONFIG SET appendonly yes"]);
            server.await_info("aof_last_write_status", "err");
        }
        fs::remove_file(&obstacle).expect("it is there");
        server.await_info("aof_rewrites", "1");
        await_write(&server, "SET b 2");
        crash(&mut server);
        assert_eq!(get(&server, "b").as_deref(), Some("2"));
        let [folder] = &copies(temp.path())[..] else { panic!("not one copy") };
        assert_eq!(get(&start_in(folder, &[]), "a").as_deref(), Some("old"));
    }
}

#[test]
fn writes_are_refused_while_the_next_start_would_prefer_the_snapshot() {
    let temp = tempfile::tempdir().expect("a directory");
    start_in(temp.path(), &["--appendonly", "no"]).run_all(&["SET a 1", "SAVE"]);
    let obstacle = temp.path().join("appendonlydir/appendonly.aof.snapshot");
    let mut server = start_in(temp.path(), &["--appendonly", "no"]);
    fs::create_dir_all(&obstacle).expect("it is writable");
    server.run_all(&["CONFIG SET appendonly yes"]);
    server.await_info("aof_last_write_status", "err");
    assert!(server.say("SET a 2").is_error("MISCONF"));

    fs::remove_dir(&obstacle).expect("it is there");
    await_write(&server, "SET a 3");
    server.kill();
    assert_eq!(get(&start_in(temp.path(), &[]), "a").as_deref(), Some("3"));
}

#[test]
fn a_replica_without_a_free_byte_resyncs() {
    let [of_primary, temp] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let dir = temp.path().join("disk");
    let _disk = crate::process::faults::SmallDisk::mount(&dir, "1m");
    let mut primary = start_in(of_primary.path(), &["--save", ""]);
    primary.run_all(&["SET old 1"]);
    let mut replica = start_in(temp.path(), &["--dir", dir.to_str().expect("it is text")]);
    replica.follow(&primary);
    assert!(fs::write(dir.join("ballast"), vec![1; 1 << 20]).is_err());

    crash(&mut primary);
    primary.run_all(&["SET new 1"]);
    eventually("the replica has the new data", || match replica.say("GET new") {
        reply @ (Reply::Null | Reply::Error(_)) => Err(format!("{reply:?}")),
        _ => Ok(()),
    });
    assert_eq!(get(&replica, "old"), None);

    fs::remove_file(dir.join("ballast")).expect("it is there");
    let mut wire = primary.wire();
    wire.say("SET newer 1");
    assert_eq!(wire.say("WAITAOF 0 1 0").array()[1].integer(), 1);
    crash(&mut replica);
    assert_eq!(replica.say("EXISTS new newer").integer(), 2);
}

#[test]
fn a_promoted_replica_takes_writes_only_when_the_file_has_its_base() {
    let [of_primary, temp] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let dir = temp.path().join("disk");
    let _disk = crate::process::faults::SmallDisk::mount(&dir, "4m");
    let primary = start_in(of_primary.path(), &["--rdbcompression", "no"]);
    primary.run_all(&["SETRANGE large 1000000 x"]);
    // There is room for writes, but not for the base. No failed save hides that.
    fs::write(dir.join("ballast"), vec![1; 3_700_000]).expect("it fits");
    let plain = ["--rdbcompression", "no", "--dir", dir.to_str().expect("it is text")];
    let mut replica = start_in(temp.path(), &plain);
    replica.run_all(&["CONFIG SET stop-writes-on-bgsave-error no"]);
    replica.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
    replica.await_info("master_link_status", "up");
    replica.run_all(&["REPLICAOF NO ONE"]);
    assert!(replica.say("SET a 1").is_error("MISCONF"));

    fs::remove_file(dir.join("ballast")).expect("it is there");
    await_write(&replica, "SET a 2");
    crash(&mut replica);
    assert_eq!(replica.say("EXISTS a large").integer(), 2);
}

#[test]
fn a_script_with_megabytes_of_writes_is_one_transaction_in_the_file() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut server = start_in(temp.path(), &[]);
    let script = "for at = 1, 3000 do
        redis.call('SELECT', math.floor(at / 2000))
        redis.call('RPUSH', 'list', at .. string.rep('x', 1000))
    end";
    server.wire().ask(&["EVAL", script, "0"]);
    crash(&mut server);
    let text = fs::read_to_string(temp.path().join(INCREMENT)).expect("it is text");
    assert_eq!([text.matches("MULTI").count(), text.matches("EXEC").count()], [1, 1]);
    let elements = server.say("LRANGE list 0 -1");
    let numbers = elements.array().iter().map(|it| it.text().replace('x', "").parse().unwrap_or(0));
    assert!(numbers.eq(1..2000));
}

#[test]
fn damage_to_the_last_write_before_a_kill_is_found() {
    let temp = tempfile::tempdir().expect("a directory");
    let mut server = start_in(temp.path(), &["--appendfsync", "no"]);
    server.run_all(&["SET a 1", "PUBLISH news secret", "SET b sound"]);
    server.kill();
    let text = fs::read_to_string(temp.path().join(INCREMENT)).expect("it is text");
    assert!(!text.contains("secret"), "only replicas need messages");
    fs::write(temp.path().join(INCREMENT), text.replace("sound", "round")).expect("it is writable");
    let (status, output) = run_to_end(&["--port", &server.port.to_string()], temp.path());
    assert!(!status.success() && output.contains("do not match their checksum"), "{output}");
}

#[test]
fn syncs_that_hang_hold_up_no_write_even_when_a_rewrite_begins() {
    let temp = tempfile::tempdir().expect("a directory");
    let library = format!("LD_PRELOAD={}", crate::sick::build_library(temp.path()).display());
    let mut server = start_as("env", &[&library, TESSERA], temp.path(), &[]);
    let delays = ["fsync-delay", "fdatasync-delay"].map(|name| temp.path().join(name));
    delays.iter().for_each(|file| fs::write(file, "600000").expect("it is writable"));
    server.run_all(&["INCR a", "BGREWRITEAOF"]);
    let mut last = 0;
    eventually("the next increment takes writes", || {
        last = server.say("INCR a").integer();
        let next = fs::read(temp.path().join(INCREMENT.replace('1', "2"))).unwrap_or_default();
        String::from_utf8_lossy(&next).contains("INCR").then_some(()).ok_or_else(String::new)
    });
    server.kill();
    delays.iter().for_each(|file| fs::remove_file(file).expect("it is there"));
    server.restart();
    crash(&mut server);
    assert_eq!(get(&server, "a"), Some(last.to_string()));
}

#[test]
fn a_replica_sets_its_data_aside_when_its_primary_returns_with_less() {
    let [of_primary, temp] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let mut primary = start_in(of_primary.path(), &["--save", ""]);
    let replica = start_in(temp.path(), &[]);
    replica.run_all(&["SET own 1"]);
    replica.follow(&primary);
    assert!(copies(temp.path()).is_empty(), "a person has asked for that resync");
    let mut restart = |write: &str| {
        let mut wire = primary.wire();
        wire.say(write);
        assert_eq!(wire.say("WAIT 1 0").integer(), 1);
        crash(&mut primary);
        eventually("the replica is empty", || match replica.say("DBSIZE") {
            Reply::Integer(0) => Ok(()),
            other => Err(format!("{other:?}")),
        });
        replica.await_info("master_link_status", "up");
    };
    restart("MSET a 1 b 2 c 3 d 4 e 5 f 6 g 7 h 8 i 9");
    (0..4).for_each(|_| restart("SET a 0"));
    let keys = |folder: &PathBuf| start_in(folder, &["--save", ""]).say("DBSIZE").integer();
    let mut kept: Vec<i64> = copies(temp.path()).iter().map(keys).collect();
    kept.sort_unstable();
    assert_eq!(kept, [1, 1, 9]);

    // A copy that cannot be written does not stop the resync.
    fs::remove_dir_all(temp.path().join("set-aside")).expect("it is there");
    fs::write(temp.path().join("set-aside"), "").expect("it is writable");
    restart("SET a 0");
    replica.await_log("cannot be set aside");
}

#[test]
fn the_automatic_memory_limit_follows_the_machine_and_is_never_written() {
    let temp = tempfile::tempdir().expect("a directory");
    let (file, port) = (temp.path().join("redis.conf"), free_ports(1));
    fs::write(&file, format!("port {port}\n")).expect("it is writable");
    let args = vec!["server".to_owned(), file.display().to_string()];
    let mut server = Server::run(Path::new(TESSERA), args, port, temp.path().to_owned());
    let number = |server: &Server, field| -> u64 {
        server.wire().info("memory", field).parse().expect("a number")
    };
    let whole = number(&server, "maxmemory");
    assert!((1..number(&server, "total_system_memory")).contains(&whole));
    server.run_all(&["CONFIG SET maxmemory-auto-percent 50", "CONFIG REWRITE"]);
    assert!((whole / 3..=whole / 2).contains(&number(&server, "maxmemory")));
    assert!(!fs::read_to_string(&file).expect("it is there").contains("maxmemory "));

    server.wire().ask(&["CONFIG", "SET", "save", "900 1", "maxmemory", "0"]);
    server.run_all(&["CONFIG REWRITE", "SET a 1"]);
    crash(&mut server);
    assert_eq!((number(&server, "maxmemory"), get(&server, "a").as_deref()), (0, Some("1")));
}
