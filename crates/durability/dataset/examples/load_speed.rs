//! Measures how fast an RDB file is loaded: makes files, and loads them with one thread or several.
//!
//! ```text
//! cargo build --profile dist -p tessera-dataset --example load_speed
//! load_speed make FILE KEYS strings|mixed|cluster   # cluster: strings, in the order of slots
//! load_speed load FILE [INSERTERS] [cluster]        # 0 inserters: one thread does everything
//! load_speed parse FILE                             # reading alone, nothing is kept
//! ```
//!
//! Real servers load the same files: they log `DB loaded from disk: N seconds`.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::sync::Mutex;
use std::sync::mpsc;
use std::time::Instant;
use tessera_collections::Listpack;
use tessera_config::Config;
use tessera_dataset::{Batch, BatchReader, LoadOptions, Target, load};
use tessera_rdb::value::{Hash, List, ListNode, Set, SortedSet};
use tessera_rdb::{Checksum, Compression, Value, ValueRef, Version, Writer, encode_entry};
use tessera_slot::{Millis, Slot};
use tessera_store::{CountingAlloc, Keyspace, KeyspaceOptions, Placement};

#[global_allocator]
static ALLOCATOR: CountingAlloc = CountingAlloc;

/// Batches that have been read and wait for an inserter.
const QUEUE: usize = 16;
const NOW: Millis = Millis(1_800_000_000_000);

fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match args[..] {
        ["make", path, keys, kind] => make(path, keys.parse().expect("a number"), kind),
        ["load", path, ref rest @ ..] => {
            let inserters = rest.first().map_or(0, |count| count.parse().expect("a number"));
            let is_cluster = rest.contains(&"cluster");
            measure(path, inserters, is_cluster);
        }
        ["parse", path] => parse(path),
        _ => eprintln!("load_speed make FILE KEYS KIND | load FILE [INSERTERS] | parse FILE"),
    }
}

/// Numbers without a pattern that LZF could use.
struct Noise(u64);

impl Noise {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb) ^ (mixed >> 31)
    }

    fn text(&mut self, len: usize) -> Vec<u8> {
        const LETTERS: &[u8; 64] =
            b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_";
        (0..len).map(|_| LETTERS[(self.next() >> 58) as usize]).collect()
    }
}

fn make(path: &str, keys: u64, kind: &str) {
    let out = BufWriter::with_capacity(1 << 20, File::create(path).expect("a file"));
    let mut writer = Writer::new(out, Version::V10, Checksum::On).expect("a disk");
    writer.aux(b"redis-ver", b"7.0.15").expect("a disk");
    writer.select_db(0).expect("a disk");
    writer.resize_db(keys, 0).expect("a disk");
    let mut noise = Noise(1);
    let mut numbers: Vec<u64> = (0..keys).collect();
    let key = |number: u64| format!("key:{number:012}").into_bytes();
    match kind {
        "cluster" => numbers.sort_by_key(|&number| Slot::of_key(&key(number))),
        // As in the tables of a server: in no order.
        _ => (1..numbers.len()).rev().for_each(|at| {
            numbers.swap(at, (noise.next() % (at as u64 + 1)) as usize);
        }),
    }
    let mut entries = Vec::new();
    for number in numbers {
        let key = key(number);
        if kind == "mixed" {
            let value = mixed(number, &mut noise);
            encode_entry(&mut entries, &key, None, None, &value, Compression::Lzf);
        } else {
            let value = noise.text(64);
            let value = ValueRef::String(&value);
            encode_entry(&mut entries, &key, None, None, value, Compression::Lzf);
        }
        if entries.len() > 1 << 20 {
            writer.entries(&entries).expect("a disk");
            entries.clear();
        }
    }
    writer.entries(&entries).expect("a disk");
    writer.finish().expect("a disk").flush().expect("a disk");
}

