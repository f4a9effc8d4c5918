//! The control thread: a small async runtime with the bus' sockets and the timers of replication.

mod autopilot;
mod guard;
mod probes;
mod saving;
mod settings;

use super::apply::{Applier, Task, is_for_applier};
use super::filter::Verdict;
use super::link::{self, Arrived, EVENTS, Inbox, Link};
use super::secret::Greeting;
use super::strangers::Strangers;
use super::{ClusterHandle, NodesFile, SettingsFile, Work};
use crate::net::accept::Listener;
use crate::net::outgoing::Route;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use probes::Probes;
use saving::{Saving, last_save};
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;
use tessera_cluster::{Effect, Event, LinkDownReason, LinkId, PrimaryLink};
use tessera_config::Config;
use tessera_engine::{Mode, PlannedMoves};
use tessera_replication::PingSchedule;
use tessera_slot::{Inheritance, Millis, Offset};
use tessera_tls::Contexts;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::mpsc;

/// The longest time between two looks at the clock, milliseconds.
const TICK: u64 = 100;
/// The same where there is neither a cluster nor a primary to look after: each look costs an idle
/// server some of its rest.
const QUIET_TICK: u64 = 250;
/// The most events that are taken in before this node does what else is due.
const EVENTS_PER_ITERATION: usize = 64;

/// The control thread.
pub(crate) struct Control {
    server: Arc<Server>,
    /// Its shard of the global lock.
    thread: usize,
    links: HashMap<LinkId, Link>,
    /// The configuration, and the count of changes of users, that admission last followed.
    checked_by: Option<(Arc<Config>, u64)>,
    strangers: Strangers,
    inbox: Inbox,
    handshakes: link::Turnstile,
    next_accepted: u64,
    saving: Saving,
    /// `None` outside cluster mode.
    settings: Option<SettingsFile>,
    /// The state of replication that was last reported.
    reported: (Option<Offset>, Option<PrimaryLink>),
    /// The last report of a new primary that the commit was told.
    inheritance: Option<Inheritance>,
    /// Applies changes to this node's data and role; `None` outside cluster mode.
    applier: Option<Arc<Applier>>,
    ping: PingSchedule,
    planned: PlannedMoves,
    probes: Probes,
    second_at: Millis,
    /// When to check next which retained slots are empty.
    empty_slots_at: Millis,
    /// When certificates are to be read again, if `tls-auto-reload-interval` is set.
    certificates_at: Millis,
    /// When the core wants to see the clock: the earliest that it has named since it last did.
    tick_at: Option<Millis>,
    /// When the core saw the clock last, unless what followed is carried out and the pulse has
    /// told.
    seen: Option<Millis>,
    quit: Arc<crate::server::Flag>,
}

