//! Tries the logins that nodes use for each other.
//!
//! A wrong `primaryauth` shows only at the next connection, which is usually during a failure.

use std::collections::{BTreeMap, BTreeSet};

use tessera_client::Reply;
use tessera_client::cluster::{Connector, LinkError};

use super::Context;
use super::nodes::{LiveCluster, Node};
use crate::concurrent;
use crate::survey::Survey;

/// A node's `primaryuser` and `primaryauth`. Without a password it does not log in.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Login {
    pub(super) user: Vec<u8>,
    pub(super) password: Vec<u8>,
}

impl Login {
    /// `None`: the node does not report it, or may be logged in by its certificate.
    fn ask(node: &mut Node) -> Option<Login> {
        let words = ["CONFIG", "GET", "masteruser", "masterauth", "tls-auth-clients-user"];
        let reply = node.try_ask(&words).ok()?;
        let value = |name| reply.field(name).and_then(Reply::bytes);
        let login = Login {
            user: value("masteruser").unwrap_or_default().to_vec(),
            password: value("masterauth")?.to_vec(),
        };
        let uses_certificates = value("tls-auth-clients-user").is_some_and(|it| it != b"off");
        (!uses_certificates || !login.password.is_empty()).then_some(login)
    }

    /// Whether a node refuses it. Any other failure proves nothing.
    pub(super) fn is_refused_by(&self, connector: &Connector, node: &Node) -> bool {
        if self.password.is_empty() && connector.password.is_none() {
            return false;
        }
        let connector = Connector {
            user: Some(self.user.clone()).filter(|user| !user.is_empty()),
            password: Some(self.password.clone()).filter(|password| !password.is_empty()),
            ..connector.clone()
        };
        let reply = connector.open(&node.host, node.port).and_then(|mut link| link.call(&["PING"]));
        let Err(LinkError::Login(refusal) | LinkError::Refused(refusal)) = reply else {
            return false;
        };
        ["WRONGPASS", "NOAUTH", "ERR AUTH"].iter().any(|code| refusal.reply.starts_with(code))
    }
}

/// Marks the nodes of the survey whose current login is refused.
pub(super) fn check(cx: &Context<'_>, cluster: &mut LiveCluster, survey: &mut Survey) {
    let connector = &cx.connector;
    check_with(cluster, survey, |_| (), |login, node| login.is_refused_by(connector, node));
}

/// The same for the logins after a change. Each node of a shard may become its primary, so each
/// must accept the logins of the others. A node that is alone tries its own, if it has one.
pub(super) fn check_with(
    cluster: &mut LiveCluster,
    survey: &mut Survey,
    change: impl Fn(&mut Login),
    is_refused: impl Fn(&Login, &Node) -> bool + Sync,
) {
    let mut logins = concurrent::each(&mut cluster.nodes, Login::ask);
    logins.iter_mut().flatten().for_each(change);
    let mut shards: BTreeMap<&str, Vec<(&Node, Option<Login>)>> = BTreeMap::new();
    for (node, login) in cluster.nodes.iter().zip(logins).filter(|(node, _)| !node.is_arbiter()) {
        shards.entry(node.primary.as_ref().unwrap_or(&node.id)).or_default().push((node, login));
    }
    let mut trials = Vec::new();
    for members in shards.values() {
        for (target, _) in members {
            let mut users: BTreeMap<&Login, Vec<&str>> = BTreeMap::new();
            for (node, login) in members {
                let Some(login) = login else { continue };
                if node.id != target.id || (members.len() == 1 && !login.password.is_empty()) {
                    users.entry(login).or_default().push(&node.id);
                }
            }
            trials.extend(users.into_iter().map(|(login, ids)| (*target, login, ids)));
        }
    }
    let outcomes = concurrent::each(&trials, |(target, login, _)| is_refused(login, target));
    let failed = trials.iter().zip(outcomes).filter(|(_, is_refused)| *is_refused);
    let refused: BTreeSet<&str> = failed.flat_map(|((.., ids), _)| ids).copied().collect();
    for status in &mut survey.nodes {
        status.checkup.is_login_refused = refused.contains(status.id.as_str());
    }
}
