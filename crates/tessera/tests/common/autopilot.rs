//! Autopilot's status, as a node reports it.

use tessera_testkit::{Reply, Server};

/// A field of CLUSTER AUTOPILOT STATUS, as a sorted list.
#[track_caller]
pub(crate) fn status(node: &Server, field: &str) -> Vec<String> {
    let reply = node.say("CLUSTER AUTOPILOT STATUS");
    let pair = reply.array().chunks(2).find(|pair| pair[0].text() == field).expect(field);
    let mut values = match &pair[1] {
        Reply::Array(values) => values.iter().map(Reply::text).collect(),
        Reply::Null => Vec::new(),
        value => vec![value.text()],
    };
    values.sort();
    values
}
