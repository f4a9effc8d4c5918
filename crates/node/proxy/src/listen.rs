//! A client's interests in what arises at each primary: keyspace events, the messages of shard
//! channels, and invalidations. Every primary is told of them, also one that takes over or joins.
//! MONITOR concerns replicas too, since they have clients.

use crate::LinkId;
use crate::everywhere::{links_to, live_nodes};
use crate::hub::{Hub, Shared};
use crate::link::{Lane, Unreachable};
use crate::task::{Task, Ticket, primaries};
use std::collections::BTreeSet;
use std::sync::Arc;
use tessera_engine::Engine;
use tessera_peer::wire::{ByteBuf, Caller, Conditions, Interest, Note, Space, Timing, Verb};
use tessera_slot::NodeId;

/// How long a client waits for a primary to take its interests, in milliseconds.
const WITHIN: u64 = 1000;
/// The time between two tries to reach the primaries that lack some.
const RETRY: u64 = 50;
/// The shards' notes of one flush come within so many milliseconds.
const ONE_FLUSH: u64 = 250;
/// A client for which more invalidations wait is told to forget all keys instead.
const MOST_INVALIDATIONS: usize = 10_000;

#[derive(Default)]
pub(crate) struct Interests {
    subscriptions: BTreeSet<(Space, ByteBuf)>,
    tracking: Option<Interest>,
    monitoring: Option<Interest>,
}

impl Interests {
    fn is_empty(&self) -> bool {
        self.subscriptions.is_empty() && self.tracking.is_none() && self.monitoring.is_none()
    }

    /// Whether the client's own writes must not invalidate its keys.
    pub(crate) fn has_noloop(&self) -> bool {
        matches!(self.tracking, Some(Interest::Track { noloop: true, .. }))
    }

    /// Whether a note is still wanted.
    fn want(&self, note: &Note) -> bool {
        match note {
            Note::Message { of, .. } => self.subscriptions.contains(of),
            Note::Invalid(_) | Note::Wake => self.tracking.is_some(),
            Note::Monitored(_) => self.monitoring.is_some(),
            Note::Slow(_) => false,
        }
    }

    fn apply(&mut self, change: &Interest) {
        match change {
            Interest::Subscribe(space, name) => self.subscriptions.extend([(*space, name.clone())]),
            Interest::Unsubscribe(space, name) => {
                self.subscriptions.remove(&(*space, name.clone()));
            }
            Interest::Track { .. } => self.tracking = Some(change.clone()),
            Interest::Untrack => self.tracking = None,
            Interest::Monitor(_) => self.monitoring = Some(change.clone()),
            Interest::Unmonitor => self.monitoring = None,
        }
    }

    fn all(&self) -> Vec<Interest> {
        let subscriptions = self.subscriptions.iter().cloned();
        subscriptions
            .map(|(space, name)| Interest::Subscribe(space, name))
            .chain(self.monitoring.clone())
            .chain(self.tracking.clone())
            .collect()
    }
}

impl Hub {
    fn is_monitor(&self, id: u64) -> bool {
        self.clients.get(&id).is_some_and(|client| client.interests.monitoring.is_some())
    }

    /// The interests of a client, unless a link's node knows them. It does from now on.
    fn unknown_interests(&mut self, link: LinkId, id: u64) -> Option<Vec<Interest>> {
        let all = self.clients.get(&id).filter(|client| !client.interests.is_empty())?;
        if self.links.listens(link, id).is_some_and(|listens| *listens) {
            return None;
        }
        let all = all.interests.all();
        self.keep_session(link, id, true);
        Some(all)
    }

    /// Acts on a note for some clients. A message is queued once for all.
    pub(crate) fn take_notes(&mut self, engine: &Engine, mut ids: Vec<u64>, note: &Note) {
        if let Note::Message { .. } | Note::Monitored(_) = note {
            ids.retain(|id| self.clients.get(id).is_some_and(|it| it.interests.want(note)));
            return engine.pass_on(&ids, note);
        }
        ids.into_iter().for_each(|id| self.take_note(engine, id, note.clone()));
    }

