//! Runs the backup commands, with no environment but the one that a test gives them.

use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::TESSERA;
use tessera_testkit::{Server, join};

pub(super) const KEY: &str = "dummy-key";
pub(super) const SECRET: &str = "dummy-secret";

/// A cluster of primaries.
pub(super) fn cluster<const N: usize>(root: &Path, more: &str) -> [Server; N] {
    let flags = format!("--cluster-enabled yes --repl-diskless-sync-delay 0 {more}");
    let flags: Vec<&str> = flags.split_whitespace().collect();
    let nodes = [(); N].map(|()| Server::tessera(root, &flags));
    join(&nodes.each_ref());
    nodes
}

pub(super) struct Tool(Command);

impl Tool {
    /// Runs in `root`, with dummy credentials and an endpoint on loopback.
    pub(super) fn new(root: &Path, line: &str) -> Tool {
        let mut command = Command::new(TESSERA);
        command.args(line.split(' ')).current_dir(root).env_clear();
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        Tool(command)
            .with("AWS_ACCESS_KEY_ID", KEY)
            .with("AWS_SECRET_ACCESS_KEY", SECRET)
            .with("AWS_ENDPOINT_URL", &format!("http://{}", super::relay::ADDRESS))
    }

    pub(super) fn with(mut self, variable: &str, value: &str) -> Tool {
        self.0.env(variable, value);
        self
    }

    pub(super) fn start(mut self) -> Running {
        Running(Some(self.0.spawn().unwrap()))
    }

    #[track_caller]
    pub(super) fn says(self, wanted: &str) -> String {
        self.start().ends(0, wanted)
    }

    #[track_caller]
    pub(super) fn fails(self, wanted: &str) -> String {
        self.start().ends(1, wanted)
    }

    /// Returns the name of the folder that a backup has written.
    #[track_caller]
    pub(super) fn creates(self) -> String {
        let text = self.says("Backup created into");
        let line = text.lines().find(|line| line.contains("Backup created into")).unwrap();
        line.rsplit('/').next().unwrap().to_owned()
    }
}

/// Dropping it kills the process.
pub(super) struct Running(Option<Child>);

impl Running {
    pub(super) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(self.0.as_ref().unwrap()), signal).unwrap();
    }

    #[track_caller]
    pub(super) fn ends(mut self, code: i32, wanted: &str) -> String {
        let output = self.0.take().unwrap().wait_with_output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(code), "{text}");
        assert!(text.contains(wanted) && !text.contains(SECRET), "wanted {wanted:?} in {text}");
        text
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(mut child) = self.0.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

pub(super) fn backup(node: &Server, rest: &str) -> String {
    format!("cluster backup 127.0.0.1:{} {rest}", node.port)
}

pub(super) fn restore(node: &Server, rest: &str) -> String {
    format!("cluster restore 127.0.0.1:{} {rest}", node.port)
}
