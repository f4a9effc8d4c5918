//! The processes of a Sentinel's notification and reconfiguration scripts. No shell is involved.

use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tessera_sentinel::{Event, JobId};

/// The exit code of a script that could not be started. It is not tried again.
const NOT_STARTED: i32 = 2;

pub(super) fn is_executable(path: &str) -> bool {
    Path::new(path).is_file() && rustix::fs::access(path, rustix::fs::Access::EXEC_OK).is_ok()
}

/// The scripts that run. The core limits their number.
#[derive(Default)]
pub(super) struct Scripts {
    running: Vec<(JobId, Child)>,
    /// The events that the core is still to hear.
    news: Vec<Event>,
}

impl Scripts {
    pub(super) fn run(&mut self, job: JobId, words: &[String]) {
        // A bare name is that of a file in `dir`, and is not looked for on the PATH.
        let mut command = Command::new(Path::new(".").join(&words[0]));
        match command.args(&words[1..]).stdin(Stdio::null()).spawn() {
            Ok(child) => {
                self.news.push(Event::ScriptStarted(job, child.id()));
                self.running.push((job, child));
            }
            Err(error) => {
                tracing::warn!("The script {} cannot be started: {error}", words[0]);
                self.news.push(Event::ScriptEnded { job, code: NOT_STARTED, signal: 0 });
            }
        }
    }

    pub(super) fn kill(&mut self, job: JobId) {
        for (_, child) in self.running.iter_mut().filter(|(running, _)| *running == job) {
            // It may have ended just now.
            let _ = child.kill();
        }
    }

    /// The scripts that have started or ended since the last call.
    pub(super) fn news(&mut self) -> Vec<Event> {
        self.running.retain_mut(|(job, child)| {
            let Ok(Some(status)) = child.try_wait() else { return true };
            let (code, signal) = (status.code().unwrap_or(0), status.signal().unwrap_or(0));
            self.news.push(Event::ScriptEnded { job: *job, code, signal });
            false
        });
        std::mem::take(&mut self.news)
    }
}
