//! The process: its end, its clocks, its log, and chance.

use super::ServerHost;
use crate::persistence::Saved;
use crate::process::settings;
use crate::server::random_id;
use std::sync::Arc;
use tessera_engine::{ClientInfo, DebugRequest, HostStatus, ProcessHost, ShutdownMode};
use tessera_table::Fail;

impl ProcessHost for ServerHost {
    fn shutdown(&self, client: &Arc<ClientInfo>, mode: ShutdownMode) -> Result<(), Fail> {
        self.server().stop.ask(mode, Some(client));
        Ok(())
    }

    fn abort_shutdown(&self) -> bool {
        self.server().stop.abort()
    }

    fn warn(&self, line: &str) {
        tracing::warn!("{line}");
    }

    fn log(&self, level: u8, line: &str) {
        crate::system::logging::from_script(level, line);
    }

    fn now(&self) -> tessera_slot::Millis {
        crate::system::time::unix()
    }

    fn clock_us(&self) -> u64 {
        crate::system::time::monotonic_us()
    }

    fn unix_us(&self) -> u64 {
        crate::system::time::unix_us()
    }

    fn fill_random(&self, bytes: &mut [u8]) -> Result<(), Fail> {
        bytes.chunks_mut(32).for_each(|part| {
            part.copy_from_slice(&crate::server::random_bytes::<32>()[..part.len()]);
        });
        Ok(())
    }

    fn status(&self) -> HostStatus {
        let server = self.server();
        crate::monitoring::status::status(&server)
    }

    fn stall(&self, time: std::time::Duration) -> Result<(), Fail> {
        self.server().halt.halt(time);
        Ok(())
    }

    fn debug(&self, request: DebugRequest) -> Result<(), Fail> {
        let server = self.server();
        match request {
            DebugRequest::Log(line) => tracing::info!("DEBUG LOG: {line}"),
            DebugRequest::LoadAof => {
                let reloaded = crate::persistence::reload(&server, server.mailboxes.len());
                reloaded.map_err(|error| {
                    tracing::error!("{error:#}");
                    Fail::text("ERR Error trying to load the AOF files, check server logs.")
                })?;
            }
            DebugRequest::Save => {
                if server.persistence.saves.save_and_wait(&server) == Saved::No {
                    return Err(Fail::text("ERR"));
                }
            }
            DebugRequest::Reload { flush, merge } => {
                let thread = server.mailboxes.len();
                let reloaded = crate::persistence::reload_snapshot(&server, thread, flush, merge);
                reloaded.map_err(|error| {
                    tracing::error!("{error:#}");
                    Fail::text("ERR Error trying to load the RDB dump, check server logs.")
                })?;
            }
            DebugRequest::RewriteAll => {
                settings::rewrite(&server, true).map_err(|why| Fail::text(format!("ERR {why}")))?;
            }
            DebugRequest::Segfault => crate::system::crash::segfault(),
            DebugRequest::Panic => panic!("DEBUG PANIC"),
            DebugRequest::PauseCron(on) => server.stop.pause(on),
            DebugRequest::AofFlushSleep(micros) => {
                server.persistence.aof.sleep_before_writes(micros)
            }
            DebugRequest::DropPackets(kind) => {
                if let Some(cluster) = &server.cluster {
                    cluster.filter.drop_type(kind);
                }
            }
            DebugRequest::RandomPings(on) => {
                if let Some(cluster) = &server.cluster {
                    cluster.event(tessera_cluster::Event::RandomPings(on));
                }
            }
            DebugRequest::CloseOnDrop(on) => {
                if let Some(cluster) = &server.cluster {
                    cluster.filter.close_on_drop(on);
                }
            }
            DebugRequest::ChangeReplicationId => {
                let mut global = server.engine.enter_exclusive();
                // Once for the new name, once more so that the old one is no former name either.
                server.engine.log.shift_replication_id(random_id());
                server.engine.log.shift_replication_id(random_id());
                server.persistence.aof.note_renamed(&server, &mut global);
                drop(global);
                tracing::info!("Changing replication IDs after receiving change-repl-id");
            }
        }
        Ok(())
    }
}
