//! The log's lines for syslog (`syslog-enabled`), beside the file or standard output.
//!
//! Each goes to the daemon's socket as one datagram, in the form that syslog daemons and journald
//! take (RFC 3164): priority, time, name and process, message. A daemon that is restarted is found
//! again; while there is none, lines are lost there and stand in the usual log alone.

use chrono::{DateTime, Local};
use parking_lot::Mutex;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use tessera_config::table::general::{General, LogLevel, SyslogFacility};
use tessera_platform::os::SYSLOG_SOCKET;

/// A way to the daemon.
pub(crate) struct Syslog {
    path: PathBuf,
    ident: String,
    /// The facility's number, 8 times.
    facility: u8,
    socket: Mutex<Option<UnixDatagram>>,
}

impl Syslog {
    /// The syslog that the configuration asks for; `None`: no syslog.
    pub(crate) fn of(config: &General) -> Option<Syslog> {
        config.syslog_enabled.then(|| Syslog::at(SYSLOG_SOCKET, config))
    }

    fn at(path: impl Into<PathBuf>, config: &General) -> Syslog {
        let number = match config.syslog_facility {
            SyslogFacility::User => 1,
            SyslogFacility::Local0 => 16,
            SyslogFacility::Local1 => 17,
            SyslogFacility::Local2 => 18,
            SyslogFacility::Local3 => 19,
            SyslogFacility::Local4 => 20,
            SyslogFacility::Local5 => 21,
            SyslogFacility::Local6 => 22,
            SyslogFacility::Local7 => 23,
        };
        let ident = config.syslog_ident.clone();
        Syslog { path: path.into(), ident, facility: number * 8, socket: Mutex::default() }
    }

    /// Sends a line.
    pub(crate) fn send(&self, level: LogLevel, time: DateTime<Local>, message: &str) {
        // Its levels from LOG_DEBUG to LOG_WARNING.
        let severity = match level {
            LogLevel::Debug => 7,
            LogLevel::Verbose => 6,
            LogLevel::Notice => 5,
            LogLevel::Warning | LogLevel::Nothing => 4,
        };
        let line = format!(
            "<{}>{} {}[{}]: {message}",
            self.facility + severity,
            time.format("%b %e %H:%M:%S"),
            self.ident,
            std::process::id()
        );
        let mut socket = self.socket.lock();
        let send = |socket: &UnixDatagram| socket.send(line.as_bytes());
        if socket.as_ref().is_some_and(|socket| send(socket).is_ok()) {
            return;
        }
        // There was none yet, or another daemon has taken its place.
        *socket = self.connect().ok();
        let _ = socket.as_ref().map(send);
    }

    fn connect(&self) -> io::Result<UnixDatagram> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(&self.path)?;
        // A daemon that stalls must not keep the server from anything.
        socket.set_nonblocking(true)?;
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_reach_the_daemon_also_after_its_restart() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("log");
        let general = General {
            syslog_enabled: true,
            syslog_ident: "node".to_owned(),
            syslog_facility: SyslogFacility::Local1,
            ..General::default()
        };
        assert!(Syslog::of(&General::default()).is_none());
        assert!(Syslog::of(&general).is_some_and(|known| known.path == *SYSLOG_SOCKET));
        let syslog = Syslog::at(&path, &general);
        syslog.send(LogLevel::Notice, Local::now(), "lost");
        for _ in 0..2 {
            let daemon = UnixDatagram::bind(&path).expect("a socket");
            syslog.send(LogLevel::Warning, Local::now(), "watch out");
            let mut bytes = [0; 200];
            let count = daemon.recv(&mut bytes).expect("a line");
            let line = String::from_utf8_lossy(&bytes[..count]).into_owned();
            assert!(line.starts_with("<140>"), "{line}");
            let end = format!(" node[{}]: watch out", std::process::id());
            assert!(line.ends_with(&end), "{line}");
            drop(daemon);
            std::fs::remove_file(&path).expect("it is there");
        }
    }
}
