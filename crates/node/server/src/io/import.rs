//! The thread that imports slots.
//!
//! The source of a slot migration connects as a client, and then sends commands for seconds. Its
//! connection moves to an I/O thread of its own, so that no client waits behind these commands.
//! The thread ends with the connection.
//!
//! There is one such thread. Further imports stay on their I/O threads meanwhile, with a budget for
//! each iteration (`batch.rs`). Not here: what an import does (`tessera_engine`).

use super::conn::Conn;
use super::conns::ConnId;
use super::thread::{EVENTS, IoThread};
use crate::system::logging::limited;
use rustix::io::Errno;
use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};
use std::sync::mpsc::channel;
use tessera_platform::poll::Events;

impl IoThread {
    /// Gives the connection of a migration's source to the import thread. False: it stays here.
    #[cold]
    pub(super) fn detach_import(&mut self, index: ConnId) -> bool {
        if let Some(conn) = self.conns.get_mut(index) {
            conn.output.held.note_import();
        }
        if self.server.cluster.is_none()
            || !self
                .conns
                .get_mut(index)
                .is_some_and(|conn| conn.may_change_thread() && conn.input_bytes() == 0)
            || self.server.has_import_thread.swap(true, Acquire)
        {
            return false;
        }
        let started = self.start_import_thread(index);
        if let Err(error) = &started {
            limited!(warn, "Slots are imported without a thread of their own: {error}");
            self.server.has_import_thread.store(false, Release);
        }
        started.is_ok()
    }

    /// The connection moves last, so it is still served here after an error.
    fn start_import_thread(&mut self, index: ConnId) -> std::io::Result<()> {
        let number = self.server.io_threads + 1;
        let thread = IoThread::new(number, Arc::clone(&self.server), Vec::new())?;
        let (give, given) = channel();
        let run = move || given.recv().map(|conn| thread.import(conn));
        std::thread::Builder::new().name("import".to_owned()).spawn(run)?;
        self.poller.delete(self.conns.get_mut(index).expect("it was found").descriptor())?;
        let mut conn = self.conns.remove(index).expect("it was found");
        // Its peer is a node, which takes no pushes.
        self.server.engine.end_maintenance_notices(&mut conn.session);
        conn.info().set_thread(number);
        give.send(*conn).expect("the thread waits for it");
        Ok(())
    }

    /// Serves one connection to its end.
    fn import(mut self, conn: Conn) {
        // The first iteration looks for killed clients. Such news may have gone to the former
        // thread.
        if let Ok(index) = self.adopt(conn) {
            if let Err(error) = self.serve_until_closed(index) {
                tracing::warn!("The import of slots cannot go on: {error}");
            }
            self.close(index);
        }
        self.server.note_parked(self.index, 0);
        self.server.has_import_thread.store(false, Release);
    }

    /// Runs the event loop on the calling thread, as long as the connection is open.
    fn serve_until_closed(&mut self, index: ConnId) -> Result<(), Errno> {
        super::deliver::begin(self.index);
        let mut events = Events::with_capacity(EVENTS);
        while !self.inbox.quit && self.conns.get_mut(index).is_some() {
            self.step(&mut events)?;
        }
        Ok(())
    }
}
