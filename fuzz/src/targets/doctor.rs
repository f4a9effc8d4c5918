//! The replies from which `cluster doctor` learns of certificates and transactions in doubt.

use crate::Vary;
use tessera_admin::checkup::Checkup;
use tessera_admin::doctor::examine;
use tessera_admin::survey::{NodeStatus, Survey};
use tessera_client::{Reply, ReplyParser};

const INFO: &str = "# TLS\r\ntls_server_cert_serial:0A\r\n\
    tls_server_cert_expires_in_seconds:9223372036854775807\r\ntls_client_cert_serial:none\r\n\
    tls_ca_cert_serial:0B\r\ntls_ca_cert_expires_in_seconds:-5\r\n";

/// The fields of one entry of CLUSTER TRANSACTIONS.
const FIELDS: &str = "$2\r\nid\r\n$3\r\n7-1\r\n$6\r\nage-ms\r\n:5000\r\n\
    $12\r\ndecider-slot\r\n:16383\r\n$5\r\nslots\r\n*2\r\n:0\r\n:16383\r\n";

/// Replies to INFO tls and CLUSTER TRANSACTIONS. Each entry adds at most one finding.
pub fn doctor_replies(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let mut info = Vec::from(INFO);
    let heads = ["*1\r\n*8\r\n", "*1\r\n%4\r\n"];
    let mut transactions = [heads[vary.below(heads.len())], FIELDS].concat().into_bytes();
    if vary.flag() {
        info = vary.input(&[info]);
    } else {
        transactions = vary.input(&[transactions]);
    }
    let info = String::from_utf8_lossy(&info);
    let mut parser = ReplyParser::default();
    parser.feed(&transactions);
    let Ok(Some(reply)) = parser.next_reply() else { return };

    let entries = info.matches("_serial:").count() + reply.array().map_or(0, <[Reply]>::len);
    let least = count_findings(Checkup::default());
    let found = count_findings(Checkup::read(&info, &reply));
    assert!((least..=least + entries).contains(&found), "{found} findings for {entries} entries");
}

fn count_findings(checkup: Checkup) -> usize {
    let node = NodeStatus { checkup, ..NodeStatus::default() };
    examine(&Survey::of(vec![node], Vec::new(), true)).len()
}
