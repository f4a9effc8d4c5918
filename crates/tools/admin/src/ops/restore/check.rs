//! The first reading of a backup: checks every file, and notes what the cluster must support.
//!
//! Nothing is kept for a key, unless its slot was moving and it may be in two files.

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap};
use std::io::{self, Read};
use std::time::Instant;

use sha2::{Digest as _, Sha256};
use tessera_datatype::{ModuleId, Type};
use tessera_rdb::{Item, Piece, Reader, Step, ValueType};
use tessera_search::{Catalog, Takeover};
use tessera_slot::{Millis, Slot};

use super::super::manifest::{Hasher, Sum};
use super::counts::Tally;
use super::source::{Backup, Snapshot, damaged, unreadable};
use super::{Error, append_only, shown};
use crate::ops::{Event, Operator, Phase, Progress};
use crate::storage::{Location, OpenFile};

/// The expiry of what never expires.
pub(super) const NEVER: Millis = Millis(u64::MAX);

/// The contents of a backup.
pub(super) struct Contents {
    /// The same for all copies of a backup, wherever they are.
    pub(super) fingerprint: String,
    /// The keys that are to be written.
    pub(super) tally: Tally,
    pub(super) expired: u64,
    /// Keys in a file that neither owns nor imports their slot.
    left_out: u64,
    /// Keys for which another file's copy counts.
    duplicates: u64,
    /// The code of the function libraries, by their names.
    pub(super) functions: BTreeMap<String, Vec<u8>>,
    /// The definitions of search indexes.
    pub(super) indexes: Catalog,
    /// The longest thing that the cluster must take as one string: its bytes, and its key.
    pub(super) longest: (u64, String),
    /// The same among the values that Tessera can take in parts.
    pub(super) longest_with_parts: (u64, String),
    /// The types that Tessera has built in.
    types: Vec<Type>,
    /// The number of keys that link to a key in another slot, and one such link.
    broken_links: Option<(u64, String)>,
    /// A key with hash fields that expire.
    pub(super) expiring_hash: Option<String>,
    /// A key for the id of each type of module value.
    pub(super) modules: BTreeMap<u64, String>,
    pub(super) warnings: Vec<String>,
    /// The copy that counts of each key in a moving slot, by [`digest`].
    copies: HashMap<[u8; 16], KeyCopy>,
    now: Millis,
}

/// A key in one file.
struct KeyCopy {
    file: usize,
    database: u32,
    /// When the key is gone. `None`: it is an empty collection, which old files can have.
    ends_at: Option<Millis>,
}

/// A file that is read for a meter. It may also compute its checksum.
pub(super) struct Watched<'a> {
    pub(super) file: OpenFile,
    pub(super) progress: &'a dyn Fn(u64),
    pub(super) hasher: Option<&'a mut Hasher>,
}

/// A function that adds up the bytes read of all files, and reports the progress.
pub(super) fn meter(operator: &dyn Operator, phase: Phase, total: u64) -> impl Fn(u64) {
    let begun = Instant::now();
    let done = Cell::new(0);
    move |bytes| {
        done.set(done.get() + bytes);
        let progress = Progress::of_bytes(phase, done.get(), total, begun.elapsed());
        operator.report(Event::Progress(progress));
    }
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read(buffer)?;
        if let Some(hasher) = &mut self.hasher {
            hasher.update(&buffer[..count]);
        }
        (self.progress)(count as u64);
        Ok(count)
    }
}

/// Reads all files. Keys that expire by `now` count as expired.
pub(super) fn check(
    operator: &dyn Operator,
    backup: &Backup,
    types: &[Type],
    now: Millis,
) -> Result<Contents, Error> {
    let mut contents = Contents::new(types, now);
    let progress = meter(operator, Phase::Checking, backup.bytes());
    let mut sums = Vec::new();
    for (index, snapshot) in backup.files.iter().enumerate() {
        let (file, mut hasher) = (snapshot.file.at(0), Hasher::default());
        let source = Watched { file, progress: &progress, hasher: Some(&mut hasher) };
        let read = snapshot.reader(source).and_then(|reader| contents.read(backup, index, reader));
        // A wrong checksum explains any other error, so it comes first.
        if read.is_ok() || snapshot.sum.is_some() {
            sums.push(
                finish_sum(&snapshot.path, &snapshot.file, hasher, snapshot.sum.as_ref())?.sha256,
            );
        }
        read?;
    }
    sums.sort();
    contents.fingerprint = Sum::of(sums.concat().as_bytes()).sha256[..32].to_owned();
    let copies = std::mem::take(&mut contents.copies);
    copies.values().for_each(|copy| contents.count(copy));
    contents.copies = copies;
    if let Some((count, example)) = &contents.broken_links {
        contents.warnings.push(format!(
            "{count} time series are linked to a key in another slot, such as {example}. A \
             cluster does not run these compaction rules. Give both keys the same hash tag."
        ));
    }
    Ok(contents)
}

