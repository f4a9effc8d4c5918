//! From the clauses of FT.AGGREGATE and FT.HYBRID to a pipeline.
//!
//! Clauses are read first and resolved afterward, because the properties that they may use depend
//! on the query, and the query depends on options that may follow them.

use super::group::Group;
use super::reducer::Reducer;
use super::{Arrange, Columns, Output, Pipeline, SortKey, Source, Step};
use crate::Error;
use crate::args::{Args, integer, is, property};
use crate::error::shown;
use crate::expression::Expression;

/// The clauses of a request at most.
const CLAUSES_MAX: usize = 256;
/// The properties of one SORTBY at most, as in Redis.
const SORT_KEYS_MAX: usize = 8;

/// The clauses that have been read.
#[derive(Default)]
pub(crate) struct Builder<'a> {
    clauses: Vec<Clause<'a>>,
}

enum Clause<'a> {
    LoadEverything,
    Load(Vec<Alias<'a>>),
    Apply { text: &'a [u8], name: &'a [u8] },
    Filter(&'a [u8]),
    Group { properties: Args<'a>, reducers: Vec<Reduce<'a>> },
    Arrange(Page<'a>),
}

/// A field or path, and its name in rows.
pub(crate) struct Alias<'a> {
    pub(crate) path: &'a [u8],
    pub(crate) name: &'a [u8],
}

struct Reduce<'a> {
    function: &'a [u8],
    args: Args<'a>,
    name: Option<&'a [u8]>,
}

#[derive(Default)]
struct Page<'a> {
    /// Properties, and whether their order is descending.
    keys: Vec<(&'a [u8], bool)>,
    offset: usize,
    count: Option<usize>,
}

impl<'a> Alias<'a> {
    /// Reads the list of LOAD or RETURN.
    pub(crate) fn read_all(args: &mut Args<'a>, option: &str) -> Result<Vec<Alias<'a>>, Error> {
        let mut list = args.list(option)?;
        let mut aliases = Vec::new();
        while let Some(path) = list.next() {
            let path = if option == "LOAD" { property(path) } else { path };
            let name = match list.eat("AS").then(|| list.next()) {
                None => path,
                Some(Some(name)) if !is(name, "AS") => name,
                Some(Some(_)) => {
                    return Err(Error::new(format!("Alias for {option} cannot be `AS`")));
                }
                Some(None) => {
                    let text = format!("{option} path AS name - must be accompanied with NAME");
                    return Err(Error::new(text));
                }
            };
            aliases.push(Alias { path, name });
        }
        Ok(aliases)
    }
}

impl Arrange {
    /// Reads the offset and the count of LIMIT, which may be `max` each.
    pub(crate) fn read_limit(args: &mut Args<'_>, max: usize) -> Result<(usize, usize), Error> {
        if args.rest().len() < 2 {
            return Err(Error::new("LIMIT requires two arguments"));
        }
        match (args.count("LIMIT"), args.count("LIMIT")) {
            (Ok(1..), Ok(0)) => {
                Err(Error::new("The `offset` of the LIMIT must be 0 when `num` is 0"))
            }
            (Ok(_), Ok(count)) if count > max => {
                Err(Error::new(format!("LIMIT exceeds maximum of {max}")))
            }
            (Ok(offset), Ok(_)) if offset > max => {
                Err(Error::new(format!("OFFSET exceeds maximum of {max}")))
            }
            (Ok(offset), Ok(count)) => Ok((offset, count)),
            _ => Err(Error::new("LIMIT needs two numeric arguments")),
        }
    }
}

impl<'a> Builder<'a> {
    /// Reads a clause, if one follows. `limit_max` is the largest count of LIMIT.
    pub(crate) fn read(&mut self, args: &mut Args<'a>, limit_max: usize) -> Result<bool, Error> {
        if args.eat("LOAD") {
            self.read_load(args)?;
        } else if args.eat("APPLY") {
            let text = args.text("APPLY/FILTER")?;
            let name = if args.eat("AS") { args.next() } else { Some(text) };
            let name = name.ok_or_else(|| Error::new("AS needs argument"))?;
            self.clauses.push(Clause::Apply { text, name });
        } else if args.eat("FILTER") {
            self.clauses.push(Clause::Filter(args.text("APPLY/FILTER")?));
        } else if args.eat("GROUPBY") {
            self.read_group(args)?;
        } else if args.eat("SORTBY") {
            self.read_sort(args)?;
        } else if args.eat("LIMIT") {
            let (offset, count) = Arrange::read_limit(args, limit_max)?;
            let page = self.page();
            page.offset = offset;
            page.count = Some(count);
        } else {
            return Ok(false);
        }
        if self.clauses.len() > CLAUSES_MAX {
            return Err(Error::new(format!("A query has more than {CLAUSES_MAX} steps")));
        }
        Ok(true)
    }

