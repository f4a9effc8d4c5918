//! `add-node` and `del-node`: nodes join a cluster, and leave it.

use std::time::{Duration, Instant};

use tessera_client::{Reply, restore_functions};

use super::check::check;
use super::create::{await_join, expect_empty, introduce};
use super::downgrade::{Downgrades, warn_of_older};
use super::nodes::{LiveCluster, Node};
use super::replicas::warn_of_unlinked;
use super::{Context, Error, Obstacle, Place, released, text, voters};

/// How long a node that is to forget another may go on loading. One with damaged files never ends.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// How a node replies that has forgotten another already.
const UNKNOWN: &[u8] = b"ERR Unknown node";

/// Adds a new node, as a primary without slots or as a replica.
pub fn add(cx: &Context<'_>, entry: &Place, (host, port): Place) -> Result<(), Error> {
    let (known_host, known_port) = entry;
    cx.step(&format!("Adding node {host}:{port} to cluster {known_host}:{known_port}"));
    let mut cluster = LiveCluster::load(cx, entry)?;
    if !check(cx, &mut cluster, false, false)?.is_well {
        return Err(Error::Unhealthy);
    }
    let primary = match cx.options.as_replica {
        true => Some(find_primary(cx, &cluster)?),
        false => None,
    };
    let (mut node, _) = Node::connect(cx, &host, port)?;
    expect_empty(&mut node)?;
    if primary.is_some() && node.is_arbiter() {
        return Err(Obstacle::ArbiterAsReplica { host, port }.into());
    }
    if primary.is_none() && !node.is_arbiter() {
        // A replica gets them from its primary.
        let source = function_source(&cluster);
        copy_functions(cx, &mut cluster.nodes[source], &mut node)?;
    }
    warn_of_older(cx, &mut cluster, &mut node)?;
    cx.step(&format!("Send CLUSTER MEET to node {host}:{port} to make it join the cluster."));
    let new = cluster.nodes.len();
    cluster.nodes.push(node);
    introduce(cx, &mut cluster, new)?;
    if let Some(primary) = primary {
        await_join(cx, &mut cluster)?;
        let (id, place) = (cluster.nodes[primary].id.clone(), cluster.nodes[primary].place());
        cx.step(&format!("Configure node as replica of {place}."));
        Downgrades::find(&mut cluster, [(primary, new)])?.warn(cx);
        cluster.nodes[new].replicate(&id)?;
        warn_of_unlinked(cx, &mut cluster, vec![new]);
    }
    cx.ok("New node added correctly.");
    Ok(())
}

/// The primary that the new node is to follow.
fn find_primary(cx: &Context<'_>, cluster: &LiveCluster) -> Result<usize, Error> {
    let word = cx.primary();
    if let Some(id) = &cx.options.primary_id {
        return match cluster.find(id).filter(|&at| !cluster.nodes[at].is_arbiter()) {
            Some(at) => Ok(at),
            None => Err(Obstacle::NoSuchPrimary { word, id: id.clone() }.into()),
        };
    }
    let Some(at) = cluster.neediest_primary() else {
        return Err(Obstacle::NoPrimary { word }.into());
    };
    let place = cluster.nodes[at].place();
    cx.detail(format!("Automatically selected {word} {place}\n"));
    Ok(at)
}

/// The place of a member that has the cluster's functions.
pub(super) fn function_source(cluster: &LiveCluster) -> usize {
    cluster.nodes.iter().position(|node| !node.is_arbiter()).unwrap_or(0)
}

/// Functions are not part of any slot: each primary has all of them.
pub(super) fn copy_functions(
    cx: &Context<'_>,
    from: &mut Node,
    to: &mut Node,
) -> Result<(), Error> {
    cx.step("Getting functions from cluster");
    let functions = match from.try_ask(&["FUNCTION", "DUMP"])? {
        Reply::Bulk(functions) => functions,
        other => {
            let why = if let Reply::Error(why) = other { text(&why) } else { String::new() };
            cx.step(&format!("There are none: the server knows no functions ({why})"));
            return Ok(());
        }
    };
    let place = to.place();
    cx.step(&format!("Send FUNCTION LIST to {place} to verify there is no functions in it"));
    if to.ask(&["FUNCTION", "LIST"])?.array().is_some_and(|list| !list.is_empty()) {
        if to.ask(&["FUNCTION", "DUMP"])?.bytes() == Some(&functions) {
            // They came before it was interrupted.
            return Ok(());
        }
        return Err(Obstacle::HasFunctions.into());
    }
    cx.step(&format!("Send FUNCTION RESTORE to {place}"));
    if from.ask(&["FUNCTION", "LIST"])?.array().is_some_and(<[Reply]>::is_empty) {
        // The node may refuse even this write until it has replicas.
        return Ok(());
    }
    match restore_functions(&functions, |words| to.try_ask(words))? {
        Reply::Error(why) => Err(to.refusal(&why)),
        _ => Ok(()),
    }
}

