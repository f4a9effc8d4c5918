//! The sketches through their commands. Unless a test says otherwise, Redis 8.8 replies the same.

mod count_min;
mod cuckoo;
mod saved;
mod tdigest;
mod top_k;

use tessera_datatype::test_host::TestHost;
use tessera_datatype::{Item, Type};
use tessera_sketch::{CountMin, Cuckoo, TDigest, TopK};

const TYPES: &[Type] =
    &[Type::of::<Cuckoo>(), Type::of::<CountMin>(), Type::of::<TopK>(), Type::of::<TDigest>()];
const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

/// Runs a command, and returns its reply on one line, without the lengths of its strings.
fn ask(host: &mut TestHost, command: &str) -> String {
    let reply = host.line(command);
    let lines = reply.split_terminator("\r\n").filter(|it| !it.starts_with('$') || *it == "$-1");
    lines.collect::<Vec<_>>().join(" ").replace("$-1", "nil")
}

/// Runs a command, and returns the numbers in its reply.
fn numbers(host: &mut TestHost, command: &str) -> Vec<f64> {
    let reply = ask(host, command);
    assert!(!reply.contains("-ERR"), "{reply}");
    reply.split(' ').filter_map(|word| word.trim_start_matches(':').parse().ok()).collect()
}

/// Runs lines of the form `command => reply`.
#[track_caller]
fn check(host: &mut TestHost, script: &str) {
    for line in script.lines().filter(|line| !line.trim().is_empty()) {
        let (command, expected) = line.trim().split_once(" => ").expect("a command and its reply");
        assert_eq!(ask(host, command), expected.replace("WRONGTYPE", WRONG_TYPE), "{command}");
    }
    host.check_values();
}

/// The commands that the last one has propagated.
fn propagated(host: &TestHost) -> Vec<String> {
    let line = |words: &Vec<Vec<u8>>| String::from_utf8_lossy(&words.join(&b' ')).into_owned();
    host.context.propagated.iter().map(line).collect()
}

/// The items of the key `k` in RDB.
fn items_of(host: &TestHost) -> Vec<Item<'static>> {
    let mut items = Vec::new();
    host.keys[&b"k"[..]].value().save_all(&mut |item| items.push(item.into_owned()));
    items
}

/// The words `prefix0`, `prefix1` and so on.
fn series(prefix: &str, numbers: std::ops::Range<usize>) -> String {
    numbers.map(|number| format!("{prefix}{number} ")).collect()
}

/// The same random numbers in every run.
struct Random(u64);

impl Random {
    /// A number in [0, 1).
    fn fraction(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.0 >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// A number below `count`, where n has a probability of about 1 / (n + 1) times a constant.
    fn zipf(&mut self, count: usize) -> usize {
        (count as f64).powf(self.fraction()) as usize - 1
    }
}
