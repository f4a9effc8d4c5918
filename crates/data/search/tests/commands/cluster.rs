//! A cluster of shards on maps, and replies as short texts.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tessera_index::{Definition, Index, Record, Scope, Value};
use tessera_json::{Document, Limits};
use tessera_resp::{Protocol, Reply};
use tessera_search::{Answer, Catalog, Error, Request, Settings, Shard, ShardResult, Statistics};
use tessera_slot::{Slot, SlotSet};

pub(crate) struct MapShard {
    index: Index,
    is_alone: bool,
    records: BTreeMap<Vec<u8>, Record>,
    stop: Box<dyn Fn() -> bool>,
    pub(crate) watched: Option<SlotSet>,
    pub(crate) counted: RefCell<BTreeSet<Vec<u8>>>,
    pub(crate) loads: Cell<usize>,
}

impl Shard for MapShard {
    fn index(&self) -> &Index {
        &self.index
    }

    fn scope(&self) -> Scope<'_> {
        Scope { slots: &SlotSet::FULL, may_read: None, is_private: false, stop: &self.stop }
    }

    fn load(&self, key: &[u8], fields: Option<&[Vec<u8>]>) -> Result<Option<Record>, Error> {
        self.loads.set(self.loads.get() + 1);
        let mut record = self.records.get(key).cloned();
        if let (Some(Record { value: Value::Hash(all), .. }), Some(wanted)) = (&mut record, fields)
        {
            all.retain(|(name, _)| wanted.contains(name));
        }
        Ok(record)
    }

    /// Each load takes a millisecond.
    fn clock_us(&self) -> u64 {
        1000 * self.loads.get() as u64
    }

    fn is_alone(&self) -> bool {
        self.is_alone
    }

    fn watched_slots(&self) -> Option<&SlotSet> {
        self.watched.as_ref()
    }

    fn counted(&self, key: &[u8], _: Slot) {
        self.counted.borrow_mut().insert(key.to_vec());
    }
}

pub(crate) struct Cluster {
    pub(crate) definition: Arc<Definition>,
    pub(crate) settings: Settings,
    pub(crate) catalog: Catalog,
    pub(crate) shards: Vec<MapShard>,
}

/// The arguments in a line. Backticks quote, and `<1,2>` is a vector of 32-bit floats.
pub(crate) fn words(line: &str) -> Vec<Vec<u8>> {
    let word = |word: &str| match word.strip_prefix('<').and_then(|it| it.strip_suffix('>')) {
        Some(list) => {
            list.split(',').flat_map(|it| it.parse::<f32>().unwrap().to_le_bytes()).collect()
        }
        None => Vec::from(word),
    };
    let pieces = line.split('`').enumerate().flat_map(|(position, piece)| match position % 2 {
        0 => piece.split_whitespace().map(word).collect(),
        _ => vec![Vec::from(piece)],
    });
    pieces.collect()
}

