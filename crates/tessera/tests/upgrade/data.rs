//! Strings and values of the module types that the previous release writes.

use crate::nodes::Nodes;
use tessera_testkit::{Reply, Wire};

/// The number of strings, which are not touched during the upgrade.
const STRINGS: usize = 500;
/// The number of values of each module type.
const VALUES: usize = 4;

pub(crate) fn write(client: &mut Wire) {
    let pairs: String = (0..STRINGS).map(|number| format!(" old:{number} {number}")).collect();
    assert_eq!(client.say(&format!("MSET{pairs}")).text(), "OK");
    for number in 0..VALUES {
        assert_eq!(client.say(&format!("JSON.SET document:{number} $ []")).text(), "OK");
        // The small filters gain layers, and the large ones move in chunks.
        let capacity = if number.is_multiple_of(2) { 400_000 } else { 4 };
        let reserve = format!("BF.RESERVE filter:{number} 0.000001 {capacity}");
        assert_eq!(client.say(&reserve).text(), "OK");
        assert_eq!(client.say(&format!("CMS.INITBYDIM counts:{number} 100 3")).text(), "OK");
    }
}

/// Adds `count`, which starts at 1, to each of those values.
pub(crate) fn extend(client: &mut Wire, count: i64) {
    for number in 0..VALUES {
        let append = format!("JSON.ARRAPPEND document:{number} . {count}");
        assert_eq!(client.say(&append).integer(), count);
        for line in [
            format!("BF.ADD filter:{number} {count}"),
            format!("ARINSERT array:{number} {count}"),
            format!("VADD vectors:{number} VALUES 2 1 {count} {count}"),
            format!("TS.INCRBY series:{number} 1 TIMESTAMP {count} LABELS kind upgrade"),
            // The releases treat an overflow differently, but replicas must follow their primary.
            format!("CMS.INCRBY counts:{number} item 1 large 3000000000"),
        ] {
            assert!(!client.say(&line).is_error(""), "{line}");
        }
    }
}

pub(crate) fn assert_intact(nodes: &Nodes, count: i64) {
    let mut client = nodes.all[0].proxy();
    for number in 0..STRINGS {
        assert_eq!(client.say(&format!("GET old:{number}")).text(), number.to_string());
    }
    let items: Vec<String> = (1..=count).map(|item| item.to_string()).collect();
    for number in 0..VALUES {
        let document = client.say(&format!("JSON.GET document:{number}"));
        assert_eq!(document.text(), format!("[{}]", items.join(",")));
        let found = client.say(&format!("BF.MEXISTS filter:{number} {}", items.join(" ")));
        assert_eq!(found.array(), vec![Reply::Integer(1); items.len()]);
        assert_eq!(client.say(&format!("BF.EXISTS filter:{number} absent")).integer(), 0);
        for command in ["ARCOUNT array", "VCARD vectors"] {
            assert_eq!(client.say(&format!("{command}:{number}")).integer(), count);
        }
        let last = client.say(&format!("TS.GET series:{number}"));
        assert_eq!(last.array()[1].text(), count.to_string());
    }
    assert_eq!(client.say("TS.QUERYINDEX kind=upgrade").array().len(), VALUES);
    nodes.await_equal_replicas();
    nodes.all[0].tool(&["cluster", "check", &nodes.all[0].address()]);
}
