//! The two halves of loading: entries are read into batches, and batches are put into the keyspace.

use super::{Existing, Expired, LoadError, LoadOptions, Loaded, Notice, Observer, Origin, Target};
use crate::Refused;
use crate::value::take_in_packed;
use std::io::Read;
use tessera_collections::AnyCollection;
use tessera_memory::Scope;
use tessera_rdb::{Item, Limits, Packed, PackedEntry, Reader, SourceVersion};
use tessera_slot::Millis;
use tessera_store::Value;
use tessera_store::{KeyHash, Lookup, NewValue, SharedGuard};

/// Bytes of a string at most: its length and what stands before it fit 32 bits.
pub(crate) const LONGEST_STRING: u64 = u32::MAX as u64 - (64 << 10);
/// A batch is full when it has taken this many bytes of the input, or so many of short texts.
const BATCH_BYTES: usize = 64 << 10;
/// Entries of a batch at most.
const BATCH_ENTRIES: usize = 1024;
/// Entries that are prefetched, and put in under one hold of the global lock: few enough that
/// nobody waits for long.
const GROUP: usize = 32;

/// Entries that have been read, to be put into a keyspace.
#[derive(Default)]
pub struct Batch {
    /// Keys, and values that are short.
    texts: Vec<u8>,
    entries: Vec<(usize, PackedEntry)>,
}

/// Reads an RDB stream batch by batch.
pub struct BatchReader<R> {
    reader: Reader<R>,
    databases: usize,
    now: Millis,
    drops: Expired,
    evicts: bool,
    db: usize,
    expired: u64,
    stream_db: usize,
    origin: Origin,
    is_complete: bool,
}

impl<R: Read> BatchReader<R> {
    /// Reads and checks the header. `databases`: how many the keyspace has.
    ///
    /// # Errors
    /// [`LoadError::Format`].
    pub fn new(
        input: R,
        databases: usize,
        options: &LoadOptions,
    ) -> Result<BatchReader<R>, LoadError> {
        Ok(BatchReader {
            reader: Reader::with_check(input, Limits { string: LONGEST_STRING }, options.versions)?,
            databases,
            now: options.now,
            drops: options.expired,
            evicts: options.evicts,
            db: 0,
            expired: 0,
            stream_db: 0,
            origin: Origin::default(),
            is_complete: false,
        })
    }

    /// The version in the header.
    pub fn version(&self) -> SourceVersion {
        self.reader.version()
    }

    /// Bytes read so far.
    pub fn offset(&self) -> u64 {
        self.reader.offset()
    }

    /// Keys so far that had expired ([`Expired::Drop`]).
    pub fn expired(&self) -> u64 {
        self.expired
    }

    /// The summary of the load, given the number of keys that were stored.
    pub fn loaded(&self, keys: u64) -> Loaded {
        Loaded {
            keys,
            expired: self.expired,
            bytes: self.offset(),
            stream_db: self.stream_db,
            origin: self.origin.clone(),
        }
    }

    /// The input, and the bytes that were read from it beyond the end of the data.
    pub fn into_parts(self) -> (R, Vec<u8>) {
        self.reader.into_parts()
    }

    /// Fills a batch again. False: it is the last one, the data is complete and its checksum right.
    /// After an error the batch may have entries, which are as good as those before.
    ///
    /// # Errors
    /// [`LoadError::Format`], [`LoadError::Database`] and [`LoadError::Protected`].
    pub fn fill(
        &mut self,
        batch: &mut Batch,
        observer: &mut impl Observer,
    ) -> Result<bool, LoadError> {
        batch.clear();
        let end = self.offset() + BATCH_BYTES as u64;
        while !self.is_complete && !batch.is_full() && self.offset() < end {
            let before = batch.texts.len();
            let packed = {
                let _scope = Scope::data();
                self.reader.next_packed(&mut batch.texts)?
            };
            match packed {
                Packed::Entry(entry) if self.evicts && self.reader.protected_keys() > 0 => {
                    return Err(LoadError::Protected(batch.texts[entry.key].to_vec()));
                }
                Packed::Entry(entry) => {
                    let is_expired = self.is_expired(&entry);
                    self.expired += u64::from(is_expired);
                    if is_expired && self.origin.repl_id.is_none() {
                        batch.texts.truncate(before);
                    } else {
                        batch.entries.push((self.db, entry));
                    }
                }
                Packed::Item(item) => self.take(item, observer)?,
            }
        }
        Ok(!self.is_complete)
    }

    fn is_expired(&self, entry: &PackedEntry) -> bool {
        self.drops == Expired::Drop && entry.expires_at.is_some_and(|at| at < self.now)
    }

