//! Blocking commands.
//!
//! The client is queued at each key's owner, and only gets a signal there. The coordinator then
//! runs the command in a form that does not block. So no element leaves its key for a client that
//! another shard has served, and a client that only waits loses nothing with a node.

use crate::link::{Lane, Unreachable};
use crate::locator::{Locator, Place};
use crate::task::{Failure, Task, lost_link, name};
use crate::transaction::guide::{Guide, StreamArgs, pop_of, stream_id};
use crate::transaction::moves::{Move, timeout_of};
use crate::{LinkId, foreign, forward, pop_queue, reply};
use std::collections::{BTreeMap, BTreeSet};
use tessera_engine::{deadline_in_ms, deadline_in_seconds};
use tessera_peer::wire::{Call, Detour, Name, Response, Verb, Want};
use tessera_slot::{Millis, NodeId};

/// A waiting client is queued again after so many milliseconds. So it follows a missing key to the
/// target of a migration.
pub(crate) const RENEW: u64 = 2000;
/// Nodes announce migrations, so other renewals only test the link. Their interval is so many
/// milliseconds for each client of the link, up to a limit.
const RENEW_PER_CLIENT: u64 = 200;
const RAREST_RENEWAL: u64 = 60_000;
/// XREADGROUP with CLAIM, which waits for the time too, tries so often.
const CLAIM_EVERY: u64 = 50;
/// A command waits behind other clients for at least so many milliseconds, whatever its timeout.
const LEAST_CONTENTION: u64 = 1000;
/// A try that has begun in time may wait for its keys so many milliseconds longer.
const LAST_TRY: u64 = 500;

/// A client in a blocking command.
struct Blocked<'t> {
    task: &'t Task,
    call: Call,
    /// The keys, in the order of the arguments.
    wants: Vec<(Name, Want)>,
    locator: Locator,
    /// Where it is queued.
    links: BTreeSet<LinkId>,
    /// When its time is up. That counts only once all its keys have been seen.
    deadline: Option<Millis>,
    /// When a pop of several keys times out behind other clients, whatever its keys have. Its
    /// client would soon hang up otherwise, and lose an element that is on its way.
    contention_deadline: Option<Millis>,
    /// Its last look has not proved that the keys are empty.
    is_unsure: bool,
}

pub(crate) async fn run(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    task.with_client(|client| client.cancellation.require_reader());
    let (now, unix) = (task.now(), task.hub().unix);
    let (args, streams) = (call.args(), StreamArgs::of(call));
    if Guide::of(call) == Some(Guide::Move) {
        Move::parse(call).map_err(|fail| Failure::Refused(fail.to_string()))?;
    }
    let deadline = match (streams, name(call)) {
        (Some(StreamArgs { block: Some(at), .. }), _) => deadline_in_ms(args.at(at), unix),
        (_, "xread" | "xreadgroup") => return Ok(forward::one(task, call).await),
        (_, "blmpop" | "bzmpop") => deadline_in_seconds(args.at(1), unix),
        (_, "bzmove") if args.at(1) == args.at(2) => return Ok(forward::one(task, call).await),
        _ => deadline_in_seconds(timeout_of(call).unwrap_or(args.at(args.len() - 1)), unix),
    };
    let deadline = match deadline {
        Ok(deadline) => deadline.map(|at| now.plus(at.since(unix))),
        Err(fail) if Guide::of(call) == Some(Guide::Move) => {
            return Err(Failure::Refused(fail.to_string()));
        }
        // Other arguments may be wrong too, and come first.
        Err(_) => return Ok(forward::one(task, call).await),
    };
    let (wants, links) = (wants_of(call, streams), BTreeSet::new());
    let contention_deadline = match deadline {
        Some(at) if streams.is_none() && call.keys().len() > 1 => {
            Some(at.max(now.plus(LEAST_CONTENTION)))
        }
        _ => None,
    };
    let mut blocked = Blocked {
        task,
        call: call.clone(),
        wants,
        locator: Locator::default(),
        links,
        deadline: None,
        contention_deadline,
        is_unsure: false,
    };
    let result = blocked.run(deadline, streams.is_some_and(|streams| streams.claims)).await;
    blocked.contend_until(None);
    blocked.links.into_iter().for_each(|link| task.tell(link, Verb::Leave));
    result
}

fn wants_of(call: &Call, streams: Option<StreamArgs>) -> Vec<(Name, Want)> {
    let want = |at: usize| match streams {
        Some(StreamArgs { group: Some(group), .. }) => {
            Want::Group(call.args().at(group).to_vec().into())
        }
        Some(streams) => Want::Entry(stream_id(streams.id(call, at))),
        None if name(call).starts_with("bz") => Want::SortedSet,
        None => match least_elements(call) {
            1 => Want::List,
            least => Want::Elements(least as u64),
        },
    };
    let count = if Guide::of(call) == Some(Guide::Move) { 1 } else { usize::MAX };
    call.keys().into_iter().take(count).enumerate().map(|(at, key)| (key, want(at))).collect()
}

