//! An engine with a client, without any socket.

#![allow(dead_code, unreachable_pub)] // each test file uses its part of what is here

mod host;
pub mod reply;
pub mod tentative;

use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex};
use tessera_cluster::RoutingView;
use tessera_config::Config;
use tessera_engine::{
    ClientInfo, ConfigChange, Deferred, Engine, EngineOptions, Hooks, Iteration, Outcome, Prepared,
    Replication, Session,
};
use tessera_log::ReplId;
use tessera_resp::{Protocol, Reply, Span};
use tessera_slot::{Millis, Offset};
use tessera_store::WaitBudget;
use tessera_table::{Args, Command};

/// A host that records the calls to it.
#[derive(Default)]
pub struct FakeHost {
    /// The requests, in words.
    pub calls: Mutex<Vec<String>>,
    /// How many replicas have acknowledged everything.
    pub replicas: AtomicUsize,
    /// Answers for clients that waited: the client's id, and its reply.
    pub replies: Mutex<Vec<(u64, Vec<u8>)>>,
    /// The offsets whose acknowledgement was asked for.
    pub awaited: Mutex<Vec<Offset>>,
    /// The view by which commands are routed.
    pub routing: Mutex<Option<Arc<RoutingView>>>,
    /// The primary and the replicas.
    pub replication: Mutex<Replication>,
    /// The node has not done yet what CLUSTER commands want, and has a thread for what is deferred.
    pub busy: AtomicBool,
    /// The directive that cannot take effect.
    pub stubborn: Mutex<Option<&'static str>>,
    /// The tasks to run once nothing is locked; only while the node is busy.
    pub deferred: Mutex<Vec<Deferred>>,
}

/// A change of the configuration, which is noted when it is carried out.
struct FakeChange<'h>(&'h FakeHost);

impl ConfigChange for FakeChange<'_> {
    fn commit(self: Box<Self>) {
        self.0.note("commit");
    }
}

impl FakeHost {
    fn note(&self, call: impl Into<String>) {
        self.calls.lock().unwrap().push(call.into());
    }
}

/// A configuration that disconnects clients whose output reaches 1,000 bytes.
pub fn limited_output() -> Config {
    let mut config = Config::default();
    config.network.client_output_buffer_limit.normal.hard_bytes = 1000;
    config
}

/// An engine with one client.
pub struct Client {
    /// The engine.
    pub engine: Arc<Engine>,
    /// Its host.
    pub host: Arc<FakeHost>,
    /// The client.
    pub session: Session,
    /// The protocol that the client speaks.
    pub protocol: Protocol,
    /// The time, Unix ms.
    pub now: Millis,
    /// The number of the client's thread.
    pub thread: usize,
    /// The next step after the last command.
    pub outcome: Outcome,
    /// Whether its thread waits for slots that others hold, however long.
    pub waits_for_locks: bool,
}

/// When tests begin: 1.7 × 10^12 ms since 1970.
pub const START: Millis = Millis(1_700_000_000_000);

impl Client {
    /// A client of a new server with the default configuration.
    pub fn new() -> Client {
        Client::with(Config::default())
    }

    /// A client of a new server.
    pub fn with(config: Config) -> Client {
        Client::with_handlers(config, tessera_commands::install())
    }

    /// A client of a new server that runs these handlers.
    pub fn with_handlers(config: Config, handlers: &'static tessera_engine::Handlers) -> Client {
        let open = config.general.requirepass.reveal().is_none();
        let engine = Arc::new(Engine::new(EngineOptions {
            handlers,
            config,
            threads: 2,
            seed: 7,
            replication_id: ReplId::from_random([7; 20]),
            now: START,
        }));
        let host = Arc::new(FakeHost::default());
        engine.set_host(host.clone());
        Client::of(engine, host, open)
    }

    /// A client of a new server in cluster mode.
    pub fn in_cluster() -> Client {
        let mut config = Config::default();
        config.cluster.enabled = true;
        Client::with(config)
    }

    fn of(engine: Arc<Engine>, host: Arc<FakeHost>, authenticated: bool) -> Client {
        let id = engine.clients.next_id();
        let addr = format!("127.0.0.1:{}", 50_000 + id);
        let mut info = ClientInfo::new(id, addr, "127.0.0.1:6379".into(), id as i32, 0, START.0);
        info.socket.local = true;
        let info = Arc::new(info);
        engine.clients.add(info.clone());
        Client {
            engine,
            host,
            session: Session::new(info, authenticated),
            protocol: Protocol::Resp2,
            now: START,
            thread: 0,
            outcome: Outcome::Next,
            waits_for_locks: true,
        }
    }