/// Takes a node out of its cluster, whose others forget it.
pub fn remove(cx: &Context<'_>, entry: &Place, id: String) -> Result<(), Error> {
    let (host, port) = entry;
    cx.step(&format!("Removing node {id} from cluster {host}:{port}"));
    let mut cluster = LiveCluster::load(cx, entry)?;
    if let Some(obstacle) = released::removal_error(&mut cluster, &id)? {
        return Err(obstacle.into());
    }
    voters::prepare_removal(cx, &mut cluster, &id)?;
    let mut reached = cluster.find(&id).map(|at| cluster.nodes.remove(at));
    if let Some(node) = reached.as_mut().filter(|node| node.is_primary()) {
        let imported = node.importing.keys().copied().collect();
        if !node.key_counts(&imported)?.is_empty() {
            let place = node.place();
            return Err(Obstacle::HasImportedKeys { place }.into());
        }
    }
    let (place, has_slots) = match (&reached, cluster.find_missing(&id)) {
        (Some(node), _) => (node.place(), !node.slots.is_empty()),
        (None, Some(node)) => (node.place.clone(), !node.slots.is_empty()),
        (None, None) => return Err(Obstacle::NoSuchId { id }.into()),
    };
    match (has_slots, reached.is_some()) {
        (false, _) => forget(cx, &mut cluster, &id.to_ascii_lowercase())?,
        (true, true) => {
            return Err(Obstacle::HasSlots { place }.into());
        }
        (true, false) => {
            return Err(Obstacle::DownWithSlots { place }.into());
        }
    }
    let Some(mut gone) = reached else {
        cx.warn(&format!("{place} does not answer. Remove its nodes.conf before it starts again."));
        return Ok(());
    };
    reset(cx, &mut gone)
}

/// Has all nodes forget one, which is not among them any more. Its replicas get another primary.
pub(super) fn forget(cx: &Context<'_>, cluster: &mut LiveCluster, id: &str) -> Result<(), Error> {
    cx.step("Sending CLUSTER FORGET messages to the cluster...");
    for at in 0..cluster.nodes.len() {
        if cluster.nodes[at].primary.as_deref() == Some(id)
            && let Some(primary) = cluster.neediest_primary()
        {
            let [own, other] = [at, primary].map(|at| cluster.nodes[at].place());
            cx.step(&format!("{own} as replica of {other}"));
            let id = cluster.nodes[primary].id.clone();
            cluster.nodes[at].replicate(&id)?;
        }
        let words = ["CLUSTER", "FORGET", id];
        let reply = ask_once_loaded(cx, &mut cluster.nodes[at], &words, LOAD_TIMEOUT)?;
        if let Reply::Error(why) = reply
            && !why.starts_with(UNKNOWN)
        {
            return Err(cluster.nodes[at].refusal(&why));
        }
    }
    Ok(())
}

/// Makes a node that has left forget the others.
pub(super) fn reset(cx: &Context<'_>, gone: &mut Node) -> Result<(), Error> {
    cx.step("Sending CLUSTER RESET SOFT to the deleted node.");
    match ask_once_loaded(cx, gone, &["CLUSTER", "RESET", "SOFT"], Duration::MAX)? {
        Reply::Error(why) => Err(gone.refusal(&why)),
        _ => Ok(()),
    }
}

/// Repeats a command while a node loads data, as one does that has just got a new primary.
fn ask_once_loaded(
    cx: &Context<'_>,
    node: &mut Node,
    words: &[&str],
    timeout: Duration,
) -> Result<Reply, Error> {
    let begun = Instant::now();
    loop {
        match node.try_ask(words)? {
            Reply::Error(why) if why.starts_with(b"LOADING") && begun.elapsed() < timeout => {
                cx.check_stop()?;
                std::thread::sleep(Duration::from_millis(50));
            }
            reply => return Ok(reply),
        }
    }
}
