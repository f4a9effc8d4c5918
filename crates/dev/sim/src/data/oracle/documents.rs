//! The promise of search: a query counts each key once, and shows every acknowledged write.
//!
//! Each document is a counter. So a query must find it between the increments that were known
//! before the query, and those that were begun before its reply. What a query has shown is known
//! from then on, which catches a write that is shown and then lost.

use tessera_client::Reply;
use tessera_slot::Slot;

/// The documents of a run.
#[derive(Clone, Debug)]
pub(crate) struct Documents {
    pub(crate) keys: Vec<String>,
    /// For each key: the increments that were acknowledged, and those that may have taken effect.
    acknowledged: Vec<i64>,
    possible: Vec<i64>,
    /// For each key: the highest value that a query has shown.
    shown: Vec<i64>,
    /// The number of clients that were told that they have created the index.
    pub(crate) creators: usize,
    /// Some client was told that it exists.
    pub(crate) has_index: bool,
}

/// The least values that a query may show.
pub(crate) type Floor = Vec<i64>;

impl Documents {
    /// Two documents in each of these slots.
    pub(crate) fn new(slots: &[Slot]) -> Documents {
        let tag = |slot: Slot| (0u32..).find(|it| Slot::of_key(it.to_string().as_bytes()) == slot);
        let tags = slots.iter().filter_map(|&slot| tag(slot));
        let keys: Vec<_> =
            tags.flat_map(|tag| [0, 1].map(|it| format!("doc:{{{tag}}}{it}"))).collect();
        let zeros = vec![0; keys.len()];
        Documents {
            keys,
            acknowledged: zeros.clone(),
            possible: zeros.clone(),
            shown: zeros,
            creators: 0,
            has_index: false,
        }
    }

    pub(crate) fn begin_write(&mut self, keys: &[usize]) {
        keys.iter().for_each(|&key| self.possible[key] += 1);
    }

    pub(crate) fn acknowledge(&mut self, keys: &[usize]) {
        keys.iter().for_each(|&key| self.acknowledged[key] += 1);
    }

    pub(crate) fn refuse(&mut self, keys: &[usize]) {
        keys.iter().for_each(|&key| self.possible[key] -= 1);
    }

    pub(crate) fn floor(&self) -> Floor {
        self.acknowledged.iter().zip(&self.shown).map(|(a, b)| *a.max(b)).collect()
    }

    /// Judges the reply of FT.SEARCH with each document's value.
    pub(crate) fn check_list(&mut self, floor: &Floor, reply: &[Reply]) -> Result<(), String> {
        let mut values = vec![0; self.keys.len()];
        for hit in reply[1..].chunks(2) {
            let key = hit[0].text().unwrap_or_default();
            let at = self.keys.iter().position(|it| *it == key).ok_or(format!("it has {key}"))?;
            if values[at] != 0 {
                return Err(format!("it has {key} twice"));
            }
            values[at] = number(&hit[1], "n");
        }
        if reply[0] != Reply::Integer(reply.len() as i64 / 2) {
            return Err("its total differs from its documents".to_owned());
        }
        for (at, &value) in values.iter().enumerate() {
            within(&self.keys[at], value, floor[at], self.possible[at])?;
            self.shown[at] = self.shown[at].max(value);
        }
        Ok(())
    }

    /// Judges the reply of FT.AGGREGATE with the count and the sum of all documents.
    pub(crate) fn check_sums(&self, floor: &Floor, reply: &[Reply]) -> Result<(), String> {
        let figure = |name| reply.get(1).map_or(0, |row| number(row, name));
        let count = |values: &[i64]| values.iter().filter(|&&value| value > 0).count() as i64;
        within("the count", figure("count"), count(floor), count(&self.possible))?;
        within("the sum", figure("sum"), floor.iter().sum(), self.possible.iter().sum())
    }
}

fn number(row: &Reply, name: &str) -> i64 {
    row.field(name).and_then(Reply::text).and_then(|text| text.parse().ok()).unwrap_or(-1)
}

fn within(what: &str, value: i64, least: i64, most: i64) -> Result<(), String> {
    match (least..=most).contains(&value) {
        true => Ok(()),
        false => Err(format!("{what} is {value}, and not between {least} and {most}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_doubled_stale_and_invented_values_are_found() {
        let mut documents = Documents::new(&[Slot::MIN]);
        (0..3).for_each(|_| documents.begin_write(&[0]));
        (0..2).for_each(|_| documents.acknowledge(&[0]));
        let text = |text: &str| Reply::Bulk(text.as_bytes().to_vec());
        let key = text(&documents.keys[0]);
        for (values, is_lawful) in [
            (&[][..], false),
            (&["2", "2"], false),
            (&["1"], false),
            (&["4"], false),
            (&["2"], true),
            (&["3"], true),
            (&["2"], false),
        ] {
            let hit = |value: &&str| [key.clone(), Reply::Array(vec![text("n"), text(value)])];
            let mut reply = vec![Reply::Integer(values.len() as i64)];
            reply.extend(values.iter().flat_map(hit));
            let verdict = documents.check_list(&documents.floor(), &reply);
            assert_eq!(verdict.is_ok(), is_lawful, "{values:?}: {verdict:?}");
        }
    }
}
