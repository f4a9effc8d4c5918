//! The means of a job: it sends requests, and waits for replies, for its client or for the time.

use crate::cancellation::{GRACE, Wait};
use crate::hub::{Client, Hub, Shared};
use crate::link::{Arrived, Lane, Unreachable};
use crate::{Effect, LinkId, reply};
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::task::Poll;
use tessera_cluster::{NodeView, RoutingView, ViewRole};
use tessera_engine::ThreadStats;
use tessera_peer::wire::{Call, Caller, Conditions, Detour, Response, STOPPING, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// A task that waits for a link looks at the cluster again after so many milliseconds.
const LINK_WAIT: u64 = 100;
/// A plain command counts as waiting after so many milliseconds without a reply.
const HELD_BACK: u64 = 100;
/// A pipeline's earlier commands wait so many milliseconds for the shard of a later one.
pub(crate) const LATE: u64 = 100;

/// Why a command has no reply of its own.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Failure {
    /// It has had no effect, and gets this error.
    Refused(String),
    /// A watched key has changed.
    Changed,
    /// A blocking command has not got to its keys in time.
    TimedOut,
    /// It may have had an effect.
    Unknown,
    /// It has had its effect, and its replies are lost.
    RepliesLost,
}

impl Failure {
    pub(crate) fn refused(text: &str) -> Failure {
        Failure::Refused(text.to_owned())
    }
}

/// A request was sent, and its outcome is not known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Lost;

/// The number of a request, by which its reply is waited for.
pub(crate) struct Ticket(pub(crate) u64);

/// The context of a job.
#[derive(Clone)]
pub(crate) struct Task {
    pub(crate) shared: Arc<Shared>,
    pub(crate) caller: Caller,
    /// The client's user lacks some rights.
    pub(crate) is_restricted: bool,
}

impl Task {
    /// A task of the node itself.
    pub(crate) fn of_node(shared: &Arc<Shared>) -> Task {
        let (shared, caller) = (Arc::clone(shared), Caller::default());
        Task { shared, caller, is_restricted: false }
    }