impl Control {
    /// The runtime of the control thread. It takes descriptors, so it is made before clients can
    /// have taken them.
    pub(crate) fn runtime() -> std::io::Result<Runtime> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()
    }

    /// Runs until `quit` is set. `files` and `listeners` are of the cluster, if there is one.
    pub(crate) fn run(
        runtime: Runtime,
        server: Arc<Server>,
        thread: usize,
        (files, listeners): (Option<(NodesFile, SettingsFile)>, Vec<Listener>),
        quit: Arc<crate::server::Flag>,
    ) -> std::io::Result<()> {
        let applier =
            server.cluster.clone().map(|cluster| Applier::new(Arc::clone(&server), cluster));
        let applier = applier.map(Arc::new);
        let applying = applier.clone().map(|applier| {
            let quit = Arc::clone(&quit);
            let run = move || applier.run(thread + 1, &quit);
            std::thread::Builder::new().name("apply".to_owned()).spawn(run)
        });
        let applying = applying.transpose()?;
        let (events, arriving) = mpsc::channel(EVENTS);
        let period = u64::from(server.engine.config().replication.repl_ping_replica_period) * 1000;
        let now = time::monotonic();
        let (file, settings) = files.unzip();
        let control = Control {
            checked_by: None,
            server,
            thread,
            links: HashMap::new(),
            strangers: Strangers::default(),
            inbox: Inbox::new(events),
            handshakes: link::Turnstile::default(),
            next_accepted: 0,
            settings,
            saving: Saving::new(file),
            reported: (None, None),
            inheritance: None,
            applier: applier.clone(),
            ping: PingSchedule::new(now, period),
            planned: PlannedMoves::default(),
            probes: Probes::default(),
            second_at: now,
            empty_slots_at: now,
            certificates_at: now,
            tick_at: None,
            seen: None,
            quit,
        };
        let served = runtime.block_on(control.serve(arriving, listeners));
        if let (Some(applier), Some(applying)) = (applier, applying) {
            applier.wake();
            let _ = applying.join();
        }
        served
    }

    async fn serve(
        mut self,
        mut arriving: mpsc::Receiver<Arrived>,
        listeners: Vec<Listener>,
    ) -> std::io::Result<()> {
        let (accepted, mut arrivals) = mpsc::channel(64);
        for listener in &listeners {
            tokio::spawn(accept_loop(listener.for_tokio()?, accepted.clone()));
        }
        drop(accepted);
        let cluster = self.server.cluster.clone();
        while !self.quit.is_set() {
            self.server.halt.wait();
            if let Some(cluster) = &cluster {
                self.update_admission(cluster);
                cluster.report_sharing(&self.server.engine);
                cluster.pass_on_published(&self.server.commits.gate);
                let requests = self.server.commits.take_requests();
                requests.into_iter().for_each(|request| cluster.event(Event::InSync(request)));
            }
            self.work();
            self.forget_empty_slots(time::monotonic());
            if let Some(seen) = self.seen.take() {
                self.apply(Task::Beat(seen));
            }
            let due = self.due(cluster.as_deref());
            let sleep = tokio::time::sleep(Duration::from_millis(due));
            tokio::select! {
                first = arriving.recv() => {
                    if let (Some(cluster), Some(first)) = (&cluster, first) {
                        // The configuration may have changed during the wait.
                        self.update_admission(cluster);
                        // It takes only so many: a flood of packets must not keep it from
                        // everything else.
                        let waiting = std::iter::from_fn(|| arriving.try_recv().ok());
                        let all = std::iter::once(first).chain(waiting).take(EVENTS_PER_ITERATION);
                        self.pass_on(cluster, all.map(|arrived| arrived.event));
                    }
                }
                Some((socket, peer, local)) = arrivals.recv() => self.arrive(socket, peer, local),
                () = woken(cluster.as_deref()) => {}
                () = sleep => {}
            }
            self.tick(cluster.as_deref());
        }
        // Work that waits for a disk which takes nothing is never done.
        if !self.saving.has_failed {
            self.work();
        }
        if let Some(save) = cluster.and_then(|cluster| cluster.core.lock().last_save()) {
            self.saving.unsaved = Some(save);
        }
        self.save_at_end();
        Ok(())
    }

    /// Gives the core what the links have to say.
    fn pass_on(&mut self, cluster: &ClusterHandle, events: impl IntoIterator<Item = Event>) {
        let taken = events.into_iter().filter_map(|event| self.screen(cluster, event));
        cluster.events(taken.collect());
        let heard = cluster.core.lock().heard_inheritance();
        if let Some(news) = heard.filter(|_| heard != self.inheritance) {
            self.inheritance = heard;
            self.server.change_commit(usize::MAX, |it, local| it.note_inheritance(news, local));
        }
    }

    /// Drops the packets that a test wants to be lost, and forgets a link that has ended.
    fn screen(&mut self, cluster: &ClusterHandle, event: Event) -> Option<Event> {
        if let Event::LinkDown { link, .. } = &event {
            self.links.remove(link);
            self.strangers.remove(*link);
        }
        let verdict = match &event {
            Event::Packet { bytes, .. } => cluster.filter.judge(bytes),
            _ => Verdict::Take,
        };
        if let (Verdict::Drop | Verdict::Close, Event::Packet { link, bytes }) = (verdict, &event) {
            cluster.core.lock().count_dropped(*link, bytes);
        }
        match (verdict, &event) {
            (Verdict::Close, Event::Packet { link, .. }) => {
                let link = *link;
                self.links.remove(&link);
                Some(Event::LinkDown { link, reason: LinkDownReason::Other })
            }
            (Verdict::Drop, _) => None,
            _ => Some(event),
        }
    }

    /// Milliseconds until something is due.
    fn due(&mut self, cluster: Option<&ClusterHandle>) -> u64 {
        let Some(cluster) = cluster else {
            let is_quiet = self.server.receiver.status().is_none();
            return if is_quiet { QUIET_TICK } else { TICK };
        };
        // Every event moves the next time a little: the first one named is kept, so that a flood of
        // events cannot put it off for ever.
        let next = cluster.core.lock().next_timeout();
        let at = self.tick_at.map_or(next, |at| at.min(next));
        self.tick_at = Some(at);
        let at = self.saving.due().map_or(at, |due| at.min(due));
        at.since(time::monotonic()).min(TICK)
    }

    fn arrive(
        &mut self,
        socket: tokio::net::TcpStream,
        peer: std::net::SocketAddr,
        local: std::net::SocketAddr,
    ) {
        let Some(cluster) = &self.server.cluster else { return };
        let Ok(tls) = self.encryption(Contexts::for_peers) else { return };
        let link = LinkId::Accepted(self.next_accepted);
        self.next_accepted += 1;
        let handshake = tls.map(|tls| (tls, self.handshakes.clone()));
        let greeting = Greeting::with(peer.ip(), &self.server.engine.config());
        let inbox = self.inbox.clone();
        let accepted = link::accepted(link, socket, peer, inbox, handshake, greeting);
        cluster.unsent.add(link, &accepted);
        self.links.insert(link, accepted);
        cluster.event(Event::LinkAccepted { link, peer, local });
        let known_nodes = cluster.routing().map_or(0, |view| view.nodes.len().saturating_sub(1));
        let has_spoken = |link| self.links.get(&link).is_some_and(Link::has_spoken);
        if let Some(link) = self.strangers.add(link, time::monotonic(), known_nodes, has_spoken) {
            self.links.remove(&link);
            cluster.event(Event::LinkDown { link, reason: LinkDownReason::Other });
        }
    }

    /// The TLS configuration for new links; `None`: they are not encrypted. Fails while a CONFIG
    /// SET of `tls-cluster` is under way, so that no link is opened unencrypted.
    fn encryption<T>(
        &self,
        of: impl FnOnce(&Contexts) -> Option<Arc<T>>,
    ) -> Result<Option<Arc<T>>, LinkDownReason> {
        if !self.server.engine.config().tls.cluster {
            return Ok(None);
        }
        let contexts = self.server.tls.contexts();
        contexts.and_then(|contexts| of(&contexts)).map(Some).ok_or(LinkDownReason::Other)
    }

    /// Does what is due by the clock, and notifies the core of replication.
    fn tick(&mut self, cluster: Option<&ClusterHandle>) {
        let now = time::monotonic();
        if let Some(applier) = &self.applier {
            applier.tick(now);
        }
        if now >= self.second_at {
            self.second_at = now.plus(1000);
            self.server.replication_tick();
            self.flush_settings();
            tessera_store::flush_thread_cache();
            let config = self.server.engine.config();
            self.ping.set_period(u64::from(config.replication.repl_ping_replica_period) * 1000);
            let interval = u64::from(config.tls.auto_reload_interval) * 1000;
            if interval > 0 && now >= self.certificates_at {
                self.certificates_at = now.plus(interval);
                self.server.deferred.renew_certificates();
            }
        }
        let is_due = now >= self.ping.deadline()
            && self.server.has_feeders()
            && self.server.commits.gate.get().is_leased(time::boot());
        if !(is_due || self.is_unproven()) || self.ping_replicas() {
            self.ping.poll(now);
        }
        let Some(cluster) = cluster else { return };
        let status = self.server.receiver.status();
        let loading = status.as_ref().is_some_and(|status| status.loading);
        let data = self.server.receiver.data();
        let offset = data.offset(self.server.engine.log.offset(), loading);
        if self.reported.0 != Some(offset) {
            self.reported.0 = Some(offset);
            cluster.event(Event::ReplicationOffset(offset));
        }
        let link = status.map(|status| tessera_engine::primary_link(&data, status.is_up(), now));
        let is_due = self.tick_at.is_none_or(|at| now >= at);
        if let Some(link) = link
            && (is_due || is_news(self.reported.1, link))
        {
            self.reported.1 = Some(link);
            // Looked at again under the core's lock: a full synchronization that drops this node's
            // data has told the core so, and this must not say otherwise.
            cluster.event_of(|| match self.server.receiver.is_unfit() {
                true => Event::PrimaryLink(PrimaryLink::Incomplete),
                false => Event::PrimaryLink(link),
            });
        }
        // It does not tick at every event: a tick may send, packets are answered, and that would
        // never end.
        if self.tick_at.is_none_or(|at| now >= at) {
            self.tick_at = None;
            self.serve_autopilot(cluster);
            self.look_at_succession(cluster, now);
            self.probes.step(&self.server.engine, cluster, now);
            // Before the look: whatever comes between them, the core has not seen a later time.
            self.seen = Some(time::monotonic());
            cluster.event(Event::Tick);
            self.server.commits.note_status(cluster.sync_status());
        }
        if self.server.engine.mode().intersects(Mode::IN_SYNC) {
            self.server.tick_commit(now);
        }
        self.save_at_leisure();
    }

    /// Reports a long command that delays this node's new role, or its successor's.
    fn look_at_succession(&self, cluster: &ClusterHandle, now: Millis) {
        let (server, engine) = (&self.server, &self.server.engine);
        // A slow script lets its thread go on, but keeps its locks.
        let runs_script = || engine.scripting.scripts.slow_script_since().is_some();
        if engine.mode().intersects(Mode::CHANGING_ROLE)
            && (server.runs_long_command(now) || runs_script())
        {
            cluster.event(Event::RoleDelayed);
        }
        if cluster.core.lock().expects_inheritance() {
            server.change_commit(usize::MAX, |commit, local| commit.expect_inheritance(local.now));
        }
    }

    /// Lets the core stop sparing empty slots, unless their keys are being loaded. DEBUG RELOAD
    /// does that with the exclusive global lock.
    ///
    /// The check runs once a second, and stays due until it has run. Otherwise an event that also
    /// comes once a second could have effects pending at every attempt.
    fn forget_empty_slots(&mut self, now: Millis) {
        if now >= self.empty_slots_at
            && let Some(cluster) = &self.server.cluster
            && !self.server.persistence.loading.is_under_way()
            && let Some(_global) = self.server.engine.keyspace.try_enter(self.thread)
            && cluster.forget_empty_slots(&self.server.engine)
        {
            self.empty_slots_at = now.plus(1000);
        }
    }

    /// Whether this primary needs an offset above 0. In a cluster others tell by the offset whether
    /// a replica has data, and with durable writes a restart tells by it whether there were files.
    fn is_unproven(&self) -> bool {
        let log = &self.server.engine.log;
        self.server.cluster.is_some()
            && log.is_active()
            && log.offset() == Offset(0)
            && (self.server.has_feeders() || self.server.commits.with(|commit| commit.leads()))
            && !self.server.engine.mode().intersects(Mode::REPLICA)
    }

    /// Shows replicas that their link is alive. Only a primary appends to the log, and only until
    /// it has promised to append no more; the global lock stays held so that this holds. The bus
    /// must not wait for a long command, so false means that the PING is still due.
    fn ping_replicas(&self) -> bool {
        let engine = &self.server.engine;
        let Some(global) = engine.keyspace.try_enter(self.thread) else { return false };
        if !engine.mode().intersects(Mode::REPLICA) && !self.server.log_closed.load(Acquire) {
            engine.log.append_control(&["PING"]);
        }
        drop(global);
        self.server.wake_senders(usize::MAX);
        true
    }

    /// Carries out what the core wants, in order.
    fn work(&mut self) {
        let Some(cluster) = self.server.cluster.clone() else { return };
        loop {
            let mut all = cluster.take_work();
            if all.is_empty() {
                return;
            }
            if let Some(save) = last_save(&mut all)
                && !self.save(save)
            {
                return;
            }
            if !self.save_settings(&all) {
                return;
            }
            for work in all {
                match work {
                    Work::Batch(batch) => self.carry_out_batch(&cluster, batch.then),
                    Work::Reply(client, value) => self.apply(Task::Reply(client, value)),
                    Work::DelayedReply(client, reply) => {
                        self.apply(Task::DelayedReply(client, reply))
                    }
                    Work::CleanUp(job) => self.apply(Task::CleanUp(job)),
                }
            }
        }
    }

    /// Has something done about this node's data, role or answers.
    fn apply(&self, task: Task) {
        if let Some(applier) = &self.applier {
            applier.take(self.thread, task);
        }
    }

    /// Carries out the effects of one step of the core. Commands see a change of the role as one.
    fn carry_out_batch(&mut self, cluster: &ClusterHandle, effects: Vec<Effect>) {
        let changes_role = effects.iter().any(Effect::changes_role);
        if changes_role {
            self.apply(Task::BeginRoleChange);
        }
        for effect in effects {
            self.carry_out(cluster, effect);
        }
        if changes_role {
            self.apply(Task::EndRoleChange);
        }
    }

    fn carry_out(&mut self, cluster: &ClusterHandle, effect: Effect) {
        match effect {
            effect if is_for_applier(&effect) => self.apply(Task::Effect(effect)),
            Effect::OpenLink { link, addr } => match self.encryption(Contexts::to_peers) {
                Ok(tls) => {
                    let config = self.server.engine.config();
                    let greeting = Greeting::with(addr.ip(), &config);
                    let inbox = self.inbox.clone();
                    let opened = link::open(link, Route::to(addr, &config), inbox, tls, greeting);
                    cluster.unsent.add(link, &opened);
                    self.links.insert(link, opened);
                }
                Err(reason) => cluster.event(Event::LinkDown { link, reason }),
            },
            Effect::CloseLink { link } => {
                self.links.remove(&link);
                self.strangers.remove(link);
            }
            Effect::LinkKnown { link } => {
                self.strangers.remove(link);
                if let Some(link) = self.links.get(&link) {
                    link.node_is_known();
                }
            }
            Effect::Send { link, bytes } => {
                let limit = self.server.engine.config().cluster.link_sendbuf_limit.0;
                if self.links.get(&link).is_some_and(|link| !link.send(bytes, limit)) {
                    self.links.remove(&link);
                    cluster.event(Event::LinkDown { link, reason: LinkDownReason::Overfull });
                }
            }
            Effect::Resolve { host, port } => {
                let inbox = self.inbox.clone();
                tokio::spawn(async move {
                    if let Ok(found) = tokio::net::lookup_host((host.clone(), port)).await {
                        inbox.report(Event::Resolved { host, addresses: found.collect() }).await;
                    }
                });
            }
            Effect::Published { channel, message, sharded } => {
                self.server.engine.publish_here(&channel, &message, sharded);
            }
            // `save_settings` has done it.
            Effect::SaveSettings(_) => {}
            Effect::ApplySettings { .. }
            | Effect::SettingsChanged { .. }
            | Effect::HoldLogins(_) => self.pass_on_settings(effect),
            Effect::Log { level, text, topic } => super::log::line(level, topic, &text),
            Effect::SetSlots(_)
            | Effect::Routing(_)
            | Effect::ResumeWrites
            | Effect::DropKeys(_)
            | Effect::DropAllKeys
            | Effect::Follow { .. }
            | Effect::Promote
            | Effect::InSync(_)
            | Effect::RepeatMigrations(_)
            | Effect::CloseSlots(_)
            | Effect::CheckSlot(_)
            | Effect::SetAside(_)
            | Effect::PauseWrites { .. } => unreachable!("the applier has it"),
        }
    }
}

/// Whether the core is to hear of this at once. Progress over a link that is up is told by ticks.
fn is_news(reported: Option<PrimaryLink>, link: PrimaryLink) -> bool {
    match (reported, link) {
        (Some(PrimaryLink::Up { .. }), PrimaryLink::Up { .. }) => false,
        (reported, link) => reported != Some(link),
    }
}

async fn woken(cluster: Option<&ClusterHandle>) {
    match cluster {
        Some(cluster) => cluster.wake.notified().await,
        None => std::future::pending().await,
    }
}

type Arrival = (tokio::net::TcpStream, std::net::SocketAddr, std::net::SocketAddr);

async fn accept_loop(listener: TcpListener, accepted: mpsc::Sender<Arrival>) {
    loop {
        match listener.accept().await {
            Ok((socket, peer)) => {
                let Ok(local) = socket.local_addr() else { continue };
                if accepted.send((socket, peer, local)).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                limited!(warn, "Accepting cluster node: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
