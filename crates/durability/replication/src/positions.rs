//! The part of the log that is kept for the members of the shard that are away.
//!
//! A member that restarts can resume if the log still reaches back to where it stopped. Its offset
//! is not known exactly, but lies within the backlog when its absence is noticed. So the log is
//! kept from the start of the backlog, until a full resync would be cheaper. Replicas do the same
//! for each other and for their primary, since any of them may be promoted meanwhile.
//!
//! Not here: where those bytes are kept (`tessera_log::Spill`).

use std::collections::BTreeMap;
use std::fmt;
use tessera_log::Log;
use tessera_slot::{NodeId, Offset};

/// A member of the shard.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum MemberName {
    /// A node of the cluster.
    Node(NodeId),
    /// A replica outside a cluster, by the address and port that it announces.
    Address(String, u16),
}

impl fmt::Display for MemberName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            MemberName::Node(id) => write!(f, "node {id}"),
            MemberName::Address(ip, port) => write!(f, "replica {ip}:{port}"),
        }
    }
}

/// A node's view of its shard.
#[derive(Clone, Debug, Default)]
pub struct ShardView {
    /// Whether this node is the primary.
    pub is_primary: bool,
    /// The other members, with the offsets that they announce on the cluster bus; no offset if a
    /// member is unreachable or loading. `None` outside a cluster.
    pub members: Option<Vec<(NodeId, Option<Offset>)>>,
    /// The connected replicas, oldest connection first, each with its
    /// [`resumes_at`](crate::SessionStatus::resumes_at).
    pub replicas: Vec<(MemberName, Option<Offset>)>,
    /// The most bytes that are worth keeping for an absent member.
    pub most: u64,
}

/// The state of one member.
#[derive(Clone, Copy, Debug)]
enum Presence {
    /// It replicates from this node, and would resume here if it is behind.
    Connected(Option<Offset>),
    /// It replicates from another node, or is this node's primary, and has announced this offset.
    Announced(Offset),
    Away,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Position {
    /// The backlog covers it.
    Current,
    Kept(Offset),
    /// It will need a full resync.
    GivenUp,
}

/// The bounds of the log at one update.
struct Bounds {
    first: Offset,
    end: Offset,
    /// A member that announces this offset has caught up.
    recent: Offset,
    most: u64,
}

/// The positions of the other members in this node's log.
#[derive(Debug, Default)]
pub struct Positions {
    members: BTreeMap<MemberName, Position>,
    /// The end of the log at the last update. An announced offset may be that old.
    last_end: Offset,
}

impl Positions {
    /// Tells the log what to keep. It is meant to be called several times a second, and when a
    /// replica disconnects. `None`: nothing is kept, because the log does not spill or the data is
    /// being loaded.
    pub fn update(&mut self, log: &Log, shard: Option<&ShardView>) {
        let Some(shard) = shard.filter(|_| log.is_active()) else {
            self.members.clear();
            return log.retain(None);
        };
        // Other threads go on appending. They must not drop the start that a member may now get.
        log.retain(Some(Offset(0)));
        let end = log.offset();
        let last_end = std::mem::replace(&mut self.last_end, end);
        let recent = Offset(last_end.0.saturating_sub(log.backlog_limit() / 2));
        let bounds = Bounds { first: log.first_offset(), end, recent, most: shard.most };
        let mut members = BTreeMap::new();
        for (name, presence) in self.presences(shard) {
            let before = self.members.get(&name).copied().unwrap_or(Position::Current);
            let after = next(before, presence, &bounds);
            if after == Position::GivenUp && before != after {
                tracing::info!(
                    "The log is no longer kept for {name}, which has missed too much of it or for \
                     which there is no more room. It will need a full resync."
                );
            }
            members.insert(name, after);
        }
        self.members = members;
        let kept = self.members.values().filter_map(|position| match position {
            Position::Kept(offset) => Some(*offset),
            Position::Current | Position::GivenUp => None,
        });
        log.retain(kept.min());
    }

