//! Reading and changing the directives at run time, for CONFIG GET and CONFIG SET.

use crate::Engine;
use tessera_config::SetContext;
use tessera_resp::Reply;
use tessera_table::Fail;

/// Replies with the directives that match. They are read afresh: a CONFIG SET just before counts.
pub fn show<P: AsRef<[u8]>>(engine: &Engine, patterns: &[P], is_proxied: bool, reply: &mut Reply) {
    let mut config = (*engine.config()).clone();
    // REPLICAOF and failovers change it, too.
    config.replication.replicaof = engine.host().followed();
    if is_proxied {
        (config.cluster.enabled, config.replication.replicaof) = (false, Default::default());
        config.general.databases = config.cluster.databases;
    }
    let found = config.get(patterns);
    reply.map(found.len());
    for (name, value) in found {
        reply.bulk(name.as_bytes());
        reply.bulk(&value);
    }
}

/// Sets directives, all or none: what can fail is prepared before anything changes.
pub(crate) fn change(
    engine: &Engine,
    pairs: &[(Vec<u8>, Vec<u8>)],
    context: SetContext,
) -> Result<(), Fail> {
    let mut config = (*engine.config()).clone();
    let changed = config.set(pairs, context).map_err(|error| Fail::text(error.to_string()))?;
    if changed.is_empty() {
        return Ok(());
    }
    let prepared = engine.host().prepare_config(&changed, &mut config);
    let change = prepared.map_err(|error| Fail::text(error.to_string()))?;
    engine.set_config(config);
    change.commit();
    Ok(())
}
