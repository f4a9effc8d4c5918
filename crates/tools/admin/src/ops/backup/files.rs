//! Writes the files that accompany the snapshots: `nodes.json`, the settings, and the manifest.

use std::io;
use std::time::UNIX_EPOCH;

use tessera_client::reason;

use super::cut::Taken;
use super::output::Output;
use super::replaced;
use super::shared::Shared;
use crate::ops::manifest::{Listed, Manifest, NODES, SETTINGS, Sum};
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::{Context, Error, Event, Obstacle, collapse};
use crate::view::show_slots;

/// Writes the list of nodes. `problems` is the number that the check has found.
pub(super) fn put_nodes(
    cx: &Context<'_>,
    cluster: &LiveCluster,
    problems: usize,
    output: &mut Output,
) -> Result<Listed, Error> {
    let (name, file) = output.add(NODES);
    let path = output.folder.join(&name).to_string();
    cx.report(Event::SavingNodes(&path));
    let descriptions: Vec<String> = cluster.nodes.iter().map(|it| describe(it, problems)).collect();
    let text = format!("[\n{}\n]", descriptions.join(",\n"));
    if let Err(error) = file.write(text.as_bytes()) {
        return Err(Obstacle::NodesUnsaved { path, why: reason(&error) }.into());
    }
    Ok(Listed { name, shard: None, sum: Sum::of(text.as_bytes()) })
}

/// Adds the settings to these files, and completes the backup.
pub(super) fn complete(
    cx: &Context<'_>,
    mut files: Vec<Listed>,
    shared: &Shared,
    taken: &Taken,
    output: &mut Output,
) -> Result<Manifest, Error> {
    let path = output.folder.to_string();
    let failed =
        |error: io::Error| Obstacle::BackupIncomplete { path: path.clone(), why: reason(&error) };
    match shared {
        Shared::Off => {}
        Shared::Refused(why) => cx.warn(&format!(
            "The shared users and settings are left out. Saving them needs +config|shared \
             +config|get +acl|shared +acl|list. The node replied: {why}"
        )),
        Shared::Saved(settings) => {
            cx.step(&format!("Saving {settings}"));
            let (name, file) = output.add(SETTINGS);
            let bytes = settings.to_bytes();
            file.write(&bytes).map_err(failed)?;
            files.push(Listed { name, shard: None, sum: Sum::of(&bytes) });
        }
    }
    let time_ms = taken.time.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
    let mut manifest = Manifest {
        time_ms,
        cut: taken.kind,
        files,
        claim: output.claim().cloned(),
        before_collapse: Vec::new(),
        peak_keys: None,
        accepts_fewer_keys: cx.options.accepts_fewer_keys,
    };
    match output.claim() {
        Some(claim) => {
            let earlier = collapse::earlier_of(output.older(), claim, &manifest);
            collapse::inherit(&earlier, &mut manifest);
        }
        None => replaced::keep_if_fuller(cx, &output.folder, &mut manifest).map_err(failed)?,
    }
    output.commit(&manifest).map_err(failed)?;
    Ok(manifest)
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
