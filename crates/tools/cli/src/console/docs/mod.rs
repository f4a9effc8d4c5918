//! A server's command documentation (COMMAND DOCS), used for help, hints and completion.
//!
//! Servers before Redis 7 say nothing; then there are no hints. `syntax.rs` finds out what may
//! follow the words that were typed.

mod syntax;

use std::collections::BTreeMap;

use syntax::Argument;

use tessera_client::Reply;

use super::Names;

/// Everything that a server says.
#[derive(Debug, Default)]
pub(crate) struct Docs {
    /// By names in capitals; those of subcommands are two words.
    commands: BTreeMap<String, Command>,
}

/// A command, or a subcommand.
#[derive(Debug)]
struct Command {
    summary: String,
    since: String,
    group: String,
    arguments: Vec<Argument>,
}

impl Docs {
    /// Reads the reply to COMMAND DOCS.
    pub(crate) fn read(reply: &Reply) -> Docs {
        let mut docs = Docs::default();
        for (name, entry) in pairs(reply) {
            docs.add(&name.text().unwrap_or_default(), entry);
        }
        docs
    }

    /// Whether nothing is known.
    pub(crate) fn is_empty(&self) -> bool {
        self.commands.is_empty()
    }

    /// Adds a command with its subcommands, whose names begin with its own: `config|set`.
    fn add(&mut self, name: &str, entry: &Reply) {
        let field = |name: &str| entry.field(name).and_then(Reply::text).unwrap_or_default();
        let arguments = entry.field("arguments").and_then(Reply::array).unwrap_or_default();
        let command = Command {
            summary: field("summary"),
            since: field("since"),
            group: field("group"),
            arguments: arguments.iter().map(Argument::read).collect(),
        };
        self.commands.insert(name.replace('|', " ").to_ascii_uppercase(), command);
        if let Some(subcommands) = entry.field("subcommands") {
            for (name, entry) in pairs(subcommands) {
                self.add(&name.text().unwrap_or_default(), entry);
            }
        }
    }

    /// The command that a line begins with, and how many of its words are the name.
    fn find(&self, words: &[String]) -> Option<(&Command, usize)> {
        [2, 1].into_iter().find_map(|count| {
            let name = words.get(..count)?.join(" ").to_ascii_uppercase();
            self.commands.get(&name).map(|command| (command, count))
        })
    }

    /// The arguments that may follow a line; `None`: nothing is known. A word that is still being
    /// typed does not count.
    pub(crate) fn hint(&self, line: &str) -> Option<String> {
        if !line.ends_with(' ') && !line.contains(' ') {
            return None;
        }
        let mut words = words(line)?;
        if !line.ends_with(char::is_whitespace) {
            words.pop();
        }
        let (command, count) = self.find(&words)?;
        syntax::hint(&command.arguments, &words[count..])
    }

    /// The completions of a line's last word, and the position where that word begins.
    pub(crate) fn complete(&self, line: &str) -> (usize, Vec<String>) {
        let start = line.rfind(' ').map_or(0, |at| at + 1);
        let (before, begun) = line.split_at(start);
        let mut names: Vec<String> = Vec::new();
        let mut typed = before.to_ascii_uppercase();
        // `help` is followed by the name of a command.
        if let Some(rest) = typed.strip_prefix("HELP ") {
            typed = rest.to_owned();
        }
        let is_name = typed.split_whitespace().count() < 2;
        if is_name {
            let wanted = format!("{typed}{}", begun.to_ascii_uppercase());
            let fitting = self.commands.keys().filter(|name| name.starts_with(&wanted));
            names.extend(
                fitting.filter_map(|name| name[typed.len()..].split(' ').next().map(str::to_owned)),
            );
        }
        let words = words(before).unwrap_or_default();
        if let Some((command, _)) = self.find(&words)
            && !begun.is_empty()
        {
            let wanted = begun.to_ascii_uppercase();
            let tokens = command.arguments.iter().flat_map(Argument::tokens);
            names.extend(tokens.filter(|token| token.starts_with(&wanted)));
        }
        names.sort();
        names.dedup();
        if begun.starts_with(|c: char| c.is_ascii_lowercase()) {
            names.iter_mut().for_each(|name| name.make_ascii_lowercase());
        }
        (start, names)
    }

    /// Whether a line begins with a command.
    pub(crate) fn knows(&self, name: &str) -> bool {
        self.commands.contains_key(&name.to_ascii_uppercase())
    }

