//! Links: connections to the client ports of nodes.
//!
//! A link takes requests only after its handshake, so a request that is lost was really sent. Its
//! replies come in order. A link that owes a reply and stays silent is *stalled*. It gets no new
//! commands, which then have no unknown outcome if its node is replaced.

use crate::handshake::Handshake;
use crate::hub::{Hub, TaskId};
use crate::reply::{self, Scanner};
use crate::retired::Retired;
use crate::round_trip::RoundTrip;
use crate::task::LATE;
use crate::{Effect, LinkId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use tessera_cluster::{ClusterState, FailReason, RoutingView, ViewRole};
use tessera_config::Config;
use tessera_engine::Engine;
use tessera_engine::taken_by_thread;
use tessera_log::encode_command;
use tessera_peer::wire::{self, Caller, Conditions, Detour, Frame, Note, Request, Response, Verb};
use tessera_slot::{Millis, NodeId, Slot};

/// The times of links, in milliseconds. A link is stalled after so long.
const STALLED: u64 = 250;
/// A primary that was replaced has so long to reply, once its successor has said which writes have
/// survived. It holds the replies until then.
const REPLACED: u64 = 2500;
/// The same if its disk is slow. It is silent on the bus while it saves the news of its successor,
/// so it may well be marked as failed.
const REPLACED_WITH_SLOW_DISK: u64 = 30_000;
/// A link's round trip adds to these times, up to so much.
const MOST_DISTANCE: u64 = 500;
/// A script waits behind another one for so long, before it takes a further link.
const SLOW_SCRIPT: u64 = 20;
/// The longest handshake. Keys in doubt may wait so long for a link that a partition has swallowed.
const HANDSHAKE: u64 = 1500;
/// A node that could not be reached is not tried again for so long.
const REST: u64 = 50;
/// A node without links is asked again after so long, and an unused link is closed.
const IDLE: u64 = 60_000;
/// How often these times are looked at.
const LOOK_EVERY: u64 = 100;
/// The most links for scripts to one node.
const SCRIPT_LANES: u8 = 4;
/// The most links for search to one node. Each carries one request at a time.
const SEARCH_LANES: u16 = 1024;
/// The most of them that short requests take. More are opened only beside slow ones.
const QUICK_SEARCHES: usize = 16;
/// A search request is slow after so many milliseconds.
pub(crate) const SLOW_SEARCH: u64 = 10;
/// An empty buffer keeps so many bytes.
const KEEP_BUFFER: usize = 32 << 10;

/// The traffic of a link. A thread has at most one link of a lane to a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Lane {
    /// The requests of all clients, and the sessions that are kept for them.
    Commands,
    /// Scripts, which may take long.
    Scripts(u8),
    /// Questions about transactions.
    Recovery,
    /// One PING, whose reply shows that the node's process runs.
    Probe,
    /// Ordinary commands, as a client sends them.
    Plain { db: u32, is_resp3: bool },
    /// The same for one client, whose commands may block.
    Own { client: u64, db: u32, is_resp3: bool },
    /// The requests of search commands, which may take long.
    Search(u16),
}

impl Lane {
    pub(crate) fn is_plain(self) -> bool {
        matches!(self, Lane::Plain { .. } | Lane::Own { .. } | Lane::Search(_))
    }
}

/// Why a node has no link now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Unreachable {
    /// It has no PEER command, like Redis and Valkey, and takes plain lanes only.
    Foreign,
    /// It may answer later.
    Down(String),
    /// The server at its address is another one, or speaks no common version. It counts as down.
    Unusable(String),
    /// It does not let this node in.
    Refused(String),
}

/// The fate of a request.
#[derive(Debug)]
pub(crate) enum Arrived {
    Response(Response),
    /// On a plain lane.
    Reply(Vec<u8>),
    /// It was sent, and its outcome is not known.
    Lost,
    /// Its link had ended before, or its node has stopped without running it.
    Unsent,
}

