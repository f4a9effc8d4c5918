//! Follows the cluster for one user.
//!
//! Each node has a thread (`probe`), so one that hangs delays no other. One more thread
//! (`observer`) puts their latest readings together, and publishes a [`Snapshot`] that requests
//! only read. All threads wake at the same ticks, so the offsets of a primary and its replicas are
//! comparable.

mod figures;
mod history;
mod observer;
mod overview;
mod probe;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use serde_json::Value;
use tessera_slot::SlotSet;

use crate::closer::slots::SlotCache;
use crate::failure::{Code, Failure};
use crate::link::{Credentials, Gateway, Link, Place};
use history::History;

/// The time between two probes of a node while somebody looks.
const TICK: Duration = Duration::from_millis(200);

/// The ticks of a second.
const SECOND: u64 = 5;

/// The ticks between two samples of the history, and between two probes while nobody looks.
const SAMPLE_EVERY: u64 = 2 * SECOND;

/// For how many ticks a request for the overview counts as looking.
const WATCHED_FOR: u64 = 10 * SECOND;

/// How long a request waits for the first snapshot.
const FIRST_LOOK_TIMEOUT: Duration = Duration::from_secs(15);

/// How many requests of one user may ask the nodes at the same time.
const TURNS_MAX: usize = 8;

/// A node, as requests need to know it.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) place: Place,
    pub(crate) is_primary: bool,
    pub(crate) is_up: bool,
    pub(crate) slots: SlotSet,
}

/// The cluster at one moment.
pub(crate) struct Snapshot {
    pub(crate) overview: Value,
    pub(crate) members: Vec<Member>,
    pub(crate) is_standalone: bool,
}

impl Snapshot {
    /// The primaries that have slots.
    pub(crate) fn primaries(&self) -> Vec<&Member> {
        self.members.iter().filter(|one| one.is_primary && !one.slots.is_empty()).collect()
    }
}

/// The state that a monitor shares with its threads.
struct Shared {
    gateway: Arc<Gateway>,
    credentials: Credentials,
    started: Instant,
    has_ended: AtomicBool,
    /// The tick until which somebody looks.
    watched_until: AtomicU64,
    snapshot: Mutex<Option<Arc<Snapshot>>>,
    published: Condvar,
    history: Mutex<History>,
}

impl Shared {
    fn tick(&self) -> u64 {
        (self.started.elapsed().as_millis() / TICK.as_millis()) as u64
    }

    /// Sleeps until `delay` after a tick, and gives the tick; `None`: the monitor has ended.
    fn await_tick(&self, delay: Duration) -> Option<u64> {
        let past = self.started.elapsed().saturating_sub(delay).as_nanos() % TICK.as_nanos();
        std::thread::sleep(TICK - Duration::from_nanos(past as u64));
        (!self.has_ended.load(Relaxed)).then(|| self.tick())
    }

    fn is_watched(&self, tick: u64) -> bool {
        tick < self.watched_until.load(Relaxed)
    }
}

/// One user's view of the cluster. Its threads end when it is dropped.
pub(crate) struct Monitor {
    shared: Arc<Shared>,
    turns: AtomicUsize,
    pub(crate) slots: Mutex<SlotCache>,
}

/// The permission for one request to ask the nodes.
pub(crate) struct Turn<'a>(&'a AtomicUsize);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

impl Monitor {
    /// Begins at a node that has accepted the credentials.
    pub(crate) fn start(
        gateway: Arc<Gateway>,
        credentials: Credentials,
        first: Place,
    ) -> std::io::Result<Monitor> {
        let shared = Arc::new(Shared {
            gateway,
            credentials,
            started: Instant::now(),
            has_ended: AtomicBool::new(false),
            watched_until: AtomicU64::new(SECOND),
            snapshot: Mutex::default(),
            published: Condvar::new(),
            history: Mutex::default(),
        });
        let observer = observer::Observer::new(Arc::clone(&shared), first)?;
        std::thread::Builder::new().name("observer".to_owned()).spawn(move || observer.run())?;
        Ok(Monitor { shared, turns: AtomicUsize::new(0), slots: Mutex::default() })
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.shared.credentials
    }

    pub(crate) fn gateway(&self) -> &Arc<Gateway> {
        &self.shared.gateway
    }

    /// Whether its sessions are over, as they are once no node accepts the credentials.
    pub(crate) fn has_ended(&self) -> bool {
        self.shared.has_ended.load(Relaxed)
    }

    pub(crate) fn end(&self) {
        self.shared.has_ended.store(true, Relaxed);
    }

    /// A new connection with the user's rights.
    pub(crate) fn open(&self, place: &Place) -> Result<Link, Failure> {
        // The session goes on if only this node does not know the user.
        self.shared.gateway.open(place, self.credentials()).map_err(|failure| match failure.code {
            Code::Login => Code::Forbidden.because(format!("{place} does not accept this user.")),
            _ => failure,
        })
    }

    pub(crate) fn take_turn(&self) -> Result<Turn<'_>, Failure> {
        let (before, turn) = (self.turns.fetch_add(1, Relaxed), Turn(&self.turns));
        let busy = || Code::Busy.because("Too many requests of this user are under way.");
        (before < TURNS_MAX).then_some(turn).ok_or_else(busy)
    }

    /// The latest snapshot. The next ones follow quickly.
    pub(crate) fn watched(&self) -> Result<Arc<Snapshot>, Failure> {
        self.shared.watched_until.store(self.shared.tick() + WATCHED_FOR, Relaxed);
        let mut snapshot = self.shared.snapshot.lock();
        self.shared.published.wait_while_for(
            &mut snapshot,
            |one| one.is_none(),
            FIRST_LOOK_TIMEOUT,
        );
        snapshot
            .clone()
            .ok_or_else(|| Code::Unreachable.because("The cluster has not replied yet."))
    }

    /// The samples that are later than `since`.
    pub(crate) fn history(&self, since: u64) -> Value {
        self.shared.history.lock().json(since)
    }
}

impl Drop for Monitor {
    fn drop(&mut self) {
        self.end();
    }
}

pub(crate) use figures::keys_by_database;
pub(crate) use probe::layout_of;
