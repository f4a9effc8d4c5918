//! The options of a VECTOR field.

use super::arguments::Arguments;
use crate::bytes::named;
use crate::error::{Error, Result, invalid, shown, unsupported};
use std::ops::RangeInclusive;
use tessera_datatype::words::{Grammar, OUT_OF_BOUNDS};
use tessera_vector::{Algorithm, Element, MAX_DIMENSION, Metric, Options};

const ELEMENTS: [(&str, Element); 6] = [
    ("FLOAT32", Element::F32),
    ("FLOAT64", Element::F64),
    ("FLOAT16", Element::F16),
    ("BFLOAT16", Element::BF16),
    ("INT8", Element::I8),
    ("UINT8", Element::U8),
];
const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::Ip), ("COSINE", Metric::Cosine)];

/// The name of an element type in FT.CREATE and FT.INFO.
pub fn element_name(element: Element) -> &'static str {
    ELEMENTS.iter().find(|it| it.1 == element).expect("every type has a name").0
}

/// The name of a metric in FT.CREATE and FT.INFO.
pub fn metric_name(metric: Metric) -> &'static str {
    METRICS.iter().find(|it| it.1 == metric).expect("every metric has a name").0
}

/// A graph with these parameters. A zero stands for Redis' default.
pub(crate) fn hnsw(m: usize, ef_construction: usize, ef_runtime: usize, epsilon: f64) -> Algorithm {
    let or = |value, default| if value == 0 { default } else { value };
    Algorithm::Hnsw {
        m: or(m, 16),
        ef_construction: or(ef_construction, 200),
        ef_runtime: or(ef_runtime, 10),
        epsilon: if epsilon == 0.0 { 0.01 } else { epsilon },
    }
}

/// Parses what follows `VECTOR`.
pub(super) fn parse(args: &mut Arguments<'_>) -> Result<Options> {
    let (name, algorithm) = if args.eat("FLAT") {
        ("FLAT", Algorithm::Flat)
    } else if args.eat("HNSW") {
        ("HNSW", hnsw(0, 0, 0, 0.0))
    } else if args.eat("SVS-VAMANA") {
        return Err(unsupported("SVS-VAMANA"));
    } else {
        return Err(Error::bad_argument("vector similarity algorithm", "Unknown argument"));
    };
    let pairs = args.list("vector similarity number of parameters")?.rest();
    if pairs.len() % 2 == 1 {
        return Err(invalid!(
            "Bad number of arguments for vector similarity index: got {} but expected even number",
            pairs.len()
        ));
    }
    attributes(name, algorithm, &mut Arguments::new(pairs))
}

fn attributes(name: &str, mut algorithm: Algorithm, args: &mut Arguments<'_>) -> Result<Options> {
    let mut element = None;
    let mut dimension = None;
    let mut metric = None;
    while let Some(word) = args.next() {
        let attribute = shown(word).to_ascii_uppercase();
        let option = &format!("vector similarity {name} index `{attribute}`");
        let unknown = || Error::bad_argument(option, "Unknown argument");
        let positive = 1..=u32::MAX as usize;
        match (attribute.as_str(), &mut algorithm) {
            ("TYPE", _) => {
                element = Some(named(&ELEMENTS, args.text(option)?).ok_or_else(unknown)?)
            }
            ("DISTANCE_METRIC", _) => {
                metric = Some(named(&METRICS, args.text(option)?).ok_or_else(unknown)?);
            }
            ("DIM", _) => dimension = Some(count_in(1..=MAX_DIMENSION, option, args)?),
            // These only tell Redis how to allocate.
            ("INITIAL_CAP" | "BLOCK_SIZE", _) => drop(args.count(option)?),
            ("M", Algorithm::Hnsw { m, .. }) => *m = count_in(positive, option, args)?,
            ("EF_CONSTRUCTION", Algorithm::Hnsw { ef_construction, .. }) => {
                *ef_construction = count_in(positive, option, args)?;
            }
            ("EF_RUNTIME", Algorithm::Hnsw { ef_runtime, .. }) => {
                *ef_runtime = count_in(positive, option, args)?;
            }
            ("EPSILON", Algorithm::Hnsw { epsilon, .. }) => {
                *epsilon = args.number(option)?;
                if *epsilon < 0.0 {
                    return Err(Error::bad_argument(option, OUT_OF_BOUNDS));
                }
            }
            _ => return Err(invalid!("Bad arguments for algorithm {name}: {}", shown(word))),
        }
    }
    let missing = |what: &str| {
        invalid!(
            "Missing mandatory parameter: cannot create {name} index without specifying {what} \
             argument"
        )
    };
    Ok(Options {
        element: element.ok_or_else(|| missing("TYPE"))?,
        dimension: dimension.ok_or_else(|| missing("DIM"))?,
        metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
        algorithm,
    })
}

fn count_in(range: RangeInclusive<usize>, option: &str, args: &mut Arguments<'_>) -> Result<usize> {
    let count = args.count(option)?;
    if range.contains(&count) { Ok(count) } else { Err(Error::bad_argument(option, OUT_OF_BOUNDS)) }
}

/// The arguments after `VECTOR`, separated by spaces.
pub(super) fn text(options: &Options) -> String {
    let element = element_name(options.element);
    let metric = metric_name(options.metric);
    let common = format!("TYPE {element} DIM {} DISTANCE_METRIC {metric}", options.dimension);
    match options.algorithm {
        Algorithm::Flat => format!("FLAT 6 {common}"),
        Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } => format!(
            "HNSW 14 {common} M {m} EF_CONSTRUCTION {ef_construction} EF_RUNTIME {ef_runtime} \
             EPSILON {epsilon}"
        ),
    }
}
