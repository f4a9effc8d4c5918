//! Slots that leave a node as a whole: the driver of [`SlotSource`].
//!
//! The snapshot is taken by the same walk as those for replicas (`sync.rs`), and goes out in
//! pieces, while clients write on. Everything comes over one connection to the target's clients'
//! port, where the real engine takes it in.
//!
//! Deliberately not here: the brake for a target that cannot keep up.

use super::node::Node;
use super::{Ctx, Output};
use std::collections::VecDeque;
use std::sync::Arc;
use tessera_cluster::LinkId;
use tessera_dataset::{LoadOptions, Purpose, translate};
use tessera_engine::{
    Holder, Phase, SlotFilter, SlotHold, SlotMigration, SlotSource, SourceEnd, SourceEvent,
    SourceOrder, SourceView, TargetWord, may_lack,
};
use tessera_log::Reader;
use tessera_slot::{Millis, NodeId, Offset, Slot, SlotSet};

/// Bytes that a socket takes while nothing of them arrives.
const SOCKET: usize = 4 << 10;
/// In how many pieces a snapshot goes out at most.
const PIECES: u64 = 20;
/// `cluster-manual-failover-timeout`, in milliseconds.
const LONGEST_HOLD: u64 = 5000;

/// How far the data is.
enum Data {
    /// The target has not agreed yet.
    Unasked,
    Wanted,
    Walked,
    Sending(VecDeque<Vec<u8>>),
    Sent,
}

/// A migration of slots from this node.
pub(crate) struct Export {
    job: Arc<SlotMigration>,
    /// The connection to the target, made or being made; `None`: it has ended.
    socket: Option<LinkId>,
    /// `None`: the target has not agreed yet.
    source: Option<SlotSource>,
    input: Vec<u8>,
    /// Bytes for the target.
    queue: Vec<u8>,
    data: Data,
    log: Option<(Reader, SlotFilter)>,
    writes: Vec<u8>,
    hold: Option<SlotHold>,
    drains_to: Option<Offset>,
    is_over: bool,
    begun: Millis,
}

impl Export {
    /// Whether writes to this slot wait for the migration.
    pub(crate) fn holds(&self, slot: Slot) -> bool {
        self.hold.is_some() && self.job.slots.contains(slot)
    }

    fn say(&mut self, word: &str) {
        let words = ["CLUSTER", "SYNCSLOTS"].into_iter().chain(word.split(' '));
        let words: Vec<&[u8]> = words.map(str::as_bytes).collect();
        match &mut self.data {
            // A piece may end within a command.
            Data::Sending(pieces) => pieces.push_back(super::encoded(&words).to_vec()),
            _ => self.queue.extend_from_slice(&super::encoded(&words)),
        }
    }

    /// The next piece of the snapshot. True: that was all.
    fn send_piece(&mut self) -> bool {
        let Data::Sending(pieces) = &mut self.data else { return false };
        match pieces.pop_front() {
            Some(piece) => self.queue.extend(piece),
            None => self.data = Data::Sent,
        }
        matches!(self.data, Data::Sent)
    }

    fn read_log(&mut self) -> Result<(), String> {
        self.drains_to = self.hold.as_mut().and_then(SlotHold::take_end).or(self.drains_to);
        let Some((reader, filter)) = &mut self.log else { return Ok(()) };
        loop {
            let bytes = reader.peek().map_err(|_| "The history was replaced")?;
            if bytes.is_empty() {
                return Ok(());
            }
            let len = bytes.len();
            filter.take(bytes, &mut self.writes).map_err(|why| why.to_string())?;
            reader.advance(len);
        }
    }

    /// Passes writes on that came behind the snapshot. True: all have gone out that were under way
    /// when writes were held back.
    fn pass_on(&mut self) -> bool {
        if !matches!(self.data, Data::Sent) {
            return false;
        }
        self.queue.append(&mut self.writes);
        let is_read = |end| self.log.as_ref().is_none_or(|(from, _)| from.offset() >= end);
        self.drains_to.take_if(|end| is_read(*end)).is_some()
    }
}

impl Node {
    /// Begins the migrations that commands have ordered.
    pub(crate) fn begin_exports(&mut self, ctx: &mut Ctx<'_>) {
        let ordered = std::mem::take(&mut self.host.noted().exports);
        for job in ordered {
            let link = self.fresh_link();
            let view = self.host.noted().routing.clone();
            let ip = view.and_then(|view| view.node(job.target)?.ip);
            let Some(host) = ip.and_then(crate::net::host_at) else {
                job.enter_with(Phase::Failed, "The target has no address", ctx.now.unix);
                continue;
            };
            ctx.out.push(Output::Connect { link, host });
            self.exports.push(Export {
                job,
                socket: Some(link),
                source: None,
                input: Vec::new(),
                queue: Vec::new(),
                data: Data::Unasked,
                log: None,
                writes: Vec::new(),
                hold: None,
                drains_to: None,
                is_over: false,
                begun: ctx.now.mono,
            });
        }
    }

