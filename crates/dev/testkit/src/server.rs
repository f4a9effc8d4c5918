//! One server process, ours or another's.

use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::programs::tessera;
use crate::{Reply, Wire, eventually, free_ports, patiently};

/// Starts Tessera with more directives, in a directory of its own that goes with the first of both.
#[track_caller]
pub fn start(more: &[&str]) -> (TempDir, Server) {
    let temp = tempfile::tempdir().expect("a directory");
    let server = Server::tessera(temp.path(), more);
    (temp, server)
}

/// A server that is killed when the test ends, however it ends.
pub struct Server {
    /// Its port on 127.0.0.1.
    pub port: u16,
    /// The directory in which it runs and keeps its files.
    pub dir: PathBuf,
    program: PathBuf,
    args: Vec<String>,
    child: Child,
}

impl Server {
    /// Starts Tessera on a free port with more directives, each `--name value` in two elements.
    #[track_caller]
    pub fn tessera(root: &Path, more: &[&str]) -> Server {
        Server::start(&tessera(), &["server"], root, more)
    }

    /// Starts Tessera with more variables in its environment.
    #[track_caller]
    pub fn tessera_with(root: &Path, variables: &[(&str, &OsStr)], more: &[&str]) -> Server {
        let mut words = vec!["env".to_owned()];
        words.extend(variables.iter().map(|(name, value)| format!("{name}={}", value.display())));
        words.extend([tessera().display().to_string(), "server".to_owned()]);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        // `env` becomes the program, so that this is its process.
        Server::start(Path::new("env"), &words[1..], root, more)
    }

    /// Starts Tessera with a configuration file, which goes before the directives.
    #[track_caller]
    pub fn tessera_with_file(root: &Path, file: &str, more: &[&str]) -> Server {
        Server::start(&tessera(), &["server", file], root, more)
    }

    /// Starts a redis-server, valkey-server or the like.
    #[track_caller]
    pub fn peer(program: &Path, root: &Path, more: &[&str]) -> Server {
        Server::start(program, &[], root, more)
    }

    /// Starts a Sentinel of redis-server with these lines of configuration.
    #[track_caller]
    pub fn sentinel(redis: &Path, root: &Path, lines: &str) -> Server {
        let (port, dir) = free_place(root);
        let file = dir.join("sentinel.conf");
        let text = format!("port {port}\nbind 127.0.0.1\n{lines}");
        std::fs::write(&file, text).expect("the test's directory is writable");
        let file = file.to_str().expect("it is UTF-8").to_owned();
        Server::run(redis, vec![file, "--sentinel".to_owned()], port, dir)
    }

    #[track_caller]
    fn start(program: &Path, first: &[&str], root: &Path, more: &[&str]) -> Server {
        let (port, dir) = free_place(root);
        let port_text = port.to_string();
        let own = ["--port", &port_text, "--bind", "127.0.0.1", "--save", ""];
        // Most tests of clusters are about asynchronous shards. The others name their mode.
        let is_node = first.last() == Some(&"server") && more.contains(&"--cluster-enabled");
        let has_mode = more.contains(&"--target-sync-replicas");
        let mode = ["--target-sync-replicas", "0"].iter().filter(|_| is_node && !has_mode);
        let args: Vec<String> =
            first.iter().chain(&own).chain(mode).chain(more).map(|arg| (*arg).to_owned()).collect();
        Server::run(program, args, port, dir)
    }

    /// Starts a program with exactly these arguments, which must make it listen on `port`.
    #[track_caller]
    pub fn run(program: &Path, args: Vec<String>, port: u16, dir: PathBuf) -> Server {
        let child = spawn(program, &args, &dir);
        let mut server = Server { port, dir, program: program.to_owned(), args, child };
        server.await_reply();
        server
    }

    /// Starts it again, with the files that it left.
    #[track_caller]
    pub fn restart(&mut self) {
        self.child = spawn(&self.program, &self.args, &self.dir);
        self.await_reply();
    }

    /// Starts it again with these directives beside the old ones, of which they replace some.
    #[track_caller]
    pub fn restart_with(&mut self, more: &[&str]) {
        self.args.extend(more.iter().map(|arg| (*arg).to_owned()));
        self.restart();
    }

    /// As [`Server::restart_with`], without waiting until it has loaded its files.
    pub fn respawn_with(&mut self, more: &[&str]) {
        self.args.extend(more.iter().map(|arg| (*arg).to_owned()));
        self.child = spawn(&self.program, &self.args, &self.dir);
    }

