//! Values with a form of their own.

use crate::value::{Kind, Refused, Setting, memory, memory_with_unit, single, strict_integer};
use ipnet::IpNet;
use std::net::IpAddr;

/// The most addresses that `bind` takes.
const BIND_ADDRESSES_MAX: usize = 16;

fn words(items: impl IntoIterator<Item = String>) -> Vec<u8> {
    items.into_iter().collect::<Vec<_>>().join(" ").into_bytes()
}

/// No arguments, or a single empty one: both mean the empty list.
fn is_cleared(args: &[Vec<u8>]) -> bool {
    args.is_empty() || (args.len() == 1 && args[0].is_empty())
}

/// The empty list is written as `""`, so that the default does not come back.
fn or_empty_quotes(shown: Vec<u8>) -> Vec<Vec<u8>> {
    vec![if shown.is_empty() { b"\"\"".to_vec() } else { shown }]
}

/// When to write a snapshot: after `seconds`, if there were at least `changes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SavePoint {
    /// Seconds since the last snapshot, at least 1.
    pub seconds: u64,
    /// Changes since the last snapshot.
    pub changes: u64,
}

/// The snapshot rules; any one that holds starts a snapshot, none turns them off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavePoints(pub Vec<SavePoint>);

impl Default for SavePoints {
    /// After an hour with 1 change, 5 minutes with 100, a minute with 10,000.
    fn default() -> Self {
        let rules = [(3600, 1), (300, 100), (60, 10_000)];
        SavePoints(rules.map(|(seconds, changes)| SavePoint { seconds, changes }).into())
    }
}

impl Setting for SavePoints {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        if is_cleared(args) {
            return Ok(SavePoints(Vec::new()));
        }
        let refused = || Refused::SavePoints;
        let mut rules = Vec::new();
        let (pairs, []) = args.as_chunks::<2>() else { return Err(refused()) };
        for [seconds, changes] in pairs {
            let number = |text: &[u8]| strict_integer(text).and_then(|n| u64::try_from(n).ok());
            let seconds = number(seconds).filter(|seconds| *seconds >= 1).ok_or_else(refused)?;
            rules.push(SavePoint { seconds, changes: number(changes).ok_or_else(refused)? });
        }
        Ok(SavePoints(rules))
    }

    fn show(&self) -> Vec<u8> {
        words(self.0.iter().map(|rule| format!("{} {}", rule.seconds, rule.changes)))
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        or_empty_quotes(self.show())
    }
}

/// When a client that does not read its replies is disconnected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputLimit {
    /// At once beyond this many bytes; 0 means no limit.
    pub hard_bytes: u64,
    /// Beyond this many bytes for longer than `soft_seconds`; 0 means no limit.
    pub soft_bytes: u64,
    /// How long the soft limit may be exceeded, in seconds.
    pub soft_seconds: u64,
}

/// The output limits of the three classes of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLimits {
    /// Clients that ask and are answered.
    pub normal: OutputLimit,
    /// Replicas that follow this server.
    pub replica: OutputLimit,
    /// Clients subscribed to a channel or pattern.
    pub pubsub: OutputLimit,
}

impl Default for OutputLimits {
    fn default() -> Self {
        let mib = |count: u64| count << 20;
        OutputLimits {
            normal: OutputLimit::default(),
            replica: OutputLimit { hard_bytes: mib(256), soft_bytes: mib(64), soft_seconds: 60 },
            pubsub: OutputLimit { hard_bytes: mib(32), soft_bytes: mib(8), soft_seconds: 60 },
        }
    }
}

impl OutputLimits {
    fn class_mut(&mut self, name: &[u8]) -> Option<&mut OutputLimit> {
        match name.to_ascii_lowercase().as_slice() {
            b"normal" => Some(&mut self.normal),
            b"slave" | b"replica" => Some(&mut self.replica),
            b"pubsub" => Some(&mut self.pubsub),
            _ => None,
        }
    }
}

