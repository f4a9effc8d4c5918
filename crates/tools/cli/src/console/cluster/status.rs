//! `status`: a cluster at a glance.

use tessera_admin::autopilot::{Autopilot, State};
use tessera_admin::doctor::{examine, json as findings_json};
use tessera_admin::survey::{NodeStatus, Survey, lag, nodes_json};
use tessera_admin::survival::{Forecast, forecasts};
use tessera_admin::transfer;
use tessera_admin::voting::Rule;
use tessera_slot::{SLOT_COUNT, Slot};

use super::Manager;
use super::doctor::{full_survey, show_findings};
use crate::console::screen;
use crate::console::session::Failure;
use crate::table::{columns, human};

/// How many characters the picture of the slots has.
const PICTURE: usize = 64;

/// The marks of shards in the picture, again and again.
const MARKS: &[u8] = b"123456789abcdefghijklmnopqrstuvwxyz";

/// Shows the slots, the nodes and the findings of `doctor`.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let survey = full_survey(manager, words)?;
    let findings = examine(&survey);
    if manager.wants_json() {
        let all = serde_json::json!({
            "nodes": nodes_json(&survey),
            "voting": survey.voting().json(&survey),
            "autopilot": survey.autopilot().map(Autopilot::json),
            "transfers": transfer::json(&survey, &survey.nodes),
            "survival": forecasts(&survey).iter().map(Forecast::json).collect::<Vec<_>>(),
            "findings": findings_json(&findings),
        });
        screen::print(format!("{all:#}\n"));
        return Ok(());
    }
    screen::print(format!("{}\n{}\n", picture(&survey), table(&survey)));
    if survey.is_durable() {
        screen::print(format!("{}\n", columns(&durable_rows(&survey, |_| true))));
    }
    if survey.nodes.iter().any(|node| !node.transfers.is_empty()) {
        screen::print(format!("{}\n", columns(&transfer_rows(&survey))));
    }
    if let Some(line) = working_memory(&survey) {
        screen::print(format!("{line}\n\n"));
    }
    screen::print(format!("  voters  {}\n\n", voters(&survey)));
    if let Some(lines) = autopilot(&survey) {
        screen::print(format!("{}\n\n", lines.join("\n")));
    }
    show_findings(manager, &findings);
    Ok(())
}

/// The lines with autopilot's activity and its goal; `None`: it is off.
pub(super) fn autopilot(survey: &Survey) -> Option<[String; 2]> {
    let report = survey.autopilot()?;
    let mut goal = format!("{} shard(s) with {} replica(s) each", report.shards, report.replicas);
    if report.state != State::Forming {
        goal.push_str(&format!("; {} spare(s)", report.spares.len()));
    }
    let draining = report.draining.iter().filter(|id| !report.drained.contains(id));
    for (title, places) in [
        ("draining", survey.places_of(draining)),
        ("drained", survey.places_of(&report.drained)),
        ("led by", survey.places_of([&report.leader])),
    ] {
        if !places.is_empty() {
            goal.push_str(&format!("; {title} {places}"));
        }
    }
    Some([format!("  autopilot  {}", report.summary()), format!("  wanted     {goal}")])
}

/// The line about the node with the most working memory; `None`: no node knows a consumer.
fn working_memory(survey: &Survey) -> Option<String> {
    let known = survey.nodes.iter().filter(|node| !node.working.largest.is_empty());
    let node = known.max_by_key(|node| node.working.bytes)?;
    Some(format!("  most working memory  {}: {}", node.place, node.working.describe()))
}

/// The rule in force, with the named voters.
fn voters(survey: &Survey) -> String {
    let voting = survey.voting();
    let mut named = survey.places_of(&voting.voters);
    if !voting.joining.is_empty() {
        named.push_str(&format!(", changing to {}", survey.places_of(&voting.joining)));
    }
    match voting.rule {
        Rule::Primaries => "the primaries with slots".to_owned(),
        Rule::Switching => format!("switching: the primaries with slots, and {named}"),
        Rule::Named => format!("named: {named}"),
    }
}

/// Each character is a part of all slots: the shard that has most of it, or a dot.
pub(super) fn picture(survey: &Survey) -> String {
    let shards = survey.shards();
    let mut line = String::new();
    for part in 0..PICTURE {
        let slots = Slot::all().skip(part * SLOT_COUNT / PICTURE).take(SLOT_COUNT / PICTURE);
        let slots: Vec<Slot> = slots.collect();
        let count = |at: usize| {
            let own = &shards[at].0.slots;
            slots.iter().filter(|slot| own.contains(**slot)).count()
        };
        let most = (0..shards.len()).max_by_key(|&at| (count(at), shards.len() - at));
        line.push(match most.filter(|&at| count(at) > 0) {
            Some(at) => char::from(MARKS[at % MARKS.len()]),
            None => '.',
        });
    }
    format!("  slots  0 [{line}] {}\n", SLOT_COUNT - 1)
}

fn table(survey: &Survey) -> String {
    columns(&rows(survey, "version", |node| match node.zone.as_str() {
        "" => node.version.clone(),
        zone => format!("{} in {zone}", node.version),
    }))
}