    #[track_caller]
    fn await_reply(&mut self) {
        let port = self.port;
        eventually("the server answers", || {
            if let Ok(Some(status)) = self.child.try_wait() {
                panic!("the server on {port} ended at once: {status}");
            }
            let reply = Wire::connect(port).and_then(|mut wire| wire.try_ask(&["PING"]));
            match reply {
                Ok(Reply::Error(text)) if text.starts_with("LOADING") => Err(text),
                Ok(_) => Ok(()),
                Err(error) => Err(error.to_string()),
            }
        });
    }

    /// A new connection to it.
    #[track_caller]
    pub fn wire(&self) -> Wire {
        match Wire::connect(self.port) {
            Ok(wire) => wire,
            Err(error) => panic!("no connection to {}: {error}", self.port),
        }
    }

    /// Asks on a connection of its own; the words of one line.
    #[track_caller]
    pub fn say(&self, line: &str) -> Reply {
        assert!(!line.starts_with("WAIT "), "WAIT covers only the writes of its own connection");
        self.wire().say(line)
    }

    /// Waits until a field of its INFO has this value.
    #[track_caller]
    pub fn await_info(&self, field: &str, wanted: &str) {
        patiently(field, || {
            let mut wire = Wire::connect(self.port).map_err(|error| error.to_string())?;
            let info = wire.try_ask(&["INFO"]).map_err(|error| error.to_string())?.text();
            if info.contains(&format!("\n{field}:{wanted}\r")) { Ok(()) } else { Err(info) }
        });
    }

    /// Waits until its log has this text.
    #[track_caller]
    pub fn await_log(&self, text: &str) {
        patiently(text, || {
            Some(self.log_text()).filter(|log| !log.contains(text)).map_or(Ok(()), Err)
        });
    }

    /// Runs commands that must not fail, on one connection.
    #[track_caller]
    pub fn run_all(&self, lines: &[&str]) {
        let mut wire = self.wire();
        for line in lines {
            let reply = wire.say(line);
            assert!(!reply.is_error(""), "{line}: {reply:?}");
        }
    }

    /// Has it follow a primary outside a cluster, and waits until it has the data.
    #[track_caller]
    pub fn follow(&self, primary: &Server) {
        self.run_all(&[&format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
        self.await_info("master_link_status", "up");
    }

    /// Its node id in a cluster.
    #[track_caller]
    pub fn id(&self) -> String {
        self.say("CLUSTER MYID").text()
    }

    /// Its address, as the tools take it.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Its process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// The file of its log.
    pub fn log(&self) -> PathBuf {
        self.dir.join("log")
    }

    /// The text of its log.
    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(self.log()).unwrap_or_default()).into_owned()
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        kill_process(pid.expect("process ids are positive"), signal).expect("the process is ours");
    }

    /// Kills it as `kill -9` does.
    pub fn kill(&mut self) {
        // Fails only if it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Waits for its end.
    #[track_caller]
    pub fn await_end(&mut self) -> ExitStatus {
        eventually("the server ends", || {
            let ended = self.child.try_wait().map_err(|error| error.to_string())?;
            ended.ok_or_else(|| "it runs".to_owned())
        })
    }
}

/// A free port, and a new directory of that name.
fn free_place(root: &Path) -> (u16, PathBuf) {
    let port = free_ports(1);
    let dir = root.join(port.to_string());
    std::fs::create_dir_all(&dir).expect("the test's directory is writable");
    (port, dir)
}

fn spawn(program: &Path, args: &[String], dir: &Path) -> Child {
    let log = || File::options().create(true).append(true).open(dir.join("log")).expect("writable");
    let mut command = Command::new(program);
    command.args(args).current_dir(dir).stdin(Stdio::null()).stdout(log()).stderr(log());
    match command.spawn() {
        Ok(child) => child,
        Err(error) => panic!("cannot start {}: {error}", program.display()),
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            print_tail(&self.log());
        }
    }
}

/// The output of a server that does not start, and its exit status.
pub fn run_to_end(args: &[&str], dir: &Path) -> (ExitStatus, String) {
    let mut command = Command::new(tessera());
    command.arg("server").args(args).current_dir(dir).stdin(Stdio::null());
    let mut child =
        command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it can be started");
    let deadline = std::time::Instant::now() + Duration::from_secs(20);
    while child.try_wait().expect("it is our child").is_none() {
        if std::time::Instant::now() > deadline {
            let _ = child.kill();
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    let output = child.wait_with_output().expect("it has ended");
    let text = [output.stdout, output.stderr].concat();
    (output.status, String::from_utf8_lossy(&text).into_owned())
}

/// Prints the end of a log, for the reader of a failed test.
pub fn print_tail(log: &Path) {
    const LINES: usize = 40;
    let text = std::fs::read(log).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<&str> = text.lines().collect();
    println!("--- the end of {}", log.display());
    for line in &lines[lines.len().saturating_sub(LINES)..] {
        println!("{line}");
    }
}
