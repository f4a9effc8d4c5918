//! The driver of a [`Pipeline`](tessera_engine::Pipeline): one client's requests of a batch.

use super::batch::{Batch, may_run};
use super::thread::IoThread;
use super::timing::finish;
use tessera_engine::{Engine, Hooks, Iteration, Outcome};
use tessera_store::SharedGuard;
use tessera_table::Args;

/// A pipeline ends after so many bytes of replies, so that output can be sent and limited.
const MOST_OUTPUT: usize = 64 << 10;

impl IoThread {
    /// Runs requests from `first` on as a pipeline; gives how many have run.
    #[inline(never)]
    pub(super) fn run_pipeline<'k>(
        &mut self,
        engine: &'k Engine,
        global: &mut Option<SharedGuard<'k>>,
        hooks: &Hooks<'_>,
        first: usize,
    ) -> usize {
        let Batch { requests, spans, hashes, slots, row, lookahead, .. } = &mut self.batch;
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
        let (requests, lookahead) = (&requests[first..], &*lookahead);
        let keys_at = |at: usize| requests.get(at).filter(|it| it.conn == index)?.keys;
        let (start, mut count) = (reply.buf.len(), 0);
        engine.pipeline(entered, &iteration, session, |pipeline| {
            while let Some(keys) = keys_at(count) {
                let request = &requests[count];
                let bytes = input.command(request.start, request.len);
                let args = Args::new(bytes, request.args.of(spans));
                let before = reply.buf.len();
                if !pipeline.run(&request.prepared, lookahead.keys(keys), args, reply) {
                    break;
                }
                count += 1;
                let session = &mut *pipeline.session;
                let mut is_last = reply.buf.len() - start >= MOST_OUTPUT
                    // A later error would drop these strings with its own.
                    || !session.shared.strings.is_empty();
                let next = keys_at(count).filter(|_| !is_last).map(|_| &requests[count].prepared);
                let other = next.filter(|next| row.ends_before(next));
                let written = reply.buf.len() - before + session.shared.bytes();
                let limits = &hooks.stopwatch.limits;
                if other.is_some() || row.times(request.len) || written >= limits.reply {
                    let call = request.finished(args, written);
                    finish(engine, &iteration, row, session, Outcome::Next, call);
                    // Keys expire while slow commands run. The next pipeline has the new time.
                    is_last |= self.clock.is_stale(row.ticks());
                }
                if let Some(other) = other {
                    row.switch_to(other, limits, engine.stats.thread(iteration.thread));
                }
                if is_last {
                    break;
                }
            }
        });
        let Some(last) = requests[..count].last() else { return 0 };
        conn.take_shared();
        conn.hold_replies(start, count as u64, &mut self.spare);
        conn.executed(last.end());
        conn.mark_dirty(index, &mut self.lists.dirty);
        if conn.output.is_much() {
            row.stop();
            self.send_much(index, global);
        }
        count
    }
}
