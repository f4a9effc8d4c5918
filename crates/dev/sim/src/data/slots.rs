//! Slots that leave a node as a whole: the driver of [`SlotExport`].
//!
//! The snapshot is taken by the same walk as those for replicas (`sync.rs`), and goes out in
//! pieces, while clients write on. Everything comes over one connection to the target's clients'
//! port, where the real engine takes it in.

use super::node::Node;
use super::{Ctx, Output};
use std::sync::Arc;
use tessera_cluster::{Cluster, LinkId, Now, RoutingView};
use tessera_dataset::{Destination, LoadOptions, translate};
use tessera_engine::{Phase, SILENT, SlotMigration};
use tessera_log::Reader;
use tessera_slot::{Millis, NodeId, Slot, SlotSet};
use tessera_transfer::{
    DISCONNECTED, ExportHost, ExportLimits, ExportNews, Outbox, SlotExport, SourceEnd, TargetWord,
};

/// Bytes that a socket takes while nothing of them arrives.
const SOCKET: usize = 4 << 10;
/// In how many pieces a snapshot goes out at most.
const PIECES: u64 = 20;
/// Tiny limits in bytes, so that writes stay in the log and the brake is applied.
const WINDOW: usize = 512;
const MAY_LACK: u64 = 1024;

/// How far the snapshot is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Snapshot {
    Wanted,
    Walked,
    /// The connection takes `piece` bytes with each tick, and may still take `credit`.
    Sending {
        piece: usize,
        credit: usize,
    },
    Sent,
}

enum Stage {
    /// The target has not agreed yet. The connection was ordered at this time.
    Asking(Millis),
    Running(Box<SlotExport>, Snapshot),
    Refused(SourceEnd),
}

/// A migration of slots from this node.
pub(crate) struct Export {
    job: Arc<SlotMigration>,
    /// The connection to the target, made or being made; `None`: it has ended.
    socket: Option<LinkId>,
    input: Vec<u8>,
    stage: Stage,
}

impl Export {
    /// Whether writes to this slot wait for the migration.
    pub(crate) fn holds(&self, slot: Slot) -> bool {
        matches!(&self.stage, Stage::Running(machine, _) if machine.holds(slot))
    }

    fn hear(&mut self, word: TargetWord, host: &mut Host<'_, '_>) {
        match (&mut self.stage, word) {
            (Stage::Running(machine, _), word) => machine.hear(word, host),
            (Stage::Asking(_), TargetWord::Ok) => {
                let engine = &host.node.engine;
                let machine = SlotExport::new(engine, &self.job, Outbox::default(), host);
                self.stage = Stage::Running(Box::new(machine), Snapshot::Wanted);
            }
            (Stage::Asking(_), TargetWord::Refused(why)) => self.fail(&why, host),
            _ => {}
        }
    }

    fn fail(&mut self, why: &str, host: &mut Host<'_, '_>) {
        match &mut self.stage {
            Stage::Running(machine, _) => machine.fail(why, host),
            Stage::Asking(_) => self.stage = Stage::Refused(SourceEnd::Failed(why.to_owned())),
            Stage::Refused(_) => {}
        }
    }

    fn tick(&mut self, host: &mut Host<'_, '_>) {
        match &mut self.stage {
            Stage::Asking(_) if self.job.is_cancelled() => {
                self.stage = Stage::Refused(SourceEnd::Cancelled);
            }
            Stage::Asking(since) if host.now().since(*since) > host.limits().silence => {
                self.fail(SILENT, host);
            }
            Stage::Running(machine, snapshot) => {
                if let Snapshot::Sending { piece, credit } = snapshot {
                    *credit = *piece;
                    if machine.has_room(&host.limits()) {
                        *snapshot = Snapshot::Sent;
                        machine.end_snapshot(host);
                    }
                }
                machine.tick(host);
            }
            _ => {}
        }
    }

    /// Sends what there is to be sent.
    fn send(&mut self, host: &mut Host<'_, '_>) {
        let Stage::Running(machine, snapshot) = &mut self.stage else { return };
        let mut unlimited = usize::MAX;
        let credit = match snapshot {
            Snapshot::Sending { credit, .. } => credit,
            _ => &mut unlimited,
        };
        let mut bytes = Vec::new();
        loop {
            machine.pump(host);
            let outbox = machine.outbox();
            let count = outbox.unsent().len().min(*credit);
            let Some(link) = self.socket.filter(|_| count > 0) else { break };
            if host.ctx.stalled(link) >= SOCKET {
                outbox.note_full(host.now());
                break;
            }
            bytes.extend_from_slice(&outbox.unsent()[..count]);
            outbox.note_taken(count, host.now());
            *credit -= count;
        }
        if let Some(link) = self.socket
            && !bytes.is_empty()
        {
            host.ctx.out.push(Output::Send { link, bytes });
        }
    }

    fn end(&self) -> Option<&SourceEnd> {
        match &self.stage {
            Stage::Asking(_) => None,
            Stage::Running(machine, _) => machine.end(),
            Stage::Refused(end) => Some(end),
        }
    }
}

/// A node, as the export with this name needs it.
struct Host<'a, 'c> {
    node: &'a Node,
    ctx: &'a mut Ctx<'c>,
    name: NodeId,
}

impl ExportHost for Host<'_, '_> {
    fn now(&self) -> Millis {
        self.ctx.now.mono
    }

    fn unix(&self) -> Millis {
        self.ctx.now.unix
    }

    fn routing(&self) -> Option<Arc<RoutingView>> {
        self.node.host.noted().routing.clone()
    }

