//! Modes that move much data: whole snapshots, the stream of a primary, requests from a file.

pub(crate) mod pipe;
pub(crate) mod replica;
pub(crate) mod snapshot;

use tessera_client::snapshot::{End, Snapshot};
use tessera_client::{Connection, Reply};

use super::options::text;
use super::session::Failure;

/// Tells a primary what its replica can do; false: it does not know that.
fn replconf(connection: &mut Connection, what: &str, value: &str) -> Result<bool, Failure> {
    let reply = connection.ask(&["REPLCONF", what, value])?;
    if let Reply::Error(why) = &reply {
        eprintln!("REPLCONF {what} error: {}", text(why));
    }
    Ok(!matches!(reply, Reply::Error(_)))
}
