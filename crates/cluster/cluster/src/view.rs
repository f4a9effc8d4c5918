//! The routing of commands: an immutable snapshot that the I/O threads read without the core.

use crate::{ClientAddress, ClientWay};
use std::collections::BTreeMap;
use std::net::IpAddr;
use tessera_slot::{Epoch, NodeId, SLOT_COUNT, Slot, SlotRange, SlotSet, SlotState};

/// Whether the cluster, as this node sees it, serves commands (`cluster_state`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClusterState {
    /// `ok`.
    Ok,
    /// `fail`, and why.
    Fail(FailReason),
}

/// Why the cluster state is `fail`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FailReason {
    /// The node has just started, or has just rejoined the majority, and waits for news.
    Settling,
    /// A slot has no owner or a failed one, under `cluster-require-full-coverage`.
    Coverage,
    /// Fewer than a majority of the primaries are reachable.
    Minority,
}

/// A node's role, as far as clients care.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ViewRole {
    /// A primary.
    Primary,
    /// A replica, of this node where it is known.
    Replica(Option<NodeId>),
}

/// A node as clients see it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeView {
    /// Its name.
    pub id: NodeId,
    /// Its address; `None` if this node does not know (its own before the first MEET).
    pub ip: Option<IpAddr>,
    /// Its plain TCP port; 0 if it has none.
    pub port: u16,
    /// Its TLS port; 0 if it has none.
    pub tls_port: u16,
    /// Its announced hostname, empty if none.
    pub hostname: String,
    /// The host in redirections, before the port, by `cluster-preferred-endpoint-type`: for clients
    /// over IPv4, and over IPv6.
    pub endpoints: [String; 2],
    /// The addresses that it announces only to clients.
    pub for_clients: ClientAddress,
    /// Its role.
    pub role: ViewRole,
    /// Whether a majority says that it has failed.
    pub failed: bool,
    /// Whether it is known to be Redis, Valkey or Tessera 0.1.0.
    pub is_stock: bool,
    /// Whether it says that its disk is too slow to commit writes.
    pub has_slow_disk: bool,
    /// Whether the primary that it has replaced still waits for its word on pending replies.
    pub is_inheriting: bool,
    /// Whether it refuses slots and replicas.
    pub is_arbiter: bool,
    /// The config epoch by which it owns its slots; 0 if it has none.
    pub config_epoch: Epoch,
}

impl NodeView {
    /// Host and port for a client that is connected this way.
    pub fn endpoint_for(&self, way: ClientWay) -> String {
        let port = self.for_clients.port(way.tls).unwrap_or_else(|| self.client_port(way.tls));
        format!("{}:{port}", self.endpoints[usize::from(way.ipv6)])
    }

    /// Its port for connections over TLS or not, as its peers know it.
    pub fn client_port(&self, tls: bool) -> u16 {
        match (tls, self.port, self.tls_port) {
            (true, port, 0) => port,
            (true, _, tls_port) => tls_port,
            (false, 0, tls_port) => tls_port,
            (false, port, _) => port,
        }
    }
}

/// The owner of each slot, and whether commands are served at all.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RoutingView {
    /// `cluster_state`.
    pub state: ClusterState,
    /// `cluster-allow-reads-when-down`.
    pub allow_reads_when_down: bool,
    /// Every node whose handshake is complete, in the order of their names.
    pub nodes: Vec<NodeView>,
    /// The index of this node in `nodes`.
    pub me: usize,
    /// Slots that move to or from this node, and whose new owner still waits for a majority.
    pub provisional: SlotSet,
    /// Slots whose handover from or to this shard has begun, and is not decided yet.
    pub undecided: SlotSet,
    /// The undecided slots that were released more than a node timeout ago.
    pub overdue: SlotSet,
    owners: Box<[u16]>,
    /// For each of the `nodes`: whether it owns a slot.
    has_slots: Box<[bool]>,
    /// The slots that this shard sends elsewhere or gets key by key.
    open: BTreeMap<Slot, SlotState>,
}

/// The owner index of a slot without an owner.
const NOBODY: u16 = u16::MAX;

impl RoutingView {
    pub(crate) fn new(
        state: ClusterState,
        allow_reads_when_down: bool,
        nodes: Vec<NodeView>,
        me: usize,
    ) -> RoutingView {
        let owners = vec![NOBODY; SLOT_COUNT].into_boxed_slice();
        RoutingView {
            state,
            allow_reads_when_down,
            has_slots: vec![false; nodes.len()].into(),
            nodes,
            me,
            provisional: SlotSet::EMPTY,
            undecided: SlotSet::EMPTY,
            overdue: SlotSet::EMPTY,
            owners,
            open: BTreeMap::new(),
        }
    }

    pub(crate) fn set_open(&mut self, slot: Slot, state: SlotState) {
        self.open.insert(slot, state);
    }

