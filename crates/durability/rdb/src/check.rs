//! Checks a whole file without keeping it.
//!
//! Structure, lengths, slots and the checksum are checked as loading checks them; listpacks and
//! intsets through and through. Deliberately not here: the order within sorted sets, fields or
//! members that come twice, and whether a stream's parts fit together. Loading checks these.

use std::collections::BTreeMap;
use std::io::Read;

use tessera_collections::Listpack;
use tessera_collections::module::Loader;
use tessera_collections::set::IntSet;
use tessera_slot::Millis;

use crate::error::Error;
use crate::format::{SourceVersion, ValueType};
use crate::reader::{Item, Limits, Packed, PackedEntry, Reader};
use crate::value::{Hash, List, ListNode, PackedValue, Set, SortedSet, Value};

/// A summary of a file's contents.
#[derive(Clone, Debug)]
pub struct CheckReport {
    /// Its version; `None` if that could not be read.
    pub version: Option<SourceVersion>,
    /// Bytes that have been read.
    pub bytes: u64,
    /// Whether it has a checksum, which is right.
    pub is_checked: bool,
    /// Keys.
    pub keys: u64,
    /// Keys with an expiry.
    pub expires: u64,
    /// Keys whose expiry has passed.
    pub expired: u64,
    /// Keys that Redis protects from eviction.
    pub protected: u64,
    /// Libraries of functions.
    pub functions: u64,
    /// Keys by the user's word for their type, such as "sorted set".
    pub types: BTreeMap<&'static str, u64>,
}

/// Why a file is not all right.
#[derive(Debug)]
pub struct CheckFailure {
    /// The error that ended the check.
    pub error: Error,
    /// How far the file could be read, in bytes.
    pub offset: u64,
    /// The key whose value is wrong, if it is one.
    pub key: Option<Vec<u8>>,
    /// The summary of the data before the error.
    pub report: CheckReport,
}

/// Something that is seen while a file is checked.
#[derive(Clone, Debug)]
pub enum Seen<'a> {
    /// Anything but an entry. It ends at this byte.
    Item(u64, &'a Item),
    /// Some more entries: so many bytes and keys so far.
    Progress(u64, u64),
}

/// Keys between two reports of progress.
const STEP: u64 = 4096;

/// Checks a file. `now`, Unix ms: which keys have expired. `modules`: the types that are known.
///
/// # Errors
/// [`CheckFailure`] with all that is known; boxed, for it is large.
pub fn check(
    source: impl Read,
    now: Millis,
    modules: &[Loader],
    mut see: impl FnMut(Seen<'_>),
) -> Result<CheckReport, Box<CheckFailure>> {
    let mut report = CheckReport {
        version: None,
        bytes: 0,
        is_checked: false,
        keys: 0,
        expires: 0,
        expired: 0,
        protected: 0,
        functions: 0,
        types: BTreeMap::new(),
    };
    let fail = |error, offset, key, report: &CheckReport| {
        Err(Box::new(CheckFailure { error, offset, key, report: report.clone() }))
    };
    let mut reader = match Reader::new(source, Limits { string: u64::from(u32::MAX) }) {
        Ok(reader) => reader,
        Err(error) => return fail(error, 0, None, &report),
    };
    report.version = Some(reader.version());
    let mut texts = Vec::new();
    loop {
        texts.clear();
        let read = reader.next_packed(&mut texts);
        (report.bytes, report.is_checked) = (reader.offset(), reader.is_checked());
        report.protected = reader.protected_keys();
        let checked = match read {
            Ok(Packed::Item(item)) => {
                report.functions += u64::from(matches!(item, Item::Function(_)));
                see(Seen::Item(report.bytes, &item));
                if item == Item::End {
                    return Ok(report);
                }
                Ok(())
            }
            Ok(Packed::Entry(entry)) => take(entry, &texts, now, modules, &mut report),
            Err(error) => Err(error),
        };
        if let Err(error) = checked {
            let key = reader.key_len().map(|len| texts[..len].to_vec());
            return fail(error, report.bytes, key, &report);
        }
        if report.keys.is_multiple_of(STEP) {
            see(Seen::Progress(report.bytes, report.keys));
        }
    }
}

fn take(
    entry: PackedEntry,
    texts: &[u8],
    now: Millis,
    modules: &[Loader],
    report: &mut CheckReport,
) -> Result<(), Error> {
    let offset = entry.offset;
    let name = match entry.value {
        PackedValue::Plain(Value::Module(id, items)) => {
            let unknown = || Error::UnknownModule { offset, key: texts[entry.key].to_vec(), id };
            let loader = modules.iter().find(|loader| (loader.reads)(id)).ok_or_else(unknown)?;
            let loaded = (loader.load)(id.version(), items);
            loaded.map_err(|what| Error::Corrupt { offset, what })?.value().type_name()
        }
        PackedValue::Blob(kind, place) => {
            check_blob(kind, &texts[place], offset)?;
            kind.name()
        }
        PackedValue::Plain(value) => check_plain(&value, offset)?,
    };
    report.keys += 1;
    report.expires += u64::from(entry.expires_at.is_some());
    report.expired += u64::from(entry.expires_at.is_some_and(|at| at < now));
    *report.types.entry(name).or_default() += 1;
    Ok(())
}

fn check_blob(kind: ValueType, bytes: &[u8], offset: u64) -> Result<(), Error> {
    match kind {
        ValueType::String => Ok(()),
        ValueType::SetIntset => intset(bytes, offset),
        _ => listpack(bytes, offset),
    }
}

/// Gives the user's word for the value's type.
fn check_plain(value: &Value, offset: u64) -> Result<&'static str, Error> {
    Ok(match value {
        Value::String(_) => ValueType::String.name(),
        Value::Bitmap(_) => ValueType::Bitmap.name(),
        Value::Module(id, _) => ValueType::of_module(*id).name(),
        Value::List(list) => {
            if let List::Nodes(nodes) = list {
                for node in nodes {
                    if let ListNode::Packed(bytes) = node {
                        listpack(bytes, offset)?;
                    }
                }
            }
            ValueType::List.name()
        }
        Value::Set(set) => {
            match set {
                Set::Intset(bytes) => intset(bytes, offset)?,
                Set::Listpack(bytes) => listpack(bytes, offset)?,
                Set::Members(_) => {}
            }
            ValueType::Set.name()
        }
        Value::SortedSet(set) => {
            if let SortedSet::Listpack(bytes) = set {
                listpack(bytes, offset)?;
            }
            ValueType::ZsetBinary.name()
        }
        Value::Hash(hash) => {
            if let Hash::Listpack(bytes) | Hash::ExpiringListpack { listpack: bytes, .. } = hash {
                listpack(bytes, offset)?;
            }
            ValueType::Hash.name()
        }
        Value::Stream(stream) => {
            for node in &stream.nodes {
                listpack(&node.listpack, offset)?;
            }
            ValueType::Stream.name()
        }
    })
}

