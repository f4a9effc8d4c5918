//! Commands and categories of Redis and Valkey that this server lacks. Rules may name them, so that
//! the users of those servers can be loaded. Such a rule is kept, and has no effect.

/// The categories of arrays, and of the modules that come with Redis 8.
const CATEGORIES: &str = "@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk";

/// The parts before the dot in the commands of those modules.
const MODULES: &str = "bf cf cms ft json tdigest topk ts";

const COMMANDS: &str = "\
    arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget \
    armset arnext arop arring arscan arseek arset \
    vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim";

/// Whether a name in lower case is one of them.
pub(super) fn is_absent(name: &str) -> bool {
    let is_in = |list: &str, name: &str| list.split(' ').any(|known| known == name);
    let is_plain =
        |word: &str| word.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    match name.split_once('.') {
        Some((module, command)) => is_in(MODULES, module) && is_plain(command),
        None => is_in(CATEGORIES, name) || is_in(COMMANDS, name),
    }
}
