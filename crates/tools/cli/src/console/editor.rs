//! Commands typed at a terminal, with history, hints and completion.
//!
//! The editing is rustyline's. Hints and completion come from what the server says of its commands
//! ([`Docs`]). Ctrl-C ends what runs, and keeps the session; on an empty line it ends the program,
//! as Ctrl-D does.

use std::borrow::Cow;
use std::cell::RefCell;
use std::io::IsTerminal as _;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter};
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{Config, Context, Editor, Helper};
use tessera_config::split_args;

use super::docs::Docs;
use super::history::History;
use super::lines::{Next, await_message_or, enter};
use super::options::text;
use super::screen;
use super::session::{Failure, Session};

/// Provides hints and completion while a line is typed.
struct Assistant {
    docs: Docs,
    shows_hints: bool,
    has_colours: bool,
    /// The line as it was last.
    line: RefCell<String>,
}

/// A hint of the next arguments. It is shown, but never becomes part of the line.
struct Following(String);

impl Hint for Following {
    fn display(&self) -> &str {
        &self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for Assistant {
    type Hint = Following;

    fn hint(&self, line: &str, at: usize, _: &Context<'_>) -> Option<Following> {
        line.clone_into(&mut self.line.borrow_mut());
        if !self.shows_hints || at < line.len() {
            return None;
        }
        let hint = self.docs.hint(line).filter(|hint| !hint.is_empty())?;
        let space = if line.ends_with(' ') { "" } else { " " };
        Some(Following(format!("{space}{hint}")))
    }
}

impl Completer for Assistant {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let (start, mut names) = self.docs.complete(&line[..at]);
        names.iter_mut().for_each(|name| name.push(' '));
        Ok((start, names))
    }
}

impl Highlighter for Assistant {
    /// The command is bold if the server knows it.
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        let end = line.find(' ').unwrap_or(line.len());
        let (name, rest) = line.split_at(end);
        match self.has_colours && self.docs.knows(name) {
            true => Cow::Owned(format!("\x1b[1m{name}\x1b[0m{rest}")),
            false => Cow::Borrowed(line),
        }
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        match self.has_colours {
            true => Cow::Owned(format!("\x1b[90m{hint}\x1b[0m")),
            false => Cow::Borrowed(hint),
        }
    }

    fn highlight_char(&self, _: &str, _: usize, kind: CmdKind) -> bool {
        self.has_colours && kind != CmdKind::MoveCursor
    }
}

impl Validator for Assistant {}

impl Helper for Assistant {}

/// Reads and runs commands until the user ends it.
pub(crate) fn run(mut session: Session) -> Result<(), Failure> {
    session.notice_interrupts()?;
    if let Err(failure) = session.connect() {
        eprintln!("{failure}");
    }
    let is_plain = std::env::var("TERM").is_ok_and(|term| term == "dumb");
    session.has_colours = std::io::stdout().is_terminal() && !is_plain;
    let assistant = Assistant {
        docs: Docs::ask(&mut session),
        shows_hints: true,
        has_colours: session.has_colours,
        line: RefCell::default(),
    };
    let config = Config::builder().auto_add_history(false).bracketed_paste(true).build();
    let failed = |error: ReadlineError| Failure::Said(format!("Error: {error}"));
    let mut editor: Editor<Assistant, DefaultHistory> =
        Editor::with_config(config).map_err(failed)?;
    editor.set_helper(Some(assistant));
    let mut history = History::open(session.options.names);
    for line in history.lines() {
        editor.add_history_entry(line).map_err(failed)?;
    }
    for line in super::history::preferences(session.options.names) {
        set_preference(&mut editor, &session, &line);
    }
    loop {
        if let Some(assistant) = editor.helper() {
            assistant.line.borrow_mut().clear();
        }
        let typed = match editor.readline(&session.prompt()) {
            Ok(typed) => typed,
            Err(ReadlineError::Interrupted) => {
                let has_text = |one: &Assistant| !one.line.borrow().is_empty();
                if editor.helper().is_some_and(has_text) {
                    continue;
                }
                return Ok(());
            }
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(failed(error)),
        };
        for line in commands(&typed) {
            if line.trim().is_empty() {
                continue;
            }
            editor.add_history_entry(line).map_err(failed)?;
            history.add(line);
            if line.trim_start().starts_with(':') {
                set_preference(&mut editor, &session, line);
            } else if enter(&mut session, line.as_bytes()) == Next::End {
                return Ok(());
            }
        }
        if let Some(assistant) = editor.helper_mut()
            && assistant.docs.is_empty()
        {
            // There was no connection before, or the user was not logged in.
            assistant.docs = Docs::ask(&mut session);
        }
        await_messages(&mut session)?;
    }
}

