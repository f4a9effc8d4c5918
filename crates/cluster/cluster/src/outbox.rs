//! Collects the effects of a call and puts them into the order in which they are safe.

use crate::{Batch, Effect, LogLevel, LogTopic, NodesConf};
use std::collections::VecDeque;
use tessera_slot::{SyncDuty, SyncRole};

/// How urgently nodes.conf must be written.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Save {
    #[default]
    No,
    Lazy,
    Durable,
}

/// Effects under way to the driver.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    /// Before slots change: log lines, promotion, pauses.
    before: Vec<Effect>,
    /// This node's rights: slots, routing.
    rights: Vec<Effect>,
    /// After slots have changed: dropped keys, a new primary.
    after: Vec<Effect>,
    /// Links and packets: other nodes learn of a change last.
    last: Vec<Effect>,
    bus: Vec<Effect>,
    save: Save,
    batches: VecDeque<Batch>,
}

impl Outbox {
    pub(crate) fn push(&mut self, effect: Effect) {
        let list = match effect {
            Effect::Log { .. }
            | Effect::SaveSettings(_)
            | Effect::Promote
            | Effect::Published { .. } => &mut self.before,
            Effect::PauseWrites { .. } => {
                // The end of a pause from earlier in this call would end this one.
                self.last.retain(|earlier| *earlier != Effect::ResumeWrites);
                &mut self.before
            }
            // Replies wait before a new primary serves. Any other duty needs the new role.
            Effect::InSync(SyncDuty { role: SyncRole::Starting, .. }) => {
                // A duty from earlier in this call would come after this one.
                self.last.retain(|earlier| !matches!(earlier, Effect::InSync(_)));
                &mut self.before
            }
            Effect::InSync(_)
            | Effect::RepeatMigrations(_)
            | Effect::CloseSlots(_)
            | Effect::CheckSlot(_)
            | Effect::SetAside(_)
            | Effect::ApplySettings { .. }
            | Effect::SettingsChanged { .. }
            | Effect::HoldLogins(_) => &mut self.last,
            Effect::SetSlots(_) | Effect::Routing(_) => &mut self.rights,
            Effect::DropKeys(_) | Effect::DropAllKeys | Effect::Follow { .. } => &mut self.after,
            // A former primary must be a replica before the writes that waited are looked at again.
            Effect::ResumeWrites => &mut self.last,
            Effect::OpenLink { .. }
            | Effect::CloseLink { .. }
            | Effect::LinkKnown { .. }
            | Effect::Resolve { .. }
            | Effect::Send { .. } => &mut self.bus,
        };
        list.push(effect);
    }

    pub(crate) fn log(&mut self, level: LogLevel, topic: Option<LogTopic>, text: String) {
        self.push(Effect::Log { level, text, topic });
    }

    pub(crate) fn save(&mut self, urgency: Save) {
        self.save = self.save.max(urgency);
    }

    pub(crate) fn take_save(&mut self) -> Save {
        std::mem::take(&mut self.save)
    }

    pub(crate) fn close_batch(&mut self, save: Option<NodesConf>) {
        let mut then = std::mem::take(&mut self.before);
        then.append(&mut self.rights);
        then.append(&mut self.after);
        then.append(&mut self.last);
        then.append(&mut self.bus);
        if save.is_some() || !then.is_empty() {
            self.batches.push_back(Batch { save, then });
        }
    }

    /// The oldest batch. A durable save takes the place of all later saves.
    pub(crate) fn pop(&mut self) -> Option<Batch> {
        let mut batch = self.batches.pop_front()?;
        if let Some(save) = batch.save.as_mut().filter(|save| save.durable) {
            let later = self.batches.iter_mut().filter_map(|batch| batch.save.take());
            save.way = later.filter(|it| it.durable).fold(save.way, |way, it| way.max(it.way));
        }
        Some(batch)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LinkId, SaveWay};
    use tessera_slot::NodeId;

    #[test]
    fn effects_leave_in_the_order_in_which_they_are_safe() {
        let follow =
            Effect::Follow { primary: NodeId([1; 20]), host: None, port: 1, from_elsewhere: false };
        let log = Effect::Log { level: LogLevel::Notice, text: String::new(), topic: None };
        let send = Effect::Send { link: LinkId::Outgoing(1), bytes: [7].as_slice().into() };
        // Writes that waited run as soon as they may: by then the node must know that it is a
        // replica, and of whom.
        let safe = [log, Effect::SetSlots(Vec::new()), follow, Effect::ResumeWrites, send];
        let mut outbox = Outbox::default();
        safe.iter().rev().for_each(|effect| outbox.push(effect.clone()));
        outbox.close_batch(None);
        assert_eq!(outbox.pop().expect("there are effects").then, safe);
    }

    #[test]
    fn a_durable_save_serves_the_later_batches() {
        use SaveWay::{Either, File, Journal};
        let mut outbox = Outbox::default();
        for (durable, way) in [(false, File), (true, Journal), (false, File), (true, Either)] {
            outbox.close_batch(Some(NodesConf { text: String::new(), durable, way }));
        }
        let batches = std::iter::from_fn(|| outbox.pop());
        let saves: Vec<_> = batches.map(|it| it.save.map(|it| (it.durable, it.way))).collect();
        assert_eq!(saves, [Some((false, File)), Some((true, Either)), None, None]);
    }
}