/// A row for each node, behind one with the titles. The last column has its own title and text.
pub(super) fn rows(
    survey: &Survey,
    title: &str,
    last: impl Fn(&NodeStatus) -> String,
) -> Vec<[String; 10]> {
    let titles =
        ["shard", "node", "role", "slots", "keys", "data", "working", "ops/s", "lag", title];
    let mut rows = vec![titles.map(str::to_owned)];
    for (number, (primary, replicas)) in survey.shards().into_iter().enumerate() {
        for node in std::iter::once(primary).chain(replicas) {
            let is_primary = node.replica_of.is_none();
            let lag = match lag(survey, node) {
                None => String::new(),
                Some(_) if !node.is_linked => "no link".to_owned(),
                Some(lag) => human(lag),
            };
            let of_primary = |text: String| if is_primary { text } else { String::new() };
            rows.push([
                of_primary((number + 1).to_string()),
                node.place.clone(),
                if is_primary { "primary" } else { "replica" }.to_owned(),
                of_primary(node.slots.len().to_string()),
                node.keys.to_string(),
                human(node.memory),
                human(node.working.bytes),
                node.rate.to_string(),
                lag,
                last(node),
            ]);
        }
    }
    for node in survey.nodes.iter().filter(|node| node.is_arbiter() || survey.is_spare(node)) {
        let role = match survey.autopilot() {
            _ if node.is_arbiter() => "arbiter",
            Some(report) if report.drained.contains(&node.id) => "drained",
            _ => "spare",
        };
        let [data, working] = [node.memory, node.working.bytes].map(human);
        let rate = node.rate.to_string();
        let row = ["", &node.place, role, "", "", &data, &working, &rate, "", &last(node)];
        rows.push(row.map(str::to_owned));
    }
    rows
}

/// A row with the durable writes of each shard, behind one with the titles.
pub(super) fn durable_rows(
    survey: &Survey,
    replies: impl Fn(&NodeStatus) -> bool,
) -> Vec<[String; 7]> {
    let titles = ["shard", "durable", "term", "committed", "held", "latency", "in sync"];
    let mut rows = vec![titles.map(str::to_owned)];
    for (number, (primary, _)) in survey.shards().into_iter().enumerate() {
        let number = (number + 1).to_string();
        let without_figures = |word: &str| {
            let mut row: [String; 7] = Default::default();
            (row[0], row[1]) = (number.clone(), word.to_owned());
            row
        };
        rows.push(match primary.durability.as_ref().filter(|report| report.is_on()) {
            _ if !replies(primary) => without_figures("unknown"),
            None if primary.durability.as_ref().is_some_and(|it| it.is_suspended()) => {
                without_figures("no")
            }
            None => without_figures("off"),
            Some(report) => [
                number,
                match report.holds {
                    _ if !report.waiting_for.is_empty() => "waits",
                    true => "yes",
                    false => "no",
                }
                .to_owned(),
                report.term.to_string(),
                report.commit_offset.to_string(),
                report.held_replies.to_string(),
                format!("{:.2} ms", report.commit_latency as f64 / 1000.0),
                survey.places_of(&report.members),
            ],
        });
    }
    rows
}

/// A row for each resync, backup and slot move, behind one with the titles.
fn transfer_rows(survey: &Survey) -> Vec<[String; 8]> {
    let titles = ["transfer", "from", "to", "done", "sent", "rate", "writes", "remaining"];
    let mut rows = vec![titles.map(str::to_owned)];
    for node in &survey.nodes {
        for transfer in &node.transfers {
            let [rate, write_rate] = transfer.rates();
            let remaining = match transfer.remaining_seconds {
                _ if !transfer.is_ok() => transfer.state.clone(),
                None => "unknown".to_owned(),
                Some(seconds @ ..60) => format!("{seconds} s"),
                Some(seconds) => format!("{} min {} s", seconds / 60, seconds % 60),
            };
            rows.push([
                transfer.title(),
                node.place.clone(),
                transfer.receiver(survey).to_owned(),
                format!("{} %", transfer.percent),
                human(transfer.sent.cast_signed()),
                rate,
                write_rate,
                remaining,
            ]);
        }
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_at_a_glance() {
        let slots = |first: usize, last: usize| {
            Slot::all().filter(|slot| (first..=last).contains(&slot.index())).collect()
        };
        let node = |id: &str, replica_of: Option<&str>, slots| NodeStatus {
            id: id.to_owned(),
            place: format!("{id}:7000"),
            replica_of: replica_of.map(str::to_owned),
            slots,
            is_linked: true,
            version: "tessera 0.1.0".to_owned(),
            ..NodeStatus::default()
        };
        let mut nodes = vec![
            node("a", None, slots(0, 8191)),
            node("b", Some("a"), slots(1, 0)),
            node("c", None, slots(8192, 12_287)),
        ];
        (nodes[0].offset, nodes[0].memory, nodes[0].keys) = (5000, 3 << 20, 7);
        nodes[1].offset = 1000;
        (nodes[0].working.bytes, nodes[0].working.largest) = (9, vec![("replies", 5)]);
        let survey = Survey { nodes, missing: Vec::new(), agrees: true };
        let line = "  most working memory  a:7000: 9 B (replies 5 B)";
        assert_eq!(working_memory(&survey).as_deref(), Some(line));
        let (ones, twos, dots) = ("1".repeat(32), "2".repeat(16), ".".repeat(16));
        assert_eq!(picture(&survey), format!("  slots  0 [{ones}{twos}{dots}] 16383\n"));
        assert_eq!(
            table(&survey),
            "  shard  node    role     slots  keys  data     working  ops/s  lag      version\n\
             \x20 1      a:7000  primary  8192   7     3.0 MiB  9 B      0               tessera 0.1.0\n\
             \x20        b:7000  replica         0     0 B      0 B      0      3.9 KiB  tessera 0.1.0\n\
             \x20 2      c:7000  primary  4096   0     0 B      0 B      0               tessera 0.1.0\n"
        );
    }
}
