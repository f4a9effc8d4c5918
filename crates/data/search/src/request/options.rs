//! The options that FT.SEARCH, FT.AGGREGATE and FT.HYBRID share.

use super::selection::Selection;
use crate::args::{Args, is};
use crate::catalog::SynonymTable;
use crate::error::shown;
use crate::{Error, Settings};
use tessera_index::{Definition, KeyType, Language, Query, QueryOptions, Scorer};

/// The options of Redis that are refused in all three commands.
const UNSUPPORTED: [&str; 5] =
    ["EXPLAINSCORE", "WITHPAYLOADS", "PAYLOAD", "EXPANDER", "WITHRAWIDS"];

/// The options of Redis and valkey-search that allow or forbid an incomplete result or total.
/// Results are always complete.
pub(super) const EXACTNESS: [&str; 6] =
    ["WITHCOUNT", "WITHOUTCOUNT", "ALLSHARDS", "SOMESHARDS", "CONSISTENT", "INCONSISTENT"];

/// The shared options that have been read, or their defaults.
pub(super) struct Options<'a> {
    pub(super) definition: &'a Definition,
    pub(super) settings: &'a Settings,
    pub(super) synonyms: SynonymTable<'a>,
    pub(super) query: QueryOptions,
    pub(super) timeout_ms: usize,
    pub(super) dialect: usize,
    /// Whether the command has chosen its dialect.
    has_dialect: bool,
    pub(super) scorer: &'a [u8],
    tanh_factor: usize,
}

