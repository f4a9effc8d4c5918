//! Commands and transactions whose keys are on several shards.
//!
//! An *attempt* takes an intent at each participant, in the order of their ids, so no two wait for
//! each other. Then it commits in two phases (`commit.rs`). It gives everything back at any detour,
//! and the next attempt has a new id. What the participants do depends on the calls:
//!
//! | calls | how | file |
//! | --- | --- | --- |
//! | of one node each, or MGET, MSET, DEL and their like | each node runs its pieces | `plan.rs` |
//! | of a pipeline | the same, without waiting for keys | `batch.rs` |
//! | LMOVE, SMOVE, the pops of several keys, XREADGROUP | a look, then such pieces | `guide.rs` |
//! | scripts, and transactions with any other call | tentative steps, then their effects | `steps.rs` |
//! | SINTER, RENAME and others that combine values | a dry run, as one of the steps | `combine.rs` |
//! | any of the last two that cannot run in steps | a run on copies, then its effects | `copies.rs` |

mod attempt;
pub(crate) mod batch;
mod combine;
mod commit;
mod copies;
pub(crate) mod guide;
mod plan;
mod script;
mod steps;
mod wide;

pub(crate) use commit::seek;
pub(crate) use plan::Merge;
pub(crate) use script::ScriptQueue;

use crate::hub::Watch;
use crate::link::Unreachable;
use crate::search::Search;
use crate::task::{Failure, Lost, Task, home, is_script, lost_link, writes};
use crate::{everywhere, foreign, reply};
use attempt::Attempt;
use guide::Guide;
use std::collections::{BTreeMap, BTreeSet};
use tessera_engine::wire::{Call, Detour, Name, Origin, Response, TOO_LONG, TOO_MANY_KEYS, Verb};
use tessera_slot::NodeId;

/// A transaction is too large if its intents run out so often. Once may be a fault of a node.
const OVERRUNS: u32 = 3;

/// After so many retreats a transaction holds all keys, which cannot fail again.
const RETREATS: u32 = 8;

/// How a transaction runs whose calls are not just the sums of their pieces.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Method {
    Steps,
    /// A participant is of an older release, or a command cannot be a step.
    Copies,
    /// It has many steps, and its keys are contended. Quick copies would shorten the queue.
    QuickCopies,
    /// Its steps have taken too long. Copies need few round trips, and help if they are small.
    SmallCopies,
    /// Copies have not helped either, so the steps renew their intents.
    LongSteps,
}

/// Why an attempt has ended without replies.
#[derive(Debug)]
pub(crate) enum Setback {
    /// Nothing has happened, and another attempt may get further.
    Detour(Detour),
    Fatal(Failure),
}

impl From<Detour> for Setback {
    fn from(detour: Detour) -> Setback {
        Setback::Detour(detour)
    }
}

impl From<Failure> for Setback {
    fn from(failure: Failure) -> Setback {
        Setback::Fatal(failure)
    }
}

/// Calls that take effect as one, and what their attempts have found out.
struct Transaction<'t> {
    task: &'t Task,
    calls: Vec<Call>,
    watches: BTreeMap<Name, Watch>,
    /// It is a MULTI, and not one command.
    is_multi: bool,
    writes: bool,
    search: Search,
    /// A script has reached for keys of other nodes.
    needs_copies: bool,
    method: Method,
    has_tried_quick_copies: bool,
    /// The keys and the patterns that scripts have reached for.
    reached: BTreeSet<Name>,
    patterns: BTreeSet<Name>,
    /// It holds all keys of the cluster; and its runs on copies may use all.
    is_wide: bool,
    copies_all: bool,
    /// How often it has had to give way for a further key.
    retreats: u32,
    /// How often its intents have run out while it was at work.
    overruns: u32,
    /// How often it has not got its intents on all keys in time.
    late_attempts: u32,
    /// It has taken intents; and it has waited for keys, or begun anew.
    has_spanned: bool,
    has_conflict: bool,
}

/// Runs one command as a transaction.
pub(crate) async fn one(
    task: &Task,
    call: &Call,
    search: Search,
    needs_copies: bool,
) -> Result<Vec<u8>, Failure> {
    let mut transaction = Transaction::new(task, vec![call.clone()], BTreeMap::new());
    (transaction.is_multi, transaction.search, transaction.needs_copies) =
        (false, search, needs_copies);
    transaction.run().await?.pop().ok_or(Failure::RepliesLost)
}

/// Runs the calls of a MULTI, if the watched keys have not changed. Gives a reply for each.
pub(crate) async fn multi(
    task: &Task,
    calls: Vec<Call>,
    watches: BTreeMap<Name, Watch>,
) -> Result<Vec<Vec<u8>>, Failure> {
    Transaction::new(task, calls, watches).run().await
}

