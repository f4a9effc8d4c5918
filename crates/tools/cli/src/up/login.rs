//! The credentials with which `up` logs in to a node, from that node's files.

use tessera_engine::SavedSettings;

use super::directory::NodeFiles;
use super::process::{configured, password};

/// The arguments of AUTH; `None`: not needed.
pub(super) struct Login {
    pub(super) user: Option<Vec<u8>>,
    pub(super) password: Option<Vec<u8>>,
}

impl Login {
    /// The shared settings outrank redis.conf, as they do in the node.
    pub(super) fn of(files: &NodeFiles) -> Login {
        let own = || (Vec::new(), password(files).unwrap_or_default());
        let (user, password) = shared(files).unwrap_or_else(own);
        let if_needed = |word: Vec<u8>| (!word.is_empty()).then_some(word);
        Login { user: if_needed(user), password: if_needed(password) }
    }
}

fn shared(files: &NodeFiles) -> Option<(Vec<u8>, Vec<u8>)> {
    if !configured(files, "cluster-shared-settings")?.eq_ignore_ascii_case(b"yes") {
        return None;
    }
    let file = std::fs::read(files.dir.join("nodes.conf.settings")).ok()?;
    tessera_commands::install();
    SavedSettings::read(&file).ok()?.login()
}
