//! Real Sentinel cores, with modeled servers and connections, on virtual time.
//!
//! Hosts are numbered: first the servers, then the Sentinels. Host `n` has the address `10.0.0.n`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use tessera_resp::Value;
use tessera_sentinel::{Effect, Event, Level, LinkEnd, LinkId, Options, Sentinel, TICK};
use tessera_sim::Rng;
use tessera_slot::Millis;

pub(super) const SERVERS: usize = 3;
/// A host that replies to SENTINEL MASTER with its own address, backs every failover, and accepts
/// all else.
pub(super) const FAKE: usize = 66;
/// The virtual milliseconds of a step. A message takes one or two.
const STEP: u64 = 25;

type Words = Vec<Vec<u8>>;

pub(super) fn words(line: &str) -> Words {
    line.split(' ').map(Vec::from).collect()
}

#[derive(Default)]
pub(super) struct Host {
    pub(super) is_up: bool,
    pub(super) is_paused: bool,
    starts: usize,
    /// A server's primary.
    pub(super) follows: Option<usize>,
    pub(super) priority: u64,
    pub(super) offset: u64,
    /// When a replica last had a link to its primary; `None`: not since its start.
    linked_at: Option<u64>,
    core: Option<Sentinel>,
    disk: Vec<Words>,
    pub(super) is_disk_full: bool,
    /// A Sentinel's `requirepass`.
    password: &'static str,
    pub(super) clock_error: i64,
    /// The epoch of a Sentinel's last vote for itself.
    stands_in: u64,
}

#[derive(Default)]
struct Connection {
    to: usize,
    is_open: bool,
    is_subscribed: bool,
    is_logged_in: bool,
    requests: VecDeque<Words>,
    events: VecDeque<Event>,
}

pub(super) struct World {
    pub(super) rng: Rng,
    pub(super) now: u64,
    pub(super) hosts: Vec<Host>,
    /// Pairs of hosts between which nothing passes, the lower first.
    pub(super) cuts: BTreeSet<(usize, usize)>,
    connections: BTreeMap<(usize, LinkId), Connection>,
    leaders: BTreeMap<u64, usize>,
    /// The events that Sentinels have published, as `channel message`.
    pub(super) events: Vec<String>,
    warnings: Vec<String>,
    /// The hosts that each name resolves to.
    pub(super) names: BTreeMap<&'static str, Vec<u8>>,
    lookups: Vec<(usize, String)>,
    /// The hosts that were connected to, and those that got a password.
    pub(super) reached: BTreeSet<usize>,
    pub(super) told_password: BTreeSet<usize>,
    /// The hosts that got the password `secret`.
    pub(super) told_secret: BTreeSet<usize>,
    seed: u64,
}

impl World {
    /// Server 0 with its replicas, and Sentinels that know them all. `lines` are further ones.
    pub(super) fn new(seed: u64, sentinels: usize, lines: &[&str]) -> World {
        World::with_password(seed, sentinels, lines, "")
    }

    /// The same, with `requirepass` on the Sentinels.
    pub(super) fn with_password(
        seed: u64,
        sentinels: usize,
        lines: &[&str],
        password: &'static str,
    ) -> World {
        tessera_sim::require_checks();
        let monitor = format!("monitor m 10.0.0.0 6379 {}", sentinels / 2 + 1);
        let disk: Vec<Words> = lines.iter().copied().chain([&*monitor]).map(words).collect();
        let host = |at| Host {
            follows: (at > 0).then_some(0),
            priority: 100,
            disk: disk.clone(),
            password,
            ..Host::default()
        };
        let mut world = World {
            rng: Rng::new(seed),
            now: 1_000_000,
            hosts: (0..SERVERS + sentinels).map(host).collect(),
            cuts: BTreeSet::new(),
            connections: BTreeMap::new(),
            leaders: BTreeMap::new(),
            events: Vec::new(),
            warnings: Vec::new(),
            names: BTreeMap::new(),
            lookups: Vec::new(),
            reached: BTreeSet::new(),
            told_password: BTreeSet::new(),
            told_secret: BTreeSet::new(),
            seed,
        };
        (0..world.hosts.len()).for_each(|host| world.start(host));
        world.run_for(5000);
        world
    }

    pub(super) fn sentinels(&self) -> std::ops::Range<usize> {
        SERVERS..self.hosts.len()
    }