    pub(crate) fn hub(&self) -> MutexGuard<'_, Hub> {
        self.shared.hub()
    }

    pub(crate) fn now(&self) -> Millis {
        self.hub().now
    }

    pub(crate) fn view(&self) -> Result<Arc<RoutingView>, Detour> {
        self.hub()
            .view
            .clone()
            .ok_or_else(|| Detour::Down("CLUSTERDOWN The cluster is down".into()))
    }

    pub(crate) fn with_client<T>(&self, work: impl FnOnce(&mut Client) -> T) -> Option<T> {
        self.hub().clients.get_mut(&self.caller.client).map(work)
    }

    pub(crate) fn count(&self, counter: impl Fn(&ThreadStats) -> &AtomicU64, more: u64) {
        self.shared.engine.stats.thread(self.shared.thread).bump(counter, more);
    }

    /// The client's next command begins.
    pub(crate) fn begin_command(&self) {
        let now = self.now();
        self.with_client(|client| client.cancellation.begin_command(now));
    }

    /// Notes that the client's command has to wait.
    pub(crate) fn note_wait(&self, wait: Wait) {
        let now = self.now();
        let served_at = self.hub().served_with_grace_at;
        let has_client =
            self.with_client(|client| client.cancellation.wait(wait, now, served_at)).is_some();
        if has_client && wait == Wait::Shard {
            self.hub().effects.push(Effect::Delayed(self.caller.client));
        }
    }

    /// Fails if the client's commands are canceled. No wait may come between this check and a
    /// request that makes a command take effect.
    pub(crate) fn check_wanted(&self) -> Result<(), Failure> {
        match self.with_client(|it| (it.is_withdrawn, it.cancellation.is_cancelled())) {
            Some((true, _)) => Err(Failure::refused(STOPPING)),
            Some((false, true)) => Err(Failure::refused(
                "ERR The client closed its connection while a command had to wait. This command \
                 was canceled",
            )),
            _ => Ok(()),
        }
    }

    /// Sets whether the current command runs to its end without its client. Returns whether it did.
    pub(crate) fn set_must_finish(&self, must_finish: bool) -> bool {
        self.with_client(|client| client.cancellation.set_must_finish(must_finish)) == Some(true)
    }

    /// Notes a write, for WAIT.
    pub(crate) fn note_write(&self, node: NodeId, slot: Slot) {
        self.with_client(|client| client.written.insert(node, slot));
    }

    /// The reply that tells of a failure.
    pub(crate) fn reply_to(&self, failure: &Failure) -> Vec<u8> {
        let text = match failure {
            Failure::Refused(text) => return reply::error(text),
            Failure::Changed | Failure::TimedOut => {
                return reply::make(self.caller.is_resp3, |reply| reply.null_array());
            }
            Failure::Unknown => {
                "UNCOMMITTED A node was lost during this command. It may or may not take effect."
            }
            Failure::RepliesLost => {
                "UNCOMMITTED This command takes effect, but its reply was lost with a node."
            }
        };
        self.count(|stats| &stats.unknown_outcomes, 1);
        reply::error(text)
    }

    /// Waits until `check` finds something, at most until the deadline.
    pub(crate) async fn until<T>(
        &self,
        deadline: Option<Millis>,
        mut check: impl FnMut(&mut Hub) -> Option<T> + Send,
    ) -> Option<T> {
        let mut has_timer = false;
        std::future::poll_fn(|_| {
            let mut hub = self.hub();
            let (found, task) = (check(&mut hub), hub.current);
            if found.is_some() || deadline.is_some_and(|at| hub.now >= at) {
                if let Some(at) = deadline.filter(|_| has_timer) {
                    hub.timers.remove(&(at, task));
                }
                return Poll::Ready(found);
            }
            has_timer = true;
            hub.timers.extend(deadline.map(|at| (at, task)));
            Poll::Pending
        })
        .await
    }

    /// The same for something about the client.
    pub(crate) async fn until_client<T>(
        &self,
        deadline: Option<Millis>,
        mut check: impl FnMut(&mut Client) -> Option<T> + Send,
    ) -> Option<T> {
        self.until(deadline, |hub| check(hub.waiting_client(self.caller.client)?)).await
    }

    /// Waits so many milliseconds, or until a node wakes the client.
    pub(crate) async fn nap(&self, time: u64) {
        let deadline = self.now().plus(time);
        self.until_client(Some(deadline), |it| std::mem::take(&mut it.is_woken).then_some(()))
            .await;
    }

    pub(crate) async fn await_room(&self) {
        self.until_client(None, |client| (!client.lacks_room).then_some(())).await;
    }

    /// Gives the client some replies of its job, and waits until it has room for more.
    pub(crate) async fn output(&self, bytes: Vec<u8>) {
        if self.with_client(|client| client.is_gone) == Some(false) {
            self.with_client(|client| client.lacks_room = true);
            self.hub().hand_out(self.caller.client, bytes);
            self.await_room().await;
        }
    }

    /// The link of a lane, if it takes requests soon. A canceled command gets none.
    pub(crate) async fn link(&self, node: NodeId, lane: Lane) -> Result<LinkId, Unreachable> {
        let deadline = self.now().plus(LINK_WAIT);
        let cancelled = |_| Unreachable::Down("the client has hung up".to_owned());
        let mut link = self.link_until(node, lane, deadline).await;
        // A busy node may be slow to accept a link, and this command would get no second try.
        if link.is_err() && self.with_client(|it| it.cancellation.has_grace()) == Some(true) {
            link = self.link_until(node, lane, deadline.plus(GRACE)).await;
        }
        self.check_wanted().map_err(cancelled)?;
        link
    }

    pub(crate) async fn link_until(
        &self,
        node: NodeId,
        lane: Lane,
        deadline: Millis,
    ) -> Result<LinkId, Unreachable> {
        let link = self.until(Some(deadline), |hub| hub.link(node, lane)).await;
        link.unwrap_or_else(|| Err(Unreachable::Down("it does not reply".to_owned())))
    }

    /// The lane for a request of the client. `is_slow`: it runs a script, and needs no watched key.
    pub(crate) fn lane(&self, node: NodeId, is_slow: bool) -> Lane {
        // NOLOOP holds only for writes of the session that tracks the client's reads.
        let has_noloop = || self.with_client(|client| client.interests.has_noloop()) == Some(true);
        if is_slow && !has_noloop() { self.hub().script_lane(node) } else { Lane::Commands }
    }

    /// The lane for the client's plain commands in a database. `is_own`: they may block.
    pub(crate) fn plain_lane(&self, db: u32, is_own: bool) -> Lane {
        let Caller { client, is_resp3, .. } = self.caller;
        if is_own { Lane::Own { client, db, is_resp3 } } else { Lane::Plain { db, is_resp3 } }
    }

    pub(crate) fn ask(&self, link: LinkId, asking: &[Slot], verb: Verb<'_>) -> Ticket {
        self.ask_under(link, asking, verb, &Conditions::default())
    }

    pub(crate) fn ask_under(
        &self,
        link: LinkId,
        asking: &[Slot],
        verb: Verb<'_>,
        conditions: &Conditions,
    ) -> Ticket {
        let mut hub = self.hub();
        let ticket = hub.new_ticket();
        hub.send_request(link, (&self.caller, asking, conditions), verb, Some(ticket));
        Ticket(ticket.1)
    }

    /// Sends a request whose response nobody waits for.
    pub(crate) fn tell(&self, link: LinkId, verb: Verb<'_>) {
        self.hub().tell(link, self.caller.client, verb);
    }

    /// Sends a command over a plain lane.
    pub(crate) fn command(&self, link: LinkId, words: &[&[u8]]) -> Ticket {
        let mut hub = self.hub();
        let ticket = hub.new_ticket();
        hub.send_command(link, words, Some(ticket));
        Ticket(ticket.1)
    }

    /// The fate of a request; `None`: nothing has come until the deadline.
    pub(crate) async fn arrival(
        &self,
        ticket: Ticket,
        deadline: Option<Millis>,
    ) -> Option<Arrived> {
        self.until(deadline, |hub| hub.take_arrived(ticket.0)).await
    }

    /// The response to a request. A link ends if it owes one for too long.
    pub(crate) async fn response(&self, ticket: Ticket) -> Result<Response, Lost> {
        match self.arrival(ticket, None).await {
            Some(Arrived::Response(response)) => Ok(response),
            Some(Arrived::Unsent) => Ok(Response::Detour(lost_link())),
            _ => Err(Lost),
        }
    }

    /// The same for a blocked client. `None`: it is lost, the deadline has come, the client has
    /// given up, or, if it `can_be_woken`, a node has signaled it.
    pub(crate) async fn response_unless_woken(
        &self,
        ticket: Ticket,
        can_be_woken: bool,
        deadline: Option<Millis>,
    ) -> Option<Response> {
        let arrived = self.until(deadline, |hub| {
            let client = hub.waiting_client(self.caller.client)?;
            let is_over =
                client.is_gone || client.is_unblocked.is_some() || can_be_woken && client.is_woken;
            hub.take_arrived(ticket.0).map(Some).or(is_over.then_some(None))
        });
        match arrived.await?? {
            Arrived::Response(response) => Some(response),
            _ => None,
        }
    }

    /// Waits for the fate of a request, and returns whether it is known by the deadline.
    pub(crate) async fn arrives_by(&self, ticket: &Ticket, deadline: Millis) -> bool {
        self.until(Some(deadline), |hub| hub.has_arrived(ticket.0).then_some(())).await.is_some()
    }

    /// The reply to a plain command.
    pub(crate) async fn reply(&self, ticket: Ticket) -> Result<Vec<u8>, Lost> {
        self.arrival(ticket, None).await.map_or(Err(Lost), Arrived::into_reply)
    }

    /// The same for a client's command, which is abandoned if the client is canceled. Only its
    /// silence shows that a node of another make is paused.
    pub(crate) async fn reply_while_wanted(
        &self,
        link: LinkId,
        ticket: Ticket,
        may_write: bool,
    ) -> Result<Vec<u8>, Lost> {
        let next_look = || Some(self.now().plus(HELD_BACK));
        let mut arrived = self.until(next_look(), |hub| hub.take_arrived(ticket.0)).await;
        while arrived.is_none() {
            if self.with_client(|client| client.cancellation.has_grace()) != Some(true) {
                self.note_wait(Wait::Shard);
            } else if may_write {
                self.note_wait(Wait::Keys);
            }
            let end = self.until(next_look(), |hub| {
                hub.take_arrived(ticket.0).or_else(|| {
                    let client = hub.waiting_client(self.caller.client)?;
                    client.cancellation.is_cancelled().then(|| {
                        hub.abandon(link);
                        Arrived::Lost
                    })
                })
            });
            arrived = end.await;
        }
        arrived.map_or(Err(Lost), Arrived::into_reply)
    }

    /// The same for a command that blocks. `None`: the client has given up, or was unblocked.
    pub(crate) async fn blocked_reply(&self, ticket: &Ticket) -> Option<Result<Vec<u8>, Lost>> {
        self.hub().block(self.caller.client);
        let arrived = self.until(None, |hub| {
            let client = hub.waiting_client(self.caller.client)?;
            let is_over = client.is_gone || client.is_unblocked.is_some();
            hub.take_arrived(ticket.0).map(Some).or(is_over.then_some(None))
        });
        arrived.await.flatten().map(Arrived::into_reply)
    }

    /// The reply of a client whose wait was ended. `timed_out` is that of a timeout.
    pub(crate) fn unblocked(&self, timed_out: Vec<u8>) -> Vec<u8> {
        match self.with_client(|client| (client.is_withdrawn, client.is_unblocked)) {
            Some((true, _)) => reply::error(STOPPING),
            Some((false, Some(true))) => reply::error(tessera_engine::UNBLOCKED),
            _ => timed_out,
        }
    }
}

