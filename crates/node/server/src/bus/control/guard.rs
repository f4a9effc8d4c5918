//! Tells the core whom to believe on the bus, whenever the passwords or the directives change.

use super::Control;
use crate::bus::ClusterHandle;
use crate::server::random_bytes;
use std::sync::Arc;
use tessera_cluster::{Event, Guard, LinkDownReason};
use tessera_config::Config;
use tessera_engine::Engine;

impl Control {
    /// Follows changes of the users and the directives. It runs before the core gets any packet.
    pub(super) fn update_admission(&mut self, cluster: &ClusterHandle) {
        let engine = &self.server.engine;
        let (config, users) = (engine.config(), engine.acl.changes());
        let is_checked = |it: &(Arc<Config>, u64)| Arc::ptr_eq(&it.0, &config) && it.1 == users;
        if self.checked_by.as_ref().is_some_and(is_checked) {
            return;
        }
        cluster.event(Event::Guard(Box::new(guard(engine, &config))));
        self.close_revoked_links(cluster, &config);
        self.checked_by = Some((config, users));
    }

    /// Closes the links that `cluster-bus-secret` and `cluster-bus-trusted` no longer admit. The
    /// core ignores their packets that are still queued, and connects to its nodes again.
    fn close_revoked_links(&mut self, cluster: &ClusterHandle, config: &Config) {
        let revoked = self.links.iter().filter(|(_, link)| !link.admission.holds(config));
        let reason = LinkDownReason::Other;
        let ends: Vec<Event> = revoked.map(|(&link, _)| Event::LinkDown { link, reason }).collect();
        self.pass_on(cluster, ends);
    }
}

fn guard(engine: &Engine, config: &Config) -> Guard {
    if config.cluster.bus_secret.reveal().is_some() {
        // Only links that are sealed or trusted reach the core.
        return Guard::default();
    }
    let passwords = engine.acl.passwords_for_meet();
    // Where operators log in with certificates alone, the certificate of a link is its proof.
    let has_only_certificates = passwords.is_empty() && config.tls.cluster;
    let is_protected = config.network.protected_mode && !engine.acl.admits_everybody();
    Guard {
        is_on: is_protected && !has_only_certificates,
        passwords,
        trusted: config.cluster.bus_trusted.to_vec(),
        random: random_bytes(),
    }
}