impl Setting for OutputLimits {
    /// Classes that are not named keep their limits.
    fn parse(previous: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let mut limits = *previous;
        let (groups, []) = args.as_chunks::<4>() else {
            return Err(Refused::OutputLimitArity);
        };
        for [class, hard, soft, seconds] in groups {
            let limit = limits.class_mut(class).ok_or(Refused::OutputLimitClass)?;
            let seconds = strict_integer(seconds).and_then(|seconds| u64::try_from(seconds).ok());
            let (Some(hard_bytes), Some(soft_bytes), Some(soft_seconds)) =
                (memory(hard), memory(soft), seconds)
            else {
                return Err(Refused::OutputLimitValue);
            };
            *limit = OutputLimit { hard_bytes, soft_bytes, soft_seconds };
        }
        Ok(limits)
    }

    fn show(&self) -> Vec<u8> {
        // "slave" is what CONFIG GET has always said here.
        let classes = [("normal", self.normal), ("slave", self.replica), ("pubsub", self.pubsub)];
        words(classes.map(|(name, limit)| {
            format!("{name} {} {} {}", limit.hard_bytes, limit.soft_bytes, limit.soft_seconds)
        }))
    }

    /// One line for each class that differs from its default.
    fn lines(&self) -> Vec<Vec<u8>> {
        let defaults = OutputLimits::default();
        [
            ("normal", self.normal, defaults.normal),
            ("replica", self.replica, defaults.replica),
            ("pubsub", self.pubsub, defaults.pubsub),
        ]
        .into_iter()
        .filter(|(_, limit, default)| limit != default)
        .map(|(name, limit, _)| {
            let (hard, soft) =
                (memory_with_unit(limit.hard_bytes), memory_with_unit(limit.soft_bytes));
            format!("{name} {hard} {soft} {}", limit.soft_seconds).into_bytes()
        })
        .collect()
    }
}

/// The addresses to listen on. `*` is every IPv4 address, `::*` every IPv6 one; a leading `-` says
/// that an address which is not available is no error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BindAddresses(pub Vec<String>);

impl Default for BindAddresses {
    fn default() -> Self {
        BindAddresses(vec!["*".to_owned(), "-::*".to_owned()])
    }
}

impl Setting for BindAddresses {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        if args.len() > BIND_ADDRESSES_MAX {
            return Err(Refused::TooManyAddresses);
        }
        if is_cleared(args) {
            return Ok(BindAddresses(Vec::new()));
        }
        let address = |text: &Vec<u8>| match String::from_utf8(text.clone()) {
            Ok(text) if text.contains('#') => Err(Refused::CommentInAddress),
            text => text.map_err(|_| Refused::NotUtf8),
        };
        args.iter().map(address).collect::<Result<_, _>>().map(BindAddresses)
    }

    fn show(&self) -> Vec<u8> {
        self.0.join(" ").into_bytes()
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        let words = self.0.iter().map(|address| word(address.as_bytes()));
        or_empty_quotes(words.collect::<Vec<_>>().join(&b' '))
    }
}

/// Addresses, and networks such as `10.0.0.0/8`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Networks(Vec<IpNet>);

impl Networks {
    /// Whether the address is one of them, or in one of them.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }

    /// A copy of the list.
    pub fn to_vec(&self) -> Vec<IpNet> {
        self.0.clone()
    }
}

impl Setting for Networks {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        if is_cleared(args) {
            return Ok(Networks::default());
        }
        let network = |text: &Vec<u8>| {
            let text = crate::text::shown(text);
            let address = text.parse::<IpAddr>().map(IpNet::from);
            address.or_else(|_| text.parse::<IpNet>()).map_err(|_| Refused::NotNetwork(text))
        };
        args.iter().map(network).collect::<Result<_, _>>().map(Networks)
    }

    fn show(&self) -> Vec<u8> {
        words(self.0.iter().map(|network| {
            let is_address = network.prefix_len() == network.max_prefix_len();
            if is_address { network.addr().to_string() } else { network.to_string() }
        }))
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        or_empty_quotes(self.show())
    }
}

/// One word of a line: quoted where it would not be read back as it is.
fn word(text: &[u8]) -> Vec<u8> {
    let plain = |byte: &u8| byte.is_ascii_graphic() && !matches!(byte, b'"' | b'\'' | b'\\');
    if !text.is_empty() && text.iter().all(plain) { text.to_vec() } else { crate::quote(text) }
}

/// Where nodes of this cluster can be found: `host[:port[@bus-port]]` for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterSeeds(Vec<String>);

