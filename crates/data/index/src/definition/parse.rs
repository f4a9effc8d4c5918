//! The arguments of FT.CREATE and FT.ALTER.

use super::arguments::Arguments;
use super::{Definition, Field, KeyType, Kind, TextFields, vectors};
use crate::error::{Error, Result, invalid, shown, unsupported};
use crate::text::{STEMMED_BYTES_MIN, fold};
use crate::{Language, json_path};
use tessera_datatype::words::{Grammar, OUT_OF_BOUNDS};
use tessera_json::Path;

const FIELDS_MAX: usize = 1024;
const BYTES_MAX: usize = 1 << 20;

impl Definition {
    /// Parses the arguments of FT.CREATE that follow the name.
    ///
    /// # Errors
    /// If they are malformed or ask for something that is not supported.
    pub fn parse(args: &[impl AsRef<[u8]>]) -> Result<Definition> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        storable(create(&mut Arguments::new(&args))?)
    }

    /// The definition after FT.ALTER, from the arguments that follow the name.
    ///
    /// # Errors
    /// As for [`Definition::parse`].
    pub fn altered(&self, args: &[impl AsRef<[u8]>]) -> Result<Definition> {
        let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
        storable(alter(self.clone(), &mut Arguments::new(&args))?)
    }
}

/// A definition is stored as arguments, so those must mean the same.
fn storable(definition: Definition) -> Result<Definition> {
    let args = definition.to_args();
    if args.iter().map(|arg| arg.len() + 1).sum::<usize>() > BYTES_MAX {
        return Err(invalid!("An index definition is limited to {BYTES_MAX} bytes"));
    }
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    match create(&mut Arguments::new(&args)) {
        Ok(again) if again == definition => Ok(definition),
        _ => Err(invalid!("The schema is ambiguous, because fields are named like keywords")),
    }
}

fn create(args: &mut Arguments<'_>) -> Result<Definition> {
    let mut definition = Definition { score: 1.0, ..Definition::default() };
    while !args.eat("SCHEMA") {
        let option = args.next().ok_or_else(|| invalid!("No schema found"))?;
        index_option(&mut definition, option, args)?;
    }
    if definition.prefixes.is_empty() {
        definition.prefixes.push(Vec::new());
    }
    definition.no_highlight |= definition.no_offsets;
    if definition.key_type == KeyType::Json {
        for path in definition.language_field.iter().chain(&definition.score_field) {
            check_path(path, path)?;
        }
    }
    if args.rest().is_empty() {
        return Err(invalid!("Fields arguments are missing"));
    }
    with_fields(definition, args)
}

fn alter(definition: Definition, args: &mut Arguments<'_>) -> Result<Definition> {
    if args.eat("SKIPINITIALSCAN") {
        return Err(unsupported("SKIPINITIALSCAN"));
    }
    if !args.eat("SCHEMA") {
        return Err(invalid!("ALTER must be followed by SCHEMA"));
    }
    if !args.eat("ADD") {
        return Err(invalid!("Unknown action passed to ALTER SCHEMA"));
    }
    if args.rest().is_empty() {
        return Err(invalid!("No fields provided"));
    }
    with_fields(definition, args)
}

fn index_option(definition: &mut Definition, name: &[u8], args: &mut Arguments<'_>) -> Result<()> {
    let option = shown(name).to_ascii_uppercase();
    let option = option.as_str();
    match option {
        "ON" if args.eat("HASH") => definition.key_type = KeyType::Hash,
        "ON" if args.eat("JSON") => definition.key_type = KeyType::Json,
        "ON" => return Err(invalid!("Invalid rule type")),
        "PREFIX" => {
            definition.prefixes = args.list(option)?.rest().iter().map(|it| it.to_vec()).collect()
        }
        "FILTER" => definition.filter = Some(args.text(option)?.to_vec()),
        "LANGUAGE" => definition.language = Language::parse(args.text(option)?)?,
        "LANGUAGE_FIELD" => definition.language_field = Some(args.text(option)?.to_vec()),
        "SCORE" => match args.number(option) {
            Ok(score) if (0.0..=1.0).contains(&score) => definition.score = score,
            _ => return Err(invalid!("Invalid score")),
        },
        "SCORE_FIELD" => definition.score_field = Some(args.text(option)?.to_vec()),
        "PAYLOAD_FIELD" => definition.payload_field = Some(args.text(option)?.to_vec()),
        "STOPWORDS" => {
            let mut words: Vec<Vec<u8>> =
                args.list(option)?.rest().iter().map(|it| fold(it)).collect();
            words.sort();
            words.dedup();
            definition.stop_words = Some(words);
        }
        "NOSTOPWORDS" => definition.stop_words = Some(Vec::new()),
        "MINSTEMSIZE" if args.count(option)? == STEMMED_BYTES_MIN => {}
        "MINSTEMSIZE" => {
            return Err(unsupported(&format!("MINSTEMSIZE other than {STEMMED_BYTES_MIN}")));
        }
        "WITHOFFSETS" => definition.no_offsets = false,
        "DIALECT" => match args.count(option)? {
            dialect @ 1..=4 => definition.dialect = Some(dialect),
            _ => return Err(Error::bad_argument(option, OUT_OF_BOUNDS)),
        },
        "NOOFFSETS" => definition.no_offsets = true,
        "NOHL" => definition.no_highlight = true,
        "NOFIELDS" => definition.no_fields = true,
        "NOFREQS" => definition.no_frequencies = true,
        "MAXTEXTFIELDS" => definition.max_text_fields = true,
        // This chooses how Redis works, not what it finds.
        "INDEXALL" if args.eat("ENABLE") || args.eat("DISABLE") => {}
        "INDEXALL" => return Err(invalid!("Invalid argument for `INDEXALL`, use ENABLE/DISABLE")),
        "TEMPORARY" | "SKIPINITIALSCAN" | "ASYNC" | "PUNCTUATION" => {
            return Err(unsupported(option));
        }
        _ => return Err(invalid!("Unknown argument `{}`", shown(name))),
    }
    Ok(())
}

