//! Taking the intents of an attempt.
//!
//! All participants are asked at once. An attempt that has to wait for one first gives up the
//! intents at those with higher ids, so no two attempts wait for each other.
//!
//! An intent on all keys, as for DBSIZE, stops a shard's writes, so it must not be held while
//! another shard is silent. Such an attempt first hears from every participant, and gives up its
//! intents when one is late.

use super::attempt::{Attempt, Stage};
use super::{History, Reach, Setback};
use crate::cancellation::Wait;
use crate::locator::busy;
use crate::task::{Lost, Task, Ticket, lost_link};
use std::borrow::Cow;
use std::pin::pin;
use std::task::Poll;
use tessera_peer::wire::{ByteBuf, Call, Conditions, Detour, KeyCopy, Lock, Response, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// The time in which a first attempt must get its intents on all keys, beyond its round trips, in
/// milliseconds. It doubles after each late attempt, so that a busy cluster cannot starve it.
const FIRST_BUDGET: u64 = 50;
/// A slower reply shows a stall, and not the distance of its node.
const LONGEST_ROUND_TRIP: u64 = 100;

/// The copies that have come with the intents, each with its node.
type Copies = Vec<(NodeId, KeyCopy)>;

impl Attempt<'_, '_> {
    /// The request for the intent on a participant's keys.
    pub(super) fn lock_for(&self, node: NodeId, is_exclusive: bool) -> Lock {
        let watched = self.transaction.watches.values().filter(|watch| watch.node == node);
        Lock {
            id: self.id,
            keys: self.participants[&node].keys.clone(),
            is_wide: self.transaction.is_wide(),
            is_exclusive,
            watched: watched.count() as u32,
            ..Lock::default()
        }
    }

    /// The same, and the participant checks the client's calls on its keys without running them.
    pub(super) fn checked_lock_for(&self, node: NodeId) -> Lock {
        let uses_node = |call: &&Call| call.keys().iter().any(|key| self.places[key] == node);
        let checks = self.transaction.calls.iter().filter(uses_node).cloned().collect();
        Lock { checks, ..self.lock_for(node, self.transaction.writes) }
    }

    pub(super) fn ask_lock(&self, node: NodeId, lock: &Lock) -> Ticket {
        debug_assert_ne!(self.stage, Stage::Deciding, "an intent is requested after the decision");
        let (link, asking) = (self.link(node), self.transaction.locator.asking(node));
        let lacks_memory = self.transaction.refuses_large_response(link)
            && (self.stage == Stage::Acquiring || self.transaction.watches.is_empty());
        let conditions = Conditions { lacks_memory, ..Conditions::default() };
        self.task.ask_under(link, &asking, Verb::Lock(Cow::Borrowed(lock)), &conditions)
    }

    /// Takes the intents that `lock_for` describes. A participant whose calls only read runs them
    /// at once.
    pub(super) async fn hold(
        &mut self,
        lock_for: impl Fn(&Self, NodeId) -> Lock + Send,
    ) -> Result<Copies, Setback> {
        let mut locks = Vec::new();
        for (&node, participant) in &self.participants {
            let looks = if participant.writes() { Vec::new() } else { participant.calls.clone() };
            locks.push((node, Lock { looks, ..lock_for(self, node) }));
        }
        let mut all_copies = Copies::new();
        let mut owned_slots = 0;
        let mut held = 0;
        let mut end = locks.len();
        while held < locks.len() {
            let asked = &locks[held..end];
            let tickets: Vec<_> = asked.iter().map(|(to, lock)| self.ask_lock(*to, lock)).collect();
            let mut obstacle = None;
            for ((node, lock), ticket) in asked.iter().zip(tickets) {
                match self.task.response(ticket).await {
                    Ok(
                        Response::Detour(Detour::Busy | Detour::Queued) | Response::Locked { .. },
                    ) if obstacle.is_some() => {}
                    Ok(Response::Locked { looks, copies, slots: (owned, anchor) }) => {
                        held += 1;
                        self.held_since.get_or_insert(self.task.now());
                        owned_slots += owned as usize;
                        anchor.into_iter().for_each(|slot| self.anchor(*node, slot));
                        all_copies.extend(copies.into_iter().map(|copy| (*node, copy)));
                        if !lock.looks.is_empty() {
                            self.participant(*node).take_replies(&looks);
                        }
                    }
                    Ok(Response::Detour(detour @ (Detour::Busy | Detour::Queued))) => {
                        obstacle = Some(detour);
                        for (later, _) in &locks[held + 1..end] {
                            self.task.tell(self.link(*later), Verb::Release(self.id));
                        }
                    }
                    Ok(Response::Detour(detour)) => return Err(detour.into()),
                    Ok(_) | Err(Lost) => return Err(lost_link().into()),
                }
            }
            end = locks.len();
            if let Some(obstacle) = obstacle {
                self.await_turn(obstacle, Wait::Keys).await?;
                // Unless its turn was announced, the request is likely to fail again. It must not
                // disturb the other participants then.
                if !self.transaction.locator.was_woken() {
                    end = held + 1;
                }
            }
        }
        self.stage = Stage::Holding;
        if self.transaction.is_wide() {
            self.check_coverage(owned_slots)?;
        }
        Ok(all_copies)
    }

    /// Waits for a next try. The attempt ends if it has held other keys for too long meanwhile.
    pub(super) async fn await_turn(&mut self, obstacle: Detour, wait: Wait) -> Result<(), Setback> {
        let begun = self.task.now();
        let waited = *self.waited.get_or_insert(0);
        self.transaction.history = History::Contended;
        let limit = self.held_since.map(|since| since.plus(self.hold_time() + 1));
        match obstacle {
            _ if self.has_held_too_long() => return Err(Detour::Busy.into()),
            Detour::Queued => self.transaction.locator.await_wake(self.task, limit).await?,
            _ => self.transaction.locator.pause(self.task, wait, busy()).await?,
        }
        self.waited = Some(waited + self.task.now().since(begun));
        Ok(())
    }

    /// The milliseconds for which an intent lasts unless it is renewed.
    pub(super) fn hold_time(&self) -> u64 {
        self.task.hub().config.proxy.max_hold_time.into()
    }

    fn has_held_too_long(&self) -> bool {
        self.held_since.is_some_and(|since| self.task.now().since(since) > self.hold_time())
    }

    /// Whether it has held keys for too long without waiting for others.
    pub(super) fn was_too_slow(&self) -> bool {
        self.waited.is_none() && self.has_held_too_long()
    }

    /// Takes an intent on all keys of each participant, unless one of them is late.
    pub(super) async fn hold_all(&mut self, late_attempts: u32) -> Result<(), Setback> {
        let task = self.task;
        let budget = FIRST_BUDGET + 2 * self.probe().await?;
        let deadline = task.now().plus(budget * u64::from(2_u32.saturating_pow(late_attempts)));
        if let Some(held) = within(task, deadline, self.hold(Attempt::checked_lock_for)).await {
            return held.map(drop);
        }
        self.transaction.reach = Reach::All { late_attempts: late_attempts + 1 };
        Err(Detour::Busy.into())
    }

    /// Waits for a response from every participant. Returns the round trip in milliseconds.
    async fn probe(&mut self) -> Result<u64, Detour> {
        let task = self.task;
        let begun = task.now();
        // This request changes nothing.
        let ask = |node| task.ask(self.link(node), &[], Verb::Count(ByteBuf::new()));
        for ticket in self.nodes().into_iter().map(ask).collect::<Vec<_>>() {
            task.response(ticket).await.map_err(|Lost| lost_link())?;
        }
        Ok(task.now().since(begun).min(LONGEST_ROUND_TRIP))
    }

    /// Fails unless the participants have all slots that have an owner. Those that can have no keys
    /// are left out from here on.
    fn check_coverage(&mut self, covered: usize) -> Result<(), Setback> {
        let owned = Slot::all().filter(|&slot| self.view.owner(slot).is_some()).count();
        if covered != owned || owned == 0 {
            return Err(Detour::Moving.into());
        }
        for (_, empty) in self.participants.extract_if(.., |_, it| it.anchor.is_none()) {
            empty.link.into_iter().for_each(|link| self.task.tell(link, Verb::Release(self.id)));
        }
        Ok(())
    }
}

/// The result of `work`; `None`: it was dropped at the deadline.
async fn within<T>(task: &Task, deadline: Millis, work: impl Future<Output = T>) -> Option<T> {
    let mut work = pin!(work);
    let mut timer = pin!(task.until(Some(deadline), |_| None));
    std::future::poll_fn(|context| match work.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => timer.as_mut().poll(context),
    })
    .await
}
