//! `tessera up` as a user runs it: what it prints, which signals end it, what it leaves behind.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::common::certificates::connect_trusting;
use crate::common::cluster::seen_by;
use crate::common::http::get;
use crate::common::load::{Writer, assert_holds};
use crate::common::{TESSERA, eventually, free_ports};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tessera_testkit::Wire;

/// How far above its port a node has its proxy port.
const PROXY_OFFSET: u16 = 12_650;

/// An `up` that is ended, with its nodes, when the test ends.
pub(crate) struct Up {
    child: Child,
    out: std::path::PathBuf,
}

impl Up {
    /// Starts it in `dir`; `before` are the words before the command, such as `nohup`.
    fn start(before: &[&str], dir: &Path, port: Option<u16>, name: &str) -> Up {
        Up::start_with(before, dir, port, name, &[])
    }

    /// The same with more options.
    pub(crate) fn start_with(
        before: &[&str],
        dir: &Path,
        port: Option<u16>,
        name: &str,
        more: &[&str],
    ) -> Up {
        let out = dir.join(name);
        let file = || std::fs::File::create(&out).expect("writable");
        let port = port.map(|port| port.to_string());
        let mut words: Vec<&str> = before.to_vec();
        words.extend([TESSERA, "up", "--dir", "data"]);
        if !more.contains(&"--replicas") && !more.contains(&"--sentinel") {
            words.extend(["--replicas", "0"]);
        }
        words.extend(port.iter().flat_map(|port| ["--port", port]));
        words.extend(more);
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).current_dir(dir).stdin(Stdio::null());
        // A group of its own: what is sent to it reaches nobody else.
        command.process_group(0).stdout(file()).stderr(Stdio::null());
        Up { child: command.spawn().expect("it can be started"), out }
    }

    pub(crate) fn text(&self) -> String {
        std::fs::read_to_string(&self.out).unwrap_or_default()
    }

    fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(self.child.id() as i32).expect("positive");
        kill_process(pid, signal).expect("it is ours");
    }

    #[track_caller]
    pub(crate) fn await_line(&self, line: &str) {
        eventually(line, || if self.text().contains(line) { Ok(()) } else { Err(self.text()) });
    }

    /// Waits for its end, which must be a good one.
    #[track_caller]
    pub(crate) fn await_end(&mut self) -> String {
        let status = eventually("`up` ends", || {
            self.child.try_wait().expect("it is our child").ok_or_else(|| self.text())
        });
        assert!(status.success(), "{status} {:?}: {}", status.signal(), self.text());
        self.text()
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|ended| ended.is_none()) {
            self.signal(Signal::TERM);
            let _ = self.child.wait();
        }
    }
}

fn key_is_set(first: u16) -> bool {
    (first..first + 3).any(|port| {
        let set = Wire::connect(port).and_then(|mut wire| wire.try_ask(&["SET", "k", "v"]));
        set.is_ok_and(|reply| !reply.is_error(""))
    })
}

#[test]
fn a_hangup_ends_it_in_order_and_the_data_is_back_next_time() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    // The program that runs this test may ignore hang-ups itself, which its children inherit.
    let hears_hangups = ["env", "--default-signal=HUP"];
    let mut up = Up::start(&hears_hangups, temp.path(), Some(first), "first");
    up.await_line("Connect with:");
    assert!(!up.text().contains("The cluster is empty"), "a new one is");
    let http = first + 11_000;
    up.await_line(&format!("Metrics and health: http://127.0.0.1:{http}/"));
    for port in http..http + 3 {
        assert_eq!(get(port, "/readyz").expect("it listens"), (200, "ready\n".to_owned()));
    }
    assert!(key_is_set(first));
    up.signal(Signal::HUP);
    let text = up.await_end();
    assert!(text.contains("Stopped.") && !text.contains("Lost keys"), "{text}");
    for port in first..first + 3 {
        assert!(Wire::connect(port).is_err(), "{port} still runs");
    }

    // The next one has it all.
    let mut up = Up::start(&[], temp.path(), None, "second");
    up.await_line("Connect with:");
    assert!(!up.text().contains("The cluster is empty"), "{}", up.text());
    let found: i64 = (first..first + 3).map(key_count).sum();
    assert_eq!(found, 1);
    up.signal(Signal::TERM);
    up.await_end();
}

