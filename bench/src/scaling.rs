//! The engine and the log on 1 to N threads, without sockets.
//!
//! Each thread runs batches as an I/O thread does: it looks the commands up, prefetches their keys
//! and executes them. With a reader, it then reads the log, unless another thread does.

use std::hint::black_box;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tessera_cli::table::{Table, ratio, thousands};
use tessera_engine::{ClientInfo, Engine, EngineOptions, Iteration, Lookahead, Mode, Session};
use tessera_load::Random;
use tessera_log::{Reader, ReplId, encode_command};
use tessera_resp::{Limits, Reply, RequestParser, Span};
use tessera_slot::Millis;
use tessera_store::WaitBudget;
use tessera_table::Args;

use crate::compare::median;

const BATCH: usize = 32;
/// The requests that one client has in a batch.
const PIPELINE: usize = 16;
/// A key, whose last eight bytes are replaced by its number.
const KEY: &str = "key:000000000000";
const VALUE: &str = "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx";
const SET: &[&str] = &["SET", KEY, VALUE];
const HSET: &[&str] = &["HSET", KEY, "field", VALUE];
const INCR: &[&str] = &["INCR", KEY];

/// The options of the measurement.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The most threads.
    pub threads: usize,
    /// The keys of the uniform cases.
    pub keys: u64,
    /// How often each is measured.
    pub rounds: usize,
    /// How long each measurement takes.
    pub duration: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Logging {
    Off,
    /// The log has a reader.
    Read,
    /// Each reply also gets the offset that it depends on.
    Durable,
}

