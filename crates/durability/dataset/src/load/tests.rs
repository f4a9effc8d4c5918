//! Tests of the data that loading accepts, replaces and refuses.

use super::*;
use crate::{EntryFormat, Payload};
use tessera_rdb::value::{Hash, List, ListNode, Set, SortedSet};
use tessera_rdb::{
    Checksum, Compression, Limits, Options, Value, ValueRef, Version, Writer, dump, encode_entry,
    parse_dump,
};
use tessera_store::{KeyspaceOptions, Lookup, NewValue, Placement, StringRef};

const NOW: Millis = Millis(1_700_000_000_000);

fn keyspace() -> Keyspace {
    let placement = Placement::Local;
    Keyspace::new(KeyspaceOptions { databases: 2, placement, seed: 5, threads: 1 })
}

fn options() -> LoadOptions {
    LoadOptions::of(&Config::default(), &[], NOW)
}

fn put(keyspace: &Keyspace, db: usize, key: &[u8], value: &[u8]) {
    let hash = keyspace.locate(key);
    let mut global = keyspace.enter(0);
    let mut guard = global.lock(hash.slot());
    match guard.lookup(db, key, hash) {
        Lookup::Vacant(vacant) => vacant.insert(NewValue::String(value), None, 0),
        Lookup::Found(_) => panic!("it is new"),
    }
}

fn get(keyspace: &Keyspace, db: usize, key: &[u8]) -> Option<Vec<u8>> {
    let hash = keyspace.locate(key);
    let mut global = keyspace.enter(0);
    let guard = global.lock(hash.slot());
    let entry = guard.entry(db, key, hash)?;
    match entry.string()? {
        StringRef::Integer(number) => Some(number.to_string().into_bytes()),
        StringRef::Bytes(bytes) => Some(bytes.to_vec()),
    }
}

/// A file with the keys of a keyspace, all of which are in this database there.
fn file_of(keyspace: &Keyspace, db: u32) -> Vec<u8> {
    let format = EntryFormat::of(&Config::default(), keyspace, Version::V11, NOW);
    let mut entries = Vec::new();
    keyspace.enter(0).for_each_free_slot(&tessera_store::WaitBudget::unlimited(), |guard| {
        guard.for_each(0, |entry| format.encode(&mut entries, entry));
    });
    let mut writer = Writer::new(Vec::new(), Version::V11, Checksum::On).expect("memory");
    writer.aux(b"repl-stream-db", b"1").expect("memory");
    writer.select_db(db).expect("memory");
    writer.entries(&entries).expect("memory");
    writer.finish().expect("memory")
}

#[test]
fn all_keys_of_a_file_are_there_after_it() {
    let (from, to) = (keyspace(), keyspace());
    put(&from, 0, b"a", b"1");
    put(&from, 0, b"b", b"two");
    put(&to, 1, b"a", b"before");
    let file = file_of(&from, 1);
    let mut target = Target::Shared { keyspace: &to, thread: 0 };
    let loaded = load(&*file, &mut target, &options(), &mut Story::default());
    let loaded = loaded.expect("it is whole");
    let found = (loaded.keys, loaded.stream_db, loaded.expired, loaded.bytes);
    assert_eq!(found, (2, 1, 0, file.len() as u64));
    assert_eq!(get(&to, 1, b"a").as_deref(), Some(&b"1"[..]), "it is replaced");
    assert_eq!(get(&to, 1, b"b").as_deref(), Some(&b"two"[..]));

    // The same where the caller has everything for itself; what is there can be kept.
    let mut global = to.enter_exclusive();
    let refuse = LoadOptions { existing: Existing::Refuse, ..options() };
    let again = load(&*file, &mut Target::Alone(&mut global), &refuse, &mut ());
    assert!(matches!(again, Err(LoadError::Exists(_))), "{again:?}");
    drop(global.flush(None));
    let again = load(&*file, &mut Target::Alone(&mut global), &refuse, &mut ());
    assert_eq!(again.expect("nothing is there").keys, 2);
}

#[test]
fn what_is_cut_or_changed_or_of_another_database_is_refused() {
    let from = keyspace();
    (0..50).for_each(|n| put(&from, 0, format!("key:{n}").as_bytes(), b"value"));
    let file = file_of(&from, 0);
    let refused = |bytes: &[u8]| {
        let to = keyspace();
        let mut target = Target::Shared { keyspace: &to, thread: 0 };
        load(bytes, &mut target, &options(), &mut ()).expect_err("it is refused")
    };
    for end in (0..file.len()).step_by(37) {
        assert!(matches!(refused(&file[..end]), LoadError::Format(_)), "cut at {end}");
    }
    let mut changed = file.clone();
    let middle = changed.len() / 2;
    changed[middle] ^= 1;
    refused(&changed);
    let error = refused(&file_of(&from, 2)).to_string();
    assert_eq!(error, "the data has a database 2, this server has 2 (directive 'databases')");
}

