//! `watch`: a live view of a cluster on the whole screen.
//!
//! A thread polls the nodes, so a node that does not reply cannot freeze the screen. Each poll
//! becomes a [`WatchView`], which [`draw`] puts on the screen.

mod draw;

use std::io::{self, IsTerminal as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use rustix::event::{PollFd, PollFlags, Timespec};
use rustix::io::Errno;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use tessera_admin::watch::{Past, Poller, WatchView};
use tessera_client::cluster::{Connector, LinkError};
use tessera_client::{reason, resolve};

use super::Manager;
use crate::console::options::Options;
use crate::console::screen;
use crate::console::session::Failure;

/// The time between two looks.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// How long the screen waits for a key.
const KEY_WITHIN: Duration = Duration::from_millis(100);

/// How many nodes a page has.
const PAGE: usize = 10;

/// How long a node may take to connect, and for each reply.
const TIMEOUT: Duration = Duration::from_secs(1);

type Look = tessera_admin::watch::Look<LinkError>;

/// The nodes, and how to connect to them.
struct Nodes {
    poller: Poller,
    connector: Connector,
}

impl Nodes {
    fn new(seeds: &[SocketAddr], connecting: &Options) -> Result<Nodes, Failure> {
        let mut connecting = connecting.clone();
        (connecting.connect_timeout, connecting.reply_timeout) = (Some(TIMEOUT), Some(TIMEOUT));
        Ok(Nodes { poller: Poller::new(seeds), connector: super::connector(&connecting)? })
    }

    fn look(&mut self) -> Look {
        self.poller.look(&self.connector)
    }
}

/// Shows the cluster that a node belongs to.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let (host, port) = match words {
        [] => (manager.connecting.host.clone(), manager.connecting.port),
        words => super::place(words)?,
    };
    let (host, port) = manager.resolve_proxy((host, port));
    let seeds = resolve(&host, port, manager.connecting.family == Some(6))
        .map_err(|error| Failure::Said(format!("[ERR] {host}: {}", reason(&error))))?;
    let ended = Arc::new(AtomicBool::new(false));
    for signal in [SIGHUP, SIGINT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::clone(&ended))?;
    }
    let watch = if manager.wants_json() { print_until } else { watch_until };
    watch(&seeds, &manager.connecting, &|| ended.load(Ordering::Relaxed))
}

/// Prints a line of JSON for each look, until `ended` says so.
fn print_until(
    seeds: &[SocketAddr],
    connecting: &Options,
    ended: &dyn Fn() -> bool,
) -> Result<(), Failure> {
    let (mut nodes, mut past) = (Nodes::new(seeds, connecting)?, Past::default());
    let mut look = first_look(&mut nodes)?;
    while !ended() {
        screen::print(format!("{}\n", past.take(look).json()));
        thread::sleep(LOOK_EVERY);
        look = nodes.look();
    }
    Ok(())
}

/// Asks the nodes, and fails if none replies.
fn first_look(nodes: &mut Nodes) -> Result<Look, Failure> {
    let first = nodes.look();
    if first.outcomes.iter().all(|outcome| outcome.reply.is_err()) {
        let why = first.outcomes.into_iter().find_map(|outcome| outcome.reply.err());
        let why = why.map(|failure| failure.to_string());
        return Err(Failure::Said(why.unwrap_or_else(|| "[ERR] No node is known".to_owned())));
    }
    Ok(first)
}

