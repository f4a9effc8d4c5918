//! `plan` and `apply`: their arguments, and the plan for people.

use tessera_admin::ops::plan::{Change, Plan, PlannedStep};
use tessera_admin::ops::{Event, Operator as _};
use tessera_admin::plan::weigh;
use tessera_admin::size::sum;
use tessera_slot::SlotSet;

use super::{Manager, Tone};
use crate::console::options::text;
use crate::console::session::Failure;
use crate::table::{columns, human};

/// The help text of `plan`, with its actions.
pub(super) const HELP: &str = "Show what apply would do, and change nothing. The actions: \
                               create host:port ...; grow host:port new-host:port ...; shrink \
                               host:port node ...; rebalance host:port; replace host:port old \
                               new-host:port. --cluster-replicas, --cluster-by, \
                               --cluster-weight, --cluster-use-empty-masters, \
                               --cluster-threshold, --json";

/// Makes the plan and shows it. `does`: carries it out, too.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>], does: bool) -> Result<(), Failure> {
    let cx = &manager.context();
    let plan = Plan::make(cx, &read_change(manager, words)?)?;
    let mut summary = plan.summary();
    let is_empty = summary.steps.is_empty();
    if !is_empty && !manager.wants_json() {
        show(manager, &plan, &summary.steps);
    }
    summary.warnings.iter().for_each(|risk| manager.report(Event::Risk(risk.clone())));
    let does = does && !cx.options.simulates;
    if does {
        summary = plan.apply(cx)?;
    }
    let outcome = summary.expect_no_losses();
    if manager.wants_json() {
        manager.print_json(&summary);
    } else if is_empty {
        manager.ok("There is nothing to do.");
    } else if does && outcome.is_ok() {
        manager.ok("Done.");
    }
    Ok(outcome?)
}

fn read_change(manager: &Manager, words: &[Vec<u8>]) -> Result<Change, Failure> {
    let entry = || manager.place_or_default(words.get(1..2).unwrap_or_default());
    let names = |from: usize| words[from..].iter().map(|word| text(word)).collect();
    Ok(match (words.first().map(Vec::as_slice).unwrap_or_default(), words.len()) {
        (b"create", 2..) => Change::Create(names(1)),
        (b"grow", 3..) => Change::Grow(entry()?, names(2)),
        (b"shrink", 3..) => Change::Shrink(entry()?, names(2)),
        (b"rebalance", 1 | 2) => Change::Rebalance(entry()?),
        (b"replace", 4) => Change::Replace(entry()?, [text(&words[2]), text(&words[3])]),
        _ => {
            return Err(Failure::Said(format!(
                "[ERR] It takes an action with its nodes:\n    create host:port ...\n    grow \
                 host:port new-host:port ...\n    shrink host:port node ...\n    rebalance \
                 host:port\n    replace host:port old new-host:port\n`{} help` lists the \
                 options.",
                manager.names.program
            )));
        }
    })
}

/// Shows all steps, and what they change.
fn show(manager: &Manager, plan: &Plan, steps: &[PlannedStep]) {
    let lines: String = (1..).zip(steps).map(|(at, step)| format!("{at:>3}. {step}\n")).collect();
    manager.print(format!("{lines}\n{}\n", table(plan)));
    if plan.lacks_voters {
        manager.say(
            Tone::Warning,
            "[WARNING] With fewer than three primaries nobody takes over for one that fails.",
        );
    }
}

fn table(plan: &Plan) -> String {
    let load = if plan.load.is_some() { "load" } else { "" };
    let mut rows = vec![["node", "slots", "keys", "memory", load].map(str::to_owned)];
    for (place, slots) in plan.shares() {
        let change = |show: &dyn Fn(&SlotSet) -> String| {
            let [before, after] = [&slots[0], &slots[1]].map(show);
            if before == after { before } else { format!("{before} -> {after}") }
        };
        rows.push([
            place.to_owned(),
            change(&|slots| slots.len().to_string()),
            change(&|slots| sum(slots, &plan.sizes).keys.to_string()),
            change(&|slots| human(sum(slots, &plan.sizes).bytes as i64)),
            plan.load.as_ref().map_or(String::new(), |load| {
                let all = load.iter().sum::<f64>().max(1.0);
                change(&|slots| format!("{:.0} %", 100.0 * weigh(slots, load) / all))
            }),
        ]);
    }
    columns(&rows)
}
