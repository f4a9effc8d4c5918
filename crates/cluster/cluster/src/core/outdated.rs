//! Refuses nodes of Tessera 0.2 and 0.3. On the bus, 0.1 cannot be told from Valkey.
//!
//! A refused node may be serving slots, or have the only copy of this node's data. So it counts
//! toward no majority, but it is never declared failed, and a restarted primary waits for it
//! (`lost_data.rs`). That lasts until it is upgraded or forgotten.

use super::Cluster;
use crate::bus::{Extension, Header, MessageFlags};
use crate::{LinkId, LogLevel, LogTopic};

/// The words of logs and errors about a node of a release that is no longer supported.
pub const OUTDATED: &str = "runs Tessera older than 0.4.0 and must be upgraded through 0.4.0";

impl Cluster {
    /// False if a ping comes from an unsupported release. Its link is then closed.
    pub(super) fn admits_release(
        &mut self,
        link: LinkId,
        header: &Header,
        extensions: &[Extension],
    ) -> bool {
        let flags = header.message_flags;
        let is_tessera = flags.contains(MessageFlags::DURABLE_WRITES);
        if !is_tessera || extensions.iter().any(|it| matches!(it, Extension::Status(_))) {
            if let Some(node) = self.nodes.get_mut(header.sender) {
                node.dialect.is_outdated = false;
            }
            return true;
        }
        // A missing status alone proves nothing, since a node's first ping has none. But from
        // 0.4.0 on, these extensions never come without one.
        let is_0_3 = extensions
            .iter()
            .any(|it| matches!(it, Extension::Voters(_) | Extension::Autopilot(_)));
        let is_0_2 =
            !flags.contains(MessageFlags::SLOT_VERSIONS) && self.context.config().slot_versions;
        if !is_0_3 && !is_0_2 {
            return true;
        }
        if let Some(node) = self.nodes.get_mut(header.sender) {
            node.dialect.is_outdated = true;
            // Its first ping may have been admitted.
            node.heartbeat.data_received = None;
        }
        let peer = header.ip.or_else(|| self.links.get(link)?.peer);
        let place = peer.map(|ip| format!(" at {}:{}", ip.to_canonical(), header.port));
        let (id, place) = (header.sender, place.unwrap_or_default());
        let text = format!("Cluster bus: refusing node {id}{place}, which {OUTDATED}.");
        self.context.log_limited(LogTopic::Handshake, LogLevel::Warning, text);
        self.close_link(link);
        false
    }
}
