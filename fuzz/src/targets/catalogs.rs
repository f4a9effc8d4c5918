//! The catalog of search indexes in logs and files, and the search messages between nodes.

use crate::{Meter, Vary};
use std::sync::LazyLock;
use tessera_peer::search::{self as wire, Command, Extras, PartRequest, Request, Response, Slots};
use tessera_peer::wire::{Call, Origin};
use tessera_search::Catalog;
use tessera_slot::SlotSet;

/// The memory that a message may take: serde reserves up to 1 MiB for each nested sequence.
const FIXED_BYTES: usize = 4 << 20;
const BYTES_PER_BYTE: usize = 256;

const CHANGES: [&str; 9] = [
    "FT.CREATE a PREFIX 1 p SCHEMA t TAG n NUMERIC",
    "FT.ALIASADD x a",
    "FT.CONFIG SET TIMEOUT 5",
    "FT.CREATE b SCHEMA t TEXT",
    "FT.ALTER x SCHEMA ADD g GEO",
    "FT.DROPINDEX b",
    "FT.SYNUPDATE a g one two",
    "FT.DICTADD d one two",
    "FT.DICTDEL d one",
];

/// Runs the commands that this catalog allows.
fn change(catalog: &mut Catalog) {
    for line in CHANGES {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        catalog.apply(catalog.changes_of(&words, 7).unwrap_or_default());
    }
}

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let mut catalog = Catalog::default();
    change(&mut catalog);
    catalog
});

static NOTES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| vec![CATALOG.encode()]);

static MESSAGES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let call = Call::new(0, Origin::Client, [&b"FT.SEARCH"[..], b"a", b"*"]);
    let extras = Extras { defaults: vec![("TIMEOUT".into(), "5".into())], ..Extras::default() };
    let command = Command { call, user: b"u".to_vec().into(), is_resp3: true, extras };
    let part = PartRequest {
        command: command.clone(),
        slots: Slots::of(&SlotSet::FULL),
        importing: Slots::default(),
        excluded: vec![1, 2],
        statistics: None,
        elapsed: 3,
    };
    vec![
        wire::to_bytes(&Request::Change(CATALOG.clone(), command)),
        Request::Part(Box::new(part)).encode(),
        wire::to_bytes(&Response::Unavailable("CLUSTERDOWN".to_owned())),
    ]
});

/// Notes and messages: refused, or written again as what they were read as.
pub fn search_catalogs(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let (note, message) = (vary.input(&NOTES), vary.input(&MESSAGES));
    let meter = Meter::start();
    if let Some(mut catalog) = Catalog::decode(&note) {
        assert_eq!(Catalog::decode(&catalog.encode()).as_ref(), Some(&catalog));
        let mut other = CATALOG.clone();
        other.merge(catalog.clone());
        catalog.merge(CATALOG.clone());
        assert_eq!(catalog, other, "the order of a merge does not matter");
        change(&mut catalog);
        drop(catalog.excerpt(b"x").settings(&[]));
    }
    if let Some(request) = Request::decode(&message) {
        assert_eq!(Request::decode(&request.encode()).as_ref(), Some(&request));
        if let Request::Part(part) = request {
            let slots = part.slots.to_set();
            assert_eq!(Slots::of(&slots).to_set(), slots);
        }
    }
    if let Some(response) = wire::decode::<Response>(&message) {
        assert_eq!(wire::decode(&wire::to_bytes(&response)), Some(response));
    }
    let allowed = FIXED_BYTES + BYTES_PER_BYTE * (note.len() + message.len());
    assert!(meter.peak() <= allowed, "{} bytes", meter.peak());
}
