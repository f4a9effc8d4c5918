//! Intents on all keys of the cluster, for DBSIZE, KEYS and the flushes.
//!
//! Such an intent stops a shard's writes, so it must not be held while another shard is silent. An
//! attempt first hears from every participant, and gives up its intents when one is late.

use super::Setback;
use super::attempt::Attempt;
use crate::link::Lane;
use crate::task::{Lost, Task, lost_link};
use std::pin::pin;
use std::task::Poll;
use tessera_engine::wire::{ByteBuf, Detour, Lock, Response, Verb};
use tessera_slot::Millis;

/// The time in which a first attempt must get all intents, beyond its round trips, in
/// milliseconds. It doubles after each late attempt, so that a busy cluster cannot starve it.
const FIRST_BUDGET: u64 = 50;
/// A slower reply shows a stall, and not the distance of its node.
const LONGEST_ROUND_TRIP: u64 = 100;

impl Attempt<'_, '_> {
    /// Takes an intent on all keys of each participant.
    pub(super) async fn lock_all(&mut self) -> Result<(), Setback> {
        let task = self.task;
        let round_trips = self.probe().await? * self.participants.len() as u64;
        let factor = 2_u32.saturating_pow(self.transaction.late_attempts);
        let deadline = task.now().plus((FIRST_BUDGET + round_trips) * u64::from(factor));
        let locking = async {
            for node in self.nodes() {
                let lock = self.checked_lock_for(node);
                self.lock(node, &lock).await?;
            }
            self.check_coverage()
        };
        within(task, deadline, locking).await.unwrap_or_else(|| {
            self.transaction.late_attempts += 1;
            Err(Detour::Busy.into())
        })
    }

    /// Waits for a response from every participant. Returns the round trip in milliseconds.
    async fn probe(&mut self) -> Result<u64, Detour> {
        let task = self.task;
        let begun = task.now();
        let mut tickets = Vec::new();
        for node in self.nodes() {
            let link = task.link(node, Lane::Commands).await.map_err(|why| why.detour(node))?;
            // Every link version has this request, and it changes nothing.
            tickets.push(task.ask(link, &[], Verb::Count(ByteBuf::new())));
        }
        for ticket in tickets {
            task.response(ticket).await.map_err(|Lost| lost_link())?;
        }
        Ok(task.now().since(begun).min(LONGEST_ROUND_TRIP))
    }

    /// Runs the participants' reads under the intents of [`Attempt::lock_all`]. Each releases its
    /// intent without waiting for the others. The replies describe the moment of the last grant.
    pub(super) async fn read_all(&mut self) -> Result<(), Setback> {
        let mut tickets = Vec::new();
        for node in self.nodes() {
            let looks = std::mem::take(&mut self.participant(node).calls);
            let lock = Lock { looks, extends: true, is_wide: false, ..self.lock_for(node, false) };
            let read = self.ask_lock(node, &lock).await?;
            let link = self.participant(node).link.expect("it holds an intent");
            tickets.push((node, read, self.task.ask(link, &[], Verb::Release(self.id))));
        }
        for (node, read, release) in tickets {
            let response = self.task.response(read).await;
            let granted = self.granted(node, response)?.ok_or(Detour::Busy)?;
            self.participant(node).take_replies(&granted.looks);
            match self.task.response(release).await {
                Ok(Response::Done) => {}
                Ok(Response::Detour(detour)) => return Err(detour.into()),
                Ok(_) | Err(Lost) => return Err(lost_link().into()),
            }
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
