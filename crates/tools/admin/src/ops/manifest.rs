//! `manifest.json`: the files of a backup, with their sizes and checksums.
//!
//! `backup` writes it last, so a directory with a manifest holds a whole backup. Until then the
//! directory has the file [`INCOMPLETE`]. Fields may be added within one format.

use std::io;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tessera_slot::{NodeId, SLOT_COUNT, Slot, SlotSet};

use crate::storage::{Listing, Location, if_found};

/// The manifest's name in the directory.
pub(super) const NAME: &str = "manifest.json";

/// The file that marks a directory whose backup is being written, or was interrupted.
pub(super) const INCOMPLETE: &str = "backup.incomplete";

/// The nodes and their slots, in redis-cli's format. In S3 a tag may precede the name.
pub(super) const NODES: &str = "nodes.json";

/// The shared users and directives. In S3 a tag may precede the name.
pub(super) const SETTINGS: &str = "shared-settings.json";

/// The format that is written, and the highest that is read.
const FORMAT: u64 = 1;

/// How the snapshots of the shards relate in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    /// They are one cut of the whole cluster.
    Consistent,
    /// They began while writes were paused on all primaries.
    Paused,
    /// They are of different moments.
    Separate,
    /// Some shard has no snapshot.
    Partial,
}

impl Cut {
    /// Its name in the manifest.
    pub(super) fn name(self) -> &'static str {
        match self {
            Cut::Consistent => "consistent",
            Cut::Paused => "paused",
            Cut::Separate => "separate",
            Cut::Partial => "partial",
        }
    }
}

/// The content of a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The time of the cut, in milliseconds since 1970.
    pub(super) time_ms: u64,
    pub(super) cut: Cut,
    pub(super) files: Vec<Listed>,
    /// Only a dated backup has one.
    pub(super) claim: Option<Claim>,
    /// The backups from before a collapse of the key count, as known when this one began.
    pub(super) before_collapse: Vec<String>,
    /// The highest key count of the backups that this one supersedes.
    pub(super) peak_keys: Option<u64>,
    /// The user has declared its key count normal.
    pub(super) accepts_fewer_keys: bool,
}

/// The record that `--keep` has written a folder, and for which cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claim {
    /// The folder's name. A copy has another.
    pub(super) folder: String,
    /// The id of the shared settings, which outlives all nodes.
    pub(super) settings_id: Option<String>,
    pub(super) nodes: Vec<String>,
}

impl Claim {
    pub(super) fn is_same_cluster(&self, other: &Claim) -> bool {
        self.settings_id.is_some() && self.settings_id == other.settings_id
            || self.nodes.iter().any(|id| other.nodes.contains(id))
    }

    /// Whether a backup of these nodes gives a file this name.
    pub(super) fn may_have_written(&self, name: &str) -> bool {
        is_backup_file(name)
            && (!is_snapshot(name) || self.nodes.iter().any(|id| name.contains(id)))
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        json!(self).to_string().into_bytes()
    }
}

/// Whether backups give a file this name.
pub(super) fn is_backup_file(name: &str) -> bool {
    [NAME, NODES, SETTINGS].contains(&name) || is_snapshot(name)
}

/// Whether a name is `PRODUCT-node-HOST-PORT-ID.rdb`.
pub(super) fn is_snapshot(name: &str) -> bool {
    match name.strip_suffix(".rdb").unwrap_or_default().split('-').collect::<Vec<_>>()[..] {
        ["tessera" | "redis" | "valkey", "node", _, .., _, id] => id.parse::<NodeId>().is_ok(),
        _ => false,
    }
}

/// A file that the manifest lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Listed {
    /// Its name in the directory, without any path.
    pub(super) name: String,
    /// The shard whose snapshot it is; `None` for other files.
    pub(super) shard: Option<Shard>,
    pub(super) sum: Sum,
}

/// The primary that a snapshot is from, and its slots at the cut.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Shard {
    pub(super) node: String,
    pub(super) slots: SlotSet,
    /// The number of its keys just after the cut. Releases before 0.4.0 do not record it.
    pub(super) keys: Option<u64>,
    /// The same for each of its slots, in their order. In 0.4.0, only dated backups have them.
    pub(super) slot_keys: Option<Vec<u64>>,
    /// As [`Manifest::peak_keys`], since the shard has had these slots.
    pub(super) peak_keys: Option<u64>,
}

impl Shard {
    /// The key count by which later backups are measured.
    pub(super) fn peak(&self) -> Option<u64> {
        self.keys.max(self.peak_keys)
    }
}

/// The size and the checksum of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Sum {
    pub(super) bytes: u64,
    /// In lower-case hexadecimal.
    pub(super) sha256: String,
}

/// Computes the [`Sum`] of bytes that come in pieces.
#[derive(Clone, Default)]
pub(super) struct Hasher {
    digest: Sha256,
    /// The bytes so far.
    pub(super) bytes: u64,
}

impl Hasher {
    pub(super) fn update(&mut self, bytes: &[u8]) {
        self.digest.update(bytes);
        self.bytes += bytes.len() as u64;
    }

