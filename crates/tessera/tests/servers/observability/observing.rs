//! Seeing into a running node: MONITOR over several I/O threads, the command log, LATENCY.

use crate::common::eventually;
use std::time::Duration;
use tessera_testkit::{Reply, Server, Wire, command, start};

fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

/// A client in MONITOR.
fn monitor(server: &Server) -> Wire {
    let mut wire = server.wire();
    ok(&mut wire, "MONITOR");
    wire
}

/// The command of the next line, behind its time and client.
fn seen(monitor: &mut Wire) -> String {
    let line = monitor.read_reply().expect("a line").text();
    let (_, command) = line.split_once("] ").expect("a client in brackets");
    command.to_owned()
}

/// The arguments of the entries of a log, the newest first.
fn logged(wire: &mut Wire, ask: &str) -> Vec<String> {
    let words = |entry: &Reply| {
        let args = entry.array()[3].array().iter().map(Reply::text);
        args.collect::<Vec<_>>().join(" ")
    };
    wire.say(ask).array().iter().map(words).collect()
}

#[test]
fn monitors_see_the_clients_of_all_threads_in_one_order() {
    const WRITERS: usize = 6;
    const WRITES: usize = 500;
    let (_temp, server) = start(&["--io-threads", "4"]);
    // Connections go to the threads in turn.
    let mut monitors: Vec<Wire> = (0..4).map(|_| monitor(&server)).collect();
    std::thread::scope(|scope| {
        for writer in 0..WRITERS {
            let mut wire = server.wire();
            scope.spawn(move || {
                for number in 0..WRITES {
                    ok(&mut wire, &format!("SET {writer} {number}"));
                }
            });
        }
    });
    let lines: Vec<Vec<String>> = monitors
        .iter_mut()
        .map(|monitor| {
            (0..WRITERS * WRITES).map(|_| monitor.read_reply().unwrap().text()).collect()
        })
        .collect();
    // The order, and the times, are the same for all.
    assert!(lines.windows(2).all(|pair| pair[0] == pair[1]));
    let times: Vec<f64> =
        lines[0].iter().map(|line| line.split_once(' ').unwrap().0.parse().unwrap()).collect();
    assert!(times.is_sorted());
    for writer in 0..WRITERS {
        let own = format!("\"SET\" \"{writer}\" ");
        let written = lines[0].iter().filter_map(|line| line.split_once(&own));
        let numbers: Vec<String> = written.map(|(_, number)| number.to_owned()).collect();
        let all: Vec<String> = (0..WRITES).map(|number| format!("\"{number}\"")).collect();
        assert_eq!(numbers, all, "{writer}");
    }
}