    fn clock(&self, host: usize) -> Millis {
        Millis(self.now.saturating_add_signed(self.hosts[host].clock_error))
    }

    pub(super) fn start(&mut self, at: usize) {
        let (now, seed) = (self.clock(at), self.rng.below(u64::MAX));
        let host = &mut self.hosts[at];
        if std::mem::replace(&mut host.is_up, true) {
            return;
        }
        host.starts += 1;
        host.linked_at = None;
        if at >= SERVERS {
            let options = Options {
                port: 26_379,
                password: host.password.into(),
                log_level: "notice".to_owned(),
                new_id: format!("{at:040}"),
                seed,
                is_executable: |_| true,
            };
            host.core = Some(Sentinel::new(options, &host.disk, now).expect("its own file loads"));
        }
    }

    /// Restarts a Sentinel with a new file.
    pub(super) fn restart_with(&mut self, at: usize, lines: &[&str]) {
        self.kill(at);
        self.hosts[at].disk = lines.iter().copied().map(words).collect();
        self.start(at);
    }

    pub(super) fn kill(&mut self, at: usize) {
        let host = &mut self.hosts[at];
        (host.is_up, host.is_paused, host.core) = (false, false, None);
        self.connections.retain(|(from, _), _| *from != at);
        self.hang_up(at, |_| true);
    }

    fn hang_up(&mut self, at: usize, is_it: impl Fn(&Connection) -> bool) {
        for ((_, link), connection) in &mut self.connections {
            if connection.to == at && connection.is_open && is_it(connection) {
                connection.events.push_back(Event::Closed(*link, LinkEnd::HungUp));
                connection.is_subscribed = false;
                connection.requests.clear();
            }
        }
    }

    pub(super) fn run_for(&mut self, millis: u64) {
        self.run_until(millis, |_| false);
    }

    /// The milliseconds until something holds; `None`: not within the limit.
    pub(super) fn run_until(&mut self, limit: u64, is: impl Fn(&mut World) -> bool) -> Option<u64> {
        let began = self.now;
        while self.now - began < limit {
            self.now += STEP;
            for at in 0..SERVERS {
                if self.hosts[at].follows.is_some_and(|primary| self.is_linked(at, primary)) {
                    self.hosts[at].linked_at = Some(self.now);
                }
            }
            for key in self.connections.keys().copied().collect::<Vec<_>>() {
                self.carry(key);
            }
            for (at, name) in std::mem::take(&mut self.lookups) {
                let hosts = self.names.get(name.as_str()).into_iter().flatten();
                let ips = hosts.map(|host| IpAddr::from([10, 0, 0, *host])).collect();
                self.handle(at, Event::Resolved(name, ips));
            }
            if self.now.is_multiple_of(TICK) {
                self.sentinels().for_each(|host| self.handle(host, Event::Tick));
            }
            if is(self) {
                return Some(self.now - began);
            }
        }
        None
    }

    /// Passes what waits on a connection, unless the network or a pause holds it.
    fn carry(&mut self, key @ (from, link): (usize, LinkId)) {
        let Some(connection) = self.connections.get_mut(&key) else { return };
        let to = connection.to;
        let is_idle = connection.requests.is_empty() && connection.events.is_empty();
        if is_idle && connection.is_open
            || self.cuts.contains(&(from.min(to), from.max(to)))
            || self.hosts[from].is_paused
            || self.rng.below(4) == 0
        {
            return;
        }
        if !std::mem::replace(&mut connection.is_open, true) {
            let local = IpAddr::from([10, 0, 0, from as u8]);
            let is_up = to == FAKE || self.hosts.get(to).is_some_and(|it| it.is_up);
            connection.events.push_back(match is_up {
                true => Event::Connected { link, local },
                false => Event::Closed(link, LinkEnd::Refused),
            });
        }
        let mut events = std::mem::take(&mut connection.events);
        if events.iter().any(|event| matches!(event, Event::Closed(..))) {
            self.connections.remove(&key);
        } else if to == FAKE || !self.hosts[to].is_paused {
            for request in std::mem::take(&mut connection.requests) {
                let reply = self.serve(key, to, &request);
                events.push_back(Event::Reply(link, reply));
            }
        }
        events.into_iter().for_each(|event| self.handle(from, event));
    }

