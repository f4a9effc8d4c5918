//! Admission to a cluster that has a password. Whole cores talk over links without delay.

use crate::common::{Keys, START, at, config, id};
use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use tessera_cluster::bus::{self, Body, Extension, Header, MessageFlags, Packet, PingKind};
use tessera_cluster::{
    ClientWay, Cluster, ClusterConfig, CommandContext, Effect, Event, Guard, LinkDownReason, LinkId,
};
use tessera_resp::Value;
use tessera_slot::{Epoch, Offset, SlotSet};

#[derive(Clone, Copy, PartialEq, Debug)]
enum Kind {
    /// A node with these passwords.
    Guarded(&'static [u8]),
    /// A node that knows nothing of passes, as 0.4.0.
    Old,
    Stock,
}

const OURS: Kind = Kind::Guarded(&[1]);

struct Host {
    /// The last byte of its address.
    place: u8,
    core: Option<Cluster>,
    file: String,
    log: String,
}

#[derive(Default)]
struct Net {
    now: u64,
    hosts: Vec<Host>,
    /// The other end of each link.
    ends: BTreeMap<(usize, LinkId), (usize, LinkId)>,
    events: VecDeque<(usize, Event)>,
    serial: u64,
}

fn bus_at(place: u8) -> SocketAddr {
    ([10, 0, 0, place], 17_000).into()
}

impl Net {
    /// A cluster in which node 0 has slot 0. The others have met it, or it has met them.
    fn cluster(kinds: &[Kind]) -> Net {
        let mut net = Net::default();
        for (host, &kind) in kinds.iter().enumerate() {
            net.add(kind);
            match kind {
                _ if host == 0 => drop(net.command(0, "addslots 0")),
                Kind::Guarded(_) => net.meet(host, 0),
                Kind::Old | Kind::Stock => net.meet(0, host),
            }
        }
        net.assert_connected();
        net
    }

    fn add(&mut self, kind: Kind) -> usize {
        let host = self.hosts.len();
        self.hosts.push(Host { place: 0, core: None, file: String::new(), log: String::new() });
        self.start(host, kind, host as u8);
        host
    }

    fn stop(&mut self, host: usize) {
        self.hosts[host].core = None;
        self.events.retain(|(to, _)| *to != host);
        let links: Vec<_> = self.ends.keys().filter(|end| end.0 == host).copied().collect();
        links.into_iter().for_each(|end| self.close(end));
    }

    /// Starts or restarts a node from its file.
    fn start(&mut self, host: usize, kind: Kind, place: u8) {
        self.stop(host);
        let is_ours = kind != Kind::Stock;
        let (compact_bus, slot_versions, durable_writes) = (is_ours, is_ours, is_ours);
        let config = ClusterConfig { compact_bus, slot_versions, durable_writes, ..config() };
        let mut file = self.hosts[host].file.clone();
        if !matches!(kind, Kind::Guarded(_)) {
            file.truncate(file.find(" checksum").unwrap_or(file.len()));
        }
        self.serial += 1;
        let core = Cluster::new(config, Some(&file), at(START + self.now), self.serial).unwrap();
        (self.hosts[host].core, self.hosts[host].place) = (Some(core), place);
        if let Kind::Guarded(passwords) = kind {
            self.guard(host, passwords, &[]);
        }
        self.events.push_back((host, Event::Loaded { offset: Offset(0) }));
    }

    fn guard(&mut self, host: usize, passwords: &[u8], trusted: &[&str]) {
        self.serial += 1;
        let guard = Guard {
            is_on: true,
            passwords: passwords.iter().map(|byte| [*byte; 32]).collect(),
            trusted: trusted.iter().map(|it| it.parse().unwrap()).collect(),
            random: [self.serial as u8; 32],
        };
        self.events.push_back((host, Event::Guard(Box::new(guard))));
    }

    fn command(&mut self, host: usize, line: &str) -> String {
        self.deliver();
        let argv: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let way = ClientWay::default();
        let context = CommandContext { keyspace: &Keys(0), way, by_primary: false, client: "test" };
        let core = self.hosts[host].core.as_mut().unwrap();
        let reply = core.command(at(START + self.now), &context, &argv);
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
        self.carry_out(host);
        match reply {
            Value::Verbatim(_, text) => text,
            other => format!("{other:?}"),
        }
    }