    fn take(&mut self, item: Item, observer: &mut impl Observer) -> Result<(), LoadError> {
        match item {
            Item::SelectDb(index) => self.db = self.database(index.into())?,
            Item::Function(code) => observer.notice(Notice::Function(&code)),
            Item::Aux { name, value } => {
                self.origin.note(&name, &value);
                if name == b"repl-stream-db" {
                    // A primary that gives no valid number here sends SELECT first.
                    self.stream_db = self.database(self.origin.stream_db.unwrap_or(0))?;
                }
            }
            Item::End => {
                self.is_complete = true;
                if let keys @ 1.. = self.reader.protected_keys() {
                    observer.notice(Notice::Protection(keys));
                }
            }
            Item::Entry(_) => unreachable!("entries come packed"),
            Item::SlotImport { job, slots } => {
                self.origin.note_import(&job, &slots);
                observer.notice(Notice::SlotImport(&slots));
            }
            Item::ModuleAux(aux) if aux.id.has_indexes() => self.origin.module_aux.push(aux),
            Item::ModuleAux(aux) => observer.notice(Notice::ModuleAux(aux.id)),
            Item::ResizeDb { .. } | Item::SlotInfo { .. } => {}
        }
        Ok(())
    }

    fn database(&self, found: u64) -> Result<usize, LoadError> {
        let here = self.databases;
        let known = usize::try_from(found).ok().filter(|&db| db < here);
        known.ok_or(LoadError::Database { found, here })
    }
}

/// An entry on its way into the keyspace.
struct Ready<'t> {
    db: usize,
    key: &'t [u8],
    hash: KeyHash,
    value: NewValue<'t>,
    expiry: Option<Millis>,
    access: u32,
}

impl Batch {
    fn clear(&mut self) {
        self.texts.clear();
        self.entries.clear();
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= BATCH_ENTRIES || self.texts.len() >= BATCH_BYTES
    }

    /// Puts all entries into the keyspace; gives how many there were. The batch is empty then, and
    /// its memory can be filled again.
    ///
    /// # Errors
    /// [`LoadError::Value`] and [`LoadError::Exists`]. Some entries may have been put in, the
    /// others are lost.
    pub fn insert(
        &mut self,
        target: &mut Target<'_, '_>,
        options: &LoadOptions,
        observer: &mut impl Observer,
    ) -> Result<u64, LoadError> {
        let Batch { texts, entries } = self;
        let mut keys = 0;
        // While the memory that one group needs is on its way, the values of the next are made.
        let [mut coming, mut next, mut here] = [(); 3].map(|()| Vec::with_capacity(GROUP));
        let mut entries = entries.drain(..).peekable();
        while entries.peek().is_some() || !next.is_empty() {
            for (db, entry) in entries.by_ref().take(GROUP) {
                coming.extend(make_ready(db, entry, texts, target, options, observer)?);
            }
            keys += coming.len() as u64;
            let keyspace = target.keyspace();
            coming.iter().for_each(|ready: &Ready<'_>| keyspace.prefetch_bucket(ready.hash));
            next.iter().for_each(|ready: &Ready<'_>| keyspace.prefetch_insert(ready.hash));
            put(&mut here, target, options.existing)?;
            std::mem::swap(&mut next, &mut here);
            std::mem::swap(&mut coming, &mut next);
        }
        put(&mut here, target, options.existing)?;
        Ok(keys)
    }
}

/// Makes the value of an entry, and asks for the memory of the key's slot; `None`: it is passed
/// over.
fn make_ready<'t>(
    db: usize,
    entry: PackedEntry,
    texts: &'t [u8],
    target: &Target<'_, '_>,
    options: &LoadOptions,
    observer: &mut impl Observer,
) -> Result<Option<Ready<'t>>, LoadError> {
    let PackedEntry { offset, key, expires_at: expiry, eviction, value } = entry;
    let key = &texts[key];
    let keyspace = target.keyspace();
    let hash = keyspace.locate(key);
    keyspace.prefetch_slot(hash);
    let scope = Scope::data();
    let mut value = match take_in_packed(value, texts, &options.thresholds) {
        Ok(value) => value,
        Err(Refused::Empty) => {
            drop(scope);
            observer.notice(Notice::EmptyKey(key));
            return Ok(None);
        }
        Err(reason) => return Err(LoadError::Value { key: key.to_vec(), offset, reason }),
    };
    // In files of old modules, a renamed value may still have its former name.
    if let NewValue::Owned(Value::Collection(AnyCollection::Module(module))) = &mut value {
        module.store_as(key);
    }
    let access = target.access(eviction, options.now);
    Ok(Some(Ready { db, key, hash, value, expiry, access }))
}

fn put(
    group: &mut Vec<Ready<'_>>,
    target: &mut Target<'_, '_>,
    existing: Existing,
) -> Result<(), LoadError> {
    let mut entered;
    let global: &mut SharedGuard<'_> = match target {
        Target::Shared { keyspace, thread } => {
            entered = keyspace.enter_to_wait(*thread);
            &mut entered
        }
        Target::Alone(global) => global.as_shared(),
    };
    for Ready { db, key, hash, value, expiry, access } in group.drain(..) {
        let mut guard = global.lock(hash.slot());
        match guard.lookup(db, key, hash) {
            Lookup::Vacant(vacant) => vacant.insert(value, expiry, access),
            Lookup::Found(mut found) if existing == Existing::Replace => {
                found.replace(value, expiry, access);
            }
            Lookup::Found(_) => return Err(LoadError::Exists(key.to_vec())),
        }
    }
    Ok(())
}
