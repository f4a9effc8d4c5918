//! The operator's settings: for the whole Sentinel, and for each primary.

use ipnet::IpNet;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The settings that the core takes from its process.
#[derive(Clone, Debug)]
pub struct Options {
    /// The port on which other Sentinels reach this one, unless another is announced.
    pub port: u16,
    /// `requirepass`. Other Sentinels get it if there is no `sentinel-pass`.
    pub password: Vec<u8>,
    /// `loglevel`.
    pub log_level: String,
    /// The id, unless the file has one: 40 hexadecimal digits.
    pub new_id: String,
    /// The seed of random delays.
    pub seed: u64,
    /// Whether a path names a program that can be run.
    pub is_executable: fn(&str) -> bool,
}

/// A user and its password. An empty password is none.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Login {
    pub(crate) user: Vec<u8>,
    pub(crate) password: Vec<u8>,
}

/// The directives that name no primary.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Globals {
    /// Empty: the address of each connection.
    pub(crate) announce_ip: String,
    /// 0: the port that is listened on.
    pub(crate) announce_port: u16,
    pub(crate) resolves_hostnames: bool,
    pub(crate) announces_hostnames: bool,
    pub(crate) denies_scripts_reconfig: bool,
    pub(crate) fast_failover: bool,
    /// For other Sentinels.
    pub(crate) login: Login,
    /// The addresses that get credentials; empty: all.
    pub(crate) allowed: Vec<IpNet>,
}

impl Default for Globals {
    fn default() -> Globals {
        Globals {
            announce_ip: String::new(),
            announce_port: 0,
            resolves_hostnames: false,
            announces_hostnames: false,
            denies_scripts_reconfig: true,
            fast_failover: true,
            login: Login::default(),
            allowed: Vec::new(),
        }
    }
}

/// Why a value is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum BadValue {
    #[error("Unrecognized sentinel configuration statement.")]
    UnknownName,
    #[error("Please specify yes or no.")]
    YesOrNo,
    #[error("The value must be a whole number of at least {0}.")]
    Number(u64),
    #[error("Invalid port number.")]
    Port,
    #[error("Invalid IP address or hostname specified")]
    Host,
    #[error("Each value must be an IP address, or a range such as 10.0.0.0/8.")]
    Network,
    #[error("{0} script seems non existing or non executable")]
    Script(&'static str),
}

pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

pub(crate) fn lower(bytes: &[u8]) -> String {
    text(bytes).to_ascii_lowercase()
}

/// A number that other Sentinels can read too: they take signed 64 bits.
pub(crate) fn number(bytes: &[u8], least: u64) -> Result<u64, BadValue> {
    let number = text(bytes).parse::<i64>().ok().and_then(|it| u64::try_from(it).ok());
    number.filter(|number| *number >= least).ok_or(BadValue::Number(least))
}

pub(crate) fn port(bytes: &[u8]) -> Result<u16, BadValue> {
    text(bytes).parse().map_err(|_| BadValue::Port)
}

fn yes_or_no(bytes: &[u8]) -> Result<bool, BadValue> {
    match lower(bytes).as_str() {
        "yes" => Ok(true),
        "no" => Ok(false),
        _ => Err(BadValue::YesOrNo),
    }
}

impl Globals {
    /// Whether `allow-credentials-to` lists an address.
    pub(crate) fn lists(&self, ip: IpAddr) -> bool {
        self.allowed.iter().any(|network| network.contains(&ip.to_canonical()))
    }

    /// Sets a directive of one value.
    pub(crate) fn set(&mut self, name: &str, value: &[u8]) -> Result<(), BadValue> {
        match name {
            "announce-ip" if value.is_empty() || crate::address::is_host(&text(value)) => {
                self.announce_ip = text(value);
            }
            "announce-ip" => return Err(BadValue::Host),
            "announce-port" => self.announce_port = port(value)?,
            "resolve-hostnames" => self.resolves_hostnames = yes_or_no(value)?,
            "announce-hostnames" => self.announces_hostnames = yes_or_no(value)?,
            "deny-scripts-reconfig" => self.denies_scripts_reconfig = yes_or_no(value)?,
            "fast-failover" => self.fast_failover = yes_or_no(value)?,
            "sentinel-user" => self.login.user = value.to_vec(),
            "sentinel-pass" => self.login.password = value.to_vec(),
            _ => return Err(BadValue::UnknownName),
        }
        Ok(())
    }

    /// The directives that SENTINEL CONFIG shows and sets, with their values.
    pub(crate) fn changeable(&self) -> [(&'static str, Vec<u8>); 7] {
        let word = |is_on| if is_on { "yes" } else { "no" }.into();
        [
            ("resolve-hostnames", word(self.resolves_hostnames)),
            ("announce-hostnames", word(self.announces_hostnames)),
            ("announce-ip", self.announce_ip.clone().into()),
            ("announce-port", self.announce_port.to_string().into()),
            ("sentinel-user", self.login.user.clone()),
            ("sentinel-pass", self.login.password.clone()),
            ("fast-failover", word(self.fast_failover)),
        ]
    }
}

/// The timers that SENTINEL DEBUG shows and sets, in milliseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Periods {
    pub(crate) info: u64,
    pub(crate) ping: u64,
    pub(crate) ask: u64,
    pub(crate) publish: u64,
    pub(crate) default_down_after: u64,
    pub(crate) default_failover_timeout: u64,
    pub(crate) tilt_trigger: u64,
    pub(crate) tilt: u64,
    pub(crate) replica_reconf_timeout: u64,
    pub(crate) min_link_reconnect: u64,
    pub(crate) election_timeout: u64,
    pub(crate) script_max_runtime: u64,
    pub(crate) script_retry_delay: u64,
}

