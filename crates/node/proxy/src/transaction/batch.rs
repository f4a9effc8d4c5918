//! Consecutive commands of a pipeline that run as one transaction, a *batch*.
//!
//! This keeps their order, and takes four round trips however often the shard changes.
//! It costs more requests than the commands alone, unless they are many. Where round trips take
//! long, they count and the requests do not.
//!
//! A batch never waits for keys. Each participant reserves the keys of the calls that it can run
//! now, and the batch ends before the first call that is left out. That call then runs on its own.

use super::attempt::{Attempt, Stage};
use super::{Setback, Transaction};
use crate::LinkId;
use crate::link::Lane;
use crate::locator::{Locator, Place};
use crate::task::{Failure, Lost, Task, Ticket, home};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use tessera_cluster::RoutingView;
use tessera_peer::wire::{Call, Detour, Response, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// A batch sends each participant so many requests.
const REQUESTS: usize = 3;
/// A batch waits for four responses in a row, so fewer calls are as quick one by one.
pub(crate) const FEWEST_CALLS: usize = 5;
/// The bytes of a batch's replies, beside the last reply of each participant.
const REPLY_BYTES: usize = 1 << 20;
/// A participant that keeps responding to others may take so many times its link's patience.
const BUSY_PERIODS: u64 = 4;
/// The smallest limit on the calls of a batch.
const LEAST_WINDOW: usize = 96;
/// After a failed batch so many calls run one by one. Further failures double that, so often.
const BACKOFF: usize = 16;
const DOUBLINGS: u32 = 8;
/// The same where round trips take long. A failed batch then costs no more than a call alone.
const SLOW_BACKOFF: usize = 2;

/// A thread with so many pipelines is *crowded*. Its rounds share system calls, and are cheap.
const CROWD: usize = 8;
/// A batch then costs as much as so many rounds for each participant.
const CROWDED_ROUNDS: usize = 12;

/// Limits what a crowded thread loses by conflicts between batches. Its unit is a small part of a
/// round, and no batch begins while it is negative.
#[derive(Default, Debug)]
pub(crate) struct Credit(i64);

impl Credit {
    const ROUND: i64 = 32;

    fn add(&mut self, amount: i64) {
        self.0 = (self.0 + amount).clamp(-16_384 * Self::ROUND, 512 * Self::ROUND);
    }

    /// A pipeline has made a round.
    pub(crate) fn note_round(&mut self) {
        self.add(1);
    }

    /// A pipelined command waits behind an intent, which costs a wake-up and another round.
    pub(crate) fn note_wait(&mut self) {
        self.add(-3 * Self::ROUND);
    }

    /// A batched call saves about half a round, and one that was sent in vain costs a quarter.
    fn note_batch(&mut self, planned: usize, ran: usize) {
        let rounds = (ran / 2) as i64 - ((planned - ran) / 4 + 2 * CROWDED_ROUNDS) as i64;
        self.add(rounds * Self::ROUND);
    }
}

/// Keeps a client whose batches fail, or are cut short, from wasting requests on them.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Pace {
    /// The number of calls that run one by one before the next batch.
    pub(crate) pause: usize,
    failures: u32,
    /// The most calls of the next batch; `None`: all of the job.
    window: Option<usize>,
}

impl Pace {
    fn note(&mut self, planned: usize, ran: usize, is_slow: bool) {
        if ran == 0 {
            self.pause = if is_slow { SLOW_BACKOFF } else { BACKOFF } << self.failures;
            self.failures = DOUBLINGS.min(self.failures + 1);
        } else {
            self.pause = usize::from(ran < planned);
            self.failures = self.failures.saturating_sub(1);
        }
        self.window = match ran < planned {
            true => Some(LEAST_WINDOW.max(2 * ran)),
            false => self.window.and_then(|window| window.checked_mul(2)),
        };
    }
}

/// The place of a call in a batch.
#[derive(Clone, Copy)]
struct Step {
    node: NodeId,
    slot: Slot,
    link: LinkId,
}

/// Runs the first calls as a batch, if that is possible and pays. Appends their replies, and
/// returns their number.
pub(crate) async fn run(
    task: &Task,
    calls: &[Call],
    pace: &mut Pace,
    output: &mut Vec<u8>,
) -> usize {
    let is_crowded = task.hub().pipelines >= CROWD;
    let rounds = if is_crowded { CROWDED_ROUNDS } else { REQUESTS };
    let may_save_requests = calls.len() >= 2 * rounds && (!is_crowded || task.hub().credit.0 >= 0);
    let is_allowed = may_save_requests || task.hub().links.has_slow();
    let (true, Ok(view)) = (is_allowed, task.view()) else {
        pace.pause = calls.len();
        return 0;
    };
    let most = pace.window.unwrap_or(usize::MAX).min(task.hub().config.proxy.max_keys as usize);
    let mut steps = plan(task, &view, &calls[..most.min(calls.len())]);
    let planned = steps.len();
    let is_slow = steps.iter().any(|step| task.hub().links.round_trip(step.link) > 0);
    // Whether the calls are worth a batch that still has so many of its requests to make.
    let pays = |steps: &[Step], requests: usize| {
        let (one_by_one, nodes) = count_rounds(steps);
        match is_slow {
            true => one_by_one >= FEWEST_CALLS - (REQUESTS - requests),
            false => {
                may_save_requests && one_by_one >= (rounds * requests / REQUESTS * nodes).max(1)
            }
        }
    };
    if !pays(&steps, REQUESTS) {
        pace.pause = calls.len().min(planned + 1);
        pace.window = None;
        return 0;
    }
    let mut transaction = Transaction::new(task, Vec::new(), BTreeMap::new());
    let mut attempt = Attempt::new(&mut transaction, &view, BTreeMap::new());
    attempt.reserve(calls, &mut steps).await;
    // One request is spent, and giving up takes another.
    let result = match pays(&steps, REQUESTS - 1) {
        true => attempt.commit_batch().await,
        false => Err(Detour::Busy.into()),
    };
    attempt.end(result.as_ref().err());
    let ran = if result.is_ok() || attempt.stage == Stage::Deciding { steps.len() } else { 0 };
    pace.note(planned, ran, is_slow);
    if is_crowded && !is_slow {
        task.hub().credit.note_batch(planned, ran);
    }
    if ran == 0 {
        return 0;
    }
    let failure = if result.is_ok() { Failure::RepliesLost } else { Failure::Unknown };
    let mut replies = BTreeMap::new();
    for (node, participant) in &attempt.participants {
        replies.insert(node, participant.replies.iter());
    }
    for step in &steps {
        match replies.get_mut(&step.node).and_then(Iterator::next) {
            Some(reply) if result.is_ok() => output.extend_from_slice(reply),
            _ => output.extend(task.reply_to(&failure)),
        }
    }
    task.count(|stats| &stats.forwarded, ran as u64);
    task.count(|stats| &stats.batched, ran as u64);
    ran
}