    /// Acts on a note for a client. An invalidation waits for the reply of the client's job, which
    /// may have an older value.
    pub(crate) fn take_note(&mut self, engine: &Engine, id: u64, note: Note) {
        let Some(client) = self.clients.get_mut(&id) else { return };
        // Each shard tells of a flush. A client that has read nothing since needs to hear it once.
        // With BCAST it may read over other connections.
        let reads_here =
            matches!(client.interests.tracking, Some(Interest::Track { prefixes: None, .. }));
        if note == Note::Invalid(None) && reads_here && !client.is_blocked {
            if client.emptied.is_some_and(|at| self.now.since(at) < ONE_FLUSH) {
                return;
            }
            client.emptied = Some(self.now);
        }
        match note {
            Note::Wake => self.change_client(id, |client| client.is_woken = true),
            Note::Slow(timings) => {
                client.timings.extend(timings);
                client.timings.truncate(Timing::MOST);
            }
            _ if !client.interests.want(&note) => {}
            Note::Invalid(_) if client.is_busy && !client.is_blocked => {
                client.invalidations.push(note);
                if client.invalidations.len() > MOST_INVALIDATIONS {
                    client.invalidations = vec![Note::Invalid(None)];
                }
            }
            _ => engine.pass_on(&[id], &note),
        }
    }

    /// Has a task tell the primaries that may lack some interests.
    pub(crate) fn listen_anew(&mut self, shared: &Arc<Shared>) {
        if self.must_listen_anew && !std::mem::replace(&mut self.is_listening_anew, true) {
            self.spawn(listen_anew(Task::of_node(shared)));
        }
    }
}

/// The links to the primaries, or `for_monitors` to all nodes. `Hub::must_listen_anew` is set if
/// one is missing.
async fn links_to_sources(task: &Task, for_monitors: bool) -> Vec<LinkId> {
    let nodes: Vec<NodeId> = match for_monitors {
        true => live_nodes(task),
        false => task.view().map(|view| primaries(&view).collect()).unwrap_or_default(),
    };
    let links = links_to(task, &nodes, Lane::Commands, task.now().plus(WITHIN)).await;
    let is_missing = |(_, link): &(_, Result<_, _>)| {
        matches!(link, Err(Unreachable::Down(_) | Unreachable::Unusable(_)))
    };
    task.hub().must_listen_anew |= links.iter().any(is_missing);
    links.into_iter().filter_map(|(_, link)| link.ok()).collect()
}

/// Tells all primaries of a change of the client's interests.
pub(crate) async fn change(task: &Task, changes: &[Interest]) {
    let id = task.caller.client;
    let mut tickets: Vec<Ticket> = Vec::new();
    let links = task.with_client(|client| {
        changes.iter().for_each(|change| client.interests.apply(change));
        client.links.clone()
    });
    for link in links.unwrap_or_default() {
        if task.hub().links.listens(link, id).is_some_and(|listens| *listens) {
            tickets.push(task.ask(link, &[], Verb::Listen(changes.into())));
        }
    }
    let is_monitor = task.hub().is_monitor(id);
    for link in links_to_sources(task, is_monitor).await {
        let all = task.hub().unknown_interests(link, id);
        tickets.extend(all.map(|all| task.ask(link, &[], Verb::Listen(all.into()))));
    }
    // A client that unsubscribes needs no confirmation.
    let adds = changes.iter().any(|it| {
        matches!(it, Interest::Subscribe(..) | Interest::Track { .. } | Interest::Monitor(_))
    });
    let deadline = task.now().plus(WITHIN);
    for ticket in tickets.into_iter().filter(|_| adds) {
        task.arrival(ticket, Some(deadline)).await;
    }
}

async fn listen_anew(task: Task) {
    while std::mem::take(&mut task.hub().must_listen_anew) {
        if task.hub().clients.values().all(|client| client.interests.is_empty()) {
            break;
        }
        send_unknown_interests(&task, false).await;
        send_unknown_interests(&task, true).await;
        task.nap(RETRY).await;
    }
    task.hub().is_listening_anew = false;
}

/// Sends the interests of the monitors, or of all other clients, to the nodes that lack them.
async fn send_unknown_interests(task: &Task, of_monitors: bool) {
    let listening = |hub: &Hub| -> Vec<u64> {
        let clients = hub.clients.iter().filter(|(_, it)| !it.interests.is_empty());
        clients.map(|(id, _)| *id).filter(|&id| hub.is_monitor(id) == of_monitors).collect()
    };
    if listening(&task.hub()).is_empty() {
        return;
    }
    for link in links_to_sources(task, of_monitors).await {
        let mut hub = task.hub();
        for client in listening(&hub) {
            let Some(all) = hub.unknown_interests(link, client) else { continue };
            let is_broadcast =
                matches!(all.last(), Some(Interest::Track { prefixes: Some(_), .. }));
            let caller = Caller { client, ..Caller::default() };
            hub.send_request(
                link,
                (&caller, &[], &Conditions::default()),
                Verb::Listen(all.into()),
                None,
            );
            // Keys may have changed there unheard.
            if is_broadcast {
                hub.take_note(&task.shared.engine, client, Note::Invalid(None));
            }
        }
    }
}
