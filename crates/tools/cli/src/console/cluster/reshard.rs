//! `reshard`: asks which slots are to move where.

use tessera_admin::ops::check::check;
use tessera_admin::ops::nodes::LiveCluster;
use tessera_admin::ops::reshard::{self, choose};
use tessera_slot::SLOT_COUNT;

use super::{Manager, Tone};
use crate::console::options::number;
use crate::console::session::Failure;

/// Moves the slots; what the options leave open is asked.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut cluster = manager.load(words)?;
    let cx = &manager.context();
    if check(cx, &mut cluster, false, false)?.problems > 0 {
        let why = "*** Please fix your cluster problems before resharding";
        return Err(Failure::Said(why.to_owned()));
    }
    let count = how_many(manager)?;
    let target = match manager.options.to.clone() {
        Some(id) => id,
        None => answer(manager, "What is the receiving node ID? ")?,
    };
    let target = find(manager, &cluster, &target)?;
    let sources = sources(manager, &cluster, target)?;
    if sources.is_empty() {
        let why = "*** No source nodes given, operation aborted.";
        return Err(Failure::Said(why.to_owned()));
    }
    let describe = |at: usize| cluster.nodes[at].describe("    ", cluster.replicas_of(at));
    let moves = choose(&cluster, &sources, count);
    let mut text = format!("\nReady to move {count} slots.\n  Source nodes:\n");
    text.extend(sources.iter().map(|&at| describe(at)));
    text.push_str(&format!("  Destination node:\n{}  Resharding plan:\n", describe(target)));
    for (slot, source) in &moves {
        text.push_str(&format!("    Moving slot {slot} from {}\n", cluster.nodes[*source].id));
    }
    manager.print(text);
    reshard::check(cx, &mut cluster, &moves, target)?;
    if !manager.options.yes {
        let question = "Do you want to proceed with the proposed reshard plan (yes/no)? ";
        if !manager.ask(question)?.is_some_and(|answer| answer.starts_with("yes")) {
            return Err(Failure::Silent);
        }
    }
    // Where no line can be redrawn, each slot has its own, since scripts look for those.
    Ok(reshard::run(cx, &mut cluster, &moves, target, !manager.shows_progress())?)
}

/// An answer that is not empty.
fn answer(manager: &Manager, question: &str) -> Result<String, Failure> {
    loop {
        match manager.ask(question)? {
            Some(answer) if answer.is_empty() => {}
            Some(answer) => return Ok(answer),
            None => return Err(Failure::Said("\nNobody answers, operation aborted.".to_owned())),
        }
    }
}

fn how_many(manager: &Manager) -> Result<usize, Failure> {
    let mut count = manager.options.slots.unwrap_or(0);
    while !(1..=SLOT_COUNT).contains(&count) {
        let question = format!("How many slots do you want to move (from 1 to {SLOT_COUNT})? ");
        count = usize::try_from(number(answer(manager, &question)?.as_bytes())).unwrap_or(0);
    }
    Ok(count)
}

/// The place of the primary with this id.
fn find(manager: &Manager, cluster: &LiveCluster, id: &str) -> Result<usize, Failure> {
    match cluster.find(id).filter(|&at| cluster.nodes[at].is_primary()) {
        Some(at) => Ok(at),
        None => {
            let word = manager.context().primary();
            manager.fail(&format!(
                "*** The specified node ({id}) is not known or not a {word}, please retry."
            ))
        }
    }
}

/// The nodes that give slots.
fn sources(manager: &Manager, cluster: &LiveCluster, target: usize) -> Result<Vec<usize>, Failure> {
    let all = || cluster.primaries().into_iter().filter(|&at| at != target).collect();
    let mut sources = Vec::new();
    let mut add = |id: &str| {
        let source = find(manager, cluster, id)?;
        match source == target {
            true => manager
                .say(Tone::Bad, "*** It is not possible to use the target node as source node."),
            false => sources.push(source),
        }
        Ok::<usize, Failure>(sources.len())
    };
    if let Some(from) = &manager.options.from {
        let mut ids = from.split(',').filter(|id| !id.is_empty());
        if ids.clone().any(|id| id == "all") {
            return Ok(all());
        }
        ids.try_for_each(|id| add(id).map(|_| ()))?;
        return Ok(sources);
    }
    manager.print(
        "Please enter all the source node IDs.\n  \
         Type 'all' to use all the nodes as source nodes for the hash slots.\n  \
         Type 'done' once you entered all the source nodes IDs.\n",
    );
    let mut count = 0;
    loop {
        match answer(manager, &format!("Source node #{}: ", count + 1))?.as_str() {
            "all" => return Ok(all()),
            "done" => return Ok(sources),
            id => count = add(id)?,
        }
    }
}
