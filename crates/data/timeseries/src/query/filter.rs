//! Conditions on labels.

use crate::index::{Label, all_names};
use crate::labels::Identity;
use tessera_datatype::Error;

/// Conditions that must all hold. If there are any, one names the values that a label must have.
#[derive(Debug, Default)]
pub(super) struct Filter(Vec<Condition>);

#[derive(Debug)]
struct Condition {
    name: Vec<u8>,
    /// In ascending order; `None`: any value.
    values: Option<Vec<Vec<u8>>>,
    /// Whether a series must have such a label, or must not.
    is_required: bool,
}

impl Filter {
    pub(super) fn parse(args: &[&[u8]]) -> Result<Filter, Error> {
        let conditions = args.iter().map(|text| Condition::parse(text)).collect::<Option<_>>();
        let filter = Filter(conditions.ok_or(Error::new("ERR TSDB: failed parsing labels"))?);
        if filter.indexed().next().is_none() {
            return Err(Error::new("ERR TSDB: please provide at least one matcher"));
        }
        Ok(filter)
    }

    /// The conditions that the index can answer.
    fn indexed(&self) -> impl Iterator<Item = &Condition> {
        self.0.iter().filter(|it| it.is_required && it.values.is_some())
    }

    /// Shows the names that the index has for the rarest condition, in ascending order.
    pub(super) fn candidates(&self, see: &mut dyn FnMut(&[u8])) {
        let rarest = self.indexed().min_by_key(|it| it.labels().map(Label::count).sum::<usize>());
        let mut names = Vec::new();
        match rarest {
            Some(rarest) => rarest.labels().for_each(|it| it.names(&mut names)),
            None => all_names(&mut names),
        }
        names.sort();
        names.dedup();
        names.iter().for_each(|name| see(name));
    }

    pub(super) fn matches(&self, identity: &Identity) -> bool {
        self.0.iter().all(|it| identity.labels().any(|label| it.names(label)) == it.is_required)
    }
}

impl Condition {
    /// Reads `name=value`, `name=(value,...)` or `name=`, or the same with `!=`.
    fn parse(text: &[u8]) -> Option<Condition> {
        let (left, right) = text.split_at(text.iter().position(|&byte| byte == b'=')?);
        let name = left.strip_suffix(b"!").unwrap_or(left);
        let mut values: Option<Vec<Vec<u8>>> = match &right[1..] {
            [] => None,
            b"()" => Some(Vec::new()),
            [b'(', list @ ..] => {
                Some(list.strip_suffix(b")")?.split(|&byte| byte == b',').map(Vec::from).collect())
            }
            value => Some(vec![value.to_vec()]),
        };
        if name.is_empty() || values.iter().flatten().any(Vec::is_empty) {
            return None;
        }
        values.iter_mut().for_each(|values| values.sort_unstable());
        let is_required = (name.len() == left.len()) == values.is_some();
        Some(Condition { name: name.to_vec(), values, is_required })
    }

    fn labels(&self) -> impl Iterator<Item = Label> {
        self.values.iter().flatten().map(|value| Label::new(&self.name, value))
    }

    fn names(&self, (name, value): (&[u8], &[u8])) -> bool {
        let has_value = |all: &Vec<Vec<u8>>| all.binary_search_by(|it| it[..].cmp(value)).is_ok();
        self.name == name && self.values.as_ref().is_none_or(has_value)
    }
}
