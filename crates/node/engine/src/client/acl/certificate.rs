//! Clients that are a user by the certificate which they have shown (`tls-auth-clients-user`).

use super::log::{Context, Entry, Reason};
use crate::stats::ThreadStats;
use crate::{Engine, Session};
use tessera_slot::Millis;

/// The client begins to act for the first of these names that is a user's who may log in. If
/// there is none, it stays the default user, and ACL LOG has the first name. Whether there is.
pub fn log_in_by_certificate(
    engine: &Engine,
    session: &mut Session,
    names: &[Vec<u8>],
    stats: &ThreadStats,
    now: Millis,
) -> bool {
    let may_log_in = |name: &[u8]| {
        let account = engine.acl.get(name)?;
        account.user().is_on.then_some(account)
    };
    let mut accounts = names.iter().filter_map(|name| may_log_in(name));
    if accounts.any(|account| engine.acl.act_for(session, account)) {
        return true;
    }
    stats.bump(|stats| &stats.denied_certificates, 1);
    let entry = Entry {
        reason: Reason::Certificate,
        context: Context::Toplevel,
        object: Vec::new(),
        user: names.first().cloned().unwrap_or_default(),
        client: session.info.line(now.0),
    };
    engine.acl.log.add(entry, now, engine.config().general.acllog_max_len);
    false
}
