//! Named voters: passes their register between pings and `voters/`, and acts on what follows.

use super::{Cluster, CommandError};
use crate::bus::Extension;
use crate::context::Step;
use crate::node::{Node, Support};
use crate::voters::{self, Announcement, Electorate, VoterRule};
use crate::{LogLevel, Unreadable};
use tessera_slot::NodeId;

impl Cluster {
    /// The rule and the voters that this node follows.
    pub fn electorate(&self) -> &Electorate {
        self.nodes.electorate()
    }

    /// Whether this node sees no change of the voters or of its shard's witnesses that is due.
    pub fn are_voters_settled(&self) -> bool {
        self.voters.is_settled(&self.nodes, &self.context)
            && (!self.shares_settings() || self.settings.is_settled(&self.nodes, &self.context))
            && !self.in_sync.is_changing_witnesses(&self.nodes, &self.context)
    }

    /// Whether this node is an arbiter that has slots or a primary, and so must not start.
    pub fn is_arbiter_with_data(&self) -> bool {
        let me = self.nodes.me();
        me.announced.is_arbiter && (me.is_replica() || !self.is_shard_empty() || me.serves_slots())
    }

    pub(super) fn announcement_for(&self, receiver: &Node) -> Option<Extension> {
        if receiver.dialect.named_voters != Support::Yes {
            return None;
        }
        let own = self.nodes.me().announced.voting.as_ref()?;
        Some(Extension::Voters(own.to_text(self.voters.register.text())))
    }

    /// Takes the announcement in a known node's ping, before that is answered.
    pub(super) fn take_announcement(&mut self, sender: NodeId, extensions: &[Extension]) {
        let text = extensions.iter().find_map(|extension| match extension {
            Extension::Voters(text) => Some(text.as_str()),
            _ => None,
        });
        let found = text.and_then(Announcement::parse);
        if text.is_some() && found.is_none() {
            self.context.log_unreadable("voters", sender, Unreadable::Malformed);
        }
        let Some(node) = self.nodes.get_mut(sender) else { return };
        // The first ping after a restart has no extensions.
        if extensions.is_empty() && !node.lacks_named_voters() {
            return;
        }
        let (announcement, register) = found.unzip();
        node.announced.voting = announcement;
        if let Some(text) = register {
            self.voters.take(sender, text, &mut self.context);
            self.follow_register();
        }
    }

    pub(super) fn update_announcement(&mut self) {
        if self.nodes.me().lacks_named_voters() {
            return;
        }
        self.nodes.me_mut().failover.has_cluster_id = self.voters.cluster_id.is_some();
        self.nodes.me_mut().failover.needs_voters = self.in_sync.needs_voters(self.nodes.me());
        let own = voters::own_announcement(&self.nodes, &self.context);
        let wants = own.wants;
        let before = self.nodes.me_mut().announced.voting.replace(own);
        if before.is_some_and(|it| it.wants != wants) && self.voters.register.record().is_some() {
            self.context.want(Step::Announce);
        }
    }

    /// Takes the steps of the voters' register that are due.
    pub(super) fn run_voters(&mut self) {
        self.update_announcement();
        self.complete_takeover();
        let asked = self.voters.proceed(&self.nodes, &mut self.context);
        self.follow_register();
        asked.into_iter().for_each(|id| self.ping(id));
    }

    /// Saves a changed register, and counts votes by its record from now on.
    pub(super) fn follow_register(&mut self) {
        if !self.voters.register.take_change() {
            return;
        }
        self.context.changed_durably();
        let electorate = self.voters.electorate();
        if electorate == *self.nodes.electorate() {
            return;
        }
        let text = match electorate.rule {
            VoterRule::Primaries => "The primaries vote, as in Redis.".to_owned(),
            VoterRule::Switching => {
                "The rule is changing: primaries and named voters vote.".to_owned()
            }
            VoterRule::Named if electorate.joining.is_empty() => {
                format!("The voters are {}", self.names_of(&electorate.voters))
            }
            VoterRule::Named => {
                format!("Changing the voters to {}", self.names_of(&electorate.joining))
            }
        };
        self.context.log(LogLevel::Notice, text);
        self.nodes.set_electorate(electorate);
        // The former voters may have elected another candidate in the same epoch.
        self.election.withdraw();
        self.context.want(Step::Election);
        for id in self.nodes.suspected().map(|node| node.id).collect::<Vec<_>>() {
            let quorum = self.nodes.least_votes();
            let finding = self.detection().fail_if_agreed(id, quorum);
            self.act_on_finding(id, finding);
        }
    }

    /// Whether a node is a voter, as a filter for broadcasts.
    pub(super) fn voter_filter(&self) -> impl Fn(&Node) -> bool + use<> {
        let electorate = self.nodes.electorate().clone();
        move |node| electorate.includes(node)
    }

    /// CLUSTER RECOVER: this node replaces the voters that have lost their majority.
    pub(super) fn recover(&mut self) -> Result<(), CommandError> {
        let has_voters = self.voters.register.reaches_quorum(&self.nodes, &self.context);
        if !has_voters {
            self.recover_voters();
        }
        let has_recovered_settings = self.settings.recover(&self.nodes, &mut self.context);
        if has_voters && !has_recovered_settings {
            return Err(CommandError::HasMajority);
        }
        Ok(())
    }

    fn recover_voters(&mut self) {
        let text = "Replacing the voters without their majority, on an operator's command. If they \
                    still run, the cluster is split in two and one part will lose its writes.";
        self.context.log(LogLevel::Warning, text);
        self.voters.register.recover(self.nodes.my_id());
        self.follow_register();
        self.context.want(Step::Voters);
    }

    /// An operator has promoted this node without an election.
    pub(super) fn note_takeover(&mut self) {
        if !self.nodes.follows_redis_rule() {
            self.voters.takeover_at = Some(self.context.now());
            self.ping_all(self.voter_filter());
        }
    }

    /// Under Redis' rule a cluster serves again when TAKEOVER has replaced most primaries. To keep
    /// that procedure working, such a majority replaces voters that have been lost with them.
    fn complete_takeover(&mut self) {
        let Some(since) = self.voters.takeover_at else { return };
        let nodes = &self.nodes;
        let has_replied =
            |it: &Node| it.id == nodes.my_id() || it.heartbeat.pong_received > Some(since);
        let is_reached = |node: &Node| nodes.reaches(node.id, &self.context);
        if nodes.follows_redis_rule() || nodes.is_quorum(has_replied) {
            self.voters.takeover_at = None;
        } else if !nodes.is_quorum(|node| node.is_healthy() || is_reached(node))
            && nodes.is_majority_of_primaries(is_reached)
        {
            self.voters.takeover_at = None;
            self.recover_voters();
        }
    }
}
