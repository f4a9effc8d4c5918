//! The cluster core and its bus.

use super::ServerHost;
use std::sync::Arc;
use std::task::Poll;
use tessera_cluster::{AutopilotStatus, ClusterFigures, RoutingView};
use tessera_engine::{ClientInfo, ClusterHost, DelayedReply, Outcome};
use tessera_resp::Reply;
use tessera_slot::{NodeId, Offset, SlotSet};
use tessera_table::{Args, Fail};

impl ClusterHost for ServerHost {
    fn cluster(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
        may_wait: bool,
        reply: &mut Reply,
    ) -> Outcome {
        let server = self.server();
        let Some(cluster) = &server.cluster else {
            reply.error("ERR This instance has cluster support disabled");
            return Outcome::Next;
        };
        let argv: Vec<&[u8]> = args.from(1).collect();
        cluster.command(&server.engine, client, &argv, may_wait, reply)
    }

    fn begin_slot_edits(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.begin_slot_edits();
        }
    }

    fn end_slot_edits(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.end_slot_edits();
        }
    }

    fn hand_slot_over(&self, client: &Arc<ClientInfo>, args: Args<'_>) -> Poll<Result<(), Fail>> {
        let server = self.server();
        let Some(cluster) = &server.cluster else { return Poll::Ready(Ok(())) };
        let argv: Vec<&[u8]> = args.from(1).collect();
        let progress = cluster.hand_slot_over(&server.engine, client, &argv);
        progress.map_err(|error| Fail::text(error.to_string()))
    }

    fn replicas_for_setslot(
        &self,
        client: &Arc<ClientInfo>,
        args: Args<'_>,
    ) -> Result<Option<(usize, u64)>, Fail> {
        let server = self.server();
        let Some(cluster) = &server.cluster else { return Ok(None) };
        let argv: Vec<&[u8]> = args.from(1).collect();
        let checked = cluster.check_set_slot(&server.engine, client, &argv);
        let timeout = checked.map_err(|error| Fail::text(error.to_string()))?;
        let replicas = server.replicas.that_take_setslot();
        let is_durable = server.engine.mode().intersects(tessera_engine::Mode::IN_SYNC);
        Ok((replicas > 0 || is_durable).then_some((replicas, timeout)))
    }

    fn open_slots(&self) -> String {
        let server = self.server();
        server.cluster.as_ref().map_or_else(String::new, |cluster| cluster.open_slots())
    }

    fn stale_claimants(&self) -> String {
        let server = self.server();
        server.cluster.as_ref().map_or_else(String::new, |cluster| cluster.stale_claimants())
    }

    fn retained_field(&self) -> Option<String> {
        self.server().cluster.as_ref().map(|cluster| cluster.retained_field())
    }

    fn retained_slots(&self) -> SlotSet {
        self.server().cluster.as_ref().map_or(SlotSet::EMPTY, |cluster| cluster.retained_slots())
    }

    fn after_cluster(&self, client: &Arc<ClientInfo>, reply: DelayedReply) -> Option<DelayedReply> {
        let server = self.server();
        match &server.cluster {
            Some(cluster) => cluster.reply_when_idle(client, reply),
            None => Some(reply),
        }
    }

    fn reset_stats(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.reset_stats();
        }
    }

    fn routing(&self) -> Option<Arc<RoutingView>> {
        let server = self.server();
        server.cluster.as_ref()?.routing()
    }

    fn cluster_figures(&self) -> Option<ClusterFigures> {
        Some(self.server().cluster.as_ref()?.figures())
    }

    fn autopilot_status(&self) -> Option<AutopilotStatus> {
        Some(self.server().cluster.as_ref()?.autopilot_status())
    }

    fn broadcast(&self, channel: &[u8], message: &[u8], sharded: bool, depends: Option<Offset>) {
        let server = self.server();
        let depends = depends.map(|offset| (server.commits.gate.get().generation, offset));
        if let Some(cluster) = &server.cluster
            && cluster.published.add(channel, message, sharded, depends)
        {
            cluster.look();
        }
    }

    fn hold_broadcasts(&self) {
        if let Some(cluster) = &self.server().cluster {
            cluster.published.hold();
        }
    }

    fn release_broadcasts(&self) {
        if let Some(cluster) = &self.server().cluster
            && cluster.published.release()
        {
            cluster.look();
        }
    }

    fn close_links(&self, node: NodeId, to: bool, from: bool) {
        if let Some(cluster) = &self.server().cluster {
            cluster.close_links(node, to, from);
        }
    }
}