fn with_fields(mut definition: Definition, args: &mut Arguments<'_>) -> Result<Definition> {
    while let Some(identifier) = args.next() {
        let field = field(identifier, definition.key_type, args)?;
        if definition.field(&field.name).is_some() {
            return Err(invalid!("Duplicate field in schema - {}", shown(&field.name)));
        }
        if definition.fields.len() == FIELDS_MAX {
            return Err(invalid!("Schema is limited to {FIELDS_MAX} fields"));
        }
        definition.fields.push(field);
    }
    if definition.text_fields().count() > TextFields::BITS as usize {
        return Err(invalid!("Schema is limited to {} TEXT fields", TextFields::BITS));
    }
    Ok(definition)
}

fn check_path(path: &[u8], name: &[u8]) -> Result<()> {
    match Path::parse(&json_path(path)) {
        Ok(_) => Ok(()),
        Err(_) => {
            Err(invalid!("Invalid JSONPath '{}' in attribute '{}'", shown(path), shown(name)))
        }
    }
}

fn field(identifier: &[u8], key_type: KeyType, args: &mut Arguments<'_>) -> Result<Field> {
    let name = if args.eat("AS") { args.text("AS")? } else { identifier };
    if key_type == KeyType::Json {
        check_path(identifier, name)?;
    }
    let mut field = Field::new(identifier, name, kind(name, key_type, args)?);
    while field_option(&mut field, args)? {}
    if field.no_index && field.index_missing {
        let name = shown(name);
        return Err(invalid!(
            "Field cannot be defined with both `NOINDEX` and `INDEXMISSING` `{name}`"
        ));
    }
    let keeps_case = matches!(field.kind, Kind::Tag { case_sensitive: true, .. } | Kind::Numeric);
    field.unnormalized |= field.sortable && (keeps_case || key_type == KeyType::Json);
    Ok(field)
}

fn kind(name: &[u8], key_type: KeyType, args: &mut Arguments<'_>) -> Result<Kind> {
    let word =
        args.next().ok_or_else(|| invalid!("Field `{}` does not have a type", shown(name)))?;
    Ok(match shown(word).to_ascii_uppercase().as_str() {
        "TEXT" => Kind::Text { weight: 1.0, no_stem: false },
        "TAG" => {
            let separator = (key_type == KeyType::Hash).then_some(b',');
            Kind::Tag { separator, case_sensitive: false }
        }
        "NUMERIC" => Kind::Numeric,
        "GEO" => Kind::Geo,
        "VECTOR" => Kind::Vector(vectors::parse(args)?),
        "GEOSHAPE" => return Err(unsupported("GEOSHAPE")),
        _ => return Err(invalid!("Invalid field type for field `{}`", shown(name))),
    })
}

/// Takes one option. False if the next argument is none, and so begins the next field.
fn field_option(field: &mut Field, args: &mut Arguments<'_>) -> Result<bool> {
    let has_terms = matches!(field.kind, Kind::Text { .. } | Kind::Tag { .. });
    let is_vector = matches!(field.kind, Kind::Vector(_));
    if begins_field(args.rest()) {
        return Ok(false);
    }
    match &mut field.kind {
        Kind::Text { no_stem, .. } if args.eat("NOSTEM") => *no_stem = true,
        Kind::Text { weight, .. } if args.eat("WEIGHT") => {
            *weight = args.number("weight")?;
            if *weight < 0.0 {
                return Err(Error::bad_argument("weight", OUT_OF_BOUNDS));
            }
        }
        Kind::Text { .. } if args.eat("PHONETIC") => return Err(unsupported("PHONETIC")),
        Kind::Tag { case_sensitive, .. } if args.eat("CASESENSITIVE") => *case_sensitive = true,
        Kind::Tag { separator, .. } if args.eat("SEPARATOR") => match args.text("SEPARATOR")? {
            [byte] => *separator = Some(*byte),
            other => {
                let other = shown(other);
                return Err(invalid!("Tag separator must be a single character. Got `{other}`"));
            }
        },
        _ if has_terms && args.eat("WITHSUFFIXTRIE") => field.suffix_trie = true,
        _ if has_terms && args.eat("NOSUFFIXTRIE") => field.suffix_trie = false,
        _ if has_terms && args.eat("INDEXEMPTY") => field.index_empty = true,
        _ if args.eat("INDEXMISSING") => field.index_missing = true,
        _ if !is_vector && args.eat("SORTABLE") => field.sortable = true,
        _ if field.sortable && args.eat("UNF") => field.unnormalized = true,
        _ if !is_vector && args.eat("NOINDEX") => field.no_index = true,
        _ => return Ok(false),
    }
    Ok(true)
}

/// Whether the arguments begin a field whose identifier may look like an option.
fn begins_field(args: &[&[u8]]) -> bool {
    let is_among = |word: &[u8], list: &str| {
        list.split(' ').any(|it| it.as_bytes().eq_ignore_ascii_case(word))
    };
    let is_kind = |word| is_among(word, "TEXT TAG NUMERIC GEO VECTOR GEOSHAPE");
    match args {
        [_, word, _, kind, ..] if is_among(word, "AS") && is_kind(kind) => true,
        [word, kind, ..] => is_among(word, "WEIGHT SEPARATOR NOSUFFIXTRIE") && is_kind(kind),
        _ => false,
    }
}