impl Periods {
    pub(crate) const DEFAULT: Periods = Periods {
        info: 10_000,
        ping: 1000,
        ask: 1000,
        publish: 2000,
        default_down_after: 30_000,
        default_failover_timeout: 180_000,
        tilt_trigger: 2000,
        tilt: 30_000,
        replica_reconf_timeout: 10_000,
        min_link_reconnect: 15_000,
        election_timeout: 10_000,
        script_max_runtime: 60_000,
        script_retry_delay: 30_000,
    };

    pub(crate) fn by_name(&mut self) -> [(&'static str, &mut u64); 13] {
        [
            ("INFO-PERIOD", &mut self.info),
            ("PING-PERIOD", &mut self.ping),
            ("ASK-PERIOD", &mut self.ask),
            ("PUBLISH-PERIOD", &mut self.publish),
            ("DEFAULT-DOWN-AFTER", &mut self.default_down_after),
            ("DEFAULT-FAILOVER-TIMEOUT", &mut self.default_failover_timeout),
            ("TILT-TRIGGER", &mut self.tilt_trigger),
            ("TILT-PERIOD", &mut self.tilt),
            ("SLAVE-RECONF-TIMEOUT", &mut self.replica_reconf_timeout),
            ("MIN-LINK-RECONNECT-PERIOD", &mut self.min_link_reconnect),
            ("ELECTION-TIMEOUT", &mut self.election_timeout),
            ("SCRIPT-MAX-RUNTIME", &mut self.script_max_runtime),
            ("SCRIPT-RETRY-DELAY", &mut self.script_retry_delay),
        ]
    }
}

/// The directives of one primary. Times are in milliseconds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct WatchSettings {
    pub(crate) quorum: u64,
    pub(crate) down_after: u64,
    pub(crate) failover_timeout: u64,
    pub(crate) parallel_syncs: u64,
    /// How long a restarted primary may load its data; 0: any time.
    pub(crate) reboot_down_after: u64,
    pub(crate) login: Login,
    /// Empty: none.
    pub(crate) notification_script: String,
    pub(crate) reconfig_script: String,
    /// The servers' name of a command, by its usual name in capitals.
    pub(crate) renamed: BTreeMap<Vec<u8>, Vec<u8>>,
}

impl WatchSettings {
    pub(crate) fn new(quorum: u64, periods: &Periods) -> WatchSettings {
        WatchSettings {
            quorum,
            down_after: periods.default_down_after,
            failover_timeout: periods.default_failover_timeout,
            parallel_syncs: 1,
            reboot_down_after: 0,
            login: Login::default(),
            notification_script: String::new(),
            reconfig_script: String::new(),
            renamed: BTreeMap::new(),
        }
    }

    /// Sets a directive of one value.
    pub(crate) fn set(&mut self, name: &str, value: &[u8], on: &Options) -> Result<(), BadValue> {
        let script = |kind| match String::from_utf8(value.to_vec()) {
            Ok(path) if path.is_empty() || (on.is_executable)(&path) => Ok(path),
            _ => Err(BadValue::Script(kind)),
        };
        match name {
            "quorum" => self.quorum = number(value, 1)?,
            "down-after-milliseconds" => self.down_after = number(value, 1)?,
            "failover-timeout" => self.failover_timeout = number(value, 1)?,
            "parallel-syncs" => self.parallel_syncs = number(value, 1)?,
            "master-reboot-down-after-period" | "primary-reboot-down-after-period" => {
                self.reboot_down_after = number(value, 0)?;
            }
            "auth-user" => self.login.user = value.to_vec(),
            "auth-pass" => self.login.password = value.to_vec(),
            "notification-script" => self.notification_script = script("Notification")?,
            "client-reconfig-script" => self.reconfig_script = script("Client reconfiguration")?,
            _ => return Err(BadValue::UnknownName),
        }
        Ok(())
    }

    /// The directives of [`WatchSettings::set`] with their values, except for the quorum.
    pub(crate) fn values(&self) -> [(&'static str, Vec<u8>); 8] {
        let digits = |number: u64| number.to_string().into();
        [
            ("down-after-milliseconds", digits(self.down_after)),
            ("failover-timeout", digits(self.failover_timeout)),
            ("parallel-syncs", digits(self.parallel_syncs)),
            ("master-reboot-down-after-period", digits(self.reboot_down_after)),
            ("auth-user", self.login.user.clone()),
            ("auth-pass", self.login.password.clone()),
            ("notification-script", self.notification_script.clone().into()),
            ("client-reconfig-script", self.reconfig_script.clone().into()),
        ]
    }

    pub(crate) fn rename(&mut self, from: &[u8], to: &[u8]) {
        match from.eq_ignore_ascii_case(to) {
            true => self.renamed.remove(&from.to_ascii_uppercase()),
            false => self.renamed.insert(from.to_ascii_uppercase(), to.to_vec()),
        };
    }
}