    /// Another client of the same server.
    pub fn another(&self) -> Client {
        Client::of(self.engine.clone(), self.host.clone(), true)
    }

    /// Runs a command and gives the bytes of its reply.
    pub fn command<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Vec<u8> {
        self.call(None, args)
    }

    /// As [`Client::command`] with a command that is not in the table.
    pub fn call<A: AsRef<[u8]>>(
        &mut self,
        command: Option<&'static Command>,
        args: &[A],
    ) -> Vec<u8> {
        let (mut bytes, mut spans) = (Vec::new(), Vec::new());
        for arg in args {
            spans.push(Span { start: bytes.len() as u32, len: arg.as_ref().len() as u32 });
            bytes.extend_from_slice(arg.as_ref());
        }
        let args = Args::new(&bytes, &spans);
        let mut reply = Reply::new(self.protocol);
        let (mut global, bounded) = (None, WaitBudget::for_iteration());
        let unlimited = WaitBudget::unlimited();
        let mut iteration = Iteration {
            thread: self.thread,
            now: self.now,
            config: &self.engine.config(),
            wait_budget: if self.waits_for_locks { &unlimited } else { &bounded },
            hooks: &Hooks::NOTHING,
            hashes: &mut Vec::new(),
            slots: &mut Vec::new(),
        };
        let prepared = match command {
            None => self.engine.prepare(args),
            Some(command) => {
                Prepared { command: Some(command), index: 0, first: None, member: None }
            }
        };
        self.outcome = self.engine.execute(
            &mut global,
            &mut iteration,
            &mut self.session,
            prepared,
            args,
            &mut reply,
        );
        self.protocol = reply.protocol;
        reply.buf
    }

    /// Runs a command of words and gives its reply with `|` for line breaks.
    pub fn run(&mut self, line: &str) -> String {
        self.run_as(None, line)
    }

    /// As [`Client::run`] with a command that is not in the table.
    pub fn run_as(&mut self, command: Option<&'static Command>, line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(|word| word.replace("''", "")).collect();
        let reply = String::from_utf8_lossy(&self.call(command, &words)).replace("\r\n", "|");
        reply.strip_suffix('|').map(str::to_owned).unwrap_or(reply)
    }

    /// Runs each line and checks its reply: `(line, reply)`.
    pub fn expect(&mut self, story: &[(&str, &str)]) {
        for (line, reply) in story {
            assert_eq!(self.run(line), *reply, "{line}");
        }
    }

    /// Has the replication log kept from now on, and gives a reader of it.
    pub fn follow(&self) -> tessera_log::Reader {
        let _alone = self.engine.keyspace.enter_exclusive();
        self.engine.log.activate(ReplId::from_random([8; 20]));
        self.engine.log.start_full_sync().1
    }
}

/// The replication log since the reader was placed, or was last asked: commands, with spaces
/// between their arguments.
pub fn logged(reader: &mut tessera_log::Reader) -> Vec<String> {
    let text = |arg: &Vec<u8>| String::from_utf8(arg.clone()).expect("text");
    let line = |command: &Vec<Vec<u8>>| command.iter().map(text).collect::<Vec<_>>().join(" ");
    logged_commands(reader).iter().map(|command| line(command).trim().to_owned()).collect()
}

/// As [`logged`], with the arguments of each command apart.
pub fn logged_commands(reader: &mut tessera_log::Reader) -> Vec<Vec<Vec<u8>>> {
    let mut bytes = Vec::new();
    loop {
        let chunk = reader.peek().expect("the history goes on").to_vec();
        if chunk.is_empty() {
            break;
        }
        bytes.extend_from_slice(&chunk);
        reader.advance(chunk.len());
    }
    commands_of(&bytes)
}

/// Commands as they go over the wire, with their arguments apart.
pub fn commands_of(bytes: &[u8]) -> Vec<Vec<Vec<u8>>> {
    let mut rest = bytes;
    let number = |rest: &mut &[u8], mark: u8| -> usize {
        let end = rest.windows(2).position(|pair| pair == b"\r\n").expect("whole lines");
        let (line, behind) = (&rest[..end], &rest[end + 2..]);
        assert_eq!(line[0], mark);
        *rest = behind;
        std::str::from_utf8(&line[1..]).expect("text").parse().expect("a number")
    };
    let mut commands = Vec::new();
    while !rest.is_empty() {
        let args = number(&mut rest, b'*');
        let mut command = Vec::with_capacity(args);
        for _ in 0..args {
            let len = number(&mut rest, b'$');
            command.push(rest[..len].to_vec());
            rest = &rest[len + 2..];
        }
        commands.push(command);
    }
    commands
}
