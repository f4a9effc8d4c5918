//! `up --listen`, and the command with which the docs start a cluster in the image.
//!
//! No container runs here. The command's arguments run as a plain process in a network namespace,
//! so that they keep their fixed ports and the test's clients are not local.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use redis::{Commands as _, Connection, RedisResult};
use rustix::process::{Pid, Signal, kill_process};

use crate::common::certificates::connect_trusting;
use crate::common::{TESSERA, TEST_TIMEOUT, await_halted, eventually, free_ports, print_tail};
use crate::network::{Network, signal};
use crate::up::running::{Up, act};
use tessera_testkit::{Wire, field_of};

/// These keys belong to the first, the second and the third shard.
const KEYS: [&str; 3] = ["b", "c", "a"];

/// The parts of the `docker run` command in the docs that starts `up`.
struct Documented {
    variable: String,
    password: String,
    /// The container's side of the published port.
    port: u16,
    /// The words after the image's name.
    arguments: Vec<String>,
}

impl Documented {
    fn read() -> Documented {
        let page = include_str!("../../../../../docs/guides/operating.md").replace("\\\n", " ");
        let is_it = |line: &&str| line.starts_with("docker run ") && line.contains(" up ");
        let words: Vec<&str> = page.lines().find(is_it).unwrap().split_whitespace().collect();
        let image = words.iter().position(|word| *word == "up").unwrap() - 1;
        assert_eq!(words[image], "tessera");
        let value = |option| words[..image].windows(2).find(|pair| pair[0] == option).unwrap()[1];
        assert!(value("-v").ends_with(":/data"), "the volume is the working directory");
        let (variable, password) = value("-e").split_once('=').unwrap();
        Documented {
            variable: variable.to_owned(),
            password: password.to_owned(),
            port: value("-p").rsplit(':').next().unwrap().parse().unwrap(),
            arguments: words[image + 1..].iter().map(|word| (*word).to_owned()).collect(),
        }
    }
}

/// A network namespace, an empty directory as the volume, and the program without an environment.
struct Host {
    network: Network,
    volume: PathBuf,
    /// Under a path of its own, the health check does not see the servers of other tests.
    program: tempfile::TempDir,
    documented: Documented,
}

/// The documented command, which gets SIGTERM when it is dropped.
struct Started {
    child: Child,
    log: PathBuf,
}

impl Host {
    fn new() -> Host {
        let network = Network::without_nodes(1);
        let volume = network.dir().join("data");
        std::fs::create_dir(&volume).unwrap();
        let program = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        std::fs::hard_link(TESSERA, program.path().join("tessera")).unwrap();
        Host { network, volume, program, documented: Documented::read() }
    }

    /// A command with only the documented variable in its environment, and no terminal.
    fn command(&self) -> Command {
        let Documented { variable, password, .. } = &self.documented;
        let mut command = self.network.command_in(1);
        command.args(["env", "-i", &format!("{variable}={password}")]);
        command.current_dir(&self.volume).stdin(Stdio::null());
        command
    }

    fn start(&self) -> Started {
        let log = self.network.dir().join("up.log");
        let file = File::create(&log).unwrap();
        let mut command = self.command();
        command.arg(self.program.path().join("tessera")).args(&self.documented.arguments);
        let child = command.stderr(file.try_clone().unwrap()).stdout(file).spawn().unwrap();
        let started = Started { child, log };
        started.await_line("Ctrl-C stops");
        started
    }

    /// Runs the program beside the started one, as `docker exec` and HEALTHCHECK do. `ip netns
    /// exec` would make a new mount namespace, which the health check takes for another container.
    fn exec(&self, started: &Started, line: &str) -> Result<(), String> {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--wd", "--target", &started.child.id().to_string()]);
        command.arg(self.program.path().join("tessera")).args(line.split(' '));
        let output = command.output().unwrap();
        output.status.success().then_some(()).ok_or_else(|| format!("{line}: {output:?}"))
    }

    fn address(&self) -> SocketAddr {
        (self.network.ip(1), self.documented.port).into()
    }