/// How many elements a call needs of a list.
fn least_elements(call: &Call) -> usize {
    match (name(call) == "blmovem").then(|| Move::parse(call)) {
        Some(Ok(Move::List(what))) => what.least,
        _ => 1,
    }
}

impl Blocked<'_> {
    async fn run(&mut self, deadline: Option<Millis>, claims: bool) -> Result<Vec<u8>, Failure> {
        let (task, mut ready, mut tries) = (self.task, None, true);
        let timed_out = || task.unblocked(task.reply_to(&Failure::TimedOut));
        let limit = self.contention_deadline.map(|at| at.plus(LAST_TRY));
        self.contend_until(limit);
        // Other commands need their first try, which checks their options.
        if matches!(name(&self.call), "blpop" | "brpop" | "bzpopmin" | "bzpopmax") {
            // While others take from these keys, a look at them would only get in their way.
            ready = pop_queue::busy_prefix(task, &self.call);
            if ready.is_none() {
                // Clients with a place at the keys go first, so a pop without one could starve.
                self.contend_until(Some(task.now()));
            }
        }
        loop {
            // A key counts as ready only if a look has shown that.
            let was_ready = ready.is_some() && !self.links.is_empty();
            if tries {
                // Invalidations wait for the reply of this try, as for that of any command.
                task.with_client(|client| client.is_blocked = false);
                let Some(reply) = self.try_once(&self.attempt(ready)).await else {
                    return Ok(timed_out());
                };
                if !reply::is_null(&reply) {
                    return Ok(reply);
                }
            }
            self.contend_until(limit);
            ready = loop {
                match self.queue(deadline).await {
                    Ok(ready) => break ready,
                    Err(None) => return foreign::block(task, &self.call, timed_out).await,
                    Err(Some(Detour::Queued)) => {
                        self.locator.await_wake(task, self.deadline).await?
                    }
                    Err(Some(detour)) => self.locator.follow(task, detour).await?,
                }
                if self.deadline.is_some_and(|at| task.now() >= at) || self.has_given_up() {
                    return Ok(timed_out());
                }
            };
            let renewal = self.renewal();
            self.locator = Locator::default();
            if !self.is_unsure {
                self.deadline = deadline;
            }
            if ready.is_none() {
                task.hub().block(task.caller.client);
            }
            // Others may take each element first. That must not become a busy loop.
            let pause = match ready {
                Some(_) => u64::from(was_ready),
                None if claims => CLAIM_EVERY,
                None => renewal,
            };
            let until = deadline.unwrap_or(Millis(u64::MAX)).min(task.now().plus(pause));
            let is_woken = self.sleep(until).await;
            let has_news = is_woken || ready.is_some() && !was_ready;
            let is_overdue = was_ready && limit.is_some_and(|at| task.now() >= at);
            if self.has_given_up()
                || is_overdue
                || !has_news && self.deadline.is_some_and(|at| task.now() >= at)
            {
                return Ok(timed_out());
            }
            // A try whose node is lost has an unknown outcome, so it needs a reason.
            let is_signal = is_woken && self.links.len() == 1 && self.has_all_links();
            tries = ready.is_some() || claims || is_signal;
        }
    }

    /// Waits for a signal, and returns whether one has come.
    async fn sleep(&self, until: Millis) -> bool {
        let is_woken = self.task.until_client(Some(until), |client| {
            let is_woken = std::mem::take(&mut client.is_woken);
            let must_renew = std::mem::take(&mut client.must_renew);
            let is_over = client.is_gone || client.is_unblocked.is_some();
            (is_woken || must_renew || is_over).then_some(is_woken)
        });
        is_woken.await == Some(true)
    }

    /// After how many milliseconds without a signal the client is queued again.
    fn renewal(&self) -> u64 {
        if self.locator.is_redirected() {
            return RENEW;
        }
        let links = &self.task.hub().links;
        let interval = |&link: &LinkId| {
            (links.sessions(link) as u64 * RENEW_PER_CLIENT).clamp(RENEW, RAREST_RENEWAL)
        };
        self.links.iter().map(interval).min().unwrap_or(RENEW)
    }

    /// The request that queues the client at the keys with these positions. It waits for intents
    /// only if it reads streams, or has to justify a timeout.
    fn request(&self, positions: &[usize], deadline: Option<Millis>) -> Verb<'static> {
        let wants: Vec<_> = positions.iter().map(|&at| self.wants[at].clone()).collect();
        let is_strict =
            wants.iter().any(|(_, want)| matches!(want, Want::Entry(_) | Want::Group(_)))
                || deadline.is_some_and(|at| self.task.now() >= at);
        if is_strict {
            Verb::Await(wants.into())
        } else {
            Verb::Enqueue { wants: wants.into(), in_order: positions[0] == 0 }
        }
    }

    /// Runs a try, and returns its reply. `None`: the client has timed out or given up before it.
    async fn try_once(&self, call: &Call) -> Option<Vec<u8>> {
        match self.task.view().and_then(|view| self.locator.place(&view, call)) {
            Ok(Place::Several) => pop_queue::run(self.task, call, self.contention_deadline).await,
            _ => Some(forward::one(self.task, call).await),
        }
    }

    fn contend_until(&self, limit: Option<Millis>) {
        self.task.with_client(|client| client.contends_until = limit);
    }

    fn has_all_links(&self) -> bool {
        self.links.iter().all(|&link| self.task.hub().links.lane_of(link).is_some())
    }

    fn has_given_up(&self) -> bool {
        self.task.with_client(|it| it.is_gone || it.is_unblocked.is_some()).unwrap_or(true)
    }

    /// The call to try. A pop needs only its keys up to the one that is `ready`; without one, only
    /// those that its first node has in a row.
    fn attempt(&self, ready: Option<usize>) -> Call {
        let (Some(Guide::Pop), Ok(view)) = (Guide::of(&self.call), self.task.view()) else {
            return self.call.clone();
        };
        let node_of = |(name, _): &(Name, Want)| self.locator.node(&view, name).ok();
        let first = node_of(&self.wants[0]);
        let in_a_row = self.wants.iter().take_while(|want| node_of(want) == first).count();
        pop_of(&self.call, 0..ready.map_or(0, |at| at + 1).max(in_a_row))
    }

    /// Queues the client at all keys. Gives the first that is worth a try now. The error `None`
    /// says that a node has no links.
    async fn queue(&mut self, deadline: Option<Millis>) -> Result<Option<usize>, Option<Detour>> {
        let (task, view) = (self.task, self.task.view()?);
        let mut by_node = BTreeMap::<NodeId, Vec<usize>>::new();
        for (at, (name, _)) in self.wants.iter().enumerate() {
            by_node.entry(self.locator.node(&view, name)?).or_default().push(at);
        }
        task.with_client(|client| client.is_woken = false);
        self.is_unsure = false;
        let mut by_node: Vec<_> = by_node.into_iter().collect();
        by_node.sort_by_key(|(_, positions)| positions[0]);
        let (mut asked, mut ready, mut detour) = (Vec::new(), None, None);
        for (node, positions) in by_node {
            match task.link(node, Lane::Commands).await {
                Ok(link) => {
                    let request = self.request(&positions, deadline);
                    self.links.insert(link);
                    let ticket = task.ask(link, &self.locator.asking(node), request);
                    asked.push((link, positions, ticket));
                }
                Err(Unreachable::Foreign) => return Err(None),
                Err(why) => detour = detour.or(Some((positions[0], why.detour(node)))),
            }
        }
        let is_left = |link: &LinkId| detour.is_none() && asked.iter().all(|it| it.0 != *link);
        self.links.extract_if(.., is_left).for_each(|link| task.tell(link, Verb::Leave));
        // A pop does not need the keys behind the first that is ready.
        let is_pop = Guide::of(&self.call) == Some(Guide::Pop);
        let is_needed = |at, ready: Option<usize>| !is_pop || ready.is_none_or(|ready| at < ready);
        for (link_number, (_, positions, ticket)) in asked.into_iter().enumerate() {
            let first = positions[0];
            if !is_needed(first, ready) {
                break;
            }
            let can_be_woken = is_pop && link_number > 0;
            let response = task.response_unless_woken(ticket, can_be_woken, self.deadline).await;
            self.is_unsure |= matches!(response, Some(Response::Enqueued(_)));
            match response {
                Some(Response::Awaiting(found) | Response::Enqueued(found)) => {
                    for (at, (is_ready, want)) in positions.into_iter().zip(found) {
                        self.resolve(at, want);
                        ready = ready.into_iter().chain(is_ready.then_some(at)).min();
                    }
                }
                Some(Response::Detour(found)) => return Err(Some(found)),
                Some(_) | None => return Err(Some(lost_link())),
            }
        }
        match detour {
            Some((at, detour)) if is_needed(at, ready) => Err(Some(detour)),
            _ => Ok(ready),
        }
    }

    /// Takes the id that `$` stands for, so that later tries read behind it.
    fn resolve(&mut self, at: usize, want: Want) {
        if let (Some(streams), Want::Entry(Some((ms, seq)))) = (StreamArgs::of(&self.call), &want)
            && streams.id(&self.call, at) == b"$"
        {
            let (id, mut words) = (format!("{ms}-{seq}"), self.call.args().to_vec());
            words[streams.first + streams.count + at] = id.as_bytes();
            self.call = Call::new(self.call.db, self.call.origin, words);
        }
        self.wants[at].1 = want;
    }
}
