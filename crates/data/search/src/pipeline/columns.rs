//! The names of a row's columns, and where their values come from.

use crate::Error;
use crate::error::shown;
use crate::value::Row;
use tessera_index::{Definition, KeyType, Kind};
use tessera_resp::Reply;

/// The columns of a row at most.
const COLUMNS_MAX: usize = 2048;

/// Where a column of a document's row gets its first value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Source {
    /// Nowhere. A later step sets it.
    Computed,
    Key,
    Score,
    /// The combined score of FT.HYBRID, which the coordinator sets.
    Fused,
    /// One of the distances that the query yields.
    Distance(usize),
    /// The index's own copy of a NUMERIC or SORTABLE field.
    Stored(usize),
    /// A field of a hash, or the first value at a JSON path.
    Document(Vec<u8>),
    /// A JSON array of all values at a path, as in dialect 3.
    Matches(Vec<u8>),
    /// A list of the names and values of the whole document, without these sorted names.
    Everything {
        except: Vec<Vec<u8>>,
    },
}

impl Source {
    /// Whether the document must be loaded.
    pub(crate) fn needs_document(&self) -> bool {
        matches!(self, Source::Document(_) | Source::Matches(_) | Source::Everything { .. })
    }

    /// The source of a field's value as the document has it. The name may be outside the schema.
    pub(crate) fn original(definition: &Definition, name: &[u8]) -> Source {
        match definition.field(name) {
            None if name == b"__key" => Source::Key,
            None => Source::Document(name.to_vec()),
            Some((position, field))
                if matches!(field.kind, Kind::Numeric) && definition.key_type == KeyType::Hash =>
            {
                Source::Stored(position)
            }
            Some((_, field)) => Source::Document(field.identifier.clone()),
        }
    }

    /// The source of a schema field's value for sorting, grouping and expressions.
    pub(crate) fn indexed(definition: &Definition, name: &[u8]) -> Option<Source> {
        let (position, field) = definition.field(name)?;
        let is_stored = field.is_stored() && !matches!(field.kind, Kind::Geo | Kind::Vector(_));
        Some(if is_stored { Source::Stored(position) } else { Source::original(definition, name) })
    }
}

/// The columns at one point of a pipeline, while it is built.
pub(crate) struct Columns<'a> {
    /// `None` behind a GROUPBY, where rows are no longer documents.
    definition: Option<&'a Definition>,
    sources: Vec<Source>,
    /// The columns that have a name. Replies show them in this order.
    names: Vec<(Vec<u8>, usize)>,
    loads_everything: bool,
}

impl<'a> Columns<'a> {
    pub(crate) fn new(definition: Option<&'a Definition>) -> Columns<'a> {
        Columns { definition, sources: Vec::new(), names: Vec::new(), loads_everything: false }
    }

    pub(super) fn definition(&self) -> Option<&'a Definition> {
        self.definition
    }

    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        self.names.iter().find(|(known, _)| known == name).map(|(_, column)| *column)
    }

    /// Adds a column without a name.
    pub(crate) fn add(&mut self, source: Source) -> Result<usize, Error> {
        if self.sources.len() == COLUMNS_MAX {
            return Err(Error::new(format!("A query has more than {COLUMNS_MAX} properties")));
        }
        self.sources.push(source);
        Ok(self.sources.len() - 1)
    }

    /// Adds a column with a name that must be new.
    pub(crate) fn add_named(&mut self, name: &[u8], source: Source) -> Result<usize, Error> {
        if self.find(name).is_some() {
            return Err(Error::new(format!("Property `{}` specified more than once", shown(name))));
        }
        let column = self.add(source)?;
        self.names.push((name.to_vec(), column));
        Ok(column)
    }

    /// Adds a column for a step's result, which replaces any other of the same name.
    pub(super) fn overwrite(&mut self, name: &[u8]) -> Result<usize, Error> {
        match self.find(name) {
            Some(column) => Ok(column),
            None => self.add_named(name, Source::Computed),
        }
    }

    /// Adds a column for LOAD or RETURN, unless the name is taken.
    pub(crate) fn load(&mut self, name: &[u8], source: Source) -> Result<(), Error> {
        let is_normalized = |it: &Source| {
            self.definition.and_then(|d| Source::indexed(d, name)).as_ref() == Some(it)
        };
        match self.names.iter().position(|(known, _)| known == name) {
            None => _ = self.add_named(name, source)?,
            // An earlier step has used the index's copy, which may be in lowercase.
            Some(at) if is_normalized(&self.sources[self.names[at].1]) => {
                if self.sources[self.names[at].1] != source {
                    self.names[at].1 = self.add(source)?;
                }
            }
            Some(_) => {}
        }
        Ok(())
    }

    pub(crate) fn load_everything(&mut self) {
        self.loads_everything = true;
    }

    /// The column of a property. A field of the schema is loaded on its first use, and after
    /// `LOAD *` so is any field of a hash.
    pub(crate) fn resolve(&mut self, name: &[u8]) -> Result<Option<usize>, Error> {
        if let Some(column) = self.find(name) {
            return Ok(Some(column));
        }
        let Some(definition) = self.definition else { return Ok(None) };
        let has_all_fields = self.loads_everything && definition.key_type == KeyType::Hash;
        let source = if has_all_fields || name == b"__key" {
            Some(Source::original(definition, name))
        } else {
            Source::indexed(definition, name)
        };
        source.map(|source| self.add_named(name, source)).transpose()
    }

    /// The sources of all columns, for rows that no reply shows.
    pub(super) fn into_sources(self) -> Vec<Source> {
        self.sources
    }

    /// The sources of all columns, and what a reply shows of them.
    pub(crate) fn finish(mut self) -> (Vec<Source>, Output) {
        let mut everything = None;
        if let Some(definition) = self.definition.filter(|_| self.loads_everything) {
            // Redis does not show the fields that hold a document's score, language or payload.
            let special =
                [&definition.score_field, &definition.language_field, &definition.payload_field];
            let named = self.names.iter().map(|(name, _)| name);
            let mut except: Vec<_> = named.chain(special.into_iter().flatten()).cloned().collect();
            except.sort();
            everything = Some(self.sources.len());
            self.sources.push(Source::Everything { except });
        }
        (self.sources, Output { names: self.names, everything })
    }
}

/// The columns that a reply shows.
#[derive(Debug)]
pub(crate) struct Output {
    names: Vec<(Vec<u8>, usize)>,
    everything: Option<usize>,
}

impl Output {
    /// The bytes of the names that a reply repeats for each row.
    pub(crate) fn name_bytes(&self) -> usize {
        self.names.iter().map(|(name, _)| name.len()).sum()
    }

    /// Writes a row as a map from names to values.
    pub(crate) fn write(&self, row: &Row, reply: &mut Reply) {
        let present = || self.names.iter().filter(|(_, column)| !row.get(*column).is_missing());
        let others = self.everything.map_or(&[][..], |column| row.get(column).items());
        let (others, _) = others.as_chunks::<2>();
        reply.map(present().count() + others.len());
        for (name, column) in present() {
            reply.bulk(name);
            row.get(*column).write(reply);
        }
        others.iter().flatten().for_each(|value| value.write(reply));
    }
}