/// The name, the command that creates a key, the command that is measured, and its logging.
type Case = (&'static str, &'static [&'static str], &'static [&'static str], Logging);

const CASES: [Case; 6] = [
    ("GET", SET, &["GET", KEY], Logging::Off),
    ("SET", SET, SET, Logging::Off),
    ("SET, log read", SET, SET, Logging::Read),
    ("durable SET, log read", SET, SET, Logging::Durable),
    ("HSET, log read", HSET, HSET, Logging::Read),
    ("INCR, log read", INCR, INCR, Logging::Read),
];

/// The work of the threads of one measurement.
#[derive(Clone, Copy)]
struct Work<'a> {
    engine: &'a Engine,
    command: &'a [&'a str],
    keys: u64,
    reader: Option<&'a Mutex<Reader>>,
}

/// Measures all cases and prints their table.
pub fn run(plan: &Plan) {
    let headings =
        ["command", "threads", "k ops/s", "to one thread", "on one key", "to one thread"];
    let mut table = Table::new(&headings);
    for (name, fill, command, logging) in CASES {
        let id = ReplId::from_random([7; 20]);
        let engine = &Engine::new(EngineOptions {
            handlers: tessera_commands::install(),
            config: Default::default(),
            threads: plan.threads,
            seed: 7,
            replication_id: id,
            now: Millis(0),
        });
        let mut loaded = 0..plan.keys;
        let fill = Work { engine, command: fill, keys: plan.keys, reader: None };
        fill.run(0, || loaded.next().unwrap_or_default(), |done| done < plan.keys);
        let reader = (logging != Logging::Off).then(|| {
            engine.log.activate(id);
            Mutex::new(engine.log.start_full_sync().1)
        });
        engine.set_mode(Mode::DURABLE | Mode::IN_SYNC, logging == Logging::Durable);
        let work = Work { command, reader: reader.as_ref(), ..fill };
        let [uniform, hot] = [plan.keys, 1].map(|keys| Work { keys, ..work }.cells(plan));
        for (threads, (uniform, hot)) in (1..).zip(uniform.into_iter().zip(hot)) {
            if threads > 1 || plan.threads == 1 {
                table.row([[name.to_owned(), threads.to_string()], uniform, hot].concat());
            }
        }
    }
    print!("{table}");
}

impl Work<'_> {
    /// For each number of threads: their rate, and its ratio to that of one thread.
    fn cells(self, plan: &Plan) -> Vec<[String; 2]> {
        let round =
            |_| (1..=plan.threads).map(|threads| self.rate(threads, plan.duration)).collect();
        let rounds: Vec<Vec<f64>> = (0..plan.rounds).map(round).collect();
        let cells = |at: usize| {
            let rates: Vec<f64> = rounds.iter().map(|rates| rates[at]).collect();
            let gains: Vec<f64> = rounds.iter().map(|rates| rates[at] / rates[0]).collect();
            [thousands(median(&rates)), ratio(median(&gains), 1.0)]
        };
        (0..plan.threads).map(cells).collect()
    }

    /// The commands a second of so many threads together.
    fn rate(self, threads: usize, duration: Duration) -> f64 {
        let began = Instant::now();
        let one = |thread: usize| {
            let mut random = Random::new(thread as u64);
            self.run(thread, || random.below(self.keys), |_| began.elapsed() < duration)
        };
        let done: u64 = std::thread::scope(|scope| {
            let all: Vec<_> = (0..threads).map(|thread| scope.spawn(move || one(thread))).collect();
            all.into_iter().map(|thread| thread.join().expect("it does not panic")).sum()
        });
        done as f64 / began.elapsed().as_secs_f64()
    }

    /// Runs batches while `goes_on` says so of the commands that have run. Gives their number.
    fn run(
        self,
        thread: usize,
        mut key: impl FnMut() -> u64,
        goes_on: impl Fn(u64) -> bool,
    ) -> u64 {
        let (engine, config) = (self.engine, self.engine.config());
        let info = ClientInfo::new(thread as u64 + 1, String::new(), String::new(), 0, thread, 0);
        let (mut session, mut reply) = (Session::new(Arc::new(info), true), Reply::default());
        let (request, spans) = encode(self.command);
        let number_at = (spans[1].start + spans[1].len) as usize - 8;
        let mut requests: [Vec<u8>; BATCH] = std::array::from_fn(|_| request.clone());
        let (mut hashes, mut slots, mut done) = (Vec::new(), Vec::new(), 0);
        let mut lookahead = Lookahead::default();
        while goes_on(done) {
            lookahead.clear();
            let calls = requests.each_mut().map(|request| {
                request[number_at..][..8].copy_from_slice(&key().to_le_bytes());
                let args = Args::new(request, &spans);
                let prepared = engine.prepare(args);
                (prepared, lookahead.add(engine, &prepared, args).expect("a usual command"), args)
            });
            lookahead.prefetch(engine);
            let mut global = Some(engine.keyspace.enter(thread));
            let budget = WaitBudget::unlimited();
            let mut iteration =
                Iteration::apart(thread, Millis(0), &config, &budget, &mut hashes, &mut slots);
            reply.buf.clear();
            let mut at = 0;
            while at < BATCH {
                let entered = global.as_ref().expect("no command leaves the global lock");
                let end = (at + 1).next_multiple_of(PIPELINE);
                engine.pipeline(entered, &iteration, &mut session, |pipeline| {
                    for (prepared, keys, args) in &calls[at..end] {
                        if !pipeline.run(prepared, lookahead.keys(*keys), *args, &mut reply) {
                            break;
                        }
                        at += 1;
                    }
                });
                if let Some(&(prepared, _, args)) = calls[at..end].first() {
                    let session = &mut session;
                    engine.execute(
                        &mut global,
                        &mut iteration,
                        session,
                        prepared,
                        args,
                        &mut reply,
                    );
                    at += 1;
                }
            }
            drop(global);
            assert!(!reply.buf.starts_with(b"-") && !reply.buf.starts_with(b"$-1"));
            done += BATCH as u64;
            self.read_log();
        }
        done
    }

    fn read_log(self) {
        if let Some(mut reader) = self.reader.and_then(|reader| reader.try_lock().ok()) {
            let bytes = reader.peek().expect("the log stays");
            // A socket would copy them.
            black_box(bytes.iter().step_by(64).fold(0, |all, byte| all ^ byte));
            let count = bytes.len();
            reader.advance(count);
        }
    }
}

/// A request as a client sends it, and the places of its words.
fn encode(command: &[&str]) -> (Vec<u8>, Vec<Span>) {
    let (mut request, mut spans) = (Vec::new(), Vec::new());
    encode_command(&mut request, command);
    let limits = Limits { max_bulk: u64::MAX, authenticated: true };
    RequestParser::new().next(&mut request, limits, &mut spans).expect("it is a request");
    (request, spans)
}
