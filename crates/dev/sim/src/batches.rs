//! Requests between the effects of a batch.
//!
//! The server's control thread applies effects one by one while the I/O threads run commands. Here
//! the core stalls for a moment between two effects, and idle clients send requests meanwhile. As
//! in the server, commands wait during a batch that changes the node's role.

use crate::data::Node;
use crate::marks::Mark;
use crate::net::{CLIENTS, HostId};
use crate::simulation::{Happening, Simulation};
use std::collections::VecDeque;
use tessera_cluster::{Batch, Effect, LinkId};
use tessera_engine::Mode;

/// The length of a stall, in milliseconds: enough for a client to connect and send a request.
const STALL: u64 = 7;

/// Whether commands can observe an effect. A stall between two other effects shows nothing new.
fn is_visible(effect: &Effect) -> bool {
    !matches!(
        effect,
        Effect::OpenLink { .. }
            | Effect::CloseLink { .. }
            | Effect::LinkKnown { .. }
            | Effect::Send { .. }
            | Effect::Resolve { .. }
            | Effect::Log { .. }
            | Effect::SaveSettings(_)
            | Effect::ApplySettings { .. }
            | Effect::SettingsChanged { .. }
            | Effect::HoldLogins(_)
    )
}

impl Simulation {
    /// Carries out the effects of a batch, until the process stalls or a fault stops it.
    pub(crate) fn apply(&mut self, host: HostId, effects: Vec<Effect>) {
        let generation = self.hosts[host].generation;
        if effects.iter().any(Effect::changes_role) {
            self.set_changing_role(host, true);
        }
        let mut effects = VecDeque::from(effects);
        while let Some(effect) = effects.pop_front() {
            let was_visible = is_visible(&effect);
            match effect {
                Effect::Promote if effects.contains(&Effect::DropAllKeys) => {
                    self.stop_replicating(host)
                }
                effect => self.effect(host, effect),
            }
            if self.hosts[host].generation != generation {
                return;
            }
            let Some(next) = effects.front() else { break };
            let may_stall = self.stalls_batches && (was_visible || is_visible(next));
            if self.hosts[host].paused || may_stall && self.rng.one_in(3) {
                return self.stall(host, effects.into());
            }
        }
        self.set_changing_role(host, false);
    }

    fn stall(&mut self, host: HostId, rest: Vec<Effect>) {
        let Some(process) = &mut self.hosts[host].process else { return };
        process.saving = Some(Batch { save: None, then: rest });
        self.schedule(self.now + STALL, host, self.hosts[host].generation, Happening::Saved);
        self.hurry_client(host);
    }

    fn set_changing_role(&mut self, host: HostId, is_on: bool) {
        let Some(node) = self.hosts[host].node() else { return };
        if node.engine.mode().intersects(Mode::CHANGING_ROLE) == is_on {
            return;
        }
        node.engine.set_mode(Mode::CHANGING_ROLE, is_on);
        if !is_on && self.is_running(host) {
            self.with_node(host, Node::look_at_parked);
        }
    }

    /// Counts a packet if it brings a client's request to a stalled node.
    pub(crate) fn mark_request(&mut self, host: HostId, link: LinkId) {
        let waiting = self.hosts[host].process.as_ref().and_then(|it| it.saving.as_ref());
        if waiting.is_some_and(|batch| batch.save.is_none())
            && self.net.far_end(self.end(host, link)).is_some_and(|far| far.generation == CLIENTS)
        {
            self.marks.hit(Mark::RequestWithinBatch);
        }
    }
}
