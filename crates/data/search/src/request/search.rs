//! The arguments of FT.SEARCH.

use super::Plan;
use super::options::Options;
use crate::Error;
use crate::answer::{Command, Layout};
use crate::args::Args;
use crate::error::shown;
use crate::load::Excerpt;
use crate::pipeline::{Alias, Arrange, Columns, Pipeline, SortKey, Source};
use std::sync::Arc;
use tessera_index::{Definition, Highlight, KeyType, Kind, Query, Summary};

/// The options that only FT.SEARCH has.
#[derive(Default)]
struct SearchOptions<'a> {
    no_content: bool,
    only_counts: bool,
    with_scores: bool,
    with_sort_keys: bool,
    returned: Option<Vec<Alias<'a>>>,
    /// A property, and whether its order is descending.
    sort_by: Option<(&'a [u8], bool)>,
    limit: Option<(usize, usize)>,
    highlights: Vec<(Fields<'a>, Highlight)>,
    summaries: Vec<(Fields<'a>, Summary)>,
}

/// The names after FIELDS. `None` stands for all fields.
type Fields<'a> = Option<&'a [&'a [u8]]>;

pub(super) fn parse<'a>(mut args: Args<'a>, options: &mut Options<'a>) -> Result<Plan, Error> {
    let text = args.text("the query")?;
    let mut search = SearchOptions::default();
    while args.peek().is_some() {
        if !search.read(&mut args, options)? && !options.read(&mut args)? {
            return Err(args.unknown("<main>"));
        }
    }
    let definition = options.definition;
    let mut selection = options.select(text)?;
    let query = &selection.query;
    let page = search.limit.unwrap_or((0, options.settings.search_results_max.min(10)));
    let (offset, count) = if search.only_counts { (0, 0) } else { page };

    let mut columns = Columns::new(Some(definition));
    let nearest = query.nearest().map(|(_, position)| Source::Distance(position));
    let (sorted, descending) = match search.sort_by {
        Some((name, descending)) => (Some(sort_source(name, query, definition)?), descending),
        // Neighbors need no scores, and so no statistics, unless the reply shows them.
        None if !search.with_scores => (nearest.clone(), false),
        None => (None, false),
    };
    let has_scores = count > 0 && (search.with_scores || sorted.is_none());
    let score = columns.add(if has_scores { Source::Score } else { Source::Computed })?;
    let sort_column = columns.add(sorted.clone().unwrap_or(Source::Computed))?;
    let key = match sorted {
        Some(_) => SortKey { column: sort_column, descending },
        None => SortKey { column: score, descending: true },
    };
    if let Some(distance) = nearest.filter(|it| sorted.as_ref() != Some(it)) {
        columns.add(distance)?;
    }
    let has_content =
        !search.no_content && search.returned.as_ref().is_none_or(|it| !it.is_empty());
    if has_content && count > 0 {
        search.add_content(&mut columns, query, options)?;
    }
    let (sources, output) = columns.finish();

    selection.has_scores = has_scores;
    selection.excerpts = search.excerpts(definition)?;
    selection.sort_column = Some(sort_column);
    let command = Command::Search {
        score: search.with_scores.then_some(score),
        sort_key: search.with_sort_keys.then_some(sort_column),
        has_content,
    };
    let arrange = Arrange { keys: vec![key], offset, count: Some(count) };
    let pipeline = Pipeline::of_page(sources, arrange);
    Ok(Plan { selection, hybrid: None, pipeline, layout: Arc::new(Layout { command, output }) })
}

fn distance(name: &[u8], query: &Query) -> Option<Source> {
    query.distance_names().iter().position(|known| known == name).map(Source::Distance)
}

fn sort_source(name: &[u8], query: &Query, definition: &Definition) -> Result<Source, Error> {
    let unknown = || Error::new(format!("Property `{}` not loaded nor in schema", shown(name)));
    distance(name, query).or_else(|| Source::indexed(definition, name)).ok_or_else(unknown)
}

impl<'a> SearchOptions<'a> {
    /// Reads an option, if one follows.
    fn read(&mut self, args: &mut Args<'a>, options: &mut Options<'_>) -> Result<bool, Error> {
        if args.eat("RETURN") {
            self.returned = Some(Alias::read_all(args, "RETURN")?);
        } else if args.eat("SORTBY") {
            self.read_sort(args)?;
        } else if args.eat("LIMIT") {
            self.limit = Some(Arrange::read_limit(args, options.settings.search_results_max)?);
        } else if args.eat("COUNT") {
            // Valkey GLIDE sends this to ask for the total alone.
            self.only_counts = true;
        } else if args.eat("NOCONTENT") {
            self.no_content = true;
        } else if args.eat("WITHSCORES") {
            self.with_scores = true;
        } else if args.eat("WITHSORTKEYS") {
            self.with_sort_keys = true;
        } else if args.eat("FILTER") {
            let list = args.take(3, "FILTER")?.rest();
            options.query.filters.push(std::array::from_fn(|at| list[at].to_vec()));
        } else if args.eat("GEOFILTER") {
            let list = args.take(5, "GEOFILTER")?.rest();
            options.query.geo_filters.push(std::array::from_fn(|at| list[at].to_vec()));
        } else if args.eat("HIGHLIGHT") {
            self.read_highlight(args).map_err(|_| Error::new("Bad arguments for HIGHLIGHT"))?;
        } else if args.eat("SUMMARIZE") {
            self.read_summary(args).map_err(|_| Error::new("Bad arguments for SUMMARIZE"))?;
        } else if args.eat("ADDSCORES") {
            return Err(Error::new("ADDSCORES is not supported on FT.SEARCH"));
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    fn read_sort(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        if self.sort_by.is_some() {
            return Err(Error::new("Multiple SORTBY steps are not allowed"));
        }
        let name = args.next().ok_or_else(|| Error::new("Bad SORTBY arguments"))?;
        self.sort_by = Some((name, !args.eat("ASC") && args.eat("DESC")));
        if args.eat("MAX") {
            return Err(Error::new("SORTBY MAX is not supported by FT.SEARCH"));
        }
        Ok(())
    }

    fn read_highlight(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let fields = if args.eat("FIELDS") { Some(args.list("FIELDS")?.rest()) } else { None };
        let mut highlight = Highlight::default();
        while args.eat("TAGS") {
            highlight.open = args.text("TAGS")?.to_vec();
            highlight.close = args.text("TAGS")?.to_vec();
        }
        self.highlights.push((fields, highlight));
        Ok(())
    }

    fn read_summary(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let fields = if args.eat("FIELDS") { Some(args.list("FIELDS")?.rest()) } else { None };
        let mut summary = Summary::default();
        loop {
            if args.eat("FRAGS") {
                summary.fragments = args.count("FRAGS")?;
            } else if args.eat("LEN") {
                summary.words = args.count("LEN")?;
            } else if args.eat("SEPARATOR") {
                summary.separator = args.text("SEPARATOR")?.to_vec();
            } else {
                self.summaries.push((fields, summary));
                return Ok(());
            }
        }
    }

    /// Adds the columns that the reply shows. As in Redis, distances come first, and then the
    /// property of SORTBY.
    fn add_content(
        &self,
        columns: &mut Columns<'_>,
        query: &Query,
        options: &Options<'_>,
    ) -> Result<(), Error> {
        let definition = options.definition;
        let source = |path: &[u8]| match distance(path, query) {
            Some(distance) => distance,
            None => match Source::original(definition, path) {
                Source::Document(path) if options.returns_all_matches() => Source::Matches(path),
                source => source,
            },
        };
        let distances = query.distance_names().iter().map(Vec::as_slice);
        let leading = distances.chain(self.sort_by.map(|(name, _)| name));
        if let Some(returned) = &self.returned {
            let first = leading.filter_map(|name| returned.iter().find(|alias| alias.name == name));
            for alias in first.chain(returned) {
                if columns.find(alias.name).is_none() {
                    columns.add_named(alias.name, source(alias.path))?;
                }
            }
            return Ok(());
        }
        for name in leading {
            let source = match (source(name), definition.field(name)) {
                // The whole hash is shown as it is stored.
                (Source::Stored(_), Some((_, it))) => Source::Document(it.identifier.clone()),
                (source, _) => source,
            };
            columns.load(name, source)?;
        }
        columns.load_everything();
        if options.returns_all_matches() {
            columns.load(b"$", Source::Matches(b"$".to_vec()))?;
        }
        Ok(())
    }

    /// HIGHLIGHT and SUMMARIZE, for each TEXT field that they apply to.
    fn excerpts(&self, definition: &Definition) -> Result<Vec<Excerpt>, Error> {
        if self.highlights.is_empty() && self.summaries.is_empty() {
            return Ok(Vec::new());
        }
        if definition.key_type == KeyType::Json {
            return Err(Error::new("HIGHLIGHT/SUMMARIZE is not supported with JSON indexes"));
        }
        if definition.no_offsets || definition.no_highlight {
            return Err(Error::new(
                "Cannot use HIGHLIGHT/SUMMARIZE because NOOFSETS was specified at index level",
            ));
        }
        let lists =
            self.highlights.iter().map(|it| it.0).chain(self.summaries.iter().map(|it| it.0));
        if let Some(name) = lists.flatten().flatten().find(|name| definition.field(name).is_none())
        {
            return Err(Error::new(format!("Property `{}` is not in schema", shown(name))));
        }
        let mut excerpts = Vec::new();
        for (position, field) in definition.fields.iter().enumerate() {
            let highlight = for_field(&self.highlights, &field.name).cloned();
            let summary = for_field(&self.summaries, &field.name).cloned();
            if matches!(field.kind, Kind::Text { .. }) && (highlight.is_some() || summary.is_some())
            {
                excerpts.push(Excerpt { field: position, highlight, summary });
            }
        }
        Ok(excerpts)
    }
}

/// The last options that name a field, or else the last for all fields.
fn for_field<'a, T>(all: &'a [(Fields<'_>, T)], name: &[u8]) -> Option<&'a T> {
    let named = all.iter().rfind(|(names, _)| names.is_some_and(|it| it.contains(&name)));
    named.or_else(|| all.iter().rfind(|(names, _)| names.is_none())).map(|(_, options)| options)
}
