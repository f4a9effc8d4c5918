//! Logins and sessions. The cluster alone decides whether a password is right.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tessera_admin::raise_descriptor_limit;
use tessera_client::Reply;

use crate::failure::{Code, Failure};
use crate::link::{Credentials, Gateway, Link, Place};
use crate::monitor::Monitor;

/// A session ends after this time without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// A session ends after this time in any case.
const SESSION_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// One more session of a user ends that user's least recently used.
const SESSIONS_PER_USER: usize = 32;

/// Each monitor has a thread and a connection for each node.
const MONITORS_MAX: usize = 16;

/// The file descriptors that are kept for browsers, for actions and for the process itself.
const DESCRIPTORS_RESERVED: usize = crate::listener::CONNECTIONS_MAX + 64;

/// A user may have several passwords, and one with `nopass` has all.
const MONITORS_PER_USER: usize = 3;

/// How many logins from one address may fail within [`ATTEMPT_WINDOW`].
const ATTEMPTS_PER_PEER: usize = 10;

/// The same for all addresses together.
const ATTEMPTS_MAX: usize = 300;

const ATTEMPT_WINDOW: Duration = Duration::from_secs(60);

/// How often the cluster is asked whether it has stopped needing a password.
const OPEN_CHECK_EVERY: Duration = Duration::from_secs(1);

/// The user of a request.
pub(crate) struct Visitor {
    pub(crate) monitor: Arc<Monitor>,
    /// Otherwise the cluster needs no password.
    pub(crate) is_logged_in: bool,
}

struct Session {
    monitor: Arc<Monitor>,
    begun: Instant,
    used: Instant,
}

impl Session {
    fn is_valid(&self) -> bool {
        self.used.elapsed() < IDLE_TIMEOUT
            && self.begun.elapsed() < SESSION_LIFETIME
            && !self.monitor.has_ended()
    }
}

/// The logins that have failed lately, or are under way.
#[derive(Default)]
struct Attempts(Vec<(IpAddr, Instant)>);

impl Attempts {
    /// Counts an attempt, unless there were too many.
    fn begin(&mut self, peer: IpAddr, now: Instant) -> bool {
        self.0.retain(|(_, at)| now.saturating_duration_since(*at) < ATTEMPT_WINDOW);
        let own = self.0.iter().filter(|(other, _)| *other == peer).count();
        let is_allowed = own < ATTEMPTS_PER_PEER && self.0.len() < ATTEMPTS_MAX;
        self.0.extend(is_allowed.then_some((peer, now)));
        is_allowed
    }
}

/// Refuses one more monitor if there are too many, or if its connections would not fit.
fn expect_room(monitors: usize, nodes: usize, descriptor_limit: usize) -> Result<(), Failure> {
    if monitors >= MONITORS_MAX {
        return Err(Code::Busy.because("Too many users are logged in."));
    }
    let per_monitor = nodes + nodes.min(crate::closer::THREADS_MAX);
    let needed = DESCRIPTORS_RESERVED + (monitors + 1) * per_monitor;
    // The first user may use the reserve, since nobody could get in otherwise.
    if monitors > 0 && needed > descriptor_limit {
        return Err(Code::Busy.because(format!(
            "One more user needs {needed} open files, and the dashboard may have \
             {descriptor_limit}. Raise its hard limit (ulimit -Hn), or wait until a user logs out."
        )));
    }
    Ok(())
}

/// The sessions, and the monitors of their users.
pub(crate) struct Access {
    gateway: Arc<Gateway>,
    sessions: Mutex<HashMap<String, Session>>,
    /// Oldest first. A monitor ends with its last session.
    monitors: Mutex<Vec<Weak<Monitor>>>,
    descriptor_limit: usize,
    attempts: Mutex<Attempts>,
    /// The monitor of visitors without a session, while the cluster needs no password.
    anonymous: Mutex<Option<Arc<Monitor>>>,
    open_checked: Mutex<Instant>,
    /// Keeps the history of the user on the command line, for that user's login.
    _recording: Option<Arc<Monitor>>,
}

impl Access {
    /// Fails if the seed does not reply, or refuses the credentials.
    pub(crate) fn start(
        gateway: Gateway,
        credentials: Option<Credentials>,
    ) -> Result<Access, Failure> {
        let mut access = Access {
            gateway: Arc::new(gateway),
            sessions: Mutex::default(),
            monitors: Mutex::default(),
            descriptor_limit: raise_descriptor_limit(),
            attempts: Mutex::default(),
            anonymous: Mutex::default(),
            open_checked: Mutex::new(Instant::now()),
            _recording: None,
        };
        access.check_open()?;
        access._recording =
            credentials.map(|credentials| access.verify(credentials)).transpose()?;
        Ok(access)
    }