/// The port of clients where a seed names none.
const SEED_PORT: u16 = 6379;
/// The bus listens on the clients' port plus this, where nothing else is said.
const BUS_OFFSET: u16 = 10_000;

impl ClusterSeeds {
    /// The host and the bus port of each.
    pub fn places(&self) -> impl Iterator<Item = (String, u16)> {
        self.0.iter().filter_map(|seed| place(seed))
    }
}

fn place(seed: &str) -> Option<(String, u16)> {
    if let Ok(ip) = seed.parse::<std::net::IpAddr>() {
        return Some((ip.to_string(), SEED_PORT + BUS_OFFSET));
    }
    let (host, ports) = seed.rsplit_once(':').unwrap_or((seed, ""));
    let (port, bus) = ports.split_once('@').unwrap_or((ports, ""));
    let port = if port.is_empty() { SEED_PORT } else { port.parse().ok()? };
    let bus = if bus.is_empty() { port.checked_add(BUS_OFFSET)? } else { bus.parse().ok()? };
    let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    (!host.is_empty()).then(|| (host.to_owned(), bus))
}

fn is_host(host: &str) -> bool {
    host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._:%".contains(&byte))
}

/// A line without its trailing comment. Only `cluster-seeds` may have one: 0.1.0 starts with it.
pub(crate) fn without_comment(line: &[u8]) -> &[u8] {
    let name = line.trim_ascii_start().split(u8::is_ascii_whitespace).next().unwrap_or_default();
    if !name.eq_ignore_ascii_case(b"cluster-seeds") {
        return line;
    }
    match line.windows(2).position(|pair| pair[0].is_ascii_whitespace() && pair[1] == b'#') {
        // Within quotes the line does not end.
        Some(end) if crate::args::split_args(&line[..end]).is_ok() => &line[..end],
        _ => line,
    }
}

/// The seeds of a line, as one argument. A seed with an impossible host is left out with a warning,
/// since 0.1.0 starts with it.
pub(crate) fn usable_seeds(args: &[Vec<u8>], warnings: &mut Vec<String>) -> Vec<u8> {
    let words = args.iter().flat_map(|arg| arg.split(u8::is_ascii_whitespace));
    let mut seeds = Vec::new();
    for seed in words.take_while(|word| !word.starts_with(b"#")) {
        if str::from_utf8(seed).ok().and_then(place).is_some_and(|(host, _)| !is_host(&host)) {
            let seed = crate::text::shown(seed);
            warnings.push(format!("'{seed}' in 'cluster-seeds' is ignored: {}", Refused::NotSeed));
        } else {
            seeds.push(seed);
        }
    }
    seeds.join(&b' ')
}

impl Setting for ClusterSeeds {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        if is_cleared(args) {
            return Ok(ClusterSeeds::default());
        }
        let seed = |text: &Vec<u8>| {
            let is_seed = |seed: &String| place(seed).is_some_and(|(host, _)| is_host(&host));
            String::from_utf8(text.clone()).ok().filter(is_seed).ok_or(Refused::NotSeed)
        };
        args.iter().map(seed).collect::<Result<_, _>>().map(ClusterSeeds)
    }

    fn show(&self) -> Vec<u8> {
        self.0.join(" ").into_bytes()
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        let words = self.0.iter().map(|seed| word(seed.as_bytes()));
        or_empty_quotes(words.collect::<Vec<_>>().join(&b' '))
    }
}

/// The primary that this server follows, if any.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaOf(pub Option<PrimaryAddress>);

/// The address of a primary.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrimaryAddress {
    /// Name or IP address.
    pub host: String,
    /// TCP port.
    pub port: u16,
}

impl Setting for ReplicaOf {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let [host, port] = args else { return Err(Refused::Arity) };
        if host.eq_ignore_ascii_case(b"no") && port.eq_ignore_ascii_case(b"one") {
            return Ok(ReplicaOf(None));
        }
        let port = strict_integer(port)
            .and_then(|port| u16::try_from(port).ok())
            .ok_or(Refused::PrimaryPort)?;
        let host = String::from_utf8(host.clone()).map_err(|_| Refused::NotUtf8)?;
        Ok(ReplicaOf(Some(PrimaryAddress { host, port })))
    }

    fn show(&self) -> Vec<u8> {
        match &self.0 {
            Some(primary) => format!("{} {}", primary.host, primary.port).into_bytes(),
            None => Vec::new(),
        }
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        self.0.iter().map(|_| self.show()).collect()
    }
}