/// A small hash, list, set of words, set of integers or sorted set.
fn mixed(number: u64, noise: &mut Noise) -> Value {
    let mut listpack = Listpack::new();
    match number % 5 {
        0 => {
            for field in [&b"name"[..], b"mail", b"age", b"city", b"visits"] {
                listpack.push(field);
                listpack.push(&noise.text(10));
            }
            Value::Hash(Hash::Listpack(listpack.as_bytes().to_vec()))
        }
        1 => {
            (0..8).for_each(|_| listpack.push(&noise.text(12)));
            Value::List(List::Nodes(vec![ListNode::Packed(listpack.as_bytes().to_vec())]))
        }
        2 => Value::Set(Set::Members((0..6).map(|_| noise.text(12)).collect())),
        3 => {
            let mut bytes = vec![8, 0, 0, 0, 8, 0, 0, 0];
            let mut at = noise.next() as i64 >> 4;
            for _ in 0..8 {
                at += 1 + (noise.next() >> 50) as i64;
                bytes.extend_from_slice(&at.to_le_bytes());
            }
            Value::Set(Set::Intset(bytes))
        }
        _ => {
            for score in 0..6 {
                listpack.push(&noise.text(10));
                listpack.push(format!("{}", score * 1000 + (noise.next() >> 55)).as_bytes());
            }
            Value::SortedSet(SortedSet::Listpack(listpack.as_bytes().to_vec()))
        }
    }
}

fn measure(path: &str, inserters: usize, is_cluster: bool) {
    let placement = if is_cluster { Placement::Cluster } else { Placement::Local };
    let threads = inserters.max(1);
    let keyspace = Keyspace::new(KeyspaceOptions { databases: 16, placement, seed: 7, threads });
    let before = tessera_store::used_memory();
    let started = Instant::now();
    let keys = match inserters {
        0 => {
            let mut target = Target::Shared { keyspace: &keyspace, thread: 0 };
            let file = File::open(path).expect("a file");
            load(file, &mut target, &options(), &mut ()).expect("it is whole").keys
        }
        _ => load_together(path, &keyspace, inserters),
    };
    let seconds = started.elapsed().as_secs_f64();
    let bytes = (tessera_store::used_memory() - before) as f64;
    println!(
        "{keys} keys in {seconds:.3} s: {:.0} thousand a second, {:.1} bytes a key",
        keys as f64 / seconds / 1000.0,
        bytes / keys as f64
    );
    // Freeing all of it is not what is measured.
    std::process::exit(0);
}

fn options() -> LoadOptions {
    LoadOptions::of(&Config::default(), &[], NOW)
}

/// One thread reads, others insert; batches that are used up go back to be filled again.
fn load_together(path: &str, keyspace: &Keyspace, inserters: usize) -> u64 {
    let options = options();
    let file = File::open(path).expect("a file");
    let mut reader = BatchReader::new(file, keyspace.databases(), &options).expect("an RDB file");
    let (full, to_insert) = mpsc::sync_channel::<Batch>(QUEUE);
    let (empty, to_fill) = mpsc::channel::<Batch>();
    let to_insert = Mutex::new(to_insert);
    std::thread::scope(|scope| {
        let inserters: Vec<_> = (0..inserters)
            .map(|thread| {
                let (to_insert, empty, options) = (&to_insert, empty.clone(), &options);
                scope.spawn(move || {
                    let mut keys = 0;
                    let mut target = Target::Shared { keyspace, thread };
                    loop {
                        let batch = to_insert.lock().expect("no panic").recv();
                        let Ok(mut batch) = batch else { return keys };
                        keys += batch.insert(&mut target, options, &mut ()).expect("valid");
                        let _ = empty.send(batch);
                    }
                })
            })
            .collect();
        let mut more = true;
        while more {
            let mut batch = to_fill.try_recv().unwrap_or_default();
            more = reader.fill(&mut batch, &mut ()).expect("it is whole");
            full.send(batch).expect("inserters are there");
        }
        drop(full);
        inserters.into_iter().map(|inserter| inserter.join().expect("no panic")).sum()
    })
}

fn parse(path: &str) {
    let started = Instant::now();
    let file = File::open(path).expect("a file");
    let mut reader = BatchReader::new(file, 16, &options()).expect("an RDB file");
    let mut batch = Batch::default();
    while reader.fill(&mut batch, &mut ()).expect("it is whole") {}
    println!("read in {:.3} s", started.elapsed().as_secs_f64());
}
