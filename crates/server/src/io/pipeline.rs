//! The requests of a batch that run together: one client's series of the same common command.

use super::batch::{Batch, may_run};
use super::thread::IoThread;
use tessera_engine::{Args, Engine, Hooks, Iteration};
use tessera_store::SharedGuard;

/// Requests below this size run together with their neighbours in a pipeline.
const SMALL_REQUEST: usize = 2048;
/// The number of requests that run one by one after a pipeline could not run together.
const RETRY_PIPELINE: usize = 8;

impl Batch {
    /// Whether two requests from `at` on come from one client, and name the same common command.
    #[inline]
    pub(super) fn begins_pipeline(&self, at: usize) -> bool {
        let [first, second, ..] = &self.requests[at..] else { return false };
        at >= self.alone_until
            && first.conn == second.conn
            && first.prepared.index == second.prepared.index
            && first.prepared.has_fast_path()
    }
}

impl IoThread {
    /// Runs requests from `first` on by [`Engine::execute_pipeline`]; gives how many have run.
    #[inline(never)]
    pub(super) fn run_pipeline(
        &mut self,
        engine: &Engine,
        global: &mut Option<SharedGuard<'_>>,
        hooks: &Hooks<'_>,
        first: usize,
    ) -> usize {
        let Batch { requests, spans, hashes, slots, row, encoded, alone_until, .. } =
            &mut self.batch;
        // If none can run, the reason probably holds for the next requests too.
        *alone_until = first + RETRY_PIPELINE;
        let index = requests[first].conn;
        let (Some(conn), Some(entered)) = (self.conns.get_mut(index).filter(may_run), &*global)
        else {
            return 0;
        };
        conn.begin_reply(engine, &mut self.spare);
        let iteration = Iteration {
            thread: self.index,
            now: self.clock.now,
            config: &self.settings.config,
            wait_budget: &self.waiting.wait_budget,
            hooks,
            hashes,
            slots,
        };
        let (input, session, reply) = conn.input_and_replies();

        let pipeline = requests[first..]
            .iter()
            .take_while(|it| it.conn == index && it.len < SMALL_REQUEST && !row.times(it.len))
            .map(|it| {
                (&it.prepared, Args::new(input.command(it.start, it.len), it.args.of(spans)))
            });
        let count = engine.execute_pipeline(entered, &iteration, session, pipeline, reply, encoded);
        if let Some(last) = requests[first..first + count].last() {
            *alone_until = 0;
            conn.executed(last.end());
            conn.mark_dirty(index, &mut self.lists.dirty);
            if conn.output.is_much() {
                row.stop();
                self.send_much(index, global);
            }
        }
        count
    }
}