    /// The reply to `help`, with the words behind it.
    pub(crate) fn help(&self, names: Names, words: &[String]) -> String {
        let wanted = words.join(" ").to_ascii_uppercase();
        let is_wanted = |name: &str, command: &Command| match wanted.strip_prefix('@') {
            Some(group) => command.group.eq_ignore_ascii_case(group),
            None => name == wanted || name.strip_suffix(&wanted).is_some_and(str::is_empty),
        };
        if wanted.is_empty() {
            return overview(names);
        }
        let fitting = self.commands.iter().filter(|(name, command)| is_wanted(name, command));
        let text: String = fitting.map(|(name, command)| command.describe(name)).collect();
        match text.is_empty() {
            true if self.commands.is_empty() => {
                "\n  The server says nothing about its commands.\n\n".to_owned()
            }
            true => "\n  There is no such command or group.\n\n".to_owned(),
            false => text,
        }
    }
}

impl Command {
    /// Some lines about it.
    fn describe(&self, name: &str) -> String {
        let usage = syntax::usage(&self.arguments);
        let Command { summary, since, group, .. } = self;
        format!(
            "\n  \x1b[1m{name}\x1b[0m \x1b[90m{usage}\x1b[0m\n  \x1b[33msummary:\x1b[0m {summary}\n  \
             \x1b[33msince:\x1b[0m {since}\n  \x1b[33mgroup:\x1b[0m {group}\n\n"
        )
    }
}

/// How help is asked for, and what this program itself understands.
fn overview(names: Names) -> String {
    let program = names.program;
    format!(
        "{program}\n\
         help SET          what the command SET does\n\
         help @list        all commands for lists; the groups are those of the manual\n\
         help <TAB>        the names of all commands\n\
         5 INCR counter    runs a command five times\n\
         connect HOST PORT goes to another server\n\
         clear             clears the screen\n\
         :set nohints      shows no more hints; :set hints shows them again\n\
         quit              ends\n\n\
         The file ~/.redisclirc holds :set lines that are read at start.\n"
    )
}

/// Names and values of a map, which RESP2 has as a list.
fn pairs(reply: &Reply) -> Vec<(&Reply, &Reply)> {
    match reply {
        Reply::Map(pairs) => pairs.iter().map(|(name, value)| (name, value)).collect(),
        Reply::Array(items) => {
            items.as_chunks::<2>().0.iter().map(|pair| (&pair[0], &pair[1])).collect()
        }
        _ => Vec::new(),
    }
}

/// The words of a line; `None`: a quote is open.
fn words(line: &str) -> Option<Vec<String>> {
    let words = tessera_config::split_args(line.as_bytes()).ok()?;
    Some(words.iter().map(|word| super::options::text(word)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Reply {
        Reply::Bulk(text.into())
    }

    fn docs() -> Docs {
        let argument =
            |name: &str| Reply::Array(vec![text("name"), text(name), text("type"), text("string")]);
        let entry = |arguments: Vec<Reply>| {
            vec![text("summary"), text("Does it."), text("arguments"), Reply::Array(arguments)]
        };
        let mut config = entry(vec![]);
        let set = Reply::Array(entry(vec![argument("parameter"), argument("value")]));
        config.extend([text("subcommands"), Reply::Array(vec![text("config|set"), set])]);
        Docs::read(&Reply::Array(vec![
            text("get"),
            Reply::Array(entry(vec![argument("key")])),
            text("config"),
            Reply::Array(config),
        ]))
    }

    #[test]
    fn subcommands_are_two_words() {
        let docs = docs();
        assert_eq!(docs.hint("config set maxmemory ").as_deref(), Some("value"));
        assert_eq!(docs.hint("GET ke").as_deref(), Some("key"));
        assert_eq!(docs.hint("GET"), None);
        assert_eq!(docs.complete("g"), (0, vec!["get".to_owned()]));
        assert_eq!(docs.complete("CONFIG S"), (7, vec!["SET".to_owned()]));
        assert_eq!(docs.complete("help CON"), (5, vec!["CONFIG".to_owned()]));
        let names = Names { program: "redis-cli", product: "Redis" };
        let help = docs.help(names, &["config".to_owned(), "set".to_owned()]);
        assert!(help.contains("CONFIG SET") && help.contains("parameter value"), "{help}");
    }
}
