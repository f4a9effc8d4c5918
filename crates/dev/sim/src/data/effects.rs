//! The driver's part in the cluster core's effects, which the engine applies as in the server.

use super::Ctx;
use super::digest::Digest;
use super::node::Node;
use std::net::IpAddr;
use std::sync::Arc;
use tessera_cluster::{Effect, Event, Now, RoutingView};
use tessera_engine::SlotMigration;
use tessera_log::ReplId;
use tessera_slot::{Millis, NodeId, Offset, SlotSet, SlotState, SyncDuty};
use tessera_transfer::{Deletion, EffectHost, apply_effect, end_inherited_imports};

impl Node {
    /// Carries out what the cluster core wants of the data.
    pub(crate) fn effect(&mut self, effect: &Effect, ctx: &mut Ctx<'_>) {
        if let Effect::SetSlots(changes) = effect {
            let served = changes.iter().filter(|(_, state)| *state == SlotState::Served);
            served.for_each(|(range, _)| ctx.oracle.got_back(ctx.me, *range));
        }
        let (engine, before) = (Arc::clone(&self.engine), self.engine.log.offset());
        apply_effect(&engine, &mut Driver { node: self, ctx }, effect.clone());
        self.note_append(before, ctx);
        if *effect == Effect::DropAllKeys {
            self.replace_file(None, ctx);
        }
    }

    /// Deletes the keys of slots in one go. `import`: the failed import that ends with them.
    pub(super) fn drop_keys(
        &mut self,
        slots: &SlotSet,
        import: Option<Arc<SlotMigration>>,
        ctx: &mut Ctx<'_>,
    ) {
        assert!(!self.is_replica(), "a replica changes its data only as its primary says");
        let (engine, before) = (Arc::clone(&self.engine), self.engine.log.offset());
        let mut deletion = Deletion::new(&engine, 0);
        deletion.add(slots);
        deletion.imports.extend(import);
        deletion.finish();
        if let Some(view) = &self.said {
            end_inherited_imports(&engine, 0, view, slots);
        }
        self.digest.compute(&engine);
        ctx.oracle.dropped(ctx.me, slots);
        self.note_append(before, ctx);
    }
}

struct Driver<'a, 'c> {
    node: &'a mut Node,
    ctx: &'a mut Ctx<'c>,
}

impl EffectHost for Driver<'_, '_> {
    fn thread(&self) -> usize {
        0
    }

    fn now(&self) -> Now {
        self.ctx.now
    }

    fn random_id(&mut self) -> ReplId {
        self.ctx.random_id()
    }

    fn report(&mut self, event: Event) {
        self.node.host.with_core(|core, now| core.handle(now, event));
    }

    fn set_routing(&mut self, view: Arc<RoutingView>) {
        self.node.said = Some(Arc::clone(&view));
        self.node.show(view, self.ctx);
    }

    fn follow(&mut self, primary: NodeId, ip: Option<IpAddr>, _: u16, from_elsewhere: bool) {
        self.node.follow(ip.and_then(crate::net::host_at), primary, self.ctx);
        self.node.replica.is_of_other_shard = from_elsewhere;
    }

    fn promote(&mut self) {
        self.node.promote(self.ctx);
    }

    fn drop_keys(&mut self, slots: &SlotSet) {
        self.node.drop_keys(slots, None, self.ctx);
    }

    fn note_flushed(&mut self) {
        self.node.digest = Digest::default();
    }

    fn set_aside(&mut self, slots: &SlotSet) {
        let has_keys = slots.iter().any(|slot| self.node.engine.keyspace.peek_len(slot) > 0);
        self.ctx.oracle.counts.set_aside += u64::from(has_keys);
        self.report(Event::SetAside);
    }

    fn set_duty(&mut self, duty: SyncDuty) {
        self.node.commit.note_identity(self.node.engine.log.identity());
        self.node.change_commit(self.ctx, |commit, local| commit.set_duty(duty, local));
    }

    fn set_log_closed(&mut self, is_closed: bool) {
        self.node.host.noted().log_closed = is_closed;
    }

    fn begin_pause(&mut self, end: Offset, until: Millis) {
        self.node.resume_at = Some(until);
        self.node.pausing = Some(end);
        self.node.commit.note_pause(self.ctx.now.mono);
    }

    fn end_pause(&mut self) {
        self.node.resume_at = None;
    }

    fn wake_clients(&mut self) {
        self.node.look_at_parked(self.ctx);
        self.node.send_to_all(self.ctx);
    }

    /// The next tick sends the log.
    fn wake_senders(&mut self) {}
}
