//! Tests of the additions in versions after 12 and in Valkey's versions, with handmade bytes. Each
//! addition is read, skipped, or refused with one clear error.

use tessera_collections::{Idempotence, RELEASED, Retention};
use tessera_rdb::value::{Consumer, Hash, Stream, StreamId};
use tessera_rdb::{
    Crc64, Entry, Error, Item, Limits, Packed, PackedValue, Reader, Value, parse_dump,
};
use tessera_slot::{Millis, Slot};

/// All items of a file without a checksum, up to its end.
fn read(header: &[u8], body: &[u8]) -> Result<Vec<Item>, Error> {
    let bytes = [header, body, b"\xff", &[0; 8]].concat();
    let mut reader = Reader::new(&bytes[..], Limits { string: 1 << 20 })?;
    let mut items = Vec::new();
    loop {
        match reader.next_item()? {
            Item::End => return Ok(items),
            item => items.push(item),
        }
    }
}

/// The same, of the form that loading uses.
fn read_packed(header: &[u8], body: &[u8]) -> Result<usize, Error> {
    let bytes = [header, body, b"\xff", &[0; 8]].concat();
    let mut reader = Reader::new(&bytes[..], Limits { string: 1 << 20 })?;
    let (mut texts, mut entries) = (Vec::new(), 0);
    loop {
        match reader.next_packed(&mut texts)? {
            Packed::Item(Item::End) => return Ok(entries),
            Packed::Entry(entry) => {
                assert!(entry.key.end <= texts.len());
                if let PackedValue::Blob(_, place) = entry.value {
                    assert!(place.end <= texts.len());
                }
                entries += 1;
            }
            Packed::Item(_) => {}
        }
    }
}

fn message(header: &[u8], body: &[u8]) -> String {
    let error = read(header, body).expect_err("it is refused").to_string();
    let packed = read_packed(header, body).expect_err("it is refused").to_string();
    assert_eq!(error, packed);
    // Input that is truncated anywhere gives an error, never a panic.
    for len in 0..body.len() {
        let cut = [header, &body[..len]].concat();
        let mut reader = Reader::new(&cut[..], Limits { string: 1 << 20 }).expect("a header");
        while reader.next_item().is_ok() {}
    }
    error
}

fn string(key: &[u8], value: &[u8]) -> Item {
    let value = Value::String(value.to_vec());
    Item::Entry(Entry { key: key.to_vec(), expires_at: None, eviction: None, value })
}

const KEY: &[u8] = b"\x00\x01k\x01v";

/// A hash of strings.
fn hash(key: &[u8], texts: &[&str]) -> Item {
    let value = Value::Hash(Hash::Fields { texts: texts.iter().collect(), expiries: Vec::new() });
    Item::Entry(Entry { key: key.to_vec(), expires_at: None, eviction: None, value })
}

/// A module's data in all its forms: -1, 2, a float, a double, a string, a compressed one.
const PARTS: &[u8] = b"\x01\x81\xff\xff\xff\xff\xff\xff\xff\xff\x02\x02\x03\0\0\x80\x3f\
                       \x04\0\0\0\0\0\0\xf0\x3f\x05\x03abc\x05\xc3\x06\x10\x01aa\xe0\x05\x00\x00";

#[test]
fn the_data_of_modules_beside_keys_is_read_past() {
    let aux = [&b"\xf7\x81\x00\x00\x00\x00\x00\x00\x00\x2a\x02\x02"[..], PARTS].concat();
    let items = read(b"REDIS0011", &[&aux, KEY].concat()).expect("it is read past");
    let id = tessera_collections::module::ModuleId(42);
    let skipped = tessera_collections::module::ModuleAux { id, items: Vec::new() };
    assert_eq!(items, [Item::ModuleAux(skipped), string(b"k", b"v")]);
    assert_eq!(read_packed(b"VALKEY080", &[&aux, KEY].concat()).expect("the same"), 1);

    let wrong = message(b"REDIS0011", b"\xf7\x01\x02\x02\x06");
    assert_eq!(wrong, "corrupt RDB data at byte 14: data of a module in an unknown form");
    let wrong = message(b"REDIS0011", b"\xf7\x01\x01\x02\x00");
    assert!(wrong.contains("does not say when"), "{wrong}");
}