    pub(super) fn finish(self) -> Sum {
        let sha256 = self.digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        Sum { bytes: self.bytes, sha256 }
    }
}

impl Sum {
    pub(super) fn of(bytes: &[u8]) -> Sum {
        let mut hasher = Hasher::default();
        hasher.update(bytes);
        hasher.finish()
    }
}

impl Manifest {
    /// The manifest of a folder; `None` if it has none.
    pub(super) fn read(folder: &Location) -> io::Result<Option<Manifest>> {
        if_found(folder.join(NAME).read())?.map(|bytes| Manifest::parse(&bytes)).transpose()
    }

    /// Each snapshot's shard and size.
    pub(super) fn snapshots(&self) -> impl Iterator<Item = (&Shard, u64)> {
        self.files.iter().filter_map(|file| Some((file.shard.as_ref()?, file.sum.bytes)))
    }

    /// The number of keys, if that of every shard is known.
    pub(super) fn keys(&self) -> Option<u64> {
        self.snapshots().try_fold(0, |sum: u64, (shard, _)| sum.checked_add(shard.keys?))
    }

    /// The key count by which later backups are measured.
    pub(super) fn peak(&self) -> Option<u64> {
        self.keys().max(self.peak_keys)
    }

    /// The number of keys in each slot, if that is known for every shard.
    pub(super) fn keys_by_slot(&self) -> Option<Vec<u64>> {
        let mut all = vec![0; SLOT_COUNT];
        for (shard, _) in self.snapshots() {
            for (slot, keys) in shard.slots.iter().zip(shard.slot_keys.as_ref()?) {
                all[slot.index()] = *keys;
            }
        }
        Some(all)
    }

    /// The size of all snapshots.
    pub(super) fn bytes(&self) -> u64 {
        self.snapshots().fold(0, |sum, (_, bytes)| sum.saturating_add(bytes))
    }

    /// The number of slots that no snapshot is for.
    pub(super) fn missing_slots(&self) -> usize {
        let slots: SlotSet = self.snapshots().flat_map(|(shard, _)| shard.slots.iter()).collect();
        SLOT_COUNT - slots.len()
    }

    pub(super) fn is_partial(&self) -> bool {
        self.cut == Cut::Partial
    }

    pub(super) fn lists(&self, name: &str) -> bool {
        self.files.iter().any(|file| file.name == name)
    }

    /// The name of a file that the folder lacks, or that has another size there.
    pub(super) fn missing_file(&self, folder: &Listing) -> Option<&str> {
        let size = |name| folder.file(name).map(|file| file.bytes);
        self.files.iter().find(|it| size(&it.name) != Some(it.sum.bytes)).map(|it| &*it.name)
    }

    /// The content of its file.
    pub fn to_json(&self) -> Value {
        let files: Value = self.files.iter().map(Listed::to_json).collect();
        let cut = self.cut.name();
        let mut json =
            json!({ "format": FORMAT, "time_ms": self.time_ms, "cut": cut, "files": files });
        if let Some(claim) = &self.claim {
            json["dated"] = json!(claim);
        }
        if !self.before_collapse.is_empty() {
            json["before_collapse"] = json!(self.before_collapse);
        }
        if let Some(peak) = self.peak_keys {
            json["peak_keys"] = json!(peak);
        }
        if self.accepts_fewer_keys {
            json["accepts_fewer_keys"] = json!(true);
        }
        json
    }

    /// Reads the content of its file.
    pub fn parse(bytes: &[u8]) -> io::Result<Manifest> {
        let json = &parse_json(bytes)?;
        let format = field(json, "format", Value::as_u64)?;
        if format > FORMAT {
            return Err(invalid(format!(
                "it has format {format}, and this program reads up to {FORMAT}; use a newer one"
            )));
        }
        let name = field(json, "cut", Value::as_str)?;
        // An unknown kind of cut promises nothing.
        let cut =
            [Cut::Consistent, Cut::Paused, Cut::Partial].into_iter().find(|cut| cut.name() == name);
        let mut files: Vec<Listed> = Vec::new();
        for file in field(json, "files", Value::as_array)? {
            let file = Listed::from_json(file)?;
            if files.iter().any(|other| other.name == file.name) {
                return Err(invalid(format!("it lists {:?} twice", file.name)));
            }
            files.push(file);
        }
        let time_ms = field(json, "time_ms", Value::as_u64)?;
        let claim = field(json, "dated", |claim| Option::deserialize(claim).ok())?;
        let cut = cut.unwrap_or(Cut::Separate);
        let before_collapse = Vec::deserialize(&json["before_collapse"]).unwrap_or_default();
        let accepts_fewer_keys = json["accepts_fewer_keys"] == true;
        let peak_keys = json["peak_keys"].as_u64();
        Ok(Manifest { time_ms, cut, files, claim, before_collapse, peak_keys, accepts_fewer_keys })
    }
}

