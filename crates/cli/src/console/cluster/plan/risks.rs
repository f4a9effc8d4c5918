//! Looks for the harm that a plan may do to the nodes that get slots.

use tessera_admin::plan::after;
use tessera_admin::size::sum;
use tessera_admin::survey;
use tessera_slot::SlotSet;

use super::Plan;
use crate::console::session::Failure;
use crate::table::human;

/// The part of `maxmemory` that keys may fill without a warning. Their size is an estimate, and
/// tables and buffers grow with them.
const SAFE_PART: f64 = 0.85;

impl Plan {
    /// A sentence for each risk.
    pub(super) fn risks(&mut self) -> Result<Vec<String>, Failure> {
        let after = after(&self.members, &self.steps);
        let mut risks = Vec::new();
        for (at, (before, member)) in self.members.iter().zip(&after).enumerate() {
            let new = member.slots.iter().filter(|slot| !before.slots.contains(*slot));
            let new: SlotSet = new.collect();
            let Some(node) = self.cluster.find(&before.id).filter(|_| !new.is_empty()) else {
                continue;
            };
            let (node, place) = (&mut self.cluster.nodes[node], &before.place);
            let limit = node.info_number("memory", "maxmemory")?;
            // A replica that takes over has the keys already.
            let coming = if before.replica_of.is_none() { sum(&new, &self.sizes).bytes } else { 0 };
            let needed = node.info_number("memory", "used_memory")? + coming;
            if limit > 0 && coming > 0 && needed as f64 > limit as f64 * SAFE_PART {
                let [needed, limit] = [needed, limit].map(|bytes| human(bytes as i64));
                risks.push(format!(
                    "{place} will need about {needed}, and its maxmemory is {limit}. It may evict \
                     keys or refuse the slots: raise maxmemory first."
                ));
            }
            let replicas = after.iter().filter(|other| other.replica_of == Some(at)).count() as u64;
            if let Some(wanted) = survey::lacks_replicas(node.session())?.filter(|n| *n > replicas)
            {
                risks.push(format!(
                    "{place} will refuse writes to its slots: min-replicas-to-write is {wanted}, \
                     and it will have {replicas} replicas. Add replicas (--cluster-replicas)."
                ));
            }
        }
        Ok(risks)
    }
}