#[test]
fn what_modules_know_about_a_key_is_read_past() {
    let meta = [&b"\xf3\x02spec"[..], PARTS, b"SPEC", b"\x00"].concat();
    let expiry = b"\xfc\xe8\x03\0\0\0\0\0\0";
    let items = read(b"REDIS0013", &[&expiry[..], &meta, KEY].concat()).expect("it is read past");
    let Item::Entry(entry) = &items[0] else { panic!("an entry: {items:?}") };
    assert_eq!((entry.expires_at, &entry.value), (Some(Millis(1000)), &Value::String(b"v".into())));

    let mut payload = [&meta[..], b"\x00\x01v\x0d\x00"].concat();
    payload.extend_from_slice(&Crc64::of(&payload).to_le_bytes());
    let value = parse_dump(&payload, Limits::default()).expect("it is read past");
    assert_eq!(value, Value::String(b"v".into()));

    let wrong = message(b"REDIS0013", b"\xf3\x08");
    assert!(wrong.contains("more classes of metadata"), "{wrong}");
    let alone = message(b"REDIS0013", b"\xf3\x00\xfe\x00");
    assert!(alone.contains("without a key"), "{alone}");
}

#[test]
fn the_slots_of_both_families_are_checked() {
    let slot = |number| Slot::new(number).expect("a slot");
    let info = Item::SlotInfo { slot: slot(16_383), keys: 5, expires: 2 };
    for (header, body) in [
        (&b"REDIS0011"[..], &b"\xfa\x09slot-info\x0916383,5,2"[..]),
        (b"REDIS0012", b"\xf4\x7f\xff\x05\x02"),
        (b"VALKEY080", b"\xf4\x7f\xff\x05\x02"),
    ] {
        let items = read(header, body).expect("the size of a slot");
        assert_eq!(items, std::slice::from_ref(&info));
    }
    for wrong in [&b"\xfa\x09slot-info\x0716384,1"[..], b"\xfa\x09slot-info\x0916384,1,0"] {
        message(b"REDIS0011", wrong);
    }
    let beyond = message(b"REDIS0012", b"\xf4\x80\x00\x00\x40\x00\x05\x02");
    assert_eq!(beyond, "corrupt RDB data at byte 15: a slot number above 16383");

    let name = [b'a'; 40];
    let import = |ranges: &[u8]| [&b"\xf3\x28"[..], &name, ranges].concat();
    let items = read(b"VALKEY080", &[&import(b"\x02\x00\x05\x07\x7f\xff"), KEY].concat());
    let slots = vec![(slot(0), slot(5)), (slot(7), slot(16_383))];
    let expected = [Item::SlotImport { job: name.to_vec(), slots }, string(b"k", b"v")];
    assert_eq!(items.expect("it is read"), expected);
    for (ranges, what) in [
        (&b"\x01\x05\x04"[..], "ends before it begins"),
        (b"\x01\x00\x80\x00\x00\x40\x00", "a slot number above 16383"),
        (b"\x80\x00\x00\x40\x01", "an import of slots that is none"),
    ] {
        let error = message(b"VALKEY080", &import(ranges));
        assert!(error.contains(what), "{error}");
    }
    assert!(message(b"VALKEY080", b"\xf3\x01a\x00").contains("that is none"), "a short name");
}

#[test]
fn numbers_mean_what_the_magic_word_says() {
    // 243 is metadata of a key in Redis' files, an import of slots in Valkey's.
    assert_eq!(read(b"REDIS0013", &[b"\xf3\x00", KEY].concat()).expect("Redis").len(), 1);
    message(b"VALKEY080", &[b"\xf3\x00", KEY].concat());
    // 242 is a template in Redis' files, a command in Valkey's.
    assert!(read(b"REDIS0015", b"\xf2\x01\x01\x01f").expect("Redis").is_empty());
    let error = message(b"VALKEY081", b"\xf2*1\r\n$4\r\nPING\r\n");
    assert!(error.contains("a command in the middle of a full synchronization"), "{error}");
    // 22 and 23 are hashes of release candidates in Redis' files.
    let redis = read(b"REDIS0012", b"\x16\x01h\x01\x00\x01f\x01v").expect("Redis");
    let valkey = read(b"VALKEY080", b"\x16\x01h\x01\x01f\x01v\xff\xff\xff\xff\xff\xff\xff\xff");
    let text = |items: &[Item]| format!("{items:?}").replace(", None", "").replace("None", "");
    assert_eq!(text(&redis), text(&valkey.expect("Valkey")));
    assert_eq!(
        message(b"VALKEY081", b"\x17\x01h\x00"),
        "key 'h' at byte 9 is a hash of paths, which is not supported"
    );
}

