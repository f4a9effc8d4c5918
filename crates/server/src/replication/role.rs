//! Changes of this node's role.

use crate::replication::receiver::Primary;
use crate::server::{Server, random_id};
use tessera_engine::Mode;

/// Follows a primary from now on, or becomes one (`None`). Returns when the old primary's stream is
/// no longer applied.
pub(crate) fn follow(server: &Server, primary: Option<Primary>) {
    let engine = &server.engine;
    let Some(primary) = primary else {
        if !engine.mode().any(Mode::REPLICA) {
            return;
        }
        server.follow.set(None);
        // From here on the data is what it is.
        let was_incomplete = server.follow.is_incomplete();
        server.follow.set_incomplete(false);
        let mut world = engine.keyspace.enter_exclusive();
        let aof = &server.persistence.aof;
        if engine.take_own_changes() && engine.log.is_active() {
            // The history does not tell of what was changed here: whoever has read it has other
            // data.
            engine.log.adopt(random_id(), engine.log.offset(), 0);
            aof.note_replaced(server, &mut world, None);
        } else if engine.log.is_active() {
            engine.log.shift_replication_id(random_id());
            if was_incomplete {
                // A full synchronisation has failed: the file is still that of the data before it.
                aof.note_replaced(server, &mut world, None);
            } else {
                aof.note_renamed(server, &mut world);
            }
        }
        for mode in [Mode::REPLICA, Mode::READ_ONLY] {
            engine.set_mode(mode, false);
        }
        drop(world);
        server.disconnect_replicas();
        crate::system::logging::set_role(false);
        server.adjust_oom_score();
        tracing::info!("PRIMARY MODE enabled");
        return;
    };
    // After this no client's write is under way.
    let world = engine.keyspace.enter_exclusive();
    server.forget_asking();
    engine.log.set_replicated(true);
    engine.set_mode(Mode::REPLICA, true);
    engine.set_mode(Mode::READ_ONLY, engine.config().replication.replica_read_only);
    drop(world);
    // A client that waits for acknowledgements of this node's own history waits in vain, and so
    // does one that waits for a key to change.
    server.wake_waiting();
    engine.unblock_all(0);
    engine.hand_imports_over();
    crate::system::logging::set_role(true);
    server.adjust_oom_score();
    server.follow.set(Some(primary));
}
