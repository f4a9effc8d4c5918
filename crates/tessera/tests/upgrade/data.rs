//! Strings, JSON documents and Bloom filters that the previous release writes.

use crate::common::wire::{Reply, Wire};
use crate::nodes::Nodes;

/// The number of strings, which are not touched during the upgrade.
const STRINGS: usize = 500;
/// The number of documents, and of filters. Every shard has some.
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
    }
}

/// Adds `count`, which starts at 1, to each document and filter.
pub(crate) fn extend(client: &mut Wire, count: i64) {
    for number in 0..VALUES {
        let append = format!("JSON.ARRAPPEND document:{number} . {count}");
        assert_eq!(client.say(&append).integer(), count);
        assert!(!client.say(&format!("BF.ADD filter:{number} {count}")).is_error(""));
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
    }
    nodes.await_equal_replicas();
    nodes.all[0].tool(&["cluster", "check", &nodes.all[0].address()]);
}
