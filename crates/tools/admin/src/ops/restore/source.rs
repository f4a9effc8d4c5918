//! The files of a backup, and the slots that each has keys for.

use std::fmt::Display;
use std::io::{self, Read};

use serde_json::Value;
use tessera_client::reason;
use tessera_rdb::{Limits, Reader, Unwrapped};
use tessera_slot::{SLOT_COUNT, Slot, SlotSet};

use super::super::manifest::{self, Cut, Manifest, NODES, SETTINGS, Sum};
use super::{Error, append_only, shown};
use crate::ops::SavedSettings;
use crate::storage::{Listing, Location, OpenFile};

/// The longest key or listpack that is read. Strings and elements have no limit.
pub(super) const LIMITS: Limits = Limits { string: u32::MAX as u64 };

/// A backup whose files are there.
pub(super) struct Backup {
    pub(super) files: Vec<Snapshot>,
    pub(super) settings: Option<SavedSettings>,
    /// The number of slots that had no primary.
    pub(super) missing_slots: usize,
    /// Slots that a file imports, so that a key may be in two files.
    pub(super) moving: SlotSet,
    pub(super) warnings: Vec<String>,
}

/// An RDB file.
pub(super) struct Snapshot {
    pub(super) path: Location,
    pub(super) file: OpenFile,
    pub(super) bytes: u64,
    /// Its size and checksum in the manifest.
    pub(super) sum: Option<Sum>,
    /// Its keys in other slots than these and the imported ones are left out.
    pub(super) owned: SlotSet,
    pub(super) imported: SlotSet,
}

/// The error for a file that cannot be used.
pub(super) fn unreadable(path: &impl Display, error: &io::Error) -> Error {
    Error::Said(format!("Cannot read {path}: {}.", reason(error)))
}

/// The error for a file with the wrong checksum.
pub(super) fn damaged(path: &Location) -> Error {
    Error::Said(format!("{path} is damaged: its SHA-256 is not the manifest's."))
}

impl Backup {
    /// The backup in a directory, or in a single file.
    pub(super) fn find(path: &Location) -> Result<Backup, Error> {
        if !path.is_folder().map_err(|error| unreadable(path, &error))? {
            let snapshot = Snapshot::whole(path.clone())?;
            // An append-only file may have no snapshot at all.
            append_only::check_rest(path, snapshot.file.at(0))?;
            append_only::check_increments(path)?;
            return Ok(Backup::of(vec![snapshot]));
        }
        let listing = path.list().map_err(|error| unreadable(path, &error))?;
        if listing.has(manifest::INCOMPLETE) {
            return Err(Error::Said(format!(
                "The backup in {path} is being written or was interrupted: it has the file {}.",
                manifest::INCOMPLETE
            )));
        }
        let manifest =
            Manifest::read(path).map_err(|error| unreadable(&path.join(manifest::NAME), &error))?;
        if let Some(manifest) = manifest {
            return Backup::with_manifest(path, manifest);
        }
        if listing.has(NODES) {
            let nodes = path.join(NODES);
            let bytes = nodes.read().map_err(|error| unreadable(&nodes, &error))?;
            return Backup::without_manifest(path, &listing, primaries(&nodes, &bytes)?);
        }
        match listing.names().filter(|name| name.ends_with(".rdb")).collect::<Vec<_>>()[..] {
            [name @ "dump.rdb"] => {
                let mut backup = Backup::of(vec![Snapshot::whole(path.join(name))?]);
                let is_log = |name| matches!(name, "appendonlydir" | "appendonly.aof");
                if listing.names().chain(listing.folders.iter().map(String::as_str)).any(is_log) {
                    backup.warnings.push(format!(
                        "Only dump.rdb is restored. The append-only file in {path} may have newer \
                         writes. {}",
                        append_only::REMEDY
                    ));
                }
                Ok(backup)
            }
            _ => Err(Error::Said(format!(
                "{path} is no backup: it has neither {} nor {NODES}, nor dump.rdb as its only RDB \
                 file. To restore one RDB file, name it.",
                manifest::NAME
            ))),
        }
    }

    fn with_manifest(directory: &Location, manifest: Manifest) -> Result<Backup, Error> {
        let mut nodes = Vec::new();
        let mut settings = None;
        for listed in manifest.files.iter().filter(|listed| listed.shard.is_none()) {
            let path = directory.join(&listed.name);
            let bytes = path.read().map_err(|error| unreadable(&path, &error))?;
            if Sum::of(&bytes) != listed.sum {
                return Err(damaged(&path));
            }
            if listed.name.ends_with(NODES) {
                nodes = primaries(&path, &bytes)?;
            } else if listed.name.ends_with(SETTINGS) {
                let wrong = || Error::Said(format!("{path} does not list users and directives."));
                settings = Some(SavedSettings::parse(&bytes).ok_or_else(wrong)?);
            }
        }
        let missing_slots = manifest.missing_slots();
        let mut files = Vec::new();
        for listed in manifest.files {
            let Some(shard) = listed.shard else { continue };
            let mut file = Snapshot::whole(directory.join(&listed.name))?;
            if file.bytes != listed.sum.bytes {
                return Err(Error::Said(format!(
                    "{} is damaged: it has {} bytes, and the manifest says {}.",
                    file.path, file.bytes, listed.sum.bytes
                )));
            }
            file.imported = imported_by(&shard.node, &nodes);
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
        Ok(Backup { settings, missing_slots, ..Backup::of(files) })
    }

    fn without_manifest(
        directory: &Location,
        listing: &Listing,
        primaries: Vec<Primary>,
    ) -> Result<Backup, Error> {
        let mut files = Vec::new();
        for primary in &primaries {
            // The name begins with the product that made the backup.
            let ending = format!("-node-{}-{}.rdb", primary.address, primary.id);
            let found: Vec<_> = listing.names().filter(|name| name.ends_with(&ending)).collect();
            let [name] = found[..] else {
                return Err(Error::Said(format!(
                    "{} has {} files named *{ending}, and needs one: {NODES} names that primary.",
                    directory,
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

    fn of(mut files: Vec<Snapshot>) -> Backup {
        let count = files.len();
        files.iter_mut().for_each(|snapshot| snapshot.file.share_memory(count));
        let moving = files.iter().flat_map(|file| file.imported.iter()).collect();
        let covered: SlotSet = files.iter().flat_map(|file| file.owned.iter()).collect();
        let missing_slots = SLOT_COUNT - covered.len();
        Backup { files, settings: None, missing_slots, moving, warnings: Vec::new() }
    }

    /// The size of all snapshots, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.files.iter().map(|file| file.bytes).sum()
    }
}

impl Snapshot {
    /// A file all of whose keys count.
    fn whole(path: Location) -> Result<Snapshot, Error> {
        let (owned, imported) = (Slot::all().collect(), SlotSet::EMPTY);
        let (file, bytes) = path.open().map_err(|error| unreadable(&path, &error))?;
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
        let path = &self.path;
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

/// The primaries in the content of a nodes.json.
fn primaries(path: &Location, bytes: &[u8]) -> Result<Vec<Primary>, Error> {
    let json = manifest::parse_json(bytes).map_err(|error| unreadable(path, &error))?;
    let nodes = json.as_array().into_iter().flatten();
    let primaries: Option<Vec<Primary>> =
        nodes.filter(|node| node["replicate"].is_null()).map(primary).collect();
    let wrong = || Error::Said(format!("{path} does not describe a cluster's nodes."));
    primaries.filter(|primaries| !primaries.is_empty()).ok_or_else(wrong)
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