/// Adds the unread rest of a file to its checksum, and compares that with the manifest's.
fn finish_sum(
    path: &Location,
    file: &OpenFile,
    mut hasher: Hasher,
    expected: Option<&Sum>,
) -> Result<Sum, Error> {
    let (mut file, mut buffer) = (file.at(hasher.bytes), vec![0; 64 << 10]);
    while let count @ 1.. = file.read(&mut buffer).map_err(|error| unreadable(path, &error))? {
        hasher.update(&buffer[..count]);
    }
    let sum = hasher.finish();
    if expected.is_some_and(|expected| *expected != sum) {
        return Err(damaged(path));
    }
    Ok(sum)
}

/// The facts about one value.
#[derive(Default)]
struct Facts {
    /// When its last element expires.
    ends_at: Option<Millis>,
    longest: u64,
    has_expiring_field: bool,
    module: Option<u64>,
}

impl Facts {
    /// `read`: bytes of the value that are read so far.
    fn note(&mut self, piece: &Piece<'_>, read: u64, now: Millis) {
        let mut ends_at = NEVER;
        let len = match *piece {
            Piece::Bytes(bytes) => self.longest + bytes.len() as u64,
            Piece::Element(text) | Piece::Member(text) | Piece::Scored(text, _) => text.size(),
            Piece::Field(field, value, at) => {
                ends_at = at.unwrap_or(NEVER);
                self.has_expiring_field |= at.is_some_and(|at| at > now);
                field.size().max(value.size())
            }
            Piece::Node(_) | Piece::StreamRest(_) => 0,
            Piece::Module(id) => {
                self.module = Some(id);
                super::commands::payload_len(read)
            }
        };
        self.longest = self.longest.max(len);
        self.ends_at = self.ends_at.max(Some(ends_at));
    }
}

impl Contents {
    fn new(types: &[Type], now: Millis) -> Contents {
        Contents {
            fingerprint: String::new(),
            tally: Tally::new(now),
            expired: 0,
            left_out: 0,
            duplicates: 0,
            functions: BTreeMap::new(),
            indexes: Catalog::default(),
            longest: (0, String::new()),
            longest_with_parts: (0, String::new()),
            types: types.to_vec(),
            broken_links: None,
            expiring_hash: None,
            modules: BTreeMap::new(),
            warnings: Vec::new(),
            copies: HashMap::new(),
            now,
        }
    }

    fn read(
        &mut self,
        backup: &Backup,
        index: usize,
        mut reader: Reader<impl Read>,
    ) -> Result<(), Error> {
        let file = &backup.files[index];
        let (mut key, mut database, now) = (Vec::new(), 0, self.now);
        let (mut left_out, mut example) = (0, None);
        loop {
            let step = reader.next_key(&mut key).map_err(|why| file.explain(why.into(), None))?;
            let head = match step {
                Step::Key(head) => head,
                Step::Item(Item::End) => break,
                Step::Item(item) => {
                    self.note_item(file, item, &mut database)?;
                    continue;
                }
            };
            let facts = self.read_value(&mut reader, &key, head.kind);
            let facts = facts.map_err(|error| file.explain(error, Some(&key)))?;
            let slot = Slot::of_key(&key);
            if !file.owned.contains(slot) && !file.imported.contains(slot) {
                left_out += 1;
                example.get_or_insert_with(|| shown(&key));
                continue;
            }
            let ends_at = facts.ends_at.map(|at| at.min(head.expires_at.unwrap_or(NEVER)));
            if ends_at > Some(now) {
                self.note_needs(&key, &facts);
            }
            let copy = KeyCopy { file: index, database, ends_at };
            match backup.moving.contains(slot) {
                true => self.choose(&key, copy, file.owned.contains(slot)),
                false => self.count(&copy),
            }
        }
        if let keys @ 1.. = reader.protected_keys() {
            let lost = "lose the protection from eviction that BLESS gave them";
            self.warnings.push(format!("{keys} keys of {} {lost}.", file.path));
        }
        let (source, buffered) = reader.into_parts();
        append_only::check_rest(&file.path, Read::chain(&buffered[..], source))?;
        self.left_out += left_out;
        self.warnings.extend(example.map(|key| {
            let path = &file.path;
            format!(
                "Left out {left_out} keys of {path}, such as {key}: its node lacked their slots."
            )
        }));
        Ok(())
    }