/// An observer that records its calls. It stops the load after `stop_after` calls, if set.
#[derive(Default)]
struct Story {
    notices: Vec<String>,
    progress: Vec<Progress>,
    stop_after: Option<usize>,
}

impl Observer for Story {
    fn notice(&mut self, notice: Notice<'_>) {
        self.notices.push(format!("{notice:?}"));
    }

    fn progress(&mut self, progress: Progress) -> ControlFlow<()> {
        self.progress.push(progress);
        match self.stop_after {
            Some(calls) if self.progress.len() >= calls => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// A file of strings, each with its expiry, that begins with what servers say about it.
fn file_with(entries: &[(&[u8], Option<Millis>)]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new(), Version::V10, Checksum::On).expect("memory");
    writer.aux(b"redis-ver", b"7.0.15").expect("memory");
    writer.aux(b"repl-offset", b"77").expect("memory");
    writer.function(b"#!lua name=f", Compression::Off).expect("memory");
    writer.select_db(0).expect("memory");
    let mut bytes = Vec::new();
    for (key, expiry) in entries {
        let value = ValueRef::String(b"value");
        encode_entry(&mut bytes, key, *expiry, None, value, Compression::Off);
    }
    writer.entries(&bytes).expect("memory");
    writer.finish().expect("memory")
}

#[test]
fn a_primary_leaves_expired_keys_out_and_a_replica_keeps_them() {
    let file = file_with(&[
        (b"eternal", None),
        (b"old", Some(Millis(NOW.0 - 1))),
        (b"due", Some(NOW)),
        (b"ancient", Some(Millis(0))),
    ]);
    for (expired, keys, dropped) in [(Expired::Drop, 2, 2), (Expired::Keep, 4, 0)] {
        let to = keyspace();
        let options = LoadOptions { expired, ..options() };
        let mut target = Target::Shared { keyspace: &to, thread: 0 };
        let loaded = load(&*file, &mut target, &options, &mut ()).expect("it is whole");
        assert_eq!((loaded.keys, loaded.expired), (keys, dropped));
        assert_eq!(get(&to, 0, b"old").is_some(), expired == Expired::Keep);
        assert_eq!(get(&to, 0, b"due").as_deref(), Some(&b"value"[..]), "not before its time");
    }
}

#[test]
fn what_follows_the_data_begins_where_it_ends() {
    let file = file_with(&[(b"key", None)]);
    let with_more = [&file[..], b"*1\r\n$4\r\nPING\r\n"].concat();
    let to = keyspace();
    let mut story = Story::default();
    let mut target = Target::Shared { keyspace: &to, thread: 0 };
    let loaded = load(&*with_more, &mut target, &options(), &mut story).expect("it is whole");
    assert_eq!(&with_more[loaded.bytes as usize..], b"*1\r\n$4\r\nPING\r\n");
    assert_eq!(loaded.origin.redis_version.as_deref(), Some("7.0.15"));
    assert_eq!(loaded.origin.repl_offset, Some(tessera_slot::Offset(77)));
    assert_eq!(story.notices.len(), 1, "{:?}", story.notices);

    let mut reader = BatchReader::new(&*with_more, 2, &options()).expect("a header");
    let mut batch = Batch::default();
    while reader.fill(&mut batch, &mut ()).expect("it is whole") {}
    let (rest, read_ahead) = reader.into_parts();
    assert_eq!([&read_ahead[..], rest].concat(), b"*1\r\n$4\r\nPING\r\n");
}

#[test]
fn an_observer_hears_often_enough_and_can_stop_the_load() {
    let keys: Vec<Vec<u8>> = (0..20_000).map(|n| format!("key:{n}").into_bytes()).collect();
    let entries: Vec<(&[u8], _)> = keys.iter().map(|key| (&key[..], None)).collect();
    let file = file_with(&entries);
    let run = |stop_after| {
        let to = keyspace();
        let mut story = Story { stop_after, ..Story::default() };
        let mut target = Target::Shared { keyspace: &to, thread: 0 };
        let result = load(&*file, &mut target, &options(), &mut story);
        (result, story.progress)
    };
    let (loaded, progress) = run(None);
    assert_eq!(loaded.expect("it is whole").keys, 20_000);
    let steps = progress.windows(2).map(|pair| pair[1].bytes - pair[0].bytes);
    assert!(steps.max().expect("several calls") < 128 << 10, "{progress:?}");
    assert!(progress.is_sorted_by_key(|progress| progress.keys));
    let (stopped, progress) = run(Some(2));
    assert!(matches!(stopped, Err(LoadError::Stopped)), "{stopped:?}");
    assert_eq!(progress.len(), 2);
}

/// A value of each type whose small form is read without an allocation, and of one that is not.
#[test]
fn small_and_large_values_of_every_type_are_taken_in() {
    let listpack = |texts: &[&[u8]]| {
        let mut listpack = tessera_collections::Listpack::new();
        texts.iter().for_each(|text| listpack.push(text));
        listpack.as_bytes().to_vec()
    };
    let long = vec![b'x'; 3000];
    let repeated = b"tessera ".repeat(1000);
    let bytes = |text: &[u8]| Value::String(text.to_vec());
    let small = listpack(&[b"a", b"1", b"b", b"2"]);
    let large = listpack(&[b"a", b"1", &long, b"2"]);
    let intset = b"\x02\0\0\0\x02\0\0\0\x01\0\x02\0".to_vec();
    let mut values = vec![bytes(b"12345"), bytes(&long), bytes(&repeated), bytes(b"text")];
    for pack in [small, large] {
        values.extend([
            Value::Hash(Hash::Listpack(pack.clone())),
            Value::SortedSet(SortedSet::Listpack(pack.clone())),
            Value::Set(Set::Listpack(pack.clone())),
            Value::List(List::Nodes(vec![ListNode::Packed(pack.clone())])),
            Value::List(List::Nodes(vec![ListNode::Packed(pack), ListNode::Plain(long.clone())])),
        ]);
    }
    values.push(Value::Set(Set::Intset(intset)));
    values.push(Value::List(List::Nodes(vec![ListNode::Plain(long.clone())])));
    for compression in [Compression::Off, Compression::Lzf] {
        let mut entries = Vec::new();
        for (index, value) in values.iter().enumerate() {
            let key = index.to_string();
            encode_entry(&mut entries, key.as_bytes(), None, None, value, compression);
        }
        let mut writer = Writer::new(Vec::new(), Version::V11, Checksum::On).expect("memory");
        writer.entries(&entries).expect("memory");
        let file = writer.finish().expect("memory");
        let to = keyspace();
        let mut target = Target::Shared { keyspace: &to, thread: 0 };
        let loaded = load(&*file, &mut target, &options(), &mut ()).expect("it is whole");
        assert_eq!(loaded.keys, values.len() as u64);
        for (index, value) in values.iter().enumerate() {
            let key = index.to_string();
            let hash = to.locate(key.as_bytes());
            let mut global = to.enter(0);
            let guard = global.lock(hash.slot());
            let entry = guard.entry(0, key.as_bytes(), hash).expect("it is there");
            let again = dump(Payload::of(&entry), Options { version: Version::V11, compression });
            // A loaded value is dumped as it was read, unless it has become a hash table.
            let read = parse_dump(&again, Limits::default()).expect("ours");
            let there = crate::take_in(read, &options().thresholds).expect("ours");
            let meant = crate::take_in(value.clone(), &options().thresholds).expect("valid");
            assert_eq!(format!("{there:?}").len(), format!("{meant:?}").len(), "value {index}");
        }
    }
}

#[test]
fn a_protected_key_is_refused_only_where_it_could_be_evicted() {
    let file = b"REDIS0017\0\x01a\x011\xf1\0\x01k\x01v\xff\0\0\0\0\0\0\0\0";
    let (to, mut story) = (keyspace(), Story::default());
    let mut target = Target::Shared { keyspace: &to, thread: 0 };
    load(&file[..], &mut target, &options(), &mut story).expect("nothing is evicted");
    assert_eq!(get(&to, 0, b"k").as_deref(), Some(&b"v"[..]));
    assert_eq!(story.notices, ["Protection(1)"]);

    let evicting = LoadOptions { evicts: true, ..options() };
    let error = load(&file[..], &mut target, &evicting, &mut story).expect_err("it is refused");
    assert!(error.to_string().starts_with("key 'k' is protected from eviction"), "{error}");
}