impl Arrived {
    pub(crate) fn reply_bytes(&self) -> usize {
        if let Arrived::Reply(reply) = self { reply.len() } else { 0 }
    }

    pub(crate) fn into_reply(self) -> Result<Vec<u8>, Lost> {
        match self {
            Arrived::Reply(reply) => Ok(reply),
            Arrived::Unsent => Ok(reply::error("CLUSTERDOWN The link to a node has ended")),
            Arrived::Response(_) | Arrived::Lost => Err(Lost),
        }
    }
}

impl Hub {
    /// Passes replies of the current task on to the driver, with their memory.
    fn hand_out(&mut self, client: u64, bytes: Vec<u8>) {
        self.charge(self.current, -(bytes.capacity() as i64));
        self.effects.push(Effect::Output { client, bytes });
    }

    /// A client, whose changes wake the current task from now on.
    pub(crate) fn waiting_client(&mut self, id: u64) -> Option<&mut Client> {
        let client = self.clients.get_mut(&id)?;
        client.task = Some(self.current);
        Some(client)
    }
}

/// The detour of a request that can be sent again after its link has ended.
pub(crate) fn lost_link() -> Detour {
    Detour::Down("CLUSTERDOWN The link to a node has ended".to_owned())
}

impl Unreachable {
    /// The detour of a command that needs the node as a participant.
    pub(crate) fn detour(self, node: NodeId) -> Detour {
        match self {
            Unreachable::Foreign => Detour::Refused(format!(
                "ERR These keys are in several slots, and node {node} has some of them. It is \
                 Redis, Valkey or an older Tessera, which take no part in such commands"
            )),
            Unreachable::Down(why) | Unreachable::Unusable(why) => {
                Detour::Down(format!("CLUSTERDOWN Node {node} cannot be reached: {why}"))
            }
            Unreachable::Refused(why) => Detour::Refused(format!(
                "ERR Node {node} refuses this node's link (see primaryuser and primaryauth): {why}"
            )),
        }
    }
}