/// Adjustments of the kernel's out-of-memory score: as a primary, as a replica, for children.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OomScores(pub [i32; 3]);

impl Default for OomScores {
    fn default() -> Self {
        OomScores([0, 200, 800])
    }
}

impl Setting for OomScores {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let [primary, replica, child] = args else {
            return Err(Refused::Arity);
        };
        let score = |text: &[u8]| {
            strict_integer(text)
                .and_then(|score| i32::try_from(score).ok())
                .filter(|score| (-2000..=2000).contains(score))
                .ok_or(Refused::OomScore)
        };
        Ok(OomScores([score(primary)?, score(replica)?, score(child)?]))
    }

    fn show(&self) -> Vec<u8> {
        words(self.0.map(|score| score.to_string()))
    }
}

/// Percentiles of latency that INFO reports, each from 0 to 100.
#[derive(Clone, Debug, PartialEq)]
pub struct Percentiles(pub Vec<f64>);

impl Default for Percentiles {
    fn default() -> Self {
        Percentiles(vec![50.0, 99.0, 99.9])
    }
}

impl Setting for Percentiles {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        if is_cleared(args) {
            return Ok(Percentiles(Vec::new()));
        }
        let percentile = |text: &Vec<u8>| {
            let number: f64 = std::str::from_utf8(text)
                .ok()
                .and_then(|text| text.parse().ok())
                .filter(|number: &f64| number.is_finite())
                .ok_or(Refused::NotPercentile)?;
            if (0.0..=100.0).contains(&number) {
                // As precise as it is shown, so that a rewritten file says the same.
                Ok((number * 1e6).round() / 1e6)
            } else {
                Err(Refused::PercentileOutOfRange)
            }
        };
        args.iter().map(percentile).collect::<Result<_, _>>().map(Percentiles)
    }

    fn show(&self) -> Vec<u8> {
        words(self.0.iter().map(|number| {
            // Six decimals and no trailing zeros, as C's %f and Redis' trimming give.
            let text = format!("{number:.6}");
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }))
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        or_empty_quotes(self.show())
    }
}

/// The actions on a signal that ends the server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShutdownOptions {
    /// Whether to write a snapshot; `None`: only if there are snapshot rules.
    pub save: Option<bool>,
    /// Do not wait for replicas that lag.
    pub now: bool,
    /// End even if a snapshot cannot be written.
    pub force: bool,
    /// Do not end a primary that serves slots.
    pub safe: bool,
    /// Hand this primary's role over to a replica first.
    pub failover: bool,
}

impl ShutdownOptions {
    /// The words that a configuration may use.
    pub const WORDS: &'static [&'static str] =
        &["default", "save", "nosave", "now", "force", "safe", "failover"];
}

impl Setting for ShutdownOptions {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let mut options = ShutdownOptions::default();
        let (mut save, mut nosave) = (false, false);
        for word in args {
            match word.to_ascii_lowercase().as_slice() {
                b"default" => {}
                b"save" => save = true,
                b"nosave" => nosave = true,
                b"now" => options.now = true,
                b"force" => options.force = true,
                b"safe" => options.safe = true,
                b"failover" => options.failover = true,
                _ => return Err(Refused::NotAChoice(Self::WORDS)),
            }
        }
        options.save = match (save, nosave) {
            (true, true) => {
                return Err(Refused::SaveAndNoSave);
            }
            (false, false) => None,
            _ => Some(save),
        };
        if args.is_empty() {
            return Err(Refused::NotAChoice(Self::WORDS));
        }
        Ok(options)
    }

    fn show(&self) -> Vec<u8> {
        let flags = [
            ("save", self.save == Some(true)),
            ("nosave", self.save == Some(false)),
            ("now", self.now),
            ("force", self.force),
            ("safe", self.safe),
            ("failover", self.failover),
        ];
        let set = words(flags.iter().filter(|(_, set)| *set).map(|(word, _)| (*word).to_owned()));
        if set.is_empty() { b"default".to_vec() } else { set }
    }
}

