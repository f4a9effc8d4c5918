//! Finds the owners of a command's keys: redirections are followed, and other detours are waited
//! out for a bounded time.

use crate::cancellation::Wait;
use crate::everywhere;
use crate::hub::Client;
use crate::task::{Failure, Task, home};
use std::collections::BTreeMap;
use tessera_cluster::RoutingView;
use tessera_peer::wire::{ByteBuf, Call, Conditions, Detour, Name, RENEW_TICKET};
use tessera_slot::{Millis, NodeId, Slot};
use tessera_table::Flags;

/// The most redirections in a row that are followed without a pause.
const HOPS: u32 = 8;
/// The longest pause, in milliseconds. A participant keeps a waiting command's place for 50.
const LONGEST_PAUSE: u64 = 20;
/// A queued request is first repeated after so many milliseconds, and then ever more rarely.
const FIRST_RENEWAL: u64 = 2000;
/// A script whose channels change with each run leaves its shard after so many counts.
const MOST_COUNTS: u32 = 3;

/// Where a call can run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Place {
    /// At this node. The slot is that of its first key.
    One(NodeId, Slot),
    /// It needs several nodes.
    Several,
}

/// A command's findings: above all, owners that the node's own view does not show yet.
#[derive(Default)]
pub(crate) struct Locator {
    moved: BTreeMap<Slot, NodeId>,
    asked: BTreeMap<Name, NodeId>,
    /// The numbers of subscribers of the channels to which its scripts publish, and how often they
    /// had to be counted.
    subscribers: BTreeMap<ByteBuf, u64>,
    counts: u32,
    hops: u32,
    pause: u64,
    /// When the command gives up; `None`: it has had no detour yet.
    deadline: Option<Millis>,
}

impl Locator {
    pub(crate) fn owner(&self, view: &RoutingView, slot: Slot) -> Result<NodeId, Detour> {
        let owner = self.moved.get(&slot).copied().or_else(|| Some(view.owner(slot)?.id));
        owner.ok_or_else(|| Detour::Down("CLUSTERDOWN Hash slot not served".to_owned()))
    }

    pub(crate) fn node(&self, view: &RoutingView, name: &Name) -> Result<NodeId, Detour> {
        self.asked.get(name).map_or_else(|| self.owner(view, name.slot()), |&node| Ok(node))
    }

    /// Where a call can run. One without keys runs at any primary.
    #[inline]
    pub(crate) fn place(&self, view: &RoutingView, call: &Call) -> Result<Place, Detour> {
        if let Some((command, _)) = call.entry()
            && let Some(first) = command.keys.first()
            && command.keys.is_one()
            && !command.flags.contains(Flags::OTHER_DATABASE)
            && self.asked.is_empty()
        {
            let slot = Slot::of_key(call.args().at(first));
            return Ok(Place::One(self.owner(view, slot)?, slot));
        }
        let keys = call.keys();
        let Some(first) = keys.first() else { return Ok(Place::One(home(view), Slot::MIN)) };
        let node = self.node(view, first)?;
        for key in &keys[1..] {
            if self.node(view, key)? != node {
                return Ok(Place::Several);
            }
        }
        Ok(if call.uses_all_keys() { Place::Several } else { Place::One(node, first.slot()) })
    }

    /// The slots that a request to a node may use while that imports them.
    pub(crate) fn asking(&self, node: NodeId) -> Vec<Slot> {
        let asked = self.asked.iter().filter(|(_, to)| **to == node);
        let mut slots: Vec<Slot> = asked.map(|(name, _)| name.slot()).collect();
        slots.sort_unstable();
        slots.dedup();
        slots
    }

    /// Whether a key was found at another node than the view shows.
    pub(crate) fn is_redirected(&self) -> bool {
        !self.moved.is_empty() || !self.asked.is_empty()
    }

    /// Whether a key has left for the target of its slot.
    pub(crate) fn is_asked(&self, name: &Name) -> bool {
        self.asked.contains_key(name)
    }

    /// A key is known to be at this node, whoever owns its slot.
    pub(crate) fn assume(&mut self, name: &Name, node: NodeId) {
        self.asked.insert(name.clone(), node);
    }

    /// The conditions for a request that may run scripts.
    #[inline]
    pub(crate) fn conditions(&self) -> Conditions {
        let subscribers = self.subscribers.iter().map(|(channel, count)| (channel.clone(), *count));
        Conditions { subscribers: subscribers.collect(), ..Conditions::default() }
    }

    pub(crate) async fn count_subscribers(&mut self, task: &Task, channels: Vec<ByteBuf>) {
        let names: Vec<&[u8]> = channels.iter().map(|channel| &channel[..]).collect();
        let counts = everywhere::count_subscribers(task, &names, true).await;
        self.subscribers.extend(channels.into_iter().zip(counts));
        self.counts += 1;
    }