#[test]
fn it_serves_a_dashboard_that_ends_with_it() {
    use crate::dashboard::browser::Browser;
    let [secured, other, without] = [(); 3].map(|()| tempfile::tempdir().expect("a directory"));
    let start = |dir: &Path, more| {
        let up = Up::start_with(&[], dir, Some(free_ports(3)), "out", more);
        up.await_line("Ctrl-C stops");
        up
    };
    let mut ups = [
        start(secured.path(), &["--tls", "--password", "open sesame"][..]),
        start(other.path(), &[]),
        start(without.path(), &["--no-dashboard"]),
    ];
    assert!(!ups[2].text().contains("Dashboard"));
    let [mut browser, beside] = [0, 1].map(|at| Browser::at(&ups[at].text()));
    assert_eq!(beside.get("session")["user"], "default", "two run side by side");

    assert_eq!(browser.try_get("overview").status, 401);
    assert_eq!(browser.log_in("default", "open sesame").status, 200);
    browser.await_health("ok");
    browser.act(&serde_json::json!({ "kind": "backup" }));
    let backups = std::fs::read_dir(secured.path().join("data/backups")).expect("it is made");
    assert!(backups.flatten().any(|backup| backup.path().join("nodes.json").exists()));
    let node = &browser.get("overview")["shards"][0]["nodes"][0]["id"];
    let remove = serde_json::json!({ "kind": "remove", "node": node });
    let plan = browser.post("plan", &remove);
    assert!(plan.body["warnings"].to_string().contains("tessera up scale"), "{plan:?}");
    // It does not keep the process alive.
    ups[0].signal(Signal::TERM);
    ups[0].await_end();
}

/// The output of `tessera up` with these arguments, run as from another terminal.
pub(crate) fn act(dir: &Path, words: &[&str]) -> String {
    let mut command = Command::new(TESSERA);
    let output = command.arg("up").args(words).args(["--dir", "data"]).current_dir(dir).output();
    let output = output.expect("it runs");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn sentinels_replace_a_killed_primary_and_the_next_run_resumes_with_the_new_one() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(6);
    let log_in = |port: u16| {
        let mut wire = Wire::connect(port).expect("it runs");
        assert_eq!(wire.try_ask(&["AUTH", "a secret"]).expect("it replies").text(), "OK");
        wire
    };
    let more = ["--sentinel", "--password", "a secret"];
    let mut up = Up::start_with(&[], temp.path(), Some(first), "first", &more);
    up.await_line("Ctrl-C stops all");
    let text = up.text();
    let row = text.lines().find(|line| line.starts_with("  primary")).expect(&text);
    let pid = row.split_whitespace().last().and_then(|pid| pid.parse().ok()).expect(row);
    kill_process(Pid::from_raw(pid).expect("positive"), Signal::KILL).expect("it runs");
    up.await_line(&format!("server {first} has ended"));
    up.await_line(&format!("the primary {first} is down"));
    up.await_line(&format!("it is the primary in place of {first}"));
    let is_promoted = |port: &u16| up.text().contains(&format!("replica {port} is promoted"));
    let promoted = (first + 1..first + 3).find(is_promoted).expect("a replica");
    up.await_line(&format!("follows the primary {promoted}"));
    assert_eq!(log_in(promoted).say("SET k v").text(), "OK");
    up.signal(Signal::INT);
    assert!(up.await_end().ends_with("Stopped.\n"));
    assert!((first..first + 6).all(|port| Wire::connect(port).is_err()));

    // Refusals lose nothing.
    for (words, error) in [
        (&["--reset"][..], "holds Sentinels and no cluster"),
        (&["--sentinel", "--reset", "--tls"], "cannot be used with"),
        (&["--sentinel", "--reset", "--port", "65531"], "needs six ports"),
        (&["--sentinel", "status"], "cannot be used with"),
    ] {
        let text = act(temp.path(), words);
        assert!(text.contains(error), "{words:?}: {text}");
    }

    let up = Up::start_with(&[], temp.path(), None, "second", &["--sentinel"]);
    up.await_line(&format!("Connect with: tessera cli -p {promoted} --askpass"));
    assert_eq!(log_in(first).say("GET k").text(), "v", "the old primary follows the new one");
}

