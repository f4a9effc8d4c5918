//! The program's replies instead of starting, under each of its names.

use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::Path;
use std::process::{Command, Output};

use crate::common::TESSERA;
use tessera_testkit::{Server, run_to_end};

/// Runs the program under another name.
fn run_as(name: &str, args: &[&str], dir: &Path) -> (Option<i32>, String, String) {
    let link = dir.join(name);
    if !link.exists() {
        symlink(TESSERA, &link).expect("a link");
    }
    let Output { status, stdout, stderr } =
        Command::new(&link).args(args).current_dir(dir).output().expect("it can be started");
    let text = |bytes| String::from_utf8(bytes).expect("text");
    (status.code(), text(stdout), text(stderr))
}

#[test]
fn protection_that_is_not_there_stops_the_start() {
    let temp = tempfile::tempdir().expect("a directory");
    let file = temp.path().join("redis.conf");
    for (line, reason) in [
        ("loadmodule guard.so", "modules are not available in this version"),
        ("rename-command NOSUCH x", "No such command in rename-command"),
        ("rename-command GET SET", "Target command name already exists"),
    ] {
        std::fs::write(&file, format!("port 0\n# rules\n{line}\n")).expect("writable");
        let (status, text) = run_to_end(&["redis.conf"], temp.path());
        assert_eq!(status.code(), Some(1), "{line}: {text}");
        let place = "Reading the configuration file 'redis.conf', at line 3\n>>> '";
        assert!(text.contains(place) && text.contains(reason), "{line}: {text}");
    }
    let (status, text) = run_to_end(&["--port", "0", "--loadmodule", "guard.so"], temp.path());
    assert_eq!(status.code(), Some(1));
    assert!(text.contains("'command line', at line 2") && text.contains("modules are"), "{text}");
}

#[test]
fn a_removed_command_is_gone_for_everybody() {
    let temp = tempfile::tempdir().expect("a directory");
    let file = temp.path().join("redis.conf");
    let lines = "rename-command FLUSHALL \"\"\nrename-command CONFIG my-config\n";
    std::fs::write(&file, lines).expect("writable");
    let server = Server::tessera_with_file(temp.path(), file.to_str().expect("text"), &[]);
    assert_eq!(server.say("SET k v").text(), "OK");
    assert!(server.say("FLUSHALL").text().starts_with("ERR unknown command 'FLUSHALL'"));
    assert!(server.say("CONFIG GET port").text().starts_with("ERR unknown command 'CONFIG'"));
    assert_eq!(
        server.say("my-config SET tls-port 24990").text(),
        concat!(
            "ERR CONFIG SET failed (possibly related to argument 'tls-port') - ",
            "Unable to update TLS configuration: No tls-cert-file configured!"
        )
    );
    assert_eq!(server.say("GET k").text(), "v");
}

#[test]
fn a_unix_socket_belongs_to_the_group_that_is_named() {
    let temp = tempfile::tempdir().expect("a directory");
    let path = temp.path().join("socket");
    let path = path.to_str().expect("text");
    let own = std::fs::metadata(temp.path()).expect("it is there").gid();
    let name = nix_group_name(own);
    let options = ["--unixsocket", path, "--unixsocketperm", "770", "--unixsocketgroup", &name];
    let _server = Server::tessera(temp.path(), &options);
    let socket = std::fs::metadata(path).expect("the socket");
    assert_eq!((socket.gid(), socket.mode() & 0o777), (own, 0o770));

    let other = temp.path().join("other");
    let options = ["--port", "0", "--unixsocket", other.to_str().expect("text")];
    let nobody = ["--unixsocketgroup", "no-such-group"];
    let (status, text) = run_to_end(&[options.as_slice(), &nobody].concat(), temp.path());
    assert_eq!(status.code(), Some(1), "{text}");
    assert!(text.contains("there is no group 'no-such-group'"), "{text}");
}

/// The name of a group, from the file in which it stands.
fn nix_group_name(gid: u32) -> String {
    let groups = std::fs::read_to_string("/etc/group").expect("every system has it");
    let has_id = |line: &&str| line.split(':').nth(2) == Some(&gid.to_string());
    let line = groups.lines().find(has_id).expect("the group of this user has a name");
    line.split(':').next().expect("a name").to_owned()
}

