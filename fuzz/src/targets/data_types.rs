//! The types that bring their own commands: their loaders, the parts in which they move, and
//! their commands on whatever was loaded.

use crate::{Meter, Vary};
use tessera_collections::module::{Item, Items, Module, ModuleId};
use tessera_datatype::Type;
use tessera_datatype::test_host::TestHost;
use tessera_resp::Reply;
use tessera_timeseries::{FoundSeries, Query};

/// The memory that a loader may take beside its input.
const FIXED_BYTES: usize = 4 << 20;
/// The bytes that it may take for each one of its input.
const BYTES_PER_BYTE: usize = 4096;
/// The commands of larger values are not run, since the host would copy them for each one.
const LARGEST_USED: usize = 1 << 20;

/// A type, the commands that make samples of it, and those that use the key `k`.
struct Subject {
    data_type: Type,
    /// Each group of commands gives `k` a value.
    samples: &'static [&'static str],
    uses: &'static str,
}

/// Arrays.
pub fn arrays(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_array::Array>(),
        samples: &["ARSET k 0 a 1 2.5 some-longer-text", "ARINSERT k a b; ARSET k 99999999999 c"],
        uses: "ARSCAN k 0 18446744073709551614; ARINSERT k x; ARLASTITEMS k 3; ARINFO k FULL; \
               ARGREP k 0 9 RE ^(a|b)+[0-9]{1,3}$; AROP k 0 9 SUM; ARRING k 3 y; ARDELRANGE k 0 2",
    };
    subject.fuzz(bytes);
}

/// Vector sets, with their filters.
pub fn vector_sets(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_vectorset::VectorSet>(),
        samples: &[
            "VADD k VALUES 2 1 0 a SETATTR {\"n\":[1,\"x\"]}; VADD k VALUES 2 0 1 b; \
             VADD k VALUES 2 1 1 c",
            "VADD k VALUES 2 1 0 a NOQUANT M 4; VADD k VALUES 2 0 1 b NOQUANT M 4",
            "VADD k REDUCE 1 VALUES 2 1 0 a BIN; VADD k REDUCE 1 VALUES 2 -1 1 b BIN",
        ],
        uses: "VSIM k ELE a WITHSCORES FILTER (.n>1||!.m)&&'x'in[1,'x']; VEMB k b; VRANGE k - +; \
               VSIM k VALUES 2 1 2 TRUTH; VLINKS k a WITHSCORES; VINFO k; VADD k VALUES 2 3 1 d; \
               VADD k VALUES 2 3 1 a; VRANDMEMBER k -3; VREM k b",
    };
    subject.fuzz(bytes);
}

/// Time series.
pub fn time_series(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_timeseries::Series>(),
        samples: &[
            "TS.ADD k 1 1.5 CHUNK_SIZE 48 LABELS a b; TS.MADD k 2 1e9 k 70000 -3 k 70001 0.1",
            "TS.ADD k 1 1 ENCODING UNCOMPRESSED CHUNK_SIZE 48 RETENTION 99; TS.MADD k 2 2 k 3 3 k 4 4",
            "TS.CREATE k; TS.CREATE to; TS.CREATERULE k to AGGREGATION twa 10; TS.MADD k 1 1 k 15 2",
            "TS.CREATE k; TS.CREATE to; TS.CREATERULE k to AGGREGATION std.s 10 3; TS.ADD k 1 1",
        ],
        uses: "TS.RANGE k - +; TS.REVRANGE k 0 99 AGGREGATION twa 10 EMPTY; TS.INFO k DEBUG; \
               TS.ADD k 2 5 ON_DUPLICATE SUM; TS.ADD k 80000 1; TS.INCRBY k 1; TS.DEL k 0 3; \
               TS.GET k LATEST; TS.GET to LATEST",
    };
    subject.fuzz(bytes);
}

/// Cuckoo filters.
pub fn cuckoo_filters(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_sketch::Cuckoo>(),
        samples: &["CF.INSERT k CAPACITY 4 ITEMS a b c d e f g h"],
        uses: "CF.MEXISTS k a z; CF.INSERT k ITEMS a a a a a; CF.COUNT k a; CF.DEL k a; \
               CF.COMPACT k; CF.INFO k; CF.SCANDUMP k 0; CF.SCANDUMP k 1; CF.LOADCHUNK k 3 ab",
    };
    subject.fuzz(bytes);
}