fn listpack(bytes: &[u8], offset: u64) -> Result<(), Error> {
    let what = "an entry with a listpack that is none";
    Listpack::from_bytes(bytes).map(drop).map_err(|_| Error::Corrupt { offset, what })
}

fn intset(bytes: &[u8], offset: u64) -> Result<(), Error> {
    let what = "an entry with an intset that is none";
    IntSet::from_bytes(bytes).map(drop).map_err(|_| Error::Corrupt { offset, what })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Checksum, Compression, Version, Writer, encode_entry};

    fn file(values: &[(&[u8], Option<Millis>, Value)]) -> Vec<u8> {
        let mut writer = Writer::new(Vec::new(), Version::V11, Checksum::On).expect("memory");
        writer.aux(b"redis-ver", b"7.2.4").expect("memory");
        writer.function(b"#!lua name=f", Compression::Off).expect("memory");
        writer.select_db(3).expect("memory");
        for (key, expiry, value) in values {
            let mut bytes = Vec::new();
            encode_entry(&mut bytes, key, *expiry, None, value, Compression::Off);
            writer.entries(&bytes).expect("memory");
        }
        writer.finish().expect("memory")
    }

    #[test]
    fn a_good_file_is_counted() {
        let pack = Listpack::new().as_bytes().to_vec();
        let file = file(&[
            (b"a", None, Value::String(b"1".to_vec())),
            (b"b", Some(Millis(5)), Value::Hash(Hash::Listpack(pack.clone()))),
            (b"c", Some(Millis(15)), Value::List(List::Nodes(vec![ListNode::Packed(pack)]))),
        ]);
        let mut items = 0;
        let seen = |seen: Seen<'_>| items += usize::from(matches!(seen, Seen::Item(..)));
        let report = check(&*file, Millis(10), &[], seen).expect("it is all right");
        assert_eq!((report.keys, report.expires, report.expired, report.functions), (3, 2, 1, 1));
        assert_eq!(report.bytes, file.len() as u64);
        let types: Vec<_> = report.types.into_iter().collect();
        assert_eq!(types, [("hash", 1), ("list", 1), ("string", 1)]);
        assert_eq!(items, 4, "two fields, a database, the end");
    }

    #[test]
    fn a_fault_is_reported_with_its_key() {
        let value = || Value::String(vec![b'v'; 100]);
        let good = file(&[(b"first", None, value()), (b"second", None, value())]);
        let cut =
            check(&good[..good.len() - 60], Millis(0), &[], |_| {}).expect_err("it is cut off");
        assert_eq!((cut.key.as_deref(), cut.report.keys), (Some(&b"second"[..]), 1));
        assert!(matches!(cut.error, Error::Truncated { .. }), "{}", cut.error);

        let bad = file(&[(b"k", None, Value::Set(Set::Listpack(b"none".to_vec())))]);
        let wrong = check(&*bad, Millis(0), &[], |_| {}).expect_err("no listpack");
        assert_eq!(wrong.key.as_deref(), Some(&b"k"[..]));

        let mut changed = good.clone();
        *changed.last_mut().expect("a file") ^= 1;
        let sum = check(&*changed, Millis(0), &[], |_| {}).expect_err("another checksum");
        assert!(matches!(sum.error, Error::Checksum { .. }), "{}", sum.error);
        assert_eq!((sum.key, sum.report.keys), (None, 2));
        assert_eq!(check(&b"hello"[..], Millis(0), &[], |_| {}).expect_err("none").report.keys, 0);
    }
}
