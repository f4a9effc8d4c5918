//! A running `tessera up`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::{TESSERA, eventually, print_tail};
use tessera_testkit::Wire;

/// Shuts down cleanly when it is dropped.
pub(crate) struct Up {
    child: Child,
    output: PathBuf,
}

impl Up {
    /// Starts it in a directory, and waits until its nodes serve clients.
    #[track_caller]
    pub(crate) fn start(dir: &Path, port: u16, options: &[&str]) -> Up {
        let output = dir.join("up.log");
        let file = File::create(&output).expect("writable");
        let mut command = Command::new(TESSERA);
        command.args(["up", "--port", &port.to_string()]).args(options).current_dir(dir);
        command.stdin(Stdio::null()).stderr(file.try_clone().expect("a descriptor")).stdout(file);
        let up = Up { child: command.spawn().expect("it starts"), output };
        up.await_line("Ctrl-C");
        up
    }

    /// Waits for a line of output that contains a text, and returns it.
    #[track_caller]
    pub(crate) fn await_line(&self, text: &str) -> String {
        eventually(text, || {
            let output = std::fs::read_to_string(&self.output).expect("readable");
            let line = output.lines().find(|line| line.contains(text)).map(str::to_owned);
            line.ok_or(output)
        })
    }

    /// The port of the URL that ends the line with this label.
    #[track_caller]
    pub(crate) fn port_of(&self, label: &str) -> u16 {
        let line = self.await_line(label);
        let (_, port) = line.trim_end_matches('/').rsplit_once(':').expect("a URL");
        port.parse().expect("a port")
    }

    /// A new client of the proxy port.
    #[track_caller]
    pub(crate) fn proxy(&self) -> Wire {
        Wire::connect(self.port_of("Proxy port")).expect("it listens")
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        let _ = self.child.wait();
        if std::thread::panicking() {
            print_tail(&self.output);
        }
    }
}
