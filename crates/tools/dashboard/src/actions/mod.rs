//! Actions: a plan is shown first, and only a plan that was shown can run.
//!
//! [`tessera_admin::ops`] does the work, on a thread and with the user's password. A plan keeps a
//! hash of the cluster's layout, and does not run once that has changed. One action runs at a time.

mod autopilot;
mod failover;
mod plan;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tessera_admin::ops::{self, Context, Event, Operator, Question};

use crate::ActionSettings;
use crate::failure::{Code, Failure};
use crate::monitor::{Monitor, layout_of};
use plan::{Plan, Work};

/// How long a plan can be run.
const PLAN_LIFETIME: Duration = Duration::from_secs(300);

/// How many lines of a run's report are kept, and how many characters of each.
const LINES_MAX: usize = 200;
const LINE_MAX: usize = 2000;

/// A plan that waits for its user's answer.
struct Offer {
    id: String,
    made: Instant,
    layout: u64,
    plan: Plan,
}

/// An action that runs, or has ended.
struct Run {
    user: String,
    title: String,
    started: u64,
    is_stop_wanted: AtomicBool,
    report: Mutex<Report>,
}

#[derive(Default)]
struct Report {
    lines: VecDeque<String>,
    progress: Option<f64>,
    outcome: Option<Result<(), Failure>>,
}

impl Run {
    fn say(&self, line: String) {
        let mut report = self.report.lock();
        if report.lines.len() == LINES_MAX {
            report.lines.pop_front();
        }
        report.lines.push_back(line);
    }

    fn json(&self) -> Value {
        let report = self.report.lock();
        let (state, progress, error) = match &report.outcome {
            None => ("running", report.progress, None),
            Some(Ok(())) => ("done", Some(1.0), None),
            Some(Err(failure)) => ("failed", report.progress, Some(&failure.text)),
        };
        json!({
            "title": self.title,
            "state": state,
            "started": self.started,
            "progress": progress,
            "lines": report.lines,
            "error": error,
        })
    }
}

impl Operator for Run {
    fn report(&self, event: Event<'_>) {
        if let Event::Progress(progress) = event {
            self.report.lock().progress = progress.part();
        }
        for line in event.to_string().lines().filter(|line| !line.is_empty()) {
            self.say(line.chars().take(LINE_MAX).collect());
        }
    }

    /// The user has confirmed the plan, and nothing else.
    fn confirm(&self, question: Question) -> std::io::Result<bool> {
        Ok(question == Question::Apply)
    }

    fn is_stop_wanted(&self) -> bool {
        self.is_stop_wanted.load(Relaxed)
    }
}

/// The plans and the runs of all users.
pub(crate) struct Actions {
    settings: Option<ActionSettings>,
    /// By the user's name.
    offers: Mutex<BTreeMap<String, Offer>>,
    latest: Mutex<Option<Arc<Run>>>,
}

impl Actions {
    pub(crate) fn new(settings: Option<ActionSettings>) -> Actions {
        Actions { settings, offers: Mutex::default(), latest: Mutex::default() }
    }

