//! A node's part in the MONITOR and the SLOWLOG of the proxy port. Replicas have one too, since
//! they have clients.

use super::{Served, Serving};
use crate::client::acl::access;
use crate::observe::command_log::About;
use crate::{Outcome, Session};
use tessera_peer::wire::{self, Call, Caller, Detour, Frame, Note, Origin, Response, Timing, Verb};
use tessera_resp::Reply;

impl Serving<'_, '_, '_> {
    /// Serves a request. A step of a command across shards is timed as a whole, unless its calls
    /// have timings of their own.
    pub(super) fn serve_timed(&mut self, caller: &Caller, verb: Verb<'_>) -> Served {
        let is_step = match verb {
            Verb::Run(_) | Verb::Exec { .. } => false,
            Verb::Evaluate(_) => true,
            _ => caller.rights.is_some(),
        };
        let stopwatch = self.iteration.hooks.stopwatch;
        if !is_step || !stopwatch.is_running() {
            return self.serve(caller, verb);
        }
        let begun = (stopwatch.ticks)();
        let served = self.serve(caller, verb);
        let micros = stopwatch.nanos(begun, (stopwatch.ticks)()) / 1000;
        let threshold = About::Slow.threshold(&self.iteration.config.observe);
        let mut timings = self.session.info.timings.lock();
        if timings.is_empty() && threshold.is_some_and(|least| micros >= least) {
            timings.push(Timing { micros, ..Timing::default() });
        }
        served
    }

    /// Relays this node's commands to the client, if its user may see them.
    pub(super) fn monitor(&mut self, user: &[u8]) {
        let call = Call::new(0, Origin::Client, [&b"MONITOR"[..]]);
        let entry = call.entry().expect("the table has MONITOR");
        if self.engine.acl.act_as(self.session, user)
            && access::check_access(self.engine, self.session, entry, call.args()).is_ok()
        {
            self.engine.begin_monitoring(self.session);
        }
    }

    pub(super) fn slow_log(&mut self, caller: &Caller, call: &Call) -> Served {
        let engine = self.engine;
        let args = call.args();
        if !args.is(0, "slowlog") || !engine.acl.act_as(self.session, &caller.user) {
            return Err(Detour::Refused("NOPERM The user does not exist on all nodes".to_owned()));
        }
        let prepared = engine.prepare_found(call.entry(), args);
        let mut reply = Reply::new(self.protocol);
        let outcome =
            engine.execute(self.global, self.iteration, self.session, prepared, args, &mut reply);
        if outcome == Outcome::Next {
            Ok(Response::Replies(reply.buf.into()))
        } else {
            Err(Detour::Busy)
        }
    }
}

/// Writes the timings of a request before its response, so that they arrive during the job.
pub(super) fn report_timings(session: &Session, client: u64, reply: &mut Reply) {
    let timings = std::mem::take(&mut *session.info.timings.lock());
    if !timings.is_empty() {
        let mut payload = Vec::new();
        wire::encode(&Frame::Note(vec![client], Note::Slow(timings)), &mut payload);
        reply.bulk(&payload);
    }
}