    fn note_item(&mut self, file: &Snapshot, item: Item, database: &mut u32) -> Result<(), Error> {
        let path = &file.path;
        match item {
            Item::SelectDb(number) => *database = number,
            Item::Function(code) => {
                let nameless = || Error::Said(format!("{path}: a function library has no name."));
                let name = library_name(&code).ok_or_else(nameless)?;
                if *self.functions.entry(name.clone()).or_insert_with(|| code.clone()) != code {
                    self.warnings.push(format!(
                        "The function library {name} differs in {path}: an earlier file's counts."
                    ));
                }
            }
            Item::Aux { name, value } if name == b"tessera-indexes" => {
                let unreadable =
                    || Error::Said(format!("{path}: its search indexes are from a newer release."));
                self.indexes.merge(Catalog::decode(&value).ok_or_else(unreadable)?);
            }
            Item::ModuleAux(aux) if aux.id.has_indexes() => {
                let takeover = Takeover::of_aux(&self.indexes, &aux);
                self.indexes.apply(takeover.changes);
                takeover.warnings.into_iter().for_each(|warning| self.warn_once(warning));
            }
            Item::ModuleAux(aux) => {
                let id = aux.id;
                let module = id.describe_module();
                self.warn_once(format!(
                    "Left out the auxiliary data of {module}, of the type {id}. Any indexes or \
                     settings that it holds are not restored. The keys are not affected."
                ));
            }
            _ => {}
        }
        Ok(())
    }

    fn warn_once(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// The built-in type that loads values with this id.
    pub(super) fn type_of(&self, id: ModuleId) -> Option<&Type> {
        self.types.iter().find(|it| (it.loader.reads)(id))
    }

    fn read_value(
        &mut self,
        reader: &mut Reader<impl Read>,
        key: &[u8],
        kind: ValueType,
    ) -> Result<Facts, Error> {
        let mut facts = Facts::default();
        let start = reader.offset();
        if kind != ValueType::Module {
            reader.read_value(kind, &mut |piece, at| {
                facts.note(&piece, at - start, self.now);
                Ok::<(), Error>(())
            })?;
            return Ok(facts);
        }
        let with_links = |id| self.type_of(id).filter(|it| it.has_links);
        let (id, items) = reader.read_module(kind, &|id| with_links(id).is_some())?;
        facts.note(&Piece::Module(id.0), reader.offset() - start, self.now);
        let Some((of_type, items)) = with_links(id).zip(items) else { return Ok(facts) };
        let value = (of_type.loader.load)(id.version(), items)
            .map_err(|what| tessera_rdb::Error::Corrupt { offset: start, what })?;
        let mut apart = None;
        value.value().linked_keys(&mut |linked| {
            if Slot::of_key(linked) != Slot::of_key(key) {
                apart = Some(format!("{} and {}", shown(key), shown(linked)));
            }
        });
        if let Some(example) = apart {
            self.broken_links.get_or_insert((0, example)).0 += 1;
        }
        Ok(facts)
    }

    fn note_needs(&mut self, key: &[u8], facts: &Facts) {
        let longest = facts.longest.max(key.len() as u64);
        let of_type = facts.module.and_then(|id| self.type_of(ModuleId(id)));
        let has_parts = of_type.is_some_and(|it| it.has_parts);
        let record = if has_parts { &mut self.longest_with_parts } else { &mut self.longest };
        if longest > record.0 {
            *record = (longest, shown(key));
        }
        if facts.has_expiring_field {
            self.expiring_hash.get_or_insert_with(|| shown(key));
        }
        if let Some(id) = facts.module {
            self.modules.entry(id).or_insert_with(|| shown(key));
        }
    }

    /// Notes a key of a moving slot. The copy of the slot's owner wins.
    fn choose(&mut self, key: &[u8], copy: KeyCopy, is_owner: bool) {
        let digest = digest(copy.database, key);
        let is_known = self.copies.contains_key(&digest);
        self.duplicates += u64::from(is_known);
        if is_owner || !is_known {
            self.copies.insert(digest, copy);
        }
    }

    fn count(&mut self, copy: &KeyCopy) {
        match copy.ends_at {
            Some(at) if at > self.now => self.tally.add(copy.database, at),
            Some(_) => self.expired += 1,
            None => {}
        }
    }

    /// Whether this file has the copy that counts of a key in a moving slot.
    pub(super) fn is_chosen(&self, file: usize, database: u32, key: &[u8]) -> bool {
        self.copies.get(&digest(database, key)).is_some_and(|copy| copy.file == file)
    }

    pub(super) fn counts(&self) -> super::Counts {
        super::Counts {
            keys: self.tally.keys(),
            databases: self.tally.databases().collect(),
            expired: self.expired,
            duplicates: self.duplicates,
            left_out: self.left_out,
            functions: self.functions.len(),
            in_cluster: None,
        }
    }
}

/// Stands for a key of any length.
fn digest(database: u32, key: &[u8]) -> [u8; 16] {
    let digest = Sha256::new().chain_update(database.to_le_bytes()).chain_update(key).finalize();
    std::array::from_fn(|at| digest[at])
}

/// The name in the first line of a library: `#!lua name=mine`.
fn library_name(code: &[u8]) -> Option<String> {
    let line = String::from_utf8_lossy(code.split(|&byte| byte == b'\n').next()?);
    let mut options = line.split_whitespace().filter_map(|word| word.split_once('='));
    let (_, name) =
        options.find(|(option, _)| option.trim_matches('"').eq_ignore_ascii_case("name"))?;
    Some(name.trim_matches(['"', '\'']).to_owned())
}
