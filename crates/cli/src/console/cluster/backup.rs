//! `backup`: fetches a snapshot from each primary, and describes the nodes in `nodes.json`.

use tessera_admin::view::show_slots;
use tessera_client::reason;

use super::check::check;
use super::nodes::Node;
use super::{Manager, Tone};
use crate::console::options::path;
use crate::console::session::Failure;
use crate::console::transfer::snapshot;

/// Writes the files into a directory, which is made if need be.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let directory = path(&words[1]);
    let mut cluster = manager.load(&words[..1])?;
    let verdict = check(manager, &mut cluster, false, false)?;
    if let Err(error) = std::fs::create_dir_all(&directory) {
        let (shown, why) = (directory.display(), reason(&error));
        return manager.fail(&format!("[ERR] Could not make the directory {shown}: {why}"));
    }
    let mut descriptions = Vec::new();
    for node in &mut cluster.nodes {
        descriptions.push(describe(node, if verdict.is_well { 0 } else { verdict.problems }));
        if !node.is_primary() {
            continue;
        }
        manager.step(&format!("Node {} -> Saving RDB...", node.place()));
        let product = manager.names.product.to_lowercase();
        let name = format!("{product}-node-{}-{}-{}.rdb", node.host, node.port, node.id);
        snapshot::fetch(node.session().connection()?, &directory.join(name), false)?;
    }
    let file = directory.join("nodes.json");
    let shown = file.display();
    manager.say(Tone::Step, &format!("Saving cluster configuration to: {shown}"));
    let text = format!("[\n{}\n]", descriptions.join(",\n"));
    if let Err(error) = std::fs::write(&file, text) {
        let why = reason(&error);
        return manager.fail(&format!("Could not save nodes to: {shown}: {why}"));
    }
    if !verdict.is_well {
        manager.warn(
            "Cluster seems to have some problems, please be aware of it if you're going to restore \
             this backup.",
        );
    }
    manager.ok(&format!("Backup created into: {}", directory.display()));
    Ok(())
}

/// A node as a JSON object; nothing in it needs escapes.
fn describe(node: &Node, problems: usize) -> String {
    let quoted = |text: &str| format!("\"{text}\"");
    let replicates = node.primary.as_ref().map_or("null".to_owned(), |id| quoted(id));
    // A range is a list of its ends.
    let slots = show_slots(&node.slots).replace('-', ",");
    let mut fields = vec![
        ("name", quoted(&node.id)),
        ("host", quoted(&node.host)),
        ("port", node.port.to_string()),
        ("replicate", replicates),
        ("slots", format!("[{slots}]")),
        ("slots_count", node.slots.len().to_string()),
        ("flags", quoted(&node.flags())),
        ("current_epoch", node.epoch.to_string()),
    ];
    if problems > 0 {
        fields.push(("cluster_errors", problems.to_string()));
    }
    for (name, slots) in [("migrating", &node.migrating), ("importing", &node.importing)] {
        if !slots.is_empty() {
            let slots: Vec<String> =
                slots.iter().map(|(slot, id)| format!("\"{slot}\": \"{id}\"")).collect();
            fields.push((name, format!("{{{}}}", slots.join(","))));
        }
    }
    let fields: Vec<String> =
        fields.iter().map(|(name, value)| format!("    \"{name}\": {value}")).collect();
    format!("  {{\n{}\n  }}", fields.join(",\n"))
}