/// The commands in what was typed or pasted: a line each, but for line breaks within quotes.
fn commands(typed: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    let (mut start, mut at) = (0, 0);
    for line in typed.split_inclusive('\n') {
        at += line.len();
        if split_args(&typed.as_bytes()[start..at]).is_ok() {
            commands.push(typed[start..at].trim_end_matches('\n'));
            start = at;
        }
    }
    if start < at {
        commands.push(&typed[start..at]);
    }
    commands
}

/// Does what a line such as `:set nohints` says.
fn set_preference(editor: &mut Editor<Assistant, DefaultHistory>, session: &Session, line: &str) {
    let program = session.options.names.program;
    let words: Vec<&str> = line.split_whitespace().collect();
    let shows_hints = match words.as_slice() {
        [":set", "hints"] => true,
        [":set", "nohints"] => false,
        [":set", other, ..] => {
            return screen::print(format!("unknown {program} preference '{other}'\n"));
        }
        _ => return screen::print(format!("unknown {program} internal command '{line}'\n")),
    };
    if let Some(assistant) = editor.helper_mut() {
        assistant.shows_hints = shows_hints;
    }
}

/// As long as the user is subscribed, shows messages until a key is pressed.
fn await_messages(session: &mut Session) -> Result<(), Failure> {
    if !session.is_subscribed() {
        return Ok(());
    }
    let terminal = std::io::stdin();
    let before = tcgetattr(&terminal).map_err(std::io::Error::from)?;
    let mut any_key: Termios = before.clone();
    any_key.local_modes.remove(LocalModes::ECHO | LocalModes::ICANON);
    tcsetattr(&terminal, OptionalActions::Now, &any_key).map_err(std::io::Error::from)?;
    let ended = loop {
        match await_message_or(session, &terminal) {
            Ok(true) if session.is_subscribed() => {}
            ended => break ended,
        }
    };
    tcsetattr(&terminal, OptionalActions::Now, &before).map_err(std::io::Error::from)?;
    if let Err(failure) = ended {
        super::lines::mend(session, &failure);
    }
    Ok(())
}

impl Docs {
    /// Fetches the command documentation. It is empty if there is no server or the server refuses.
    fn ask(session: &mut Session) -> Docs {
        let reply = session.ask(&["COMMAND", "DOCS"]);
        reply.map(|reply| Docs::read(&reply)).unwrap_or_default()
    }
}

/// Shows what may follow a line.
pub(crate) fn show_hint(session: &mut Session, line: &str) {
    let hint = Docs::ask(session).hint(line).unwrap_or_default();
    screen::print(format!("{}\n", hint.trim_end()));
}

/// Shows help on some words.
pub(crate) fn help(session: &mut Session, words: &[Vec<u8>]) {
    let words: Vec<String> = words.iter().map(|word| text(word)).collect();
    let docs = if words.is_empty() { Docs::default() } else { Docs::ask(session) };
    screen::print(docs.help(session.options.names, &words));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pasted_lines_are_commands_of_their_own() {
        assert_eq!(commands("get a"), ["get a"]);
        assert_eq!(commands("get a\nget b\n"), ["get a", "get b"]);
        assert_eq!(commands("eval \"return\n1\" 0\nget b"), ["eval \"return\n1\" 0", "get b"]);
        assert_eq!(commands("get \"open\nget b"), ["get \"open\nget b"]);
    }
}