    /// A client that knows nothing of clusters.
    fn client(&self, password: &str) -> RedisResult<Connection> {
        let url = format!("redis://:{password}@{}", self.address());
        let client = redis::Client::open(url)?.get_connection_with_timeout(TEST_TIMEOUT)?;
        client.set_read_timeout(Some(TEST_TIMEOUT))?;
        Ok(client)
    }

    /// Waits until a new client reads the values of all shards.
    #[track_caller]
    fn await_values(&self, expected: [u32; 3]) -> Connection {
        let (values, client) = eventually("a client reads all shards", || {
            let read = self.client(&self.documented.password).and_then(|mut client| {
                Ok((redis::cmd("MGET").arg(&KEYS).query::<Vec<u32>>(&mut client)?, client))
            });
            read.map_err(|error| error.to_string())
        });
        assert_eq!(values, expected);
        client
    }
}

impl Started {
    #[track_caller]
    fn await_line(&self, line: &str) {
        eventually(line, || {
            let text = std::fs::read_to_string(&self.log).unwrap();
            if text.contains(line) { Ok(()) } else { Err(text) }
        });
    }

    fn stop(mut self) {
        signal(&self.child, Signal::TERM);
        assert!(self.child.wait().unwrap().success());
        self.await_line("Stopped.\n");
    }
}

impl Drop for Started {
    fn drop(&mut self) {
        if self.child.try_wait().is_ok_and(|status| status.is_none()) {
            signal(&self.child, Signal::TERM);
            let _ = self.child.wait();
        }
        if std::thread::panicking() {
            print_tail(&self.log);
        }
    }
}

/// Sets the keys, and waits until the replicas have them.
fn write(client: &mut Connection, values: [u32; 3]) {
    let pairs: Vec<_> = KEYS.into_iter().zip(values).collect();
    client.mset::<_, _, ()>(&pairs).unwrap();
    assert_eq!(redis::cmd("WAIT").arg(1).arg(0).query::<u32>(client).unwrap(), 1);
}

#[test]
fn the_documented_command_serves_another_host_through_a_failover_and_a_restart() {
    let host = Host::new();
    let started = host.start();
    let health = crate::deployment::image::health_check_arguments().join(" ");
    eventually("it is healthy", || host.exec(&started, &health));

    let mut stranger = Wire::connect_to(host.address(), TEST_TIMEOUT).unwrap();
    assert!(stranger.say("GET a").is_error("NOAUTH"));
    assert!(stranger.say("AUTH wrong").is_error("WRONGPASS"));
    for port in [7000, 17_000, 18_000, 19_650] {
        assert!(TcpStream::connect((host.network.ip(1), port)).is_err(), "{port} is exposed");
    }
    write(&mut host.client(&host.documented.password).unwrap(), [1, 2, 3]);

    // Clients are relayed to the first node, which is also a primary.
    host.exec(&started, "up kill 7000").unwrap();
    host.await_values([1, 2, 3]);
    eventually("it is still healthy", || host.exec(&started, &health));
    host.exec(&started, "up start").unwrap();
    write(&mut host.await_values([1, 2, 3]), [4, 5, 6]);
    started.stop();

    let started = host.start();
    started.await_line("Cluster resumed");
    let mut client = host.await_values([4, 5, 6]);

    // The relay must not undo protected mode.
    let removal = ["SET", "requirepass", ""];
    redis::cmd("CONFIG").arg(&removal).query::<()>(&mut client).unwrap();
    eventually("other hosts are refused", || {
        let reply = Wire::connect_to(host.address(), TEST_TIMEOUT).unwrap().try_ask(&["GET", "a"]);
        assert!(reply.as_ref().map_or(true, |reply| reply.is_error("")), "{reply:?}");
        let is_denied = reply.as_ref().is_ok_and(|reply| reply.is_error("DENIED"));
        is_denied.then_some(()).ok_or(format!("{reply:?}"))
    });
    started.stop();
}

