//! Commands of Redis' modules that this server lacks, such as FT.MGET. Rules may name them, so
//! that the users of Redis can be loaded. Such a rule is kept, and has no effect.

/// The parts before the dot in the commands of the modules that come with Redis 8.
const MODULES: [&str; 8] = ["bf", "cf", "cms", "ft", "json", "tdigest", "topk", "ts"];

/// Whether a name in lower case may be one of them.
pub(super) fn is_absent(name: &str) -> bool {
    let is_plain =
        |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    name.split_once('.')
        .is_some_and(|(module, command)| MODULES.contains(&module) && is_plain(command))
}