#[test]
fn nodes_are_killed_and_halted_from_another_terminal() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(6);
    let more = ["--replicas", "1", "--password", "a \"secret\""];
    let up = Up::start_with(&[], temp.path(), Some(first), "out", &more);
    up.await_line("--askpass");
    let reply = Wire::connect(first).expect("it runs").say("DBSIZE");
    assert!(reply.is_error("NOAUTH"), "{reply:?}");

    let port = first.to_string();
    assert_eq!(act(temp.path(), &["kill", &port]), format!("Node {port} is killed.\n"));
    up.await_line(&format!("node {port} is down"));
    up.await_line(&format!("from {port} after "));
    let text = act(temp.path(), &["kill", &port]);
    assert!(text.starts_with(&format!("error: no node that runs has port {port};")), "{text}");

    let port = (first + 1).to_string();
    let text = act(temp.path(), &["pause", &port, "--seconds", "2"]);
    assert!(text.ends_with(&format!("Node {port} goes on.\n")), "{text}");
    up.await_line(&format!("node {port} does not answer"));
    up.await_line(&format!("node {port} is back as "));
}

#[test]
fn nodes_are_stopped_and_started_from_another_terminal_and_the_cluster_still_scales() {
    let temp = tempfile::tempdir().expect("a directory");
    let act = |words: &[&str]| act(temp.path(), words);
    assert!(act(&["status"]).starts_with("error: there is no cluster in "));
    let first = free_ports(4);
    let mut up = Up::start_with(&[], temp.path(), Some(first), "out", &["--no-persistence"]);
    up.await_line("Connect with:");
    let port = first.to_string();
    let row = || {
        let status = act(&["status"]);
        let row = status.lines().find(|line| line.trim_start().starts_with(&port));
        row.expect(&status).to_owned()
    };
    assert!(row().ends_with("primary of slots 0-5460"), "{}", row());
    assert_eq!(act(&["stop", &port]), format!("Node {port} is stopped.\n"));
    assert!(row().ends_with(" down"), "{}", row());
    up.await_line(&format!("tessera up start {port} --dir data"));
    assert!(act(&["start", &port]).starts_with(&format!("Node {port} is started")));
    let before = row();
    assert!(act(&["restart", &port]).contains(&format!("Node {port} is started")));
    assert_ne!(row(), before, "it is another process");
    let mut wire = Wire::connect(first).expect("it runs");
    assert_eq!(wire.info("persistence", "aof_enabled"), "0", "it is started as the others were");

    let text = act(&["scale", "4"]);
    assert!(text.contains("\nThe cluster has 4 shards:\n"), "{text}\n{}", up.text());
    assert_eq!(act(&["stop"]), "The cluster is stopped.\n");
    up.await_end();
    assert!((first..first + 4).all(|port| Wire::connect(port).is_err()));
}

#[test]
fn a_directory_without_append_only_files_gets_them_without_a_loss() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let run = |more: &[&str], inside: &dyn Fn()| {
        let _ = std::fs::remove_file(temp.path().join("out"));
        let mut up = Up::start_with(&[], temp.path(), Some(first), "out", more);
        up.await_line("Connect with:");
        inside();
        up.signal(Signal::TERM);
        up.await_end()
    };
    run(&["--no-persistence"], &|| {});
    let file = |port: u16, name: &str| temp.path().join(format!("data/{port}/{name}"));
    for config in (first..first + 3).map(|port| file(port, "redis.conf")) {
        let text = std::fs::read_to_string(&config).expect("it is there");
        std::fs::write(config, text.replace("appendonly yes\nsave \"\"\n", "appendonly no\n"))
            .expect("writable");
    }
    let text = run(&[], &|| assert!(key_is_set(first)));
    assert!(text.contains(" have `appendonly no`: a crash loses writes."), "{text}");
    let has_key = || assert_eq!((first..first + 3).map(key_count).sum::<i64>(), 1);
    let text = run(&["--persistence"], &has_key);
    assert!(text.contains(" have `appendonly yes` from now on"), "{text}");
    for port in first..first + 3 {
        std::fs::remove_file(file(port, "dump.rdb")).expect("it has saved a snapshot");
    }
    assert!(!run(&[], &has_key).contains("appendonly"));
}