pub(crate) fn borrowed(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

/// A JSON document, or the names and values of a hash.
pub(crate) fn record(text: &str) -> Record {
    let value = if text.starts_with('{') {
        Value::Json(Document::parse(text.as_bytes(), &Limits::CLIENT, None).unwrap())
    } else {
        Value::Hash(words(text).chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect())
    };
    Record { value, deadline: None }
}

impl Cluster {
    pub(crate) fn new(shards: usize, definition: &str) -> Cluster {
        let definition = Arc::new(Definition::parse(&words(definition)).unwrap());
        let shard = |_| MapShard {
            index: Index::new(b"i", Arc::clone(&definition), 1),
            is_alone: shards == 1,
            records: BTreeMap::new(),
            stop: Box::new(|| false),
            watched: None,
            counted: RefCell::default(),
            loads: Cell::new(0),
        };
        let shards = (0..shards).map(shard).collect();
        Cluster { definition, settings: Settings::default(), catalog: Catalog::default(), shards }
    }

    /// Changes the catalog.
    pub(crate) fn define(&mut self, line: &str) {
        self.catalog.apply(self.catalog.changes_of(&borrowed(&words(line)), 0).unwrap());
    }

    fn shard_of(&mut self, key: &str) -> &mut MapShard {
        let position = Slot::of_key(key.as_bytes()).index() % self.shards.len();
        &mut self.shards[position]
    }

    pub(crate) fn put(&mut self, key: &str, text: &str) {
        self.shard_of(key).index.put(key.as_bytes(), Slot::of_key(key.as_bytes()), &record(text));
        self.change_unnoticed(key, Some(text));
    }

    /// Changes or deletes a document as if that happened after it was matched.
    pub(crate) fn change_unnoticed(&mut self, key: &str, text: Option<&str>) {
        let records = &mut self.shard_of(key).records;
        match text {
            Some(text) => records.insert(key.into(), record(text)),
            None => records.remove(key.as_bytes()),
        };
    }

    pub(crate) fn run_out_of_time(&mut self) {
        self.shards.iter_mut().for_each(|shard| shard.stop = Box::new(|| true));
    }

    /// The documents that have been loaded since the last call.
    pub(crate) fn take_loads(&self) -> usize {
        self.shards.iter().map(|shard| shard.loads.take()).sum()
    }

    pub(crate) fn request(&self, line: &str) -> Result<Request, Error> {
        Request::parse(&borrowed(&words(line)), &self.definition, &self.settings, &self.catalog)
    }

    /// Runs a request. Statistics and parts are encoded on their way.
    pub(crate) fn answer(&self, line: &str) -> Result<Answer, Error> {
        let request = self.request(line)?;
        let mut sum = Statistics::default();
        let is_summed = request.needs_statistics() && self.shards.len() > 1;
        for shard in self.shards.iter().filter(|_| is_summed) {
            sum.add(&Statistics::decode(&request.statistics(shard)?.encode())?);
        }
        let part =
            |shard| ShardResult::decode(&request.run(shard, is_summed.then_some(&sum))?.encode());
        let parts = self.shards.iter().map(|shard| part(shard)).collect::<Result<_, _>>()?;
        request.finish(parts, &self.catalog, &|| false)
    }

    pub(crate) fn ask_in(&self, protocol: Protocol, line: &str) -> String {
        written(protocol, |reply| {
            self.answer(line).map(|answer| answer.write(reply, Duration::from_millis(2)))
        })
    }

    pub(crate) fn ask(&self, line: &str) -> String {
        self.ask_in(Protocol::Resp2, line)
    }

    pub(crate) fn check(&self, cases: &[(&str, &str)]) {
        for (line, expected) in cases {
            assert_eq!(self.ask(line), *expected, "{line} on {} shards", self.shards.len());
        }
    }
}

/// The error, or the reply as text: `[array]`, `{map}`, `(set)`, `:integer`, `,double` and `nil`.
pub(crate) fn written(
    protocol: Protocol,
    write: impl FnOnce(&mut Reply) -> Result<(), Error>,
) -> String {
    let mut reply = Reply::new(protocol);
    if let Err(error) = write(&mut reply) {
        assert!(reply.buf.is_empty(), "an error follows a part of a reply");
        return error.to_string();
    }
    let mut rest = &reply.buf[..];
    let text = render(&mut rest);
    assert!(rest.is_empty(), "more follows the reply {text}");
    text
}

fn render(rest: &mut &[u8]) -> String {
    let end = rest.windows(2).position(|pair| pair == b"\r\n").expect("a value follows");
    let kind = rest[0];
    let line = String::from_utf8_lossy(&rest[1..end]).into_owned();
    *rest = &rest[end + 2..];
    let count = line.parse().unwrap_or(0);
    let mut items = |count| (0..count).map(|_| render(rest)).collect::<Vec<_>>().join(" ");
    match kind {
        b'*' => format!("[{}]", items(count)),
        b'~' => format!("({})", items(count)),
        b'%' => format!("{{{}}}", items(2 * count)),
        b'_' => "nil".into(),
        b'$' if line == "-1" => "nil".into(),
        b'$' => {
            let text = String::from_utf8_lossy(&rest[..count]).into_owned();
            *rest = &rest[count + 2..];
            text
        }
        b'+' => line,
        _ => format!("{}{line}", char::from(kind)),
    }
}
