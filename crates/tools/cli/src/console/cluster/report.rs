//! `--json` for the subcommands that redis-cli has too: one object, printed at their end.

use serde_json::{Map, Value, json};
use tessera_admin::survey::nodes_json;
use tessera_client::Reply;

use super::{LiveCluster, Manager, place, read_place};
use crate::console::options::text;
use crate::console::screen;
use crate::console::session::Failure;

/// The results that a subcommand has collected so far.
#[derive(Default)]
pub(super) struct Report {
    problems: Vec<String>,
    /// The replies to `call`, by the addresses of the nodes.
    replies: Map<String, Value>,
    /// Further fields of the object.
    fields: Map<String, Value>,
}

impl Report {
    pub(super) fn note_problem(&mut self, text: &str) {
        self.problems.push(text.trim().to_owned());
    }

    pub(super) fn note(&mut self, field: &str, value: Value) {
        self.fields.insert(field.to_owned(), value);
    }

    pub(super) fn note_reply(&mut self, place: String, outcome: &Result<Reply, Failure>) {
        let outcome = match outcome {
            Ok(reply) => json_of(reply),
            Err(failure) => json!({ "error": failure.to_string() }),
        };
        // A dead node comes last, and another member may have its address by now.
        self.replies.entry(place).or_insert(outcome);
    }
}

/// A reply of RESP2, which is what nodes are asked in.
fn json_of(reply: &Reply) -> Value {
    match reply {
        Reply::Error(why) => json!({ "error": text(why) }),
        Reply::Integer(number) => json!(number),
        Reply::Array(items) => items.iter().map(json_of).collect(),
        other => json!(other.bytes().map(text)),
    }
}

/// Prints how a subcommand has ended, and the nodes as they are now.
pub(super) fn print(
    manager: &mut Manager,
    name: &str,
    words: &[Vec<u8>],
    outcome: &Result<(), Failure>,
) {
    let mut report = manager.report.take();
    match outcome {
        Ok(()) | Err(Failure::Silent) => {}
        Err(failure) => report.note_problem(&failure.to_string()),
    }
    let mut all = json!({ "ok": outcome.is_ok(), "problems": report.problems });
    report.fields.into_iter().for_each(|(field, value)| all[field] = value);
    match name {
        "call" => all["answers"] = report.replies.into(),
        // Its first word is the new node, which may not have joined.
        "add-node" => all["nodes"] = nodes(manager, &words[1..]).into(),
        _ => all["nodes"] = nodes(manager, words).into(),
    }
    screen::print(format!("{all:#}\n"));
}

/// The nodes of the cluster whose address the words begin with; `None` if it cannot be asked.
fn nodes(manager: &mut Manager, words: &[Vec<u8>]) -> Option<Value> {
    let address = if read_place(words.first()?).is_some() { &words[..1] } else { words };
    let mut cluster =
        LiveCluster::load(&manager.context().expecting_faults(), &place(address).ok()?).ok()?;
    Some(nodes_json(&cluster.survey().ok()?))
}
