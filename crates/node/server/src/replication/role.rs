//! Changes of this node's role.

use crate::replication::receiver::Primary;
use crate::server::{Server, random_id};
use tessera_cluster::{Cluster, ViewRole};
use tessera_config::Config;
use tessera_engine::Mode;

/// The primary that `replicaof` or nodes.conf names at the start.
pub(crate) fn initial_primary(config: &Config, core: Option<&Cluster>) -> Option<Primary> {
    if config.sentinel.is_some() {
        return None;
    }
    let Some(core) = core else {
        let address = config.replication.replicaof.0.as_ref()?;
        return Some(Primary { host: address.host.clone(), port: address.port, id: None });
    };
    let ViewRole::Replica(Some(id)) = core.role() else { return None };
    let view = core.routing_view()?;
    let node = view.nodes.iter().find(|node| node.id == id)?;
    let host = node.ip.map_or_else(String::new, |ip| ip.to_string());
    Some(Primary { host, port: node.client_port(config.tls.replication), id: Some(id) })
}

/// Follows a primary from now on, or becomes one (`None`). Returns when the old primary's stream is
/// no longer applied.
pub(crate) fn set_primary(server: &Server, primary: Option<Primary>) {
    let engine = &server.engine;
    let Some(primary) = primary else {
        if !engine.mode().intersects(Mode::REPLICA) {
            return;
        }
        server.receiver.set(None);
        // From here on the data is what it is.
        let was_incomplete = server.receiver.is_incomplete();
        server.receiver.set_incomplete(false);
        let mut global = engine.enter_exclusive();
        let aof = &server.persistence.aof;
        if engine.keys.replica.take_own_changes() && engine.log.is_active() {
            // The replication log does not tell of what was changed here: whoever has read it has
            // other data.
            engine.log.adopt(random_id(), engine.log.offset(), 0);
            aof.note_replaced(server, &mut global, None);
        } else if engine.log.is_active() {
            engine.log.shift_replication_id(random_id());
            if was_incomplete {
                // A full synchronization has failed: the file is still that of the data before it.
                aof.note_replaced(server, &mut global, None);
            } else {
                aof.note_renamed(server, &mut global);
            }
        }
        for mode in [Mode::REPLICA, Mode::READ_ONLY] {
            engine.set_mode(mode, false);
        }
        // The first write's reply must wait for the append-only file.
        server.look_at_commit();
        drop(global);
        server.disconnect_replicas();
        crate::system::logging::set_role(crate::system::logging::Role::Primary);
        server.adjust_oom_score();
        tracing::info!("PRIMARY MODE enabled");
        return;
    };
    // After this no client's write is under way.
    let global = engine.enter_exclusive();
    server.forget_asking();
    engine.log.set_replicated(true);
    engine.set_mode(Mode::REPLICA, true);
    engine.set_mode(Mode::READ_ONLY, engine.config().replication.replica_read_only);
    drop(global);
    server.look_at_commit();
    // A client that waits for acknowledgements of this node's own replication log waits in vain,
    // and so does one that waits for a key to change.
    server.wake_waiting();
    engine.unblock_all(0);
    engine.leave_imports_to_primary();
    crate::system::logging::set_role(crate::system::logging::Role::Replica);
    server.adjust_oom_score();
    server.receiver.set(Some(primary));
}
