//! The files of a backup, and the slots that each has keys for.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde_json::Value;
use tessera_client::reason;
use tessera_rdb::{Limits, Reader, Unwrapped};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::super::manifest::{self, Cut, Manifest, Sum};
use super::{Error, append_only, shown};

const NODES: &str = "nodes.json";

/// The longest key or listpack that is read. Strings and elements have no limit.
pub(super) const LIMITS: Limits = Limits { string: u32::MAX as u64 };

/// A backup whose files are there.
pub(super) struct Backup {
    pub(super) files: Vec<Snapshot>,
    /// The files of the manifest that are no snapshots.
    pub(super) others: Vec<(PathBuf, Sum)>,
    /// Slots that a file imports, so that a key may be in two files.
    pub(super) moving: SlotSet,
    pub(super) warnings: Vec<String>,
}

/// An RDB file.
pub(super) struct Snapshot {
    pub(super) path: PathBuf,
    pub(super) file: OpenFile,
    pub(super) bytes: u64,
    /// Its size and checksum in the manifest.
    pub(super) sum: Option<Sum>,
    /// Its keys in other slots than these and the imported ones are left out.
    pub(super) owned: SlotSet,
    pub(super) imported: SlotSet,
}

/// A file that stays the same even if a server saves another under its name. Each copy has its own
/// position.
#[derive(Clone)]
pub(super) struct OpenFile(Arc<File>, u64);

impl OpenFile {
    pub(super) fn open(path: &Path) -> io::Result<OpenFile> {
        Ok(OpenFile(Arc::new(File::open(path)?), 0))
    }

    pub(super) fn at(&self, offset: u64) -> OpenFile {
        OpenFile(Arc::clone(&self.0), offset)
    }
}

impl Read for OpenFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read_at(buffer, self.1).inspect(|&count| self.1 += count as u64)
    }
}

/// The error for a file that cannot be used.
pub(super) fn unreadable(path: &Path, error: &io::Error) -> Error {
    Error::Said(format!("Cannot read {}: {}.", path.display(), reason(error)))
}

impl Backup {
    /// The backup in a directory, or in a single file.
    pub(super) fn find(path: &Path) -> Result<Backup, Error> {
        let is_directory = fs::metadata(path).map_err(|error| unreadable(path, &error))?.is_dir();
        if !is_directory {
            let snapshot = Snapshot::whole(path.to_owned())?;
            // An append-only file may have no snapshot at all.
            append_only::check_rest(path, snapshot.file.at(0))?;
            append_only::check_increments(path)?;
            return Ok(Backup::of(vec![snapshot]));
        }
        let place = path.display();
        if path.join(manifest::INCOMPLETE).exists() {
            return Err(Error::Said(format!(
                "The backup in {place} is being written or was interrupted: it has the file {}.",
                manifest::INCOMPLETE
            )));
        }
        let manifest =
            Manifest::read(path).map_err(|error| unreadable(&path.join(manifest::NAME), &error))?;
        if let Some(manifest) = manifest {
            return Backup::with_manifest(path, manifest);
        }
        if let Some(primaries) = primaries(path)? {
            return Backup::without_manifest(path, primaries);
        }
        match &snapshot_names(path)?[..] {
            [name] if name == "dump.rdb" => {
                let mut backup = Backup::of(vec![Snapshot::whole(path.join(name))?]);
                if ["appendonlydir", "appendonly.aof"].iter().any(|name| path.join(name).exists()) {
                    backup.warnings.push(format!(
                        "Only dump.rdb is restored. The append-only file in {place} may have newer \
                         writes. {}",
                        append_only::REMEDY
                    ));
                }
                Ok(backup)
            }
            _ => Err(Error::Said(format!(
                "{place} is no backup: it has neither {} nor {NODES}, nor dump.rdb as its only RDB \
                 file. To restore one RDB file, name it.",
                manifest::NAME
            ))),
        }
    }

    fn with_manifest(directory: &Path, manifest: Manifest) -> Result<Backup, Error> {
        let primaries = primaries(directory)?.unwrap_or_default();
        let (mut files, mut others) = (Vec::new(), Vec::new());
        for listed in manifest.files {
            let mut file = Snapshot::whole(directory.join(&listed.name))?;
            if file.bytes != listed.sum.bytes {
                return Err(Error::Said(format!(
                    "{} is damaged: it has {} bytes, and the manifest says {}.",
                    file.path.display(),
                    file.bytes,
                    listed.sum.bytes
                )));
            }
            let Some(shard) = listed.shard else {
                others.push((file.path, listed.sum));
                continue;
            };
            file.imported = imported_by(&shard.node, &primaries);
            // A consistent cut has no orphaned keys, so a key counts in whichever file it is.
            file.owned = match manifest.cut {
                Cut::Consistent => Slot::all()
                    .filter(|&slot| shard.slots.contains(slot) || !file.imported.contains(slot))
                    .collect(),
                Cut::Paused | Cut::Separate | Cut::Partial => shard.slots,
            };
            files.push(Snapshot { sum: Some(listed.sum), ..file });
        }
        if files.is_empty() {
            return Err(Error::Said(format!("{} lists no snapshot.", manifest::NAME)));
        }
        Ok(Backup { others, ..Backup::of(files) })
    }