/// Three texts as a listpack.
fn listpack(texts: &[&[u8]]) -> Vec<u8> {
    let mut listpack = tessera_collections::Listpack::new();
    texts.iter().for_each(|text| listpack.push(text));
    let bytes = listpack.as_bytes();
    [&[bytes.len() as u8], bytes].concat()
}

#[test]
fn hashes_by_templates_are_whole_hashes() {
    let template = b"\xf2\x07\x02\x01a\x02bc";
    let packed = [&b"\x1e\x02h1"[..], &listpack(&[b"7", b"one", b"2"])].concat();
    let plain = b"\x20\x02h2\x07\x05three\xc0\x04";
    let items = read(b"REDIS0015", &[&template[..], &packed, plain].concat()).expect("hashes");
    let first = hash(b"h1", &["a", "one", "bc", "2"]);
    assert_eq!(items, [first, hash(b"h2", &["a", "three", "bc", "4"])]);
    assert_eq!(read_packed(b"REDIS0015", &[&template[..], &packed].concat()).expect("one"), 1);

    let with = |entry: &[u8]| message(b"REDIS0015", &[&template[..], entry].concat());
    for texts in [&[&b"7"[..], b"one"][..], &[b"7", b"one", b"2", b"3"], &[b"x", b"one", b"2"], &[]]
    {
        let error = with(&[&b"\x1e\x01h"[..], &listpack(texts)].concat());
        assert!(error.contains("whose listpack is none"), "{error}");
    }
    assert!(with(b"\x20\x01h\x08\x01a\x01b").contains("not in the file"), "another template");
    assert!(with(b"\xf2\x07\x01\x01a").contains("there twice"), "the same number");
    assert!(with(b"\xf2\x08\x00").contains("empty"), "no fields");
}

#[test]
fn long_field_names_of_a_template_do_not_multiply() {
    // A name of 100,000 bytes, and hashes of six bytes.
    let name = vec![b'n'; 100_000];
    let mut body = b"\xf2\x00\x01\x80\x00\x01\x86\xa0".to_vec();
    body.extend_from_slice(&name);
    body.extend(b"\x20\x01h\x00\x01v".repeat(300));
    let error = read(b"REDIS0015", &body).expect_err("it is refused").to_string();
    assert!(error.contains("far larger than the data"), "{error}");
}

/// A stream of no entries with a group that has two consumers and three pending entries.
fn stream(released: &[u8], idempotence: &[u8]) -> Vec<u8> {
    let id = |seq: u8| [&[0; 15][..], &[seq]].concat();
    let pending = |seq| [&id(seq)[..], b"\x64\0\0\0\0\0\0\0\x02"].concat();
    let consumer = |name: &[u8], owned: &[u8]| {
        [&[1][..], name, b"\x64\0\0\0\0\0\0\0", b"\x65\0\0\0\0\0\0\0", owned].concat()
    };
    [
        // No nodes, no entries, last id 0-9, first id, highest deleted id, 9 entries added.
        &b"\x01s\x00\x00\x00\x09\x00\x00\x00\x09\x09\x01"[..],
        b"\x01g\x00\x09\x05",
        &[&b"\x03"[..], &pending(1), &pending(2), &pending(3)].concat(),
        &[&b"\x02"[..], &consumer(b"a", &[&b"\x01"[..], &id(1)].concat())].concat(),
        &consumer(b"b", b"\x00"),
        released,
        idempotence,
    ]
    .concat()
}

fn read_stream(kind: u8, body: &[u8]) -> Stream {
    let items = read(b"REDIS0014", &[&[kind][..], body].concat()).expect("a stream");
    let [Item::Entry(Entry { value: Value::Stream(stream), .. })] = &items[..] else {
        panic!("one stream: {items:?}")
    };
    (**stream).clone()
}