    fn presences(&self, shard: &ShardView) -> BTreeMap<MemberName, Presence> {
        let mut presences = BTreeMap::new();
        match &shard.members {
            Some(members) => {
                for &(id, announced) in members {
                    let presence = match announced {
                        Some(offset) if !shard.is_primary => Presence::Announced(offset),
                        _ => Presence::Away,
                    };
                    presences.insert(MemberName::Node(id), presence);
                }
            }
            // Without a cluster, a replica is a member until it is given up.
            None => {
                let known = self.members.iter().filter(|(_, at)| **at != Position::GivenUp);
                presences.extend(known.map(|(name, _)| (name.clone(), Presence::Away)));
            }
        }
        for (name, resumes_at) in &shard.replicas {
            presences.insert(name.clone(), Presence::Connected(*resumes_at));
        }
        presences
    }
}

fn next(before: Position, presence: Presence, bounds: &Bounds) -> Position {
    let kept = match (presence, before) {
        (Presence::Connected(None), _) => return Position::Current,
        // Its sender keeps the rest of the log anyway, so the limit does not apply.
        (Presence::Connected(Some(offset)), _) => return Position::Kept(offset.max(bounds.first)),
        (Presence::Announced(_), Position::Current) => return Position::Current,
        (Presence::Announced(offset), _) if offset >= bounds.recent => return Position::Current,
        (_, Position::GivenUp) => return Position::GivenUp,
        (Presence::Announced(offset), Position::Kept(kept)) => kept.max(offset),
        (Presence::Away, Position::Kept(kept)) => kept,
        (Presence::Away, Position::Current) => return Position::Kept(bounds.first),
    };
    let is_there = (bounds.first..=bounds.end).contains(&kept);
    if is_there && bounds.end.0 - kept.0 <= bounds.most {
        Position::Kept(kept)
    } else {
        Position::GivenUp
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicBool;
    use std::sync::atomic::Ordering::Relaxed;
    use tessera_log::ReplId;

    const KIB: u64 = 1 << 10;
    const BACKLOG: u64 = 64 * KIB;
    const MOST: u64 = 2048 * KIB;

    struct Node {
        log: Log,
        positions: Positions,
        shard: ShardView,
    }

    fn member() -> NodeId {
        "a".repeat(40).parse().expect("a name")
    }

    impl Node {
        fn new(is_primary: bool) -> Node {
            let id = ReplId::from_random([1; 20]);
            let log = Log::new(id, BACKLOG);
            log.activate(id);
            let members = Some(vec![(member(), Some(Offset(0)))]);
            let shard = ShardView { is_primary, members, replicas: Vec::new(), most: MOST };
            Node { log, positions: Positions::default(), shard }
        }

        /// Updates the positions before and between writes of so many KiB.
        fn write(&mut self, kib: u64) -> Offset {
            for _ in 0..kib {
                self.positions.update(&self.log, Some(&self.shard));
                self.log.append_raw(0, &[0; KIB as usize]);
            }
            self.log.offset()
        }

        fn serves(&self, offset: Offset) -> bool {
            self.log.open_reader(&self.log.identity().id, offset).is_ok()
        }
    }

    #[test]
    fn a_primary_keeps_the_log_for_an_absent_replica_until_a_full_resync_is_cheaper() {
        let mut node = Node::new(true);
        node.shard.replicas = vec![(MemberName::Node(member()), None)];
        let stopped_at = node.write(500);
        assert!(!node.serves(Offset(0)), "only the backlog is kept while it keeps up");

        node.shard.replicas.clear();
        node.write(1500);
        assert!(node.serves(stopped_at));
        let later = node.write(1000);
        assert!(!node.serves(stopped_at));
        node.write(500);
        assert!(!node.serves(later), "a member that was given up keeps nothing");
    }

    #[test]
    fn an_absence_is_noticed_while_another_thread_appends() {
        for _ in 0..200 {
            let Node { log, mut positions, mut shard } = Node::new(true);
            shard.most = u64::MAX;
            let is_done = AtomicBool::new(false);
            std::thread::scope(|scope| {
                scope.spawn(|| {
                    while !is_done.load(Relaxed) && log.bytes() < MOST {
                        log.append_raw(0, &[0; 16 * KIB as usize]);
                    }
                });
                while log.first_offset() == Offset(0) {
                    std::thread::yield_now();
                }
                positions.update(&log, Some(&shard));
                is_done.store(true, Relaxed);
            });
            positions.update(&log, Some(&shard));
            assert_ne!(positions.members[&MemberName::Node(member())], Position::GivenUp);
        }
    }

    #[test]
    fn a_replica_that_was_behind_resumes_where_it_has_acknowledged() {
        let mut node = Node::new(true);
        node.shard.members = None;
        let acknowledged = node.write(100);
        node.shard.replicas = vec![(MemberName::Address("::1".to_owned(), 1), Some(acknowledged))];
        node.write(500);
        node.shard.replicas.clear();
        node.write(500);
        assert!(node.serves(acknowledged));
    }

    #[test]
    fn a_replica_keeps_the_log_for_another_member_until_that_has_caught_up() {
        let mut node = Node::new(false);
        let stopped_at = node.write(500);
        assert!(!node.serves(Offset(0)), "an announced offset is old, but the member is there");

        node.shard.members = Some(vec![(member(), None)]);
        node.write(500);
        node.shard.members = Some(vec![(member(), Some(stopped_at))]);
        let caught_up_at = node.write(500);
        assert!(node.serves(stopped_at));

        node.shard.members = Some(vec![(member(), Some(caught_up_at))]);
        node.write(500);
        assert!(!node.serves(caught_up_at));
    }
}