    fn meet(&mut self, host: usize, other: usize) {
        self.command(host, &format!("meet 10.0.0.{} 7000", self.hosts[other].place));
        self.pass(3000);
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis / 100 {
            self.now += 100;
            self.events.extend((0..self.hosts.len()).map(|host| (host, Event::Tick)));
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        while let Some((host, event)) = self.events.pop_front() {
            let Some(core) = &mut self.hosts[host].core else { continue };
            core.handle(at(START + self.now), event);
            self.carry_out(host);
        }
    }

    fn carry_out(&mut self, host: usize) {
        while let Some(batch) = self.hosts[host].core.as_mut().unwrap().poll_batch() {
            if let Some(save) = batch.save {
                self.hosts[host].file = save.text;
            }
            for effect in batch.then {
                match effect {
                    Effect::OpenLink { link, addr } => self.connect((host, link), addr),
                    Effect::CloseLink { link } => self.close((host, link)),
                    Effect::Send { link, bytes } => {
                        if let Some(&(to, link)) = self.ends.get(&(host, link)) {
                            self.events
                                .push_back((to, Event::Packet { link, bytes: bytes.to_vec() }));
                        }
                    }
                    Effect::Log { text, .. } => self.hosts[host].log += &(text + "\n"),
                    _ => {}
                }
            }
        }
    }

    fn connect(&mut self, from @ (host, link): (usize, LinkId), to: SocketAddr) {
        let listens = |other: &Host| other.core.is_some() && bus_at(other.place) == to;
        let Some(other) = self.hosts.iter().position(listens) else {
            let reason = LinkDownReason::TimedOut;
            return self.events.push_back((host, Event::LinkDown { link, reason }));
        };
        let local = bus_at(self.hosts[host].place);
        let end = (other, self.accept(other, local));
        self.ends.extend([(from, end), (end, from)]);
        self.events.push_back((host, Event::LinkConnected { link, local }));
    }

    fn accept(&mut self, host: usize, peer: SocketAddr) -> LinkId {
        self.serial += 1;
        let (link, local) = (LinkId::Accepted(self.serial), bus_at(self.hosts[host].place));
        self.events.push_back((host, Event::LinkAccepted { link, peer, local }));
        link
    }

    fn close(&mut self, end: (usize, LinkId)) {
        if let Some(other @ (host, link)) = self.ends.remove(&end) {
            self.ends.remove(&other);
            self.events.push_back((host, Event::LinkDown { link, reason: LinkDownReason::Eof }));
        }
    }

    fn name(&self, host: usize) -> String {
        let own = self.hosts[host].file.lines().find(|line| line.contains("myself"));
        own.unwrap()[..40].to_owned()
    }

    /// Each node knows all at their present addresses, and believes a link from each.
    #[track_caller]
    fn assert_connected(&mut self) {
        let count = self.hosts.len();
        for host in 0..count {
            let table = self.command(host, "nodes");
            let is_there = |other: usize| {
                let place = format!("{} 10.0.0.{}:", self.name(other), self.hosts[other].place);
                other == host || table.contains(&place)
            };
            assert!((0..count).all(is_there) && !table.contains("fail"), "{host}: {table}");
            let links = self.command(host, "links");
            let inbound = links.matches(&format!("{:?}", Value::bulk("from"))).count();
            assert_eq!(inbound, count - 1, "{host}: {}", self.hosts[host].log);
        }
    }

    /// Sends a claim of all slots under a name, from that node's own host. True if it is believed.
    fn believes_claim(&mut self, host: usize, name: &str, words: &str) -> bool {
        let link = self.accept(host, bus_at(1));
        let header = Header {
            sender: name.parse().unwrap(),
            current_epoch: Epoch(50),
            config_epoch: Epoch(50),
            slots: SlotSet::FULL,
            port: 7000,
            bus_port: 17_000,
            message_flags: MessageFlags::EXT_DATA | crate::common::TESSERA,
            ..crate::common::header(1)
        };
        for kind in [PingKind::Meet, PingKind::Pong, PingKind::Ping] {
            let extensions = vec![Extension::Admission(words.to_owned())];
            let body = Body::Ping { kind, gossip: Vec::new(), extensions };
            let bytes = bus::encode(&Packet::Full(Box::new(header.clone()), body));
            self.events.push_back((host, Event::Packet { link, bytes }));
        }
        let info = self.command(host, "info");
        let epoch = info.lines().find_map(|line| line.strip_prefix("cluster_current_epoch:"));
        epoch.unwrap().parse::<u64>().unwrap() >= 50
    }
}

#[test]
fn nodes_with_a_password_in_common_join_without_a_warning() {
    let growing = [OURS, OURS, Kind::Guarded(&[2, 1]), Kind::Old, Kind::Stock, OURS];
    let migrating = [Kind::Stock, Kind::Stock, OURS, OURS];
    for kinds in [&growing[..], &migrating] {
        for host in &Net::cluster(kinds).hosts {
            assert!(!host.log.contains("refusing"), "{}", host.log);
        }
    }
}

#[test]
fn any_other_node_is_refused_until_a_member_meets_it() {
    for kind in [Kind::Guarded(&[2]), Kind::Guarded(&[]), Kind::Old, Kind::Stock] {
        let mut net = Net::cluster(&[OURS, OURS]);
        let stranger = net.add(kind);
        net.command(stranger, "set-config-epoch 9");
        net.command(stranger, "addslots 1");
        net.meet(stranger, 0);
        net.pass(10_000);
        for member in 0..2 {
            assert_eq!(net.command(member, "nodes").lines().count(), 2, "{kind:?}");
        }
        assert!(net.hosts[0].log.contains("CLUSTER MEET 10.0.0.2 7000\n"), "{kind:?}");

        net.meet(0, stranger);
        net.pass(3000);
        net.assert_connected();
    }
}

#[test]
fn a_trusted_address_needs_no_proof() {
    let mut net = Net::cluster(&[OURS, OURS]);
    net.guard(0, &[1], &["10.0.0.2/32"]);
    let stock = net.add(Kind::Stock);
    net.meet(stock, 0);
    net.assert_connected();
}

#[test]
fn a_node_that_was_forgotten_or_reset_joins_again() {
    for reset in ["reset soft", "reset hard"] {
        let mut net = Net::cluster(&[OURS, OURS]);
        net.command(0, &format!("forget {}", net.name(1)));
        net.command(1, reset);
        net.meet(1, 0);
        net.assert_connected();
    }
}

#[test]
fn the_name_of_a_member_is_not_enough() {
    // Given a member that is down, of which a restarted node knows by its file, and a new one by
    // gossip.
    let mut net = Net::cluster(&[OURS, OURS]);
    let name = net.name(1);
    net.stop(1);
    net.start(0, OURS, 0);
    let new = net.add(OURS);
    net.meet(new, 0);
    assert!(net.command(new, "nodes").contains(&name));
    net.start(new, OURS, 2);

    // Then neither a guess nor the check, which anybody can ask for, speaks for it.
    let check = net.hosts[0].file.split_once(&format!(",{name}:")).unwrap().1[..32].to_owned();
    for host in [0, new] {
        for words in [String::new(), format!("pass={check} proof={check} check={check}")] {
            assert!(!net.believes_claim(host, &name, &words), "{host}: {words}");
            assert!(!net.believes_claim(host, &id(9).to_string(), &words), "{host}: {words}");
        }
    }

    // A member that has no pass is known only by its name.
    let mut net = Net::cluster(&[OURS, Kind::Stock]);
    net.stop(1);
    assert!(net.believes_claim(0, &net.name(1), ""));
}

#[test]
fn members_stay_welcome_with_new_passwords_and_addresses() {
    let mut net = Net::cluster(&[OURS; 3]);
    for (host, passwords) in [&[2], &[3], &[4]].into_iter().enumerate() {
        net.start(host, Kind::Guarded(passwords), 10 + host as u8);
        net.pass(3000);
        net.assert_connected();
    }

    // When all move at once, and one finds another at a seed.
    (0..3).for_each(|host| net.start(host, Kind::Guarded(&[]), 20 + host as u8));
    for host in 1..3 {
        let addresses = vec![bus_at(20)];
        net.events.push_back((host, Event::Resolved { host: "seed".to_owned(), addresses }));
    }
    net.pass(8000);
    net.assert_connected();
}

#[test]
fn a_rolling_upgrade_and_its_rollback_split_no_cluster() {
    for before in [Kind::Old, Kind::Stock] {
        let mut net = Net::cluster(&[before; 3]);
        for (host, passwords) in [&[1], &[2], &[3]].into_iter().enumerate() {
            net.start(host, Kind::Guarded(passwords), 10 + host as u8);
            net.pass(3000);
            net.assert_connected();
        }
        net.stop(1);
        assert!(!net.believes_claim(0, &net.name(1), ""), "{before:?}");
        for host in [1, 0, 2] {
            net.start(host, before, 10 + host as u8);
            net.pass(3000);
            net.assert_connected();
        }
    }
}

#[test]
fn a_password_that_is_set_later_protects_the_members_too() {
    let mut net = Net::cluster(&[Kind::Old; 3]);
    for host in 0..3 {
        net.guard(host, &[1], &[]);
        net.pass(3000);
        net.assert_connected();
    }
    net.stop(1);
    assert!(!net.believes_claim(0, &net.name(1), ""));
}