#[test]
fn streams_of_redis_8_are_read_whole() {
    // How long and how many, a producer with two ids, one with none, two counters.
    let idempotence =
        b"\x40\x64\x40\x64\x02\x02p1\x02\x02i1\x05\x00\x02i2\x06\x01\x02p2\x00\x07\x01";
    let older = read_stream(21, &stream(b"", b""));
    assert_eq!(read_stream(26, &stream(b"", b"\x40\x64\x40\x64\0\0\0")), older);
    let mut known = Idempotence::new(Retention::DEFAULT);
    known.record(b"p1", b"i1", StreamId::new(5, 0));
    known.record(b"p1", b"i2", StreamId::new(6, 1));
    (known.added, known.duplicates) = (7, 1);
    let with_records = Stream { idempotence: Some(known), ..older.clone() };
    assert_eq!(read_stream(26, &stream(b"", idempotence)), with_records);
    assert_eq!(read_stream(27, &stream(b"\x00", idempotence)), with_records);
    let field = [b"\xfa\x0ctessera-idmp", &[idempotence.len() as u8][..], idempotence].concat();
    assert_eq!(read_stream(21, &stream(b"", &field)), with_records);

    // Entries that consumers have given back are there for whoever claims them.
    let released = [&b"\x02"[..], &[0; 15], b"\x02", &[0; 15], b"\x03"].concat();
    let newer = read_stream(27, &stream(&released, idempotence));
    let id = |seq| StreamId { ms: 0, seq };
    let nobody = Consumer {
        name: RELEASED.to_vec(),
        seen_at: Millis(0),
        active_at: None,
        pending: vec![id(2), id(3)],
    };
    assert_eq!(newer.groups[0].consumers[..2], older.groups[0].consumers);
    assert_eq!(newer.groups[0].consumers[2], nobody);
    for kind in [26, 27] {
        message(b"REDIS0014", &[&[kind][..], &stream(&released, b"\x01\x01\x09")].concat());
    }
}

#[test]
fn types_that_are_not_here_are_named_with_their_keys() {
    for (header, kind, name) in [
        (&b"REDIS0008"[..], 6, "module value"),
        (b"REDIS0015", 33, "rate limiter"),
        (b"REDIS0017", 36, "rate limiter"),
    ] {
        let body = [KEY, &[kind], b"\x04cart\x01\x02\x03"].concat();
        assert_eq!(
            message(header, &body),
            format!("key 'cart' at byte 14 is a {name}, which is not supported")
        );
    }
    assert_eq!(
        message(b"REDIS0017", b"\x25\x01k\x00"),
        "key 'k' at byte 9 has the unknown value type 37, which is not supported"
    );
}

fn payload(body: &[u8], version: u8) -> Vec<u8> {
    let mut payload = [body, &[version, 0]].concat();
    payload.extend_from_slice(&Crc64::of(&payload).to_le_bytes());
    payload
}

