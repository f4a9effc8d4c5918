//! `manifest.json`: the files of a backup, with their sizes and checksums.
//!
//! `backup` writes it last, so a directory with a manifest holds a whole backup. Until then the
//! directory has the file [`INCOMPLETE`]. Fields may be added within one format.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tessera_slot::{Slot, SlotSet};

/// The manifest's name in the directory.
pub(super) const NAME: &str = "manifest.json";

/// The file that marks a directory whose backup is being written, or was interrupted.
pub(super) const INCOMPLETE: &str = "backup.incomplete";

/// The format that is written, and the highest that is read.
const FORMAT: u64 = 1;

/// The largest JSON file that is read, in bytes.
const JSON_MAX: u64 = 16 << 20;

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
    /// Writes it durably. After a crash the directory has all of it or none of it.
    pub(super) fn write(&self, directory: &Path) -> io::Result<()> {
        let temporary = directory.join(format!("{NAME}.tmp"));
        let mut file = File::create(&temporary)?;
        file.write_all(format!("{:#}\n", self.to_json()).as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, directory.join(NAME))?;
        File::open(directory)?.sync_all()
    }

    /// The manifest of a directory; `None` if it has none.
    pub(super) fn read(directory: &Path) -> io::Result<Option<Manifest>> {
        let json = read_json(&directory.join(NAME))?;
        json.map(|json| Manifest::from_json(&json)).transpose()
    }

    /// The content of its file.
    pub fn to_json(&self) -> Value {
        let files: Value = self.files.iter().map(Listed::to_json).collect();
        json!({ "format": FORMAT, "time_ms": self.time_ms, "cut": self.cut.name(), "files": files })
    }

    fn from_json(json: &Value) -> io::Result<Manifest> {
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
        Ok(Manifest { time_ms, cut: cut.unwrap_or(Cut::Separate), files })
    }
}

impl Listed {
    fn to_json(&self) -> Value {
        let Listed { name, shard, sum } = self;
        let mut json = json!({ "name": name, "bytes": sum.bytes, "sha256": sum.sha256 });
        if let Some(Shard { node, slots }) = shard {
            let ranges = crate::view::show_slots(slots).replace(['[', ']'], "");
            (json["node"], json["slots"]) = (json!(node), json!(ranges));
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
            }),
        };
        let sha256 = field(json, "sha256", Value::as_str)?.to_ascii_lowercase();
        Ok(Listed { name, shard, sum: Sum { bytes: field(json, "bytes", Value::as_u64)?, sha256 } })
    }
}

/// The content of a JSON file, which may begin with a byte order mark; `None` if there is no file.
pub(super) fn read_json(path: &Path) -> io::Result<Option<Value>> {
    let mut bytes = Vec::new();
    match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?.take(JSON_MAX).read_to_end(&mut bytes)?,
    };
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    serde_json::from_slice(text).map_err(|why| invalid(format!("it is not valid JSON: {why}")))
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
        let shard = Shard { node: "a1".into(), slots: parse_slots("0-5460,6000").expect("slots") };
        let files = vec![
            Listed { name: "a.rdb".into(), shard: Some(shard), sum: Sum::of(b"abc") },
            Listed { name: "nodes.json".into(), shard: None, sum: Sum::of(b"") },
        ];
        Manifest { time_ms: 7, cut: Cut::Paused, files }
    }

    fn read(text: &str) -> io::Result<Option<Manifest>> {
        let directory = tempfile::tempdir()?;
        fs::write(directory.path().join(NAME), text)?;
        Manifest::read(directory.path())
    }

    #[test]
    fn a_manifest_is_read_as_it_was_written() {
        let directory = tempfile::tempdir().expect("a directory");
        assert_eq!(Manifest::read(directory.path()).expect("no file"), None);
        example().write(directory.path()).expect("written");
        assert_eq!(Manifest::read(directory.path()).expect("read"), Some(example()));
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