/// One frame from a node.
pub(crate) enum Incoming {
    /// The fate of the oldest request.
    Reply(Arrived),
    /// The node runs no further requests.
    Stopping,
    /// News for these clients.
    Note(Vec<u64>, Note),
}

impl Incoming {
    /// Decodes a whole reply on a link that is not plain.
    #[inline]
    pub(crate) fn parse(bytes: &[u8]) -> Option<Incoming> {
        Some(Incoming::Reply(match reply::error_text(bytes) {
            Some(text) if text == wire::STOPPING => return Some(Incoming::Stopping),
            Some(text) if text.starts_with("UNCOMMITTED") => Arrived::Lost,
            Some(text) => Arrived::Response(Response::Detour(Detour::Refused(text))),
            None => match reply::string(bytes).and_then(wire::decode)? {
                Frame::Response(response) => Arrived::Response(response),
                Frame::Note(clients, note) => return Some(Incoming::Note(clients, note)),
            },
        }))
    }
}

#[derive(Debug)]
struct Link {
    node: NodeId,
    lane: Lane,
    handshake: Handshake,
    round_trip: RoundTrip,
    input: Vec<u8>,
    scanner: Scanner,
    output: Vec<u8>,
    /// The task that waits for each reply. There is about one for each client.
    pending: VecDeque<Option<(TaskId, u64)>>,
    /// The tickets among those that are for blocking pops.
    pops: BTreeSet<u64>,
    /// When bytes last came, or a reply began to be owed.
    heard: Millis,
    /// When its node was last seen to be a primary, while it still owes a reply from then.
    served_at: Option<Millis>,
    /// The tasks that wait until it takes requests.
    waiting: Vec<TaskId>,
    /// The clients for which the node keeps a session, and whether it knows their interests.
    sessions: BTreeMap<u64, bool>,
}

impl Link {
    /// The task that waits for its next reply.
    fn next_task(&self) -> Option<TaskId> {
        self.pending.front()?.map(|(task, _)| task)
    }

    fn is_slow(&self) -> bool {
        self.lane == Lane::Commands && self.round_trip.millis() > 0
    }

    /// The time that its node's distance adds to a wait. Only links for commands measure that.
    fn distance(&self) -> u64 {
        if self.is_slow() { MOST_DISTANCE.min(2 * self.round_trip.millis()) } else { 0 }
    }

    fn is_stalled(&self, now: Millis) -> bool {
        self.is_silent_for(STALLED.max(LATE + self.distance()), now)
    }

    fn is_silent_for(&self, time: u64, now: Millis) -> bool {
        (!self.handshake.is_done() || !self.pending.is_empty()) && now.since(self.heard) > time
    }
}

/// The links of a thread.
#[derive(Default)]
pub(crate) struct Links {
    by_id: BTreeMap<LinkId, Link>,
    by_lane: BTreeMap<(NodeId, Lane), LinkId>,
    pub(crate) retired: BTreeMap<LinkId, Retired>,
    last: u64,
    /// The links with output.
    dirty: Vec<LinkId>,
    /// Why nodes could not be reached, and until when that holds.
    failures: BTreeMap<(NodeId, bool), (Unreachable, Millis)>,
    next_look: Millis,
    /// The number of links for commands whose round trip takes a millisecond or more.
    slow: usize,
    /// The bytes that the buffers of all links take.
    pub(crate) memory: usize,
    /// Room for a request.
    payload: Vec<u8>,
}

impl Links {
    pub(crate) fn lane_of(&self, link: LinkId) -> Option<Lane> {
        self.by_id.get(&link).map(|link| link.lane)
    }

    /// The number of clients for which a link's node keeps a session.
    pub(crate) fn sessions(&self, link: LinkId) -> usize {
        self.by_id.get(&link).map_or(0, |link| link.sessions.len())
    }

    pub(crate) fn next_look(&self) -> Option<Millis> {
        (!self.by_id.is_empty() || !self.retired.is_empty()).then_some(self.next_look)
    }

