//! `doctor`: shows the problems of a cluster, and what to do about them.

use tessera_admin::doctor::{Finding, examine, json};
use tessera_admin::ops::check;
use tessera_admin::survey::Survey;
use tessera_admin::survival::{Forecast, LONE_PRIMARY_RISK, allows_lone_primary, forecasts};

use super::{Manager, Tone};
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
    let mut table = columns(&rows);
    if allows_lone_primary(survey) {
        table += &format!("\n  {LONE_PRIMARY_RISK}\n");
        table += "  Three copies with min-sync-replicas 1 prevent that.\n";
    }
    table
}

/// Asks every node for all that the findings need. People get host names, and programs addresses.
pub(super) fn full_survey(manager: &Manager, words: &[Vec<u8>]) -> Result<Survey, Failure> {
    let mut survey = check::full_survey(&manager.context(), &manager.place_or_default(words)?)?;
    if !manager.wants_json() {
        survey.use_host_names();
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
