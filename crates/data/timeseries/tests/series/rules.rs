//! Compaction rules, and the links between their keys.

use crate::{check, host_after, series};
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Call, DataType, module_of};
use tessera_timeseries::renamed;

const LINKED: &str = "TS.CREATE a LABELS linked source
    TS.CREATE b LABELS linked destination
    TS.CREATERULE a b AGGREGATION sum 10
    TS.MADD a 1 1 a 2 2 a 11 4";

fn rename(host: &mut TestHost, old: &str, new: &str) {
    let value = host.keys.remove(old.as_bytes()).expect("the key exists");
    host.keys.insert(new.into(), value);
    // The test host counts changes until the next command.
    host.line("TS.GET none");
    renamed(&mut Call::new(host), old.as_bytes(), new.as_bytes()).expect("no key is busy");
}

#[test]
fn a_rule_follows_later_earlier_and_deleted_samples() {
    let mut host = host_after(LINKED);
    check(&mut host, "TS.ADD a 25 8");
    assert_eq!(host.context.events, ["ts.add:dest b", "ts.add a"]);
    check(
        &mut host,
        "TS.RANGE b - + => *2 *2 :0 +3 *2 :10 +4
        TS.MADD a 3 10 a 21 1
        TS.REVRANGE b - + LATEST => *3 *2 :20 +9 *2 :10 +4 *2 :0 +13
        TS.GET b LATEST => *2 :20 +9
        TS.DEL a 3 19 => :2
        TS.RANGE b - + => *1 *2 :0 +3
        TS.DEL a 20 + => :2
        TS.RANGE b - + => *0
        TS.MGET LATEST FILTER linked=destination => *1 *3 b *0 *2 :0 +3
        TS.ALTER a RETENTION 1
        TS.DEL a 2 2 ~> beyond the series retention period",
    );
}

#[test]
fn rules_form_no_chains() {
    check(
        &mut host_after(LINKED),
        "TS.CREATE c
        TS.CREATERULE a a AGGREGATION avg 5 ~> should be different
        TS.CREATERULE b c AGGREGATION avg 5 ~> the source key already has a source rule
        TS.CREATERULE c a AGGREGATION avg 5 ~> the destination key already has a dst rule
        TS.CREATERULE c b AGGREGATION avg 5 ~> the destination key already has a src rule
        TS.CREATERULE a c AGGREGATION avg,max 5 ~> exactly one aggregation type
        TS.CREATERULE a c AGGREGATION avg 5 -1 ~> Couldn't parse alignTimestamp
        TS.CREATERULE a d AGGREGATION avg 5 ~> the key does not exist
        TS.DELETERULE a c => -ERR TSDB: compaction rule does not exist
        TS.DELETERULE a b => +OK
        TS.CREATERULE b c AGGREGATION std.p 5 2 => +OK
        TS.INFO b ~> +sourceKey nil +rules *1 *4 c :5 +STD.P :2",
    );
}

/// Redis would delete the rule.
#[test]
fn a_rule_waits_for_its_missing_destination() {
    let mut host = host_after(LINKED);
    let destination = host.keys.remove(&b"b"[..]).expect("it exists");
    check(&mut host, "TS.ADD a 12 1 \n TS.INFO a ~> +rules *0");
    host.keys.insert("b".into(), destination);
    check(&mut host, "TS.ADD a 20 1 \n TS.RANGE b - + => *2 *2 :0 +3 *2 :10 +5");
}

#[test]
fn a_key_that_is_created_again_has_no_links() {
    let mut host = host_after(LINKED);
    host.keys.remove(&b"b"[..]);
    check(
        &mut host,
        "TS.CREATE b
        TS.ADD a 20 1
        TS.RANGE b - + LATEST => *0
        TS.CREATERULE a b AGGREGATION max 5
        TS.INFO a ~> +rules *1 *4 b :5 +MAX :0",
    );
    host.keys.remove(&b"a"[..]);
    check(&mut host, "TS.CREATE a \n TS.INFO b ~> +sourceKey nil");
    check(&mut host, "TS.CREATERULE b a AGGREGATION max 5");
}

#[test]
fn links_and_labels_follow_a_new_name() {
    let mut host = host_after(LINKED);
    rename(&mut host, "a", "x");
    rename(&mut host, "b", "y");
    check(
        &mut host,
        "TS.ADD x 20 1
        TS.GET y => *2 :10 +4
        TS.QUERYINDEX linked=(source,destination) => *2 x y",
    );
    rename(&mut host, "y", "x");
    check(&mut host, "TS.INFO x ~> +sourceKey nil +rules *0");
}

#[test]
fn a_copy_keeps_its_links_only_under_its_own_name() {
    let mut host = host_after(LINKED);
    for (name, expected) in [("a", &["b"][..]), ("copy", &[])] {
        let mut copy = series(&host, b"a").expect("a series").clone();
        copy.store_as(name.as_bytes());
        let mut links = Vec::new();
        copy.linked_keys(&mut |key| links.push(String::from_utf8_lossy(key).into_owned()));
        assert_eq!(links, expected);
        host.keys.insert(name.into(), module_of(copy));
    }
    check(&mut host, "TS.QUERYINDEX linked=source => *2 a copy");
}