    /// The last request on a link is a blocking pop, whose reply is awaited even if the node fails.
    pub(crate) fn note_pop(&mut self, id: LinkId) {
        if let Some(link) = self.by_id.get_mut(&id) {
            link.pops.extend(link.pending.back().copied().flatten().map(|(_, ticket)| ticket));
        }
    }

    /// The milliseconds that a link's quickest responses take.
    pub(crate) fn round_trip(&self, link: LinkId) -> u64 {
        self.by_id.get(&link).map_or(0, |link| link.round_trip.millis())
    }

    pub(crate) fn has_slow(&self) -> bool {
        self.slow > 0
    }

    /// The milliseconds for which a pipeline's earlier commands wait for a link.
    pub(crate) fn patience(&self, link: LinkId) -> u64 {
        LATE + self.by_id.get(&link).map_or(0, Link::distance)
    }

    /// Whether a link's node knows the interests of a client.
    pub(crate) fn listens(&mut self, link: LinkId, client: u64) -> Option<&mut bool> {
        self.by_id.get_mut(&link)?.sessions.get_mut(&client)
    }

    /// Whether a link owes a reply, and has been silent for longer than its patience.
    pub(crate) fn is_late(&self, id: LinkId, now: Millis) -> bool {
        self.by_id.get(&id).is_some_and(|link| link.is_silent_for(self.patience(id), now))
    }

    pub(crate) fn is_stalled(&self, node: NodeId, lane: Lane, now: Millis) -> bool {
        let link = self.by_lane.get(&(node, lane)).map(|id| &self.by_id[id]);
        link.is_some_and(|link| link.is_stalled(now))
    }
}

impl Hub {
    /// Whether the reply to a link's next request may be large without having room.
    pub(crate) fn risks_large_reply(&self, id: LinkId) -> bool {
        self.links.by_id.get(&id).is_some_and(|link| link.pending.len() < self.unreserved_requests)
    }

    /// The announced length of the reply that a search link is receiving for the current task.
    pub(crate) fn incoming_bytes(&self, id: LinkId) -> usize {
        let link = self.links.by_id.get(&id).filter(|link| link.next_task() == Some(self.current));
        link.and_then(|link| usize::try_from(reply::number(&link.input)?).ok()).unwrap_or(0)
    }

    /// A lane for a script that is not behind a slow one, if there is such a lane.
    pub(crate) fn script_lane(&self, node: NodeId) -> Lane {
        let is_free = |lane: &Lane| {
            let link = self.links.by_lane.get(&(node, *lane)).map(|id| &self.links.by_id[id]);
            link.is_none_or(|link| {
                !link.handshake.is_done() || !link.is_silent_for(SLOW_SCRIPT, self.now)
            })
        };
        (0..SCRIPT_LANES).map(Lane::Scripts).find(is_free).unwrap_or(Lane::Scripts(0))
    }

    /// A link for search that owes no reply, since a request would wait behind that. `None`: the
    /// current task is woken when one may be free, and must look again after [`SLOW_SEARCH`].
    pub(crate) fn search_link(&mut self, node: NodeId) -> Option<Result<LinkId, Unreachable>> {
        let lanes = (node, Lane::Search(0))..(node, Lane::Search(SEARCH_LANES));
        let links = self.links.by_lane.range(lanes).map(|(_, id)| (*id, &self.links.by_id[id]));
        let (mut quick, mut is_opening) = (Vec::new(), false);
        for (id, link) in links {
            if !link.handshake.is_done() {
                // Further links to a node that does not reply would not reply either.
                is_opening |= link.waiting.iter().all(|&task| task == self.current)
                    || link.is_stalled(self.now);
            } else if link.pending.is_empty() {
                return Some(Ok(id));
            } else if link.is_silent_for(SLOW_SEARCH, self.now) {
                continue;
            }
            quick.push((link.waiting.iter().filter(|&&task| task != self.current).count(), id));
        }
        let is_unused = |lane: &Lane| !self.links.by_lane.contains_key(&(node, *lane));
        if !is_opening
            && quick.len() < QUICK_SEARCHES
            && let Some(lane) = (0..SEARCH_LANES).map(Lane::Search).find(is_unused)
        {
            return self.link(node, lane);
        }
        let waiting = &mut self.links.by_id.get_mut(&quick.into_iter().min()?.1)?.waiting;
        if !waiting.contains(&self.current) {
            waiting.push(self.current);
        }
        None
    }

