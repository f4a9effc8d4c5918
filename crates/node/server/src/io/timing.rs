//! How long clients' commands take: what is counted, and which calls are logged.
//!
//! Not here: the counter that measures time (`system/ticks.rs`), the logs (`tessera_engine`).

use super::conns::ConnId;
use super::thread::IoThread;
use crate::system::ticks::{Last, Row, now};
use tessera_engine::{
    Engine, FinishedCall, Iteration, Outcome, Park, Prepared, Session, SlotCall, SlotUse,
    Stopwatch, WaitingCall,
};

/// A call whose client waits, and which is logged when the client gets its reply.
pub(super) struct PendingCall {
    call: Box<WaitingCall>,
    /// Another thread carries it out: the counter since then.
    since: Option<u64>,
}

impl IoThread {
    /// The stopwatch that times this thread's commands.
    pub(super) fn stopwatch(&self) -> Stopwatch {
        self.clock.rate.stopwatch(self.settings.limits, &self.settings.config)
    }

    /// A loop iteration has ended that began when the counter was there. Gives its nanoseconds.
    pub(super) fn note_iteration(&self, began: u64) -> u64 {
        let nanos = (now().wrapping_sub(began) as f64 * self.clock.rate.nanos_per_tick) as u64;
        let stats = self.server.engine.stats.thread(self.index);
        stats.bump(|stats| &stats.iterations, 1);
        stats.bump(|stats| &stats.iteration_nanos, nanos);
        nanos
    }

    /// The commands that were timed together have run; another one is next. `last`: the place of
    /// the last one in the batch.
    ///
    /// None of them has much to do. If they took long all the same, the machine has held one of
    /// them up: the last one stands for it in the log.
    pub(super) fn end_row(&mut self, stopwatch: &Stopwatch, last: usize) {
        let engine = &self.server.engine;
        let took = self.batch.row.end(stopwatch, engine.stats.thread(self.index), Last::Through);
        self.batch.row.stop();
        let Some(nanos) = took.filter(|&nanos| nanos >= stopwatch.limits.nanos) else { return };
        let Some(request) = self.batch.requests.get(last) else { return };
        let Some(conn) = self.conns.get_mut(request.conn) else { return };
        let (bytes, session, _) = conn.parts(request.start, request.len);
        let args = tessera_table::Args::new(bytes, request.args.of(&self.batch.spans));
        let call = FinishedCall { nanos, ..request.finished(args, 0) };
        engine.log_call(&session.info, &self.settings.config, self.clock.now, &call);
    }

    /// Begins another row if the current one ends before the next request. Renews the clock.
    #[inline]
    pub(super) fn advance_row(&mut self, stopwatch: &Stopwatch, last: usize, next: usize) {
        let prepared = &self.batch.requests[next].prepared;
        if self.batch.row.ends_before(prepared) {
            self.next_row(stopwatch, last, *prepared);
        }
        if self.clock.is_stale(self.batch.row.ticks()) {
            self.clock.read(self.batch.row.ticks());
        }
    }

    /// Ends the row whose last request is at `last`, and begins one for another command.
    pub(super) fn next_row(&mut self, stopwatch: &Stopwatch, last: usize, next: Prepared) {
        self.end_row(stopwatch, last);

        let stats = self.server.engine.stats.thread(self.index);
        self.batch.row.begin(&next, &self.settings.limits, stats);
    }

    /// A client that has waited is answered, in so many bytes.
    #[cold]
    pub(super) fn log_pending_call(
        &mut self,
        conn: ConnId,
        pending_call: PendingCall,
        reply: usize,
    ) {
        let PendingCall { call, since } = pending_call;
        let (engine, stopwatch) = (&self.server.engine, self.stopwatch());
        let waited = since.map_or(0, |since| stopwatch.nanos(since, now()));
        let call = call.finish(waited, reply);
        if since.is_some() {
            engine.stats.thread(self.index).took(call.index, waited, 1, stopwatch.tracks);
        }
        let Some(conn) = self.conns.get_mut(conn) else { return };
        if stopwatch.limits.stands_out(&call) {
            engine.log_call(conn.info(), &self.settings.config, self.clock.now, &call);
        }
    }
}

/// Charges a slot for a call whose request and answer are so long, unless the engine has done so.
#[inline]
pub(super) fn charge(
    engine: &Engine,
    iteration: &Iteration<'_>,
    session: &mut Session,
    lens: (usize, usize),
    outcome: Outcome,
) {
    let metered = &session.metered;
    if (metered.slot.is_some() || metered.queued > 0 || session.is_in_transaction())
        && iteration.config.cluster.slot_stats_enabled.is_on()
    {
        charge_rarely(&engine.stats.thread(iteration.thread).slots, session, lens, outcome);
    }
}

/// A reply that seems to be longer is shorter than nothing: replies are off.
const MOST: usize = isize::MAX as usize;

#[cold]
fn charge_rarely(
    uses: &SlotUse,
    session: &mut Session,
    (request, reply): (usize, usize),
    outcome: Outcome,
) {
    let slot = session.metered.slot.take();
    if matches!(outcome, Outcome::Wait(park) if park.runs_again()) {
        return;
    }
    let is_queued = session.is_in_transaction();
    let metered = &mut session.metered;
    let request = request + std::mem::take(&mut metered.queued);
    let Some(slot) = slot else {
        metered.queued = if is_queued { request } else { 0 };
        return;
    };
    let reply = if reply <= MOST { reply } else { 0 };
    let call = SlotCall { slot, nanos: 0, request, reply };
    match outcome {
        Outcome::Wait(_) => metered.waiting = Some(call),
        _ => {
            uses.add(&call);
            uses.join_row(slot);
        }
    }
}

/// A call has run that is timed by itself. Its `nanos` are found out here. Gives it back if its
/// client waits.
#[inline(never)]
pub(super) fn finish(
    engine: &Engine,
    iteration: &Iteration<'_>,
    row: &mut Row,
    session: &mut Session,
    outcome: Outcome,
    call: FinishedCall<'_>,
) -> Option<PendingCall> {
    let last = match outcome {
        Outcome::Wait(Park::Elsewhere) => Last::Elsewhere,
        Outcome::Wait(Park::Blocked { .. }) => Last::Blocked,
        _ => Last::Through,
    };
    let is_elsewhere = last == Last::Elsewhere;
    let stopwatch = iteration.hooks.stopwatch;
    let nanos = row.end(stopwatch, engine.stats.thread(iteration.thread), last)?;
    if let Some(call) = &mut session.metered.waiting {
        // Whole microseconds, so that the slot's time is the sum of those that INFO shows.
        call.nanos = nanos / 1000 * 1000;
    }
    // Less than nothing was written where replies are off.
    let reply = usize::try_from(call.reply.cast_signed()).unwrap_or(0);
    let call = FinishedCall { nanos, reply, ..call };
    let stands_out = stopwatch.limits.stands_out(&call);
    // The size of a blocked command's reply is known only when it is served.
    let may_be_large =
        last == Last::Blocked && iteration.config.observe.commandlog_reply_larger_than >= 0;
    match outcome {
        Outcome::Wait(park) if park.runs_again() => None,
        Outcome::Wait(_) => (is_elsewhere || stands_out || may_be_large).then(|| PendingCall {
            call: Box::new(WaitingCall::of(&call)),
            since: is_elsewhere.then(now),
        }),
        _ if stands_out => {
            engine.log_call(&session.info, iteration.config, iteration.now, &call);
            None
        }
        _ => None,
    }
}