/// Writes and reads keys of all three shards through the proxy port of this node.
#[track_caller]
fn assert_serves_all_keys(node: u16, password: Option<&str>) -> Wire {
    let mut wire = Wire::connect(node + PROXY_OFFSET).expect("it has a proxy port");
    if let Some(password) = password {
        assert_eq!(wire.ask(&["AUTH", password]).text(), "OK");
    }
    assert_eq!(wire.say("MSET a 1 b 2 c 3").text(), "OK");
    assert_eq!(wire.say("EXISTS a b c").integer(), 3);
    wire
}

#[test]
fn every_node_has_a_proxy_port_and_sixteen_databases() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(4);
    let up = Up::start_with(&[], temp.path(), Some(first), "out", &["--password", "secret"]);
    let address = format!("redis://127.0.0.1:{}", first + PROXY_OFFSET);
    up.await_line(&format!("Proxy port, for programs that expect one server: {address}\n"));
    let text = act(temp.path(), &["scale", "4"]);
    assert!(text.contains("\nThe cluster has 4 shards:\n"), "{text}\n{}", up.text());
    for node in first..first + 4 {
        let mut wire = assert_serves_all_keys(node, Some("secret"));
        assert_eq!(wire.say("SELECT 15").text(), "OK");
        assert_eq!(wire.say("EXISTS a b c").integer(), 0);
        assert!(wire.say("SELECT 16").is_error("ERR"));
    }
}

#[test]
fn it_resumes_and_scales_after_the_shared_password_has_changed() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(4);
    let up = Up::start_with(&[], temp.path(), Some(first), "first", &["--password", "old"]);
    up.await_line("Connect with:");
    let mut wire = assert_serves_all_keys(first, Some("old"));
    assert_eq!(wire.say("CONFIG SET requirepass new").text(), "OK");
    drop(up);
    let up = Up::start(&[], temp.path(), None, "second");
    up.await_line("Connect with:");
    let text = act(temp.path(), &["scale", "4"]);
    assert!(text.contains("\nThe cluster has 4 shards:\n"), "{text}\n{}", up.text());
    assert_serves_all_keys(first + 3, Some("new"));
}

#[test]
fn a_node_whose_proxy_port_is_taken_runs_without_it() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let (port, proxy) = (first.to_string(), first + PROXY_OFFSET);
    let taken = std::net::TcpListener::bind(("127.0.0.1", proxy)).expect("it was free");
    let up = Up::start(&[], temp.path(), Some(first), "out");
    let warning = format!("Node {first} runs without a proxy port: port {proxy} is in use.");
    up.await_line(&warning);
    up.await_line(&format!("one server: redis://127.0.0.1:{}\n", proxy + 1));
    assert_serves_all_keys(first + 1, None);
    assert!(act(temp.path(), &["restart", &port]).contains(&warning));

    drop(taken);
    assert!(!act(temp.path(), &["restart", &port]).contains(&warning));
    assert_serves_all_keys(first, None);
}

#[test]
fn a_directory_of_an_older_version_gets_proxy_ports_and_keeps_its_files() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let mut up = Up::start(&[], temp.path(), Some(first), "first");
    up.await_line("Connect with:");
    assert!(key_is_set(first));
    up.signal(Signal::TERM);
    up.await_end();
    let config = |port: u16| temp.path().join(format!("data/{port}/redis.conf"));
    let read = |port: u16| std::fs::read_to_string(config(port)).expect("it is there");
    for port in first..first + 3 {
        let new = format!("proxy-port {}\ncluster-databases 16\n", port + PROXY_OFFSET);
        // The user has turned the last node's port off.
        let own = if port == first + 2 { "proxy-port 0\n" } else { "" };
        std::fs::write(config(port), read(port).replace(&new, own)).expect("writable");
    }

    let up = Up::start(&[], temp.path(), None, "second");
    up.await_line(&format!("one server: redis://127.0.0.1:{}\n", first + PROXY_OFFSET));
    let mut wire = assert_serves_all_keys(first + 1, None);
    assert_eq!(wire.say("GET k").text(), "v");
    assert!(wire.say("SELECT 1").is_error("ERR"));
    assert!(Wire::connect(first + 2 + PROXY_OFFSET).is_err());
    assert!(!read(first).contains("proxy"), "{}", read(first));
}

