//! COMMAND GETKEYS for the commands that say how many keys they have.

use crate::harness::Client;

const INVALID: &str = "-ERR Invalid arguments specified for command";
const ARITY: &str = "-ERR Invalid number of arguments specified for command";

/// A command with a number of keys: what stands before the number, and what must stand behind the
/// keys.
const COUNTED: &[(&str, &str)] = &[
    ("sintercard", ""),
    ("sunioncard", ""),
    ("sdiffcard", ""),
    ("zunion", ""),
    ("zinter", ""),
    ("zdiff", ""),
    ("zintercard", ""),
    ("zunionstore dst", ""),
    ("zinterstore dst", ""),
    ("zdiffstore dst", ""),
    ("lmpop", " LEFT"),
    ("zmpop", " MIN"),
    ("blmpop 0", " LEFT"),
    ("bzmpop 0", " MIN"),
    ("eval x", ""),
    ("eval_ro x", ""),
    ("evalsha x", ""),
    ("evalsha_ro x", ""),
    ("fcall x", ""),
    ("fcall_ro x", ""),
];

#[test]
fn every_command_that_counts_its_keys_is_here() {
    let mut client = Client::new();
    let all = client.run("command info");
    let counted = all.matches("|$6|keynum|").count();
    // MSETEX counts pairs: `strings.rs` has it. The four of the module types are tested below.
    assert_eq!(counted, COUNTED.len() + 5);
    for (head, _) in COUNTED {
        let name = head.split(' ').next().expect("a name");
        let info = client.run(&format!("command info {name}"));
        assert!(info.contains("|$6|keynum|"), "{name}");
    }
}

#[test]
fn keys_are_those_that_the_number_says() {
    let mut client = Client::new();
    for (head, tail) in COUNTED {
        // Clients hear of inputs and destination in the order of the arguments.
        let mut keys = |call: String| client.run(&format!("command getkeys {call}"));
        let (dst, one, two) = match head.ends_with("dst") {
            true => ("|$3|dst", 2, 3),
            false => ("", 1, 2),
        };
        assert_eq!(keys(format!("{head} 1 k{tail}")), format!("*{one}{dst}|$1|k"), "{head}");
        assert_eq!(keys(format!("{head} 2 k l{tail}")), format!("*{two}{dst}|$1|k|$1|l"), "{head}");
    }
}

#[test]
fn numbers_of_keys_that_cannot_be_are_invalid_arguments() {
    let mut client = Client::new();
    for (head, tail) in COUNTED {
        for number in [
            "0",
            "-1",
            "4",
            "x",
            "''",
            "2147483648",
            "9223372036854775807",
            "-9223372036854775808",
            "99999999999999999999",
        ] {
            let call = format!("command getkeys {head} {number} k{tail}");
            // Scripts need no keys.
            let is_script = head.starts_with("eval") || head.starts_with("fcall");
            assert_eq!(client.run(&call), if is_script { "*0" } else { INVALID }, "{call}");
        }
        let call = format!("command getkeys {head}");
        assert_eq!(client.run(&call), ARITY, "{call}");
    }
}

#[test]
fn only_the_number_says_what_is_a_key() {
    Client::new().expect(&[
        ("command getkeys lmpop 2 k LEFT", "*2|$1|k|$4|LEFT"),
        ("command getkeys blmpop 0 2 k LEFT", "*2|$1|k|$4|LEFT"),
        ("command getkeys zmpop 2 k MIN", "*2|$1|k|$3|MIN"),
        ("command getkeys lmpop 3 k LEFT", INVALID),
        ("command getkeys sintercard 1 k LIMIT 3", "*1|$1|k"),
        ("command getkeys xread a b c", INVALID),
        ("command getkeys ping", "-ERR The command has no key arguments"),
    ]);
}

#[test]
fn a_merge_of_sketches_has_its_destination_and_its_sources() {
    let mut client = Client::new();
    for call in ["cms.merge d 2 a b WEIGHTS 1 2", "tdigest.merge d 2 a b OVERRIDE"] {
        assert_eq!(client.run(&format!("command getkeys {call}")), "*3|$1|d|$1|a|$1|b");
    }
}

#[test]
fn a_join_of_time_series_has_its_keys_and_refuses_a_wrong_number_itself() {
    let not_positive = "-ERR TSDB: numkeys must be a positive integer";
    Client::new().expect(&[
        ("command getkeys ts.nrange 2 a b - +", "*2|$1|a|$1|b"),
        ("command getkeys ts.nrevrange 1 a - + LATEST", "*1|$1|a"),
        ("ts.nrange 0 a - +", not_positive),
        ("ts.nrange x a - +", not_positive),
        ("ts.nrange 9 a - +", "-ERR wrong number of arguments for 'ts.nrange' command"),
    ]);
}