    /// The link of a lane, if it takes requests. `None`: the current task is woken when it may.
    pub(crate) fn link(&mut self, node: NodeId, lane: Lane) -> Option<Result<LinkId, Unreachable>> {
        let id = match self.links.by_lane.get(&(node, lane)) {
            Some(&id) => id,
            None => match self.links.failures.get(&(node, lane.is_plain())) {
                // The node may have been upgraded since, and recovery would abort its transactions.
                Some((Unreachable::Foreign, until))
                    if lane == Lane::Recovery && until.since(self.now) < IDLE - REST =>
                {
                    self.open(node, lane)
                }
                Some((why, until)) if self.now < *until => return Some(Err(why.clone())),
                _ => self.open(node, lane),
            },
        };
        let link = self.links.by_id.get_mut(&id).expect("each lane has its link");
        if link.handshake.is_done() && !link.is_stalled(self.now) {
            return Some(Ok(id));
        }
        if link.waiting.last() != Some(&self.current) {
            link.waiting.push(self.current);
        }
        None
    }

    /// Whether a node has answered on a new connection. If not, this is to be asked again soon.
    pub(crate) fn probe(&mut self, node: NodeId) -> bool {
        let known = self.links.by_lane.get(&(node, Lane::Probe)).copied();
        let id = known.unwrap_or_else(|| self.open(node, Lane::Probe));
        let has_answered = self.links.by_id[&id].handshake.is_done();
        if has_answered {
            self.close_own(id);
        }
        has_answered
    }

    fn open(&mut self, node: NodeId, lane: Lane) -> LinkId {
        let me = self.view.as_ref().map_or_else(NodeId::default, |view| view.myself().id);
        let mut link = Link {
            node,
            lane,
            handshake: Handshake::new(me, node),
            round_trip: RoundTrip::default(),
            input: Vec::new(),
            scanner: Scanner::default(),
            output: Vec::new(),
            pending: VecDeque::new(),
            pops: BTreeSet::new(),
            heard: self.now,
            served_at: None,
            waiting: Vec::new(),
            sessions: BTreeMap::new(),
        };
        let is_stock =
            self.view.as_ref().and_then(|it| it.node(node)).is_some_and(|it| it.is_stock);
        link.handshake.begin(lane, is_stock, &self.config, &mut link.output);
        self.links.memory += link.output.capacity();
        self.links.last += 1;
        let id = LinkId(self.links.last);
        self.links.by_id.insert(id, link);
        self.links.by_lane.insert((node, lane), id);
        self.links.dirty.push(id);
        if let Lane::Own { client, .. } = lane {
            self.change_client(client, |client| client.links.extend([id]));
        }
        self.effects.push(Effect::Connect { link: id, node: (node != me).then_some(node) });
        id
    }

    /// Sends a command. `ticket` says who waits for its reply.
    pub(crate) fn send_command(
        &mut self,
        id: LinkId,
        words: &[&[u8]],
        ticket: Option<(TaskId, u64)>,
    ) {
        let Some(link) = self.links.by_id.get_mut(&id) else {
            return ticket.into_iter().for_each(|ticket| self.deliver(ticket, Arrived::Unsent));
        };
        if link.output.is_empty() {
            self.links.dirty.push(id);
        }
        if link.pending.is_empty() {
            link.heard = self.now;
        }
        self.links.memory -= link.output.capacity();
        encode_renamed(&self.config, &mut link.output, words);
        self.links.memory += link.output.capacity();
        link.round_trip.note_request(self.now);
        link.pending.push_back(ticket);
    }

