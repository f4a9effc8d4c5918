//! From a hit and its document to the values of a row.

use crate::Error;
use crate::meter::Meter;
use crate::pipeline::Source;
use crate::value::{Row, Value};
use tessera_index::{Definition, Highlight, Hit, Query, Record, SortValue, Summary};
use tessera_json::{Document, Limits, Matches, Node, Path, Shape};

/// HIGHLIGHT and SUMMARIZE for one TEXT field.
pub(crate) struct Excerpt {
    pub(crate) field: usize,
    pub(crate) highlight: Option<Highlight>,
    pub(crate) summary: Option<Summary>,
}

/// Makes the rows of one query.
pub(crate) struct Loader<'a> {
    pub(crate) definition: &'a Definition,
    pub(crate) query: &'a Query,
    pub(crate) sources: &'a [Source],
    pub(crate) excerpts: &'a [Excerpt],
    /// The column that keeps its text, because it is only there for sorting.
    pub(crate) sort_column: Option<usize>,
    pub(crate) has_scores: bool,
    pub(crate) meter: &'a Meter<'a>,
}

impl Loader<'_> {
    /// The row of a hit. The record is needed only if a source needs the document.
    pub(crate) fn row(&self, hit: &Hit, record: Option<&Record>) -> Result<Row, Error> {
        let mut values = Vec::with_capacity(self.sources.len());
        let mut memory = 0;
        for column in 0..self.sources.len() {
            let value = self.value(column, hit, record)?;
            // Many columns can each hold a copy of a large document.
            memory += value.memory();
            self.meter.check(memory)?;
            values.push(value);
        }
        Ok(Row { key: hit.key().to_vec(), values })
    }

    /// The value of one column.
    pub(crate) fn value(
        &self,
        column: usize,
        hit: &Hit,
        record: Option<&Record>,
    ) -> Result<Value, Error> {
        match (&self.sources[column], record) {
            (Source::Document(name), Some(record)) if Some(column) != self.sort_column => {
                self.marked(name, field(record, name, self.meter)?)
            }
            (Source::Document(name), Some(record)) => field(record, name, self.meter),
            (Source::Matches(path), Some(record)) => all_matches(record, path, self.meter),
            (Source::Everything { except }, Some(record)) => self.everything(record, except),
            (source, _) => Ok(self.indexed(source, hit)),
        }
    }

    /// The value of a source that needs no document.
    pub(crate) fn indexed(&self, source: &Source, hit: &Hit) -> Value {
        match *source {
            Source::Key => Value::Text(hit.key().to_vec()),
            Source::Score if self.has_scores => Value::Number(hit.score),
            Source::Distance(position) => {
                hit.distances.get(position).copied().flatten().map_or(Value::Missing, Value::Number)
            }
            Source::Stored(field) => match hit.value(self.definition, field) {
                Some(SortValue::Number(number)) => Value::Number(number),
                Some(SortValue::Text(text)) => Value::Text(text),
                None => Value::Missing,
            },
            _ => Value::Missing,
        }
    }

    fn everything(&self, record: &Record, except: &[Vec<u8>]) -> Result<Value, Error> {
        Ok(match &record.value {
            tessera_index::Value::Json(_) if except.iter().any(|name| name == b"$") => {
                Value::Missing
            }
            tessera_index::Value::Json(document) => Value::List(vec![
                Value::Text(b"$".to_vec()),
                Value::Text(document.node().to_text()),
            ]),
            tessera_index::Value::Hash(fields) => {
                let mut items = Vec::with_capacity(2 * fields.len());
                for (name, text) in fields.iter().filter(|it| except.binary_search(&it.0).is_err())
                {
                    items.push(Value::Text(name.clone()));
                    items.push(self.marked(name, Value::Text(text.clone()))?);
                }
                Value::List(items)
            }
        })
    }

    /// A field's value, highlighted and summarized if the request asks for that.
    fn marked(&self, identifier: &[u8], value: Value) -> Result<Value, Error> {
        let fields = &self.definition.fields;
        let excerpt = self.excerpts.iter().find(|it| fields[it.field].identifier == identifier);
        let (Some(excerpt), Some(text)) = (excerpt, value.text()) else { return Ok(value) };
        let Excerpt { field, highlight, summary } = excerpt;
        let Loader { query, definition, meter, .. } = self;
        let text = query.excerpt(
            definition,
            *field,
            text,
            highlight.as_ref(),
            summary.as_ref(),
            meter.stop,
        )?;
        Ok(Value::Text(text))
    }
}

/// A field of a hash, or the first value at a path in a JSON document.
pub(crate) fn field(record: &Record, name: &[u8], meter: &Meter<'_>) -> Result<Value, Error> {
    match &record.value {
        tessera_index::Value::Hash(fields) => {
            meter.work(fields.len() / 16)?;
            let found = fields.iter().find(|(known, _)| known == name);
            Ok(found.map_or(Value::Missing, |(_, text)| Value::Text(text.clone())))
        }
        tessera_index::Value::Json(document) => {
            Ok(select(document, name, meter)?.first().map_or(Value::Missing, |it| of_json(it.node)))
        }
    }
}

/// The text of a JSON array with all values at a path.
fn all_matches(record: &Record, path: &[u8], meter: &Meter<'_>) -> Result<Value, Error> {
    let tessera_index::Value::Json(document) = &record.value else { return Ok(Value::Missing) };
    let mut text = Vec::new();
    for found in select(document, path, meter)? {
        text.push(if text.is_empty() { b'[' } else { b',' });
        text.extend(found.node.to_text());
        meter.check(text.len())?;
    }
    if text.is_empty() {
        return Ok(Value::Missing);
    }
    text.push(b']');
    Ok(Value::Text(text))
}

/// The values at a path. As in Redis, a name that is not a valid path selects nothing.
fn select<'d>(
    document: &'d Document,
    path: &[u8],
    meter: &Meter<'_>,
) -> Result<Matches<'d>, Error> {
    let text = tessera_index::json_path(path);
    let path = match Path::parse(&text) {
        Ok(path) if !path.is_legacy() => path,
        _ => return Ok(Matches::new()),
    };
    if !path.is_singular() {
        meter.pass(document.node().text_bound())?;
    }
    path.select(document, &mut Limits::CLIENT.work(document))
        .map_err(|it| Error::new(it.to_string()))
}

fn of_json(node: Node<'_>) -> Value {
    match node.shape() {
        Shape::Null => Value::Null,
        Shape::Bool(value) => Value::of_bool(value),
        Shape::Number(number) => Value::Number(number.float()),
        Shape::String(text) => Value::Text(text.to_vec()),
        Shape::Array | Shape::Object => Value::Text(node.to_text()),
    }
}
