//! The context of every handler: the configuration, the time, randomness, and the outbox, into
//! which a handler puts what it wants done.

use crate::outbox::{Outbox, Save};
use crate::rng::Rng;
use crate::{Batch, ClusterConfig, Effect, LogLevel, LogTopic, NodesConf, Now, Unreadable};
use sha2::{Digest, Sha256};
use tessera_slot::{Millis, NodeId, RunToken};

/// How many durable saves unverified nodes may cause in a second.
const UNVERIFIED_SAVES: u32 = 10;

/// A step that a handler can ask for, to be taken before the current call returns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    /// `cluster_state` is judged again.
    State,
    /// The election is looked at.
    Election,
    /// The in-sync set of this node's shard is looked at.
    InSync,
    /// The rule and the voters are looked at.
    Voters,
    /// The shared settings are looked at.
    Settings,
    /// The driver is informed what has changed for commands.
    View,
    /// Others hear of a change by command. May stay for the next tick.
    Announce,
    /// nodes.conf is written, if it says something new.
    Write,
    /// The same as [`Step::View`], with the next tick.
    LaterView,
    /// Clients wait for what is saved durably in this call.
    Hurry,
    /// A client has asked for nodes.conf itself to be written.
    WriteFile,
}

/// A node's environment, such as its configuration, the time and randomness.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    config: ClusterConfig,
    /// The hash of the configured seeds, which every ping of autopilot carries.
    seeds_hash: u64,
    now: Now,
    rng: Rng,
    run: RunToken,
    out: Outbox,
    /// One for each [`Step`].
    wanted: [bool; 11],
    /// A change of nodes.conf that may be written at leisure waits for the next tick: the file
    /// names all nodes, and must not be made again for each packet.
    unsaved: bool,
    /// The beginning of a second, and the number of saves for unverified nodes in it.
    unverified_saves: (Millis, u32),
}

/// A hash of the `cluster-seeds`, whatever their order.
fn hash_of_seeds(config: &ClusterConfig) -> u64 {
    let of_one = |(host, port): &(String, u16)| {
        let digest = Sha256::new_with_prefix(host).chain_update(port.to_be_bytes()).finalize();
        u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
    };
    config.seeds.iter().map(of_one).fold(0, u64::wrapping_add)
}

impl Context {
    pub(crate) fn new(config: ClusterConfig, now: Now, rng: Rng) -> Context {
        let (out, wanted) = (Outbox::default(), [false; 11]);
        Context {
            seeds_hash: hash_of_seeds(&config),
            config,
            now,
            run: RunToken(rng.clone().next().rotate_left(17)),
            rng,
            out,
            wanted,
            unsaved: false,
            unverified_saves: (now.mono, 0),
        }
    }

    pub(crate) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    pub(crate) fn set_config(&mut self, config: ClusterConfig) {
        self.seeds_hash = hash_of_seeds(&config);
        self.config = config;
    }

    pub(crate) fn seeds_hash(&self) -> u64 {
        self.seeds_hash
    }

    /// The time of the current call, by the monotonic clock.
    pub(crate) fn now(&self) -> Millis {
        self.now.mono
    }

    /// The same by both clocks.
    pub(crate) fn clocks(&self) -> Now {
        self.now
    }

    pub(crate) fn set_now(&mut self, now: Now) {
        self.now = now;
    }

    /// This process.
    pub(crate) fn run(&self) -> RunToken {
        self.run
    }

    pub(crate) fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    pub(crate) fn push(&mut self, effect: Effect) {
        self.out.push(effect);
    }

    pub(crate) fn log(&mut self, level: LogLevel, text: impl Into<String>) {
        self.out.log(level, None, text.into());
    }

    /// A line that a stranger can cause.
    pub(crate) fn log_limited(
        &mut self,
        topic: LogTopic,
        level: LogLevel,
        text: impl Into<String>,
    ) {
        self.out.log(level, Some(topic), text.into());
    }

    /// Reports a message that is skipped because it cannot be read.
    pub(crate) fn log_unreadable(&mut self, subject: &str, sender: NodeId, why: Unreadable) {
        let text = format!("Cannot read the {subject} message of node {sender}: {why}.");
        self.log_limited(LogTopic::Packet, LogLevel::Warning, text);
    }

    /// Notes that something shown or stored has changed.
    pub(crate) fn changed(&mut self) {
        self.save_lazily();
        self.want(Step::InSync);
        self.want(Step::State);
        self.want(Step::View);
    }

    /// Notes that something is known of a node that no command is sent to yet. In a large cluster
    /// there may be thousands of such news in a second, so they are shown with the next tick.
    pub(crate) fn learned(&mut self) {
        self.save_lazily();
        self.want(Step::LaterView);
    }

    /// Notes that a promise (vote, epoch, role, ownership) has changed: nothing may be sent before
    /// it is on disk.
    pub(crate) fn changed_durably(&mut self) {
        self.changed();
        self.save_durably();
    }

    pub(crate) fn save_lazily(&mut self) {
        self.out.save(Save::Lazy);
    }

    pub(crate) fn save_durably(&mut self) {
        self.out.save(Save::Durable);
    }

    /// A save that a stranger can cause. It is durable unless there is a flood of them.
    pub(crate) fn save_for_unverified(&mut self) {
        let (since, count) = &mut self.unverified_saves;
        if self.now.mono.since(*since) >= 1000 {
            (*since, *count) = (self.now.mono, 0);
        }
        *count += 1;
        self.out.save(if *count <= UNVERIFIED_SAVES { Save::Durable } else { Save::Lazy });
    }

    pub(crate) fn want(&mut self, step: Step) {
        self.wanted[step as usize] = true;
    }

    /// Whether a step is wanted. From here on it no longer is.
    pub(crate) fn take_wanted(&mut self, step: Step) -> bool {
        std::mem::take(&mut self.wanted[step as usize])
    }

    /// Whether nodes.conf is to be written before the effects at hand are carried out, and if so,
    /// whether it must have reached the disk by then.
    pub(crate) fn take_save(&mut self) -> Option<Save> {
        let urgency = self.out.take_save();
        self.unsaved |= urgency != Save::No;
        let is_due = self.take_wanted(Step::Write) || urgency == Save::Durable;
        (is_due && self.take_unsaved()).then_some(urgency)
    }

    /// Whether nodes.conf says something that was not given yet to be written.
    pub(crate) fn take_unsaved(&mut self) -> bool {
        std::mem::take(&mut self.unsaved)
    }

    pub(crate) fn close_batch(&mut self, save: Option<NodesConf>) {
        self.out.close_batch(save);
    }

    pub(crate) fn next_batch(&mut self) -> Option<Batch> {
        self.out.pop()
    }
}
