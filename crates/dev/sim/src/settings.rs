//! Shared settings: their file, the operators who change them, and the oracle.
//!
//! A change appends its ticket to a value, so each value tells its whole history.

use crate::marks::Mark;
use crate::net::HostId;
use crate::process::SaveFault;
use crate::simulation::{Happening, Simulation};
use std::collections::BTreeMap;
use tessera_cluster::{
    AUTOPILOT_KEY, ChangeError, Edit, Event, OWN_TICKET, Revision, SettingsSave,
};

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

/// The shared settings of a process.
#[derive(Debug, Default)]
pub(crate) struct Applied {
    values: Values,
    /// The values that were confirmed when the process started.
    awaited: Values,
    holds_logins: bool,
    has_found_no_majority: bool,
}

#[derive(Debug)]
struct Request {
    key: Vec<u8>,
    value: Vec<u8>,
    outcome: Option<Result<(), ChangeError>>,
}

/// Every change so far.
#[derive(Debug, Default)]
pub(crate) struct SettingsOracle {
    /// The requests by their tickets.
    requests: Vec<Request>,
    /// The longest value that any node has applied.
    longest: Values,
    /// The longest value whose change was answered with OK.
    confirmed: Values,
}

impl SettingsOracle {
    /// The settings of a process that starts now.
    pub(crate) fn at_start(&self) -> Applied {
        Applied { awaited: self.confirmed.clone(), ..Applied::default() }
    }
}

/// Notes a value, and returns whether it shares its history with the longest one so far.
fn extend(longest: &mut Values, key: &[u8], value: &[u8]) -> bool {
    let known = longest.entry(key.to_vec()).or_default();
    if value.starts_with(known) {
        *known = value.to_vec();
    }
    known.starts_with(value)
}

fn includes(values: &Values, key: &[u8], value: &[u8]) -> bool {
    values.get(key).is_some_and(|known| known.starts_with(value))
}

impl Simulation {
    /// An operator changes a setting on a host. Returns the ticket, if a process runs there.
    pub fn change_setting(&mut self, host: HostId, key: &str) -> Option<u64> {
        let ticket = self.settings.requests.len() as u64;
        let expected = self.cluster(host)?.settings().get(key.as_bytes()).cloned();
        self.note(host, format!("The operator changes {key} with ticket {ticket}"));
        let mut value = expected.clone().unwrap_or_default();
        value.extend(format!("{ticket},").bytes());
        self.settings.requests.push(Request {
            key: key.into(),
            value: value.clone(),
            outcome: None,
        });
        let edits = vec![Edit { key: key.into(), expected, value: Some(value) }];
        self.deliver(host, Event::ChangeSettings { ticket, edits });
        Some(ticket)
    }

    /// Replaces autopilot's record, as a node of another release would.
    pub fn store_autopilot_record(&mut self, host: HostId, record: Vec<u8>) {
        let key = AUTOPILOT_KEY.to_vec();
        let expected = self.cluster(host).and_then(|it| it.settings().get(&key).cloned());
        let edits = vec![Edit { key, expected, value: Some(record) }];
        self.deliver(host, Event::ChangeSettings { ticket: OWN_TICKET, edits });
    }

    /// The reply to a change, once there is one.
    pub fn outcome_of(&self, ticket: u64) -> Option<Result<(), ChangeError>> {
        self.settings.requests[ticket as usize].outcome
    }

    /// Whether the node of a host accepts logins, and has applied all that any node has.
    pub fn has_all_settings(&self, host: HostId) -> bool {
        let applied = self.hosts[host].process.as_ref().map(|process| &process.settings);
        applied.is_some_and(|it| !it.holds_logins && it.values == self.settings.longest)
    }

    /// The changes so far need not reach every node, as after a recovery.
    pub fn forget_confirmed_settings(&mut self) {
        self.settings.confirmed.clear();
    }

    /// Checks that no change has taken effect which was refused with "nothing was changed".
    ///
    /// # Panics
    /// If one has.
    pub fn check_refused_settings(&self) {
        for (ticket, Request { key, value, outcome }) in self.settings.requests.iter().enumerate() {
            let may_be_committed = matches!(
                outcome,
                None | Some(Ok(()) | Err(ChangeError::Unknown | ChangeError::NotApplied(_)))
            );
            let is_committed = includes(&self.settings.longest, key, value);
            assert!(may_be_committed || !is_committed, "{ticket} was refused, seed {}", self.seed);
        }
    }

    /// Writes the file. A process that dies before it is done leaves half of an append.
    pub(crate) fn save_settings(&mut self, host: HostId, save: SettingsSave) {
        let fault = self.hosts[host].save_fault.take();
        let is_torn = fault == Some(SaveFault::Before);
        let file = &mut self.hosts[host].disk.settings;
        match save {
            SettingsSave::Append(bytes) if is_torn => file.extend(&bytes[..bytes.len() / 2]),
            SettingsSave::Append(bytes) => file.extend(bytes),
            SettingsSave::Replace(_) if is_torn => {}
            SettingsSave::Replace(bytes) => *file = bytes,
        }
        if fault.is_some() {
            self.kill(host);
        }
    }

    pub(crate) fn apply_settings(
        &mut self,
        host: HostId,
        revision: Revision,
        changes: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    ) {
        let Some(process) = &mut self.hosts[host].process else { return };
        for (key, value) in changes.into_iter().filter(|(key, _)| key != AUTOPILOT_KEY) {
            let value = value.unwrap_or_default();
            let has_one_history = extend(&mut self.settings.longest, &key, &value);
            assert!(has_one_history, "host {host} applies another history, seed {}", self.seed);
            process.settings.values.insert(key, value);
        }
        let applied = Happening::Event(Event::SettingsApplied(revision));
        self.schedule(self.now + 1, host, self.hosts[host].generation, applied);
    }

    pub(crate) fn answer_change(
        &mut self,
        host: HostId,
        ticket: u64,
        outcome: Result<(), ChangeError>,
    ) {
        self.note(host, format!("Ticket {ticket}: {outcome:?}"));
        let Request { key, value, outcome: noted } = &mut self.settings.requests[ticket as usize];
        assert_eq!(noted.replace(outcome), None, "{ticket} is answered twice, seed {}", self.seed);
        match outcome {
            Ok(()) => {
                let is_applied = includes(&self.settings.longest, key, value);
                assert!(is_applied, "{ticket} is confirmed but not applied, seed {}", self.seed);
                extend(&mut self.settings.confirmed, key, value);
                self.marks.hit(Mark::SettingChanged);
            }
            Err(ChangeError::Conflict) => self.marks.hit(Mark::SettingsConflict),
            Err(_) => {}
        }
    }

    pub(crate) fn note_saved_copy(&mut self, host: HostId) {
        if let Some(process) = &mut self.hosts[host].process {
            process.settings.has_found_no_majority = true;
        }
    }

    /// A node that accepts logins again must have every change that was confirmed before its start.
    pub(crate) fn hold_logins(&mut self, host: HostId, is_held: bool) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let applied = &mut process.settings;
        applied.holds_logins = is_held;
        let has_all =
            applied.awaited.iter().all(|(key, value)| includes(&applied.values, key, value));
        assert!(
            is_held || has_all || applied.has_found_no_majority,
            "host {host} accepts logins with old settings, seed {}",
            self.seed
        );
    }
}