#[test]
fn a_cluster_is_scaled_while_clients_write() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(8);
    let text = act(temp.path(), &["scale", "4"]);
    assert!(text.starts_with("error: no `up` runs a cluster in "), "{text}");
    let more = ["--replicas", "1"];
    let mut up = Up::start_with(&[], temp.path(), Some(first), "first", &more);
    up.await_line("Connect with:");
    let ports: Vec<u16> = (first..first + 8).collect();
    // Their slots are at the beginning of what the first and the last primary serve: these move.
    let writers = ["t29", "t45"].map(|tag| Writer::start(tag, &ports));
    writers.iter().for_each(|writer| writer.await_acknowledged(10));

    let text = act(temp.path(), &["scale", "2"]);
    assert!(text.starts_with("error: a cluster needs at least 3 masters, not 2"), "{text}");
    // One that is interrupted leaves the rest to the next.
    let mut interrupted = Command::new(TESSERA);
    interrupted.args(["up", "scale", "4", "--dir", "data"]).current_dir(temp.path());
    let mut interrupted = interrupted.stdout(Stdio::piped()).spawn().expect("it runs");
    let mut said = BufReader::new(interrupted.stdout.take().expect("it is piped")).lines();
    let nodes = format!("New nodes: {}, {}", first + 6, first + 7);
    assert_eq!(said.next().expect("a line").expect("text"), nodes);
    interrupted.kill().expect("it runs");
    interrupted.wait().expect("it is our child");

    let text = act(temp.path(), &["scale", "4"]);
    assert!(text.contains("\nThe cluster has 4 shards:\n"), "{text}\n{}", up.text());
    up.await_line(&format!("node {} has joined", first + 7));
    let slots = |port: u16| {
        let seen = seen_by(port).expect("it runs").into_iter().find(|node| node.myself);
        seen.expect("itself").ranges.iter().map(|(first, last)| last - first + 1).sum::<u16>()
    };
    assert_eq!(slots(first + 6), 4096, "{text}");
    writers.iter().for_each(|writer| writer.await_acknowledged(10));

    let text = act(temp.path(), &["scale", "3"]);
    assert!(text.contains("\nThe cluster has 3 shards:\n"), "{text}\n{}", up.text());
    writers.iter().for_each(|writer| writer.await_acknowledged(10));
    let writes = writers.map(Writer::stop);
    let assert_all_there = || {
        for writes in &writes {
            let serves = |port: &&u16| {
                let reply = Wire::connect(**port).expect("it runs").ask(&["GET", &writes[0].key]);
                !reply.is_error("MOVED")
            };
            assert_holds(*ports[..6].iter().find(serves).expect("a primary"), writes);
        }
    };
    assert_all_there();
    assert!(ports[6..].iter().all(|port| Wire::connect(*port).is_err()), "{}", up.text());
    assert!(!temp.path().join("data").join(ports[6].to_string()).exists());
    up.signal(Signal::TERM);
    up.await_end();

    // The directory knows how many there are by now.
    let mut up = Up::start_with(&[], temp.path(), None, "second", &more);
    up.await_line("Connect with:");
    assert!(up.text().contains("3 shards, 6 nodes"), "{}", up.text());
    assert_all_there();
    up.signal(Signal::TERM);
    up.await_end();
}

/// The command by which a client connects.
fn greeted(text: &str) -> String {
    let line = text.lines().find_map(|line| line.strip_prefix("Connect with: tessera "));
    format!("{TESSERA} {}", line.expect("it greets"))
}