    fn read_load(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let clause = if args.eat("*") {
            Clause::LoadEverything
        } else if args.peek().is_some_and(|count| integer(count).is_none()) {
            return Err(Error::new("Bad arguments for LOAD: Expected number of fields or `*`"));
        } else {
            Clause::Load(Alias::read_all(args, "LOAD")?)
        };
        self.clauses.push(clause);
        Ok(())
    }

    fn read_group(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let properties = args.list("GROUPBY")?;
        if let Some(name) = properties.rest().iter().find(|name| !name.starts_with(b"@")) {
            let name = shown(name);
            return Err(Error::new(format!(
                "Bad arguments for GROUPBY: Unknown property `{name}`. Did you mean `@{name}`?"
            )));
        }
        let mut reducers = Vec::new();
        while args.eat("REDUCE") {
            let function = args.text("REDUCE")?;
            let list = args.list(&shown(function))?;
            let name = args.eat("AS").then(|| args.text("AS")).transpose()?;
            reducers.push(Reduce { function, args: list, name });
        }
        self.clauses.push(Clause::Group { properties, reducers });
        Ok(())
    }

    fn read_sort(&mut self, args: &mut Args<'a>) -> Result<(), Error> {
        let mut keys: Vec<(&[u8], bool)> = Vec::new();
        for arg in args.list("SORTBY")?.rest() {
            match (arg.strip_prefix(b"@"), keys.last_mut()) {
                (Some(name), _) => keys.push((name, false)),
                (None, Some(key)) if is(arg, "ASC") || is(arg, "DESC") => key.1 = is(arg, "DESC"),
                (None, _) => {
                    let text = format!("MISSING ASC or DESC after sort field ({})", shown(arg));
                    return Err(Error::new(text));
                }
            }
        }
        if keys.len() > SORT_KEYS_MAX {
            return Err(Error::new(format!("Cannot sort by more than {SORT_KEYS_MAX} fields")));
        }
        let max = if args.eat("MAX") { args.count("MAX")? } else { 0 };
        if keys.is_empty() && max == 0 {
            return Ok(());
        }
        self.move_page_behind(&keys);
        let page = self.page();
        if !page.keys.is_empty() {
            return Err(Error::new(
                "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step",
            ));
        }
        page.keys = keys;
        page.count = if max > 0 { Some(max) } else { page.count };
        Ok(())
    }

    /// The position of the SORTBY or LIMIT since the last GROUPBY.
    fn page_position(&self) -> Option<usize> {
        let is_either = |it: &Clause<'_>| matches!(it, Clause::Arrange(_) | Clause::Group { .. });
        let position = self.clauses.iter().rposition(is_either)?;
        matches!(self.clauses[position], Clause::Arrange(_)).then_some(position)
    }

    /// The step that a SORTBY or LIMIT belongs to. As in Redis, all since the last GROUPBY are one
    /// step, which stands where the first of them does.
    fn page(&mut self) -> &mut Page<'a> {
        let position = self.page_position().unwrap_or_else(|| {
            self.clauses.push(Clause::Arrange(Page::default()));
            self.clauses.len() - 1
        });
        let Clause::Arrange(page) = &mut self.clauses[position] else {
            unreachable!("it was found")
        };
        page
    }