    /// The number of a channel's subscribers on all nodes. It is counted once.
    pub(crate) async fn subscribers_of(&mut self, task: &Task, channel: &[u8]) -> u64 {
        let channel = ByteBuf::from(channel.to_vec());
        if !self.subscribers.contains_key(&channel) {
            self.count_subscribers(task, vec![channel.clone()]).await;
        }
        self.subscribers[&channel]
    }

    pub(crate) fn has_counted_often(&self) -> bool {
        self.counts >= MOST_COUNTS
    }

    /// The command has got on, so its time begins again.
    #[inline]
    pub(crate) fn note_progress(&mut self) {
        (self.hops, self.pause, self.deadline) = (0, 0, None);
    }

    /// Prepares the next try after a detour.
    ///
    /// # Errors
    /// If there is no point in another try.
    pub(crate) async fn follow(&mut self, task: &Task, detour: Detour) -> Result<(), Failure> {
        task.check_wanted()?;
        self.hops += 1;
        let is_queued = detour == Detour::Queued;
        let wait = if matches!(detour, Detour::Down(_)) { Wait::Shard } else { Wait::Keys };
        let why = match detour {
            Detour::Refused(text) => return Err(Failure::Refused(text)),
            Detour::Changed => return Err(Failure::Changed),
            Detour::NeedsSubscribers(channels) => {
                Box::pin(self.count_subscribers(task, channels)).await;
                return Ok(());
            }
            Detour::Moved { slot, to: Some(to) } if self.hops <= HOPS => {
                self.asked.retain(|name, _| name.slot() != slot);
                self.moved.insert(slot, to);
                return Ok(());
            }
            Detour::Ask { keys, to } if self.hops <= HOPS => {
                self.asked.extend(keys.into_iter().map(|name| (name, to)));
                return Ok(());
            }
            Detour::NeedsCopies | Detour::NoScript(_) | Detour::Lost if self.hops <= HOPS => {
                return Ok(());
            }
            Detour::Down(why) => why,
            Detour::NeedsRoom(_) => format!("ERR {}", tessera_memory::Shortage::Busy),
            Detour::Moved { .. } | Detour::Ask { .. } | Detour::Moving => {
                "CLUSTERDOWN The keys have not found their owner within proxy-timeout".to_owned()
            }
            Detour::Busy
            | Detour::Queued
            | Detour::NeedsCopies
            | Detour::NoScript(_)
            | Detour::Lost => busy(),
        };
        // The owners may change during the pause.
        self.moved.clear();
        self.asked.clear();
        self.hops = 0;
        if is_queued {
            return self.await_wake(task, None).await;
        }
        self.pause(task, wait, why).await
    }

    /// Waits until a participant announces the turn of a queued request, at most until `limit`.
    pub(crate) async fn await_wake(
        &mut self,
        task: &Task,
        limit: Option<Millis>,
    ) -> Result<(), Failure> {
        let is_patient =
            |it: &mut Client| it.cancellation.is_connected() && it.is_unblocked.is_none();
        if task.with_client(is_patient) != Some(true) {
            return self.pause(task, Wait::Keys, busy()).await;
        }
        self.begin_wait(task, Wait::Keys, busy())?;
        let contends_until = task.with_client(|client| client.contends_until).flatten();
        self.pause = (self.pause * 4).clamp(FIRST_RENEWAL, RENEW_TICKET);
        let limits = [Some(task.now().plus(self.pause)), limit, self.deadline, contends_until];
        let woken = task.until_client(limits.into_iter().flatten().min(), |client| {
            let is_woken = std::mem::take(&mut client.is_woken);
            let must_renew = std::mem::take(&mut client.must_renew);
            (is_woken || must_renew || !is_patient(client)).then_some(())
        });
        if woken.await.is_some() {
            self.pause = 0;
        }
        task.check_wanted()
    }

    /// Whether the last wait has ended because a participant announced the request's turn.
    pub(crate) fn was_woken(&self) -> bool {
        self.pause == 0
    }

    /// Waits a little, or fails with `why` if the command's time is up.
    pub(crate) async fn pause(
        &mut self,
        task: &Task,
        wait: Wait,
        why: String,
    ) -> Result<(), Failure> {
        self.begin_wait(task, wait, why)?;
        self.pause = (self.pause * 2).clamp(1, LONGEST_PAUSE);
        task.nap(self.pause).await;
        task.check_wanted()
    }

    fn begin_wait(&mut self, task: &Task, wait: Wait, why: String) -> Result<(), Failure> {
        task.note_wait(wait);
        let (now, timeout) = (task.now(), task.hub().timeout());
        if now >= *self.deadline.get_or_insert(now.plus(timeout)) {
            return Err(Failure::Refused(why));
        }
        let limit = task.with_client(|client| client.contends_until).flatten();
        if wait == Wait::Keys && limit.is_some_and(|at| now >= at) {
            return Err(Failure::TimedOut);
        }
        Ok(())
    }
}

/// The error of a command whose keys were not free in time.
pub(crate) fn busy() -> String {
    tessera_peer::wire::NOT_FREE.to_owned()
}
