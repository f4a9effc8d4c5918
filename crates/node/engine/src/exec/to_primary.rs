//! Outside cluster mode: a client which has said that it can be redirected (CLIENT CAPA redirect)
//! is sent from a replica to the primary.

use crate::context::Park;
use crate::exec::execute::Refusal;
use crate::{Engine, Mode, Session};
use tessera_table::{Fail, Flags};

/// The code word of such a reply.
pub(crate) const REDIRECT: &str = "REDIRECT";

/// Where a client of a replica is sent for the keys of a command with these flags. It waits
/// while this node fails over: that may still fail.
#[cold]
pub(crate) fn redirect_to_primary(
    engine: &Engine,
    flags: Flags,
    mode: Mode,
    session: &Session,
) -> Option<Refusal> {
    let is_data =
        flags.contains(Flags::WRITE) || flags.contains(Flags::READONLY) && !session.readonly;
    if mode.intersects(Mode::CLUSTER) || !is_data {
        return None;
    }
    let primary = engine.host().followed().0?;
    if mode.intersects(Mode::WRITES_PAUSED) {
        return Some(Refusal::Wait(Park::WritesPaused));
    }
    Some(Fail::text(format!("{REDIRECT} {}:{}", primary.host, primary.port)).into())
}
