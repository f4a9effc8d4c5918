//! The queue of notification and reconfiguration scripts.
//!
//! A script that exits with 1, or is killed, is run again after a delay that doubles each time.

use crate::context::Context;
use crate::{Effect, JobId, Level};
use tessera_slot::Millis;

/// The most calls in the queue. The oldest that does not run makes room for a new one.
const QUEUE_MAX: usize = 256;
/// The most scripts that run at once.
const RUNNING_MAX: usize = 16;
/// The most runs of one call.
const RUNS_MAX: u32 = 10;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum JobState {
    Scheduled(Millis),
    Running { since: Millis, pid: u32, is_killed: bool },
}

#[derive(Debug)]
pub(crate) struct Job {
    id: JobId,
    pub(crate) words: Vec<String>,
    pub(crate) runs: u32,
    pub(crate) state: JobState,
}

impl Job {
    fn is_running(&self) -> bool {
        matches!(self.state, JobState::Running { .. })
    }
}

#[derive(Debug, Default)]
pub(crate) struct Scripts {
    pub(crate) jobs: Vec<Job>,
}

impl Scripts {
    pub(crate) fn running(&self) -> usize {
        self.jobs.iter().filter(|job| job.is_running()).count()
    }
}

/// Queues a call, unless the script's path is empty.
pub(crate) fn schedule(cx: &mut Context, path: &str, args: Vec<String>) {
    if path.is_empty() {
        return;
    }
    let (id, words) = (JobId(cx.serial()), [vec![path.to_owned()], args].concat());
    let jobs = &mut cx.scripts.jobs;
    jobs.push(Job { id, words, runs: 0, state: JobState::Scheduled(cx.now) });
    if jobs.len() > QUEUE_MAX
        && let Some(oldest) = jobs.iter().position(|job| !job.is_running())
    {
        jobs.remove(oldest);
    }
}

/// Starts the calls that are due, and kills those that have run for too long.
pub(crate) fn run(cx: &mut Context) {
    let (now, mut running, mut late) = (cx.now, cx.scripts.running(), Vec::new());
    for job in &mut cx.scripts.jobs {
        match &mut job.state {
            JobState::Scheduled(at) if *at <= now && running < RUNNING_MAX => {
                job.state = JobState::Running { since: now, pid: 0, is_killed: false };
                (job.runs, running) = (job.runs + 1, running + 1);
                cx.effects.push(Effect::RunScript(job.id, job.words.clone()));
            }
            JobState::Running { since, pid, is_killed: is_killed @ false }
                if now.since(*since) > cx.periods.script_max_runtime =>
            {
                *is_killed = true;
                cx.effects.push(Effect::KillScript(job.id));
                late.push(format!("{} {pid}", job.words[0]));
            }
            _ => {}
        }
    }
    late.into_iter().for_each(|text| cx.announce(Level::Warning, "-script-timeout", text));
}

pub(crate) fn started(cx: &mut Context, id: JobId, process: u32) {
    let job = cx.scripts.jobs.iter_mut().find(|job| job.id == id);
    if let Some(Job { state: JobState::Running { pid, .. }, .. }) = job {
        *pid = process;
        cx.announce(Level::Debug, "+script-child", process.to_string());
    }
}

pub(crate) fn ended(cx: &mut Context, id: JobId, code: i32, signal: i32) {
    let Some(at) = cx.scripts.jobs.iter().position(|job| job.id == id) else { return };
    let JobState::Running { pid, .. } = cx.scripts.jobs[at].state else { return };
    cx.announce(Level::Debug, "-script-child", format!("{pid} {code} {signal}"));
    let job = &mut cx.scripts.jobs[at];
    if (signal != 0 || code == 1) && job.runs < RUNS_MAX {
        let delay = cx.periods.script_retry_delay.saturating_mul(1 << (job.runs - 1));
        job.state = JobState::Scheduled(cx.now.plus(delay));
        return;
    }
    let job = cx.scripts.jobs.remove(at);
    if signal != 0 || code != 0 {
        cx.announce(Level::Warning, "-script-error", format!("{} {signal} {code}", job.words[0]));
    }
}
