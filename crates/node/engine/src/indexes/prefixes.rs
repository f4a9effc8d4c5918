//! The indexes that cover a key, found without asking each of them.

/// Values by the prefixes of their keys.
pub(crate) struct Prefixes<T>(Vec<Entry<T>>);

struct Entry<T> {
    prefix: Vec<u8>,
    /// The position of the longest other prefix with which it begins.
    parent: Option<usize>,
    values: Vec<T>,
}

impl<T> Default for Prefixes<T> {
    fn default() -> Self {
        Prefixes(Vec::new())
    }
}

impl<T: Clone> Prefixes<T> {
    /// Each value comes with its prefixes.
    pub(crate) fn new<'p>(values: impl Iterator<Item = (T, &'p [Vec<u8>])>) -> Prefixes<T> {
        let mut pairs = Vec::new();
        for (value, prefixes) in values {
            let mut own: Vec<&[u8]> = prefixes.iter().map(Vec::as_slice).collect();
            own.sort_unstable();
            own.dedup_by(|longer, shorter| longer.starts_with(shorter));
            pairs.extend(own.into_iter().map(|prefix| (prefix, value.clone())));
        }
        pairs.sort_by_key(|pair| pair.0);
        let mut all = Prefixes::default();
        for same in pairs.chunk_by(|one, next| one.0 == next.0) {
            let parent = all.longest(same[0].0);
            let values = same.iter().map(|pair| pair.1.clone()).collect();
            all.0.push(Entry { prefix: same[0].0.to_vec(), parent, values });
        }
        all
    }

    /// The position of the longest prefix of a key. Whatever sorts between the two begins with it.
    fn longest(&self, key: &[u8]) -> Option<usize> {
        let last = self.0.partition_point(|entry| *entry.prefix <= *key).checked_sub(1);
        self.lineage(last).find(|&at| key.starts_with(&self.0[at].prefix))
    }

    fn lineage(&self, first: Option<usize>) -> impl Iterator<Item = usize> + use<'_, T> {
        std::iter::successors(first, |&at| self.0[at].parent)
    }

    /// The values that have a prefix of this key, each once.
    pub(crate) fn of(&self, key: &[u8]) -> impl Iterator<Item = &T> + use<'_, T> {
        self.lineage(self.longest(key)).flat_map(|at| &self.0[at].values)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_finds_the_values_that_a_search_through_all_would(
            lists in prop::collection::vec(prop::collection::vec("[ab]{0,4}", 1..4), 0..8),
            key in "[ab]{0,5}",
        ) {
            let bytes = |list: &Vec<String>| list.iter().cloned().map(Vec::from).collect();
            let prefixes: Vec<Vec<Vec<u8>>> = lists.iter().map(bytes).collect();
            let all = Prefixes::new(prefixes.iter().map(Vec::as_slice).enumerate());
            let mut found: Vec<usize> = all.of(key.as_bytes()).copied().collect();
            found.sort_unstable();
            let covers = |at: &usize| lists[*at].iter().any(|prefix| key.starts_with(prefix));
            prop_assert_eq!(found, Vec::from_iter((0..lists.len()).filter(covers)));
        }
    }
}
