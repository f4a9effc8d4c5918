//! Label queries. The index is shared by all tests, so each has labels of its own.

use crate::{check, host_after};
use proptest::prelude::*;
use tessera_resp::{Protocol, Reply};
use tessera_timeseries::{FoundSeries, Query};

const ROOMS: &str = "TS.ADD a 1 1 LABELS kind heat room hall
    TS.ADD b 1 2 LABELS kind heat room hall
    TS.ADD c 2 4 LABELS kind heat room attic
    TS.CREATE d LABELS kind heat
    TS.CREATE e LABELS kind light room hall
    TS.MADD a 2 nan a 3 5";

fn candidates(conditions: &str) -> Vec<String> {
    let args: Vec<_> = ["ts.queryindex"].into_iter().chain(conditions.split(' ')).collect();
    let query = Query::parse(&args.iter().map(|it| it.as_bytes()).collect::<Vec<_>>());
    let mut names = Vec::new();
    query.expect("a query").candidates(&mut |key| names.push(String::from_utf8_lossy(key).into()));
    names
}

#[test]
fn conditions_select_series() {
    check(
        &mut host_after(ROOMS),
        "TS.QUERYINDEX kind=heat => *4 a b c d
        TS.QUERYINDEX kind=heat room= => *1 d
        TS.QUERYINDEX kind=heat room!= => *3 a b c
        TS.QUERYINDEX kind=heat room!=hall => *2 c d
        TS.QUERYINDEX kind=(light,heat,light) room!=(attic,cellar) => *4 a b d e
        TS.QUERYINDEX kind=() => *0
        TS.QUERYINDEX kind!=heat room= => -ERR TSDB: please provide at least one matcher
        TS.QUERYINDEX kind => -ERR TSDB: failed parsing labels
        TS.QUERYINDEX kind=(heat => -ERR TSDB: failed parsing labels
        TS.QUERYINDEX kind=(heat,) => -ERR TSDB: failed parsing labels
        TS.MGET WITHLABELS kind=heat => Arity
        TS.MRANGE - + kind=heat => -ERR TSDB: missing FILTER argument
        TS.MRANGE - + FILTER kind=heat GROUPBY room => Arity
        TS.MRANGE - + FILTER kind=heat GROUPBY room REDUCE twa => -ERR TSDB: Invalid reducer type",
    );
}

#[test]
fn replies_have_labels_samples_and_groups() {
    let mut host = host_after(ROOMS);
    check(
        &mut host,
        "TS.MGET WITHLABELS FILTER kind=light => *1 *3 e *2 *2 kind light *2 room hall *0
        TS.MGET SELECTED_LABELS ROOM x FILTER room=attic => *1 *3 c *2 *2 room attic *2 x nil \
            *2 :2 +4
        TS.MREVRANGE - 2 COUNT 1 FILTER room=hall => *3 *3 a *0 *1 *2 :2 +NaN *3 b *0 *1 *2 :1 +2 \
            *3 e *0 *0
        TS.MRANGE - 2 FILTER kind=heat GROUPBY room REDUCE sum => *2 *3 room=attic *0 *1 *2 :2 +4 \
            *3 room=hall *0 *2 *2 :1 +3 *2 :2 +NaN
        TS.MREVRANGE - + COUNT 2 WITHLABELS FILTER room=hall GROUPBY room REDUCE count => *1 *3 \
            room=hall *3 *2 room hall *2 __reducer__ count *2 __source__ a,b,e \
            *2 *2 :3 +1 *2 :2 +0",
    );
    host.context.reply.protocol = Protocol::Resp3;
    check(
        &mut host,
        "TS.QUERYINDEX room=attic => ~1 c
        TS.MGET SELECTED_LABELS x FILTER room=attic => %1 c *2 %1 x _ *2 :2 ,4
        TS.MRANGE - + AGGREGATION min,max 5 FILTER room=attic => %1 c *3 %0 %1 aggregators *2 min \
            max *1 *3 :0 ,4 ,4
        TS.MRANGE - 1 WITHLABELS FILTER room=hall GROUPBY room REDUCE avg => %1 room=hall *4 %1 \
            room hall %1 reducers *1 avg %1 sources *3 a b e *1 *2 :1 ,1.5",
    );
}

#[test]
fn the_index_names_the_holders_of_the_rarest_label_while_their_values_exist() {
    let mut host = host_after(
        "TS.CREATE a LABELS common 1 rare 1 rare 1
        TS.CREATE b LABELS common 1
        TS.CREATE c LABELS common 1",
    );
    assert_eq!(candidates("common=1 rare=1"), ["a"]);
    let snapshot = host.keys[&b"a"[..]].clone();
    check(&mut host, "TS.ALTER a LABELS rare 2 \n TS.QUERYINDEX rare=1 => *0");
    assert_eq!(candidates("rare=(1,2)"), ["a"]);
    assert_eq!(candidates("rare=1"), ["a"]);
    drop(snapshot);
    assert!(candidates("rare=1").is_empty());
    drop(host);
    assert!(candidates("rare=2").is_empty() && candidates("common=1").is_empty());
}

proptest! {
    #[test]
    fn any_part_is_refused_or_gives_a_reply(
        bytes in prop::collection::vec(prop_oneof![4 => 0..3_u8, 1 => any::<u8>()], 0..60),
    ) {
        let Some(part) = FoundSeries::decode(&[&[1, 0, 0, 0, 0, 0, 0, 0, 0], &bytes[..]].concat()) else {
            return Ok(());
        };
        for line in [
            "TS.MGET WITHLABELS FILTER a=b",
            "TS.MRANGE - + AGGREGATION min,max 5 FILTER a=b",
            "TS.MREVRANGE - + FILTER a=b GROUPBY a REDUCE sum",
        ] {
            let query = Query::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>());
            let done = query.expect("a query").finish(vec![part.clone(); 2], &mut Reply::default());
            prop_assert_eq!(done, Ok(()));
        }
    }
}

/// These commands are Redis 8.10's.
#[test]
fn labels_are_listed_and_empty_series_are_excluded() {
    check(
        &mut host_after(ROOMS),
        "TS.QUERYLABELS LABELS => *2 kind room
        TS.QUERYLABELS labels FILTER kind=heat room= => *1 kind
        TS.QUERYLABELS VALUES room => *2 attic hall
        TS.QUERYLABELS VALUES room FILTER kind=light => *1 hall
        TS.QUERYLABELS VALUES ROOM => *0
        TS.QUERYLABELS KEYS ~> unknown subtype
        TS.QUERYLABELS LABELS kind=heat ~> expected FILTER
        TS.QUERYLABELS LABELS FILTER ~> no filter expressions
        TS.MRANGE 3 + FILTER kind=heat EXCLUDEEMPTY => *1 *3 a *0 *1 *2 :3 +5
        TS.MREVRANGE 3 + SELECTED_LABELS x EXCLUDEEMPTY FILTER kind=heat ~> *1 *3 a *1 *2 x nil *1
        TS.MRANGE - + FILTER kind=heat GROUPBY EXCLUDEEMPTY REDUCE sum => *0
        TS.MRANGE - + FILTER kind=heat GROUPBY room REDUCE sum EXCLUDEEMPTY ~> is not allowed",
    );
}
