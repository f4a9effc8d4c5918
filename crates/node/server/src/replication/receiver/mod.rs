//! Following a primary: the driver of [`tessera_replication::Follower`], on a thread of its own
//! with a blocking socket.
//!
//! [`ReceiverHandle`] is the handle: others say whom to follow and read how it goes. The thread
//! applies the stream through the engine, as the client that may write on a replica, and appends it
//! to this node's own log byte by byte, so that its replicas, and a later promotion, go on in the
//! same replication log.

mod apply;
mod gauge;
mod halt;
mod heartbeat;
mod keepalive;
mod link;
mod load;

use parking_lot::{Condvar, Mutex};
use std::collections::VecDeque;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tessera_engine::{ClientInfo, Engine, Mode};
use tessera_platform::poll::Waker;
use tessera_replication::{LinkPhase, LinkStatus, ReplicaData};
use tessera_slot::{Millis, NodeId};

pub(crate) use link::Receiver;

/// The primary to replicate.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Primary {
    /// Empty while the cluster does not know its address.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Its name in a cluster.
    pub(crate) id: Option<NodeId>,
}

/// A client's REPLICAOF.
#[derive(Clone)]
pub(crate) struct Order {
    /// The client that is answered when it is carried out; `None`: no client waits for it.
    pub(crate) client: Option<Arc<ClientInfo>>,
    /// The primary to replicate; `None`: NO ONE.
    pub(crate) primary: Option<Primary>,
}

/// The state of the link to the primary.
#[derive(Clone, Debug)]
pub(crate) struct ReceiverStatus {
    pub(crate) link: LinkStatus,
    /// A full synchronization is being loaded: the data is incomplete.
    pub(crate) loading: bool,
    /// When something last came from the primary, by the monotonic clock.
    pub(crate) last_io: Option<Millis>,
    /// When nearly all was applied that had come, by the monotonic clock.
    pub(crate) level_at: Option<Millis>,
}

impl ReceiverStatus {
    /// Whether the link is up and the data complete.
    pub(crate) fn is_up(&self) -> bool {
        self.link.phase == LinkPhase::Connected && !self.loading
    }
}

#[derive(Default)]
struct State {
    wanted: Option<Primary>,
    /// The primary that the files name, until `wanted` is first set. A replica connects only after
    /// it has loaded its data, but must not report itself as a primary meanwhile.
    initial: Option<Primary>,
    /// The primary from which the data has come.
    source: Option<Primary>,
    /// Orders of clients that wait for them, oldest first, with the one that is being carried out:
    /// [`ReceiverHandle::order`].
    orders: VecDeque<Order>,
    /// Raised whenever `wanted` changes.
    version: u64,
    /// The version that the thread has taken up: what was wanted before does not run any more.
    taken: u64,
    /// The thread is applying what it received: a change of `wanted` waits for it.
    applying: bool,
    /// The thread is loading a payload, or undoing that: a change of `wanted` makes it give up and
    /// waits for it.
    loading: bool,
    status: Option<ReceiverStatus>,
    socket: Option<Arc<TcpStream>>,
    data: ReplicaData,
    /// Why the payload of the last full synchronization could not be loaded.
    load_error: Option<String>,
    ack_requested: bool,
    quit: bool,
}

impl State {
    /// Whom this node follows, from the moment in which a client has ordered it, and how it goes.
    fn shown(&self) -> Option<(&Primary, Option<&ReceiverStatus>)> {
        match self.orders.back() {
            Some(order) if order.primary != self.wanted => Some((order.primary.as_ref()?, None)),
            _ => Some((self.wanted.as_ref().or(self.initial.as_ref())?, self.status.as_ref())),
        }
    }

    fn is_link_usable(&self) -> bool {
        match (&self.wanted, &self.status) {
            (None, _) => true,
            (Some(_), Some(status)) => status.is_up(),
            (Some(_), None) => false,
        }
    }
}

