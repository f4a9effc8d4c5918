//! The replies that show the shared settings, and how this node differs from them.

use super::entry::{self, Key};
use crate::Engine;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use tessera_config::{Config, glob_match};
use tessera_resp::Reply;

/// A question about the shared settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Report {
    /// The directives that match these patterns.
    Directives(Vec<Vec<u8>>),
    /// The users with these names; all, if there is no name.
    Users(Vec<Vec<u8>>),
    /// This node's failures and differences.
    Status,
}

impl Report {
    pub(crate) fn send_reply(&self, engine: &Engine, reply: &mut Reply) {
        let entries = engine.shared.state.lock().entries.clone();
        if *self == Report::Status {
            return status(engine, &entries, reply);
        }
        let chosen: Vec<_> = entries.iter().filter(|(key, _)| self.shows(key)).collect();
        reply.map(chosen.len());
        for (Key::Directive(name) | Key::User(name), stored) in chosen {
            reply.bulk(name);
            reply.bulk(entry::text(stored));
        }
    }

    fn shows(&self, key: &Key) -> bool {
        match (self, key) {
            (Report::Users(names), Key::User(name)) => names.is_empty() || names.contains(name),
            (Report::Directives(patterns), Key::Directive(name)) => {
                let matches = |name: &[u8]| patterns.iter().any(|it| glob_match(it, name, true));
                let aliases = key.shareable().map_or(&[][..], |it| it.spec.aliases);
                matches(name) || aliases.iter().any(|alias| matches(alias.as_bytes()))
            }
            _ => false,
        }
    }
}

fn status(engine: &Engine, entries: &BTreeMap<Key, Vec<u8>>, reply: &mut Reply) {
    let config = engine.config();
    let failures = engine.shared.state.lock().failures.clone();
    let mut texts = texts_in_effect(engine, &config);
    let mut changed = Vec::new();
    for (key, stored) in entries {
        let text = texts.remove(key).unwrap_or_default();
        if text != entry::text(stored) && !failures.contains_key(key) {
            changed.push(key);
        }
    }
    let defaults = config.defaults();
    texts.retain(|key, _| key.shareable().is_none_or(|it| !it.same(&config, &defaults)));
    reply.map(3);
    reply.bulk(b"failed");
    reply.map(failures.len());
    for (key, reason) in &failures {
        reply.bulk(key.to_string().as_bytes());
        reply.bulk(reason.as_bytes());
    }
    reply.bulk(b"changed");
    reply.array(changed.len());
    changed.iter().for_each(|key| reply.bulk(key.to_string().as_bytes()));
    reply.bulk(b"unshared");
    // An arbiter holds no data, so it need not be configured like the other nodes.
    if config.cluster.arbiter {
        return reply.null();
    }
    reply.map(texts.len());
    for (key, text) in &texts {
        reply.bulk(key.to_string().as_bytes());
        reply.bulk(fingerprint(&config, key, text).as_bytes());
    }
}

fn texts_in_effect(engine: &Engine, config: &Config) -> BTreeMap<Key, Vec<u8>> {
    let directives = tessera_config::directives().filter(|it| it.is_shareable());
    let directives = directives.map(|it| (Key::directive(it.name), it.text(config)));
    let accounts = engine.acl.all();
    let users = accounts.iter().map(|it| (Key::User(it.name.to_vec()), it.user().describe()));
    directives.chain(users).collect()
}

/// A digest for comparing nodes. Guessing a password from it takes the bus secret.
fn fingerprint(config: &Config, key: &Key, text: &[u8]) -> String {
    let secret = config.cluster.bus_secret.reveal().unwrap_or_default();
    let digest = Sha256::digest([secret, &key.encode(), text].join(&0));
    digest[..8].iter().map(|byte| format!("{byte:02x}")).collect()
}
