//! The two accounts of memory in `status` and `doctor`.

use serde_json::Value;

use super::{doctor_says, shard};
use crate::common::eventually;
use crate::voters::{await_text, run};

#[test]
fn working_memory_beyond_maxmemory_is_reported_as_such() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = shard(&temp, || "--maxmemory 20mb".to_owned());
    let entry = nodes[0].address();
    let finding = format!("Working memory is over its budget on {entry}");
    let finding = finding.replace("127.0.0.1", "a.invalid");
    assert!(!doctor_says(&entry, "over its budget"));

    // Given: a queued transaction that is three times as large as the limit.
    let mut greedy = nodes[0].wire();
    greedy.say("MULTI");
    for _ in 0..60 {
        assert_eq!(greedy.ask(&["SET", "k", &"x".repeat(1 << 20)]).text(), "QUEUED");
    }
    let text = await_text(&format!("status {entry}"), &finding);
    assert!(text.contains("most working memory  a.invalid"), "{text}");
    assert!(text.contains("replication log") && !text.contains("nearly full"), "{text}");
    let json: Value = serde_json::from_str(&run(&format!("status {entry} --json")).1).unwrap();
    let node = json["nodes"].as_array().unwrap().iter().find(|it| it["address"] == entry).unwrap();
    assert!(node["data_memory"].as_u64().unwrap() < 4 << 20, "{node}");
    assert!(node["working_memory"]["bytes"].as_u64().unwrap() > 50 << 20, "{node}");

    greedy.say("DISCARD");
    eventually("the finding ends", || {
        if doctor_says(&entry, "over its budget") { Err(String::new()) } else { Ok(()) }
    });
}
