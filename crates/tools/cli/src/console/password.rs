//! Passwords, typed while nothing of them is shown.

use std::io::{self, IsTerminal as _};

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use super::screen;

/// Asks for a password on the terminal. From elsewhere it is the first line of standard input.
///
/// # Errors
/// If that cannot be read.
pub(crate) fn ask(question: &str) -> io::Result<Vec<u8>> {
    let input = io::stdin();
    let before = if input.is_terminal() { Some(tcgetattr(&input)?) } else { None };
    if let Some(before) = &before {
        let mut hidden = before.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&input, OptionalActions::Flush, &hidden)?;
        screen::print(question);
    }
    let line = super::input::answer();
    if let Some(before) = &before {
        tcsetattr(&input, OptionalActions::Flush, before)?;
        screen::print("\n");
    }
    Ok(line?.unwrap_or_default())
}