    pub(crate) fn send_request(
        &mut self,
        id: LinkId,
        (caller, asking, conditions): (&Caller, &[Slot], &Conditions),
        verb: Verb<'_>,
        ticket: Option<(TaskId, u64)>,
    ) {
        if caller.is_kept || matches!(verb, Verb::Await(_) | Verb::Enqueue { .. }) {
            self.keep_session(id, caller.client, false);
        }
        let mut payload = std::mem::take(&mut self.links.payload);
        let request = Request { caller: Cow::Borrowed(caller), asking: asking.into(), verb };
        wire::encode(&(request, conditions), &mut payload);
        self.send_command(id, &[b"PEER", &payload], ticket);
        payload.clear();
        payload.shrink_to(KEEP_BUFFER);
        self.links.payload = payload;
    }

    /// Sends a request that needs no user, and whose response nobody waits for.
    pub(crate) fn tell(&mut self, link: LinkId, client: u64, verb: Verb<'_>) {
        let caller = Caller { client, ..Caller::default() };
        self.send_request(link, (&caller, &[], &Conditions::default()), verb, None);
    }

    /// Notes that a link's node keeps a session for a client, and whether it is told its interests.
    pub(crate) fn keep_session(&mut self, id: LinkId, client: u64, listens: bool) {
        if let Some((link, kept)) = self.links.by_id.get_mut(&id).zip(self.clients.get_mut(&client))
        {
            *link.sessions.entry(client).or_default() |= listens;
            kept.links.insert(id);
        }
    }

    pub(crate) fn end_session(&mut self, id: LinkId, client: u64) {
        if self.links.by_id.get_mut(&id).is_some_and(|it| it.sessions.remove(&client).is_some()) {
            self.tell(id, client, Verb::End);
        }
    }

    pub(crate) fn flush_links(&mut self) {
        for id in self.links.dirty.drain(..) {
            if let Some(link) = self.links.by_id.get_mut(&id) {
                let room = Vec::with_capacity(link.output.len().min(KEEP_BUFFER));
                self.links.memory += room.capacity();
                let bytes = std::mem::replace(&mut link.output, room);
                self.links.memory -= bytes.capacity();
                self.effects.push(Effect::Send { link: id, bytes });
            }
        }
    }

    pub(crate) fn received(&mut self, engine: &Engine, id: LinkId, bytes: &[u8]) {
        let Some(link) = self.links.by_id.get_mut(&id) else {
            return self.received_on_retired(id, bytes);
        };
        link.heard = self.now;
        let (mut input, waiting) =
            (std::mem::take(&mut link.input), std::mem::take(&mut link.waiting));
        self.links.memory -= input.capacity();
        waiting.into_iter().for_each(|task| self.wake(task));
        let is_continued = !input.is_empty();
        if is_continued {
            input.extend_from_slice(bytes);
        }
        let mut rest = if is_continued { &input[..] } else { bytes };
        while let Some(link) = self.links.by_id.get_mut(&id) {
            let taken = match link.scanner.scan(rest) {
                Ok(None) => break,
                Ok(Some(len)) => {
                    self.take_reply(engine, id, rest.split_off(..len).unwrap_or_default())
                }
                Err(_) => Err(Unreachable::Down("it does not speak the protocol".to_owned())),
            };
            if let Err(why) = taken {
                return self.close(engine, id, why);
            }
        }
        let left = rest.len();
        match is_continued {
            true => drop(input.drain(..input.len() - left)),
            false => input.extend_from_slice(&bytes[bytes.len() - left..]),
        }
        if left == 0 {
            input.shrink_to(KEEP_BUFFER);
        }
        if let Some(link) = self.links.by_id.get_mut(&id) {
            self.links.memory += input.capacity();
            link.input = input;
            // A query decides at the start of a large part whether it has room for it.
            let has_begun = !is_continued && left > 0 && matches!(link.lane, Lane::Search(_));
            if let Some(task) = link.next_task().filter(|_| has_begun) {
                self.wake(task);
            }
        }
    }

