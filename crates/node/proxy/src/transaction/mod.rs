//! Commands and transactions whose keys are on several shards.
//!
//! An *attempt* takes an intent at each participant (`intents.rs`), finds out what each has to do,
//! and commits that in two phases (`commit.rs`). It gives everything back at any detour, and the
//! next attempt has a new id.
//!
//! | calls | way | files |
//! | --- | --- | --- |
//! | with known keys | each owner runs its pieces | `known.rs`, `pieces.rs`, `combine.rs` |
//! | scripts | each command runs tentatively at its owner | `script.rs` |
//! | that can do neither ([`CopyReason`]) | they run on copies of their keys | `copies.rs` |
//!
//! The first two share `steps.rs`. The commands of a pipeline commit together in `batch.rs`. Large
//! replies wait for memory in `room.rs`.

mod attempt;
pub(crate) mod batch;
mod combine;
mod commit;
mod conditions;
mod copies;
pub(crate) mod guide;
mod intents;
mod known;
pub(crate) mod moves;
mod pieces;
mod room;
mod script;
mod steps;
mod stream_budget;

pub(crate) use commit::seek;
pub(crate) use pieces::Merge;
pub(crate) use script::ScriptQueue;

use crate::cancellation::Wait;
use crate::hub::Watch;
use crate::link::Unreachable;
use crate::locator::Locator;
use crate::room::Room;
use crate::task::{Failure, Lost, Task, home, is_script, lost_link, primaries};
use crate::{everywhere, foreign, reply};
use attempt::Attempt;
use copies::CopyReason;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tessera_peer::wire::{
    Call, Detour, Name, OUT_OF_MEMORY, Origin, Response, TOO_LONG, TOO_MANY_KEYS, Verb,
};
use tessera_slot::NodeId;

/// A transaction is too large if its intents run out so often. Once may be a fault of a node.
const MOST_OVERRUNS: u32 = 3;
/// After so many conflicts over undeclared keys a transaction holds all keys, which ends them.
const MOST_CONFLICTS: u32 = 8;

/// How the calls of a transaction run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Way {
    /// At the owners of their keys.
    InPlace {
        has_tried_copies: bool,
    },
    OnCopies(CopyReason),
}

/// The keys that a transaction holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Reach {
    /// The keys that its calls declare. If one node has them all, it needs no intents.
    Declared,
    /// Also those that its scripts have used. So many attempts have found a further key taken.
    Undeclared { conflicts: u32 },
    /// All keys of the cluster. So many attempts have not got them in time.
    All { late_attempts: u32 },
}

/// The course of a transaction so far, for the counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum History {
    OneShard,
    SeveralShards,
    /// It has also waited for keys, or started again.
    Contended,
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
    calls: Arc<Vec<Call>>,
    watches: BTreeMap<Name, Watch>,
    /// EXEC itself, if it has conditions.
    conditions: Option<Call>,
    writes: bool,
    locator: Locator,
    way: Way,
    reach: Reach,
    history: History,
    /// The keys that scripts have used without declaring them.
    undeclared: BTreeSet<Name>,
    /// A participant is full, so scripts follow the rules for a full server.
    lacks_memory: bool,
    /// How often its intents have run out while it was at work.
    overruns: u32,
    /// It has no room for large responses yet. Participants may drop them.
    lacks_room: bool,
    /// The number of participants of its last attempt.
    width: usize,
}

/// Runs one command as a transaction. `has_reached`: its script has used keys of other nodes.
pub(crate) async fn one(
    task: &Task,
    call: &Call,
    locator: Locator,
    has_reached: bool,
    room: &mut Room,
) -> Result<Vec<u8>, Failure> {
    let mut transaction = Transaction::new(task, vec![call.clone()], BTreeMap::new());
    transaction.locator = locator;
    if has_reached {
        transaction.leave_shard();
    }
    transaction.run(room).await?.pop().ok_or(Failure::RepliesLost)
}

