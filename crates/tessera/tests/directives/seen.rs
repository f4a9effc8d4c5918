//! Checks that observe the effect of one directive, or of a few together.

use std::io::Read;
use std::net::{Ipv4Addr, TcpStream};
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::common::{TEST_TIMEOUT, await_halted, eventually, free_ports};
use rustix::process::Signal;
use tessera_testkit::{Reply, Server, Wire, start};

pub(crate) fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

pub(crate) fn acl_pubsub_default(wire: &mut Wire) {
    for (value, channels) in [("allchannels", "&*"), ("resetchannels", "")] {
        ok(wire, &format!("CONFIG SET acl-pubsub-default {value}"));
        ok(wire, &format!("ACL SETUSER {value}"));
        let user = wire.say(&format!("ACL GETUSER {value}"));
        assert_eq!(user.array()[9].text(), channels, "{value}");
    }
}

pub(crate) fn slowlog_entries(wire: &mut Wire) {
    ok(wire, "CONFIG SET slowlog-entry-max-argc 3 slowlog-entry-max-string-len 4");
    ok(wire, "CONFIG SET slowlog-log-slower-than 0");
    ok(wire, "MSET abcdef 1 b 2");
    let log = wire.say("SLOWLOG GET 1");
    let args: Vec<String> = log.array()[0].array()[3].array().iter().map(|a| a.text()).collect();
    assert_eq!(args, ["MSET", "abcd... (2 more bytes)", "... (3 more arguments)"]);
}

pub(crate) fn databases() {
    let (_temp, server) = start(&["--databases", "3"]);
    ok(&mut server.wire(), "SELECT 2");
    assert!(server.say("SELECT 3").is_error("ERR DB index is out of range"));
}

pub(crate) fn rdb_version_check() {
    // A file and a payload of version 222, each with one string. A checksum of zeros is none.
    let file = [&b"VALKEY222\0\x01k\x01v\xff"[..], &[0; 8]].concat();
    let payload = [&b"\0\x01w\xde\0"[..], &[0; 8]].concat();
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    std::fs::write(server.dir.join("dump.rdb"), file).expect("writable");
    ok(&mut wire, "DEBUG SET-SKIP-CHECKSUM-VALIDATION 1");
    for (check, wanted) in [("strict", 0), ("relaxed", 2)] {
        ok(&mut wire, &format!("CONFIG SET rdb-version-check {check}"));
        wire.say("DEBUG RELOAD NOSAVE");
        wire.ask(&[&b"RESTORE"[..], b"other", b"0", &payload]);
        assert_eq!(wire.say("EXISTS k other").integer(), wanted, "{check}");
    }

    // A strict replica gets the libraries of such a payload too.
    let (_temp, replica) = start(&["--replicaof", "127.0.0.1", &server.port.to_string()]);
    eventually("it follows", || match &*replica.wire().info("replication", "master_link_status") {
        "up" => Ok(()),
        other => Err(other.to_owned()),
    });
    let code = b"#!lua name=l\nredis.register_function('f', function() end)";
    let mut payload = [&[0xf5, code.len() as u8][..], code, b"\xde\0"].concat();
    payload.extend(tessera_rdb::Crc64::of(&payload).to_le_bytes());
    assert_eq!(wire.ask(&[&b"FUNCTION"[..], b"RESTORE", &payload]).text(), "OK");
    assert_eq!(wire.say("WAIT 1 5000").integer(), 1);
    assert_eq!(replica.say("FUNCTION LIST").array().len(), 1);
}

pub(crate) fn dir() {
    let (temp, server) = start(&["--enable-protected-configs", "yes"]);
    let mut wire = server.wire();
    let cwd = || std::fs::read_link(format!("/proc/{}/cwd", server.pid())).expect("it runs");
    std::fs::create_dir(server.dir.join("inner")).expect("writable");
    // Relative to the directory before it; shown as it is.
    ok(&mut wire, "CONFIG SET dir inner");
    let inner = server.dir.join("inner").canonicalize().expect("it is there");
    assert_eq!(cwd(), inner);
    let shown = wire.say("CONFIG GET dir").array()[1].text();
    assert_eq!(PathBuf::from(shown), inner);
    drop(temp);
}

/// Milliseconds until a key is gone that nobody asks for, beyond the time that it was given.
pub(crate) fn delay_of_expiry(wire: &mut Wire) -> u128 {
    let before: u64 = wire.info("stats", "expired_keys").parse().expect("a number");
    ok(wire, "SET k v PX 50");
    let start = Instant::now();
    eventually("the key expires", || {
        let now: u64 = wire.info("stats", "expired_keys").parse().expect("a number");
        if now > before { Ok(()) } else { Err(now.to_string()) }
    });
    start.elapsed().as_millis().saturating_sub(50)
}