/// Count-min sketches.
pub fn count_min_sketches(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_sketch::CountMin>(),
        samples: &["CMS.INITBYDIM k 4 2; CMS.INCRBY k a 3 b 4", "CMS.INITBYDIM k 2 2 CELL_SIZE 8"],
        uses: "CMS.INCRBY k a 7 b -1; CMS.QUERY k a z; CMS.MERGE k 2 k k WEIGHTS 2 3; CMS.INFO k",
    };
    subject.fuzz(bytes);
}

/// Top-k.
pub fn top_k_lists(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_sketch::TopK>(),
        samples: &["TOPK.RESERVE k 3 4 2 0.9; TOPK.ADD k a b a", "TOPK.RESERVE k 1; TOPK.ADD k a"],
        uses: "TOPK.ADD k a x y; TOPK.INCRBY k z 900; TOPK.QUERY k a; TOPK.COUNT k a; \
               TOPK.LIST k WITHCOUNT; TOPK.INFO k",
    };
    subject.fuzz(bytes);
}

/// T-digests.
pub fn t_digests(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_sketch::TDigest>(),
        samples: &[
            "TDIGEST.CREATE k COMPRESSION 1; TDIGEST.ADD k 1 2 3 4 5 6 7 8 9 9 9 9 9 9 9 9 9",
        ],
        uses: "TDIGEST.QUANTILE k 0 0.3 1; TDIGEST.CDF k 2 9; TDIGEST.RANK k 3; TDIGEST.BYRANK k 2; \
               TDIGEST.TRIMMED_MEAN k 0.1 0.9; TDIGEST.ADD k 1 -1e300; TDIGEST.MERGE k 1 k; \
               TDIGEST.INFO k",
    };
    subject.fuzz(bytes);
}

/// Suggestions.
pub fn suggestions(bytes: &[u8]) {
    let subject = Subject {
        data_type: Type::of::<tessera_suggest::Suggestions>(),
        samples: &["FT.SUGADD k pear 2 PAYLOAD green; FT.SUGADD k pea -1; FT.SUGADD k Pêche 0.5"],
        uses: "FT.SUGGET k pe FUZZY WITHSCORES WITHPAYLOADS; FT.SUGADD k pear 1 INCR PAYLOAD x; \
               FT.SUGGET k PÊ MAX 2 TRIM; FT.SUGADD k plum 3; FT.SUGDEL k pea; FT.SUGLEN k",
    };
    subject.fuzz(bytes);
}

/// The part of a label query that a shard sends is refused, or makes a reply.
pub fn label_query_parts(bytes: &[u8]) {
    const QUERIES: [&str; 5] = [
        "TS.QUERYLABELS LABELS",
        "TS.MRANGE - + WITHLABELS FILTER a=b",
        "TS.MREVRANGE - + FILTER a=b GROUPBY a REDUCE avg",
        "TS.MGET SELECTED_LABELS a c FILTER a=b",
        "TS.QUERYINDEX a=b c!=(d,e)",
    ];
    let mut vary = Vary::new(bytes);
    let mut host = TestHost::unchecked(&[Type::of::<tessera_timeseries::Series>()]);
    run_all(&mut host, "TS.ADD k 1 1.5 LABELS a b; TS.ADD k 2 3");
    let series = tessera_datatype::value_of(&host.keys[&b"k"[..]]).expect("it is a series");
    let line = QUERIES[vary.below(QUERIES.len())];
    let query = Query::parse(&words(line.as_bytes())).expect("it is valid");
    let (mut part, mut valid) = (FoundSeries::default(), Vec::new());
    query.add(&mut part, b"k", series, None);
    part.encode(&mut valid);
    if let Some(received) = FoundSeries::decode(&vary.input(&[valid])) {
        let mut reply = Reply::default();
        let done = query.finish(vec![received, part], &mut reply);
        assert!(done.is_err() || reply.buf.ends_with(b"\r\n"));
    }
    drop(Query::parse(&words(&[b"TS.MRANGE ", &vary.input(&[line[10..].into()])[..]].concat())));
}

fn words(line: &[u8]) -> Vec<&[u8]> {
    line.split(|&byte| byte == b' ').filter(|word| !word.is_empty()).collect()
}