    fn take_reply(&mut self, engine: &Engine, id: LinkId, bytes: &[u8]) -> Result<(), Unreachable> {
        let link = self.links.by_id.get_mut(&id).expect("its bytes are being read");
        if !link.handshake.is_done() {
            return link.handshake.take_reply(bytes, &self.config);
        }
        let taken_before = taken_by_thread();
        let nonsense = || Unreachable::Down("it has sent a reply that was not due".to_owned());
        let incoming = match link.lane.is_plain() {
            true => Incoming::Reply(Arrived::Reply(bytes.to_vec())),
            false => Incoming::parse(bytes).ok_or_else(nonsense)?,
        };
        let arrived = match incoming {
            Incoming::Reply(arrived) => arrived,
            Incoming::Stopping => {
                let pending = std::mem::take(&mut link.pending);
                pending.into_iter().flatten().for_each(|it| self.deliver(it, Arrived::Unsent));
                return Err(Unreachable::Down("it is shutting down".to_owned()));
            }
            Incoming::Note(clients, note) => {
                self.take_notes(engine, clients, &note);
                return Ok(());
            }
        };
        self.links.slow -= usize::from(link.is_slow());
        link.round_trip.note_response(self.now);
        self.links.slow += usize::from(link.is_slow());
        if let Some(ticket) = link.pending.pop_front().ok_or_else(nonsense)? {
            link.pops.remove(&ticket.1);
            self.charge_for(ticket, taken_by_thread() - taken_before);
            self.deliver(ticket, arrived);
        }
        Ok(())
    }

    /// Closes a client's own link. That ends what it waits for there.
    pub(crate) fn close_own(&mut self, id: LinkId) {
        if self.remove_link(id).is_some() {
            self.effects.push(Effect::Close(id));
        }
    }

    /// The current task waits for no reply of a plain link any more. The link is closed unless
    /// another task does, so that its node drops the commands that it has held back.
    pub(crate) fn abandon(&mut self, id: LinkId) {
        let Some(link) = self.links.by_id.get_mut(&id) else { return };
        for ticket in &mut link.pending {
            ticket.take_if(|(task, _)| *task == self.current);
        }
        if link.pending.iter().any(Option::is_some) {
            return;
        }
        // Release 0.4.0 goes on with a query whose link is closed in order.
        let is_search = matches!(link.lane, Lane::Search(_));
        self.remove_link(id);
        self.effects.push(if is_search { Effect::Reset(id) } else { Effect::Close(id) });
    }

    fn close(&mut self, engine: &Engine, id: LinkId, why: Unreachable) {
        self.effects.push(Effect::Close(id));
        self.end_link(engine, id, why);
    }

    /// Stops waiting for a link's node. The connection stays open for the replies to its pops.
    fn give_up(&mut self, engine: &Engine, id: LinkId, why: Unreachable) {
        let Some(link) = self.links.by_id.get_mut(&id).filter(|it| !it.pops.is_empty()) else {
            return self.close(engine, id, why);
        };
        let pending = link.pending.iter_mut().map(|it| it.take_if(|it| link.pops.contains(&it.1)));
        let (input, pending) = (link.input.clone(), pending.collect());
        let retired = Retired::new(link.node, input, pending, link.heard, self.now);
        self.links.memory += retired.memory();
        self.links.retired.insert(id, retired);
        self.flush_links();
        self.end_link(engine, id, why);
    }

    pub(crate) fn lose_link(&mut self, engine: &Engine, id: LinkId, why: &str) {
        self.end_retired(id);
        self.end_link(engine, id, Unreachable::Down(why.to_owned()));
    }

