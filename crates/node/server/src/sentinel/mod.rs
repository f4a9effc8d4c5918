//! The driver of the Sentinel role: one thread that owns the core, its sockets, and the file.
//!
//! A Sentinel is a server without data. Its clients are served as always, and the thread for
//! deferred commands brings SENTINEL here.

mod link;
mod scripts;

use crate::net::outgoing::Route;
use crate::server::sentinel::{Input, SentinelHandle, resolve};
use crate::server::{Server, random_bytes, random_id};
use crate::system::logging::{self, limited};
use crate::system::time;
use anyhow::{Context, Result};
use link::Link;
use parking_lot::Mutex;
use rustix::fs::{Access, access};
use scripts::Scripts;
use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tessera_config::table::tls::TlsAuthClients;
use tessera_config::{Config, ParseError, SetContext};
use tessera_engine::SettingsError;
use tessera_resp::Value;
use tessera_sentinel::{Effect, Event, Level, LinkEnd, LinkId, Options, Sentinel, TICK};
use tessera_slot::Millis;
use tokio::sync::mpsc;

/// Events on their way to the thread. Links stop reading when there are so many.
const EVENTS: usize = 1024;
/// A file that could not be written is tried again after this long, in milliseconds.
const SAVE_RETRY: u64 = 1000;
/// Changes that no reply waits for are saved after a pause of so many times the last save. Each
/// hello may be a change, as when two Sentinels announce one address.
const SAVE_PAUSE_FACTOR: u64 = 3;
/// The exit code of SENTINEL SIMULATE-FAILURE, as in Redis.
const SIMULATED_CRASH: i32 = 99;

/// Writes the `sentinel` lines into the configuration file.
pub(crate) type Save = fn(&Server, Vec<Vec<Vec<u8>>>) -> Result<(), SettingsError>;

/// The core that a configuration describes; `None`: it is that of a server.
///
/// # Errors
/// The first `sentinel` line that is wrong.
pub(crate) fn core(config: &Config) -> Result<Option<Sentinel>, ParseError> {
    let Some(lines) = &config.sentinel else { return Ok(None) };
    let value = |name| config.get(&[name]).pop().map(|(_, value)| value).unwrap_or_default();
    let is_encrypted = config.tls.replication && config.tls.port != 0;
    let options = Options {
        port: if is_encrypted { config.tls.port } else { config.network.port },
        password: value("requirepass"),
        log_level: String::from_utf8_lossy(&value("loglevel")).into_owned(),
        new_id: random_id().as_str().to_owned(),
        seed: u64::from_le_bytes(random_bytes()),
        is_executable: scripts::is_executable,
    };
    let words: Vec<_> = lines.iter().map(|line| line.words.clone()).collect();
    let core = Sentinel::new(options, &words, time::boot());
    core.map(Some).map_err(|bad| lines[bad.index].refused(bad.reason))
}

/// Checks what can be known of the file before it is written.
pub(crate) fn check_file(file: Option<&Path>) -> Result<()> {
    let file = file.context("Sentinel needs config file on disk to save state. Exiting...")?;
    access(file, Access::WRITE_OK).with_context(|| {
        format!("A Sentinel saves its state in {}, which is not writable", file.display())
    })
}

/// Saves the state for the first time, and starts the thread. It ends with the process.
pub(crate) fn start(server: &Arc<Server>, core: Sentinel, write: Save) -> Result<()> {
    let (inputs, received) = mpsc::channel(EVENTS);
    let handle = SentinelHandle { inputs: inputs.clone(), status: Mutex::new(core.status()) };
    server.sentinel.get_or_init(|| handle);
    tracing::info!("Sentinel ID is {}", core.id());
    let mut driver = Driver {
        server: Arc::clone(server),
        core,
        write,
        inputs,
        links: HashMap::new(),
        scripts: Scripts::default(),
        save_at: Millis(0),
    };
    let saved = write(server, driver.core.lines());
    let file = server.paths.config_file.as_deref().unwrap_or_default();
    saved.with_context(|| format!("A Sentinel must save its votes, and cannot write {file}"))?;
    if Path::new(file).parent().is_some_and(|dir| access(dir, Access::WRITE_OK).is_err()) {
        tracing::warn!(
            "The directory of {file} is not writable, so the file is overwritten in place. A \
             power failure during that can corrupt it."
        );
    }
    let runtime = crate::bus::Control::runtime()?;
    let run = move || runtime.block_on(driver.run(received));
    std::thread::Builder::new().name("sentinel".to_owned()).spawn(run)?;
    Ok(())
}

struct Driver {
    server: Arc<Server>,
    core: Sentinel,
    write: Save,
    inputs: mpsc::Sender<Input>,
    links: HashMap<LinkId, Link>,
    scripts: Scripts,
    /// The earliest time of the next save that no reply waits for.
    save_at: Millis,
}