/// The places of the first calls that suit a batch, and whose nodes respond.
fn plan(task: &Task, view: &RoutingView, calls: &[Call]) -> Vec<Step> {
    let locator = Locator::default();
    let mut links = BTreeMap::new();
    let link_to = |node| {
        let mut hub = task.hub();
        let link = hub.link(node, Lane::Commands)?.ok()?;
        (!hub.links.is_late(link, hub.now)).then_some(link)
    };
    let step = |call| {
        let Ok(Place::One(node, slot)) = locator.place(view, call) else { return None };
        let link = (*links.entry(node).or_insert_with(|| link_to(node)))?;
        Some(Step { node, slot, link })
    };
    calls.iter().take_while(|call| call.suits_batch()).map_while(step).collect()
}

/// The round trips that these calls take one by one, and the number of their nodes.
fn count_rounds(steps: &[Step]) -> (usize, usize) {
    let mut links = BTreeSet::new();
    let mut rounds = 0;
    for round in steps.chunk_by(|one, next| one.link == next.link) {
        links.insert(round[0].link);
        rounds += 1;
    }
    (rounds, links.len())
}

impl Attempt<'_, '_> {
    /// The response to a request, which counts as lost if its participant is late.
    async fn timely_response(
        &self,
        node: NodeId,
        ticket: Ticket,
        sent: Millis,
    ) -> Result<Response, Lost> {
        let link = self.link(node);
        let patience = self.task.hub().links.patience(link);
        for period in 1..=BUSY_PERIODS {
            if self.task.arrives_by(&ticket, sent.plus(period * patience + 1)).await {
                return self.task.response(ticket).await;
            }
            let hub = self.task.hub();
            if hub.links.is_late(link, hub.now) {
                break;
            }
        }
        Err(Lost)
    }

    /// Asks all participants for their intents at once. Keeps the steps before the first that a
    /// participant has not reserved in time.
    async fn reserve(&mut self, calls: &[Call], steps: &mut Vec<Step>) {
        self.participants.clear();
        for (step, call) in steps.iter().zip(calls) {
            if let (_, 0) = self.assign(step.node, call.clone()) {
                self.participant(step.node).link = Some(step.link);
                self.anchor(step.node, step.slot);
            }
        }
        let room = (REPLY_BYTES / self.participants.len()) as u32;
        let mut tickets = Vec::new();
        for (&node, participant) in &self.participants {
            let lock = Cow::Owned(self.lock_for(node, participant.writes()));
            let calls = Cow::Borrowed(&participant.calls[..]);
            let verb = Verb::Reserve { lock, calls, room };
            tickets.push((node, self.task.ask(self.link(node), &[], verb)));
        }
        let sent = self.task.now();
        let mut end = steps.len();
        for (node, ticket) in tickets {
            let count = match self.timely_response(node, ticket, sent).await {
                Ok(Response::Count(count)) => count as usize,
                _ => 0,
            };
            if count < self.participants[&node].calls.len() {
                end = (0..end).filter(|&at| steps[at].node == node).nth(count).unwrap_or(end);
            }
        }
        for step in steps.drain(end..) {
            let calls = &mut self.participant(step.node).calls;
            calls.pop();
            if calls.is_empty() {
                self.participants.remove(&step.node);
                self.task.tell(step.link, Verb::Release(self.id));
            }
        }
    }

    /// Commits the reserved calls, unless a participant is late. Parts that only read log nothing.
    async fn commit_batch(&mut self) -> Result<(), Setback> {
        self.stage = Stage::Holding;
        let mut writers = self.writers();
        // If the client's own shard decides, no other shard's failure leaves keys in doubt.
        let own = home(self.view);
        if writers.len() > 1 && self.participants.contains_key(&own) {
            writers.retain(|&node| node != own);
            writers.push(own);
        }
        let sent = self.task.now();
        for (node, ticket) in self.prepare(&writers)? {
            let response = self.timely_response(node, ticket, sent).await;
            self.confirm(node, response)?;
        }
        let Some(&decider) = writers.last() else { return Ok(()) };
        let ticket = self.ask_part(decider, &writers)?;
        let response = self.task.response(ticket).await;
        self.finish(&writers, response).await
    }
}
