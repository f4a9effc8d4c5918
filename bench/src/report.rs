//! Regenerates the measurements of a page of the manual.
//!
//! The page says what is measured. A line `<!-- tessera-bench ARGUMENTS -->` begins a block, and
//! `<!-- end -->` ends it. The block is replaced by the command, the version and the machine, and
//! the tables that the command prints. A word such as `$PAIR` stands for several arguments.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

const BEGIN: &str = "<!-- tessera-bench ";
const COMMENT_END: &str = " -->";
const END: &str = "<!-- end -->";

/// The options of a report.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The page. Commands run in its directory, so that a chart is written beside it.
    pub page: PathBuf,
    /// The program `tessera-bench`.
    pub bench: PathBuf,
    /// The words that the page may use, and their arguments; `None`: it was not given.
    pub variables: Vec<(&'static str, Option<Vec<String>>)>,
    /// Only the blocks whose commands contain one of these; empty: all.
    pub only: Vec<String>,
    /// The version and the machine, for the captions.
    pub origin: String,
}

/// The lines of a block, without the two that delimit it.
struct Block {
    command: String,
    lines: std::ops::Range<usize>,
}

/// Runs the commands. The page is saved after each, so an interruption loses little.
pub fn run(plan: &Plan) -> Result<()> {
    let read = || {
        let page = std::fs::read_to_string(&plan.page);
        page.with_context(|| format!("cannot read {}", plan.page.display()))
    };
    let is_wanted = |block: &Block| {
        plan.only.is_empty() || plan.only.iter().any(|part| block.command.contains(part))
    };
    let mut wanted = Vec::new();
    for (number, block) in blocks(&read()?)?.into_iter().enumerate() {
        if is_wanted(&block) {
            wanted.push((number, arguments(plan, &block.command)?, block.command));
        }
    }
    ensure!(!wanted.is_empty(), "{} has no such measurement", plan.page.display());
    for (number, arguments, command) in wanted {
        eprintln!("tessera-bench {command}");
        let output = measure(plan, &arguments).with_context(|| command.clone())?;
        let content = format!("`tessera-bench {command}`\n({}):\n{}", plan.origin, tables(&output));
        let page = read()?;
        let block = blocks(&page)?.into_iter().nth(number).filter(|it| it.command == command);
        let block = block.context("the page's measurements have changed meanwhile")?;
        std::fs::write(&plan.page, replace(&page, &block, &content))?;
    }
    Ok(())
}

fn blocks(page: &str) -> Result<Vec<Block>> {
    let mut blocks = Vec::new();
    let mut open: Option<(&str, usize)> = None;
    for (at, line) in page.lines().map(str::trim).enumerate() {
        let command = line.strip_prefix(BEGIN).and_then(|rest| rest.strip_suffix(COMMENT_END));
        match (open, command) {
            (None, Some(command)) => open = Some((command, at)),
            (Some(_), Some(_)) => break,
            (Some((command, start)), None) if line == END => {
                blocks.push(Block { command: command.to_owned(), lines: start + 1..at });
                open = None;
            }
            (_, None) => {}
        }
    }
    match open {
        Some((_, at)) => bail!("the measurement in line {} has no {END}", at + 1),
        None => Ok(blocks),
    }
}

fn arguments(plan: &Plan, command: &str) -> Result<Vec<String>> {
    let mut arguments = Vec::new();
    for word in command.split_whitespace() {
        match plan.variables.iter().find(|(name, _)| *name == word) {
            Some((_, Some(words))) => arguments.extend_from_slice(words),
            Some((_, None)) => bail!("`{command}` needs the option for {word}; see --help"),
            None if word.starts_with('$') => bail!("`{command}` has an unknown variable, {word}"),
            None => arguments.push(word.to_owned()),
        }
    }
    Ok(arguments)
}

fn measure(plan: &Plan, arguments: &[String]) -> Result<String> {
    let page = std::path::absolute(&plan.page)?;
    let mut command = Command::new(&plan.bench);
    command.args(arguments).current_dir(page.parent().unwrap_or(Path::new("/")));
    let output = command.stderr(Stdio::inherit()).output()?;
    ensure!(output.status.success(), "the measurement has failed: {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}

/// The tables of a command's output, each after an empty line.
fn tables(output: &str) -> String {
    let lines: Vec<&str> = output.lines().collect();
    let is_row = |line: &&str| line.starts_with('|');
    let runs = lines.chunk_by(|a, b| is_row(a) == is_row(b));
    runs.filter(|run| is_row(&run[0])).map(|run| format!("\n{}\n", run.join("\n"))).collect()
}

fn replace(page: &str, block: &Block, content: &str) -> String {
    let lines: Vec<&str> = page.split_inclusive('\n').collect();
    let before = lines[..block.lines.start].concat();
    let after = lines[block.lines.end..].concat();
    // Without the empty line, Markdown would take the comment for a row of the last table.
    format!("{before}{content}\n{after}")
}

/// The version of a server and this machine's processor, in words.
pub fn origin(server: &Path) -> Result<String> {
    let output = Command::new(server).arg("--version").output();
    let output = output.with_context(|| format!("cannot run {}", server.display()))?;
    let version = String::from_utf8_lossy(&output.stdout);
    let processors = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = processors.lines().find(|line| line.starts_with("model name"));
    let model = model.and_then(|line| line.split_once(':')).map_or("an unknown CPU", |it| it.1);
    Ok(format!("{} on {}", version.trim(), model.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "# Title\n<!-- tessera-bench first $ROWS -->\nold\n<!-- end -->\nText.\n\
        <!-- tessera-bench second $ABSENT -->\nkept\n<!-- end -->\n";

    /// Runs a report in which `echo` stands for the measurements. Returns the page afterward.
    fn report(page: &str, only: &[&str]) -> (Result<()>, String) {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, page).unwrap();
        let rows = vec!["\n| a |\n| 1 |\n\nremark\n| b |".to_owned()];
        let result = run(&Plan {
            page: file.path().to_owned(),
            bench: "echo".into(),
            variables: vec![("$ROWS", Some(rows)), ("$ABSENT", None)],
            only: only.iter().map(|part| (*part).to_owned()).collect(),
            origin: "here".to_owned(),
        });
        (result, std::fs::read_to_string(file).unwrap())
    }

    #[test]
    fn a_block_gets_the_tables_of_its_command_and_the_rest_stays() {
        let (result, page) = report(PAGE, &["first"]);
        result.unwrap();
        let new = "`tessera-bench first $ROWS`\n(here):\n\n| a |\n| 1 |\n\n| b |\n\n";
        assert_eq!(page, PAGE.replace("old\n", new));
        assert_eq!(report(&page, &["first"]).1, page);
    }

    #[test]
    fn mistakes_are_found_before_anything_is_measured() {
        for (page, only, error) in [
            (PAGE.to_owned(), &[][..], "needs the option for $ABSENT"),
            (PAGE.to_owned(), &["third"], "no such measurement"),
            (PAGE.replace("$ABSENT", "$TYPO"), &[], "unknown variable, $TYPO"),
            (PAGE.replacen(END, "", 1), &[], "line 2 has no"),
        ] {
            let (result, after) = report(&page, only);
            let said = result.unwrap_err().to_string();
            assert!(said.contains(error) && after == page, "{said}");
        }
    }
}
