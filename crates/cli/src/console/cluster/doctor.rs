//! `doctor`: shows the problems of a cluster, and what to do about them.

use tessera_admin::checkup::Checkup;
use tessera_admin::doctor::{Finding, examine, json};
use tessera_admin::survey::Survey;
use tessera_admin::survival::{Forecast, forecasts};

use super::{Manager, Tone, unreachable};
use crate::console::screen;
use crate::console::session::Failure;
use crate::table::columns;

/// Looks at a cluster. The exit code is 1 if something does not work.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let survey = full_survey(manager, words)?;
    let findings = examine(&survey);
    if manager.wants_json() {
        screen::print(format!("{:#}\n", json(&findings)));
    } else {
        screen::print(format!("{}\n", survival_table(&survey)));
        show_findings(manager, &findings);
    }
    match findings.iter().any(|finding| finding.is_urgent) {
        true => Err(Failure::Silent),
        false => Ok(()),
    }
}

/// Says for each zone and host whether the cluster survives its loss.
fn survival_table(survey: &Survey) -> String {
    let mut rows = vec![["loss of", "the cluster"].map(str::to_owned)];
    for Forecast { domain, name, problems } in forecasts(survey) {
        let outcome = match problems.is_empty() {
            true => "survives".to_owned(),
            false => format!("fails: {}", problems.join("; ")),
        };
        rows.push([format!("{} {name}", domain.word()), outcome]);
    }
    columns(&rows)
}

/// Asks every node for all that the findings need.
pub(super) fn full_survey(manager: &mut Manager, words: &[Vec<u8>]) -> Result<Survey, Failure> {
    manager.asks_failed_nodes = true;
    let mut cluster = manager.load_or_default(words)?;
    let mut survey = cluster.survey()?;
    for status in &mut survey.nodes {
        if let Some(at) = cluster.find(&status.id) {
            status.checkup = Checkup::ask(cluster.nodes[at].session(), status)?;
        }
    }
    // This comes last and may fail, since a shard that cannot commit does not count keys.
    let mut found = unreachable::find(&mut cluster).unwrap_or_else(|failure| {
        unreachable::warn_of_failure(&failure);
        unreachable::Counts::new()
    });
    for status in &mut survey.nodes {
        let counts = cluster.find(&status.id).and_then(|at| found.remove(&at));
        status.unreachable_keys = counts.unwrap_or_default();
    }
    Ok(survey)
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
