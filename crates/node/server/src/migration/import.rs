//! Slots that this node was asked to get (CLUSTER MIGRATION IMPORT): it asks their owner for
//! CLUSTER MIGRATESLOTS, and looks after what comes of it.
//!
//! Each task has a thread. An attempt that fails is followed by another a second later, as in
//! Redis, until the slots are here or somebody has ended the task.
//!
//! Not here: how slots move (`slot_export`, `tessera_engine`).

use crate::migration::export::address_of;
use crate::net::outgoing::Route;
use crate::net::tls::Link;
use crate::server::Server;
use crate::system::time;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;
use std::time::Duration;
use tessera_engine::{ImportTask, Mode, NoSource, Phase};
use tessera_log::encode_command;
use tessera_slot::NodeId;

/// The pause before the next attempt, in milliseconds.
const RETRY: u64 = 1000;
/// How long an owner that has agreed may take to come with the slots, in milliseconds.
const COMES_WITHIN: u64 = 10_000;
/// How often the thread looks how far it is.
const NAP: Duration = Duration::from_millis(10);
/// The longest reply that is read. An error is one line.
const LONGEST_REPLY: u64 = 4096;

/// Gets the slots of a task, on a thread of its own.
///
/// # Errors
/// If there can be none.
pub(crate) fn start(server: &Arc<Server>, task: &Arc<ImportTask>) -> io::Result<()> {
    let (server, task) = (Arc::clone(server), Arc::clone(task));
    let run = move || run(&server, &task);
    std::thread::Builder::new().name("import".to_owned()).spawn(run).map(drop)
}

fn run(server: &Server, task: &ImportTask) {
    tracing::info!("Import task {} begins", task.id);
    while let Err(why) = attempt(server, task) {
        if server.engine.mode().intersects(Mode::REPLICA) {
            tessera_engine::end_task(
                &server.engine,
                task,
                "slot migration not allowed on replica.",
            );
        }
        if !task.fail(&why.to_string()) {
            break;
        }
        tracing::warn!("Import task {} has failed, and tries again: {why}", task.id);
        let failed = time::monotonic();
        while time::monotonic().since(failed) < RETRY && !task.is_over() {
            std::thread::sleep(NAP);
        }
    }
    tracing::info!("Import task {} is over", task.id);
}

/// Why an attempt has failed.
#[derive(Debug, thiserror::Error)]
enum ImportError {
    #[error(transparent)]
    NoSource(#[from] NoSource),
    #[error("no connection to node {node}: {error}")]
    Unreachable { node: NodeId, error: io::Error },
    #[error("node {node} refuses AUTH: {error}")]
    Auth { node: NodeId, error: String },
    #[error("node {0} does not send the slots: see its CLUSTER GETSLOTMIGRATIONS")]
    NotSent(NodeId),
    /// The owner's error reply.
    #[error("{0}")]
    Refused(String),
    /// The message of the migration that has failed.
    #[error("{0}")]
    Failed(String),
}

/// Asks the owner, and waits until the slots are here.
fn attempt(server: &Server, task: &ImportTask) -> Result<(), ImportError> {
    // This node would refuse the owner while it still has the keys of an earlier import.
    while server.engine.migration.slots.is_cleaning_up(&task.slots) && !task.is_over() {
        std::thread::sleep(NAP);
    }
    let Some(source) = tessera_engine::source_of(&server.engine, &task.slots)? else {
        task.finish(time::unix());
        return Ok(());
    };
    if !task.ask(source, time::unix()) {
        return Ok(());
    }
    let keys = ask(server, task, source)?;
    task.set_keys(keys);
    let asked = time::monotonic();
    loop {
        std::thread::sleep(NAP);
        let Some(job) = task.migration() else {
            // Whoever comes for a task that was ended is still to be sent away.
            if time::monotonic().since(asked) > COMES_WITHIN {
                return Err(ImportError::NotSent(source));
            }
            continue;
        };
        match job.phase() {
            Phase::Success => return Ok(()),
            Phase::Failed | Phase::Cancelled | Phase::OnPrimary => {
                return Err(ImportError::Failed(job.status().message));
            }
            _ => {}
        }
    }
}

/// Has the owner begin. Gives the number of keys in the slots; 0: it does not say.
fn ask(server: &Server, task: &ImportTask, source: NodeId) -> Result<u64, ImportError> {
    let unreachable = |error: io::Error| ImportError::Unreachable { node: source, error };
    let mut link = connect(server, source).map_err(unreachable)?;
    let replication = &server.engine.config().replication;
    if let Some(password) = replication.masterauth.reveal() {
        let user = Some(replication.masteruser.as_bytes()).filter(|user| !user.is_empty());
        let words: Vec<&[u8]> = [&b"AUTH"[..]].into_iter().chain(user).chain([password]).collect();
        let reply = say(&mut link, &words).map_err(unreachable)?;
        reply.map_err(|error| ImportError::Auth { node: source, error })?;
    }
    let view = server.cluster.as_ref().and_then(|cluster| cluster.routing());
    let me = view.map(|view| view.myself().id).unwrap_or_default().to_hex();
    let name = task.id.to_hex();
    let ranges = task.slots.ranges().flat_map(|range| [range.start, range.end]);
    let ranges: Vec<String> = ranges.map(|slot| slot.to_string()).collect();
    let mut words: Vec<&[u8]> = vec![b"CLUSTER", b"MIGRATESLOTS", b"SLOTSRANGE"];
    words.extend(ranges.iter().map(String::as_bytes));
    words.extend([&b"NODE"[..], &me, b"NAME", &name]);
    let mut reply = say(&mut link, &words).map_err(unreachable)?;
    if reply.as_ref().is_err_and(|error| error == "ERR syntax error") {
        // Valkey names migrations itself.
        words.truncate(words.len() - 2);
        reply = say(&mut link, &words).map_err(unreachable)?;
    }
    Ok(reply.map_err(ImportError::Refused)?.parse().unwrap_or(0))
}

fn connect(server: &Server, source: NodeId) -> io::Result<BufReader<Link>> {
    let config = server.engine.config();
    let timeout = Duration::from_secs(config.replication.repl_timeout.into());
    let is_encrypted = config.tls.replication;
    let address = address_of(server, source, is_encrypted)
        .ok_or_else(|| io::Error::other("its address is unknown"))?;
    let socket = Route::to(address, &config).connect_within(timeout)?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(timeout))?;
    socket.set_write_timeout(Some(timeout))?;
    let link = match is_encrypted {
        true => Link::encrypted(socket, &server.tls, timeout)?,
        false => Link::plain(socket),
    };
    Ok(BufReader::new(link))
}

/// Says something. Gives the line of the reply, or of the error, without its mark.
fn say(link: &mut BufReader<Link>, words: &[&[u8]]) -> io::Result<Result<String, String>> {
    let mut command = Vec::new();
    encode_command(&mut command, words);
    link.get_mut().write_all(&command)?;
    let mut line = Vec::new();
    link.take(LONGEST_REPLY).read_until(b'\n', &mut line)?;
    let text = line.strip_suffix(b"\r\n").ok_or(io::ErrorKind::UnexpectedEof)?;
    let text = String::from_utf8_lossy(text).into_owned();
    Ok(match text.strip_prefix('-') {
        Some(error) => Err(tessera_resp::without_arguments(error).to_owned()),
        None => Ok(text.get(1..).unwrap_or_default().to_owned()),
    })
}
