//! A dashboard's process, and a client that behaves as its page does.

use std::io::{BufRead as _, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::common::{TESSERA, TEST_TIMEOUT, eventually};

/// A `tessera dashboard` that is killed when the test ends.
pub(crate) struct Dashboard(Child);

impl Dashboard {
    /// Starts it for the node on this port.
    #[track_caller]
    pub(crate) fn start(node: u16, more: &[&str]) -> (Dashboard, Browser) {
        let mut command = Command::new(TESSERA);
        command.args(["dashboard", &format!("127.0.0.1:{node}"), "--listen", "0"]).args(more);
        let mut dashboard = Dashboard(command.stdout(Stdio::piped()).spawn().expect("it starts"));
        let (mut line, output) = (String::new(), dashboard.0.stdout.take().expect("a pipe"));
        BufReader::new(output).read_line(&mut line).expect("readable");
        (dashboard, Browser::at(&line))
    }

    /// Whether it has a child process.
    pub(super) fn has_child(&self) -> bool {
        let parent = format!("PPid:\t{}\n", self.0.id());
        let processes = std::fs::read_dir("/proc").expect("Linux").flatten();
        let mut states = processes.flat_map(|it| std::fs::read_to_string(it.path().join("status")));
        states.any(|status| status.contains(&parent))
    }

    /// Sends SIGTERM, and waits for the end.
    pub(super) fn terminate(&mut self) -> std::process::ExitStatus {
        kill_process(Pid::from_child(&self.0), Signal::TERM).expect("it runs");
        self.0.wait().expect("it ends")
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(super) head: String,
    pub(crate) body: Value,
}

impl Response {
    /// Sends a request, whose head lacks its last lines, and reads the reply.
    pub(super) fn to(mut socket: impl Read + Write, head: &str, body: &str) -> Response {
        let length = body.len();
        let request = format!("{head}Connection: close\r\nContent-Length: {length}\r\n\r\n{body}");
        socket.write_all(request.as_bytes()).expect("writable");
        let mut reply = String::new();
        // A reset may follow the reply to a request that was not read to its end.
        let _ = socket.read_to_string(&mut reply);
        let (head, body) = reply.split_once("\r\n\r\n").expect("a whole reply");
        let body = serde_json::from_str(body).unwrap_or_default();
        Response { status: head[9..12].parse().expect("a status"), head: head.to_owned(), body }
    }
}

#[derive(Clone)]
pub(crate) struct Browser {
    pub(super) port: u16,
    cookie: String,
}

impl Browser {
    /// For the dashboard whose address this output names.
    #[track_caller]
    pub(crate) fn at(output: &str) -> Browser {
        let url = output.split_once("Dashboard: ").and_then(|(_, url)| url.split('/').nth(2));
        let port = url.and_then(|url| url.strip_prefix("127.0.0.1:")?.parse().ok());
        Browser { port: port.unwrap_or_else(|| panic!("{output}")), cookie: String::new() }
    }

    pub(super) fn connect(&self) -> TcpStream {
        let socket = TcpStream::connect(("127.0.0.1", self.port)).expect("it listens");
        socket.set_read_timeout(Some(TEST_TIMEOUT)).expect("it is open");
        socket
    }

    fn send(&self, method: &str, route: &str, body: &str) -> Response {
        let Browser { port, cookie } = self;
        let head = format!(
            "{method} /api/{route} HTTP/1.1\r\nHost: localhost:{port}\r\nCookie: {cookie}\r\n\
             Origin: http://localhost:{port}\r\nContent-Type: application/json\r\n"
        );
        Response::to(self.connect(), &head, body)
    }

    pub(crate) fn try_get(&self, route: &str) -> Response {
        self.send("GET", route, "")
    }

    pub(crate) fn post(&self, route: &str, body: &Value) -> Response {
        self.send("POST", route, &body.to_string())
    }

    /// The body of a reply without gaps. A busy machine may cause some, so it asks again.
    #[track_caller]
    pub(crate) fn get(&self, route: &str) -> Value {
        self.await_reply(route, |body| body["gaps"].as_array().is_none_or(Vec::is_empty))
    }

    #[track_caller]
    pub(crate) fn await_reply(&self, route: &str, is_good: impl Fn(&Value) -> bool) -> Value {
        eventually(route, || match self.try_get(route) {
            Response { status: 200, body, .. } if is_good(&body) => Ok(body),
            other => Err(other.body.to_string()),
        })
    }

    #[track_caller]
    pub(crate) fn await_health(&self, state: &str) -> Value {
        self.await_reply("overview", |overview| overview["health"]["state"] == state)
    }

    pub(crate) fn log_in(&mut self, user: &str, password: &str) -> Response {
        let response = self.post("login", &json!({ "user": user, "password": password }));
        let cookie = response.head.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        self.cookie = cookie.and_then(|line| line.split(';').next()).unwrap_or_default().to_owned();
        response
    }

    /// Runs a plan, and gives how it has ended.
    #[track_caller]
    pub(super) fn run(&self, plan: &Value) -> Value {
        let started = self.post("run", &json!({ "plan": plan["id"] }));
        assert_eq!(started.status, 200, "{plan}: {started:?}");
        self.await_reply("run", |run| run["state"] != "running")
    }

    /// Plans an action and runs it. It plans again if the nodes were still hearing of a change.
    #[track_caller]
    pub(crate) fn act(&self, action: &Value) -> Value {
        eventually("the action is done", || {
            let plan = self.post("plan", action);
            let run = if plan.status == 200 { self.run(&plan.body) } else { plan.body.clone() };
            println!("{action}: {run}");
            if run["state"] == "done" { Ok(plan.body) } else { Err(run.to_string()) }
        })
    }
}