#[test]
fn the_version_is_what_test_harnesses_take_apart() {
    let temp = tempfile::tempdir().expect("a directory");
    let server = Server::tessera(temp.path(), &[]);
    let info = server.say("INFO server").text();
    for (name, title) in [("redis-server", "Redis"), ("valkey-server", "Valkey")] {
        for option in ["-v", "--version"] {
            let (code, line, _) = run_as(name, &[option], temp.path());
            assert_eq!(code, Some(0), "{name} {option}");
            let version = line.strip_prefix(&format!("{title} server v=")).expect(&line);
            let version = version.split(' ').next().expect("a word");
            assert!(info.contains(&format!("redis_version:{version}\r\n")), "{line}: {info}");
            let ours = format!(" tessera={}\n", env!("CARGO_PKG_VERSION"));
            assert!(line.contains(" bits=64 build=") && line.ends_with(&ours), "{line}");
        }
    }
}

#[test]
fn options_that_run_no_server_are_answered_with_the_exit_codes_of_redis() {
    let temp = tempfile::tempdir().expect("a directory");
    for option in ["-h", "--help"] {
        let (code, stdout, stderr) = run_as("redis-server", &[option], temp.path());
        assert_eq!((code, stdout.as_str()), (Some(1), ""));
        assert!(stderr.starts_with("Usage: redis-server "), "{stderr}");
    }
    let (code, stdout, stderr) = run_as("redis-server", &["--check-system"], temp.path());
    let said = stdout + &stderr;
    assert!(said.starts_with("[slow-clocksource]..."), "{said}");
    assert_eq!(code, Some(i32::from(said.contains("WARNING"))), "{said}");
    let (code, _, stderr) = run_as("valkey-server", &["--test-memory", "10"], temp.path());
    assert!(code == Some(1) && stderr.contains("memtester"), "{stderr}");
    for (name, args) in
        [("redis-sentinel", &[][..]), ("valkey-sentinel", &[]), ("redis-server", &["--sentinel"])]
    {
        let (code, _, stderr) = run_as(name, args, temp.path());
        assert!(code == Some(1) && stderr.starts_with("Sentinel needs config file"), "{name}");
    }
}

#[test]
fn append_only_files_are_checked_under_each_name() {
    let temp = tempfile::tempdir().expect("a directory");
    let torn = "*2\r\n$4\r\nECHO\r\n$1\r\na\r\n*1\r\n$4\r\nPI";
    let file = temp.path().join("a.aof");
    for (name, first) in
        [("tessera", &["check-aof"][..]), ("redis-check-aof", &[]), ("valkey-check-aof", &[])]
    {
        std::fs::write(&file, torn).expect("writable");
        let check = |args: &[&str]| run_as(name, &[first, args].concat(), temp.path());
        let (code, out, _) = check(&["a.aof"]);
        assert_eq!(code, Some(1), "{out}");
        let line = "AOF analyzed: filename=a.aof, size=31, ok_up_to=21, ok_up_to_line=8, diff=10";
        assert!(out.contains(line) && out.contains("not valid"), "{out}");
        let (code, out, _) = check(&["--fix", "--yes", "a.aof"]);
        assert_eq!(code, Some(0), "{out}");
        assert!(out.contains("Successfully truncated AOF a.aof"), "{out}");
        assert_eq!(std::fs::read_to_string(&file).expect("readable"), torn[..21]);
    }
    let (code, out, _) = run_as("redis-check-aof", &[], temp.path());
    assert_eq!((code, &out[..22]), (Some(1), "Usage: redis-check-aof"), "{out}");
    let (code, out, _) = run_as("valkey-check-aof", &["-v"], temp.path());
    assert!(code == Some(0) && out.starts_with("valkey-check-aof "), "{out}");
}