    /// The user of a request with this token; `None`: a login is needed.
    pub(crate) fn visitor(&self, token: Option<&str>) -> Option<Visitor> {
        if let Some(token) = token
            && let Some(session) = self.sessions.lock().get_mut(token).filter(|one| one.is_valid())
        {
            session.used = Instant::now();
            return Some(Visitor { monitor: Arc::clone(&session.monitor), is_logged_in: true });
        }
        let anonymous = || self.anonymous.lock().clone().filter(|monitor| !monitor.has_ended());
        if anonymous().is_none()
            && let Some(mut checked) = self.open_checked.try_lock()
            && checked.elapsed() >= OPEN_CHECK_EVERY
        {
            // A cluster that does not reply stays closed.
            let _ = self.check_open();
            *checked = Instant::now();
        }
        anonymous().map(|monitor| Visitor { monitor, is_logged_in: false })
    }

    /// Lets everybody in if the cluster does.
    fn check_open(&self) -> Result<(), Failure> {
        // A failed AUTH would fill the nodes' ACL log.
        let reply = self.gateway.try_members(|mut link| link.ask(&["PING"]))?;
        if matches!(reply, Reply::Error(why) if why.starts_with(b"NOAUTH")) {
            return Ok(());
        }
        match self.verify(Credentials::anonymous()) {
            Ok(monitor) => *self.anonymous.lock() = Some(monitor),
            Err(failure) if failure.code == Code::Login => {}
            Err(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Gives the token of a new session.
    pub(crate) fn log_in(&self, credentials: Credentials, peer: IpAddr) -> Result<String, Failure> {
        let now = Instant::now();
        if !self.attempts.lock().begin(peer, now) {
            return Err(Code::Busy.because("Too many logins have failed. Try again in a minute."));
        }
        self.sweep();
        let verified = self.verify(credentials);
        // Only an attempt that a node has refused stays counted.
        if matches!(verified, Ok(_) | Err(Failure { code: Code::Unreachable | Code::Busy, .. })) {
            self.attempts.lock().0.retain(|attempt| *attempt != (peer, now));
        }
        let monitor = verified?;
        let mut sessions = self.sessions.lock();
        let own = || sessions.iter().filter(|(_, one)| Arc::ptr_eq(&one.monitor, &monitor));
        let oldest = own().min_by_key(|(_, one)| one.used).map(|(token, _)| token.clone());
        if let Some(oldest) = oldest.filter(|_| own().count() >= SESSIONS_PER_USER) {
            sessions.remove(&oldest);
        }
        let token = crate::random_token();
        sessions.insert(token.clone(), Session { monitor, begun: now, used: now });
        Ok(token)
    }

    pub(crate) fn log_out(&self, token: Option<&str>) {
        self.sessions.lock().remove(token.unwrap_or_default());
    }

    /// Forgets the sessions that have ended, with their passwords.
    pub(crate) fn sweep(&self) {
        self.sessions.lock().retain(|_, session| session.is_valid());
    }

    /// Asks the cluster whether the credentials are right, and gives their monitor.
    fn verify(&self, credentials: Credentials) -> Result<Arc<Monitor>, Failure> {
        let log_in = |mut link: Link| {
            link.log_in(&credentials)?;
            link.refuse_sentinel()?;
            Ok(link.place)
        };
        let first = self.gateway.try_members(log_in)?;
        self.monitor_for(credentials, first)
    }

    fn monitor_for(&self, credentials: Credentials, first: Place) -> Result<Arc<Monitor>, Failure> {
        let mut monitors = self.monitors.lock();
        monitors.retain(|one| one.upgrade().is_some_and(|one| !one.has_ended()));
        let mut own: Vec<Arc<Monitor>> = monitors.iter().filter_map(Weak::upgrade).collect();
        own.retain(|one| one.credentials().user == credentials.user);
        if let Some(same) = own.iter().find(|one| *one.credentials() == credentials) {
            return Ok(Arc::clone(same));
        }
        if own.len() >= MONITORS_PER_USER {
            own[own.len() - 1].end();
        } else {
            expect_room(monitors.len(), self.gateway.members.lock().len(), self.descriptor_limit)?;
        }
        let monitor = Arc::new(Monitor::start(Arc::clone(&self.gateway), credentials, first)?);
        monitors.push(Arc::downgrade(&monitor));
        Ok(monitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_admitted_while_their_connections_fit() {
        let admitted = |nodes, limit| (0..).find(|&at| expect_room(at, nodes, limit).is_err());
        assert_eq!(admitted(6, 1024), Some(MONITORS_MAX));
        assert_eq!(admitted(200, 1024), Some(3));
        assert_eq!(admitted(200, 256), Some(1));
        assert!(expect_room(3, 200, 1024).is_err_and(|why| why.text.contains("1248 open files")));
    }

    #[test]
    fn failed_logins_hold_back_their_address_for_a_minute() {
        let (mut attempts, now) = (Attempts::default(), Instant::now());
        let [one, other] = [1, 2].map(|last| IpAddr::from([192, 0, 2, last]));
        assert!((0..ATTEMPTS_PER_PEER).all(|_| attempts.begin(one, now)));
        assert!(!attempts.begin(one, now + ATTEMPT_WINDOW / 2));
        assert!(attempts.begin(other, now));
        assert!(attempts.begin(one, now + ATTEMPT_WINDOW));
    }
}