    pub(crate) fn is_to_target(&self, link: LinkId) -> bool {
        self.exports.iter().any(|export| export.socket == Some(link))
    }

    /// Lets `act` have the migration behind a link.
    fn with_export(
        &mut self,
        link: LinkId,
        ctx: &mut Ctx<'_>,
        act: impl FnOnce(&mut Node, &mut Export, &mut Ctx<'_>),
    ) {
        let found = self.exports.iter().position(|export| export.socket == Some(link));
        let Some(index) = found else { return };
        let mut export = self.exports.remove(index);
        act(self, &mut export, ctx);
        self.go_on_with(export, ctx);
    }

    pub(crate) fn connected_to_target(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        self.with_export(link, ctx, |_, export, _| export.job.establish(&mut export.queue));
    }

    pub(crate) fn target_says(&mut self, link: LinkId, bytes: &[u8], ctx: &mut Ctx<'_>) {
        self.with_export(link, ctx, |node, export, ctx| {
            export.input.extend_from_slice(bytes);
            while let Ok(Some(word)) = TargetWord::take(&mut export.input) {
                export.job.acknowledge(ctx.now.unix);
                match (&export.source, word) {
                    (Some(_), word) => node.handle(export, SourceEvent::Heard(word), ctx),
                    (None, TargetWord::Ok) => {
                        let mut orders = Vec::new();
                        export.source = Some(SlotSource::new(ctx.now.mono, &mut orders));
                        export.data = Data::Wanted;
                        orders.into_iter().for_each(|order| drop(node.obey(export, order, ctx)));
                    }
                    (None, TargetWord::Refused(why)) => {
                        node.obey(export, SourceOrder::End(SourceEnd::Failed(why)), ctx);
                    }
                    (None, _) => {}
                }
            }
        });
    }

    pub(crate) fn lost_target(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        self.with_export(link, ctx, |node, export, ctx| {
            export.socket = None;
            let why = "Connection lost to target".to_owned();
            match export.source {
                Some(_) => node.handle(export, SourceEvent::Failed(why), ctx),
                None => drop(node.obey(export, SourceOrder::End(SourceEnd::Failed(why)), ctx)),
            }
        });
    }

    /// Takes all migrations a step on.
    pub(crate) fn tick_exports(&mut self, ctx: &mut Ctx<'_>) {
        for mut export in std::mem::take(&mut self.exports) {
            let is_cancelled = export.source.is_none() && export.job.is_cancelled();
            if is_cancelled {
                self.obey(&mut export, SourceOrder::End(SourceEnd::Cancelled), ctx);
            } else if export.source.is_some() {
                if export.send_piece() && export.job.phase() == Phase::Snapshotting {
                    self.handle(&mut export, SourceEvent::SnapshotSent, ctx);
                }
                self.handle(&mut export, SourceEvent::Tick, ctx);
            } else if ctx.now.mono.since(export.begun) > self.options.repl_timeout {
                let end = SourceEnd::Failed(tessera_engine::SILENT.to_owned());
                self.obey(&mut export, SourceOrder::End(end), ctx);
            }
            self.go_on_with(export, ctx);
        }
    }

    /// Sends what there is to be sent, and keeps the migration if it is not over.
    fn go_on_with(&mut self, mut export: Export, ctx: &mut Ctx<'_>) {
        if export.source.as_ref().is_some_and(SlotSource::is_sending) {
            if let Err(why) = export.read_log() {
                self.handle(&mut export, SourceEvent::Failed(why), ctx);
            } else if export.source.as_ref().is_some_and(SlotSource::is_drained) {
                export.writes.clear();
            } else if export.pass_on() {
                self.handle(&mut export, SourceEvent::Drained, ctx);
            }
        }
        let has_room = export.socket.is_some_and(|link| ctx.stalled(link) < SOCKET);
        if let Some(link) = export.socket.filter(|_| has_room && !export.queue.is_empty()) {
            ctx.out.push(Output::Send { link, bytes: std::mem::take(&mut export.queue) });
        }
        if !export.is_over {
            return self.exports.push(export);
        }
        if let Some(link) = export.socket {
            ctx.out.push(Output::Close { link });
        }
        drop(export);
        self.look_at_parked(ctx);
    }

    fn handle(&mut self, export: &mut Export, event: SourceEvent, ctx: &mut Ctx<'_>) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            let (mut orders, view) = (Vec::new(), self.source_view(export, ctx));
            let Some(source) = &mut export.source else { return };
            source.handle(event, &view, &mut orders);
            for order in orders {
                events.extend(self.obey(export, order, ctx));
            }
        }
    }

