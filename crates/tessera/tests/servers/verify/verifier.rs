//! A run of `tessera cluster verify` beside a test.

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;
use serde_json::Value;

use crate::common::eventually;
use crate::network::{signal, tessera};

/// The process, which ends when this is dropped.
pub(crate) struct Verifier {
    child: Child,
    json: PathBuf,
    text: PathBuf,
}

/// The exit code and the output of a run.
pub(crate) struct Verdict {
    pub(super) code: Option<i32>,
    pub(super) json: Value,
    pub(super) text: String,
}

impl Verifier {
    /// Starts it with more options. Its output goes to files in `dir`.
    pub(super) fn spawn(dir: &Path, address: SocketAddr, more: &[&str]) -> Verifier {
        let [json, text] = ["verify.json", "verify.txt"].map(|name| dir.join(name));
        let words = tessera("cluster");
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).args(["verify", &address.to_string(), "--json"]).args(more);
        let [out, err] = [&json, &text].map(|path| File::create(path).expect("writable"));
        let child = command.stdin(Stdio::null()).stdout(out).stderr(err).spawn().expect("it runs");
        Verifier { child, json, text }
    }

    /// Starts it for as long as the test needs, and waits until its clients run. Their pauses leave
    /// the processors to the nodes.
    pub(super) fn start(dir: &Path, address: SocketAddr) -> Verifier {
        Verifier::start_with(dir, address, &[])
    }

    /// The same with more options.
    pub(crate) fn start_with(dir: &Path, address: SocketAddr, more: &[&str]) -> Verifier {
        let pause: &[&str] = if more.contains(&"-i") { &[] } else { &["-i", "0.005"] };
        let more = [&["--duration", "3600"], pause, more].concat();
        let verifier = Verifier::spawn(dir, address, &more);
        eventually("the clients run", || {
            Some(verifier.text()).filter(|text| !text.contains("Running")).map_or(Ok(()), Err)
        });
        verifier
    }

    fn text(&self) -> String {
        std::fs::read_to_string(&self.text).expect("readable")
    }

    /// Ends the clients as Ctrl-C does.
    pub(crate) fn interrupt(self) -> Verdict {
        signal(&self.child, Signal::INT);
        self.wait()
    }

    pub(super) fn wait(mut self) -> Verdict {
        let ended = eventually("verify ends", || {
            self.child.try_wait().expect("it is our child").ok_or_else(|| self.text())
        });
        let (json, text) = (std::fs::read(&self.json).expect("readable"), self.text());
        print!("{text}");
        Verdict {
            code: ended.code(),
            json: serde_json::from_slice(&json).unwrap_or_default(),
            text,
        }
    }
}

impl Drop for Verifier {
    fn drop(&mut self) {
        // Fails only if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Verdict {
    /// The number of anomalies of a kind.
    pub(super) fn count(&self, kind: &str) -> u64 {
        self.json["anomalies"][kind].as_u64().unwrap_or(0)
    }

    #[track_caller]
    pub(crate) fn assert_clean(&self) {
        assert!(self.code == Some(0) && self.json["ok"] == true, "{}", self.text);
    }
}
