//! The cluster behind the proxy port, and the commands in which it differs from one server.

use crate::agree::{name, word};
use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, free_ports};
use crate::draw::Request;
use crate::harness::reply::Value;
use tessera_testkit::Wire;

/// Three primaries, and the proxy port of the first.
pub(crate) fn start() -> (UpCluster, u16) {
    let config = ["cluster-databases 16", "enable-debug-command yes"];
    let (cluster, port) = (UpCluster::start_as(TESSERA.as_ref(), 0, &config), free_ports(1));
    let mut wire = Wire::connect(cluster.ports()[0]).expect("it runs");
    assert_eq!(wire.say(&format!("CONFIG SET proxy-port {port}")).text(), "OK");
    (cluster, port)
}

/// Makes the second half of a sequence run at `maxmemory`, where nothing can be evicted.
pub(crate) fn fill_memory(sequence: &mut Vec<Request>) {
    let request = |line: &str| line.split(' ').map(|word| word.as_bytes().to_vec()).collect();
    let middle = sequence.len() / 2;
    sequence.splice(middle..middle, ["DISCARD", "CONFIG SET maxmemory 1"].map(request));
}

/// Whether the proxy port refuses a command that one server has. `docs/guides/proxy.md` names them.
pub(crate) fn is_refused(request: &Request) -> bool {
    ["MIGRATE", "REPLICAOF", "SLAVEOF", "SWAPDB"].contains(&name(request).as_str())
}

/// Whether both name an encoding. A value that has been copied between shards has the encoding that
/// RESTORE gives it, whatever its past.
pub(crate) fn is_of_a_copy(request: &Request, ours: &Value, theirs: &Value) -> bool {
    let is_asked = name(request) == "OBJECT" && word(request, 1) == "ENCODING";
    is_asked && matches!((ours, theirs), (Value::Bulk(..), Value::Bulk(..)))
}

/// Whether a full server has refused a command before it saw that the arguments are wrong. The
/// proxy port needs the keys and the timeout to find the shards, so it reports the arguments.
pub(crate) fn is_malformed_on_full_server(request: &Request, ours: &Value, theirs: &Value) -> bool {
    const PARSED_FIRST: &str = "BLMOVE BRPOPLPUSH MSETEX ZDIFFSTORE ZINTERSTORE ZUNIONSTORE";
    let begins = |reply: &Value, code: &[u8]| reply.is_error() && reply.bytes().starts_with(code);
    PARSED_FIRST.split(' ').any(|it| it == name(request))
        && begins(ours, b"ERR ")
        && begins(theirs, b"OOM ")
}