    pub(crate) fn set_owner(&mut self, range: SlotRange, node: usize) {
        let owner = u16::try_from(node).unwrap_or(NOBODY);
        self.owners[range.start.index()..=range.end.index()].fill(owner);
        if let Some(has_slots) = self.has_slots.get_mut(node) {
            *has_slots = true;
        }
    }

    /// Whether a node owns a slot. Spares and arbiters are primaries without any.
    pub fn has_slots(&self, id: NodeId) -> bool {
        self.nodes.binary_search_by_key(&id, |node| node.id).is_ok_and(|at| self.has_slots[at])
    }

    /// The node that owns a slot.
    pub fn owner(&self, slot: Slot) -> Option<&NodeView> {
        self.nodes.get(usize::from(self.owners[slot.index()]))
    }

    /// The longest ranges of slots that have one owner, in ascending order.
    pub fn ranges(&self) -> impl Iterator<Item = (SlotRange, &NodeView)> {
        let mut next = 0;
        self.owners.chunk_by(|one, other| one == other).filter_map(move |run| {
            let start = Slot::from_low_bits(next);
            next += run.len() as u16;
            Some((SlotRange { start, end: Slot::from_low_bits(next - 1) }, self.owner(start)?))
        })
    }

    /// A node by its name.
    pub fn node(&self, id: NodeId) -> Option<&NodeView> {
        let index = self.nodes.binary_search_by_key(&id, |node| node.id).ok()?;
        self.nodes.get(index)
    }

    /// This node.
    pub fn myself(&self) -> &NodeView {
        &self.nodes[self.me]
    }

    /// The primary that this node replicates; `None` on a primary.
    pub fn my_primary(&self) -> Option<NodeId> {
        match self.myself().role {
            ViewRole::Primary => None,
            ViewRole::Replica(primary) => primary,
        }
    }

    /// Whether this node owns the slot.
    pub fn is_mine(&self, slot: Slot) -> bool {
        usize::from(self.owners[slot.index()]) == self.me
    }

    /// Whether this node owns the slot, and no handover of it is under way.
    pub fn is_surely_mine(&self, slot: Slot) -> bool {
        self.is_mine(slot) && !self.undecided.contains(slot)
    }

    /// Whether this node is a replica of the slot's owner, and so may answer READONLY clients.
    pub fn is_replicated_here(&self, slot: Slot) -> bool {
        match (self.my_primary(), self.owner(slot)) {
            (Some(primary), Some(owner)) => primary == owner.id,
            _ => false,
        }
    }

    /// The state of a slot for a READONLY client of this replica. It mirrors the primary's state.
    pub fn replicated_state(&self, slot: Slot) -> SlotState {
        let remote = || SlotState::Remote { owner: self.owner(slot).map(|node| node.id) };
        if self.undecided.contains(slot) || self.myself().role == ViewRole::Primary {
            return remote();
        }
        match (self.is_replicated_here(slot), self.open.get(&slot)) {
            (true, Some(&state @ SlotState::Migrating { .. }))
            | (false, Some(&state @ SlotState::Importing { .. })) => state,
            // The primary's claim may overtake the keys of an import, which come with its log.
            (true, Some(SlotState::Importing { .. })) | (false, _) => remote(),
            (true, _) => SlotState::Served,
        }
    }

    /// Whether the slot is this shard's: this node owns it, or is a replica of its owner.
    pub fn is_of_my_shard(&self, slot: Slot) -> bool {
        self.is_mine(slot) || self.is_replicated_here(slot)
    }

    /// The node to which this shard moves one of its slots key by key.
    pub fn migrating_to(&self, slot: Slot) -> Option<NodeId> {
        match self.open.get(&slot) {
            Some(SlotState::Migrating { to }) if self.is_of_my_shard(slot) => Some(*to),
            _ => None,
        }
    }

    /// Whether this shard gets another's slot key by key.
    pub fn is_importing(&self, slot: Slot) -> bool {
        matches!(self.open.get(&slot), Some(SlotState::Importing { .. }))
            && !self.is_of_my_shard(slot)
    }

    /// The slots whose keys another shard may create or change since the view `before`, so that
    /// this node no longer sees all changes of what its clients have read.
    pub fn lost_since(&self, before: &RoutingView) -> SlotSet {
        let has_keys = |view: &Self, slot| view.is_of_my_shard(slot) || view.is_importing(slot);
        let has_opened =
            |slot| self.migrating_to(slot).is_some() && before.migrating_to(slot).is_none();
        let is_lost = |&slot: &Slot| !has_keys(self, slot) || has_opened(slot);
        Slot::all().filter(|slot| has_keys(before, *slot)).filter(is_lost).collect()
    }