impl Listed {
    fn to_json(&self) -> Value {
        let Listed { name, shard, sum } = self;
        let mut json = json!({ "name": name, "bytes": sum.bytes, "sha256": sum.sha256 });
        if let Some(Shard { node, slots, keys, slot_keys, peak_keys }) = shard {
            let ranges = crate::view::show_slots(slots).replace(['[', ']'], "");
            (json["node"], json["slots"]) = (json!(node), json!(ranges));
            json["keys"] = json!(keys);
            if let Some(peak) = peak_keys {
                json["peak_keys"] = json!(peak);
            }
            // An array would take a line for each slot.
            if let Some(counts) = slot_keys {
                let counts: Vec<String> = counts.iter().map(u64::to_string).collect();
                json["slot_keys"] = json!(counts.join(","));
            }
        }
        json
    }

    fn from_json(json: &Value) -> io::Result<Listed> {
        let name = field(json, "name", Value::as_str)?.to_owned();
        if matches!(name.as_str(), "" | "." | "..") || name.contains(['/', '\\', '\0']) {
            return Err(invalid(format!("{name:?} is not the name of a file in the directory")));
        }
        let shard = match json["node"].as_str() {
            None => None,
            Some(node) => Some(Shard {
                node: node.to_owned(),
                slots: field(json, "slots", |slots| parse_slots(slots.as_str()?))?,
                keys: json["keys"].as_u64(),
                slot_keys: json["slot_keys"].as_str().and_then(parse_counts),
                peak_keys: json["peak_keys"].as_u64(),
            }),
        };
        let sha256 = field(json, "sha256", Value::as_str)?.to_ascii_lowercase();
        Ok(Listed { name, shard, sum: Sum { bytes: field(json, "bytes", Value::as_u64)?, sha256 } })
    }
}

/// The content of a JSON file, which may begin with a byte order mark.
pub(super) fn parse_json(bytes: &[u8]) -> io::Result<Value> {
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    serde_json::from_slice(text).map_err(|why| invalid(format!("it is not valid JSON: {why}")))
}

fn parse_counts(text: &str) -> Option<Vec<u64>> {
    text.split_terminator(',').map(|count| count.parse().ok()).collect()
}

/// Reads ranges such as `0-5460,6000`.
fn parse_slots(text: &str) -> Option<SlotSet> {
    let mut slots = SlotSet::EMPTY;
    for range in text.split(',').filter(|range| !range.is_empty()) {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
        if first > last {
            return None;
        }
        for number in first..=last {
            slots.insert(Slot::new(number)?);
        }
    }
    Some(slots)
}

fn field<'a, T>(
    json: &'a Value,
    name: &str,
    read: impl FnOnce(&'a Value) -> Option<T>,
) -> io::Result<T> {
    read(&json[name]).ok_or_else(|| invalid(format!("the field \"{name}\" is missing or wrong")))
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Manifest {
        let slots = parse_slots("0-5460,6000").expect("slots");
        let shard = Shard {
            node: "a1".into(),
            slots,
            keys: Some(2),
            slot_keys: Some(vec![0, 2]),
            peak_keys: Some(3),
        };
        let files = vec![
            Listed { name: "a.rdb".into(), shard: Some(shard), sum: Sum::of(b"abc") },
            Listed { name: "nodes.json".into(), shard: None, sum: Sum::of(b"") },
        ];
        Manifest {
            peak_keys: Some(4),
            time_ms: 7,
            cut: Cut::Paused,
            files,
            claim: None,
            before_collapse: vec!["older".into()],
            accepts_fewer_keys: true,
        }
    }

    fn read(text: &str) -> io::Result<Option<Manifest>> {
        let directory = tempfile::tempdir()?;
        std::fs::write(directory.path().join(NAME), text)?;
        Manifest::read(&Location::Local(directory.path().into()))
    }

    #[test]
    fn a_manifest_is_read_as_it_was_written() {
        let directory = tempfile::tempdir().expect("a directory");
        assert_eq!(
            Manifest::read(&Location::Local(directory.path().into())).expect("no file"),
            None
        );
        assert_eq!(read(&example().to_json().to_string()).expect("read"), Some(example()));
        let file = &example().to_json()["files"][0];
        assert_eq!(file["slots"], "0-5460,6000");
        assert!(file["sha256"].as_str().is_some_and(|sum| sum.starts_with("ba7816bf8f01cfea")));
    }

    #[test]
    fn an_editor_and_a_newer_writer_do_no_harm() {
        let mut json = example().to_json();
        json["comment"] = json!("new");
        let text = format!("\u{feff}{json:#}\n").replace('\n', "\r\n");
        assert_eq!(read(&text).expect("read"), Some(example()));
    }

    #[test]
    fn a_wrong_manifest_is_refused_with_the_reason() {
        for (old, new, why) in [
            ("\"format\":1", "\"format\":2", "format 2"),
            ("a.rdb", "../a.rdb", "not the name of a file"),
            ("a.rdb", "nodes.json", "twice"),
            ("6000", "16384", "\"slots\""),
            ("\"bytes\":3", "\"bytes\":-3", "\"bytes\""),
            ("{", "", "not valid JSON"),
        ] {
            let error = read(&example().to_json().to_string().replace(old, new)).expect_err(new);
            assert!(error.to_string().contains(why), "{error}");
        }
    }
}
