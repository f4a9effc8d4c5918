//! `--replica`, and SYNC or PSYNC as a command: shows what a primary sends to its replicas.

use std::io::ErrorKind;
use std::time::Duration;

use tessera_client::Fault;

use super::super::format::{Format, Output};
use super::super::screen;
use super::super::session::{Failure, Session};
use super::{End, Snapshot, replconf};

/// Connects as a replica, and shows the commands until the primary ends the connection.
pub(crate) fn run(session: &mut Session) -> Result<(), Failure> {
    let connection = session.connection()?;
    replconf(connection, "capa", "eof")?;
    // An empty filter asks for a snapshot without data.
    replconf(connection, "rdb-filter-only", "")?;
    connection.send(&["SYNC"])?;
    follow(session)
}

/// The same once the command is sent.
pub(crate) fn follow(session: &mut Session) -> Result<(), Failure> {
    let connection = session.connection()?;
    if let Some(mut snapshot) = Snapshot::begin(connection)? {
        match &snapshot.end {
            End::After(length) => {
                eprintln!("SYNC with master, discarding {length} bytes of bulk transfer...")
            }
            End::At(_) => {
                eprintln!("SYNC with master, discarding bytes of bulk transfer until EOF marker...")
            }
        }
        while snapshot.next(connection)?.is_some() {}
    }
    eprintln!("SYNC done. Logging commands from master.");
    // A primary may wait for this, and hear it only once it has seen the snapshot's end itself. So
    // it is said again until the first command comes, and no more then: the primary must not count
    // on this replica.
    connection.set_timeout(Duration::from_secs(1))?;
    let output = Output::new(Format::Csv);
    let mut has_begun = false;
    loop {
        if !has_begun {
            connection.send(&["REPLCONF", "ACK", "0"])?;
        }
        match connection.receive() {
            Ok(command) => {
                has_begun = true;
                screen::print(output.show(&command, false));
            }
            Err(Fault::Io(error)) if error.kind() == ErrorKind::WouldBlock => {}
            Err(fault) => return Err(fault.into()),
        }
    }
}