    /// The names of the actions that are on.
    pub(crate) fn kinds(&self, monitor: &Monitor) -> Vec<&'static str> {
        let Some(settings) = &self.settings else { return Vec::new() };
        if monitor.watched().is_ok_and(|snapshot| snapshot.is_standalone) {
            return Vec::new();
        }
        let backup = settings.backup_dir.as_ref().map(|_| "backup");
        ["failover", "rebalance", "add", "remove", "resize", "drain"]
            .into_iter()
            .chain(backup)
            .collect()
    }

    fn settings(&self) -> Result<&ActionSettings, Failure> {
        let off = || Code::Forbidden.because("Actions are off. --allow-actions turns them on.");
        self.settings.as_ref().ok_or_else(off)
    }

    pub(crate) fn plan(&self, monitor: &Monitor, action: &Value) -> Result<Value, Failure> {
        let settings = self.settings()?;
        expect_idle(self.latest.lock().as_deref())?;
        let mut planner = plan::Planner::new(monitor, settings)?;
        let plan = planner.plan(action)?;
        let id = crate::random_token();
        let Plan { title, steps, nodes, warnings, .. } = &plan;
        let reply = json!({ "id": id, "title": title, "steps": steps, "nodes": nodes, "warnings": warnings });
        let offer = Offer { id, made: Instant::now(), layout: layout_of(&planner.seen), plan };
        let mut offers = self.offers.lock();
        offers.retain(|_, offer| offer.made.elapsed() < PLAN_LIFETIME);
        offers.insert(monitor.credentials().user.clone(), offer);
        Ok(reply)
    }

    pub(crate) fn run(&self, monitor: &Arc<Monitor>, body: &Value) -> Result<Value, Failure> {
        let settings = self.settings()?.clone();
        let user = monitor.credentials().user.clone();
        let mut latest = self.latest.lock();
        expect_idle(latest.as_deref())?;
        let mut offers = self.offers.lock();
        let is_named = offers.get(&user).is_some_and(|offer| body["plan"] == offer.id);
        let offer = is_named.then(|| offers.remove(&user)).flatten();
        let offer = offer.filter(|offer| offer.made.elapsed() < PLAN_LIFETIME);
        let offer =
            offer.ok_or_else(|| Code::Conflict.because("The plan has expired. Make a new one."))?;
        let run = Arc::new(Run {
            user,
            title: offer.plan.title.clone(),
            started: crate::now_ms(),
            is_stop_wanted: AtomicBool::new(false),
            report: Mutex::default(),
        });
        let (monitor, running) = (Arc::clone(monitor), Arc::clone(&run));
        std::thread::Builder::new().name("action".to_owned()).spawn(move || {
            let outcome = carry_out(&monitor, &settings, &offer, &running);
            running.report.lock().outcome = Some(outcome);
        })?;
        Ok(latest.insert(run).json())
    }

    fn own_run(&self, monitor: &Monitor) -> Option<Arc<Run>> {
        self.latest.lock().clone().filter(|run| run.user == monitor.credentials().user)
    }

    pub(crate) fn progress(&self, monitor: &Monitor) -> Value {
        self.own_run(monitor).map_or(Value::Null, |run| run.json())
    }

    pub(crate) fn stop(&self, monitor: &Monitor) -> Result<Value, Failure> {
        let run = self.own_run(monitor);
        let run = run.ok_or_else(|| Code::Missing.because("No action of this user runs."))?;
        run.is_stop_wanted.store(true, Relaxed);
        Ok(run.json())
    }
}

fn expect_idle(latest: Option<&Run>) -> Result<(), Failure> {
    match latest.is_some_and(|run| run.report.lock().outcome.is_none()) {
        true => Err(Code::Conflict.because("Another action is running.")),
        false => Ok(()),
    }
}

fn carry_out(
    monitor: &Monitor,
    settings: &ActionSettings,
    offer: &Offer,
    run: &Run,
) -> Result<(), Failure> {
    let plan::Planner { seen, entry, .. } = plan::Planner::new(monitor, settings)?;
    if layout_of(&seen) != offer.layout {
        return Err(
            Code::Conflict.because("The cluster has changed since the plan. Make a new one.")
        );
    }
    let connector = monitor.gateway().connector(monitor.credentials());
    let cx = &Context::new(connector, &offer.plan.options, run);
    match &offer.plan.work {
        _ if offer.plan.steps.is_empty() => Ok(()),
        Work::Failover(replica) => failover::run(monitor, replica, run),
        Work::Change(change) => {
            let plan = ops::plan::Plan::make(cx, change)?;
            plan.summary().warnings.into_iter().for_each(|risk| run.report(Event::Risk(risk)));
            Ok(plan.apply(cx)?.expect_no_losses()?)
        }
        Work::AddReplica(new) => Ok(ops::members::add(cx, &entry, (new.host.clone(), new.port))?),
        Work::Autopilot(request) => request.run(cx, &entry),
        Work::Backup(directory) => {
            let outcome = ops::backup::run(cx, &entry, directory);
            // This removes only the empty directory of a backup that has failed.
            let _ = std::fs::remove_dir(directory);
            Ok(outcome?)
        }
    }
}
