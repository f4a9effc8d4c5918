//! The pace at which dense memory is moved into huge pages (`collapse-huge-pages`).

use crate::server::Server;
use rustix::io::Errno;
use std::time::{Duration, Instant};
use tessera_store::Collapser;

/// The longest work in one turn of the thread, whose turns are a quarter of a second apart.
const TURN: Duration = Duration::from_millis(100);
/// The same while commands arrive. A page can take milliseconds, on a core that clients may need.
const BUSY_TURN: Duration = Duration::from_millis(5);
/// The pause after the system had no huge page. It has searched for one, which is expensive.
const BACKOFF: Duration = Duration::from_secs(10);

/// The collapsing of huge pages.
pub(super) struct HugePages {
    /// `None`: the system cannot do it.
    collapser: Option<Collapser>,
    failed_at: Option<Instant>,
}

impl HugePages {
    pub(super) fn new() -> HugePages {
        HugePages { collapser: Collapser::new(), failed_at: None }
    }

    /// Makes some of the huge pages that are due.
    pub(super) fn take_turn(&mut self, server: &Server) {
        let Some(collapser) = &mut self.collapser else { return };
        let is_backing_off = self.failed_at.is_some_and(|at| at.elapsed() < BACKOFF);
        if is_backing_off || !server.engine.config().memory.collapse_huge_pages {
            return;
        }
        let commands = || server.engine.stats.sum(|stats| &stats.commands);
        let (started, before) = (Instant::now(), commands());
        let turn = || if commands() == before { TURN } else { BUSY_TURN };
        while started.elapsed() < turn() {
            match collapser.step() {
                // An I/O thread on the same core must not wait for the whole turn.
                Ok(true) => std::thread::sleep(Duration::from_micros(200)),
                // The pages of this range were busy.
                Err(Errno::AGAIN) => {}
                Ok(false) => return,
                Err(error) => {
                    tracing::debug!("Memory cannot be moved into huge pages: {error}");
                    self.failed_at = Some(Instant::now());
                    return;
                }
            }
        }
    }
}
