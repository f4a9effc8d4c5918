//! The client at a terminal: `script` has one for it, and the test types.
//!
//! The output, as a terminal of 24 lines shows it, is compared with the screens in `screens/`.
//! `RENEW_SCREENS=1 cargo test --workspace --test console terminal` writes them again; look at the
//! difference then.

use std::io::{Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::common::{eventually, installed, own_client};
use tessera_testkit::{Server, start};

const LINES: u16 = 24;
const COLUMNS: u16 = 80;

/// How long nothing changes before a screen is taken for finished when it is written again.
const QUIET: Duration = Duration::from_millis(1500);

/// A terminal with a program in it.
pub(crate) struct Terminal {
    child: Child,
    keys: ChildStdin,
    shown: Arc<Mutex<vt100::Parser>>,
    /// The port of the server, which differs from run to run.
    port: String,
}

impl Terminal {
    fn start(script: &Path, server: &Server, home: &Path) -> Terminal {
        let client = own_client("redis-cli");
        let line = format!("{} -p {}", client.display(), server.port);
        let mut terminal = Terminal::run(script, &line, home, (LINES, COLUMNS));
        terminal.port = server.port.to_string();
        terminal
    }

    /// Starts a program with its arguments in a terminal of so many lines and columns.
    pub(crate) fn run(
        script: &Path,
        program: &str,
        home: &Path,
        (lines, columns): (u16, u16),
    ) -> Terminal {
        // A shell that waits for the program would end by Ctrl-C.
        let line = format!("stty rows {lines} cols {columns}; exec {program}");
        let mut command = Command::new(script);
        command.args(["-qefc", &line, "/dev/null"]).env("HOME", home).env("TERM", "xterm");
        command.env_remove("REDISCLI_HISTFILE").stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("it can be started");
        let keys = child.stdin.take().expect("it is piped");
        let mut output = child.stdout.take().expect("it is piped");
        let [lines, columns] = [lines, columns].map(|it| it.try_into().expect("it is not 0"));
        let shown = Arc::new(Mutex::new(vt100::Parser::new(lines, columns, 0)));
        let all = Arc::clone(&shown);
        std::thread::spawn(move || {
            let mut piece = [0; 4096];
            while let Ok(count @ 1..) = output.read(&mut piece) {
                all.lock().expect("no panic").process(&piece[..count]);
            }
        });
        Terminal { child, keys, shown, port: "PORT".to_owned() }
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.keys.write_all(keys.as_bytes()).expect("it reads");
        self.keys.flush().expect("it reads");
    }

    /// The lines of the screen, without their colors. Each ends with a space.
    pub(crate) fn lines(&self) -> Vec<String> {
        let shown = self.shown.lock().expect("no panic");
        let (_, columns) = shown.screen().size();
        shown.screen().rows(0, columns.get()).map(|line| line + " ").collect()
    }

    /// Whether the terminal is as programs find it: its first screen, with a cursor.
    pub(crate) fn is_restored(&self) -> bool {
        let shown = self.shown.lock().expect("no panic");
        !shown.screen().alternate_screen() && !shown.screen().hide_cursor()
    }

    /// Waits for the program's end.
    #[track_caller]
    pub(crate) fn await_end(&mut self) -> ExitStatus {
        eventually("it ends", || {
            self.child.try_wait().expect("our child").ok_or_else(|| "it runs".to_owned())
        })
    }

    /// The screen as text: `<red>` and the like stand where the style changes, and `|` is the
    /// cursor. What differs from run to run is replaced.
    fn screen(&self) -> String {
        let shown = self.shown.lock().expect("no panic");
        let screen = shown.screen();
        let mut text = String::new();
        for row in 0..LINES {
            let (mut line, mut style) = (String::new(), String::new());
            for column in 0..COLUMNS {
                let Some(cell) = screen.cell(row, column) else { continue };
                let own = style_of(cell);
                if own != style {
                    line.push_str(&format!("<{own}>"));
                    style = own;
                }
                if screen.cursor_position() == (row, column) {
                    line.push('|');
                }
                line.push_str(if cell.has_contents() { cell.contents() } else { " " });
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        let text = text.replace(&self.port, "PORT").replace("<>", "</>");
        without_times(text.trim_end()) + "\n"
    }

    /// Waits until the screen is the one that is kept under this name.
    #[track_caller]
    fn expect(&self, name: &str) {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/console/screens");
        let path: PathBuf = path.join(format!("{name}.txt"));
        if std::env::var_os("RENEW_SCREENS").is_some() {
            let mut last = (self.screen(), Instant::now());
            eventually("nothing changes any more", || {
                let screen = self.screen();
                if screen != last.0 {
                    last = (screen, Instant::now());
                }
                if last.1.elapsed() > QUIET { Ok(()) } else { Err(last.0.clone()) }
            });
            std::fs::write(&path, last.0).expect("writable");
            return;
        }
        let kept = std::fs::read_to_string(&path).expect("it is kept");
        eventually(&format!("the screen {name}:\n{kept}"), || {
            let screen = self.screen();
            if screen == kept { Ok(()) } else { Err(format!("\n{screen}")) }
        });
    }
}

/// The color and the weight of a cell; empty: as usual.
fn style_of(cell: &vt100::Cell) -> String {
    let colour = match cell.fgcolor() {
        vt100::Color::Default => String::new(),
        vt100::Color::Idx(1) => "red".to_owned(),
        vt100::Color::Idx(3) => "yellow".to_owned(),
        vt100::Color::Idx(8) => "grey".to_owned(),
        other => format!("{other:?}"),
    };
    match (cell.bold(), colour.as_str()) {
        (true, "") => "bold".to_owned(),
        (true, colour) => format!("bold {colour}"),
        (false, _) => colour,
    }
}

/// Replaces how long something took: `(1.23s)` and `(waiting for 2 s`.
fn without_times(text: &str) -> String {
    let line = |line: &str| {
        let is_time = |text: &str| {
            let number = text.strip_prefix('(').and_then(|text| text.strip_suffix("s)"));
            number.is_some_and(|number| number.parse::<f64>().is_ok())
        };
        match line.split_once("(waiting for ") {
            _ if is_time(line) => "(TIME)".to_owned(),
            Some((before, after)) => {
                let after = after.trim_start_matches(|c: char| c.is_ascii_digit());
                format!("{before}(waiting for TIME{after}")
            }
            None => line.to_owned(),
        }
    };
    text.lines().map(line).collect::<Vec<_>>().join("\n")
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // It has ended already if all went well.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn lines_are_edited_with_help() {
    let script = installed("script");
    let (temp, server) = start(&[]);
    let mut terminal = Terminal::start(&script, &server, temp.path());
    terminal.expect("prompt");
    terminal.press("set counter ");
    terminal.expect("hint");
    terminal.press("1\rincrb\t");
    terminal.expect("completion");
    terminal.press("counter 2\rget\r");
    terminal.expect("error");
    // Reverse search.
    terminal.press("\x12cou");
    terminal.expect("search");
    terminal.press("\r");
    terminal.expect("found");
    // Lines that are pasted wait for Enter.
    terminal.press("\x1b[200~set first 1\nset second \"two\nlines\"\nmget first second\x1b[201~");
    terminal.expect("paste");
    terminal.press("\r");
    terminal.expect("pasted");
    terminal.press("clear\rhelp set\r");
    terminal.expect("help");
}

#[test]
fn a_session_outlives_what_ctrl_c_ends() {
    let script = installed("script");
    let (temp, server) = start(&[]);
    let mut terminal = Terminal::start(&script, &server, temp.path());
    terminal.expect("prompt");
    terminal.press("select 2\rblpop nothing 0\r");
    terminal.expect("waiting");
    terminal.press("\x03");
    terminal.expect("interrupted");
    terminal.press("set here yes\r");
    terminal.expect("after");
    assert_eq!(server.say("INFO keyspace").text().matches("db2:keys=1").count(), 1);

    // Messages come while nobody types; a key brings the prompt back.
    terminal.press("clear\rsubscribe news\r");
    terminal.expect("subscribed");
    assert_eq!(server.say("PUBLISH news today").integer(), 1);
    terminal.expect("message");
    terminal.press("unsubscribe news\r");
    terminal.expect("unsubscribed");

    // The server restarts: the next command connects again.
    server.say("CLIENT KILL TYPE normal SKIPME yes");
    eventually("the connection has ended", || {
        let info = server.say("INFO clients").text();
        if info.contains("connected_clients:1\r") { Ok(()) } else { Err(info) }
    });
    terminal.press("clear\rget here\rauth a secret\r");
    terminal.expect("reconnected");
    terminal.press("quit\r");
    let status = terminal.await_end();
    assert!(status.success(), "{status}");
    // Passwords are not remembered.
    let history = std::fs::read_to_string(temp.path().join(".rediscli_history")).expect("there");
    assert!(history.starts_with("select 2\n") && !history.contains("secret"), "{history}");
}
