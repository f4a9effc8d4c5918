//! The clients of a scripted scenario. Each sends one command, and waits for as long as it takes.

use crate::net::HostId;
use crate::simulation::Simulation;
use tessera_cluster::LinkId;

/// A command that was sent over a connection of its own.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    host: HostId,
    link: LinkId,
}

impl Simulation {
    /// Sends a command to a host's normal port, or to its proxy port.
    ///
    /// # Panics
    /// If no process runs there.
    pub fn call(&mut self, host: HostId, line: &str, is_proxied: bool) -> Call {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let mut call = None;
        self.with_node(host, |node, ctx| {
            let link = node.fresh_link();
            node.timed_replies.insert(link, Vec::new());
            let conn = node.accepted(link, ctx);
            if is_proxied {
                conn.session.be_proxied();
            }
            node.received(link, &super::encoded(&words), ctx);
            call = Some(Call { host, link });
        });
        call.expect("the host runs")
    }

    /// The reply to a call; `None`: none has come yet.
    pub fn reply_of(&self, call: Call) -> Option<String> {
        let bytes = self.hosts[call.host].node()?.timed_replies.get(&call.link)?;
        (!bytes.is_empty()).then(|| String::from_utf8_lossy(bytes).into_owned())
    }
}