    fn limits(&self) -> ExportLimits {
        let engine = &self.node.engine;
        ExportLimits {
            window: WINDOW,
            may_lack: MAY_LACK,
            silence: self.node.options.repl_timeout,
            node_timeout: self.ctx.node_timeout,
            ..ExportLimits::of(&engine.config(), engine.log.spill_limit())
        }
    }

    fn with_core<T>(&self, act: impl FnOnce(&mut Cluster, Now) -> T) -> Option<T> {
        self.node.host.with_core(act)
    }

    fn note(&mut self, news: ExportNews) {
        match news {
            ExportNews::Granted => self.ctx.oracle.granted(self.name, self.ctx.me),
            ExportNews::Reclaimed => self.ctx.oracle.reclaimed(self.ctx.me),
            ExportNews::Paused => {}
        }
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
            let stage = Stage::Asking(ctx.now.mono);
            self.exports.push(Export { job, socket: Some(link), input: Vec::new(), stage });
        }
    }

    pub(crate) fn is_to_target(&self, link: LinkId) -> bool {
        self.exports.iter().any(|export| export.socket == Some(link))
    }

    /// Drives the first migration that `is_it` chooses.
    fn with_export(
        &mut self,
        is_it: impl Fn(&Export) -> bool,
        ctx: &mut Ctx<'_>,
        act: impl FnOnce(&mut Export, &mut Host<'_, '_>),
    ) {
        if let Some(index) = self.exports.iter().position(is_it) {
            let export = self.exports.remove(index);
            self.drive_export(export, ctx, act);
        }
    }

    /// Lets `act` have a migration, sends what is due, and keeps the migration if it is not over.
    fn drive_export(
        &mut self,
        mut export: Export,
        ctx: &mut Ctx<'_>,
        act: impl FnOnce(&mut Export, &mut Host<'_, '_>),
    ) {
        let mut host = Host { node: self, ctx, name: export.job.name };
        act(&mut export, &mut host);
        export.send(&mut host);
        let Some(end) = export.end() else { return self.exports.push(export) };
        let (phase, why) = end.phase();
        export.job.enter_with(phase, why, ctx.now.unix);
        if *end == SourceEnd::Moved {
            ctx.oracle.moved(&export.job, ctx.at);
        }
        if let Some(link) = export.socket {
            ctx.out.push(Output::Close { link });
        }
        drop(export);
        self.look_at_parked(ctx);
    }

    pub(crate) fn connected_to_target(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        if let Some(export) = self.exports.iter().find(|export| export.socket == Some(link)) {
            let mut bytes = Vec::new();
            export.job.establish(&mut bytes);
            ctx.out.push(Output::Send { link, bytes });
        }
    }

    pub(crate) fn target_says(&mut self, link: LinkId, bytes: &[u8], ctx: &mut Ctx<'_>) {
        let is_it = |export: &Export| export.socket == Some(link);
        self.with_export(is_it, ctx, |export, host| {
            export.input.extend_from_slice(bytes);
            while let Ok(Some(word)) = TargetWord::take(&mut export.input) {
                export.hear(word, host);
            }
        });
    }

    pub(crate) fn lost_target(&mut self, link: LinkId, ctx: &mut Ctx<'_>) {
        let is_it = |export: &Export| export.socket == Some(link);
        self.with_export(is_it, ctx, |export, host| {
            export.socket = None;
            export.fail(DISCONNECTED, host);
        });
    }

    /// Takes all migrations a step on.
    pub(crate) fn tick_exports(&mut self, ctx: &mut Ctx<'_>) {
        for export in std::mem::take(&mut self.exports) {
            self.drive_export(export, ctx, Export::tick);
        }
    }

    /// The slots of which a snapshot is wanted next, for which migration, if one waits.
    pub(crate) fn wanted_slots(&self) -> Option<(NodeId, SlotSet)> {
        let waits = |export: &&Export| matches!(export.stage, Stage::Running(_, Snapshot::Wanted));
        self.exports.iter().find(waits).map(|export| (export.job.name, export.job.slots.clone()))
    }

    /// The snapshot of a migration's slots begins, with a reader of the replication log. The caller
    /// has the exclusive global lock.
    pub(crate) fn walk_begins(&mut self, name: NodeId, reader: Reader, ctx: &mut Ctx<'_>) {
        let mut exports = std::mem::take(&mut self.exports);
        let export = exports.iter_mut().find(|export| export.job.name == name);
        let Some(Stage::Running(machine, snapshot)) = export.map(|export| &mut export.stage) else {
            unreachable!("it has asked for the snapshot just now");
        };
        machine.begin_snapshot(reader, &Host { node: self, ctx, name });
        *snapshot = Snapshot::Walked;
        self.exports = exports;
    }

    /// The snapshot is whole: it goes out in pieces.
    pub(crate) fn walk_ends(&mut self, name: NodeId, payload: &[u8], ctx: &mut Ctx<'_>) {
        let loaders = tessera_types::modules::loaders();
        let options = LoadOptions::of(&self.engine.config(), loaders, ctx.now.unix);
        let is_it = |export: &Export| export.job.name == name;
        self.with_export(is_it, ctx, |export, host| {
            let Stage::Running(machine, snapshot) = &mut export.stage else { return };
            let mut write = |commands: &[u8]| {
                machine.push_snapshot(commands, host);
                Ok(())
            };
            let keys = translate(payload, &mut write, &options, Destination::Migration, &mut ())
                .expect("it was just written");
            export.job.set_keys(keys, keys);
            let pieces = 1 + host.ctx.rng.below(PIECES) as usize;
            // A piece is larger than the messages that a tick adds.
            let piece = (machine.outbox().unsent().len() / pieces).max(64);
            *snapshot = Snapshot::Sending { piece, credit: 0 };
        });
    }
}
