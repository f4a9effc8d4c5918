//! Random documents and requests, against brute force and on 1, 2 and 5 shards.

use crate::cluster::Cluster;
use proptest::prelude::*;
use std::collections::BTreeMap;

const SCHEMA: &str = "SCHEMA n NUMERIC f NUMERIC kind TAG text TEXT \
                      v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2";

#[derive(Debug, Clone)]
struct Item {
    n: i64,
    f: f64,
    kind: String,
    text: String,
    v: i64,
}

fn item() -> impl Strategy<Value = Item> {
    let f = prop_oneof![-1.0..1.0, Just(1e16), Just(-1e16)];
    (0..12i64, f, "[xyz]", "(red|green|blue)( red| green| grey){0,4}", -9..9i64)
        .prop_map(|(n, f, kind, text, v)| Item { n, f, kind, text, v })
}

fn items() -> impl Strategy<Value = BTreeMap<String, Item>> {
    prop::collection::btree_map("[a-h]{1,3}", item(), 0..90)
}

impl Item {
    fn fields(&self) -> String {
        let Item { n, f, kind, text, v } = self;
        format!("n {n} f {f} kind {kind} text `{text}` v <{v}>")
    }
}

fn clusters(items: &BTreeMap<String, Item>) -> [Cluster; 3] {
    [1, 2, 5].map(|shards| {
        let mut cluster = Cluster::new(shards, SCHEMA);
        items.iter().for_each(|(key, item)| cluster.put(key, &item.fields()));
        cluster
    })
}

/// The reply for one page of sorted documents, which shows their kinds.
fn page(sorted: &[(&String, &Item)], offset: usize, count: usize) -> String {
    let rows = sorted.iter().skip(offset).take(count);
    let rows: String = rows.map(|(key, item)| format!(" {key} [kind {}]", item.kind)).collect();
    format!("[:{}{rows}]", sorted.len())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn pages_neighbors_and_groups_agree_with_brute_force(
        items in items(),
        min in 0..8i64,
        k in 1..20usize,
        offset in 0..12usize,
        count in 1..12usize,
    ) {
        let matches: Vec<_> = items.iter().filter(|(_, item)| item.n >= min).collect();
        let sorted = |rows: &[_], rank: fn(&Item) -> i64| {
            let mut rows: Vec<(&String, &Item)> = rows.to_vec();
            rows.sort_by_key(|(_, item)| rank(item));
            rows
        };
        let mut nearest = sorted(&matches, |item| item.v.abs());
        nearest.truncate(k);
        let mut groups: BTreeMap<&str, Vec<i64>> = BTreeMap::new();
        for (_, item) in matches.iter().filter(|(_, item)| item.n % 3 > 0) {
            groups.entry(&item.kind).or_default().push(2 * item.n);
        }
        let group = |(kind, all): (&&str, &Vec<i64>)| {
            let sum: i64 = all.iter().sum();
            format!(" [kind {kind} c {} s {sum} first {}]", all.len(), all[0])
        };

        let search = |query: &str, by: &str| format!(
            "FT.SEARCH i `(@n:[{min} inf]){query}` SORTBY {by} LIMIT {offset} {count} \
             RETURN 1 kind PARAMS 2 q <0> DIALECT 2"
        );
        let knn = format!("=>[KNN {k} @v $q AS d]");
        let aggregate = format!(
            "FT.AGGREGATE i `@n:[{min} inf]` FILTER @n%3 APPLY 2*@n AS m GROUPBY 1 @kind \
             REDUCE COUNT 0 AS c REDUCE SUM 1 m AS s REDUCE FIRST_VALUE 1 m AS first"
        );
        let rows: String = groups.iter().map(group).collect();
        let by_kind = sorted(&matches, |item| item.kind.as_bytes()[0].into());
        for cluster in clusters(&items) {
            cluster.check(&[
                (&search("", "n DESC"), &page(&sorted(&matches, |item| -item.n), offset, count)),
                (&search("", "kind"), &page(&by_kind, offset, count)),
                (&search(&knn, "d"), &page(&nearest, offset, count)),
                (&search(&knn, "n"), &page(&sorted(&nearest, |item| item.n), offset, count)),
                (&aggregate, &format!("[:{}{rows}]", groups.len())),
            ]);
        }
    }

    #[test]
    fn scores_ranks_and_sums_do_not_depend_on_the_shards(items in items(), offset in 0..9) {
        let hybrid = "FT.HYBRID i SEARCH red|blue YIELD_SCORE_AS t VSIM @v $q";
        let lines = [
            format!("FT.SEARCH i red|gre* WITHSCORES LIMIT {offset} 7"),
            format!("FT.SEARCH i green SCORER BM25STD.NORM WITHSCORES SORTBY n LIMIT {offset} 7"),
            format!("FT.AGGREGATE i red ADDSCORES LOAD 1 __key LIMIT {offset} 5 FILTER @n>3"),
            format!("FT.AGGREGATE i * SORTBY 3 @kind @n DESC LOAD 1 __key LIMIT {offset} 5"),
            "FT.AGGREGATE i grey ADDSCORES GROUPBY 1 @kind REDUCE SUM 1 f REDUCE STDDEV 1 f \
             REDUCE AVG 1 __score REDUCE QUANTILE 2 f 0.3 REDUCE RANDOM_SAMPLE 2 __key 3 \
             REDUCE TOLIST 1 n REDUCE COUNT_DISTINCT 1 text \
             REDUCE FIRST_VALUE 4 __key BY n DESC".into(),
            format!("{hybrid} YIELD_SCORE_AS s COMBINE RRF 2 WINDOW 8 PARAMS 2 q <2>"),
            format!("{hybrid} RANGE 2 RADIUS 9 COMBINE LINEAR 2 WINDOW 6 NOSORT PARAMS 2 q <2>"),
            "FT.TAGVALS i kind".into(),
        ];
        let [one, others @ ..] = clusters(&items);
        for line in lines {
            let expected = one.ask(&line);
            prop_assert!(expected.starts_with('['), "{}: {}", line, expected);
            others.iter().for_each(|cluster| cluster.check(&[(&line, &expected)]));
        }
    }

    /// The changes only make documents worse, so the index still yields all that belong in a page.
    #[test]
    fn a_page_shows_the_best_documents_after_unnoticed_changes(
        mut items in items(), changes in prop::collection::vec(0..12i64, 90), count in 1..30usize,
    ) {
        let mut clusters = clusters(&items);
        for (key, change) in items.keys().cloned().collect::<Vec<_>>().into_iter().zip(changes) {
            match change {
                0..=2 => _ = items.remove(&key),
                3..=7 => items.get_mut(&key).unwrap().n += change,
                _ => {}
            }
            let fields = items.get(&key).map(Item::fields);
            clusters.iter_mut().for_each(|it| it.change_unnoticed(&key, fields.as_deref()));
        }
        let mut sorted: Vec<_> = items.iter().filter(|(_, item)| item.n <= 12).collect();
        sorted.sort_by_key(|(_, item)| item.n);
        let rows = |reply: String| reply.split_once(' ').map(|(_, rows)| rows.to_owned());
        let line = format!("FT.SEARCH i `@n:[0 12]` SORTBY n LIMIT 0 {count} RETURN 1 kind");
        for cluster in clusters {
            prop_assert_eq!(rows(cluster.ask(&line)), rows(page(&sorted, 0, count)));
        }
    }
}
