//! `info`, `check` and `fix`.

use tessera_admin::ops::check;
use tessera_admin::ops::nodes::LiveCluster;

use super::{Manager, Tone};
use crate::console::session::Failure;

/// Looks at a cluster, and repairs it if `fixes`.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>], fixes: bool) -> Result<(), Failure> {
    let mut cluster = manager.load(words)?;
    manager.show_summary(&mut cluster)?;
    Ok(check::run(&manager.context(), &mut cluster, fixes)?)
}

impl Manager {
    /// Counts keys, slots and replicas.
    pub(super) fn show_summary(&self, cluster: &mut LiveCluster) -> Result<(), Failure> {
        let (mut keys, primaries) = (0, cluster.primaries());
        for &at in &primaries {
            let replicas = cluster.replicas_of(at);
            let node = &mut cluster.nodes[at];
            let own = node.ask(&["DBSIZE"])?.integer().unwrap_or(0);
            let (place, begin) = (node.place(), node.id.get(..8).unwrap_or(&node.id));
            self.print(format!(
                "{place} ({begin}...) -> {own} keys | {} slots | {replicas} {}s.\n",
                node.slots.len(),
                self.context().replica()
            ));
            keys += own;
        }
        let each = keys as f64 / tessera_slot::SLOT_COUNT as f64;
        let (count, word) = (primaries.len(), self.context().primaries());
        self.say(Tone::Good, &format!("[OK] {keys} keys in {count} {word}."));
        self.print(format!("{each:.2} keys per slot on average.\n"));
        Ok(())
    }
}