/// Runs the calls of a MULTI, if the watched keys have not changed and the conditions of its EXEC
/// hold. Gives a reply for each.
pub(crate) async fn multi(
    task: &Task,
    calls: Vec<Call>,
    watches: BTreeMap<Name, Watch>,
    conditions: Option<Call>,
    room: &mut Room,
) -> Result<Vec<Vec<u8>>, Failure> {
    Transaction { conditions, ..Transaction::new(task, calls, watches) }.run(room).await
}

impl<'t> Transaction<'t> {
    fn new(task: &'t Task, calls: Vec<Call>, watches: BTreeMap<Name, Watch>) -> Transaction<'t> {
        let is_wide = calls.iter().any(Call::uses_all_keys);
        Transaction {
            task,
            writes: calls.iter().any(Call::writes),
            calls: Arc::new(calls),
            watches,
            conditions: None,
            locator: Locator::default(),
            way: Way::InPlace { has_tried_copies: false },
            reach: if is_wide { Reach::All { late_attempts: 0 } } else { Reach::Declared },
            history: History::OneShard,
            undeclared: BTreeSet::new(),
            lacks_memory: false,
            overruns: 0,
            lacks_room: false,
            width: 1,
        }
    }

    fn is_wide(&self) -> bool {
        matches!(self.reach, Reach::All { .. })
    }

    fn has_script(&self) -> bool {
        self.calls.iter().any(is_script)
    }

    async fn run(mut self, room: &mut Room) -> Result<Vec<Vec<u8>>, Failure> {
        self.admit(room).await?;
        let result = loop {
            let followed = match self.attempt_in_turn().await {
                Ok(replies) => break Ok(replies),
                Err(Setback::Fatal(failure)) => Err(failure),
                Err(Setback::Detour(Detour::NeedsRoom(bytes))) => {
                    self.await_room(room, bytes as usize).await
                }
                Err(Setback::Detour(detour)) => self.follow(detour, room).await,
            };
            if let Err(failure) = followed {
                break Err(failure);
            }
        };
        self.task.count(|stats| &stats.transactions, (self.history != History::OneShard).into());
        self.task.count(|stats| &stats.conflicts, (self.history == History::Contended).into());
        result
    }

    /// Prepares the next attempt.
    async fn follow(&mut self, detour: Detour, room: &mut Room) -> Result<(), Failure> {
        match &detour {
            _ if self.has_lost_watch(&detour) => return Err(Failure::Changed),
            Detour::Refused(why)
                if why == OUT_OF_MEMORY && self.has_script() && !self.lacks_memory =>
            {
                self.lacks_memory = true;
                return Ok(());
            }
            // Others may need the room before the shard is back, or has memory.
            Detour::Down(_) => {
                room.release(self.task);
                self.lacks_room = true;
                if detour == Detour::lack_of_memory() {
                    room.check_time(self.task)?;
                }
            }
            Detour::NeedsCopies => self.leave_shard(),
            Detour::NeedsSubscribers(_) if self.locator.has_counted_often() => self.leave_shard(),
            Detour::Busy | Detour::Queued | Detour::Lost if self.history != History::OneShard => {
                self.history = History::Contended;
            }
            _ => {}
        }
        self.locator.follow(self.task, detour).await
    }

    /// One node cannot run the calls, even if it has all declared keys.
    fn leave_shard(&mut self) {
        if self.reach == Reach::Declared {
            self.reach = Reach::Undeclared { conflicts: 0 };
        }
    }

    /// Ends an attempt that has found an undeclared key taken.
    fn retreat(&mut self) -> Setback {
        self.reach = match self.reach {
            Reach::Declared => Reach::Undeclared { conflicts: 1 },
            Reach::Undeclared { conflicts } if conflicts + 1 < MOST_CONFLICTS => {
                Reach::Undeclared { conflicts: conflicts + 1 }
            }
            Reach::Undeclared { .. } => Reach::All { late_attempts: 0 },
            all @ Reach::All { .. } => all,
        };
        Detour::Lost.into()
    }

    /// Ends the attempt unless it holds all keys. The next one does.
    fn require_all_keys(&mut self) -> Result<(), Setback> {
        if self.is_wide() {
            return Ok(());
        }
        self.reach = Reach::All { late_attempts: 0 };
        Err(Detour::NeedsCopies.into())
    }

    /// Ends the attempt. The next one takes another way.
    fn switch_to(&mut self, way: Way) -> Setback {
        self.way = way;
        Detour::NeedsCopies.into()
    }

    /// Whether a watched key is not where it is watched any more.
    fn has_lost_watch(&self, detour: &Detour) -> bool {
        let hub = self.task.hub();
        self.watches.iter().any(|(name, watch)| match detour {
            Detour::Moved { slot, to } if name.slot() == *slot && *to != Some(watch.node) => true,
            Detour::Ask { keys, to } if keys.contains(name) && *to != watch.node => true,
            _ => {
                let is_replaced = |view| !primaries(view).any(|node| node == watch.node);
                hub.links.lane_of(watch.link).is_none()
                    || hub.view.as_deref().is_some_and(is_replaced)
            }
        })
    }

    /// Makes an attempt. The last one waits for other transactions that have taken too long, since
    /// their large responses may have delayed each other.
    async fn attempt_in_turn(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        while self.overruns + 1 == MOST_OVERRUNS && self.task.hub().overrun_attempts > 0 {
            self.locator.pause(self.task, Wait::Keys, TOO_LONG.to_owned()).await?;
        }
        let has_overrun = usize::from(self.overruns > 0);
        self.task.hub().overrun_attempts += has_overrun;
        let result = self.attempt().await;
        self.task.hub().overrun_attempts -= has_overrun;
        result
    }

    async fn attempt(&mut self) -> Result<Vec<Vec<u8>>, Setback> {
        let view = self.task.view()?;
        for (name, watch) in &self.watches {
            if view.owner(name.slot()).is_none_or(|owner| owner.id != watch.node) {
                self.locator.assume(name, watch.node);
            }
        }
        let mut names: BTreeSet<Name> = self.calls.iter().flat_map(Call::keys).collect();
        names.extend(self.watches.keys().chain(&self.undeclared).cloned());
        if let Some(exec) = &self.conditions {
            names.extend(conditions::reads_of(exec)?.iter().flat_map(Call::keys));
        }
        let mut places = BTreeMap::new();
        for name in names {
            let node = self.locator.node(&view, &name)?;
            places.insert(name, node);
        }
        let first = places.values().next().copied().unwrap_or_else(|| home(&view));
        let needs_intents = self.reach != Reach::Declared || self.conditions.is_some();
        if !needs_intents && places.values().all(|&node| node == first) {
            return self.run_at(first, &places).await;
        }
        if places.len() > self.task.hub().config.proxy.max_keys as usize {
            return Err(Failure::refused(TOO_MANY_KEYS).into());
        }
        if self.history == History::OneShard {
            self.history = History::SeveralShards;
        }
        let way = self.way;
        let mut attempt = Attempt::new(self, &view, places);
        let result = match way {
            Way::InPlace { .. } => attempt.run_in_place().await,
            Way::OnCopies(reason) => Box::pin(attempt.run_on_copies(reason)).await,
        };
        attempt.end(result.as_ref().err());
        attempt.transaction.width = attempt.participants.len();
        if matches!(result, Err(Setback::Detour(Detour::Lost))) && attempt.was_too_slow() {
            self.overruns += 1;
        }
        if self.overruns == MOST_OVERRUNS {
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
        let (task, asking) = (self.task, self.locator.asking(node));
        let is_slow = self.watches.is_empty() && self.has_script();
        let array = match task.link(node, task.lane(node, is_slow)).await {
            Ok(link) => {
                let watched = self.watches.len() as u32;
                let verb = Verb::Exec { calls: self.calls[..].into(), watched };
                let mut conditions = self.locator.conditions();
                conditions.lacks_memory = self.refuses_large_response(link);
                let ticket = task.ask_under(link, &asking, verb, &conditions);
                match task.response(ticket).await {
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
            for call in Arc::make_mut(&mut self.calls).iter_mut().filter(names_it) {
                call.origin = Origin::Coordinator;
            }
        }
        detour.into()
    }
}
