//! Runs `tessera cluster` as a child process: without a shell, and with the password only in its
//! environment.

use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::Run;
use crate::ActionSettings;
use crate::failure::{Code, Failure};
use crate::link::Credentials;

/// How long making a plan may take.
const PLAN_TIMEOUT: Duration = Duration::from_secs(60);

/// How long a child may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

const LOOK_EVERY: Duration = Duration::from_millis(20);

/// The most bytes that are kept of the JSON, and of one line of the report.
const OUTPUT_MAX: u64 = 16 << 20;
const LINE_MAX: u64 = 2000;

/// Gives the JSON of a command that changes nothing.
pub(super) fn ask(
    settings: &ActionSettings,
    credentials: &Credentials,
    words: &[OsString],
) -> Result<Value, Failure> {
    let begun = Instant::now();
    execute(settings, credentials, words, &|_| {}, &|| begun.elapsed() > PLAN_TIMEOUT)
}

/// Runs a command, with its lines in the run's report.
pub(super) fn run(
    settings: &ActionSettings,
    credentials: &Credentials,
    words: &[OsString],
    run: &Run,
) -> Result<(), Failure> {
    let is_stop_wanted = || run.is_stop_wanted.load(Relaxed);
    execute(settings, credentials, words, &|line| run.say(line), &is_stop_wanted).map(drop)
}

fn execute(
    settings: &ActionSettings,
    credentials: &Credentials,
    words: &[OsString],
    say: &(dyn Fn(String) + Sync),
    is_stop_wanted: &dyn Fn() -> bool,
) -> Result<Value, Failure> {
    let mut command = Command::new(&settings.program);
    command.arg("cluster").args(words).args(["--json", "--cluster-yes"]);
    command.args(&settings.tls_arguments).args(["--user", &credentials.user]);
    // This replaces a password that the dashboard itself was started with.
    command.env("REDISCLI_AUTH", OsStr::from_bytes(&credentials.password));
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let (output, report) = child.stdout.take().zip(child.stderr.take()).expect("both are pipes");
    let (status, json, complaint) = std::thread::scope(|scope| {
        let json = scope.spawn(|| serde_json::from_reader(BufReader::new(output.take(OUTPUT_MAX))));
        let complaint = scope.spawn(|| relay(report, say));
        let status = await_end(&mut child, is_stop_wanted);
        (status, json.join().ok().and_then(Result::ok), complaint.join().unwrap_or_default())
    });
    if status?.success() {
        return Ok(json.unwrap_or_default());
    }
    Err(match complaint {
        _ if is_stop_wanted() => Code::Refused.because("It was stopped before its end."),
        why if why.contains("NOPERM") => Code::Forbidden.because(why),
        why if why.is_empty() => Code::Refused.because("`tessera cluster` has failed."),
        why => Code::Refused.because(why),
    })
}

/// An interrupt lets `apply` end the slots that are moving.
fn await_end(
    child: &mut std::process::Child,
    is_stop_wanted: &dyn Fn() -> bool,
) -> io::Result<std::process::ExitStatus> {
    let mut interrupted: Option<Instant> = None;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        match interrupted {
            None if is_stop_wanted() => {
                kill_process(Pid::from_child(child), Signal::INT)?;
                interrupted = Some(Instant::now());
            }
            Some(since) if since.elapsed() > STOP_TIMEOUT => child.kill()?,
            _ => {}
        }
        std::thread::sleep(LOOK_EVERY);
    }
}

/// Passes the lines on. Gives the last error among them, or else the last line.
fn relay(report: impl Read, say: &dyn Fn(String)) -> String {
    let (mut report, mut bytes) = (BufReader::new(report), Vec::new());
    let (mut error, mut last) = (None, String::new());
    while report.by_ref().take(LINE_MAX).read_until(b'\n', &mut bytes).is_ok_and(|read| read > 0) {
        let line = String::from_utf8_lossy(&std::mem::take(&mut bytes)).trim_end().to_owned();
        if line.is_empty() {
            continue;
        }
        // A node's own words follow the line that names it.
        last = if last.ends_with(':') { format!("{last} {line}") } else { line.clone() };
        error = last.strip_prefix("[ERR] ").map(str::to_owned).or(error);
        say(line);
    }
    error.unwrap_or(last)
}

/// The part that is done, in a line with a bar such as `[###-------]`.
pub(super) fn progress_in(line: &str) -> Option<f64> {
    let (bar, _) = line.split_once('[')?.1.split_once(']')?;
    let is_bar = !bar.is_empty() && bar.bytes().all(|byte| matches!(byte, b'#' | b'-'));
    is_bar.then(|| bar.matches('#').count() as f64 / bar.len() as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_gives_progress_and_the_reason_of_a_failure() {
        assert_eq!(progress_in("[#---] 5 of 20 slots"), Some(0.25));
        assert_eq!(progress_in("Fetching [##--] 1 MiB of 2 MiB"), Some(0.5));
        assert_eq!(progress_in("[OK] Done."), None);
        let reason = |report: &str| relay(report.as_bytes(), &|_| {});
        assert_eq!(reason(">>> Step\n[ERR] It is full.\nBye\n"), "It is full.");
        assert_eq!(
            reason("Node a replied with error:\nNOPERM no\n\n"),
            "Node a replied with error: NOPERM no"
        );
    }
}