/// The output of a shell line.
fn shell(line: &str) -> String {
    let output = Command::new("sh").args(["-c", line]).output().expect("a shell");
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

#[test]
fn with_tls_there_is_nothing_to_prepare() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(6);
    let more = ["--replicas", "1", "--tls"];
    let mut up = Up::start_with(&[], temp.path(), Some(first), "first", &more);
    up.await_line("Connect with:");
    let client = greeted(&up.text());
    assert!(client.contains(" --tls --cacert "), "{client}");
    assert_eq!(shell(&format!("{client} set k v")), "OK\n");

    // Nobody speaks without TLS, and who does is sent on to a port that speaks it, too.
    let plain = Wire::connect(first).and_then(|mut wire| wire.try_ask(&["PING"]));
    assert!(plain.is_err(), "{plain:?}");
    let authority = temp.path().join("data/tls/ca.crt");
    let ask = |port: u16, line: &str| {
        connect_trusting(port, &authority).map(|mut wire| wire.say(line).text()).unwrap_or_default()
    };
    assert_eq!(ask(first, "GET k"), format!("MOVED 7629 127.0.0.1:{}", first + 1));
    let proxy = first + PROXY_OFFSET;
    up.await_line(&format!("one server: rediss://127.0.0.1:{proxy}\n"));
    assert_eq!(ask(proxy, "GET k"), "v");
    eventually("the replica has the key", || match ask(first + 4, "DBSIZE").as_str() {
        "1" => Ok(()),
        other => Err(other.to_owned()),
    });

    // A halted node does not keep `up` from seeing what happens to the others.
    let replica = (first + 5).to_string();
    act(temp.path(), &["pause", &replica, "--seconds", "1"]);
    up.await_line(&format!("node {replica} does not answer"));
    up.await_line(&format!("node {replica} is back as "));
    let primary = (first + 1).to_string();
    assert_eq!(act(temp.path(), &["kill", &primary]), format!("Node {primary} is killed.\n"));
    up.await_line(&format!("from {primary} after "));
    assert_eq!(ask(first + 4, "GET k"), "v");
    up.signal(Signal::TERM);
    up.await_end();

    let mut up = Up::start_with(&[], temp.path(), None, "second", &["--replicas", "1"]);
    up.await_line("Connect with:");
    assert_eq!(greeted(&up.text()), client, "the directory knows");
    assert_eq!(shell(&format!("{client} get k")), "v\n");
    up.signal(Signal::TERM);
    up.await_end();
}

fn key_count(port: u16) -> i64 {
    let reply = Wire::connect(port).and_then(|mut wire| wire.try_ask(&["DBSIZE"]));
    reply.expect("it runs").integer()
}

#[test]
fn after_a_kill_of_all_processes_the_cluster_forms_again_with_its_data() {
    const KEYS: usize = 300;
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(6);
    let replicas = ["--replicas", "1"];
    let mut up = Up::start_with(&[], temp.path(), Some(first), "first", &replicas);
    up.await_line("Connect with:");
    let mut ports: Vec<u16> = (first..first + 6).collect();
    for number in 0..KEYS {
        set_somewhere(&ports[..3], &format!("key:{number}"));
    }
    // WAITAOF waits for its own client's last write, and so for all before it, on both nodes.
    for &port in &ports[..3] {
        let mut wire = Wire::connect(port).expect("it runs");
        let key = wire.say("RANDOMKEY").text();
        assert_eq!(wire.ask(&["SET", &key, "v"]).text(), "OK");
        let synced = wire.say("WAITAOF 1 1 0");
        assert_eq!([0, 1].map(|at| synced.array()[at].integer()), [1, 1]);
    }
    let mut pids = vec![up.child.id().to_string()];
    for &port in &ports {
        let info = Wire::connect(port).expect("it runs").info("server", "process_id");
        pids.push(info);
    }
    assert!(Command::new("kill").arg("-9").args(&pids).status().expect("it runs").success());
    up.child.wait().expect("it is our child");

    let mut up = Up::start_with(&[], temp.path(), None, "second", &replicas);
    up.await_line("Connect with:");
    eventually("every key is answered", || {
        ports.retain(|&port| Wire::connect(port).is_ok());
        let role =
            |port: &u16| Wire::connect(*port).ok().map(|mut w| w.info("replication", "role"));
        let primaries: Vec<u16> =
            ports.iter().copied().filter(|port| role(port) == Some("master".to_owned())).collect();
        let found: i64 = primaries.iter().map(|&port| key_count(port)).sum();
        let state = |port: &u16| {
            Wire::connect(*port)
                .map_or_else(|_| String::new(), |mut wire| wire.say("CLUSTER INFO").text())
        };
        let are_ok = ports.iter().all(|port| state(port).contains("cluster_state:ok"));
        match (primaries.len(), found as usize, are_ok) {
            (3, KEYS, true) => Ok(()),
            seen => Err(format!("{seen:?}")),
        }
    });
    set_somewhere(&(first..first + 6).collect::<Vec<_>>(), "after");
    up.signal(Signal::TERM);
    up.await_end();
}

