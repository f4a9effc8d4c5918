//! The text of `--help`, made of the table of options.

use super::Names;
use super::options::Choice;
use super::table::GROUPS;

/// Where the explanations begin.
const COLUMN: usize = 30;

/// The longest line.
const WIDTH: usize = 90;

/// The whole text.
pub(crate) fn usage(names: Names, version: &str) -> String {
    let program = names.program;
    let mut text = format!(
        "{program} {version}\n\nUsage: {program} [OPTIONS] [COMMAND [ARGUMENT ...]]\n\n\
         Without a command it reads commands line by line.\n"
    );
    for (title, choices) in GROUPS {
        text.push_str(&format!("\n{title}:\n"));
        choices.iter().for_each(|choice| explain_choice(&mut text, choice));
    }
    text.push_str("\nThis program:\n");
    explain(&mut text, "--help", "Show this text");
    explain(&mut text, "--version", "Show the version");
    text.push_str(&format!(
        "\nExamples:\n  \
         {program} set greeting hello\n  \
         {program} -x set picture < picture.png\n  \
         {program} --scan --pattern 'user:*'\n  \
         {program} -c -h 10.0.0.1 -p 7000 get greeting\n  \
         {program} --eval script.lua key1 key2 , argument1\n"
    ));
    text
}

/// Adds an option of a table.
pub(crate) fn explain_choice<O>(text: &mut String, choice: &Choice<O>) {
    let value = match choice.value {
        "" => String::new(),
        value => format!(" <{value}>"),
    };
    explain(text, &format!("{}{value}", choice.names.join(", ")), choice.help);
}

/// Adds an option with its explanation, in as many lines as it needs.
pub(crate) fn explain(text: &mut String, option: &str, explanation: &str) {
    let mut line = format!("  {option}");
    if line.len() + 2 > COLUMN {
        text.push_str(&line);
        text.push('\n');
        line.clear();
    }
    line = format!("{line:COLUMN$}");
    for word in explanation.split(' ') {
        if line.len() + word.len() > WIDTH {
            text.push_str(line.trim_end());
            text.push('\n');
            line = " ".repeat(COLUMN);
        }
        line.push_str(word);
        line.push(' ');
    }
    text.push_str(line.trim_end());
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_option_is_explained_within_the_width() {
        let names = Names { program: "redis-cli", product: "Redis" };
        let text = usage(names, "1.2.3");
        assert!(text.starts_with("redis-cli 1.2.3\n"), "{text}");
        for choice in GROUPS.iter().flat_map(|(_, choices)| *choices) {
            assert!(
                text.contains(choice.names[0]) && !choice.help.is_empty(),
                "{:?}",
                choice.names
            );
        }
        assert!(text.lines().all(|line| line.len() <= WIDTH), "{text}");
    }
}