impl Driver {
    async fn run(&mut self, mut received: mpsc::Receiver<Input>) {
        self.handle(Event::Saved);
        let mut ticks = tokio::time::interval(Duration::from_millis(TICK));
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = ticks.tick() => {
                    self.scripts.news().into_iter().for_each(|event| self.handle(event));
                    self.handle(Event::Tick);
                    self.publish_status();
                }
                Some(input) = received.recv() => match input {
                    Input::Event(event) => self.handle(event),
                    Input::Command(user, words, reply) => {
                        drop(reply.send(self.command(&user, &words)));
                    }
                }
            }
        }
    }

    fn handle(&mut self, event: Event) {
        if let Event::Closed(link, _) = &event {
            self.links.remove(link);
        }
        self.core.handle(time::boot(), event);
        self.settle();
    }

    fn command(&mut self, user: &[u8], words: &[Vec<u8>]) -> Value {
        self.core.set_client_trusted(match self.core.peer_password() {
            [] => self.requires_login(),
            password => self.server.engine.acl.has_password(user, password),
        });
        let answer = self.core.command(time::boot(), words);
        if !answer.needs_disk {
            self.settle();
            return answer.value;
        }
        // The file has the log level too.
        self.carry_out();
        let saved = self.save();
        self.settle();
        self.publish_status();
        match saved {
            Ok(()) => answer.value,
            Err(error) => Value::error(format!("ERR Failed to save config file. {error}")),
        }
    }

    fn requires_login(&self) -> bool {
        let config = self.server.engine.config();
        let needs_certificate = config.network.port == 0
            && config.tls.port != 0
            && config.tls.auth_clients == TlsAuthClients::Yes;
        needs_certificate || !self.server.engine.acl.admits_everybody()
    }

    fn publish_status(&self) {
        if let Some(handle) = self.server.sentinel.get() {
            *handle.status.lock() = self.core.status();
        }
    }

    /// Saves what has changed, and then does what the core has asked for.
    fn settle(&mut self) {
        if time::boot() >= self.save_at {
            // The log has the error, and the core sends no vote until a later attempt succeeds.
            let _ = self.save();
        }
        self.carry_out();
    }

    fn save(&mut self) -> Result<(), SettingsError> {
        if !self.core.is_unsaved() {
            return Ok(());
        }
        let began = time::boot();
        (self.write)(&self.server, self.core.lines()).inspect_err(|error| {
            self.save_at = time::boot().plus(SAVE_RETRY);
            limited!(warn, "This Sentinel cannot vote until it has saved its state. {error}");
        })?;
        let now = time::boot();
        self.save_at = now.plus(((now.since(began) + 1) * SAVE_PAUSE_FACTOR).min(SAVE_RETRY));
        self.core.handle(now, Event::Saved);
        Ok(())
    }

    fn carry_out(&mut self) {
        for effect in self.core.take_effects() {
            match effect {
                Effect::Connect(link, to) => self.connect(link, to),
                Effect::Send(link, words) => {
                    self.links.get(&link).iter().for_each(|it| it.send(&words))
                }
                Effect::Close(link) => drop(self.links.remove(&link)),
                Effect::Resolve(host) => {
                    let inputs = self.inputs.clone();
                    tokio::task::spawn_blocking(move || {
                        drop(inputs.blocking_send(Input::Event(resolve(host))));
                    });
                }
                Effect::Publish { channel, message } => {
                    self.publish_status();
                    self.server.engine.publish_here(channel.as_bytes(), message.as_bytes(), false);
                }
                Effect::Log(level, text) => log(level, &text),
                Effect::RunScript(job, words) => self.scripts.run(job, &words),
                Effect::KillScript(job) => self.scripts.kill(job),
                Effect::SetLogLevel(level) => self.set_log_level(level),
                Effect::Crash => {
                    tracing::warn!("Sentinel CRASH because of SENTINEL simulate-failure");
                    std::process::exit(SIMULATED_CRASH);
                }
            }
        }
    }

    fn connect(&mut self, id: LinkId, to: SocketAddr) {
        let config = self.server.engine.config();
        let contexts = self.server.tls.contexts();
        let tls = config.tls.replication.then(|| {
            let tls = contexts.and_then(|contexts| contexts.to_peers());
            tls.ok_or(LinkEnd::Failed("TLS is not configured".to_owned()))
        });
        let link = Link::open(id, Route::to(to, &config), tls.transpose(), self.inputs.clone());
        self.links.insert(id, link);
    }

    /// The thread that changes the configuration otherwise waits for this command's reply.
    fn set_log_level(&self, level: &str) {
        let mut config = (*self.server.engine.config()).clone();
        let context = SetContext { loading: false, local_client: true };
        if config.set(&[("loglevel", level)], context).is_ok() {
            logging::configure(&config.general);
            self.server.engine.set_config(config);
        }
    }
}

fn log(level: Level, text: &str) {
    match level {
        Level::Debug => tracing::trace!("{text}"),
        Level::Verbose => tracing::debug!("{text}"),
        Level::Notice => tracing::info!("{text}"),
        Level::Warning => tracing::warn!("{text}"),
    }
}