pub(crate) fn hz() {
    let (_temp, server) = start(&["--hz", "1"]);
    let mut wire = server.wire();
    let delay = |wire: &mut Wire| -> u128 { (0..4).map(|_| delay_of_expiry(wire)).sum() };
    let slow = delay(&mut wire);
    ok(&mut wire, "CONFIG SET hz 100");
    // The pause that has begun is still a long one.
    delay_of_expiry(&mut wire);
    let fast = delay(&mut wire);
    assert!(fast * 2 < slow, "{fast} ms at 100, {slow} ms at 1");
}

pub(crate) fn loglevel() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "DEBUG LOG first");
    ok(&mut wire, "CONFIG SET loglevel warning");
    ok(&mut wire, "DEBUG LOG second");
    ok(&mut wire, "CONFIG SET loglevel notice");
    ok(&mut wire, "DEBUG LOG third");
    let text = server.log_text();
    let has = ["first", "second", "third"].map(|word| text.contains(&format!("DEBUG LOG: {word}")));
    assert_eq!(has, [true, false, true], "{text}");
}

pub(crate) fn logfile() {
    let (_temp, server) = start(&["--logfile", "other.log"]);
    let text = std::fs::read_to_string(server.dir.join("other.log")).expect("it is there");
    assert!(text.contains("Server initialized"), "{text}");
}

pub(crate) fn supervised() {
    let temp = tempfile::tempdir().expect("a directory");
    let path = temp.path().join("notify");
    let socket = UnixDatagram::bind(&path).expect("a socket");
    socket.set_read_timeout(Some(TEST_TIMEOUT)).expect("a socket");
    let await_state = |state: &str| loop {
        let mut bytes = [0; 200];
        let count = socket.recv(&mut bytes).expect(state);
        if String::from_utf8_lossy(&bytes[..count]).lines().any(|line| line == state) {
            break;
        }
    };
    for mode in ["systemd", "auto"] {
        let variables = [("NOTIFY_SOCKET", path.as_os_str())];
        // A supervisor would lose a server that goes into the background.
        let options = ["--supervised", mode, "--daemonize", "yes"];
        let mut server = Server::tessera_with(temp.path(), &variables, &options);
        await_state("READY=1");
        server.signal(Signal::TERM);
        await_state("STOPPING=1");
        assert_eq!(server.await_end().code(), Some(0));
    }
}

pub(crate) fn log_lines() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "CONFIG SET log-format logfmt log-timestamp-format iso8601");
    wire.ask(&["DEBUG", "LOG", "a \"b\""]);
    ok(&mut wire, "CONFIG SET log-format json");
    wire.ask(&["DEBUG", "LOG", "\\\"json"]);
    ok(&mut wire, "CONFIG SET log-format legacy log-timestamp-format milliseconds");
    ok(&mut wire, "DEBUG LOG last");
    let text = server.log_text();
    let line = |end: &str| text.lines().find(|line| line.ends_with(end)).expect("it is logged");
    let pid = server.pid();
    let first = line("level=notice message=\"DEBUG LOG: a 'b'\"");
    let time = first.strip_prefix(&format!("pid={pid} role=primary timestamp=\"")).expect(first);
    assert!(time.starts_with("20") && &time[10..11] == "T" && &time[19..20] == ".", "{first}");
    let object: serde_json::Value = serde_json::from_str(line("json\"}")).expect("it is JSON");
    assert!(object["pid"] == pid && object["message"] == "DEBUG LOG: \\\"json", "{object}");
    let last = line(" * DEBUG LOG: last");
    let time = last.strip_prefix(&format!("{pid}:M ")).expect(last).split(' ').next();
    assert!(time.is_some_and(|time| time.parse::<u64>().is_ok_and(|ms| ms > 1 << 40)), "{last}");
}

pub(crate) fn crash_log_enabled() {
    for (value, is_logged) in [("yes", true), ("no", false)] {
        let options = ["--enable-debug-command", "yes", "--crash-log-enabled", value];
        let (_temp, mut server) = start(&[&options[..], &["--logfile", "server.log"]].concat());
        let mut wire = server.wire();
        wire.send(b"DEBUG PANIC\r\n").expect("sent");
        assert!(!server.await_end().success());
        let text = std::fs::read_to_string(server.dir.join("server.log")).expect("it is there");
        assert_eq!(text.contains("=== TESSERA BUG REPORT START"), is_logged, "{text}");
        assert_eq!(text.contains("in thread 'deferred' at "), is_logged, "{text}");
    }
}