    fn without_manifest(directory: &Path, primaries: Vec<Primary>) -> Result<Backup, Error> {
        let (names, mut files) = (snapshot_names(directory)?, Vec::new());
        for primary in &primaries {
            // The name begins with the product that made the backup.
            let ending = format!("-node-{}-{}.rdb", primary.address, primary.id);
            let found: Vec<_> = names.iter().filter(|name| name.ends_with(&ending)).collect();
            let [name] = found[..] else {
                return Err(Error::Said(format!(
                    "{} has {} files named *{ending}, and needs one: {NODES} names that primary.",
                    directory.display(),
                    found.len()
                )));
            };
            files.push(Snapshot {
                owned: primary.slots.clone(),
                imported: imported_by(&primary.id, &primaries),
                ..Snapshot::whole(directory.join(name))?
            });
        }
        Ok(Backup::of(files))
    }

    fn of(files: Vec<Snapshot>) -> Backup {
        let moving = files.iter().flat_map(|file| file.imported.iter()).collect();
        let covered: SlotSet = files.iter().flat_map(|file| file.owned.iter()).collect();
        let missing = SLOT_COUNT - covered.len();
        let warning = format!("The backup has no primary for {missing} slots.");
        let warnings = (missing > 0).then_some(warning).into_iter().collect();
        Backup { files, others: Vec::new(), moving, warnings }
    }

    /// The size of all snapshots, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

impl Snapshot {
    /// A file all of whose keys count.
    fn whole(path: PathBuf) -> Result<Snapshot, Error> {
        let metadata = fs::metadata(&path).map_err(|error| unreadable(&path, &error))?;
        if !metadata.is_file() {
            let path = path.display();
            return Err(Error::Said(format!("{path} is no regular file, and must be read twice.")));
        }
        let (owned, imported) = (Slot::all().collect(), SlotSet::EMPTY);
        let opened = OpenFile::open(&path).and_then(|file| Ok((file.0.metadata()?.len(), file)));
        let (bytes, file) = opened.map_err(|error| unreadable(&path, &error))?;
        Ok(Snapshot { path, file, bytes, sum: None, owned, imported })
    }

    /// A reader of the file, whose bytes come from `source`.
    pub(super) fn reader<R: Read>(&self, source: R) -> Result<Reader<Unwrapped<R>>, Error> {
        let source = Unwrapped::new(source).map_err(|error| unreadable(&self.path, &error))?;
        Reader::new(source, LIMITS).map_err(|error| self.explain(error.into(), None))
    }

    /// Adds the file's name to an error of its data, and the key that was being read.
    pub(super) fn explain(&self, error: Error, key: Option<&[u8]>) -> Error {
        let Error::Rdb(error) = error else { return error };
        let path = self.path.display();
        Error::Said(match (error, key.map(shown)) {
            (tessera_rdb::Error::UnsupportedPayload { kind }, Some(key)) => {
                format!("{path}: key {key} has the type \"{kind}\", which cannot be restored.")
            }
            (error, Some(key)) => format!("{path}: key {key}: {error}."),
            (error, None) => format!("{path}: {error}."),
        })
    }
}

/// A primary in nodes.json.
struct Primary {
    id: String,
    /// `host-port`, as in the name of its file.
    address: String,
    slots: SlotSet,
    importing: Vec<(Slot, String)>,
    migrating: Vec<(Slot, String)>,
}

/// The primaries in the directory's nodes.json; `None` if there is no such file.
fn primaries(directory: &Path) -> Result<Option<Vec<Primary>>, Error> {
    let path = directory.join(NODES);
    let json = manifest::read_json(&path).map_err(|error| unreadable(&path, &error))?;
    let Some(json) = json else { return Ok(None) };
    let nodes = json.as_array().into_iter().flatten();
    let primaries: Option<Vec<Primary>> =
        nodes.filter(|node| node["replicate"].is_null()).map(primary).collect();
    let wrong = || Error::Said(format!("{} does not describe a cluster's nodes.", path.display()));
    primaries.filter(|primaries| !primaries.is_empty()).map(Some).ok_or_else(wrong)
}

fn primary(node: &Value) -> Option<Primary> {
    let slot = |number: &Value| Slot::new(u16::try_from(number.as_u64()?).ok()?);
    let mut slots = SlotSet::EMPTY;
    for range in node["slots"].as_array()? {
        let ends = range.as_array().map_or(std::slice::from_ref(range), Vec::as_slice);
        for number in slot(ends.first()?)?.number()..=slot(ends.last()?)?.number() {
            slots.insert(Slot::new(number)?);
        }
    }
    let open = |name: &str| -> Option<Vec<(Slot, String)>> {
        let slots = node[name].as_object().into_iter().flatten();
        slots
            .map(|(slot, id)| Some((Slot::new(slot.parse().ok()?)?, id.as_str()?.into())))
            .collect()
    };
    Some(Primary {
        id: node["name"].as_str()?.to_owned(),
        address: format!("{}-{}", node["host"].as_str()?, node["port"].as_u64()?),
        slots,
        importing: open("importing")?,
        migrating: open("migrating")?,
    })
}

/// The slots that were moving to a node, by its own word or by their owner's.
fn imported_by(id: &str, primaries: &[Primary]) -> SlotSet {
    let own = primaries.iter().filter(|node| node.id == id).flat_map(|node| &node.importing);
    let given = primaries.iter().flat_map(|node| &node.migrating).filter(|(_, to)| to == id);
    own.chain(given).map(|(slot, _)| *slot).collect()
}

/// The names of the directory's RDB files.
fn snapshot_names(directory: &Path) -> Result<Vec<String>, Error> {
    let entries = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.map_err(|error| unreadable(directory, &error))?;
    let names = entries.iter().filter_map(|entry| entry.file_name().into_string().ok());
    Ok(names.filter(|name| name.ends_with(".rdb")).collect())
}
