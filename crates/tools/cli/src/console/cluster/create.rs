//! `create`: shows the layout of a new cluster, and asks for consent.

use tessera_admin::ops::create::Proposal;
use tessera_admin::ops::nodes::LiveCluster;
use tessera_admin::plan::{Layout, Overlap};
use tessera_admin::view::show_slots;

use super::{Manager, Tone};
use crate::console::options::text;
use crate::console::session::Failure;

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let cx = &manager.context();
    let proposal = Proposal::make(cx, &words.iter().map(|word| text(word)).collect::<Vec<_>>())?;
    let count = proposal.cluster.nodes.len();
    if proposal.lacks_voters {
        let primaries = proposal.layout.primaries.len();
        let replicas = cx.options.replicas;
        let (word, other) = (cx.primaries(), cx.replica());
        manager.say(
            Tone::Step,
            &format!(
                "Requested to create a cluster with {primaries} {word} and {replicas} {other}s per \
                 {}.",
                cx.primary()
            ),
        );
        let question = format!(
            "{} cluster requires at least 3 {} nodes for automatic failover. Are you sure?",
            manager.names.product,
            cx.primary()
        );
        if !manager.confirm(&question, false)? {
            return Err(Failure::Silent);
        }
    }
    manager.step(&format!("Performing hash slots allocation on {count} node(s)..."));
    show_plan(manager, &proposal.cluster, &proposal.layout, proposal.overlap);
    if !manager.confirm("Can I set the above configuration?", false)? {
        return Ok(());
    }
    Ok(proposal.apply(cx)?)
}

fn show_plan(manager: &Manager, cluster: &LiveCluster, plan: &Layout, overlap: Overlap) {
    let mut word = manager.context().primary().to_owned();
    word[..1].make_ascii_uppercase();
    let place = |at: usize| cluster.nodes[at].place();
    let mut lines = String::new();
    for (number, (_, slots)) in plan.primaries.iter().enumerate() {
        for range in slots.ranges() {
            let (first, last) = (range.start, range.end);
            lines.push_str(&format!("{word}[{number}] -> Slots {first} - {last}\n"));
        }
    }
    for &(replica, primary) in &plan.replicas {
        lines.push_str(&format!("Adding replica {} to {}\n", place(replica), place(primary)));
    }
    for &arbiter in &plan.arbiters {
        lines.push_str(&format!("Adding arbiter {}\n", place(arbiter)));
    }
    manager.print(lines);
    warn_of_overlap(manager, overlap);
    let mut lines = String::new();
    for (at, node) in cluster.nodes.iter().enumerate() {
        let (id, place) = (&node.id, node.place());
        let own = plan.primaries.iter().find(|(primary, _)| *primary == at);
        let replica_of = plan.replicas.iter().find(|(replica, _)| *replica == at);
        if let Some((_, slots)) = own {
            let (ranges, count, flags) = (show_slots(slots), slots.len(), node.flags());
            lines
                .push_str(&format!("M: {id} {place}\n   slots:{ranges} ({count} slots) {flags}\n"));
        } else if let Some((_, primary)) = replica_of {
            let primary = &cluster.nodes[*primary].id;
            lines.push_str(&format!("S: {id} {place}\n   replicates {primary}\n"));
        }
    }
    manager.print(lines);
}

fn warn_of_overlap(manager: &Manager, overlap: Overlap) {
    let primary = manager.context().primary();
    let what = match overlap {
        Overlap { primary_host: 1.., .. } => format!("are in the same host as their {primary}"),
        Overlap { primary_zone: 1.., .. } => format!("are in the same zone as their {primary}"),
        Overlap { replica_host: 1.., .. } => format!("of the same {primary} are in the same host"),
        Overlap { replica_zone: 1.., .. } => format!("of the same {primary} are in the same zone"),
        _ => return,
    };
    manager.say(Tone::Warning, &format!("[WARNING] Some {}s {what}", manager.context().replica()));
}
