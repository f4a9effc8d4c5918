//! The dashboard of `up`. It runs on threads of this process, so it ends with it.
//!
//! The cluster works without it. So a dashboard that cannot start is only a line in the output.

use std::net::{Ipv4Addr, TcpListener};

use tessera_dashboard::Dashboard;

use super::process::shell_word;
use super::{Options, RunningCluster};
use crate::console::session::Failure;
use crate::dashboard::{actions, settings};

/// The port for browsers, if it is free. `tessera dashboard` has the one before it.
const PORT: u16 = 8462;

/// Starts it with actions on. Gives the line that tells the user of it.
pub(super) fn start(cluster: &RunningCluster, options: &Options) -> String {
    match serve(cluster, options) {
        Ok(url) if cluster.wants_password() => format!("Dashboard: {url} (user `default`)"),
        Ok(url) => format!("Dashboard: {url}"),
        Err(failure) => format!("There is no dashboard: {failure}"),
    }
}

fn serve(cluster: &RunningCluster, options: &Options) -> Result<String, Failure> {
    let connecting = super::scale::connecting(&cluster.nodes[0]);
    let mut settings = settings(&connecting)?;
    let mut actions = actions(Some(options.dir.join("backups")))?;
    // The plan in the directory has whole shards on consecutive ports, and no node of another's.
    actions.members_warning = Some(format!(
        "`tessera up` does not remember this. Its next start joins a removed node again, and \
         needs an added primary to be running. For a lasting change, run \
         `tessera up scale PRIMARIES --dir {}`.",
        shell_word(&std::path::absolute(&options.dir)?.display().to_string())
    ));
    settings.actions = Some(actions);
    let listen = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
    let listener = listen(PORT).or_else(|_| listen(0))?;
    let dashboard =
        Dashboard::new(settings, listener).map_err(|error| Failure::Said(error.to_string()))?;
    let url = dashboard.url().to_owned();
    std::thread::Builder::new().name("dashboard".to_owned()).spawn(move || dashboard.serve())?;
    Ok(url)
}
