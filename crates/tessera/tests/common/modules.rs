//! Values of the types that Redis has as modules: small ones, and large ones that snapshots copy.

use super::wire::Wire;

/// The keys behind a prefix.
pub(crate) const KEYS: [&str; 4] = ["filter", "large-filter", "document", "large-document"];

fn run(wire: &mut Wire, words: &[&str]) {
    let reply = wire.ask(words);
    assert!(!reply.is_error(""), "{}: {reply:?}", words[0]);
}

pub(crate) fn fill(wire: &mut Wire, prefix: &str) {
    let [filter, large_filter, document, large_document] = KEYS.map(|key| format!("{prefix}{key}"));
    run(wire, &["BF.INSERT", &filter, "CAPACITY", "2", "ITEMS", "a", "b", "c"]);
    run(wire, &["BF.INSERT", &large_filter, "CAPACITY", "200000", "ITEMS", "a"]);
    run(wire, &["JSON.SET", &document, "$", r#"{"z":[1.5,"é",null],"a":18446744073709551615}"#]);
    let members: Vec<String> = (0..5000).map(|at| format!(r#""m{at}":"{at:030}""#)).collect();
    run(wire, &["JSON.SET", &large_document, "$", &format!("{{{}}}", members.join(","))]);
    run(wire, &["PEXPIREAT", &filter, "4102444800000"]);
}

/// Changes each value in a way of its own for each `round`.
pub(crate) fn change(wire: &mut Wire, prefix: &str, round: u32) {
    let ([filter, large_filter, document, large_document], round) =
        (KEYS.map(|key| format!("{prefix}{key}")), round.to_string());
    run(wire, &["BF.ADD", &filter, &round]);
    run(wire, &["BF.ADD", &large_filter, &round]);
    run(wire, &["JSON.ARRAPPEND", &document, "$.z", &round]);
    run(wire, &["JSON.SET", &large_document, "$.m2500", &round]);
}

/// The digests of the values, which must be there. The server needs DEBUG.
#[track_caller]
pub(crate) fn digests(wire: &mut Wire, prefix: &str) -> Vec<String> {
    let digest = |key| wire.say(&format!("DEBUG DIGEST-VALUE {prefix}{key}")).array()[0].text();
    let digests: Vec<String> = KEYS.into_iter().map(digest).collect();
    assert!(digests.iter().all(|digest| digest.contains(|digit| digit != '0')), "{digests:?}");
    digests
}