#[test]
fn a_configuration_is_checked_as_a_whole_with_the_line_of_each_problem() {
    let temp = tempfile::tempdir().expect("a directory");
    let write = |name: &str, text: &str| std::fs::write(temp.path().join(name), text);
    write("good.conf", "port 7000\n# all is well\nappendonly yes\n").expect("writable");
    write("more.conf", "timeout soon\n").expect("writable");
    let bad = "port x\njemalloc-bg-thread no\ninclude more.conf\nrename-command NOSUCH y\n\
               user a on +nosuch\nuser b on\ndir /nowhere\ntls-port 7001\ntls-cert-file gone.crt\n\
               requirepass one two\n";
    write("bad.conf", bad).expect("writable");

    let (status, text) = run_to_end(&["--check-config", "good.conf"], temp.path());
    assert_eq!((status.code(), text.as_str()), (Some(0), "good.conf: 0 errors, 0 warnings\n"));
    let files = ["--check-config", "good.conf", "bad.conf", "missing.conf"];
    let (status, text) = run_to_end(&files, temp.path());
    assert_eq!(status.code(), Some(1), "{text}");
    for line in [
        "good.conf: 0 errors, 0 warnings\n",
        "bad.conf:1: error: argument couldn't be parsed into an integer\n    port x\n",
        "more.conf:1: error: argument couldn't be parsed into an integer\n    timeout soon\n",
        "bad.conf:4: error: No such command in rename-command\n    rename-command NOSUCH y\n",
        "bad.conf:5: error: ",
        "bad.conf:7: error: Can't chdir to '/nowhere'",
        "bad.conf:9: error: ",
        "bad.conf:10: error: wrong number of arguments\n    requirepass (redacted)\n",
        "bad.conf:2: warning: 'jemalloc-bg-thread' is accepted but has no effect: the allocator is not jemalloc\n",
        "bad.conf: 7 errors, 1 warning\n",
        "missing.conf:0: error: it can't be read: ",
    ] {
        assert!(text.contains(line), "{line} in {text}");
    }
    assert!(!text.contains("bad.conf:6:") && !text.contains("two"), "{text}");
    let (status, text) = run_to_end(&["--check-config"], temp.path());
    assert!(status.code() == Some(1) && text.starts_with("Usage: "), "{text}");
}

#[test]
fn a_check_finds_ports_and_paths_with_which_no_server_starts() {
    let temp = tempfile::tempdir().expect("a directory");
    std::fs::create_dir_all(temp.path().join("data/run")).expect("writable");
    for (lines, error) in [
        ("port 0", Some("Configured to not listen anywhere")),
        ("bind \"\"", Some("Configured to not listen anywhere")),
        ("admin-port 6379", Some("'port' uses 6379 already")),
        ("metrics-port 6379", Some("'port' uses 6379 already")),
        ("metrics-port 16379\ncluster-enabled yes", Some("'cluster-port' uses 16379 already")),
        ("logfile data", Some("data is a directory")),
        ("admin-socket s\nunixsocket s", Some("'unixsocket' uses this path already")),
        ("unixsocketgroup nosuch\nunixsocket s", Some("there is no group 'nosuch'")),
        ("unixsocket gone/s", Some("there is no directory gone")),
        ("admin-socket gone/s", Some("there is no directory gone")),
        ("cluster-config-file gone/n\ncluster-enabled yes", Some("there is no directory gone")),
        ("cluster-config-file gone/n\nmetrics-port 16379", None),
        ("port 0\nunixsocket run/s\ndir data", None),
    ] {
        std::fs::write(temp.path().join("a.conf"), lines).expect("writable");
        let (status, text) = run_to_end(&["--check-config", "a.conf"], temp.path());
        assert_eq!(status.code(), Some(error.is_some().into()), "{lines}: {text}");
        assert!(error.is_none_or(|why| text.contains(&format!(":1: error: {why}"))), "{text}");
    }
}

#[test]
fn the_reference_of_all_directives_is_a_good_file() {
    let temp = tempfile::tempdir().expect("a directory");
    let (status, text) = run_to_end(&["--default-config"], temp.path());
    assert_eq!(status.code(), Some(0));
    std::fs::write(temp.path().join("tessera.conf"), &text).expect("writable");
    let (status, text) = run_to_end(&["--check-config", "tessera.conf"], temp.path());
    assert_eq!((status.code(), text.as_str()), (Some(0), "tessera.conf: 0 errors, 0 warnings\n"));
}

#[test]
fn output_to_a_closed_pipe_is_no_crash() {
    use std::os::unix::process::ExitStatusExt as _;
    for line in ["server --default-config", "server --no such", "version", "cli --no", "--help"] {
        let (_, pipe) = std::io::pipe().expect("a pipe");
        let mut command = Command::new(TESSERA);
        command.args(line.split(' ')).stdout(pipe.try_clone().expect("a descriptor")).stderr(pipe);
        let status = command.status().expect("it starts");
        let is_by_pipe = status.signal() == Some(rustix::process::Signal::PIPE.as_raw());
        assert!(is_by_pipe || matches!(status.code(), Some(0..=2)), "{line}: {status}");
    }
}