/// Bytes as an RDB string.
fn blob(bytes: &[u8]) -> Vec<u8> {
    [&[0x80][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

#[test]
fn versions_up_to_17_are_read_and_a_newer_one_names_the_way_out() {
    for header in [b"REDIS0016", b"REDIS0017"] {
        assert_eq!(read(header, KEY).expect("it is known"), [string(b"k", b"v")]);
    }
    assert!(parse_dump(&payload(b"\0\x01v", 17), Limits::default()).is_ok());
    for error in [
        read(b"REDIS0018", KEY).expect_err("it is too new"),
        read(b"VALKEY082", KEY).expect_err("it is too new"),
        parse_dump(&payload(b"\0\x01v", 18), Limits::default()).expect_err("it is too new"),
    ] {
        assert!(error.to_string().contains("'rdb-version-check relaxed'"), "{error}");
    }
}

#[test]
fn a_payload_brings_its_own_template() {
    let expected = Value::Hash(Hash::Fields {
        texts: ["a", "one", "bc", "2"].iter().collect(),
        expiries: Vec::new(),
    });
    for names in [&b"\x01\x02\x01a\x02bc"[..], &[&[0][..], &listpack(&[b"a", b"bc"])].concat()] {
        let packed = [&[29][..], names, &listpack(&[b"7", b"one", b"2"])].concat();
        for body in [packed, [&[31][..], names, b"\x03one\x012"].concat()] {
            assert_eq!(parse_dump(&payload(&body, 15), Limits::default()).unwrap(), expected);
        }
        let short = [&[29][..], names, &listpack(&[b"7", b"one"])].concat();
        assert!(parse_dump(&payload(&short, 15), Limits::default()).is_err());
    }
}

/// The key `b` with a bitmap of `len` bytes, whose one bucket has these 16-bit numbers.
fn bitmap(len: u16, flags: &[u8], cookie: &[u16], rest: &[u16]) -> Vec<u8> {
    let bytes = |numbers: &[u16]| Vec::from_iter(numbers.iter().flat_map(|it| it.to_le_bytes()));
    let bucket = [&1_u64.to_le_bytes()[..], &[0; 4], &bytes(cookie), flags, &bytes(rest)].concat();
    [&b"\x21\x01b"[..], &(0x4000 | len).to_be_bytes(), &blob(&bucket)].concat()
}

#[test]
fn roaring_bitmaps_are_strings() {
    let plain = |len, rest: &[u16]| bitmap(len, &[], &[12346, 0, 1, 0], rest);
    let runs = |len, rest: &[u16]| bitmap(len, &[1], &[12347, 0], rest);
    let bitset = [&[0, 12_287, 16, 0][..], &[0x0301; 4096]].concat();
    for (body, expected) in [
        (plain(13, &[0, 2, 16, 0, 7, 100, 101]), [&[1][..], &[0; 11], &[0x0c]].concat()),
        (plain(8194, &[1, 0, 16, 0, 0]), [&[0; 8192][..], &[0x80, 0]].concat()),
        (runs(4, &[0, 20, 2, 1, 1, 6, 18]), vec![0x63, 0xff, 0xff, 0x80]),
        (plain(8192, &bitset), [0x80, 0xc0].repeat(4096)),
        ([&b"\x21\x01b\x02"[..], &blob(&[0; 8])].concat(), vec![0, 0]),
    ] {
        let items = read(b"REDIS0016", &body).expect("a bitmap");
        let [Item::Entry(Entry { value: Value::Bitmap(bitmap), .. })] = &items[..] else {
            panic!("one bitmap: {items:?}")
        };
        assert_eq!(bitmap.expand(), expected);
    }
    for wrong in [
        plain(12, &[0, 2, 16, 0, 7, 100, 101]),
        plain(13, &[0, 2, 16, 0, 100, 7, 101]),
        plain(13, &[0, 3, 16, 0, 7, 100, 101]),
        runs(9000, &[0, 1, 1, 65_535, 1]),
        bitmap(1, &[], &[12346, 0, 0xffff, 0xffff], &[]),
    ] {
        assert!(message(b"REDIS0017", &wrong).contains("a malformed Roaring bitmap"));
    }
    let huge = message(b"REDIS0017", b"\x21\x01b\x80\x20\0\0\x01");
    assert!(huge.contains("a Roaring bitmap of more than 2^32 bits"), "{huge}");
}

#[test]
fn a_set_is_refused_only_if_a_member_expires() {
    let set = |kind: u8, next: u64, rest: &[u8]| {
        [&[kind, 1, b's'][..], &next.to_le_bytes(), rest].concat()
    };
    let value = Value::Set(tessera_rdb::value::Set::Members(["a", "b"].iter().collect()));
    let entry = Item::Entry(Entry { key: b"s".to_vec(), expires_at: None, eviction: None, value });
    for body in
        [set(34, 0, &listpack(&[b"a", b"0", b"b", b"0"])), set(35, 0, b"\x02\0\x01a\0\x01b")]
    {
        assert_eq!(read(b"REDIS0017", &body).expect("a set"), std::slice::from_ref(&entry));
    }
    for body in [
        set(34, 1000, &listpack(&[b"a", b"1000"])),
        set(34, 0, &listpack(&[b"a", b"0", b"b", b"1000"])),
        set(35, 1000, b"\x01\x01\x01a"),
        set(35, 0, b"\x01\x01\x01a"),
    ] {
        assert_eq!(
            message(b"REDIS0017", &body),
            "key 's' at byte 9 is a set with expiring members, which is not supported"
        );
    }
}

#[test]
fn short_back_lengths_of_redis_8_are_widened() {
    let mut standard = tessera_collections::Listpack::new();
    [&[b'x'; 16_378][..], b"next"].iter().for_each(|text| standard.push(text));
    let mut short = standard.as_bytes().to_vec();
    let back = 6 + 16_383;
    assert_eq!(short.splice(back..back + 2, [0x7f]).collect::<Vec<_>>(), [0, 0xff]);
    short[0] -= 1;
    for bytes in [&short, standard.as_bytes()] {
        let value =
            parse_dump(&payload(&[&[20][..], &blob(bytes)].concat(), 14), Limits::default());
        let expected = tessera_rdb::value::Set::Listpack(standard.as_bytes().to_vec());
        assert_eq!(value.expect("a set"), Value::Set(expected));
    }
}
