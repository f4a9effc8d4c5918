//! The steps that form a cluster, for the builder and for tests that act between them.

use crate::{Reply, Server, field_of, patiently};

const SLOTS: usize = 16_384;

/// The first and last slot of each of so many equal shares. The last share gets the remainder.
pub(super) fn equal_shares(count: usize) -> Vec<(u16, u16)> {
    let start = |at: usize| if at == count { SLOTS } else { at * (SLOTS / count) } as u16;
    (0..count).map(|at| (start(at), start(at + 1) - 1)).collect()
}

/// Makes a cluster of these primaries, which get equal shares of the slots, in their order.
#[track_caller]
pub fn join(primaries: &[&Server]) {
    join_with(primaries, &equal_shares(primaries.len()));
}

/// As [`join`], with the first and last slot of each primary.
#[track_caller]
pub(super) fn join_with(primaries: &[&Server], ranges: &[(u16, u16)]) {
    for (at, (server, (first, last))) in primaries.iter().zip(ranges).enumerate() {
        server.say(&format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1));
        assert_eq!(server.say(&format!("CLUSTER ADDSLOTSRANGE {first} {last}")).text(), "OK");
        if at > 0 {
            introduce(primaries[0], server);
        }
    }
    await_well(primaries);
}

/// Has the first member meet each new node, and waits until all know each other.
#[track_caller]
pub fn meet(members: &[&Server], new: &[&Server]) {
    for node in new {
        introduce(members[0], node);
    }
    await_well(&[members, new].concat());
}

#[track_caller]
fn introduce(member: &Server, new: &Server) {
    assert_eq!(member.say(&format!("CLUSTER MEET 127.0.0.1 {}", new.port)).text(), "OK");
}

/// Makes a member a replica of another, and waits until it has the data.
#[track_caller]
pub fn replicate(replica: &Server, primary: &Server) {
    begin_replication(replica, primary);
    replica.await_info("master_link_status", "up");
}

#[track_caller]
pub(super) fn begin_replication(replica: &Server, primary: &Server) {
    assert_eq!(replica.say(&format!("CLUSTER REPLICATE {}", primary.id())).text(), "OK");
}

/// Waits until a replica has the data, and its primary has heard of its role on the bus.
#[track_caller]
pub(super) fn await_replica(replica: &Server, primary: &Server) {
    replica.await_info("master_link_status", "up");
    let (id, question) = (replica.id(), format!("CLUSTER REPLICAS {}", primary.id()));
    patiently("the primary knows its replica", || {
        let reply = primary.say(&question);
        let is_known = reply.array().iter().map(Reply::text).any(|line| line.starts_with(&id));
        if is_known { Ok(()) } else { Err(format!("{reply:?}")) }
    });
}

/// Waits until all of these nodes know each other, and an owner of each slot.
#[track_caller]
pub fn await_well(nodes: &[&Server]) {
    for node in nodes {
        patiently("all know who serves what", || {
            let info = node.say("CLUSTER INFO").text();
            let is_so = field_of(&info, "cluster_state") == "ok"
                && field_of(&info, "cluster_known_nodes") == nodes.len().to_string()
                && !node.say("CLUSTER NODES").text().contains("handshake");
            if is_so { Ok(()) } else { Err(format!("{}: {info}", node.port)) }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_shares_cover_all_slots() {
        assert_eq!(equal_shares(1), [(0, 16_383)]);
        assert_eq!(equal_shares(3), [(0, 5460), (5461, 10_921), (10_922, 16_383)]);
    }
}