#[test]
fn other_hosts_are_not_admitted_without_a_password() {
    let host = Host::new();
    let refusal = |line: &str| {
        let mut command = host.command();
        // An `up` that does not refuse would run forever.
        command.args(["EMPTY=", "timeout", "60", TESSERA, "up"]).args(line.split(' '));
        let output = command.output().unwrap();
        assert!(!output.status.success(), "{line}");
        String::from_utf8(output.stderr).unwrap()
    };
    for (line, expected) in [
        ("--listen 0.0.0.0:6379", "needs a password"),
        ("--listen [::]:6379 --password=", "needs a password"),
        ("--listen 0.0.0.0:6379 --password-from-env UNSET", "UNSET is not set"),
        ("--listen 0.0.0.0:6379 --password-from-env EMPTY", "EMPTY is not set, is empty"),
        ("--listen 6379", "invalid socket address"),
        ("--listen 127.0.0.1:6379 --sentinel", "cannot be used with"),
    ] {
        let text = refusal(line);
        assert!(text.contains(expected), "{line}: {text}");
        assert_eq!(std::fs::read_dir(&host.volume).unwrap().count(), 0, "{line}");
    }

    // A password in the options does not reach a cluster that exists.
    let up = Up::start_with(&[], &host.volume, Some(free_ports(3)), "out", &["--no-dashboard"]);
    up.await_line("Ctrl-C stops");
    drop(up);
    let text = refusal("--dir data --listen 0.0.0.0:6379 --password new");
    assert!(text.contains("holds a cluster without a password"), "{text}");
}

#[test]
fn the_relay_skips_a_halted_node_and_a_foreign_port_and_passes_a_half_close_on() {
    let temp = tempfile::tempdir().unwrap();
    let first = free_ports(4);
    let foreign = TcpListener::bind(("127.0.0.1", first + 12_650)).unwrap();
    let address = format!("127.0.0.1:{}", first + 3);
    let up = Up::start_with(&[], temp.path(), Some(first), "out", &["--listen", &address]);
    up.await_line(&format!("one server: redis://{address}\n"));
    let serving_process = || {
        eventually("a node serves", || {
            let reply = Wire::connect(first + 3).unwrap().try_ask(&["INFO", "server"]);
            let text = reply.map_err(|error| error.to_string())?.text();
            field_of(&text, "process_id").parse::<u32>().map_err(|_| text)
        })
    };

    let mut client = TcpStream::connect(&address).unwrap();
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.write_all(b"MSET a 1 b 2 c 3\r\nEXISTS a b c\r\n").unwrap();
    client.shutdown(Shutdown::Write).unwrap();
    let mut replies = String::new();
    client.read_to_string(&mut replies).unwrap();
    assert_eq!(replies, "+OK\r\n:3\r\n");

    let halted = serving_process();
    let pid = Pid::from_raw(halted as i32).unwrap();
    kill_process(pid, Signal::STOP).unwrap();
    await_halted(halted);
    assert_ne!(serving_process(), halted);
    kill_process(pid, Signal::CONT).unwrap();

    foreign.set_nonblocking(true).unwrap();
    assert!(foreign.accept().is_err(), "the other program has seen no connection");
    let text = act(temp.path(), &["--listen", &address]);
    assert!(text.starts_with(&format!("error: cannot listen on {address}: ")), "{text}");
}

#[test]
fn the_relay_carries_tls() {
    let temp = tempfile::tempdir().unwrap();
    let first = free_ports(4);
    let address = format!("127.0.0.1:{}", first + 3);
    let more = ["--listen", &address, "--tls", "--password", "secret"];
    let up = Up::start_with(&[], temp.path(), Some(first), "out", &more);
    up.await_line(&format!("one server: rediss://{address}\n"));
    let mut client = connect_trusting(first + 3, &temp.path().join("data/tls/ca.crt")).unwrap();
    assert_eq!(client.say("AUTH secret").text(), "OK");
    assert_eq!(client.say("MSET a 1 b 2 c 3").text(), "OK");
}