    fn end_link(&mut self, engine: &Engine, id: LinkId, why: Unreachable) {
        let Some(Link { node, lane, handshake, sessions, .. }) = self.remove_link(id) else {
            return;
        };
        if lane.is_plain() {
            // It may come back as another release.
            self.links.failures.remove(&(node, false));
        } else if handshake.is_done() {
            self.renew_waits();
        }
        if !handshake.is_done() {
            engine.has_bad_link.fetch_or(matches!(why, Unreachable::Down(_)), Relaxed);
            self.effects.extend(match &why {
                Unreachable::Refused(why) => {
                    Some(Effect::Warn(format!("Node {node} refuses a link: {why}")))
                }
                Unreachable::Unusable(why) => {
                    Some(Effect::Warn(format!("Node {node} cannot be reached: {why}")))
                }
                Unreachable::Foreign | Unreachable::Down(_) => None,
            });
            let until = self.now.plus(if why == Unreachable::Foreign { IDLE } else { REST });
            self.links.failures.insert((node, lane.is_plain()), (why, until));
        }
        self.must_listen_anew |= sessions.values().any(|&listens| listens);
        for client in sessions.into_keys() {
            self.change_client(client, |client| {
                client.is_woken = true;
                client.links.remove(&id);
            });
            // The node has forgotten what the client has read.
            self.take_note(engine, client, Note::Invalid(None));
        }
    }

    fn remove_link(&mut self, id: LinkId) -> Option<Link> {
        let mut link = self.links.by_id.remove(&id)?;
        self.links.by_lane.remove(&(link.node, link.lane));
        self.links.slow -= usize::from(link.is_slow());
        self.links.memory -= link.input.capacity() + link.output.capacity();
        link.waiting.drain(..).for_each(|task| self.wake(task));
        link.pending.drain(..).flatten().for_each(|ticket| self.deliver(ticket, Arrived::Lost));
        if let Lane::Own { client, .. } = link.lane {
            self.change_client(client, |client| client.links.retain(|&link| link != id));
        }
        Some(link)
    }

    /// The cluster has changed. A node that has failed is not waited for, unless its disk is slow.
    pub(crate) fn note_view(&mut self, engine: &Engine, before: Option<&RoutingView>) {
        self.must_listen_anew = true;
        let (Some(before), Some(view)) = (before, self.view.clone()) else { return };
        let is_lost = |view: &RoutingView, node| {
            let is_cut_off = view.state == ClusterState::Fail(FailReason::Minority);
            let is_gone = view.node(node).is_none_or(|it| it.failed && !it.has_slow_disk);
            node != view.myself().id && (is_cut_off || is_gone)
        };
        let has_failed = |link: &Link| is_lost(&view, link.node) && !is_lost(before, link.node);
        self.give_up_where(engine, has_failed, "it has failed");
        // A primary that was replaced while it was silent cannot wake its waiters.
        let primary = |view: &RoutingView, node| {
            view.node(node).filter(|it| it.role == ViewRole::Primary).map(|it| it.failed)
        };
        let is_replaced = |link: &Link| {
            primary(before, link.node).is_some_and(|was| primary(&view, link.node) != Some(was))
        };
        if self.links.by_id.values().any(is_replaced) {
            self.renew_waits();
        }
    }