fn run_all(host: &mut TestHost, lines: &str) {
    for line in lines.split("; ") {
        let reply = host.line(line);
        assert!(!reply.starts_with('-'), "{line}: {reply}");
    }
}

impl Subject {
    fn fuzz(&self, bytes: &[u8]) {
        let mut vary = Vary::new(bytes);
        let mut host = TestHost::new(&[self.data_type]);
        run_all(&mut host, self.samples[vary.below(self.samples.len())]);
        let sample = host.keys.remove(&b"k"[..]).expect("the commands make it");
        let loaded = match vary.byte() % 3 {
            0 => self.load_saved(&sample, &mut vary),
            1 if self.data_type.has_parts => self.load_parts(&sample, &mut vary),
            _ => Some(sample),
        };
        let Some(mut value) = loaded.filter(|it| it.value().memory(0) <= LARGEST_USED) else {
            return;
        };
        value.store_as(b"k");
        host.keys.insert(b"k".to_vec(), value);
        host.context.growth_limit = Some(LARGEST_USED);
        host.check_values();
        for line in self.uses.split("; ") {
            let (name, rest) = line.split_once(' ').expect("it has a key");
            let rest = if vary.byte() % 4 == 1 { vary.input(&[rest.into()]) } else { rest.into() };
            host.run(&[vec![name.as_bytes()], words(&rest)].concat());
        }
    }

    fn load_saved(&self, sample: &Module, vary: &mut Vary<'_>) -> Option<Module> {
        let mut items = Vec::new();
        sample.value().save_all(&mut |item| items.push(item.into_owned()));
        let packed = vary_items(items, vary);
        // Older versions are read too.
        let version = sample.value().id().version().saturating_sub(u16::from(vary.byte() / 32));
        let id = sample.value().id();
        let older = ModuleId(id.0 - u64::from(id.version() - version));
        let version = if (self.data_type.loader.reads)(older) { version } else { id.version() };
        let len = packed.len();
        within_memory(len, || (self.data_type.loader.load)(version, Items::of_packed(packed)).ok())
    }

    fn load_parts(&self, sample: &Module, vary: &mut Vary<'_>) -> Option<Module> {
        let mut value = None;
        for mut command in sample.value().rebuild(b"k").expect("it has parts") {
            let mut items = Vec::new();
            Items::of_packed(command.remove(4)).for_each(|item| items.push(item.into_owned()));
            let part = vary_items(items, vary);
            within_memory(part.len(), || match &mut value {
                Some(value) => drop((self.data_type.load_part)(value, &part)),
                None => value = (self.data_type.load_first_part)(&part).ok(),
            });
        }
        value
    }
}

/// Packs items, of which a few are changed.
fn vary_items(mut items: Vec<Item<'static>>, vary: &mut Vary<'_>) -> Vec<u8> {
    const DOUBLES: [f64; 6] = [f64::NAN, f64::INFINITY, -1.0, 0.0, 1e-300, 1e300];
    for _ in 0..vary.below(4) {
        let at = vary.below(items.len());
        let Some(item) = items.get_mut(at) else { break };
        *item = match std::mem::replace(item, Item::Unsigned(0)) {
            Item::Unsigned(number) if vary.flag() => Item::Unsigned(number ^ 1 << vary.below(64)),
            Item::Unsigned(_) => Item::Unsigned(vary.edge()),
            Item::Signed(_) => Item::Signed(vary.edge().cast_signed()),
            Item::Float(_) | Item::Double(_) => Item::Double(DOUBLES[vary.below(DOUBLES.len())]),
            Item::Text(text) => Item::Text(vary.input(&[text.into_owned()]).into()),
            Item::Long(text) => Item::Text(vary.input(&[text.into_vec()]).into()),
        };
    }
    let mut packed = Vec::new();
    items.into_iter().for_each(|item| item.pack(&mut packed));
    if vary.byte() % 4 == 1 { vary.input(&[packed]) } else { packed }
}

fn within_memory<T>(input_len: usize, load: impl FnOnce() -> T) -> T {
    let meter = Meter::start();
    let loaded = load();
    let allowed = FIXED_BYTES + BYTES_PER_BYTE * input_len;
    assert!(meter.peak() <= allowed, "{} bytes for {input_len}", meter.peak());
    loaded
}
