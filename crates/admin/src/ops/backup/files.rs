//! Puts a backup's files in their places: the snapshots, `nodes.json`, and the manifest.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::UNIX_EPOCH;

use tessera_client::reason;
use tessera_slot::NodeId;

use super::cut::Taken;
use super::fetch::{Fetched, Part};
use crate::ops::manifest::{self, INCOMPLETE, Listed, Manifest, Shard, Sum};
use crate::ops::nodes::{Cluster, Node};
use crate::ops::{Context, Error, Event, Obstacle};
use crate::view::show_slots;

/// Completes the directory. `problems` is the number that the check has found.
pub(super) fn put(
    cx: &Context<'_>,
    cluster: &Cluster,
    problems: usize,
    taken: &Taken,
    fetched: Vec<Fetched>,
    directory: &Path,
) -> Result<Manifest, Error> {
    let (mut files, mut parts) = (Vec::new(), Vec::new());
    for Fetched { node, part, sum } in fetched {
        let Node { id, slots, .. } = &cluster.nodes[node];
        let shard = Some(Shard { node: id.clone(), slots: slots.clone() });
        files.push(Listed { name: part.name.clone(), shard, sum });
        parts.push(part);
    }
    let nodes = Part::new(directory, "nodes.json".to_owned());
    let path = directory.join(&nodes.name).display().to_string();
    cx.report(Event::SavingNodes(&path));
    let descriptions: Vec<String> = cluster.nodes.iter().map(|it| describe(it, problems)).collect();
    let text = format!("[\n{}\n]", descriptions.join(",\n"));
    if let Err(error) = write(&nodes.path, text.as_bytes()) {
        return Err(Obstacle::NodesUnsaved { path, why: reason(&error) }.into());
    }
    files.push(Listed { name: nodes.name.clone(), shard: None, sum: Sum::of(text.as_bytes()) });
    parts.push(nodes);
    let time_ms = taken.time.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_millis() as u64);
    let manifest = Manifest { time_ms, cut: taken.kind, files };
    if let Err(error) = replace(directory, &parts, &manifest) {
        let (path, why) = (directory.display(), reason(&error));
        return Err(Obstacle::BackupIncomplete { path: path.to_string(), why }.into());
    }
    Ok(manifest)
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes).and_then(|()| file.sync_all())
}

/// Replaces an earlier backup. The mark keeps a mix of both from being restored.
fn replace(directory: &Path, parts: &[Part], manifest: &Manifest) -> io::Result<()> {
    let (mark, sync) = (directory.join(INCOMPLETE), || File::open(directory)?.sync_all());
    write(&mark, b"").and_then(|()| sync())?;
    match fs::remove_file(directory.join(manifest::NAME)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    parts.iter().try_for_each(|part| fs::rename(&part.path, directory.join(&part.name)))?;
    sync()?;
    manifest.write(directory)?;
    fs::remove_file(mark).and_then(|()| sync())?;
    for entry in fs::read_dir(directory)? {
        let Ok(name) = entry?.file_name().into_string() else { continue };
        if is_snapshot(&name) && parts.iter().all(|part| part.name != name) {
            fs::remove_file(directory.join(name))?;
        }
    }
    sync()
}

/// Whether a backup has given a file its name: `PRODUCT-node-HOST-PORT-ID.rdb`, or its `.part`.
fn is_snapshot(name: &str) -> bool {
    let stem = name.strip_suffix(".rdb").or(name.strip_suffix(".rdb.part")).unwrap_or_default();
    match stem.split('-').collect::<Vec<_>>()[..] {
        ["tessera" | "redis" | "valkey", "node", _, .., _, id] => id.parse::<NodeId>().is_ok(),
        _ => false,
    }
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
