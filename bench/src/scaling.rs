//! The engine and the log on 1 to N threads, without sockets.
//!
//! Each thread runs batches as an I/O thread does: it looks the commands up, prefetches their keys
//! and executes them. With a reader, it then reads the log, unless another thread does.

use std::hint::black_box;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tessera_cli::table::{Table, ratio, thousands};
use tessera_engine::{Args, ClientInfo, Engine, EngineOptions, Iteration, Session};
use tessera_load::Random;
use tessera_log::{Reader, ReplId};
use tessera_resp::{Reply, Span};
use tessera_slot::Millis;
use tessera_store::WaitBudget;

use crate::compare::median;

const BATCH: usize = 32;
/// The requests that one client has in a batch.
const PIPELINE: usize = 16;
/// A request: three letters, a key of 16 bytes, and a value of 64.
const SPANS: [Span; 3] =
    [Span { start: 0, len: 3 }, Span { start: 3, len: 16 }, Span { start: 19, len: 64 }];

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

/// The work of the threads of one measurement.
#[derive(Clone, Copy)]
struct Work<'a> {
    engine: &'a Engine,
    is_write: bool,
    keys: u64,
    reader: Option<&'a Mutex<Reader>>,
}

/// Measures all cases and prints their table.
pub fn run(plan: &Plan) {
    let name = ReplId::from_random([7; 20]);
    let engine = &Engine::new(EngineOptions {
        config: Default::default(),
        threads: plan.threads,
        seed: 7,
        replication_id: name,
        now: Millis(0),
    });
    let mut loaded = 0..plan.keys;
    let writes = Work { engine, is_write: true, keys: plan.keys, reader: None };
    writes.run(0, || loaded.next().unwrap_or_default(), |done| done < plan.keys);
    let mut table = Table::new(&["case", "threads", "k ops/s", "to one thread", "for each thread"]);
    for (is_write, has_reader) in [(false, false), (true, false), (true, true)] {
        let reader = has_reader.then(|| {
            engine.log.activate(name);
            Mutex::new(engine.log.start_full_sync().1)
        });
        for (keys, spread) in [(plan.keys, "uniform keys"), (1, "one hot key")] {
            let work = Work { is_write, keys, reader: reader.as_ref(), ..writes };
            let round =
                |_| (1..=plan.threads).map(|threads| work.rate(threads, plan.duration)).collect();
            let rounds: Vec<Vec<f64>> = (0..plan.rounds).map(round).collect();
            let (command, log) =
                (if is_write { "SET" } else { "GET" }, if has_reader { ", log read" } else { "" });
            for at in 0..plan.threads {
                let rate = median(&rounds.iter().map(|rates| rates[at]).collect::<Vec<_>>());
                let gain =
                    median(&rounds.iter().map(|rates| rates[at] / rates[0]).collect::<Vec<_>>());
                let (name, threads) = (format!("{command}, {spread}{log}"), at + 1);
                let each = ratio(gain, threads as f64);
                table.row([name, threads.to_string(), thousands(rate), ratio(gain, 1.0), each]);
            }
        }
    }
    print!("{table}");
}

impl Work<'_> {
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
        let (name, spans) =
            if self.is_write { (b"SET", &SPANS[..]) } else { (b"GET", &SPANS[..2]) };
        let mut requests = [[b'x'; 83]; BATCH];
        let (mut hashes, mut slots, mut done) = (Vec::new(), Vec::new(), 0);
        let mut encoded = Vec::new();
        while goes_on(done) {
            let prepared = requests.each_mut().map(|request| {
                request[..3].copy_from_slice(name);
                request[11..19].copy_from_slice(&key().to_le_bytes());
                engine.prepare(Args::new(request, spans))
            });
            engine.keyspace.prefetch_entries(prepared.iter().filter_map(|it| it.first));
            let mut global = Some(engine.keyspace.enter(thread));
            let budget = WaitBudget::unlimited();
            let mut iteration =
                Iteration::apart(thread, Millis(0), &config, &budget, &mut hashes, &mut slots);
            reply.buf.clear();
            let call = |at: usize| (&prepared[at], Args::new(&requests[at], spans));
            let mut at = 0;
            while at < BATCH
                && let Some(entered) = &global
            {
                let pipeline = (at..(at + 1).next_multiple_of(PIPELINE)).map(call);
                let count = engine.execute_pipeline(
                    entered,
                    &iteration,
                    &mut session,
                    pipeline,
                    &mut reply,
                    &mut encoded,
                );
                if count == 0 {
                    let (&prepared, args) = call(at);
                    engine.execute(
                        &mut global,
                        &mut iteration,
                        &mut session,
                        prepared,
                        args,
                        &mut reply,
                    );
                }
                at += count.max(1);
            }
            assert_eq!(at, BATCH);
            drop(global);
            assert!(reply.buf.starts_with(if self.is_write { b"+OK" } else { b"$64" }));
            done += BATCH as u64;
            if let Some(mut reader) = self.reader.and_then(|reader| reader.try_lock().ok()) {
                let bytes = reader.peek().expect("the log stays");
                // A socket would copy them.
                black_box(bytes.iter().step_by(64).fold(0, |all, byte| all ^ byte));
                let count = bytes.len();
                reader.advance(count);
            }
        }
        done
    }
}