pub(crate) fn process_title() {
    let line = |server: &Server| {
        let line = std::fs::read(format!("/proc/{}/cmdline", server.pid())).expect("it runs");
        String::from_utf8_lossy(&line).trim_end_matches('\0').to_owned()
    };
    let (_temp, server) = start(&[]);
    let port = server.port;
    let title = line(&server);
    assert!(title.ends_with(&format!("/tessera 127.0.0.1:{port}")), "{title}");
    ok(&mut server.wire(), "CONFIG SET proc-title-template {port}-{tls-port}");
    assert_eq!(line(&server), format!("{port}-0"));
    // A title may be longer than the command line. One that is too long is cut.
    let room = std::fs::read(format!("/proc/{}/cmdline", server.pid())).expect("it runs").len();
    let longer = "y".repeat(room + 20);
    ok(&mut server.wire(), &format!("CONFIG SET proc-title-template {longer}"));
    assert_eq!(line(&server), longer);
    let long = "x".repeat(10_000);
    ok(&mut server.wire(), &format!("CONFIG SET proc-title-template {long}"));
    let title = line(&server);
    assert!(title.len() > 20 && long.starts_with(&title), "{title}");
    let (_other, without) = start(&["--set-proc-title", "no"]);
    assert!(line(&without).contains("\0--set-proc-title\0no"), "{}", line(&without));
}

pub(crate) fn oom_scores() {
    let (_temp, server) = start(&[]);
    let score = || -> i32 {
        let text = std::fs::read_to_string(format!("/proc/{}/oom_score_adj", server.pid()));
        text.expect("it runs").trim().parse().expect("a number")
    };
    let mut wire = server.wire();
    let before = score();
    assert_eq!(
        wire.ask(&["CONFIG", "SET", "oom-score-adj-values", "10 20 30", "oom-score-adj", "yes"])
            .text(),
        "OK"
    );
    assert_eq!(score(), (before + 10).min(1000));
    ok(&mut wire, "REPLICAOF 127.0.0.1 1");
    assert_eq!(score(), (before + 20).min(1000));
    // A refused CONFIG SET changes nothing.
    assert!(
        wire.say("CONFIG SET oom-score-adj no bind 192.0.2.1").is_error("ERR CONFIG SET failed")
    );
    assert_eq!(score(), (before + 20).min(1000));
    ok(&mut wire, "REPLICAOF NO ONE");
    ok(&mut wire, "CONFIG SET oom-score-adj no");
    assert_eq!(score(), before);
}

pub(crate) fn disable_thp() {
    let enabled = |value: &str| {
        let (_temp, server) = start(&["--disable-thp", value]);
        let status = std::fs::read_to_string(format!("/proc/{}/status", server.pid()));
        let status = status.expect("it runs");
        let line = status.lines().find(|line| line.starts_with("THP_enabled"))?;
        Some(line.ends_with('1'))
    };
    assert_eq!(enabled("yes"), Some(false));
    assert_eq!(enabled("no"), Some(true));
}

/// The server's resident memory and the part of it in huge pages, in KiB.
fn resident_and_huge(server: &Server) -> [u64; 2] {
    let rollup = std::fs::read_to_string(format!("/proc/{}/smaps_rollup", server.pid()));
    let rollup = rollup.expect("it runs");
    ["Rss:", "AnonHugePages:"].map(|name| {
        let line = rollup.lines().find_map(|line| line.strip_prefix(name)).expect("it is listed");
        line.trim().trim_end_matches(" kB").parse().expect("a number")
    })
}

/// Whether the kernel has MADV_COLLAPSE, and its administrator allows huge pages of 2 MiB.
fn can_collapse() -> bool {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let release = read("/proc/sys/kernel/osrelease");
    let version = Vec::from_iter(release.split('.').take(2).map(|it| it.parse().unwrap_or(0)));
    version >= vec![6, 1]
        && read("/sys/kernel/mm/transparent_hugepage/hpage_pmd_size").trim() == "2097152"
        && !read("/sys/kernel/mm/transparent_hugepage/enabled").contains("[never]")
}