bitflags::bitflags! {
    /// The statistics that are kept for each slot: `yes` or `no`, or the words of Redis 8.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct SlotStats: u8 {
        /// Processor time.
        const CPU = 1;
        /// Network traffic.
        const NET = 1 << 1;
        /// Memory.
        const MEM = 1 << 2;
    }
}

impl SlotStats {
    /// The words that a configuration may use. The first three are in the order of the flags.
    pub const WORDS: &'static [&'static str] = &["cpu", "net", "mem", "yes", "no"];

    /// Whether use of CPU and network is counted. One is not counted without the other.
    #[inline]
    pub fn is_on(self) -> bool {
        !self.is_empty()
    }
}

impl Setting for SlotStats {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let named = |word: &Vec<u8>| {
            let at = Self::WORDS.iter().position(|one| one.as_bytes().eq_ignore_ascii_case(word));
            at.map(|at| [Self::CPU, Self::NET, Self::MEM, Self::all(), Self::empty()][at])
        };
        let all: Option<Self> = args.iter().map(named).collect();
        all.filter(|_| !args.is_empty()).ok_or(Refused::NotYesOrNo)
    }

    fn show(&self) -> Vec<u8> {
        if self.is_empty() {
            return b"no".to_vec();
        }
        if self.is_all() {
            return b"yes".to_vec();
        }
        let set = Self::all().iter().zip(Self::WORDS).filter(|(flag, _)| self.contains(*flag));
        words(set.map(|(_, &word)| word.into()))
    }
}

bitflags::bitflags! {
    /// The classes of events that are published to clients, and the kinds of channel
    /// (`notify-keyspace-events`). The classes are named by Redis' letters.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct KeyspaceEvents: u32 {
        /// `A`: all classes but new, replaced and missed keys, and `a`. That letter stands for the
        /// arrays of Redis 8.8, whose events `A` also publishes.
        const USUAL_CLASSES = (1 << 10) - 1;
        /// `K`: a channel for each key.
        const BY_KEY = 1 << 14;
        /// `E`: a channel for each event.
        const BY_EVENT = 1 << 15;
        /// `S`: the fields of hashes, on a channel for each key.
        const FIELDS_BY_KEY = 1 << 17;
        /// `T`: the fields of hashes, on a channel for each event.
        const FIELDS_BY_EVENT = 1 << 18;
        /// `I`: a channel for each field of a key.
        const BY_FIELD = 1 << 19;
        /// `V`: the fields of hashes, on a channel for each event and key.
        const FIELDS_BY_EVENT_AND_KEY = 1 << 20;
        const _ = (1 << 21) - 1;
    }
}

impl KeyspaceEvents {
    /// The letters, in the order in which CONFIG GET prints them; bit n belongs to letter n.
    const LETTERS: &'static [u8] = b"g$lshzxetdanocKEmSTIV";

    /// Whether the class with this letter is published.
    pub fn has_letter(self, letter: u8) -> bool {
        let has = |letter| Self::of_letter(letter).is_some_and(|class| self.contains(class));
        // `A` includes arrays. CONFIG GET prints it for the other classes alone, as Valkey does.
        has(letter) || letter == b'a' && has(b'A')
    }

    /// Whether the fields of hashes are published on any kind of channel.
    pub fn has_fields(self) -> bool {
        let lists = Self::FIELDS_BY_KEY | Self::FIELDS_BY_EVENT | Self::FIELDS_BY_EVENT_AND_KEY;
        self.intersects(lists | Self::BY_FIELD)
    }

    fn of_letter(letter: u8) -> Option<Self> {
        if letter == b'A' {
            return Some(Self::USUAL_CLASSES);
        }
        let at = Self::LETTERS.iter().position(|&known| known == letter)?;
        Some(Self::from_bits_retain(1 << at))
    }
}

impl Setting for KeyspaceEvents {
    fn parse(_: &Self, args: &[Vec<u8>], _: &Kind) -> Result<Self, Refused> {
        let events: Option<Self> = single(args)?.iter().copied().map(Self::of_letter).collect();
        events.ok_or(Refused::EventClass)
    }

