//! The control thread's part in the shared settings: it saves them, and passes the rest on.

use super::saving::SAVE_RETRY;
use super::{Control, Work};
use crate::background::deferred::SettingsTask;
use crate::system::logging::Limit;
use crate::system::time;
use std::collections::VecDeque;
use tessera_cluster::Effect;
use tessera_config::table::cluster::ClusterConfigSave;

/// A failure is logged again after this long, in milliseconds.
const RELOG: u64 = 10_000;

impl Control {
    /// Saves the settings of all this work with one sync, before any of it is done. A failure is
    /// treated as in [`Control::save`], and so is the result.
    pub(super) fn save_settings(&mut self, all: &VecDeque<Work>) -> bool {
        let Some(file) = &mut self.settings else { return true };
        let mut has_changed = false;
        for effect in all.iter().flat_map(Work::effects) {
            if let Effect::SaveSettings(save) = effect {
                file.add(save);
                has_changed = true;
            }
        }
        if !has_changed {
            return true;
        }
        while !self.flush_settings() {
            if self.quit.is_set() {
                self.saving.has_failed = true;
                return false;
            }
            let behavior = self.server.engine.config().cluster.config_save_behavior;
            if behavior == ClusterConfigSave::BestEffort {
                break;
            }
            std::thread::sleep(SAVE_RETRY);
        }
        true
    }

    /// Writes the settings that are not on disk yet. True on success.
    pub(super) fn flush_settings(&mut self) -> bool {
        static COMPLAINTS: Limit = Limit::new(1, RELOG);
        if self.must_keep_file() {
            return true;
        }
        let Some(file) = &mut self.settings else { return true };
        let Err(error) = file.flush() else { return true };
        if COMPLAINTS.admit(time::monotonic()).is_some() {
            tracing::warn!("Can't update {}, trying again: {error}", file.path.display());
        }
        false
    }

    /// Hands an effect to the thread that changes users and directives.
    pub(super) fn pass_on_settings(&self, effect: Effect) {
        let queue = &self.server.deferred;
        match effect {
            Effect::ApplySettings { revision, changes } => {
                queue.push_settings(SettingsTask::Apply { revision, changes });
            }
            Effect::SettingsChanged { ticket, outcome } => {
                queue.push_settings(SettingsTask::Finish { ticket, outcome });
            }
            Effect::HoldLogins(true) => queue.hold_logins(&self.server.engine),
            Effect::HoldLogins(false) => queue.push_settings(SettingsTask::AdmitLogins),
            _ => unreachable!("the effect is not for that thread"),
        }
    }
}
