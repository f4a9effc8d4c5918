//! `doctor`: shows the problems of a cluster, and what to do about them.

use tessera_admin::doctor::{Finding, examine, json};

use super::{Manager, Tone};
use crate::console::screen;
use crate::console::session::Failure;

/// Looks at a cluster. The exit code is 1 if something does not work.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let mut cluster = manager.load_or_default(words)?;
    let survey = cluster.survey()?;
    let findings = examine(&survey);
    if manager.wants_json() {
        screen::print(format!("{:#}\n", json(&findings)));
    } else {
        show_findings(manager, &findings);
    }
    match findings.iter().any(|finding| finding.is_urgent) {
        true => Err(Failure::Silent),
        false => Ok(()),
    }
}

pub(super) fn show_findings(manager: &Manager, findings: &[Finding]) {
    for Finding { is_urgent, what, advice } in findings {
        let (tone, mark) = match is_urgent {
            true => (Tone::Bad, "[ERR]"),
            false => (Tone::Warning, "[WARNING]"),
        };
        manager.say(tone, &format!("{mark} {what}"));
        screen::print(format!("    {advice}\n"));
    }
    if findings.is_empty() {
        manager.ok("Nothing to complain about.");
    }
}