    /// The commands of a transaction arrive together, so they run at once.
    fn serve(&mut self, key: (usize, LinkId), at: usize, request: &Words) -> Value {
        let line = String::from_utf8_lossy(&request.join(&b' ')).into_owned();
        let required = self.hosts.get(at).filter(|_| at >= SERVERS).map_or("", |it| it.password);
        let is_logged_in = self.connections.get(&key).is_some_and(|it| it.is_logged_in);
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["AUTH", .., password] => {
                self.told_password.insert(at);
                self.told_secret.extend((password == "secret").then_some(at));
                self.connections.get_mut(&key).unwrap().is_logged_in = password == required;
            }
            _ if !required.is_empty() && !is_logged_in => return Value::error("NOAUTH"),
            ["PING"] => return Value::Simple("PONG".to_owned()),
            ["SENTINEL", "master", _] if at == FAKE => {
                let fields = ["ip", &format!("10.0.0.{FAKE}"), "port", "6379"];
                return Value::Array(fields.map(Value::bulk).into());
            }
            ["SENTINEL", "is-master-down-by-addr", _, _, epoch, id] if at == FAKE => {
                let epoch = Value::Integer(epoch.parse().unwrap());
                return Value::Array(vec![Value::Integer(1), Value::bulk(id), epoch]);
            }
            _ if at == FAKE => {}
            ["SENTINEL" | "PUBLISH", ..] if at >= SERVERS => {
                return self.command_as(at, is_logged_in, &line);
            }
            ["INFO"] => return Value::bulk(self.info(at)),
            ["SUBSCRIBE", _] => self.connections.get_mut(&key).unwrap().is_subscribed = true,
            ["PUBLISH", _, hello] => self.publish(at, hello),
            ["SLAVEOF", "NO", "ONE"] => self.hosts[at].follows = None,
            ["SLAVEOF", host, _] => self.hosts[at].follows = host[7..].parse().ok(),
            ["CLIENT", "KILL", "TYPE", "pubsub"] => self.hang_up(at, |it| it.is_subscribed),
            _ => {}
        }
        Value::ok()
    }

    pub(super) fn publish(&mut self, server: usize, hello: &str) {
        let message =
            Value::Array(["message", "__sentinel__:hello", hello].map(Value::bulk).into());
        for ((_, link), connection) in &mut self.connections {
            if connection.to == server && connection.is_subscribed {
                connection.events.push_back(Event::Reply(*link, message.clone()));
            }
        }
    }

    fn is_linked(&self, replica: usize, primary: usize) -> bool {
        let is_cut = self.cuts.contains(&(replica.min(primary), replica.max(primary)));
        self.hosts[replica].is_up && self.hosts[primary].is_up && !is_cut
    }

    fn info(&self, at: usize) -> String {
        let Host { starts, follows, priority, offset, linked_at, .. } = &self.hosts[at];
        let mut text = format!("run_id:{at:020}{starts:020}\r\n");
        match *follows {
            None => text += "role:master\r\n",
            Some(primary) => {
                let status = if self.is_linked(at, primary) { "up" } else { "down" };
                text += &format!(
                    "role:slave\r\nmaster_host:10.0.0.{primary}\r\nmaster_port:6379\r\n\
                     master_link_status:{status}\r\nslave_priority:{priority}\r\n\
                     slave_repl_offset:{offset}\r\n"
                );
                if status == "down" {
                    let seconds = linked_at.map_or(-1, |at| (self.now - at) as i64 / 1000);
                    text += &format!("master_link_down_since_seconds:{seconds}\r\n");
                }
            }
        }
        for replica in (0..SERVERS).filter(|it| self.hosts[*it].follows == Some(at)) {
            if self.is_linked(replica, at) {
                text += &format!("slave{replica}:ip=10.0.0.{replica},port=6379,state=online\r\n");
            }
        }
        text
    }

    /// Runs a command at a Sentinel, as the driver does.
    pub(super) fn command(&mut self, at: usize, line: &str) -> Value {
        self.command_as(at, false, line)
    }

    /// The same, for a client that may have the Sentinels' password.
    pub(super) fn command_as(&mut self, at: usize, is_logged_in: bool, line: &str) -> Value {
        let now = self.clock(at);
        let core = self.hosts[at].core.as_mut().expect("it runs");
        core.set_client_trusted(is_logged_in);
        let answer = core.command(now, &words(line));
        self.settle(at);
        if answer.needs_disk && self.hosts[at].core.as_ref().is_some_and(Sentinel::is_unsaved) {
            return Value::error("ERR Failed to save config file.");
        }
        if let (true, Value::Array(vote)) = (line.contains("is-master-down"), &answer.value)
            && let Value::Integer(epoch) = vote[2]
        {
            self.check_vote_is_saved(at, epoch as u64);
        }
        match answer.value {
            // Sentinels speak RESP2.
            Value::Map(pairs) => {
                Value::Array(pairs.into_iter().flat_map(<[Value; 2]>::from).collect())
            }
            value => value,
        }
    }

    fn check_vote_is_saved(&self, at: usize, epoch: u64) {
        let line = self.hosts[at].disk.iter().find(|line| line[0] == b"leader-epoch");
        let saved = line.map_or(0, |line| String::from_utf8_lossy(&line[2]).parse().unwrap());
        assert!(saved >= epoch, "a vote was sent before it was saved, seed {}", self.seed);
    }

    fn handle(&mut self, at: usize, event: Event) {
        let now = self.clock(at);
        if let Host { core: Some(core), is_paused: false, .. } = &mut self.hosts[at] {
            core.handle(now, event);
            self.settle(at);
        }
    }

    fn settle(&mut self, at: usize) {
        let now = self.clock(at);
        let Host { core: Some(core), disk, is_disk_full, .. } = &mut self.hosts[at] else { return };
        while core.is_unsaved() && !*is_disk_full {
            *disk = core.lines();
            core.handle(now, Event::Saved);
        }
        core.take_effects().into_iter().for_each(|effect| self.carry_out(at, effect));
    }

    fn carry_out(&mut self, at: usize, effect: Effect) {
        match effect {
            Effect::Connect(link, address) => {
                let to = address.ip().to_string()[7..].parse().expect("a host's number");
                self.connections.insert((at, link), Connection { to, ..Connection::default() });
                self.reached.insert(to);
            }
            Effect::Send(link, request) => {
                if request[0] == b"SENTINEL" && request.get(5).is_some_and(|id| id != b"*") {
                    let epoch = String::from_utf8_lossy(&request[4]).parse().expect("an epoch");
                    self.check_vote_is_saved(at, epoch);
                }
                if let Some(connection) = self.connections.get_mut(&(at, link)) {
                    connection.requests.push_back(request);
                }
            }
            Effect::Log(Level::Warning, text) => self.warnings.push(text),
            Effect::Resolve(name) => self.lookups.push((at, name)),
            Effect::Close(link) => drop(self.connections.remove(&(at, link))),
            Effect::Publish { channel, message } => {
                if let ("+vote-for-leader", Some(epoch)) =
                    (channel, message.strip_prefix(&format!("{at:040} ")))
                {
                    self.hosts[at].stands_in = epoch.parse().expect("an epoch");
                } else if channel == "+elected-leader" {
                    let other = self.leaders.insert(self.hosts[at].stands_in, at);
                    assert_eq!(other, None, "two leaders in an epoch, seed {}", self.seed);
                }
                self.events.push(format!("{channel} {message}"));
            }
            _ => {}
        }
    }

    /// Whether a Sentinel has published or logged this text.
    pub(super) fn has_said(&self, text: &str) -> bool {
        self.events.iter().chain(&self.warnings).any(|line| line.contains(text))
    }

    /// The server that all Sentinels name, if it is the primary of all other servers that run.
    pub(super) fn agreed_primary(&mut self) -> Option<usize> {
        let mut primaries = (0..SERVERS).filter(|it| self.hosts[*it].is_up);
        let primary = primaries.clone().find(|it| self.hosts[*it].follows.is_none())?;
        let is_followed =
            primaries.all(|it| it == primary || self.hosts[it].follows == Some(primary));
        let address = [format!("10.0.0.{primary}"), "6379".to_owned()].map(Value::bulk);
        let is_named = |world: &mut World, at| {
            world.command(at, "SENTINEL get-master-addr-by-name m")
                == Value::Array(address.to_vec())
        };
        (is_followed && self.sentinels().all(|at| is_named(self, at))).then_some(primary)
    }
}