impl<'a> Options<'a> {
    pub(super) fn new(
        definition: &'a Definition,
        settings: &'a Settings,
        synonyms: SynonymTable<'a>,
    ) -> Options<'a> {
        Options {
            definition,
            settings,
            synonyms,
            query: QueryOptions { min_prefix: settings.min_prefix, ..QueryOptions::default() },
            timeout_ms: settings.timeout_ms,
            dialect: definition.dialect.unwrap_or(settings.dialect),
            has_dialect: false,
            scorer: settings.scorer.as_bytes(),
            tanh_factor: settings.tanh_factor,
        }
    }

    /// Reads an option of all three commands, if one follows.
    pub(super) fn read_common(&mut self, args: &mut Args<'a>) -> Result<bool, Error> {
        if args.eat("PARAMS") {
            self.read_params(args)?;
        } else if args.eat("TIMEOUT") {
            args.peek().ok_or_else(|| Error::new("Need argument for TIMEOUT"))?;
            let invalid = |_| Error::new("TIMEOUT requires a non negative integer");
            self.timeout_ms = args.count("TIMEOUT").map_err(invalid)?;
        } else if args.eat("FORMAT") {
            let format = args.text("FORMAT")?;
            if !is(format, "STRING") {
                return Err(Error::unsupported(&format!("FORMAT {}", shown(format))));
            }
        } else if args.eat("BM25STD_TANH_FACTOR") {
            self.tanh_factor = args.at_least(1, "BM25STD_TANH_FACTOR")?;
        } else {
            args.refuse(&UNSUPPORTED)?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Reads an option of FT.SEARCH and FT.AGGREGATE, if one follows.
    pub(super) fn read(&mut self, args: &mut Args<'a>) -> Result<bool, Error> {
        let owned = |list: Args<'_>| Some(list.rest().iter().map(|arg| arg.to_vec()).collect());
        if args.eat("SCORER") {
            self.scorer = args.text("SCORER")?;
        } else if args.eat("VERBATIM") {
            self.query.verbatim = true;
        } else if args.eat("NOSTOPWORDS") {
            self.query.no_stop_words = true;
        } else if args.eat("INORDER") {
            self.query.in_order = true;
        } else if args.eat("SLOP") {
            let slop = args.integer("SLOP")?;
            self.query.slop = (slop >= 0).then(|| u32::try_from(slop).unwrap_or(u32::MAX));
        } else if args.eat("LANGUAGE") {
            self.query.language = Some(Language::parse(args.text("LANGUAGE")?)?);
        } else if args.eat("INFIELDS") {
            self.query.in_fields = owned(args.list("INFIELDS")?);
        } else if args.eat("INKEYS") {
            self.query.in_keys = owned(args.list("INKEYS")?);
        } else if !EXACTNESS.iter().any(|option| args.eat(option)) {
            return Ok(self.read_dialect(args)? || self.read_common(args)?);
        }
        Ok(true)
    }

    /// Reads DIALECT, if it follows.
    pub(super) fn read_dialect(&mut self, args: &mut Args<'a>) -> Result<bool, Error> {
        if !args.eat("DIALECT") {
            return Ok(false);
        }
        args.peek().ok_or_else(|| Error::new("Need an argument for DIALECT"))?;
        let Ok(dialect @ 1..=4) = args.count("DIALECT") else {
            return Err(Error::new("DIALECT requires a non negative integer >=1 and <= 4"));
        };
        (self.dialect, self.has_dialect) = (dialect, true);
        Ok(true)
    }

    fn read_params(&mut self, args: &mut Args<'_>) -> Result<(), Error> {
        let list = args.list("PARAMS")?.rest();
        if !self.query.params.is_empty() {
            return Err(Error::new(
                "Multiple PARAMS are not allowed. Parameters can be defined only once",
            ));
        }
        let (pairs @ [_, ..], []) = list.as_chunks::<2>() else {
            return Err(Error::new("Parameters must be specified in PARAM VALUE pairs"));
        };
        let params = &mut self.query.params;
        params.extend(pairs.iter().map(|[name, value]| (name.to_vec(), value.to_vec())));
        params.sort_unstable_by(|left, right| left.0.cmp(&right.0));
        match params.windows(2).find(|pair| pair[0].0 == pair[1].0) {
            Some(pair) => Err(Error::new(format!("Duplicate parameter `{}`", shown(&pair[0].0)))),
            None => Ok(()),
        }
    }

    /// Whether JSON paths give arrays of all their values. Dialects 3 and 4 differ from dialect 2
    /// only in this, in shapes, and in allowing a total that is too low.
    pub(super) fn returns_all_matches(&self) -> bool {
        self.dialect >= 3 && self.definition.key_type == KeyType::Json
    }

    /// Fails if values would have to be arrays of all matches, which a pipeline does not support.
    pub(super) fn refuse_all_matches(&self, command: &str) -> Result<(), Error> {
        if self.returns_all_matches() {
            let what = format!("DIALECT {} in {command} on a JSON index", self.dialect);
            return Err(Error::unsupported(&what));
        }
        Ok(())
    }

    /// Parses a query. All options must have been read.
    pub(super) fn select(&mut self, text: &[u8]) -> Result<Selection, Error> {
        self.query.dialect = self.dialect.min(2) as u8;
        self.query.scorer = match Scorer::parse(self.scorer)? {
            Scorer::Bm25StdTanh(_) => Scorer::Bm25StdTanh(self.tanh_factor as f64),
            scorer => scorer,
        };
        let (definition, table) = (self.definition, self.synonyms);
        let parse = |options: &_| Query::parse_with(text, options, definition, &|it| table.of(it));
        let mut query = parse(&self.query);
        // Dialect 1 has no parameters, and clients of valkey-search do not ask for dialect 2.
        let may_mean_2 = self.dialect == 1 && !self.has_dialect && !self.query.params.is_empty();
        if query.is_err() && may_mean_2 {
            self.query.dialect = 2;
            query = parse(&self.query);
        }
        let query = query?;
        for name in query.distance_names() {
            if self.definition.field(name).is_some() {
                return Err(Error::new(format!(
                    "Property `{}` already exists in schema",
                    shown(name)
                )));
            }
        }
        Ok(Selection::new(query, matches!(self.query.scorer, Scorer::Bm25StdNorm)))
    }
}