/// Sets a key at the node that serves it.
fn set_somewhere(ports: &[u16], key: &str) {
    let mut replies = Vec::new();
    for &port in ports {
        let set = Wire::connect(port).and_then(|mut wire| wire.try_ask(&["SET", key, "v"]));
        if set.as_ref().is_ok_and(|reply| !reply.is_error("")) {
            return;
        }
        replies.push(set);
    }
    panic!("nobody takes {key}: {replies:?}");
}

#[test]
fn without_persistence_it_is_said_what_is_lost() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let mut up = Up::start_with(&[], temp.path(), Some(first), "first", &["--no-persistence"]);
    up.await_line("Connect with:");
    assert!(key_is_set(first));
    up.signal(Signal::TERM);
    let text = up.await_end();
    assert!(text.contains("Stopped.\nLost keys: 1; the data was in memory only"), "{text}");

    let mut up = Up::start_with(&[], temp.path(), None, "second", &["--no-persistence"]);
    up.await_line("Connect with:");
    assert!(up.text().contains("keeps its data in memory only"), "{}", up.text());
    up.signal(Signal::TERM);
    up.await_end();
}

#[test]
fn under_nohup_a_hangup_does_not_end_it() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let mut up = Up::start(&["nohup"], temp.path(), Some(first), "out");
    up.await_line("Connect with:");
    up.signal(Signal::HUP);
    // A second `up` is told who is there. That it is told at all shows that the first one runs.
    let output = Command::new(TESSERA)
        .args(["up", "--dir", "data"])
        .current_dir(temp.path())
        .output()
        .expect("it can be started");
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    let who = format!("error: another `up` (process {}) runs in ", up.child.id());
    assert!(!output.status.success() && error.starts_with(&who), "{error}");
    assert!(up.child.try_wait().expect("it is our child").is_none(), "{}", up.text());
    assert!(key_is_set(first), "its nodes serve");
    up.signal(Signal::INT);
    up.await_end();
}

#[test]
fn what_a_killed_one_has_left_is_adopted_with_its_data() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let mut up = Up::start(&[], temp.path(), Some(first), "first");
    up.await_line("Connect with:");
    assert!(key_is_set(first));
    up.signal(Signal::KILL);
    assert_eq!(up.child.wait().expect("it is our child").signal(), Some(9));
    let mut up = Up::start(&[], temp.path(), None, "second");
    up.await_line("Connect with:");
    let ports = format!("{}, {}, {}", first, first + 1, first + 2);
    let said = format!("Already running, left by an `up` that was killed: {ports}\n");
    assert!(up.text().contains(&said), "{}", up.text());
    assert!(!up.text().contains("The cluster is empty"), "{}", up.text());
    up.signal(Signal::TERM);
    let text = up.await_end();
    assert!(!text.contains("Lost keys"), "{text}");
    for port in first..first + 3 {
        assert!(Wire::connect(port).is_err(), "{port} still runs");
    }
}

#[test]
fn a_cluster_that_has_lost_a_shard_says_that_it_is_down() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let mut up = Up::start(&[], temp.path(), Some(first), "out");
    up.await_line("Connect with:");
    let pid = Wire::connect(first).and_then(|mut wire| wire.try_ask(&["INFO", "server"]));
    let pid = tessera_testkit::field_of(&pid.expect("it runs").text(), "process_id");
    let pid = Pid::from_raw(pid.parse().expect("a number")).expect("positive");
    kill_process(pid, Signal::KILL).expect("it is ours");
    up.await_line(&format!("the cluster is down: nobody is left for slots 0-5460 (nodes {first})"));
    eventually("the process is gone", || match test_kill_process(pid) {
        Ok(()) => Err("it runs".to_owned()),
        Err(_) => Ok(()),
    });
    up.signal(Signal::TERM);
    let text = up.await_end();
    assert!(!text.contains("Lost keys"), "the dead node has its files: {text}");
}

#[test]
fn many_processes_are_not_started_unasked() {
    let temp = tempfile::tempdir().expect("a directory");
    let output = Command::new(TESSERA)
        .args(["up", "--masters", "400", "--dir", "data"])
        .current_dir(temp.path())
        .stdin(Stdio::null())
        .output()
        .expect("it can be started");
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(error, "error: this starts 800 processes; say --yes if that is what you want\n");
    assert_eq!(output.status.code(), Some(1));
    assert!(!temp.path().join("data").exists(), "nothing is made");
}