/// The primaries that have not failed, in the order of their ids. Spares are among them, since one
/// may be getting its first slot. Arbiters are not.
pub(crate) fn primaries(view: &RoutingView) -> impl Iterator<Item = NodeId> {
    let is_primary = |it: &&NodeView| it.role == ViewRole::Primary && !it.is_arbiter && !it.failed;
    view.nodes.iter().filter(is_primary).map(|it| it.id)
}

/// The [`primaries`] that have slots.
pub(crate) fn shards(view: &RoutingView) -> impl Iterator<Item = NodeId> {
    primaries(view).filter(|&node| view.has_slots(node))
}

/// The nodes that own slots, each with its first one.
pub(crate) fn owners(view: &RoutingView) -> std::collections::BTreeMap<NodeId, Slot> {
    let mut owners = std::collections::BTreeMap::new();
    for (range, owner) in view.ranges() {
        owners.entry(owner.id).or_insert(range.start);
    }
    owners
}

/// The primary for what needs any shard: this node's own, if that is well and has slots.
pub(crate) fn home(view: &RoutingView) -> NodeId {
    let own = view.my_primary().unwrap_or(view.myself().id);
    let is_well = view.node(own).is_some_and(|it| it.role == ViewRole::Primary && !it.failed);
    if is_well && view.has_slots(own) { own } else { shards(view).next().unwrap_or(own) }
}

/// Whether a full server refuses a call.
pub(crate) fn takes_memory(call: &Call) -> bool {
    call.entry().is_some_and(|it| it.0.flags.contains(tessera_table::Flags::DENYOOM))
}

/// The name of a call's command in lower case; a subcommand's without its parent's.
pub(crate) fn name(call: &Call) -> &'static str {
    call.entry().map_or("", |(command, _)| command.name)
}

pub(crate) fn is_script(call: &Call) -> bool {
    call.entry().is_some_and(|(command, _)| command.role.is_script())
}
