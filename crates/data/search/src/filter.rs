//! The FILTER of FT.CREATE, which decides whether a key belongs in an index.

use crate::Error;
use crate::expression::{Context, Expression};
use crate::load;
use crate::meter::Meter;
use crate::value::{Row, Value};
use tessera_index::{Definition, Kind, Record};

/// A parsed FILTER.
#[derive(Debug)]
pub struct Filter {
    expression: Expression,
    /// The field or path of each column after the first, which is the key.
    fields: Vec<Vec<u8>>,
    is_numeric: Vec<bool>,
}

impl Filter {
    /// The filter of a definition, if it has one.
    pub fn of(definition: &Definition) -> Result<Option<Filter>, Error> {
        let Some(text) = &definition.filter else { return Ok(None) };
        let mut fields: Vec<Vec<u8>> = Vec::new();
        let mut is_numeric = Vec::new();
        let expression = Expression::parse(text, &mut |name| {
            if name == b"__key" {
                return Ok(0);
            }
            let field = definition.field(name).map(|(_, field)| field);
            let identifier = field.map_or(name, |field| &field.identifier);
            if let Some(position) = fields.iter().position(|known| known == identifier) {
                return Ok(1 + position);
            }
            fields.push(identifier.to_vec());
            is_numeric.push(field.is_some_and(|field| matches!(field.kind, Kind::Numeric)));
            Ok(fields.len())
        })?;
        Ok(Some(Filter { expression, fields, is_numeric }))
    }

    /// The fields of a hash that it reads.
    pub fn hash_fields(&self) -> &[Vec<u8>] {
        &self.fields
    }

    /// Whether a document belongs in the index. It does not if the expression fails.
    pub fn admits(&self, key: &[u8], record: &Record) -> bool {
        self.evaluate(key, record).unwrap_or(false)
    }

    fn evaluate(&self, key: &[u8], record: &Record) -> Result<bool, Error> {
        // The result must be the same on every node, so no time limit applies.
        let meter = Meter::new(&|| false, usize::MAX);
        let mut values = vec![Value::Text(key.to_vec())];
        for (name, &is_numeric) in self.fields.iter().zip(&self.is_numeric) {
            let value = load::field(record, name, &meter)?;
            values.push(match value.number() {
                Some(number) if is_numeric => Value::Number(number),
                _ => value,
            });
        }
        let row = Row { key: Vec::new(), values };
        let context = Context { row: &row, meter: &meter, allows_missing: true };
        Ok(self.expression.evaluate(&context)?.is_true())
    }
}
