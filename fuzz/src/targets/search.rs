//! Search: requests, expressions, and the parts and statistics that shards send.

use crate::Vary;
use std::cell::Cell;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tessera_index::{Definition, Index, Record, Scope, Value};
use tessera_resp::{Protocol, Reply};
use tessera_search::{Catalog, Error, Request, Settings, Shard, ShardResult, Statistics};
use tessera_slot::{Slot, SlotSet};

const SCHEMA: &str = "SCHEMA t TEXT SORTABLE k TAG n NUMERIC g GEO \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

/// Command lines, whose arguments are separated by spaces. Any four letters are a vector.
static REQUESTS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "FT.SEARCH i red|blue WITHSCORES WITHSORTKEYS RETURN 4 t k AS x SORTBY k DESC LIMIT 1 3",
        "FT.SEARCH i red SUMMARIZE FIELDS 1 t FRAGS 2 LEN 1 HIGHLIGHT TAGS < > FILTER n 0 (5",
        "FT.SEARCH i @n:[0\t3]=>[KNN\t2\t@v\t$q\tAS\td] SORTBY d PARAMS 2 q aaaa DIALECT 2",
        "FT.AGGREGATE i * LOAD * APPLY split(@k) AS s GROUPBY 2 @s @t REDUCE STDDEV 1 n \
         REDUCE QUANTILE 2 n 0.5 REDUCE FIRST_VALUE 4 t BY n DESC REDUCE RANDOM_SAMPLE 2 s 2 \
         REDUCE TOLIST 1 g REDUCE MAX 1 n AS m SORTBY 2 @m DESC MAX 3 FILTER @m>0",
        "FT.AGGREGATE i red ADDSCORES SCORER BM25STD.NORM LOAD 3 @n AS m LIMIT 1 2",
        "FT.HYBRID i SEARCH red YIELD_SCORE_AS a VSIM @v $q KNN 2 K 3 FILTER @k:{x} \
         YIELD_SCORE_AS b COMBINE LINEAR 4 ALPHA 1 BETA 2 LOAD 2 @n @__score PARAMS 2 q aaaa",
        "FT.TAGVALS i k",
        "FT.INFO i",
        "FT.PROFILE i SEARCH LIMITED QUERY red LIMIT 0 2",
        "FT.SPELLCHECK i rad|@t:bleu DISTANCE 2 TERMS INCLUDE d TERMS EXCLUDE d DIALECT 2",
    ]
    .map(Vec::from)
    .into()
});

static EXPRESSIONS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "!(@n + 1e2) * -2 ^ @n % 3 <= inf || @t != 'a\\'b' && exists(@k)",
        "format('%s %s%%', substr(upper(@t), -3, 2), split(@k, ',', ' '))",
        "parsetime(timefmt(@n * 1e9, '%c %V %j'), '%a %b %e %T %Y') + month(@n) + dayofyear(1e15)",
        "case(contains(@t, 'e') > 1, geodistance(@g, 1, 2), to_number(to_str(log(@n))))",
    ]
    .map(Vec::from)
    .into()
});

static INDEX: LazyLock<Index> = LazyLock::new(|| {
    let definition = Definition::parse(&words(SCHEMA.as_bytes())).expect("the schema is valid");
    let index = Index::new(b"i", Arc::new(definition), 1);
    for key in b'0'..b'6' {
        index.put(&[key], Slot::of_key(&[key]), &record(key));
    }
    index
});

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
    let mut catalog = Catalog::default();
    for line in ["FT.CREATE i SCHEMA t TEXT", "FT.SYNUPDATE i g red green", "FT.DICTADD d rod"] {
        catalog.apply(catalog.changes_of(&words(line.as_bytes()), 0).expect("it is valid"));
    }
    catalog
});

fn words(line: &[u8]) -> Vec<&[u8]> {
    line.split(|&byte| byte == b' ').collect()
}

fn record(key: u8) -> Record {
    let text = ["red green", "blue", "red red blue"][usize::from(key % 3)];
    let fields: [(&str, &[u8]); 5] =
        [("t", text.as_bytes()), ("k", b"x,y"), ("n", &[key]), ("g", b"1,2"), ("v", &[key; 4])];
    let fields = fields.map(|(name, value)| (Vec::from(name), value.to_vec()));
    Record { value: Value::Hash(fields.into()), deadline: None }
}

/// A shard with six documents, of which one has been deleted and one changed since they matched.
struct Six<'a> {
    stop: &'a dyn Fn() -> bool,
}

impl Shard for Six<'_> {
    fn index(&self) -> &Index {
        &INDEX
    }

    fn scope(&self) -> Scope<'_> {
        Scope { slots: &SlotSet::FULL, may_read: None, is_private: false, stop: self.stop }
    }

    fn clock_us(&self) -> u64 {
        0
    }

    fn load(&self, key: &[u8], _: Option<&[Vec<u8>]>) -> Result<Option<Record>, Error> {
        Ok((key != b"1").then(|| record(if key == b"2" { b'9' } else { key[0] })))
    }
}

/// Runs a request. `carry` takes the bytes of its statistics and of its part to the other side.
fn run(args: &[&[u8]], carry: &mut dyn FnMut(Vec<u8>) -> Vec<u8>) -> Result<(), Error> {
    let polls = Cell::new(0);
    let stop = || polls.replace(polls.get() + 1) > 200;
    let shard = Six { stop: &stop };
    let mut settings = Settings::default();
    settings.set(b"MAX_QUERY_MEMORY", b"1000000")?;
    let request = Request::parse(args, INDEX.definition(), &settings, &CATALOG)?;
    let mut statistics = request.statistics(&shard)?;
    statistics.add(&Statistics::decode(&carry(statistics.encode()))?);
    let part = request.run(&shard, Some(&statistics))?;
    assert_eq!(ShardResult::decode(&part.encode()).as_ref(), Ok(&part));
    let other = ShardResult::decode(&carry(part.encode()))?;
    let answer = request.finish(vec![part, other], &CATALOG, &stop)?;
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        let mut reply = Reply::new(protocol);
        answer.write(&mut reply, Duration::ZERO);
        assert!(reply.buf.ends_with(b"\r\n"));
    }
    Ok(())
}

/// The command lines of FT.SEARCH, FT.AGGREGATE and FT.HYBRID.
pub fn search_requests(bytes: &[u8]) {
    let line = Vary::new(bytes).input(&REQUESTS);
    let outcome = run(&words(&line), &mut |bytes| bytes);
    assert!(outcome.is_ok() || !REQUESTS.contains(&line), "{outcome:?}");
}

/// The expressions of APPLY and FILTER.
pub fn search_expressions(bytes: &[u8]) {
    let text = Vary::new(bytes).input(&EXPRESSIONS);
    let outcome = run(&[b"FT.AGGREGATE", b"i", b"*", b"APPLY", &text], &mut |bytes| bytes);
    assert!(outcome.is_ok() || !EXPRESSIONS.contains(&text), "{outcome:?}");
}

/// The statistics and the part of another shard.
pub fn search_parts(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let line = &REQUESTS[vary.below(REQUESTS.len())];
    let _ = run(&words(line), &mut |bytes| if vary.flag() { vary.input(&[bytes]) } else { bytes });
}
