//! Reads the current state of the nodes for planning.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::{info_field, without_login};
use tessera_slot::SlotSet;

use super::Moving;
use crate::migration;
use crate::ops::nodes::{LiveCluster, Node, read_place};
use crate::ops::{Context, Error, Obstacle, Place, check, create, released};
use crate::plan::Member;
use crate::view::SeenNode;

/// How long nodes may disagree after the last change.
const SETTLES: Duration = Duration::from_secs(5);

/// How often they are asked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The cluster, once its nodes agree about it.
pub(super) fn load(cx: &Context<'_>, entry: &Place) -> Result<LiveCluster, Error> {
    let mut cluster = LiveCluster::load(cx, entry)?;
    if let Some(obstacle) = released::settle(&mut cluster)? {
        return Err(obstacle.into());
    }
    let begun = Instant::now();
    while !check::agree(&mut cluster)? {
        if begun.elapsed() > SETTLES {
            return Err(Obstacle::Disagreement.into());
        }
        sleep(LOOK_EVERY);
    }
    cluster.look_again()?;
    Ok(cluster)
}

/// Connects to nodes that are to form a cluster. Gives the ids of those that the first does not
/// know yet.
pub(super) fn found(
    cx: &Context<'_>,
    words: &[String],
) -> Result<(LiveCluster, Vec<String>), Error> {
    let mut cluster = LiveCluster { nodes: Vec::new(), missing: Vec::new() };
    let mut known = Vec::new();
    for word in words {
        let (node, others) = connect(cx, word)?;
        cluster.nodes.push(node);
        known.push(others);
    }
    let is_named = |id: &str| cluster.find(id).is_some();
    let strange: Vec<usize> = (0..known.len())
        .filter(|&at| known[at].is_empty() || !known[at].iter().all(|other| is_named(&other.id)))
        .collect();
    for at in strange {
        create::expect_empty(&mut cluster.nodes[at])?;
    }
    let is_new = |node: &&Node| !known[0].iter().any(|other| other.id == node.id);
    let new = cluster.nodes[1..].iter().filter(is_new).map(|node| node.id.clone()).collect();
    Ok((cluster, new))
}

/// Connects to nodes that are to join a cluster, if they have not. Gives the ids of those that it
/// does not know yet.
pub(super) fn newcomers(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    words: &[String],
) -> Result<Vec<String>, Error> {
    let mut new = Vec::new();
    for word in words {
        let (mut node, others) = connect(cx, word)?;
        if cluster.find(&node.id).is_some() {
            continue;
        }
        // One that was about to join knows some of them.
        if !others.iter().any(|other| cluster.find(&other.id).is_some()) {
            create::expect_empty(&mut node)?;
        }
        new.push(node.id.clone());
        cluster.nodes.push(node);
    }
    Ok(new)
}

pub(crate) fn connect(cx: &Context<'_>, word: &str) -> Result<(Node, Vec<SeenNode>), Error> {
    let Some((host, port)) = read_place(word.as_bytes()) else {
        return Err(Error::InvalidAddress { address: without_login(word).to_owned() });
    };
    Node::connect(cx, &host, port)
}

/// The name of a node's machine. A node that has met no other may not know its IP.
fn host_of(node: &Node) -> String {
    if !node.voting.host.is_empty() {
        return node.voting.host.clone();
    }
    let addresses = tessera_client::resolve(&node.host, node.port, false).unwrap_or_default();
    addresses.first().map_or_else(|| node.host.clone(), |address| address.ip().to_string())
}

/// All nodes, those that do not reply last.
pub(crate) fn members(cluster: &mut LiveCluster, new: &[String]) -> Result<Vec<Member>, Error> {
    let zones = cluster.ask_nodes(|node| {
        let info = node.try_ask(&["INFO", "server"])?.text().unwrap_or_default();
        Ok(info_field(&info, "availability_zone").unwrap_or_default().to_owned())
    })?;
    let up = cluster.nodes.iter().zip(zones).map(|(node, zone)| {
        let member = Member {
            id: node.id.clone(),
            place: node.place(),
            host: host_of(node),
            zone,
            is_arbiter: node.is_arbiter(),
            slots: node.slots.clone(),
            is_new: new.contains(&node.id),
            ..Member::default()
        };
        (member, node.primary.clone())
    });
    let down = cluster.missing.iter().map(|node| {
        let member = Member {
            id: node.id.clone(),
            place: node.place.clone(),
            host: node.host.clone(),
            slots: node.slots.clone(),
            is_arbiter: cluster.is_arbiter(&node.id),
            is_down: true,
            ..Member::default()
        };
        (member, node.primary.clone())
    });
    let (mut members, primaries): (Vec<Member>, Vec<Option<String>>) = up.chain(down).unzip();
    let ids: Vec<String> = members.iter().map(|member| member.id.clone()).collect();
    for (member, primary) in members.iter_mut().zip(primaries) {
        member.replica_of = primary.and_then(|primary| ids.iter().position(|id| *id == primary));
    }
    Ok(members)
}

/// The members that are named by their addresses, or by how their ids begin. Those that have left
/// already are not among them.
pub(super) fn named(
    cx: &Context<'_>,
    cluster: &LiveCluster,
    members: &[Member],
    words: &[String],
) -> Result<Vec<usize>, Error> {
    let mut found = Vec::new();
    for word in words {
        let name = word.to_ascii_lowercase();
        let by = |is_it: &dyn Fn(&Member) -> bool| members.iter().position(is_it);
        let direct = by(&|one| one.place == name)
            .or_else(|| by(&|one| name.len() >= 4 && one.id.starts_with(&name)));
        let at = match direct {
            Some(at) => Some(at),
            // It may have another address, or have left.
            None => match connect(cx, word) {
                Ok((node, _)) => by(&|one| one.id == node.id),
                Err(_) => {
                    let unknown = || Obstacle::NoSuchNode { name: without_login(&name).to_owned() };
                    let missing = cluster.find_missing_by_name(&name).ok_or_else(unknown)?;
                    by(&|one| one.id == missing.id)
                }
            },
        };
        found.extend(at.filter(|at| !found.contains(at)));
    }
    Ok(found)
}

/// Slots on their way.
pub(super) fn unfinished(
    cluster: &mut LiveCluster,
    members: &[Member],
) -> Result<Vec<Moving>, Error> {
    let find = |id: &str| members.iter().position(|member| member.id == id);
    let mut all = Vec::new();
    for (at, exports) in cluster.ask_primaries(|node| Ok(migration::exports(node.link())?))? {
        for export in exports.unwrap_or_default() {
            if let Some(to) = find(&export.target).filter(|_| export.is_active()) {
                all.push(Moving { from: at, to, slots: export.slots, is_whole: true });
            }
        }
    }
    // A slot goes on to its new owner if both know of the move, and else stays.
    let nodes = &cluster.nodes;
    let mut open = BTreeMap::<(usize, usize), SlotSet>::new();
    for (at, node) in nodes.iter().enumerate() {
        for (slot, id) in &node.migrating {
            let to = find(id).filter(|&to| {
                nodes.get(to).is_some_and(|target| target.importing.contains_key(slot))
            });
            open.entry((at, to.unwrap_or(at))).or_default().insert(*slot);
        }
        for (slot, id) in &node.importing {
            let from = find(id).filter(|from| *from < nodes.len()).unwrap_or(at);
            if !nodes[from].migrating.contains_key(slot) {
                open.entry((from, from)).or_default().insert(*slot);
            }
        }
    }
    let open = open.into_iter();
    all.extend(open.map(|((from, to), slots)| Moving { from, to, slots, is_whole: false }));
    Ok(all)
}
