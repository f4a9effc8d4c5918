//! The clients that wait for the cluster to commit a change of the shared settings.
//!
//! They wait here, so that the thread for deferred commands can serve others and apply settings.

use crate::system::time;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tessera_cluster::ChangeError;
use tessera_engine::{ClientInfo, Deferred};
use tessera_slot::Millis;

/// How long a change is retried while others get ahead of it, in milliseconds.
const RETRY_LIMIT: u64 = 10_000;
/// The pause before a retry, in which this node learns of the other change, in milliseconds.
const RETRY_PAUSE: u64 = 10;

/// A client's deferred commands.
pub(super) struct Request {
    pub(super) client: Arc<ClientInfo>,
    pub(super) deferred: Deferred,
    /// When its present change was first refused, by the monotonic clock.
    pub(super) refused_at: Option<Millis>,
}

/// The requests that have stopped at a change.
#[derive(Default)]
pub(super) struct SharedChanges {
    last_ticket: u64,
    proposed: BTreeMap<u64, Request>,
    /// Each with the time of its retry, in that order.
    paused: VecDeque<(Millis, Request)>,
}

impl SharedChanges {
    /// Keeps a request until its change has an outcome. Returns the change's ticket.
    pub(super) fn add(&mut self, request: Request) -> u64 {
        self.last_ticket += 1;
        self.proposed.insert(self.last_ticket, request);
        self.last_ticket
    }

    /// Takes the outcome of a change. Returns the request, unless it is to be retried.
    pub(super) fn finish(
        &mut self,
        ticket: u64,
        outcome: Result<(), ChangeError>,
    ) -> Option<Request> {
        let mut request = self.proposed.remove(&ticket)?;
        let now = time::monotonic();
        if matches!(outcome, Err(ChangeError::Conflict | ChangeError::Busy))
            && now.since(*request.refused_at.get_or_insert(now)) < RETRY_LIMIT
        {
            self.paused.push_back((now.plus(RETRY_PAUSE), request));
            return None;
        }
        request.refused_at = None;
        request.deferred.finish_change(outcome);
        Some(request)
    }

    /// When the next retry is due.
    pub(super) fn retry_at(&self) -> Option<Millis> {
        self.paused.front().map(|(at, _)| *at)
    }

    /// A request whose retry is due.
    pub(super) fn take_due(&mut self) -> Option<Request> {
        if self.retry_at()? > time::monotonic() {
            return None;
        }
        self.paused.pop_front().map(|(_, request)| request)
    }

    /// Has a client disconnected after its reply. False: it has no change under way.
    pub(super) fn close_after_reply(&mut self, client: u64) -> bool {
        let request = self.proposed.values_mut().find(|request| request.client.id == client);
        let Some(request) = request else { return false };
        request.deferred.close_after_reply();
        true
    }
}