    /// Moves an earlier LIMIT to the end, if a property of the SORTBY is computed after it.
    fn move_page_behind(&mut self, keys: &[(&[u8], bool)]) {
        let Some(position) = self.page_position() else { return };
        let sets_key = |clause: &Clause<'_>| match clause {
            Clause::Apply { name, .. } => keys.iter().any(|key| key.0 == *name),
            _ => false,
        };
        if self.clauses[position..].iter().any(sets_key) {
            self.clauses[position..].rotate_left(1);
        }
    }

    /// Adds the default LIMIT, unless the last rows have a SORTBY or LIMIT.
    pub(crate) fn limit_by_default(&mut self) {
        self.page();
    }

    pub(crate) fn has_sort(&self) -> bool {
        self.clauses.iter().any(|it| matches!(it, Clause::Arrange(page) if !page.keys.is_empty()))
    }

    pub(crate) fn has_load(&self) -> bool {
        self.clauses.iter().any(|it| matches!(it, Clause::Load(_) | Clause::LoadEverything))
    }

    /// Resolves the clauses. `score` is the column by which a LIMIT without SORTBY picks documents.
    /// `special` may supply the source of a property in LOAD.
    pub(crate) fn build(
        self,
        mut columns: Columns<'_>,
        mut score: Option<usize>,
        special: &dyn Fn(&[u8]) -> Option<Source>,
    ) -> Result<(Pipeline, Output), Error> {
        let mut of_documents = None;
        let mut steps = Vec::new();
        for clause in self.clauses {
            match (clause, columns.definition()) {
                (Clause::Load(_) | Clause::LoadEverything, None) => {
                    return Err(Error::new("LOAD cannot be applied after projectors or reducers"));
                }
                (Clause::LoadEverything, _) => columns.load_everything(),
                (Clause::Load(aliases), Some(definition)) => {
                    for Alias { path, name } in aliases {
                        let source = special(path).unwrap_or(Source::original(definition, path));
                        columns.load(name, source)?;
                    }
                }
                (Clause::Apply { text, name }, _) => {
                    let expression = expression(text, &mut columns)?;
                    steps.push(Step::Apply(expression, columns.overwrite(name)?));
                }
                (Clause::Filter(text), _) => {
                    steps.push(Step::Filter(expression(text, &mut columns)?))
                }
                (Clause::Group { properties, reducers }, _) => {
                    let (group, of_groups) = group(properties, reducers, &mut columns)?;
                    steps.push(Step::Group(group));
                    let before = std::mem::replace(&mut columns, of_groups);
                    of_documents.get_or_insert(before.into_sources());
                    score = None;
                }
                (Clause::Arrange(page), _) => {
                    steps.push(Step::Arrange(arrange(page, score, &mut columns)?))
                }
            }
        }
        let (sources, output) = columns.finish();
        Ok((Pipeline { sources: of_documents.unwrap_or(sources), steps }, output))
    }
}

fn expression(text: &[u8], columns: &mut Columns<'_>) -> Result<Expression, Error> {
    Expression::parse(text, &mut |name| {
        let unknown =
            || Error::new(format!("Property `{}` not loaded nor in pipeline", shown(name)));
        columns.resolve(name)?.ok_or_else(unknown)
    })
}

fn arrange(
    page: Page<'_>,
    score: Option<usize>,
    columns: &mut Columns<'_>,
) -> Result<Arrange, Error> {
    let mut keys = Vec::new();
    for (name, descending) in page.keys {
        let unknown = || Error::new(format!("Property `{}` not loaded nor in schema", shown(name)));
        keys.push(SortKey { column: columns.resolve(name)?.ok_or_else(unknown)?, descending });
    }
    if keys.is_empty() {
        keys.extend(score.map(|column| SortKey { column, descending: true }));
    }
    Ok(Arrange { keys, offset: page.offset, count: page.count })
}

/// A GROUPBY step, and the columns of its rows.
fn group(
    properties: Args<'_>,
    reducers: Vec<Reduce<'_>>,
    columns: &mut Columns<'_>,
) -> Result<(Group, Columns<'static>), Error> {
    let mut group = Group { columns: Vec::new(), reducers: Vec::new() };
    let mut of_groups = Columns::new(None);
    for name in properties.rest().iter().map(|name| property(name)) {
        let unknown = || Error::new(format!("No such property `{}`", shown(name)));
        group.columns.push(columns.resolve(name)?.ok_or_else(unknown)?);
        of_groups.add_named(name, Source::Computed)?;
    }
    for Reduce { function, args, name } in reducers {
        group.reducers.push(Reducer::parse(function, args, &mut |name| {
            let text =
                || format!("Property is not present in document or pipeline: `{}`", shown(name));
            columns.resolve(name)?.ok_or_else(|| Error::new(text()))
        })?);
        let names: Vec<&[u8]> = args.rest().iter().map(|arg| property(arg)).collect();
        let generated = [b"__generated_alias", function, &names.join(&b',')].concat();
        of_groups.add_named(name.unwrap_or(&generated.to_ascii_lowercase()), Source::Computed)?;
    }
    Ok((group, of_groups))
}