/// Shows a cluster until a key ends it, or `ended` says so. `seeds`: some of its nodes;
/// `connecting`: user, password and TLS for all of them.
///
/// # Errors
/// If there is no terminal, or no node replies at the start.
pub(crate) fn watch_until(
    seeds: &[SocketAddr],
    connecting: &Options,
    ended: &dyn Fn() -> bool,
) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() || !std::io::stdout().is_terminal() {
        let why = "[ERR] This needs a terminal. `tessera cluster status` shows the same once.";
        return Err(Failure::Said(why.to_owned()));
    }
    let mut nodes = Nodes::new(seeds, connecting)?;
    let mut first = first_look(&mut nodes)?;
    nodes.poller.use_host_names(&mut first);
    let (give, looks) = mpsc::channel();
    // It ends with the next look after nobody takes them any more.
    thread::spawn(move || {
        loop {
            let mut look = nodes.look();
            nodes.poller.use_host_names(&mut look);
            if give.send(look).is_err() {
                return;
            }
            thread::sleep(LOOK_EVERY);
        }
    });
    let mut terminal = ratatui::try_init().inspect_err(|_| ratatui::restore())?;
    let shown = show(&mut terminal, first, &looks, ended);
    ratatui::try_restore()?;
    shown
}

/// Draws and takes keys.
fn show(
    terminal: &mut DefaultTerminal,
    first: Look,
    looks: &Receiver<Look>,
    ended: &dyn Fn() -> bool,
) -> Result<(), Failure> {
    let mut past = Past::default();
    let mut view: WatchView = past.take(first);
    let mut top = 0;
    while !ended() {
        for look in looks.try_iter() {
            view = past.take(look);
        }
        let mut hidden = 0;
        terminal.draw(|frame| hidden = draw::draw(frame, &view, top))?;
        top = top.min(hidden);
        let mut timeout = KEY_WITHIN;
        while input(timeout)? {
            timeout = Duration::ZERO;
            while event::poll(Duration::ZERO)? {
                match event::read()? {
                    Event::Key(key) if key.kind != KeyEventKind::Release => {
                        match scroll(key, top) {
                            Some(to) => top = to,
                            None => return Ok(()),
                        }
                    }
                    _ => {}
                }
            }
        }
    }
    Ok(())
}

/// Whether something comes from the terminal in this time. crossterm reads for ever from one that
/// is gone, so that is an error here.
fn input(timeout: Duration) -> io::Result<bool> {
    let stdin = io::stdin();
    let mut polled = [PollFd::new(&stdin, PollFlags::IN)];
    let timeout = Timespec::try_from(timeout).ok();
    match rustix::event::poll(&mut polled, timeout.as_ref()) {
        Ok(_) | Err(Errno::INTR) => {}
        Err(error) => return Err(error.into()),
    }
    match polled[0].revents() {
        found if found.intersects(PollFlags::HUP | PollFlags::ERR) => {
            Err(io::Error::new(io::ErrorKind::BrokenPipe, "the terminal is gone"))
        }
        found => Ok(found.contains(PollFlags::IN)),
    }
}

/// How many nodes are scrolled over after this key; `None`: it ends the view.
fn scroll(key: KeyEvent, top: usize) -> Option<usize> {
    let is_control = key.modifiers.contains(KeyModifiers::CONTROL);
    Some(match key.code {
        KeyCode::Char('q') | KeyCode::Esc => return None,
        KeyCode::Char('c') if is_control => return None,
        KeyCode::Up => top.saturating_sub(1),
        KeyCode::Down => top + 1,
        KeyCode::PageUp => top.saturating_sub(PAGE),
        KeyCode::PageDown => top + PAGE,
        KeyCode::Home => 0,
        KeyCode::End => usize::MAX,
        _ => top,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_scroll_or_end_it() {
        let press = |code, modifiers, top| scroll(KeyEvent::new(code, modifiers), top);
        let plain = KeyModifiers::NONE;
        for (code, expected) in [
            (KeyCode::Up, Some(4)),
            (KeyCode::Down, Some(6)),
            (KeyCode::PageUp, Some(0)),
            (KeyCode::PageDown, Some(15)),
            (KeyCode::Char('c'), Some(5)),
            (KeyCode::Char('q'), None),
            (KeyCode::Esc, None),
        ] {
            assert_eq!(press(code, plain, 5), expected, "{code:?}");
        }
        assert_eq!(press(KeyCode::Char('c'), KeyModifiers::CONTROL, 5), None);
    }
}