    fn show(&self) -> Vec<u8> {
        // Redis leaves `n` unsaid beside `A`, so that it is lost on a rewrite; here it stays.
        let (mut letters, rest) = match self.contains(Self::USUAL_CLASSES) {
            true => (b"A".to_vec(), self.difference(Self::USUAL_CLASSES)),
            false => (Vec::new(), *self),
        };
        letters.extend(Self::LETTERS.iter().filter(|&&letter| rest.has_letter(letter)));
        letters
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        vec![crate::args::quote(&self.show())]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(text: &str) -> Vec<Vec<u8>> {
        text.split(' ').map(|word| word.as_bytes().to_vec()).collect()
    }

    fn shown<T: Setting + Default>(text: &str) -> Result<String, String> {
        T::parse(&T::default(), &args(text), &Kind::List)
            .map_err(|error| error.to_string())
            .map(|value| String::from_utf8(value.show()).expect("these values are text"))
    }

    #[test]
    fn output_limits_amend_what_is_named() {
        assert_eq!(
            shown::<OutputLimits>("replica 1gb 512mb 30 normal 1k 0 0"),
            Ok("normal 1000 0 0 slave 1073741824 536870912 30 pubsub 33554432 8388608 60".into())
        );
        let error = "Wrong number of arguments in buffer limit configuration.".to_owned();
        assert_eq!(shown::<OutputLimits>("normal 1 2"), Err(error));
        let error = "Invalid client class specified in buffer limit configuration.".to_owned();
        assert_eq!(shown::<OutputLimits>("master 1 2 3"), Err(error));
        let error = "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        assert_eq!(shown::<OutputLimits>("normal 1 2 -3"), Err(error.to_owned()));
    }

    #[test]
    fn event_classes() {
        assert_eq!(shown::<KeyspaceEvents>("KEA"), Ok("AKE".into()));
        assert_eq!(shown::<KeyspaceEvents>("Kg$lshzxetd"), Ok("AK".into()));
        assert_eq!(shown::<KeyspaceEvents>("Exg"), Ok("gxE".into()));
        assert_eq!(shown::<KeyspaceEvents>("mA"), Ok("Am".into()));
        assert!(shown::<KeyspaceEvents>("Q").is_err());
        let events = KeyspaceEvents::parse(&Default::default(), &args("K$"), &Kind::Special);
        assert!(events.as_ref().is_ok_and(|events| events.has_letter(b'$')));
        assert!(events.is_ok_and(|events| !events.has_letter(b'A')));
    }

    #[test]
    fn save_points() {
        let cleared = SavePoints(Vec::new());
        let parsed = SavePoints::parse(&cleared, &args("60 1 300 0"), &Kind::List);
        assert_eq!(parsed.map(|rules| rules.show()), Ok(b"60 1 300 0".to_vec()));
        for wrong in ["0 1", "60", "60 -1", "x 1", "60 1 5"] {
            let error = SavePoints::parse(&cleared, &args(wrong), &Kind::List).unwrap_err();
            assert_eq!(error.to_string(), "Invalid save parameters");
        }
        assert_eq!(cleared.lines(), [b"\"\"".to_vec()]);
    }

    #[test]
    fn shutdown_options() {
        assert_eq!(shown::<ShutdownOptions>("now nosave"), Ok("nosave now".into()));
        assert_eq!(shown::<ShutdownOptions>("default"), Ok("default".into()));
        assert!(shown::<ShutdownOptions>("save nosave").is_err());
        assert!(shown::<ShutdownOptions>("later").is_err());
    }

    #[test]
    fn percentiles() {
        assert_eq!(shown::<Percentiles>("50 99.900 100"), Ok("50 99.9 100".into()));
        let parse =
            |text: &str| Percentiles::parse(&Percentiles::default(), &[text.into()], &Kind::List);
        assert_eq!(parse("99.2147483"), parse("99.214748"));
        assert!(shown::<Percentiles>("101").is_err());
        assert!(shown::<Percentiles>("nan").is_err());
    }

    #[test]
    fn primaries() {
        assert_eq!(shown::<ReplicaOf>("10.0.0.1 6379"), Ok("10.0.0.1 6379".into()));
        assert_eq!(shown::<ReplicaOf>("no one"), Ok(String::new()));
        assert_eq!(shown::<ReplicaOf>("host 70000"), Err("Invalid primary port".into()));
    }
}
