//! Vector sets, through their commands. One program, with a file for each subject.

mod commands;
mod filters;
mod model;
mod recall;
mod saved;

use tessera_collections::module::Module;
use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Item, Items, Type, value_of};
use tessera_vectorset::VectorSet;

const TYPE: Type = Type::of::<VectorSet>();
const QUANTIZATIONS: [&str; 3] = ["Q8", "NOQUANT", "BIN"];

/// Runs a command, and returns its reply without the lengths of strings, and with spaces between
/// its lines.
fn run(host: &mut TestHost, words: &[&str]) -> String {
    let words: Vec<&[u8]> = words.iter().map(|word| word.as_bytes()).collect();
    let reply = String::from_utf8_lossy(&host.run(&words)).into_owned();
    let is_shown = |line: &&str| !line.starts_with('$') || *line == "$-1";
    reply.lines().filter(is_shown).collect::<Vec<_>>().join(" ")
}

/// As [`run`], for words that are separated by spaces.
fn line(host: &mut TestHost, line: &str) -> String {
    run(host, &line.split_whitespace().collect::<Vec<_>>())
}

fn expect(host: &mut TestHost, story: &[(&str, &str)]) {
    for (command, reply) in story {
        assert_eq!(line(host, command), *reply, "{command}");
    }
    host.check_values();
}

/// The value of the key `k`, which most tests use.
fn value(host: &TestHost) -> &Module {
    &host.keys[&b"k"[..]]
}

fn validate(value: &Module) {
    value_of::<VectorSet>(value).expect("it is a vector set").index().validate();
}

fn saved(value: &Module) -> Vec<Item<'static>> {
    let mut items = Vec::new();
    value.value().save_all(&mut |item| items.push(item.into_owned()));
    items
}

fn load(items: &[Item<'static>]) -> Result<Module, &'static str> {
    (TYPE.loader.load)(0, items.iter().cloned().collect::<Items>())
}

/// A host that checks nothing, with this value under the key `k`.
fn host_with(value: Module) -> TestHost {
    let mut host = TestHost::unchecked(&[TYPE]);
    host.keys.insert(b"k".to_vec(), value);
    host
}