impl<'t> Transaction<'t> {
    fn new(task: &'t Task, calls: Vec<Call>, watches: BTreeMap<Name, Watch>) -> Transaction<'t> {
        Transaction {
            task,
            writes: calls.iter().any(writes),
            is_wide: calls.iter().any(Call::uses_all_keys),
            calls,
            watches,
            is_multi: true,
            search: Search::default(),
            needs_copies: false,
            method: Method::Steps,
            has_tried_quick_copies: false,
            reached: BTreeSet::new(),
            patterns: BTreeSet::new(),
            copies_all: false,
            retreats: 0,
            overruns: 0,
            late_attempts: 0,
            has_spanned: false,
            has_conflict: false,
        }
    }

    async fn run(mut self) -> Result<Vec<Vec<u8>>, Failure> {
        let result = loop {
            let detour = match self.attempt().await {
                Ok(replies) => break Ok(replies),
                Err(Setback::Fatal(failure)) => break Err(failure),
                Err(Setback::Detour(detour)) => detour,
            };
            self.needs_copies |= detour == Detour::NeedsCopies;
            self.has_conflict |= matches!(detour, Detour::Busy | Detour::Queued | Detour::Lost);
            if self.has_lost_watch(&detour) {
                break Err(Failure::Changed);
            }
            if let Err(failure) = self.search.follow(self.task, detour).await {
                break Err(failure);
            }
        };
        self.task.count(|stats| &stats.transactions, self.has_spanned.into());
        self.task.count(|stats| &stats.conflicts, (self.has_spanned && self.has_conflict).into());
        result
    }

    /// Ends an attempt that has found a further key taken.
    fn retreat(&mut self) -> Setback {
        self.retreats += 1;
        self.is_wide |= self.retreats >= RETREATS;
        Detour::Lost.into()
    }

    /// Whether a watched key is not where it is watched any more.
    fn has_lost_watch(&self, detour: &Detour) -> bool {
        let mut hub = self.task.hub();
        self.watches.iter().any(|(name, watch)| match detour {
            Detour::Moved { slot, to } if name.slot() == *slot && *to != Some(watch.node) => true,
            Detour::Ask { keys, to } if keys.contains(name) && *to != watch.node => true,
            _ => {
                let is_replaced = |view: &tessera_cluster::RoutingView| {
                    !crate::task::primaries(view).any(|node| node == watch.node)
                };
                hub.links.epoch(watch.link).is_none()
                    || hub.view.as_deref().is_some_and(is_replaced)
            }
        })
    }

    async fn attempt(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        let view = self.task.view()?;
        for (name, watch) in &self.watches {
            if view.owner(name.slot()).is_none_or(|owner| owner.id != watch.node) {
                self.search.assume(name, watch.node);
            }
        }
        let mut names: BTreeSet<Name> = self.calls.iter().flat_map(Call::keys).collect();
        names.extend(self.watches.keys().chain(&self.reached).cloned());
        let mut places = BTreeMap::new();
        for name in names {
            let node = self.search.node(&view, &name)?;
            places.insert(name, node);
        }
        let first = places.values().next().copied().unwrap_or_else(|| home(&view));
        if !self.is_wide && !self.needs_copies && places.values().all(|&node| node == first) {
            return self.run_at(first, &places).await;
        }
        if places.len() > self.task.hub().config.proxy.max_keys as usize {
            return Err(Failure::refused(TOO_MANY_KEYS).into());
        }
        self.has_spanned = true;
        let guide = self.calls.first().filter(|_| !self.is_multi).and_then(Guide::of);
        let mut attempt = Attempt::new(self, &view, places);
        let result = match guide {
            Some(guide) => attempt.run_guided(guide).await,
            None => attempt.run().await,
        };
        attempt.validate();
        let is_retried = matches!(result, Err(Setback::Detour(_)));
        debug_assert!(!(is_retried && attempt.is_deciding), "a transaction could commit twice");
        if result.is_err() {
            attempt.abort();
        }
        let is_lost = matches!(result, Err(Setback::Detour(Detour::Lost)));
        let was_too_slow = is_lost && attempt.was_too_slow();
        self.overruns += u32::from(was_too_slow);
        if self.overruns == OVERRUNS {
            return Err(Failure::refused(TOO_LONG).into());
        }
        result
    }

    /// Runs all calls at the one node that has their keys.
    async fn run_at(
        &mut self,
        node: NodeId,
        places: &BTreeMap<Name, NodeId>,
    ) -> Result<Vec<Vec<u8>>, Setback> {
        let (task, asking) = (self.task, self.search.asking(node));
        let is_slow = self.watches.is_empty() && self.calls.iter().any(is_script);
        let array = match task.link(node, task.lane(node, is_slow)).await {
            Ok(link) => {
                let watched = self.watches.len() as u32;
                let verb = Verb::Exec { calls: self.calls[..].into(), watched };
                match task.response(task.ask(link, &asking, verb)).await {
                    Ok(Response::Replies(array)) => array.into_vec(),
                    Ok(Response::Detour(detour)) => {
                        return Err(self.prepare_for(node, detour).await);
                    }
                    Ok(_) | Err(Lost) if self.writes => return Err(Failure::Unknown.into()),
                    Ok(_) | Err(Lost) => return Err(lost_link().into()),
                }
            }
            Err(Unreachable::Foreign) => {
                foreign::multi(task, node, &self.calls, &self.watches, !asking.is_empty()).await?
            }
            Err(why) => return Err(why.detour(node).into()),
        };
        task.count(|stats| &stats.forwarded, self.calls.len() as u64);
        if let Some(name) = places.keys().next().filter(|_| self.writes) {
            task.note_write(node, name.slot());
        }
        Ok(reply::elements(&array).map(<[u8]>::to_vec).collect())
    }

    /// Brings a node the script that it lacks. If no node has it, its call gets that error.
    async fn prepare_for(&mut self, node: NodeId, detour: Detour) -> Setback {
        if let Detour::NoScript(digest) = &detour
            && !everywhere::bring_script(self.task, node, digest).await
        {
            let names_it = |call: &&mut Call| is_script(call) && call.args().at(1) == &digest[..];
            self.calls.iter_mut().filter(names_it).for_each(|it| it.origin = Origin::Coordinator);
        }
        detour.into()
    }
}
