//! The start of a migration's connection: the login, the check of the target's id, and its consent.

use super::wire::Wire;
use super::{address_of, failed, lost, plain};
use crate::net::outgoing::Route;
use crate::server::Server;
use crate::server::mailbox::Mailbox;
use crate::system::logging::limited;
use crate::system::time;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tessera_cluster::RoutingView;
use tessera_engine::{MigrationLogin, SILENT, SlotMigration};
use tessera_log::encode_command;
use tessera_transfer::{DISCONNECTED, Outbox, REPLACED, SourceEnd, TargetWord};

/// The beginning of the message about a refused AUTH.
const AUTH_FAILED: &str = "Failed to AUTH to target node: ";
/// How often a refused login is repeated with shared settings, and the pause before that.
const LOGIN_RETRIES: usize = 20;
const LOGIN_PAUSE: Duration = Duration::from_millis(100);
/// A connection has at least this long to open, however short `cluster-node-timeout` is.
const LEAST_PATIENCE: Duration = Duration::from_secs(5);

/// A connection to the target.
pub(super) struct Connection {
    pub(super) wire: Wire,
    pub(super) outbox: Outbox,
    /// The snapshot's thread wakes the export's by it.
    pub(super) news: Arc<Mailbox>,
}

impl Connection {
    fn say(&mut self, words: &[&[u8]]) {
        encode_command(self.outbox.buffer(), words);
    }
}

/// Connects to the target, and has it agree.
pub(super) fn agree(
    server: &Arc<Server>,
    job: &Arc<SlotMigration>,
) -> Result<Connection, SourceEnd> {
    // A new shared password does not reach both nodes at the same moment.
    let retries = if server.engine.config().cluster.shared_settings { LOGIN_RETRIES } else { 0 };
    for _ in 0..retries {
        match attempt(server, job) {
            Err(SourceEnd::Failed(why))
                if why.starts_with(AUTH_FAILED) || why.starts_with("NOAUTH") =>
            {
                std::thread::sleep(LOGIN_PAUSE);
            }
            outcome => return outcome,
        }
    }
    attempt(server, job)
}

fn attempt(server: &Arc<Server>, job: &Arc<SlotMigration>) -> Result<Connection, SourceEnd> {
    let config = server.engine.config();
    let timeout = Duration::from_secs(config.replication.repl_timeout.into());
    // As replicas do: what comes over is their stream, too.
    let is_encrypted = config.tls.replication;
    let address = address_of(server, job.target, is_encrypted)
        .ok_or_else(|| failed("Unable to connect to target node: its address is unknown"))?;
    let tls = is_encrypted.then_some(&server.tls);
    let route = Route::to(address, &config);
    // A target that is silent for longer is being replaced, and its successor can take the slots.
    let opening = Duration::from_millis(config.cluster.node_timeout).max(LEAST_PATIENCE);
    let mut wire =
        Wire::open(route, timeout.min(opening), tls).map_err(|error| match error.kind() {
            io::ErrorKind::TimedOut => failed(SILENT),
            _ => failed(format!("Unable to connect to target node: {}", plain(&error))),
        })?;
    wire.timeout = timeout.as_millis() as u64;
    let news = Arc::new(Mailbox::new().map_err(|error| lost(&error))?);
    let mut link = Connection { wire, outbox: Outbox::default(), news };
    let replication = &config.replication;
    if let Some(MigrationLogin([user, password])) = &job.login {
        link.say(&[b"AUTH", user, password]);
        await_consent(server, &mut link, job, AUTH_FAILED)?;
    } else if let Some(password) = replication.masterauth.reveal() {
        let user = Some(replication.masteruser.as_bytes()).filter(|user| !user.is_empty());
        let words: Vec<&[u8]> = [&b"AUTH"[..]].into_iter().chain(user).chain([password]).collect();
        link.say(&words);
        await_consent(server, &mut link, job, AUTH_FAILED)?;
    }
    check_identity(server, &mut link, job)?;
    if let Some(functions) = tessera_engine::functions_for_target(&server.engine, job) {
        link.say(&[b"FUNCTION", b"RESTORE", &functions, b"FLUSH"]);
        await_consent(server, &mut link, job, "Failed to copy the functions: ")?;
    }
    job.establish(link.outbox.buffer());
    await_consent(server, &mut link, job, "")?;
    Ok(link)
}

/// Fails unless the server at the target's address is the target.
fn check_identity(
    server: &Server,
    link: &mut Connection,
    job: &SlotMigration,
) -> Result<(), SourceEnd> {
    let stranger = || failed("Unable to connect to target node: another server has its address");
    link.say(&[b"CLUSTER", b"MYID"]);
    match await_reply(server, link, job)? {
        TargetWord::Id(id) if id == job.target => return Ok(()),
        TargetWord::Refused(error) if error.starts_with("NOPERM") => {}
        TargetWord::Refused(error) if !error.ends_with("cluster support disabled") => {
            return Err(failed(tessera_resp::without_arguments(&error)));
        }
        _ => return Err(stranger()),
    }
    // A user that may replicate can ask Tessera in this way.
    link.say(&[b"REPLCONF", b"primary-node-id", &job.target.to_hex()]);
    match await_reply(server, link, job)? {
        TargetWord::Ok => {}
        TargetWord::Refused(error) if !error.ends_with(tessera_replication::WRONG_NODE) => {
            limited!(
                warn,
                "The id of node {} cannot be checked before slots move to it. Give primaryuser \
             +cluster|myid there.",
                job.target
            )
        }
        _ => return Err(stranger()),
    }
    Ok(())
}

/// Waits for an OK. `context` precedes the text of an error.
fn await_consent(
    server: &Server,
    link: &mut Connection,
    job: &SlotMigration,
    context: &str,
) -> Result<(), SourceEnd> {
    match await_reply(server, link, job)? {
        TargetWord::Ok => Ok(()),
        TargetWord::Refused(error) => {
            let error = tessera_resp::without_arguments(&error);
            Err(failed(format!("{context}{error}")))
        }
        _ => Err(failed(DISCONNECTED)),
    }
}

/// Waits for the reply to what was said.
fn await_reply(
    server: &Server,
    link: &mut Connection,
    job: &SlotMigration,
) -> Result<TargetWord, SourceEnd> {
    let Connection { wire, outbox, news } = link;
    let asked = time::monotonic();
    loop {
        if job.is_cancelled() {
            return Err(SourceEnd::Cancelled);
        }
        if is_target_replaced(server, job) {
            return Err(failed(REPLACED));
        }
        if time::monotonic().since(asked) > wire.timeout {
            return Err(failed(SILENT));
        }
        wire.iterate(outbox, news, Duration::from_millis(100)).map_err(|error| lost(&error))?;
        if let Some(word) = wire.next().map_err(|error| lost(&error))? {
            return Ok(word);
        }
    }
}

fn is_target_replaced(server: &Server, job: &SlotMigration) -> bool {
    let Some(cluster) = &server.cluster else { return false };
    let has_failed = |view: Arc<RoutingView>| view.node(job.target).is_some_and(|it| it.failed);
    cluster.routing().is_some_and(has_failed)
        && cluster.change(|core, _| core.is_replaced(job.target))
}