    /// Closes the links that are silent, or unused, for too long.
    pub(crate) fn look_at_links(&mut self, engine: &Engine) {
        let (now, timeout) = (self.now, self.timeout());
        if now < self.links.next_look {
            return;
        }
        // After a stop of this process the links' bytes have not been read yet.
        let was_stopped = now.since(self.links.next_look) > STALLED;
        self.links.next_look = now.plus(LOOK_EVERY);
        self.links.failures.retain(|_, (_, until)| now < *until);
        let Some(view) = self.view.clone().filter(|_| !was_stopped) else { return };
        let may_block = |link: &Link| matches!(link.lane, Lane::Own { .. } | Lane::Search(_));
        if self.links.by_id.values().any(|it| !may_block(it) && it.is_silent_for(HANDSHAKE, now)) {
            engine.has_bad_link.store(true, Relaxed);
        }
        let role = |id| view.node(id).filter(|node| !node.failed).map(|node| node.role);
        let is_slow = |id| view.node(id).is_some_and(|node| node.has_slow_disk);
        let is_inheriting = |id| view.node(id).is_some_and(|it| it.is_inheriting && !it.failed);
        for link in self.links.by_id.values_mut() {
            link.served_at = match role(link.node) {
                Some(ViewRole::Primary) => Some(now),
                _ if link.pending.is_empty() => None,
                Some(ViewRole::Replica(of)) => {
                    link.served_at.map(|at| if of.is_some_and(is_inheriting) { now } else { at })
                }
                None => link.served_at.filter(|_| is_slow(link.node)),
            };
        }
        let is_silent = |link: &Link| {
            let serves = role(link.node) == Some(ViewRole::Primary);
            let grace = if is_slow(link.node) { REPLACED_WITH_SLOW_DISK } else { REPLACED };
            let was_replaced = link.served_at.is_some_and(|at| now.since(at) < grace);
            link.is_silent_for(
                match link.lane {
                    _ if !link.handshake.is_done() => HANDSHAKE,
                    Lane::Own { .. } | Lane::Search(_) if serves => u64::MAX,
                    Lane::Search(_) if link.node == view.myself().id => u64::MAX,
                    _ if serves || link.node == view.myself().id => timeout,
                    // These requests can be repeated, and keys in doubt wait for them.
                    Lane::Search(_) | Lane::Recovery => 4 * STALLED,
                    Lane::Own { .. } if was_replaced => u64::MAX,
                    _ if was_replaced => timeout,
                    _ => 4 * STALLED,
                },
                now,
            )
        };
        self.give_up_where(engine, is_silent, "it does not reply");
        self.look_at_retired();
        let watching: BTreeSet<LinkId> = match self.links.by_lane.keys().any(|it| it.1.is_plain()) {
            true => {
                self.clients.values().flat_map(|it| it.watches.values()).map(|it| it.link).collect()
            }
            false => BTreeSet::new(),
        };
        let is_unused = |(id, link): &(&LinkId, &Link)| {
            let has_state = !link.sessions.is_empty() || watching.contains(id);
            link.pending.is_empty() && !has_state && now.since(link.heard) > IDLE
        };
        let unused: Vec<LinkId> =
            self.links.by_id.iter().filter(is_unused).map(|it| *it.0).collect();
        unused.into_iter().for_each(|id| self.close_own(id));
    }

    fn give_up_where(&mut self, engine: &Engine, is_over: impl Fn(&Link) -> bool, why: &str) {
        let over = self.links.by_id.iter().filter(|(_, link)| is_over(link));
        for id in over.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.give_up(engine, id, Unreachable::Down(why.to_owned()));
        }
    }
}

/// Appends a command under the name that `rename-command` has given it.
pub(crate) fn encode_renamed(config: &Config, out: &mut Vec<u8>, words: &[&[u8]]) {
    let name = config.renamed_commands.iter().fold(words[0], |name, line| {
        if line.from.eq_ignore_ascii_case(name) && !line.to.is_empty() { &line.to } else { name }
    });
    match name == words[0] {
        true => encode_command(out, words),
        false => encode_command(out, &[&[name], &words[1..]].concat()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_engine::EngineOptions;
    use tessera_log::ReplId;

    #[test]
    fn a_query_learns_the_length_of_a_part_from_its_first_bytes() {
        let (config, replication_id) = (Config::default(), ReplId::from_random([1; 20]));
        let options = EngineOptions {
            handlers: tessera_commands::install(),
            config,
            threads: 1,
            seed: 0,
            replication_id,
            now: Millis(0),
        };
        let engine = Engine::new(options);
        let mut hub = Hub::new(&engine, 0);
        let link = hub.open(NodeId::default(), Lane::Search(0));
        hub.received(&engine, link, b"+OK\r\n");
        hub.send_command(link, &[b"PEER"], Some((7, 0)));
        assert_eq!(hub.next_ready(), None);

        hub.received(&engine, link, b"$2000000\r\nab");
        assert_eq!(hub.incoming_bytes(link), 0, "it is another task's");
        assert_eq!((hub.next_ready(), hub.incoming_bytes(link)), (Some(7), 2_000_000));
        hub.received(&engine, link, b"cd");
        assert_eq!((hub.next_ready(), hub.incoming_bytes(link)), (None, 2_000_000));
        hub.abandon(link);
        assert_eq!((hub.incoming_bytes(link), hub.links.memory), (0, 0));
    }
}