pub(crate) fn collapse_huge_pages() {
    let (_temp, server) = start(&["--collapse-huge-pages", "no", "--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "DEBUG POPULATE 40000 key 1000");
    let digest = wire.say("DEBUG DIGEST").text();
    let [before, huge] = resident_and_huge(&server);
    assert_eq!(huge, 0);

    ok(&mut wire, "CONFIG SET collapse-huge-pages yes");
    if can_collapse() {
        eventually("most values are in huge pages", || match resident_and_huge(&server) {
            [_, huge] if huge > 24 << 10 => Ok(()),
            [_, huge] => Err(format!("{huge} KiB")),
        });
    }
    let [after, _] = resident_and_huge(&server);
    assert!(after < before + (4 << 10), "{before} KiB have become {after}");
    assert_eq!(wire.say("DEBUG DIGEST").text(), digest);

    ok(&mut wire, "FLUSHALL SYNC");
    eventually("the memory is returned", || match resident_and_huge(&server) {
        [resident, _] if resident < before - (24 << 10) => Ok(()),
        [resident, _] => Err(format!("{resident} of {before} KiB")),
    });
}

/// A primary with a replica that follows it.
pub(crate) fn pair(primary: &[&str], replica: &[&str]) -> ([tempfile::TempDir; 2], Server, Server) {
    let (first, primary) = start(primary);
    let port = primary.port.to_string();
    let of = [&["--replicaof", "127.0.0.1", &port], replica].concat();
    let (second, replica) = start(&of);
    let mut wire = primary.wire();
    eventually("the replica is online", || {
        let line = wire.info("replication", "slave0");
        if line.contains("state=online") { Ok(()) } else { Err(line) }
    });
    ([first, second], primary, replica)
}

pub(crate) fn shutdown_timeout() {
    let (_temp, mut primary, replica) = pair(&[], &[]);
    let mut wire = primary.wire();
    ok(&mut wire, "CONFIG SET shutdown-timeout 1");
    replica.signal(Signal::STOP);
    await_halted(replica.pid());
    ok(&mut wire, "SET k v");
    let start = Instant::now();
    primary.signal(Signal::TERM);
    primary.await_end();
    let took = start.elapsed();
    // The default is ten seconds.
    assert!(took >= Duration::from_secs(1) && took < Duration::from_secs(9), "{took:?}");
}

pub(crate) fn bind() {
    let (_temp, server) = start(&["--bind", "127.0.0.1", "127.0.0.2"]);
    let reaches = |port: u16| {
        let address = ([127, 0, 0, 2], port).into();
        TcpStream::connect_timeout(&address, Duration::from_secs(5)).is_ok()
    };
    assert!(reaches(server.port));
    let (_other, without) = start(&[]);
    assert!(!reaches(without.port));
    // The port stays, and who is connected too.
    let mut wire = without.wire();
    for (addresses, is_reached) in
        [("127.0.0.1 127.0.0.2", true), ("127.0.0.1", false), ("*", true)]
    {
        assert_eq!(wire.ask(&["CONFIG", "SET", "bind", addresses]).text(), "OK", "{addresses}");
        eventually(addresses, || match reaches(without.port) == is_reached {
            true => Ok(()),
            false => Err(format!("reached: {}", !is_reached)),
        });
        assert_eq!(without.say("PING").text(), "PONG");
    }
}

/// An address of this machine that is not a loopback address, for the duration of a test.
struct OuterAddress;

impl OuterAddress {
    const IP: Ipv4Addr = Ipv4Addr::new(10, 231, 255, 1);

    fn add() -> OuterAddress {
        assert!(OuterAddress::change("replace"), "adding an address needs root and ip");
        OuterAddress
    }

    fn change(verb: &str) -> bool {
        let words = ["addr", verb, &format!("{}/32", OuterAddress::IP), "dev", "lo"];
        std::process::Command::new("ip").args(words).status().is_ok_and(|status| status.success())
    }
}

impl Drop for OuterAddress {
    fn drop(&mut self) {
        OuterAddress::change("del");
    }
}

pub(crate) fn protected_mode() {
    let _address = OuterAddress::add();
    let (_temp, server) = start(&["--bind", "0.0.0.0"]);
    let from_outside = || {
        let address = (OuterAddress::IP, server.port).into();
        let mut wire = Wire::connect_to(address, Duration::from_secs(5)).expect("it listens");
        wire.try_ask(&["PING"]).map_or_else(|error| error.to_string(), |reply| reply.text())
    };
    assert_ne!(from_outside(), "PONG");
    ok(&mut server.wire(), "CONFIG SET protected-mode no");
    assert_eq!(from_outside(), "PONG");
}

pub(crate) fn tcp_backlog() {
    let taken = |backlog: &str| {
        let (_temp, server) = start(&["--tcp-backlog", backlog]);
        server.signal(Signal::STOP);
        await_halted(server.pid());
        let address = ([127, 0, 0, 1], server.port).into();
        let connect = |_| TcpStream::connect_timeout(&address, Duration::from_millis(200)).ok();
        let all: Vec<TcpStream> = (0..12).map_while(connect).collect();
        server.signal(Signal::CONT);
        all.len()
    };
    assert_eq!(taken("511"), 12);
    let few = taken("1");
    assert!(few < 12, "{few}");
}

pub(crate) fn tcp_keepalive() {
    let (_temp, server) = start(&[]);
    let has_timer = |seconds: u32| {
        ok(&mut server.wire(), &format!("CONFIG SET tcp-keepalive {seconds}"));
        // The port of a connection that is made after that.
        let socket = TcpStream::connect(("127.0.0.1", server.port)).expect("it listens");
        let mut wire = [socket];
        std::io::Write::write_all(&mut wire[0], b"PING\r\n").expect("sent");
        wire[0].read_exact(&mut [0; 7]).expect("an answer");
        let ports = [server.port, wire[0].local_addr().expect("an address").port()];
        let [local, remote] = ports.map(|port| format!(":{port:04X}"));
        eventually("the reply is acknowledged", || {
            let table = std::fs::read_to_string("/proc/net/tcp").expect("a table");
            let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let row = rows.find(|row| row[1].ends_with(&local) && row[2].ends_with(&remote));
            // Timer 1 retransmits, and hides timer 2, which is the one of keep-alive.
            match row.map(|row| &row[5][..2]) {
                None | Some("01") => Err("not yet".to_owned()),
                Some(timer) => Ok(timer == "02"),
            }
        })
    };
    assert!(has_timer(300));
    assert!(!has_timer(0));
}

pub(crate) fn io_threads() {
    let (_temp, server) = start(&["--io-threads", "3"]);
    assert_eq!(server.wire().info("server", "io_threads_active"), "3");
    // A thread sets its own name once it runs.
    eventually("three threads have the name of an I/O thread", || {
        let tasks = std::fs::read_dir(format!("/proc/{}/task", server.pid())).expect("it runs");
        let names: Vec<String> = tasks
            .filter_map(|task| std::fs::read_to_string(task.ok()?.path().join("comm")).ok())
            .collect();
        match names.iter().filter(|name| name.starts_with("io-")).count() {
            3 => Ok(()),
            _ => Err(format!("{names:?}")),
        }
    });
}

pub(crate) fn proto_max_bulk_len(wire: &mut Wire) {
    ok(wire, "CONFIG SET proto-max-bulk-len 1mb");
    wire.send(b"*2\r\n$4\r\nECHO\r\n$1048577\r\n").expect("sent");
    assert!(
        wire.read_reply().expect("an answer").is_error("ERR Protocol error: invalid bulk length")
    );
}

pub(crate) fn lfu_log_factor(wire: &mut Wire) {
    ok(wire, "CONFIG SET maxmemory-policy allkeys-lfu");
    let mut frequency = |factor: &str| {
        ok(wire, &format!("CONFIG SET lfu-log-factor {factor}"));
        ok(wire, &format!("SET k{factor} v"));
        (0..100).for_each(|_| drop(wire.say(&format!("GET k{factor}"))));
        wire.say(&format!("OBJECT FREQ k{factor}")).integer()
    };
    assert_eq!(frequency("0"), 105);
    assert!(frequency("1000000") < 20);
}

pub(crate) fn rdbcompression(wire: &mut Wire) {
    ok(wire, &format!("SET k {}", "x".repeat(1000)));
    let mut length = |value: &str| {
        ok(wire, &format!("CONFIG SET rdbcompression {value}"));
        let Reply::Bulk(dump) = wire.say("DUMP k") else { panic!("no payload") };
        dump.len()
    };
    assert!(length("no") > 1000);
    assert!(length("yes") < 100);
}

pub(crate) fn rdbchecksum() {
    let end = |value: &str| {
        let (_temp, server) = start(&["--rdbchecksum", value]);
        ok(&mut server.wire(), "SET k v");
        let mut wire = server.wire();
        wire.send(b"SYNC\r\n").expect("sent");
        // Empty lines come first, while the snapshot is made.
        let Reply::Bulk(payload) = wire.payload().expect("a snapshot") else {
            panic!("no payload")
        };
        payload[payload.len() - 8..].to_vec()
    };
    assert_eq!(end("no"), [0; 8]);
    assert_ne!(end("yes"), [0; 8]);
}

pub(crate) fn replicaof() {
    let announced = ["--replica-announce-ip", "10.9.8.7", "--replica-announce-port", "7654"];
    let (_temp, primary, _replica) = pair(&[], &announced);
    let line = primary.wire().info("replication", "slave0");
    assert!(line.starts_with("ip=10.9.8.7,port=7654,"), "{line}");
}

pub(crate) fn masterauth() {
    let (_temp, primary) = start(&["--requirepass", "secret"]);
    let (_other, replica) = start(&["--masterauth", "wrong"]);
    let mut wire = replica.wire();
    ok(&mut wire, &format!("REPLICAOF 127.0.0.1 {}", primary.port));
    let link = |wire: &mut Wire, wanted: &str| {
        eventually("the link is so", || {
            let status = wire.info("replication", "master_link_status");
            if status == wanted { Ok(()) } else { Err(status) }
        });
    };
    eventually("the password is refused", || {
        let text = replica.log_text();
        if text.contains("Unable to AUTH to PRIMARY") { Ok(()) } else { Err(text) }
    });
    ok(&mut wire, "CONFIG SET masterauth secret");
    link(&mut wire, "up");
    // A user who is not there is refused with the right password.
    ok(&mut wire, "CONFIG SET masteruser nobody");
    assert_eq!(primary_wire(&primary).say("CLIENT KILL TYPE replica").integer(), 1);
    link(&mut wire, "down");
    ok(&mut wire, "CONFIG SET masteruser default");
    link(&mut wire, "up");
}

pub(crate) fn primary_wire(primary: &Server) -> Wire {
    let mut wire = primary.wire();
    ok(&mut wire, "AUTH secret");
    wire
}

pub(crate) fn as_a_replica() {
    let (_temp, mut primary, replica) = pair(&[], &["--replica-priority", "77"]);
    let mut wire = replica.wire();
    assert_eq!(wire.info("replication", "slave_priority"), "77");
    assert!(wire.say("SET k v").is_error("READONLY"));
    ok(&mut wire, "CONFIG SET replica-read-only no");
    ok(&mut wire, "SET k v");
    ok(&mut wire, "CONFIG SET replica-serve-stale-data no");
    eventually("the replica knows that it is not stale", || match wire.say("GET k") {
        Reply::Bulk(_) => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    primary.kill();
    eventually("the replica knows that it is stale", || match wire.say("GET k") {
        reply if reply.is_error("MASTERDOWN") => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    ok(&mut wire, "CONFIG SET replica-serve-stale-data yes");
    assert_eq!(wire.say("GET k").text(), "v");
}

pub(crate) fn repl_backlog_size(wire: &mut Wire) {
    ok(wire, "CONFIG SET repl-backlog-size 3mb");
    assert_eq!(wire.info("replication", "repl_backlog_size"), (3 << 20).to_string());
}

pub(crate) fn repl_timeout() {
    let (_temp, primary, replica) = pair(&[], &[]);
    let mut wire = primary.wire();
    replica.signal(Signal::STOP);
    await_halted(replica.pid());
    // It reaches the session that is there, which has begun with 60 seconds.
    ok(&mut wire, "CONFIG SET repl-timeout 1");
    let start = Instant::now();
    eventually("the replica is given up", || {
        let replicas = wire.info("replication", "connected_slaves");
        if replicas == "0" { Ok(()) } else { Err(replicas) }
    });
    assert!(start.elapsed() < Duration::from_secs(30), "{:?}", start.elapsed());
    replica.signal(Signal::CONT);

    // And that of a replica, whose primary says nothing.
    let (_temp, primary, replica) = pair(&[], &[]);
    let mut wire = replica.wire();
    primary.signal(Signal::STOP);
    await_halted(primary.pid());
    ok(&mut wire, "CONFIG SET repl-timeout 1");
    let start = Instant::now();
    eventually("the primary is given up", || {
        let status = wire.info("replication", "master_link_status");
        if status == "down" { Ok(()) } else { Err(status) }
    });
    assert!(start.elapsed() < Duration::from_secs(30), "{:?}", start.elapsed());
    primary.signal(Signal::CONT);
}

pub(crate) fn repl_ping_replica_period() {
    let (_temp, primary, _replica) = pair(&[], &[]);
    let mut wire = primary.wire();
    let mut offset =
        || -> u64 { wire.info("replication", "master_repl_offset").parse().expect("a number") };
    ok(&mut primary.wire(), "CONFIG SET repl-ping-replica-period 1");
    let before = offset();
    let start = Instant::now();
    // Three pings of 14 bytes.
    eventually("pings are sent", || match offset() {
        now if now >= before + 42 => Ok(()),
        now => Err(now.to_string()),
    });
    assert!(start.elapsed() < Duration::from_secs(20), "{:?}", start.elapsed());
}

pub(crate) fn min_replicas_to_write(wire: &mut Wire) {
    ok(wire, "SET k v");
    ok(wire, "CONFIG SET min-replicas-to-write 1");
    assert!(wire.say("SET k v").is_error("NOREPLICAS"));
    ok(wire, "CONFIG SET min-replicas-to-write 0");
    ok(wire, "SET k v");
}

pub(crate) fn min_replicas_max_lag() {
    let (_temp, primary, replica) = pair(&["--min-replicas-to-write", "1"], &[]);
    let mut wire = primary.wire();
    let write = |wire: &mut Wire, is_taken: bool| {
        eventually("writes are taken, or not", || match wire.say("SET k v") {
            reply if reply.is_error("NOREPLICAS") != is_taken => Ok(()),
            reply => Err(format!("{reply:?}")),
        });
    };
    write(&mut wire, true);
    ok(&mut wire, "CONFIG SET min-replicas-max-lag 1");
    replica.signal(Signal::STOP);
    await_halted(replica.pid());
    let start = Instant::now();
    write(&mut wire, false);
    assert!(start.elapsed() < Duration::from_secs(9), "{:?}", start.elapsed());
    ok(&mut wire, "CONFIG SET min-replicas-max-lag 1000");
    write(&mut wire, true);
    replica.signal(Signal::CONT);
}

pub(crate) fn cluster() {
    let bus = free_ports(1);
    let (_temp, server) = start(&[
        "--cluster-enabled",
        "yes",
        "--cluster-config-file",
        "my.conf",
        "--cluster-port",
        &bus.to_string(),
    ]);
    let mut wire = server.wire();
    assert_eq!(wire.info("cluster", "cluster_enabled"), "1");
    eventually("the file is written", || {
        let file = std::fs::metadata(server.dir.join("my.conf"));
        file.map(drop).map_err(|error| error.to_string())
    });
    assert!(TcpStream::connect(("127.0.0.1", bus)).is_ok());

    // A part of the slots: the cluster is down, unless that is allowed.
    assert_eq!(wire.say("CLUSTER ADDSLOTSRANGE 0 16000").text(), "OK");
    assert!(wire.say("GET k{06S}").is_error("CLUSTERDOWN"));
    ok(&mut wire, "CONFIG SET cluster-allow-reads-when-down yes");
    // The core's view of it is published by another thread.
    eventually("reads are allowed", || match wire.say("GET k{06S}") {
        Reply::Null => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    assert!(wire.say("SET k{06S} v").is_error("CLUSTERDOWN"));
    ok(&mut wire, "CONFIG SET cluster-require-full-coverage no");
    eventually("a part of the slots is enough", || match wire.say("SET k{06S} v") {
        Reply::Status(_) => Ok(()),
        reply => Err(format!("{reply:?}")),
    });

    for line in ["ip 10.1.2.3", "port 7777", "tls-port 7778", "bus-port 7779", "hostname a.example"]
    {
        ok(&mut wire, &format!("CONFIG SET cluster-announce-{line}"));
    }
    let nodes = wire.say("CLUSTER NODES").text();
    assert!(nodes.contains(" 10.1.2.3:7777@7779,a.example "), "{nodes}");
    for line in ["ipv4 10.4.4.4", "ipv6 cafe::4", "port 6400", "tls-port 6401"] {
        ok(&mut wire, &format!("CONFIG SET cluster-announce-client-{line}"));
    }
    let nodes = wire.say("CLUSTER NODES").text();
    assert!(nodes.contains(" 10.4.4.4:6400@7779,a.example "), "{nodes}");
    let shards = format!("{:?}", wire.say("CLUSTER SHARDS"));
    assert!(shards.contains("Integer(6401)"), "{shards}");
    for (name, value) in [("ipv4", ""), ("port", "0"), ("tls-port", "0")] {
        let name = format!("cluster-announce-client-{name}");
        assert_eq!(wire.ask(&["CONFIG", "SET", &name, value]).text(), "OK");
    }
    // The remaining address is for clients that connect over IPv6.
    eventually("the file has it", || {
        let text = std::fs::read_to_string(server.dir.join("my.conf")).unwrap_or_default();
        if text.contains(",client-ipv6=cafe::4,shard-id=") { Ok(()) } else { Err(text) }
    });
    let shards = format!("{:?}", wire.say("CLUSTER SHARDS"));
    assert!(shards.contains("Integer(7778)"), "{shards}");
    let endpoint =
        |wire: &mut Wire| wire.say("CLUSTER SLOTS").array()[0].array()[2].array()[0].clone();
    assert_eq!(endpoint(&mut wire).text(), "10.1.2.3");
    ok(&mut wire, "CONFIG SET cluster-preferred-endpoint-type hostname");
    assert_eq!(endpoint(&mut wire).text(), "a.example");
}

/// A directive, a value, what makes a key, and its encoding by default and with that value.
const ENCODINGS: &[(&str, &str, &str, &str, &str)] = &[
    ("hash-max-listpack-entries", "1", "HSET k a 1 b 2", "listpack", "hashtable"),
    ("hash-max-listpack-value", "2", "HSET k a 123", "listpack", "hashtable"),
    ("list-max-listpack-size", "1", "RPUSH k a b", "listpack", "quicklist"),
    ("set-max-intset-entries", "1", "SADD k 1 2", "intset", "listpack"),
    ("set-max-listpack-entries", "1", "SADD k a b", "listpack", "hashtable"),
    ("set-max-listpack-value", "2", "SADD k abc", "listpack", "hashtable"),
    ("zset-max-listpack-entries", "1", "ZADD k 1 a 2 b", "listpack", "skiplist"),
    ("zset-max-listpack-value", "2", "ZADD k 1 abc", "listpack", "skiplist"),
];

/// Servers with the same secret have each key in the same place.
pub(crate) fn hash_seed() {
    let walk = |secret: &str| {
        let (_temp, server) = start(&["--hash-seed", secret]);
        let mut wire = server.wire();
        (0..100).for_each(|key| ok(&mut wire, &format!("SET {key} x")));
        wire.say("SCAN 0 COUNT 20")
    };
    assert_eq!(walk("one"), walk("one"));
    assert_ne!(walk("one"), walk("another"));
}

pub(crate) fn encodings(wire: &mut Wire) {
    for (name, value, make, by_default, with_it) in ENCODINGS {
        let before = wire.say(&format!("CONFIG GET {name}")).array()[1].text();
        wire.say(make);
        assert_eq!(wire.say("OBJECT ENCODING k").text(), *by_default, "{name}");
        assert_eq!(wire.say("DEL k").integer(), 1);
        ok(wire, &format!("CONFIG SET {name} {value}"));
        wire.say(make);
        assert_eq!(wire.say("OBJECT ENCODING k").text(), *with_it, "{name}");
        assert_eq!(wire.say("DEL k").integer(), 1);
        ok(wire, &format!("CONFIG SET {name} {before}"));
    }
}

pub(crate) fn list_compress_depth(wire: &mut Wire) {
    let mut memory = |depth: u32| {
        ok(wire, &format!("CONFIG SET list-compress-depth {depth}"));
        let key = format!("k{depth}");
        (0..20).for_each(|_| drop(wire.say(&format!("RPUSH {key} {}", "x".repeat(4000)))));
        wire.say(&format!("MEMORY USAGE {key} SAMPLES 0")).integer()
    };
    let (plain, compressed) = (memory(0), memory(1));
    assert!(compressed * 2 < plain, "{compressed} and {plain}");
}

pub(crate) fn stream_nodes(wire: &mut Wire) {
    let mut nodes = |name: &str, value: &str| {
        ok(wire, &format!("CONFIG SET {name} {value}"));
        (1..=6).for_each(|id| drop(wire.say(&format!("XADD {name}{value} {id}-1 field value"))));
        let info = wire.say(&format!("XINFO STREAM {name}{value}"));
        let at = info
            .array()
            .iter()
            .position(|item| matches!(item, Reply::Bulk(name) if name == b"radix-tree-nodes"));
        info.array()[at.expect("the field") + 1].integer()
    };
    assert!(nodes("stream-node-max-entries", "100") < nodes("stream-node-max-entries", "1"));
    let many = nodes("stream-node-max-entries", "50");
    assert!(many < nodes("stream-node-max-bytes", "1"));
}

pub(crate) fn hll_sparse_max_bytes(wire: &mut Wire) {
    wire.say("PFADD k a b c");
    assert_eq!(wire.say("PFDEBUG ENCODING k").text(), "sparse");
    ok(wire, "CONFIG SET hll-sparse-max-bytes 1");
    wire.say("PFADD other a b c");
    assert_eq!(wire.say("PFDEBUG ENCODING other").text(), "dense");
}

pub(crate) fn availability_zone(wire: &mut Wire) {
    let usual = wire.say("HELLO 2").array().len();
    ok(wire, "CONFIG SET availability-zone north");
    assert_eq!(wire.info("server", "availability_zone"), "north");
    let more: Vec<String> = wire.say("HELLO 2").array()[usual..].iter().map(Reply::text).collect();
    assert_eq!(more, ["availability_zone", "north"]);
}

pub(crate) fn replica_announced(wire: &mut Wire) {
    ok(wire, "REPLICAOF 127.0.0.1 1");
    assert_eq!(wire.info("replication", "replica_announced"), "1");
    ok(wire, "CONFIG SET replica-announced no");
    assert_eq!(wire.info("replication", "replica_announced"), "0");
}

pub(crate) fn bind_source_addr() {
    for (is_cluster, line) in [
        ("no", "REPLICAOF 127.0.0.1 PORT"),
        ("no", "MIGRATE 127.0.0.1 PORT k 0 200"),
        ("yes", "CLUSTER MEET 127.0.0.1 1 PORT"),
    ] {
        let peer = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        peer.set_nonblocking(true).expect("a socket");
        let (_temp, server) =
            start(&["--bind-source-addr", "127.0.0.7", "--cluster-enabled", is_cluster]);
        server.say("SET k v");
        server.say(&line.replace("PORT", &peer.local_addr().expect("bound").port().to_string()));
        let (_, source) = eventually(line, || peer.accept().map_err(|error| error.to_string()));
        assert_eq!(source.ip().to_string(), "127.0.0.7", "{line}");
    }
}
