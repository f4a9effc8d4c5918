//! Keeps passwords and other secrets out of the history file and out of messages.

use tessera_config::split_args;

/// Settings of a Sentinel that are secret. Those of a server are marked in its table of directives.
const OF_SENTINEL: [&str; 2] = ["auth-pass", "sentinel-pass"];

/// Whether a typed line may hold a secret. It need not be a valid command: a password is no less
/// secret behind a typing error.
pub(crate) fn is_in_line(line: &[u8]) -> bool {
    let unquoted = || {
        let words = line.split(|byte| byte.is_ascii_whitespace() || b"\"'".contains(byte));
        words.filter(|word| !word.is_empty()).map(<[u8]>::to_vec).collect()
    };
    is_in(&split_args(line).unwrap_or_else(|_| unquoted()))
}

/// Whether a command may hold a secret, or changes who has which.
pub(crate) fn is_in(words: &[Vec<u8>]) -> bool {
    let words: Vec<String> =
        words.iter().map(|word| String::from_utf8_lossy(word).to_ascii_lowercase()).collect();
    // A number before a command repeats it.
    let repeats = words.first().is_some_and(|word| word.parse::<i64>().is_ok());
    let words: Vec<&str> = words[repeats.into()..].iter().map(String::as_str).collect();
    let has = |names: &[&str]| words.iter().any(|word| names.contains(word));
    let is_setting = |word: &&str| {
        let directive = tessera_config::find(word.trim_start_matches('-').as_bytes());
        OF_SENTINEL.contains(word) || directive.is_some_and(|directive| directive.spec.sensitive)
    };
    let is_uri_with_login =
        |word: &&str| word.split_once("://").is_some_and(|(_, rest)| rest.contains('@'));
    match words.as_slice() {
        ["auth" | "user", ..] | ["acl", "getuser" | "deluser", ..] => true,
        // A line for the shell, pasted at the prompt.
        ["redis-cli" | "valkey-cli" | "tessera", ..] => true,
        _ => {
            has(&["setuser"])
                || has(&["auth", "auth2"]) && has(&["hello", "migrate", "acl", "command"])
                || words.iter().any(|word| is_setting(word) || is_uri_with_login(word))
        }
    }
}

/// An unknown option for a message, without a value that is joined to it: `--pass=secret`,
/// `-asecret`.
pub(crate) fn option_name(word: &[u8]) -> String {
    let word = String::from_utf8_lossy(word);
    let value = match word.starts_with("-a") || word.starts_with("-u") {
        true => Some(2),
        false => word.find(['=', ' ']).map(|at| at + 1),
    };
    match value.filter(|&at| at < word.len()) {
        Some(at) => format!("{}...", &word[..at]),
        None => word.into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tessera_client::without_arguments;

    use super::*;

    #[test]
    fn every_secret_directive_is_known_by_each_of_its_names() {
        let secret = tessera_config::directives().filter(|directive| directive.spec.sensitive);
        let names: Vec<&str> = secret.map(|directive| directive.name).collect();
        assert!(names.contains(&"cluster-bus-secret") && names.contains(&"hash-seed"), "{names:?}");
        for name in names.into_iter().chain(["primaryauth", "TLS-Key-File-Pass"]) {
            for line in ["config set @ x", "CONFIG SET port 1 '@' x", "confg set @ \"x", "@ x"] {
                assert!(is_in_line(line.replace('@', name).as_bytes()), "{line} with {name}");
            }
        }
    }

    #[test]
    fn secret_arguments_are_found_however_they_are_typed() {
        for line in [
            "AUTH x",
            "2 auth x",
            "auth \"x",
            "\"\\x61uth\" x",
            "ACL SETUSER me >x",
            "acl dryrun me auth x",
            "hello 3 auth me x",
            "MIGRATE h 1 k 0 5 AUTH2 me x",
            "command getkeys migrate h 1 k 0 5 auth x",
            "sentinel set m auth-pass x",
            "connect redis://me:x@h 1",
            "redis-cli -a x",
        ] {
            assert!(is_in_line(line.as_bytes()), "{line}");
        }
        for line in ["", "5", "set auth 1", "hello 3", "config get requirepass-like", "get \"a"] {
            assert!(!is_in_line(line.as_bytes()), "{line}");
        }
    }

    #[test]
    fn messages_leave_values_out() {
        for (word, shown) in [("--pass=x", "--pass=..."), ("-ax", "-a..."), ("-a", "-a")] {
            assert_eq!(option_name(word.as_bytes()), shown);
        }
        let error = b"ERR unknown command 'AUTH', with args beginning with: 'x' ";
        assert_eq!(without_arguments(error.to_vec()), b"ERR unknown command 'AUTH'");
    }
}
