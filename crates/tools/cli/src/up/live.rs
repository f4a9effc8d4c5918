//! `up --watch`: the view of `tessera cluster watch`, over the cluster that runs here.
//!
//! The nodes are looked after meanwhile as without it. Lines about them would spoil the screen, so
//! they come when a key has ended the view.

use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tessera_admin::watch::Watcher;

use super::command::{say, watch};
use super::scale::connecting;
use super::{Options, RunningCluster};
use crate::console::cluster::watch::watch_until;

/// Shows the cluster until a key ends the view, or `ended` says so.
pub(super) fn show(
    cluster: &mut RunningCluster,
    watcher: &mut Watcher,
    options: &Options,
    out: &mut dyn Write,
    ended: &dyn Fn() -> bool,
) {
    let seeds: Vec<SocketAddr> =
        cluster.nodes.iter().map(|node| (Ipv4Addr::LOCALHOST, node.port).into()).collect();
    let connecting = connecting(&cluster.nodes[0]);
    let (is_closed, is_over) = (AtomicBool::new(false), AtomicBool::new(false));
    let mut output = Vec::new();
    let shown = std::thread::scope(|scope| {
        let view = scope.spawn(|| {
            let shown = watch_until(&seeds, &connecting, &|| is_over.load(Relaxed));
            is_closed.store(true, Relaxed);
            shown.map_err(|failure| failure.to_string())
        });
        watch(cluster, watcher, options, &mut output, &|| ended() || is_closed.load(Relaxed));
        is_over.store(true, Relaxed);
        view.join().expect("it does not panic")
    });
    say(out, format_args!("{}", String::from_utf8_lossy(&output).trim_end()));
    if let Err(why) = shown {
        say(out, format_args!("The view has ended: {why}"));
    }
    if !ended() {
        say(out, format_args!("The cluster goes on. Ctrl-C stops all nodes."));
    }
}