    fn source_view(&self, export: &Export, ctx: &Ctx<'_>) -> SourceView {
        let view = self.host.noted().routing.clone();
        let unread = export.log.as_ref().map_or(0, |(reader, _)| reader.lag());
        let target = export.job.target;
        let is_asking = export.source.as_ref().is_some_and(SlotSource::is_asking_voters);
        let majority = self.host.with_core(|core, now| core.majority_replied_at(now));
        SourceView {
            now: ctx.now.mono,
            holder: view.map_or(Holder::Here, |view| export.job.holder(&view)),
            is_committed: export.hold.as_ref().is_some_and(SlotHold::is_committed),
            release: self
                .host
                .with_core(|core, _| core.release_progress(&export.job.slots, target)),
            is_cancelled: export.job.is_cancelled(),
            lag: unread + (export.writes.len() + export.queue.len()) as u64,
            may_pause: true,
            replied: self.host.with_core(|core, _| core.replied_at(target)).flatten(),
            majority_replied: majority.flatten().filter(|_| is_asking),
            silence: self.options.repl_timeout,
            may_lack: may_lack(0),
            longest_hold: LONGEST_HOLD,
            node_timeout: ctx.node_timeout,
        }
    }

    fn obey(
        &mut self,
        export: &mut Export,
        order: SourceOrder,
        ctx: &mut Ctx<'_>,
    ) -> Option<SourceEvent> {
        match order {
            SourceOrder::Say(word) => export.say(word),
            SourceOrder::Enter(phase) => {
                if phase == Phase::Granted {
                    ctx.oracle.granted(export.job.name, ctx.me);
                }
                export.job.enter(phase, ctx.now.unix);
            }
            SourceOrder::Release => {
                let SlotMigration { slots, target, name, .. } = &*export.job;
                let release =
                    self.host.with_core(|core, now| core.release_slots(now, slots, *target, *name));
                return release.map(SourceEvent::Release);
            }
            SourceOrder::Grant => {
                let job = &export.job;
                self.host.with_core(|core, now| core.grant_slots(now, &job.slots, job.target));
            }
            SourceOrder::Hold => {
                let hold = SlotHold::new(&self.engine, export.job.name, &export.job.slots);
                export.hold = Some(hold);
            }
            SourceOrder::Ask => {
                self.host.with_core(|core, now| core.ask(now, export.job.target));
            }
            SourceOrder::AskVoters => {
                self.host.with_core(|core, now| core.ask_voters(now));
            }
            SourceOrder::Reclaim => {
                let slots = &export.job.slots;
                let reclaimed = self.host.with_core(|core, now| core.reclaim_slots(now, slots));
                if reclaimed.is_some_and(|reclaimed| reclaimed.is_ok()) {
                    ctx.oracle.reclaimed(ctx.me);
                    return Some(SourceEvent::Reclaimed);
                }
            }
            SourceOrder::End(end) => {
                let (phase, why) = end.phase();
                export.job.enter_with(phase, why, ctx.now.unix);
                (export.hold, export.log, export.is_over) = (None, None, true);
                if end == SourceEnd::Moved {
                    ctx.oracle.moved(&export.job, ctx.at);
                }
            }
        }
        None
    }

    /// The slots of which a snapshot is wanted next, for which migration, if one waits.
    pub(crate) fn wanted_slots(&self) -> Option<(NodeId, SlotSet)> {
        let waits = |export: &&Export| matches!(export.data, Data::Wanted);
        self.exports.iter().find(waits).map(|export| (export.job.name, export.job.slots.clone()))
    }

    /// The snapshot of a migration's slots begins, with a reader of the replication log.
    pub(crate) fn walk_begins(&mut self, name: NodeId, reader: Reader, ctx: &Ctx<'_>) {
        let export = self.exports.iter_mut().find(|export| export.job.name == name);
        let export = export.expect("it has asked for it just now");
        export.log = Some((reader, SlotFilter::new(export.job.slots.clone())));
        export.data = Data::Walked;
        export.job.enter(Phase::Snapshotting, ctx.now.unix);
    }

    /// The snapshot is whole: it goes out in pieces.
    pub(crate) fn walk_ends(&mut self, name: NodeId, payload: &[u8], ctx: &mut Ctx<'_>) {
        let engine = Arc::clone(&self.engine);
        let Some(export) = self.exports.iter_mut().find(|export| export.job.name == name) else {
            return;
        };
        let (mut commands, options) = (
            Vec::new(),
            LoadOptions::of(&engine.config(), tessera_engine::modules::loaders(), ctx.now.unix),
        );
        let mut write = |bytes: &[u8]| {
            commands.extend_from_slice(bytes);
            Ok(())
        };
        translate(payload, &mut write, &options, Purpose::Migration, &mut ())
            .expect("it was just written");
        let size = commands.len() / (1 + ctx.rng.below(PIECES) as usize);
        export.data = Data::Sending(commands.chunks(size.max(1)).map(<[u8]>::to_vec).collect());
    }
}