#[test]
fn reset_ends_monitoring_and_who_does_not_read_is_disconnected() {
    let (_temp, server) = start(&["--io-threads", "2", "--requirepass", "secret"]);
    let mut wire = server.wire();
    ok(&mut wire, "AUTH secret");
    // Nothing is shown while the server loads, which may not be over where a password is asked for.
    eventually("it has loaded", || match wire.say("PING") {
        Reply::Status(_) => Ok(()),
        loading => Err(loading.text()),
    });
    let mut first = server.wire();
    ok(&mut first, "AUTH secret");
    ok(&mut first, "MONITOR");
    ok(&mut wire, "AUTH secret");
    assert_eq!(seen(&mut first), r#""AUTH" "(redacted)""#);
    assert!(wire.say("CLIENT LIST").text().contains("flags=O "));
    assert_eq!(first.say("RESET").text(), "RESET");
    assert!(!wire.say("CLIENT LIST").text().contains("flags=O "));
    ok(&mut first, "AUTH secret");
    assert_eq!(first.say("PING").text(), "PONG", "nothing stands before it");

    let limit = ["CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0"];
    assert_eq!(wire.ask(&limit).text(), "OK");
    ok(&mut first, "MONITOR");
    let large = command(&["ECHO", &"x".repeat(100_000)]);
    eventually("the monitor is disconnected", || {
        wire.send(&large).map_err(|error| error.to_string())?;
        wire.read_reply().map_err(|error| error.to_string())?;
        let clients = wire.say("CLIENT LIST").text();
        if clients.contains("flags=O ") { Err(clients) } else { Ok(()) }
    });
}

#[test]
fn a_user_that_may_not_monitor_any_more_is_disconnected() {
    let (_temp, server) = start(&[]);
    let mut admin = server.wire();
    ok(&mut admin, "ACL SETUSER eye on nopass ~* +@all");
    let mut wire = server.wire();
    ok(&mut wire, "AUTH eye x");
    ok(&mut wire, "MONITOR");
    ok(&mut admin, "ACL SETUSER eye resetkeys ~a");
    ok(&mut admin, "SET k v");
    assert_eq!(seen(&mut wire), r#""SET" "k" "v""#);
    ok(&mut admin, "ACL SETUSER eye -monitor");
    assert!(wire.is_closed_by_peer());
}

#[test]
fn single_slow_commands_are_logged_among_quick_ones() {
    let (_temp, server) = start(&["--enable-debug-command", "yes", "--io-threads", "2"]);
    let mut wire = server.wire();
    ok(&mut wire, "CLIENT SETNAME me");
    // In one batch, before and behind others.
    let lines = ["SET a 1", "SET a 2", "DEBUG SLEEP 0.05", "SET a 3", "GET a"];
    wire.send(format!("{}\r\n", lines.join("\r\n")).as_bytes()).expect("it is connected");
    lines.iter().for_each(|_| drop(wire.read_reply().expect("an answer")));
    let entries = wire.say("SLOWLOG GET");
    let [entry] = entries.array() else { panic!("{entries:?}") };
    let [id, time, took, args, addr, name] = entry.array() else { panic!("{entry:?}") };
    let args: Vec<String> = args.array().iter().map(Reply::text).collect();
    assert_eq!((id.integer(), args.join(" ").as_str()), (0, "DEBUG SLEEP 0.05"));
    assert!((50_000..5_000_000).contains(&took.integer()), "{took:?}");
    assert!(time.integer() > 1_700_000_000);
    assert!(addr.text().starts_with("127.0.0.1:") && name.text() == "me");
    assert_eq!(wire.say("COMMANDLOG LEN slow").integer(), 1);

    // A threshold of 0 logs every command, even within a pipeline.
    ok(&mut wire, "CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 4");
    wire.send(b"SET a 1\r\nSET a 2\r\nSET a 3\r\n").expect("it is connected");
    (0..3).for_each(|_| drop(wire.read_reply().expect("an answer")));
    let kept = logged(&mut wire, "SLOWLOG GET -1");
    assert_eq!(kept[..3], ["SET a 3", "SET a 2", "SET a 1"]);
    assert_eq!(kept.len(), 4);
}

#[test]
fn large_requests_and_answers_are_logged() {
    let (_temp, server) = start(&[]);
    let mut wire = server.wire();
    let limits = "commandlog-request-larger-than 2000 commandlog-reply-larger-than 3000 \
                  commandlog-large-request-max-len 2 commandlog-large-reply-max-len 2";
    ok(&mut wire, &format!("CONFIG SET {limits}"));
    for (key, size) in [("a", 1000), ("b", 2500), ("c", 3500)] {
        ok(&mut wire, &format!("SET {key} {}", "x".repeat(size)));
        wire.say(&format!("GET {key}"));
    }
    let kept = format!("{}... (2372 more bytes)", "x".repeat(128));
    let large = logged(&mut wire, "COMMANDLOG GET -1 large-request");
    assert_eq!((large.len(), &large[1]), (2, &format!("SET b {kept}")));
    assert_eq!(logged(&mut wire, "COMMANDLOG GET -1 large-reply"), ["GET c"]);
    ok(&mut wire, "COMMANDLOG RESET large-request");
    assert_eq!(wire.say("COMMANDLOG LEN large-request").integer(), 0);
}

#[test]
fn a_blocked_command_is_logged_when_it_is_answered() {
    let (_temp, server) = start(&["--slowlog-log-slower-than", "0"]);
    let (mut wire, mut waiting) = (server.wire(), server.wire());
    waiting.send(b"BLPOP l 0\r\n").expect("it is connected");
    eventually("it waits", || match wire.info("clients", "blocked_clients").as_str() {
        "1" => Ok(()),
        other => Err(other.to_owned()),
    });
    let has_it = |wire: &mut Wire| logged(wire, "SLOWLOG GET -1").contains(&"BLPOP l 0".to_owned());
    assert!(!has_it(&mut wire));
    std::thread::sleep(Duration::from_millis(50));
    wire.say("LPUSH l x");
    waiting.read_reply().expect("an element");
    assert!(has_it(&mut wire));
    let entries = wire.say("SLOWLOG GET -1");
    let took = entries.array().iter().map(|entry| entry.array()[2].integer()).max();
    assert!(took < Some(50_000), "waiting does not count: {entries:?}");
}

#[test]
fn delays_are_kept_by_what_was_done() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    ok(&mut wire, "DEBUG SLEEP 0.02");
    assert!(wire.say("LATENCY LATEST").array().is_empty(), "nobody has asked for it");
    ok(&mut wire, "CONFIG SET latency-monitor-threshold 20");
    ok(&mut wire, "DEBUG SLEEP 0.01");
    ok(&mut wire, "DEBUG SLEEP 0.03");
    let latest = wire.say("LATENCY LATEST");
    let [event] = latest.array() else { panic!("{latest:?}") };
    assert_eq!(event.array()[0].text(), "command");
    assert!(event.array()[3].integer() >= 30);
    assert_eq!(wire.say("LATENCY HISTORY command").array().len(), 1);
    assert!(wire.say("LATENCY GRAPH command").text().starts_with("command - high "));
    assert!(wire.say("LATENCY DOCTOR").text().contains("1. command: 1 delays"));
    assert_eq!(wire.say("LATENCY RESET command").integer(), 1);
}

#[test]
fn times_are_counted_by_their_length() {
    let (_temp, server) = start(&["--io-threads", "2"]);
    let mut wires = [server.wire(), server.wire()];
    for wire in &mut wires {
        wire.send(&b"SET a 1\r\n".repeat(100)).expect("it is connected");
        (0..100).for_each(|_| drop(wire.read_reply().expect("an answer")));
    }
    let [wire, _] = &mut wires;
    let all = wire.say("LATENCY HISTOGRAM set");
    let [name, times] = all.array() else { panic!("{all:?}") };
    let [_, calls, _, powers] = times.array() else { panic!("{times:?}") };
    assert_eq!((name.text().as_str(), calls.integer()), ("set", 200));
    assert_eq!(powers.array().last().map(Reply::integer), Some(200));
    let percentiles = ["CONFIG", "SET", "latency-tracking-info-percentiles", "50 100"];
    assert_eq!(wire.ask(&percentiles).text(), "OK");
    let shown = wire.info("latencystats", "latency_percentiles_usec_set");
    assert!(shown.starts_with("p50=") && shown.contains(",p100="), "{shown}");

    ok(wire, "CONFIG SET latency-tracking no");
    ok(wire, "CONFIG RESETSTAT");
    ok(wire, "SET a 1");
    assert!(wire.say("LATENCY HISTOGRAM").array().is_empty());
}

#[test]
fn hot_keys_are_those_that_take_most() {
    let (_temp, server) = start(&["--io-threads", "2"]);
    let mut wires = [server.wire(), server.wire()];
    let mut admin = server.wire();
    let mut field = |name: &str| {
        let reply = admin.say("HOTKEYS GET");
        let fields = reply.array()[0].array().to_vec();
        let at = fields.iter().step_by(2).position(|field| field.text() == name);
        at.map(|at| fields[2 * at + 1].clone())
    };
    let mut control = server.wire();
    control.say("SET before 1");
    assert_eq!(control.say("HOTKEYS START METRICS 2 CPU NET COUNT 2").text(), "OK");
    assert!(control.say("HOTKEYS START METRICS 1 CPU").is_error("ERR hotkey tracking session"));
    assert!(control.say("HOTKEYS RESET").is_error("ERR hotkey tracking session in progress"));

    // When clients of both threads use one key most, in transactions and scripts too.
    let value = "v".repeat(1000);
    for wire in &mut wires {
        wire.say("PING");
        for number in 0..300 {
            wire.say(&format!("SET cold{number} 1"));
            wire.say(&format!("SET hot {value}"));
            wire.say(&format!("GETRANGE warm{{x}} 0 {number}"));
        }
        for line in ["MULTI", "SET hot 1", "EXEC"] {
            wire.say(line);
        }
        wire.ask(&["EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", "1", "hot", &value]);
    }
    // Then it is found, with all that it took.
    let by_bytes = field("by-net-bytes").expect("it was asked for");
    let [first, bytes, second, less] = by_bytes.array() else { panic!("{by_bytes:?}") };
    assert_eq!((first.text(), second.text()), ("hot".to_owned(), "warm{x}".to_owned()));
    let set = command(&["SET", "hot", &value]).len() + 5;
    let spent = bytes.integer() as usize;
    assert!((600 * set..610 * set).contains(&spent), "{spent} bytes, {set} for each");
    assert!(less.integer() > 600 * 20 && less.integer() < bytes.integer() / 10, "{by_bytes:?}");
    assert!(field("by-cpu-time-us").expect("it was asked for").array().len() <= 4);
    assert_eq!(field("tracking-active").map(|active| active.integer()), Some(1));
    let total = field("net-bytes-all-commands-all-slots").expect("it is there").integer();
    assert!(total > bytes.integer() + less.integer(), "{total}");

    // When the search is over, nothing is added to it.
    assert_eq!(control.say("HOTKEYS STOP").text(), "OK");
    assert_eq!(control.say("HOTKEYS STOP"), Reply::Null);
    wires[0].say("GET hot");
    assert_eq!(field("net-bytes-all-commands-all-slots").expect("it is there").integer(), total);
    assert_eq!(control.say("HOTKEYS RESET").text(), "OK");
    assert_eq!(control.say("HOTKEYS GET"), Reply::Null);

    // The usage of all calls is estimated from a tenth of them.
    assert_eq!(control.say("HOTKEYS START METRICS 1 NET SAMPLE 10 DURATION 1").text(), "OK");
    wires[0].say("PING");
    let many = command(&["GET", "hot"]).repeat(5000);
    wires[0].send(&many).expect("it is read");
    (0..5000).for_each(|_| assert!(!wires[0].read_reply().expect("an answer").is_error("")));
    let total = field("net-bytes-all-commands-all-slots").expect("it is there").integer();
    let seen = field("by-net-bytes").expect("it was asked for").array()[1].integer();
    assert!((total * 7 / 10..total * 13 / 10).contains(&seen), "{seen} of {total}");
    eventually("it ends by itself", || match field("tracking-active") {
        Some(Reply::Integer(0)) => Ok(()),
        active => Err(format!("{active:?}")),
    });
}

#[test]
fn sizes_of_values_are_counted_when_their_section_is_named() {
    let (_temp, server) = start(&["--enable-debug-command", "yes"]);
    let mut wire = server.wire();
    assert_eq!(wire.say("INFO keysizes").text(), "# Keysizes\r\n");
    wire.ask(&["SET", "empty", ""]);
    for line in [
        "DEBUG POPULATE 5000 key 31",
        "SET number -123",
        "SETRANGE long 2047 x",
        "RPUSH list a b c",
        "SADD set 1 2 3 4",
        "ZADD sorted 1 a",
        "XADD stream * a b",
        "SELECT 3",
        "HSET hash a 1 b 2",
    ] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    let expected = "# Keysizes\r\n\
        db0_distrib_strings_sizes:0=1,4=1,16=5000,2K=1\r\n\
        db0_distrib_lists_items:2=1\r\n\
        db0_distrib_sets_items:4=1\r\n\
        db0_distrib_zsets_items:1=1\r\n\
        db3_distrib_hashes_items:2=1\r\n";
    let both = format!("# Cluster\r\ncluster_enabled:0\r\n\r\n{expected}");
    assert_eq!(wire.say("INFO keysizes cluster").text(), both);
    assert!(!wire.say("INFO everything").text().contains("Keysizes"));
    assert_eq!(wire.ask(&["EVAL", "return redis.call('INFO', 'keysizes')", "0"]).text(), expected);
    for line in ["MULTI", "INFO keysizes", "DEL hash"] {
        wire.say(line);
    }
    assert_eq!(wire.say("EXEC").array()[0].text(), expected);
}

#[test]
fn others_are_served_while_sizes_are_counted() {
    let (_temp, server) = start(&["--io-threads", "1"]);
    let [mut script, mut counting, mut other] = [(); 3].map(|()| server.wire());
    other.say("SET k v");
    // Given: the walk cannot end, since a script holds a slot.
    for (wire, line, shown) in [
        (&mut script, "EVAL 'while true do end' 1 k\r\n", " cmd=eval "),
        (&mut counting, "INFO keysizes\r\n", " cmd=info "),
    ] {
        wire.send(line.as_bytes()).expect("sent");
        eventually("the command runs", || {
            let clients = other.say("CLIENT LIST").text();
            if clients.contains(shown) { Ok(()) } else { Err(clients) }
        });
    }
    assert_eq!(other.say("CONFIG SET timeout 0").text(), "OK");
    assert_eq!(other.say("SCRIPT KILL").text(), "OK");
    assert!(counting.read_reply().expect("an answer").text().ends_with("_sizes:1=1\r\n"));
}

/// Has `replica` follow `primary`, and waits until it does.
fn follow(replica: &mut Wire, primary: &Server) {
    ok(replica, &format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("the link is up", || {
        let status = replica.info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
}

#[test]
fn a_replica_times_the_commands_of_its_primary() {
    let ((_first, primary), (_second, replica)) = (start(&[]), start(&[]));
    let (mut writer, mut wire) = (primary.wire(), replica.wire());
    follow(&mut wire, &primary);
    writer.send("INCR n\r\n".repeat(100).as_bytes()).expect("it is connected");
    (0..100).for_each(|_| drop(writer.read_reply().expect("an answer")));
    assert_eq!(writer.say("WAIT 1 0").integer(), 1);
    let stats = wire.info("commandstats", "cmdstat_incr");
    assert!(stats.starts_with("calls=100,") && !stats.contains(",usec=0,"), "{stats}");
    assert_eq!(wire.say("LATENCY HISTOGRAM incr").array()[1].array()[1].integer(), 100);

    ok(&mut wire, "CONFIG SET slowlog-log-slower-than 0");
    for line in ["SET a 1", "MULTI", "SET b 2", "SET c 3", "EXEC", "WAIT 1 0"] {
        writer.say(line);
    }
    let mut slow = logged(&mut wire, "SLOWLOG GET -1");
    slow.retain(|line| line.starts_with("SET"));
    assert_eq!(slow, ["SET c 3", "SET b 2", "SET a 1"]);
}

#[test]
fn the_large_reply_of_a_blocked_command_is_logged() {
    let (_temp, server) = start(&["--slowlog-log-slower-than", "-1"]);
    let (mut wire, mut waiting) = (server.wire(), server.wire());
    waiting.send(b"BLPOP l 0\r\n").expect("it is connected");
    eventually("it waits", || {
        let blocked = wire.info("clients", "blocked_clients");
        if blocked == "1" { Ok(()) } else { Err(blocked) }
    });
    wire.ask(&["RPUSH", "l", &"x".repeat(2 << 20)]);
    waiting.read_reply().expect("the element");
    assert_eq!(logged(&mut wire, "COMMANDLOG GET -1 large-reply"), ["BLPOP l 0"]);
}

#[test]
fn client_list_counts_the_traffic_of_replication() {
    let ((_first, primary), (_second, replica)) = (start(&[]), start(&[]));
    follow(&mut replica.wire(), &primary);
    primary.wire().ask(&["SET", "k", &"x".repeat(100_000)]);
    for (server, kind, field, expected) in [
        (&primary, "replica", "tot-net-out=", 100_000..110_000),
        (&replica, "master", "tot-net-in=", 100_000..110_000),
        (&replica, "master", "tot-net-out=", 1..10_000),
    ] {
        eventually(field, || {
            let line = server.say(&format!("CLIENT LIST TYPE {kind}")).text();
            let bytes = line.split(' ').find_map(|word| word.strip_prefix(field)?.parse().ok());
            if expected.contains(&bytes.unwrap_or(0)) { Ok(()) } else { Err(line) }
        });
    }
}

#[test]
fn the_verbose_log_has_connections_and_protocol_errors_without_their_data() {
    let (_temp, server) = start(&[]);
    let offend = || {
        let mut wire = server.wire();
        wire.send(b"*1\r\nsecret\r\n").expect("it is connected");
        assert!(wire.read_reply().expect("an answer").is_error("ERR Protocol error"));
    };
    let lines = ["Accepted 127.0.0.1:", "Protocol error (expected '$', got '?') from client"];
    let counts = || lines.map(|line| server.log_text().matches(line).count());
    offend();
    assert_eq!(counts(), [0, 0]);
    ok(&mut server.wire(), "CONFIG SET loglevel verbose");
    (0..100).for_each(|_| offend());
    assert!(counts().iter().all(|count| (1..100).contains(count)), "{:?}", counts());
    assert!(!server.log_text().contains("secret"));
}

#[test]
fn a_malformed_request_is_logged_only_if_user_data_is_not_hidden() {
    let (_temp, server) = start(&["--loglevel", "verbose"]);
    for (hides, shown) in [("yes", "*redacted*"), ("no", r"*2\r\n$3\r\nGET\r\n$oops")] {
        let mut wire = server.wire();
        ok(&mut wire, &format!("CONFIG SET hide-user-data-from-log {hides}"));
        wire.send(b"*2\r\n$3\r\nGET\r\n$oops\r\n").expect("it is connected");
        assert!(wire.read_reply().expect("an answer").is_error("ERR Protocol error"));
        assert!(server.log_text().contains(&format!("Query buffer: {shown}\n")), "{hides}");
    }
}

#[test]
fn a_paused_client_is_listed_as_blocked_in_its_command() {
    let (_temp, server) = start(&[]);
    let (mut wire, mut writer) = (server.wire(), server.wire());
    ok(&mut wire, "CLIENT PAUSE 100000 WRITE");
    writer.send(&command(&["SET", "key", "v"])).expect("sent");
    eventually("it is listed", || {
        let list = wire.say("CLIENT LIST FLAGS b").text();
        if list.contains(" cmd=set ") { Ok(()) } else { Err(list) }
    });
    ok(&mut wire, "CLIENT UNPAUSE");
    assert_eq!(writer.read_reply().expect("an answer").text(), "OK");
    assert_eq!(wire.say("CLIENT LIST FLAGS b").text(), "");
}

#[test]
fn a_link_that_is_not_up_has_no_offset_and_acts_for_no_user() {
    let (_temp, server) = start(&["--replicaof", "127.0.0.1", "1"]);
    let mut wire = server.wire();
    assert_eq!(wire.say("ROLE").array()[4].integer(), -1);
    eventually("the link is listed", || {
        let list = wire.say("CLIENT LIST TYPE master").text();
        if list.contains(" user=(superuser) ") { Ok(()) } else { Err(list) }
    });
    assert_eq!(wire.say("CLIENT KILL USER default").integer(), 0);
}

#[test]
fn a_memory_limit_below_the_present_use_is_warned_of() {
    let (_temp, server) = start(&[]);
    for (limit, warnings) in [("10gb", 0), ("0", 0), ("1", 1)] {
        ok(&mut server.wire(), &format!("CONFIG SET maxmemory {limit}"));
        assert_eq!(server.log_text().matches("the new maxmemory value").count(), warnings);
    }
}

#[test]
fn info_has_the_lines_of_cluster_info() {
    let (_temp, server) = start(&["--cluster-enabled", "yes"]);
    let mut wire = server.wire();
    assert_eq!(wire.say("CLUSTER ADDSLOTS 1 2 3").text(), "OK");
    let section = format!("# Cluster Info\r\n{}", wire.say("CLUSTER INFO").text());
    assert!(section.contains("cluster_slots_assigned:3\r\n"), "{section}");
    assert_eq!(wire.say("INFO cluster_info").text(), section);
    assert!(wire.say("INFO everything").text().contains(&section));
    assert!(!wire.say("INFO").text().contains("# Cluster Info"));
    let script = "redis.call('ping') return redis.call('info', 'cluster_info')";
    assert_eq!(wire.ask(&["EVAL", script, "0"]).text(), section);
}

#[test]
fn a_fatal_signal_is_reported_once_and_ends_the_server() {
    use rustix::process::Signal;
    use std::os::unix::process::ExitStatusExt;
    let by_us = format!("crashed by signal: 6 (SIGABRT), sent by process {}", std::process::id());
    for (command, signal, words) in [
        (None, Signal::ABORT, by_us.as_str()),
        (Some("DEBUG SEGFAULT\r\n"), Signal::SEGV, "crashed by signal: 11 (SIGSEGV)"),
        (Some("DEBUG PANIC\r\n"), Signal::ABORT, "has met a mistake of its own"),
    ] {
        let (_temp, mut server) = start(&["--enable-debug-command", "yes"]);
        let mut wire = server.wire();
        match command {
            Some(command) => wire.send(command.as_bytes()).expect("sent"),
            None => server.signal(signal),
        }
        assert_eq!(server.await_end().signal(), Some(signal.as_raw()));
        let log = server.log_text();
        assert!(log.contains(words) && log.matches("BUG REPORT END").count() == 1, "{log}");
        if command == Some("DEBUG PANIC\r\n") {
            assert!(log.contains(" at crates/") && log.contains(".rs:"), "{log}");
        }
    }
}

#[test]
fn sigalrm_does_not_end_the_server() {
    let (_temp, server) = start(&[]);
    server.signal(rustix::process::Signal::ALARM);
    eventually("it is logged", || {
        let log = server.log_text();
        if log.contains("Received SIGALRM") { Ok(()) } else { Err(log) }
    });
    assert_eq!(server.say("PING").text(), "PONG");
}