#[test]
fn configurations_are_private_and_a_rewrite_keeps_their_mode() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(4);
    let up = Up::start(&[], temp.path(), Some(first), "out");
    up.await_line("Connect with:");
    let text = act(temp.path(), &["scale", "4"]);
    let path = |port: u16| temp.path().join(format!("data/{port}/redis.conf"));
    let mode = |port| path(port).metadata().expect(&text).permissions().mode() & 0o777;
    assert_eq!([first, first + 3].map(mode), [0o600; 2]);
    for kept in [0o600, 0o660] {
        std::fs::set_permissions(path(first), PermissionsExt::from_mode(kept)).expect("it is ours");
        assert_eq!(Wire::connect(first).expect("it listens").say("CONFIG REWRITE").text(), "OK");
        assert_eq!(mode(first), kept);
    }
}

/// Asserts that each of these nodes is a replica, or keeps the promise with one replica in sync.
#[track_caller]
pub(crate) fn assert_durable(ports: std::ops::Range<u16>) {
    for port in ports {
        let mut wire = Wire::connect(port).expect("it runs");
        if wire.info("replication", "role") == "master" {
            let found =
                ["durable_writes", "sync_replicas"].map(|name| wire.info("replication", name));
            assert_eq!(found, ["yes", "1"], "node {port}");
        }
    }
}

#[test]
fn durable_writes_hold_when_it_is_ready_and_are_remembered_until_they_are_turned_off() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(8);
    let run = |name: &str, more: &[&str], inside: &dyn Fn()| {
        let more = [&["--replicas", "1"], more].concat();
        let mut up = Up::start_with(&[], temp.path(), Some(first), name, &more);
        up.await_line("Connect with:");
        inside();
        up.signal(Signal::TERM);
        up.await_end().contains("Writes are durable")
    };
    assert!(run("new", &["--durable"], &|| {
        assert_durable(first..first + 6);
        set_somewhere(&[first, first + 1, first + 2], "k");
    }));
    assert!(run("resumed", &[], &|| {
        assert_durable(first..first + 6);
        let text = act(temp.path(), &["scale", "4"]);
        assert!(text.contains("\nThe cluster has 4 shards:\n"), "{text}");
        assert_durable(first..first + 8);
        assert_memory_percent(first..first + 8, "12");
    }));
    assert!(!run("off", &["--no-durable"], &|| {
        assert_memory_percent(first..first + 8, "12");
        for port in first..first + 8 {
            eventually("the mode is off", || {
                let state = Wire::connect(port).expect("it runs").info("replication", "sync_state");
                (state == "off").then_some(()).ok_or(state)
            });
        }
    }));
    assert!(run("on", &["--durable"], &|| {
        assert_durable(first..first + 8);
        eventually("both copies of the key are there", || {
            let keys: i64 = (first..first + 8).map(key_count).sum();
            (keys == 2).then_some(()).ok_or(keys.to_string())
        });
    }));
}

#[test]
fn only_the_user_accepts_the_loss_of_durable_writes() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(3);
    let start = |name, more| Up::start_with(&[], temp.path(), Some(first), name, more);
    let write_and_stop = |mut up: Up| {
        up.await_line("Connect with:");
        assert!(key_is_set(first));
        up.signal(Signal::TERM);
        up.await_end()
    };
    write_and_stop(start("new", &["--durable", "--no-persistence"]));
    assert!(write_and_stop(start("empty", &["--no-persistence"])).contains("cluster is empty"));

    let up = start("from files", &[]);
    up.await_line(&format!("node {first}: it may lack acknowledged writes; CLUSTER FAILOVER"));
    for port in first..first + 3 {
        let reply = Wire::connect(port).expect("it runs").say("CLUSTER FAILOVER TAKEOVER");
        assert!(!reply.is_error(""), "{reply:?}");
    }
    write_and_stop(up);
}

/// The nodes have divided the machine's memory among them.
fn assert_memory_percent(ports: std::ops::Range<u16>, percent: &str) {
    for port in ports {
        let reply = Wire::connect(port).expect("it runs").say("CONFIG GET maxmemory-auto-percent");
        assert_eq!(reply.array()[1].text(), percent, "{port}");
    }
}
