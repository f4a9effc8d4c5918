//! The state that all watches share: the time, the settings, the epoch, and the effects so far.

use crate::address::{Address, Names, is_host};
use crate::scripts::Scripts;
use crate::settings::{Globals, Options, Periods};
use crate::{Effect, Level};
use tessera_slot::{Epoch, Millis};

/// One message raises the current epoch by this at most, so that none can use up all epochs.
const EPOCH_STEP_MAX: u64 = 1 << 32;

/// The points at which SENTINEL SIMULATE-FAILURE ends the process.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Crashes {
    pub(crate) after_election: bool,
    pub(crate) after_promotion: bool,
}

#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) now: Millis,
    pub(crate) id: String,
    pub(crate) epoch: Epoch,
    pub(crate) options: Options,
    pub(crate) globals: Globals,
    pub(crate) periods: Periods,
    pub(crate) crashes: Crashes,
    /// Since when no action is taken, because the clock has jumped or the process was halted.
    pub(crate) tilt_since: Option<Millis>,
    /// Whether the file lacks a change.
    pub(crate) is_unsaved: bool,
    /// Whether the client of the present command has logged in as Sentinels do.
    pub(crate) is_client_trusted: bool,
    pub(crate) names: Names,
    pub(crate) scripts: Scripts,
    pub(crate) effects: Vec<Effect>,
    serial: u64,
    random: u64,
}

impl Context {
    pub(crate) fn new(options: Options, now: Millis) -> Context {
        Context {
            now,
            id: options.new_id.clone(),
            epoch: Epoch(0),
            random: options.seed,
            options,
            globals: Globals::default(),
            periods: Periods::DEFAULT,
            crashes: Crashes::default(),
            tilt_since: None,
            is_unsaved: true,
            is_client_trusted: false,
            names: Names::default(),
            scripts: Scripts::default(),
            effects: Vec::new(),
            serial: 0,
        }
    }

    /// The password with which Sentinels log in to each other; empty if there is none.
    pub(crate) fn peer_password(&self) -> &[u8] {
        match self.globals.login.password.as_slice() {
            [] => &self.options.password,
            password => password,
        }
    }

    /// A number that no other call gives.
    pub(crate) fn serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// A random number below `bound`, by Knuth's linear congruential generator.
    pub(crate) fn random_below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.random >> 33) % bound
    }

    /// The milliseconds since a moment.
    pub(crate) fn since(&self, moment: Millis) -> u64 {
        self.now.since(moment)
    }

    /// Whether something that is done once in a period is due.
    pub(crate) fn is_due(&self, last: Option<Millis>, period: u64) -> bool {
        last.is_none_or(|last| self.since(last) >= period)
    }

    pub(crate) fn log(&mut self, level: Level, text: impl Into<String>) {
        self.effects.push(Effect::Log(level, text.into()));
    }

    /// Logs an event, and tells it to clients.
    pub(crate) fn announce(&mut self, level: Level, channel: &'static str, message: String) {
        self.log(level, format!("{channel} {message}"));
        if level != Level::Debug {
            self.effects.push(Effect::Publish { channel, message });
        }
    }

    /// Moves the current epoch toward one that was heard. True if it has changed.
    pub(crate) fn raise_epoch(&mut self, heard: Epoch) -> bool {
        let highest = self.epoch.0.saturating_add(EPOCH_STEP_MAX).min(i64::MAX as u64);
        let epoch = heard.min(Epoch(highest));
        let is_higher = epoch > self.epoch;
        if is_higher {
            (self.epoch, self.is_unsaved) = (epoch, true);
        }
        is_higher
    }

    /// An address that a peer or a client has named; `None`: it is none, or is not resolved yet.
    pub(crate) fn resolve(&mut self, host: &str, port: u16) -> Option<Address> {
        let mut address = Address::new(host, port);
        if address.ip.is_none() && self.globals.resolves_hostnames && is_host(host) {
            address.ip = self.names.look_up(host, self.now, &mut self.effects);
        }
        (address.ip.is_some() && port != 0).then_some(address)
    }

    /// The host of an address, as clients and other Sentinels are told it.
    pub(crate) fn host_of(&self, address: &Address) -> String {
        match address.ip {
            Some(ip) if !self.globals.announces_hostnames => ip.to_string(),
            _ => address.host.clone(),
        }
    }

    /// `host port`, as events have it.
    pub(crate) fn shown(&self, address: &Address) -> String {
        format!("{} {}", self.host_of(address), address.port)
    }
}