    /// The error for a command on this slot when the slot has no owner or the cluster is down;
    /// `None` if the command may go on to ownership checks. `write` is false for commands that only
    /// read.
    pub fn refusal(&self, slot: Slot, write: bool) -> Option<&'static str> {
        if self.owner(slot).is_none() {
            return Some("CLUSTERDOWN Hash slot not served");
        }
        match self.state {
            ClusterState::Ok => None,
            ClusterState::Fail(_) if !self.allow_reads_when_down => {
                Some("CLUSTERDOWN The cluster is down")
            }
            ClusterState::Fail(_) if write => {
                Some("CLUSTERDOWN The cluster is down and only accepts read commands")
            }
            ClusterState::Fail(_) => None,
        }
    }

    /// The same for a command on a shard channel: `cluster-allow-pubsubshard-when-down` says
    /// whether it is served while the cluster is down.
    pub fn refusal_of_channel(&self, slot: Slot, when_down: bool) -> Option<&'static str> {
        if self.owner(slot).is_none() {
            return Some("CLUSTERDOWN Hash slot not served");
        }
        let is_refused = self.state != ClusterState::Ok && !when_down;
        is_refused.then_some("CLUSTERDOWN The cluster is down")
    }

    /// `MOVED slot endpoint:port` toward the owner; `None` if the slot has none.
    pub fn moved(&self, slot: Slot, way: ClientWay) -> Option<String> {
        let owner = self.owner(slot)?;
        Some(format!("MOVED {slot} {}", owner.endpoint_for(way)))
    }

    /// `ASK slot endpoint:port` toward the node that the slot migrates to; `None` if it is
    /// unknown.
    pub fn ask(&self, slot: Slot, to: NodeId, way: ClientWay) -> Option<String> {
        let target = self.node(to)?;
        Some(format!("ASK {slot} {}", target.endpoint_for(way)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(state: ClusterState, allow_reads: bool) -> RoutingView {
        let node = |byte: u8, role| NodeView {
            id: NodeId([byte; 20]),
            ip: Some([127, 0, 0, byte].into()),
            port: 7000 + u16::from(byte),
            tls_port: 0,
            hostname: String::new(),
            endpoints: [format!("127.0.0.{byte}"), format!("::{byte}")],
            for_clients: ClientAddress { tls_port: 7777, ..ClientAddress::default() },
            role,
            failed: false,
            is_stock: false,
            has_slow_disk: false,
            is_inheriting: false,
            is_arbiter: false,
            config_epoch: Epoch(0),
        };
        let replica = ViewRole::Replica(Some(NodeId([1; 20])));
        let nodes = vec![node(1, ViewRole::Primary), node(2, replica)];
        let mut view = RoutingView::new(state, allow_reads, nodes, 1);
        view.set_owner(SlotRange { start: Slot::MIN, end: Slot::MIN }, 0);
        view
    }

    #[test]
    fn redirections_name_the_owner() {
        let view = view(ClusterState::Ok, false);
        let way = ClientWay::default();
        assert_eq!(view.moved(Slot::MIN, way).unwrap(), "MOVED 0 127.0.0.1:7001");
        assert_eq!(view.ask(Slot::MIN, NodeId([2; 20]), way).unwrap(), "ASK 0 127.0.0.2:7002");
        assert_eq!(view.moved(Slot::MAX, way), None);
        let way = ClientWay { tls: true, ipv6: true };
        assert_eq!(view.moved(Slot::MIN, way).unwrap(), "MOVED 0 ::1:7777");
        assert!(view.is_replicated_here(Slot::MIN) && !view.is_mine(Slot::MIN));
    }

    #[test]
    fn a_replica_redirects_reads_until_it_has_the_whole_import() {
        let mut view = view(ClusterState::Ok, false);
        assert_eq!(view.replicated_state(Slot::MIN), SlotState::Served);
        view.set_open(Slot::MIN, SlotState::Importing { from: NodeId([3; 20]) });
        let owner = view.my_primary();
        assert_eq!(view.replicated_state(Slot::MIN), SlotState::Remote { owner });
    }

    #[test]
    fn refusals_by_state_and_kind_of_command() {
        let down = ClusterState::Fail(FailReason::Minority);
        let text = |view: &RoutingView, slot, write| view.refusal(slot, write);
        assert_eq!(text(&view(ClusterState::Ok, false), Slot::MIN, true), None);
        assert_eq!(
            text(&view(ClusterState::Ok, false), Slot::MAX, false),
            Some("CLUSTERDOWN Hash slot not served")
        );
        assert_eq!(
            text(&view(down, false), Slot::MIN, false),
            Some("CLUSTERDOWN The cluster is down")
        );
        assert_eq!(text(&view(down, true), Slot::MIN, false), None);
        let of_channel = |slot, when_down| view(down, false).refusal_of_channel(slot, when_down);
        assert_eq!(of_channel(Slot::MIN, true), None);
        assert_eq!(of_channel(Slot::MIN, false), Some("CLUSTERDOWN The cluster is down"));
        assert_eq!(of_channel(Slot::MAX, true), Some("CLUSTERDOWN Hash slot not served"));
        assert_eq!(
            text(&view(down, true), Slot::MIN, true),
            Some("CLUSTERDOWN The cluster is down and only accepts read commands")
        );
    }
}
