//! The `sentinel` lines of the configuration file: settings, and the state that must outlast a
//! restart. They are those of Redis and Valkey, so a file can go back and forth.

use crate::Sentinel;
use crate::address::{Address, is_host, network};
use crate::context::Context;
use crate::hello::is_id;
use crate::info::Role;
use crate::instance::Instance;
use crate::settings::{self, BadValue, Globals, Options, Periods, WatchSettings};
use crate::settings::{lower, number, text};
use crate::watch::{Watch, Who};
use std::collections::{BTreeMap, BTreeSet};
use tessera_slot::{Epoch, Millis};

/// The numbers that may be `""`, which a template writes for a variable without a value. Redis
/// starts with such a line.
const UNSET_IF_EMPTY: [&str; 7] = [
    "announce-port",
    "parallel-syncs",
    "master-reboot-down-after-period",
    "primary-reboot-down-after-period",
    "current-epoch",
    "config-epoch",
    "leader-epoch",
];

/// A line that cannot be taken.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{reason}")]
pub struct BadLine {
    /// Its place among the lines that were given.
    pub index: usize,
    /// The fault, for the user.
    pub reason: String,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LineError {
    #[error(transparent)]
    Value(#[from] BadValue),
    #[error("Duplicate master name.")]
    Duplicate,
    #[error("The name of a primary must be text without control characters.")]
    Name,
    #[error("Quorum must be 1 or greater.")]
    Quorum,
    #[error("The host and the port are separate words: 'sentinel monitor NAME HOST PORT QUORUM'.")]
    JoinedAddress,
    #[error("Wrong number of arguments: expected 'sentinel monitor NAME HOST PORT QUORUM'.")]
    MonitorArity,
    #[error("No such master with specified name.")]
    NoSuchPrimary,
    #[error("Malformed Sentinel id: it has 40 characters.")]
    Id,
    #[error("Can't resolve instance hostname: host names need 'sentinel resolve-hostnames yes'.")]
    HostName,
}

impl Sentinel {
    /// A Sentinel with these lines, each split into its words behind `sentinel`. Their order does
    /// not matter, except that a later value replaces an earlier one.
    ///
    /// # Errors
    /// The first line that is wrong.
    pub fn new(options: Options, lines: &[Vec<Vec<u8>>], now: Millis) -> Result<Sentinel, BadLine> {
        let cx = Context::new(options, now);
        let mut sentinel = Sentinel { cx, watches: BTreeMap::new(), tilts: 0, has_begun: false };
        let mut lines: Vec<(usize, String, &[Vec<u8>])> = (lines.iter().enumerate())
            .filter_map(|(index, line)| Some((index, lower(line.first()?), &line[1..])))
            .collect();
        lines.sort_by_key(|(_, name, args)| match name.as_str() {
            "monitor" => 1,
            _ if args.len() == 1 => 0,
            _ => 2,
        });
        for (index, name, args) in &lines {
            let taken = sentinel.take_line(name, args);
            taken.map_err(|error| BadLine { index: *index, reason: error.to_string() })?;
        }
        // Only Sentinels write this line, and they also save the peers that forged hellos brought.
        for (.., args) in lines.iter().filter(|(_, name, _)| name == "leader-epoch") {
            if let Some((watch, _)) = args.first().and_then(|name| sentinel.named(name)) {
                watch.configured_peers.clear();
            }
        }
        for watch in sentinel.watches.values() {
            sentinel.cx.epoch = sentinel.cx.epoch.max(watch.config_epoch).max(watch.vote_epoch);
            watch.announce_monitoring(&mut sentinel.cx);
        }
        Ok(sentinel)
    }

    fn take_line(&mut self, name: &str, args: &[Vec<u8>]) -> Result<(), LineError> {
        let cx = &mut self.cx;
        match (name, args) {
            (_, [_] | [_, _]) if UNSET_IF_EMPTY.contains(&name) && is_last_empty(args) => {}
            ("monitor", [name, host, port, quorum]) => {
                let address = address(cx, host, port)?;
                self.monitor(name, address, whole_part(quorum))?;
            }
            ("monitor", [_, host, _]) if host.contains(&b':') => {
                return Err(LineError::JoinedAddress);
            }
            ("monitor", _) => return Err(LineError::MonitorArity),
            ("announce-port", [port]) => cx.globals.set(name, whole_part(port))?,
            ("myid", [id]) => cx.id = Some(text(id)).filter(|id| is_id(id)).ok_or(LineError::Id)?,
            ("current-epoch", [epoch]) => cx.epoch = cx.epoch.max(Epoch(number(epoch, 0)?)),
            ("allow-credentials-to", [_, ..]) => {
                for arg in args {
                    let network = network(&text(arg)).ok_or(BadValue::Network)?;
                    cx.globals.allowed.retain(|known| *known != network);
                    cx.globals.allowed.push(network);
                }
            }
            (_, [value]) => cx.globals.set(name, value)?,
            (_, [primary, args @ ..]) => {
                let (watch, cx) = self.named(primary).ok_or(LineError::NoSuchPrimary)?;
                take_line_of(watch, cx, name, args)?;
            }
            _ => return Err(BadValue::UnknownName.into()),
        }
        Ok(())
    }

    /// Begins to watch a primary.
    pub(crate) fn monitor(
        &mut self,
        name: &[u8],
        address: Address,
        quorum: &[u8],
    ) -> Result<(), LineError> {
        let quorum = number(quorum, 1).map_err(|_| LineError::Quorum)?;
        if self.named(name).is_some() {
            return Err(LineError::Duplicate);
        }
        let name = String::from_utf8(name.to_vec()).ok();
        let name = name.filter(|name| !name.is_empty() && !name.contains(char::is_control));
        let watch = Watch::new(&mut self.cx, name.ok_or(LineError::Name)?, address, quorum);
        self.watches.insert(watch.number, watch);
        self.cx.is_unsaved = true;
        Ok(())
    }

    /// The lines that give this state again. Settings at their defaults have none.
    pub fn lines(&self) -> Vec<Vec<Vec<u8>>> {
        let (cx, globals) = (&self.cx, &self.cx.globals);
        let mut lines =
            vec![line(["myid", &cx.id]), line(["current-epoch", &cx.epoch.to_string()])];
        let defaults = BTreeSet::from(Globals::default().changeable());
        let changed = globals.changeable().into_iter().filter(|pair| !defaults.contains(pair));
        lines.extend(changed.map(|(name, value)| vec![name.into(), value]));
        if !globals.denies_scripts_reconfig {
            lines.push(line(["deny-scripts-reconfig", "no"]));
        }
        let allowed = globals.allowed.iter();
        lines.extend(allowed.map(|network| line(["allow-credentials-to", &network.to_string()])));
        self.watches.values().for_each(|watch| add_lines_of(watch, &mut lines, cx));
        lines
    }
}

fn line<const N: usize>(words: [&str; N]) -> Vec<Vec<u8>> {
    words.map(Vec::from).into()
}

fn is_last_empty(args: &[Vec<u8>]) -> bool {
    args.last().is_some_and(Vec::is_empty)
}

/// A number without its fraction. Templates compute `2.0` or `2.5`, and Redis reads both as 2.
fn whole_part(number: &[u8]) -> &[u8] {
    match number.iter().position(|byte| *byte == b'.') {
        Some(dot) if number[dot + 1..].iter().all(u8::is_ascii_digit) => &number[..dot],
        _ => number,
    }
}

/// A host name need not resolve yet: its server may start later.
fn address(cx: &Context, host: &[u8], port: &[u8]) -> Result<Address, LineError> {
    let address = Address::new(&text(host), settings::port(whole_part(port))?);
    if !is_host(&address.host) {
        Err(BadValue::Host.into())
    } else if address.has_name() && !cx.globals.resolves_hostnames {
        Err(LineError::HostName)
    } else {
        Ok(address)
    }
}

fn take_line_of(
    watch: &mut Watch,
    cx: &mut Context,
    name: &str,
    args: &[Vec<u8>],
) -> Result<(), LineError> {
    match (name, args) {
        ("config-epoch", [epoch]) => watch.config_epoch = Epoch(number(epoch, 0)?),
        ("leader-epoch", [epoch]) => watch.vote_epoch = Epoch(number(epoch, 0)?),
        ("known-replica" | "known-slave", [host, port]) => {
            // The limit does not apply, since any line may be that of the one live replica.
            let address = address(cx, host, port)?;
            if !watch.has_server(&address) {
                watch.replicas.push(Instance::new(address, Role::Replica, cx.now));
            }
        }
        ("known-sentinel", [host, port, id]) => {
            let id = Some(text(id)).filter(|id| is_id(id)).ok_or(LineError::Id)?;
            let address = address(cx, host, port)?;
            watch.configured_peers.push(address.clone());
            watch.add_peer(cx, &id, address);
        }
        // Old versions wrote no id. The next hello brings it.
        ("known-sentinel", [host, port]) => {
            watch.configured_peers.extend(address(cx, host, port).ok())
        }
        ("rename-command", [from, to]) => watch.settings.rename(from, to),
        (_, [value]) => match watch.settings.set(name, value, &cx.options) {
            Err(BadValue::Number(_)) => watch.settings.set(name, whole_part(value), &cx.options)?,
            result => result?,
        },
        _ => return Err(BadValue::UnknownName.into()),
    }
    Ok(())
}

fn add_lines_of(watch: &Watch, lines: &mut Vec<Vec<Vec<u8>>>, cx: &Context) {
    let mut add = |name: &str, args: Vec<Vec<u8>>| {
        lines.push([line([name, &watch.name]), args].concat());
    };
    // A host name stays one, so that it is looked up again after a restart.
    let place = |who| {
        let address: &Address = &watch.at(who).address;
        let host = match cx.globals.resolves_hostnames {
            true => address.host.clone(),
            false => address.ip.map_or(address.host.clone(), |ip| ip.to_string()),
        };
        line([&host, &address.port.to_string()])
    };
    let settings = &watch.settings;
    add("monitor", [place(watch.serving()), line([&settings.quorum.to_string()])].concat());
    let defaults = BTreeSet::from(WatchSettings::new(1, &Periods::DEFAULT).values());
    let changed = settings.values().into_iter().filter(|pair| !defaults.contains(pair));
    changed.for_each(|(name, value)| add(name, vec![value]));
    for (from, to) in &settings.renamed {
        add("rename-command", vec![from.clone(), to.clone()]);
    }
    add("config-epoch", line([&watch.config_epoch.to_string()]));
    add("leader-epoch", line([&watch.vote_epoch.to_string()]));
    for who in watch.all().filter(|who| *who != watch.serving()) {
        match who {
            Who::Peer(_) => add("known-sentinel", [place(who), line([&watch.at(who).id])].concat()),
            _ => add("known-replica", place(who)),
        }
    }
}