/// The handle of the thread that follows a primary.
#[derive(Default)]
pub(crate) struct ReceiverHandle {
    state: Mutex<State>,
    changed: Condvar,
    /// How far the stream is applied.
    pub(crate) gauges: gauge::Gauges,
    /// The engine that is told when the data is stale.
    engine: OnceLock<Arc<Engine>>,
    /// Held while an order is carried out.
    carrying_out: Mutex<()>,
    /// Ends the thread's wait for its primary. Without this it looks again after a while.
    waker: OnceLock<Waker>,
    /// The primary may wait for this replica's append-only file.
    awaits_file: AtomicBool,
}

impl State {
    /// Ends the connection to the primary. A blocked read ends at once.
    fn hang_up(&self) {
        if let Some(socket) = &self.socket {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

impl ReceiverHandle {
    /// A handle for a server that starts as a replica of `initial`, or as a primary.
    pub(crate) fn new(initial: Option<Primary>) -> ReceiverHandle {
        let state = Mutex::new(State { source: initial.clone(), initial, ..State::default() });
        ReceiverHandle { state, ..ReceiverHandle::default() }
    }

    /// Calls `follow` with the initial primary, unless a client's REPLICAOF has come first.
    pub(crate) fn follow_initial(&self, follow: impl FnOnce(Primary)) {
        let _iteration = self.carrying_out.lock();
        let initial = self.state.lock().initial.clone();
        if let Some(primary) = initial {
            follow(primary);
        }
    }

    /// Keeps [`Mode::STALE`] of this engine in step with the link from now on.
    pub(crate) fn report_to(&self, engine: &Arc<Engine>) {
        self.engine.get_or_init(|| Arc::clone(engine));
    }

    /// Tells commands whether the data may be old. The state is still locked after its change, so
    /// INFO never shows a link that commands do not know of yet.
    fn note_stale(&self, state: &State) {
        let is_up = |status: Option<&ReceiverStatus>| status.is_some_and(ReceiverStatus::is_up);
        if let Some(engine) = self.engine.get() {
            engine.set_mode(Mode::STALE, state.shown().is_some_and(|(_, status)| !is_up(status)));
        }
    }

    /// Says whom to follow, nobody for `None`. Returns when nothing more is applied or loaded of
    /// what was followed before.
    pub(crate) fn set(&self, primary: Option<Primary>) {
        let mut state = self.state.lock();
        if state.wanted == primary && primary.is_some() && state.data.halted.is_none() {
            return;
        }
        if primary.is_none() {
            state.data.last_io = None;
            state.data.is_of_other_shard = false;
            state.source = None;
        }
        state.wanted = primary;
        state.initial = None;
        state.version += 1;
        let version = state.version;
        state.status = None;
        self.note_stale(&state);
        state.hang_up();
        self.changed.notify_all();
        while (state.applying || state.loading) && state.taken < version && !state.quit {
            self.changed.wait(&mut state);
        }
        state.load_error = None;
        if state.wanted.is_none() {
            state.data.halted = None;
        }
    }

    /// Notes what a client has ordered, if `start` can start a thread that calls
    /// [`ReceiverHandle::carry_out`].
    pub(crate) fn order<E>(
        &self,
        order: Order,
        start: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let mut state = self.state.lock();
        start()?;
        state.orders.push_back(order);
        self.note_stale(&state);
        Ok(())
    }

    /// Carries out the oldest order: in the order in which clients gave them, whichever thread
    /// comes first.
    pub(crate) fn carry_out(&self, how: impl FnOnce(Order)) {
        let _iteration = self.carrying_out.lock();
        let oldest = self.state.lock().orders.front().cloned();
        if let Some(order) = oldest {
            how(order);
            let mut state = self.state.lock();
            state.orders.pop_front();
            self.note_stale(&state);
        }
    }

    /// Ends the connection to the primary at once (CLIENT KILL). The thread connects again.
    pub(crate) fn hang_up(&self) {
        self.state.lock().hang_up();
    }

    /// Ends the thread.
    pub(crate) fn quit(&self) {
        let mut state = self.state.lock();
        state.quit = true;
        state.hang_up();
        self.changed.notify_all();
    }

    /// How it goes; `None` while nobody is followed.
    pub(crate) fn status(&self) -> Option<ReceiverStatus> {
        self.state.lock().status.clone()
    }

    /// Whether the data is not whole: a full synchronization has begun to replace it and has not
    /// ended well.
    pub(crate) fn is_incomplete(&self) -> bool {
        self.state.lock().data.is_incomplete
    }

    /// Whether the data has come from the primary that is followed now. In a cluster, that may have
    /// another address.
    pub(crate) fn follows_source(&self) -> bool {
        let state = self.state.lock();
        let both = state.source.as_ref().zip(state.wanted.as_ref());
        both.is_some_and(|(from, now)| from == now || from.id.is_some() && from.id == now.id)
    }

    /// Whether this replica must not be elected: its data is not whole, or it has halted.
    pub(crate) fn is_unfit(&self) -> bool {
        self.state.lock().data.is_unfit()
    }

    /// Why this replica cannot apply its primary's commands or data.
    pub(crate) fn error(&self) -> Option<String> {
        let state = self.state.lock();
        state.load_error.clone().or_else(|| state.data.halted.clone())
    }

    /// Notes whether the data is whole.
    pub(crate) fn set_incomplete(&self, incomplete: bool) {
        self.state.lock().data.is_incomplete = incomplete;
    }

    /// Notes whether the data is that of another shard than the one whose primary is followed now.
    pub(crate) fn set_other_data(&self, is_other: bool) {
        self.state.lock().data.is_of_other_shard = is_other;
    }

    /// The state of the data.
    pub(crate) fn data(&self) -> ReplicaData {
        self.state.lock().data.clone()
    }

    /// Whom this node follows, as clients are shown it: from the moment in which one has ordered
    /// it. And how it goes.
    pub(crate) fn shown(&self) -> Option<(Primary, Option<ReceiverStatus>)> {
        self.state.lock().shown().map(|(primary, status)| (primary.clone(), status.cloned()))
    }

    /// Whether this node may serve replicas: it is a primary, or its own link is up.
    pub(crate) fn is_link_usable(&self) -> bool {
        self.state.lock().is_link_usable()
    }

    /// A replica of this replica wants to know how far everybody is: passed on upwards.
    pub(crate) fn request_ack(&self) {
        self.state.lock().ack_requested = true;
    }

    /// Has the thread look at its acknowledgement.
    pub(crate) fn wake(&self) {
        if let Some(waker) = self.waker.get() {
            waker.wake();
        }
    }

    /// The append-only file has got further.
    pub(crate) fn note_stored(&self) {
        if self.awaits_file.load(Ordering::SeqCst) {
            self.wake();
        }
    }

    fn is_current(&self, version: u64) -> bool {
        let state = self.state.lock();
        state.version == version && !state.quit
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::mpsc;

    #[test]
    fn orders_are_carried_out_as_they_were_given_whichever_thread_comes_first() {
        let receiver = ReceiverHandle::default();
        let primary = |port| Some(Primary { host: "h".to_owned(), port, id: None });
        let client = || Arc::new(ClientInfo::new(1, String::new(), String::new(), 0, 0, 0));
        let order_of = |primary| Order { client: Some(client()), primary };
        let given = [primary(1), None, primary(2), None, primary(3)];
        let (done, carried_out) = mpsc::channel();
        std::thread::scope(|scope| {
            let mut threads = Vec::new();
            for order in given.clone() {
                let (start, started) = mpsc::channel::<()>();
                let (receiver, done) = (&receiver, done.clone());
                let spawn = || {
                    scope.spawn(move || {
                        started.recv().expect("the test lets every thread go");
                        receiver.carry_out(|order| {
                            done.send(order.primary).expect("the test listens");
                        });
                    });
                    Ok::<(), ()>(())
                };
                receiver.order(order_of(order), spawn).expect("a thread can be started");
                threads.push(start);
            }
            let refused = receiver.order(order_of(primary(9)), || Err("no thread"));
            assert_eq!(refused, Err("no thread"));
            // The last thread comes first.
            threads.iter().rev().for_each(|start| start.send(()).expect("it waits for this"));
        });
        drop(done);
        assert_eq!(carried_out.into_iter().collect::<Vec<_>>(), given);
    }
}
