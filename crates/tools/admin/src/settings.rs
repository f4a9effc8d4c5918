//! A node's report about the shared settings. It has names and digests, and never a value.

use std::collections::BTreeMap;

use tessera_client::{Reply, info_field};

use crate::Query;

/// The report of a node that has `cluster-shared-settings yes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sharing {
    /// Sharing is suspended, since a member does not support it.
    pub(crate) is_mixed: bool,
    /// The id of its settings; `None`: it is not sharing any yet.
    pub(crate) id: Option<String>,
    /// The shared settings that it could not apply, and why.
    pub(crate) failed: BTreeMap<String, String>,
    /// The shared settings that were changed on this node alone.
    pub(crate) changed: Vec<String>,
    /// A digest of each user and non-default directive that is not shared; `None`: not reported.
    pub(crate) unshared: Option<BTreeMap<String, String>>,
}

impl Sharing {
    /// Asks the node with this CLUSTER INFO; `None`: it has sharing off.
    pub(crate) fn ask<Q: Query>(session: &mut Q, info: &str) -> Result<Option<Sharing>, Q::Error> {
        let state = info_field(info, "cluster_shared_settings").unwrap_or("no");
        if state == "no" {
            return Ok(None);
        }
        let id = if state == "yes" { info_field(info, "cluster_settings_id") } else { None };
        let status = session.ask(&["CONFIG", "SHARED", "STATUS"])?;
        let list = |name| status.field(name).and_then(Reply::array);
        Ok(Some(Sharing {
            is_mixed: state == "mixed",
            id: id.map(str::to_owned),
            failed: list("failed").map(pairs).unwrap_or_default(),
            changed: list("changed").unwrap_or_default().iter().filter_map(Reply::text).collect(),
            unshared: list("unshared").map(pairs),
        }))
    }
}

/// The texts of a map in RESP2.
pub fn pairs(items: &[Reply]) -> BTreeMap<String, String> {
    items.as_chunks::<2>().0.iter().filter_map(|pair| pair[0].text().zip(pair[1].text())).collect()
}
