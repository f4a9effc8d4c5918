//! Connections between processes: how they come about, what goes over them, how they end.

use crate::net::{self, CLIENTS, DATA_LINKS, End, HostId, Plane, ip_of};
use crate::simulation::{Happening, Simulation};
use std::net::SocketAddr;
use std::sync::Arc;
use tessera_cluster::{Event, LinkDownReason, LinkId};

impl Simulation {
    /// The end of a link of the process that runs on a host.
    pub(crate) fn end(&self, host: HostId, link: LinkId) -> End {
        End { host, generation: self.hosts[host].generation, link }
    }

    pub(crate) fn open(&mut self, opener: End, addr: SocketAddr) {
        let Some(target) = net::host_at(addr.ip()).filter(|target| *target < self.hosts.len())
        else {
            return;
        };
        let at = self.now + self.net.delay(opener.host, target, &mut self.rng);
        self.schedule(at, target, 0, Happening::Syn { opener, target, port: addr.port() });
    }

    /// Whether the process that opened this end is still there.
    pub(crate) fn is_there(&self, end: End) -> bool {
        end.generation == CLIENTS || self.hosts[end.host].generation == end.generation
    }

    pub(crate) fn syn_arrives(&mut self, opener: End, target: HostId, port: u16) {
        // In a partition the packet is lost, and so are those that repeat it: the core gives up. So
        // it does where the reply is refused: that resets the target's side alone.
        let has_reply = self.net.is_refused(opener.host, target);
        let is_lost = self.net.drops_handshake(opener, target);
        if is_lost || (!has_reply && self.net.is_refused(target, opener.host)) {
            if matches!(opener.link, LinkId::Outgoing(net::PROXY_LINKS..)) {
                self.proxy_connects_lost += 1;
            }
            return;
        }
        let back = self.now + self.net.delay(target, opener.host, &mut self.rng);
        if !self.is_there(opener) {
            return;
        }
        let process = self.hosts[target].process.as_mut().filter(|_| !has_reply);
        let Some(process) = process else {
            let event = Event::LinkDown { link: opener.link, reason: LinkDownReason::Refused };
            self.schedule(back, opener.host, opener.generation, Happening::Event(event));
            return;
        };
        let first = if net::is_data(opener.link) { DATA_LINKS } else { 0 };
        let link = LinkId::Accepted(first + process.next_accept);
        process.next_accept += 1;
        let generation = self.hosts[target].generation;
        let number = self.net.connect(opener, End { host: target, generation, link });
        let peer = SocketAddr::new(ip_of(opener.host), 40_000);
        let event = Event::LinkAccepted { link, peer, local: SocketAddr::new(ip_of(target), port) };
        self.schedule(self.now, target, generation, Happening::Event(event));
        self.schedule(back, opener.host, opener.generation, Happening::Connected { number });
    }

    pub(crate) fn connected(&mut self, number: u64) {
        let Some(connection) = self.net.connections.get(&number) else { return };
        let opener = connection.ends[0];
        if self.is_there(opener) {
            let local = SocketAddr::new(ip_of(opener.host), 40_000);
            let event = Event::LinkConnected { link: opener.link, local };
            self.arrive(opener.host, opener.generation, event);
        }
    }

    pub(crate) fn send(&mut self, end: End, bytes: Arc<[u8]>) {
        let End { host, generation, link } = end;
        let Some((number, side)) = self.net.find(host, generation, link) else { return };
        self.traffic.packets += 1;
        self.traffic.bytes += bytes.len() as u64;
        let far = 1 - side;
        let far_end = self.net.connections[&number].ends[far];
        let peer = far_end.host;
        if self.net.connections[&number].unnotified == Some(far) {
            // This end was reset and may have lost a packet. TCP delivers nothing behind a gap.
            return;
        }
        if self.net.drops(end, peer) {
            if let Some(mark) = self.net.silence(host, peer, link) {
                self.marks.hit(mark);
            }
            if let Some(connection) = self.net.connections.get_mut(&number) {
                connection.stalled[far].push_back(bytes);
            }
            return;
        }
        match self.net.connections[&number].unnotified {
            // The other end is gone: its system says so, if it can.
            Some(_) if self.net.is_open(host, peer) && !self.net.drops(far_end, host) => {
                self.net.remove(number);
                let event = Event::LinkDown { link, reason: LinkDownReason::Reset };
                self.schedule(self.now + 1, host, generation, Happening::Event(event));
            }
            Some(_) => {}
            None if self.net.is_refused(host, peer) => self.reset_end(number, side),
            None => {
                self.transmit(number, far, bytes);
                if self.net.is_refused(peer, host) {
                    // The acknowledgement of the packet is refused.
                    self.reset_end(number, far);
                }
            }
        }
    }

    /// A firewall resets one end of a connection, once what is under way to it has arrived. The
    /// other end sees silence.
    fn reset_end(&mut self, number: u64, side: usize) {
        let Some(connection) = self.net.connections.get_mut(&number) else { return };
        connection.unnotified = Some(1 - side);
        let (end, at) = (connection.ends[side], connection.last_arrival[side].max(self.now + 1));
        let event = Event::LinkDown { link: end.link, reason: LinkDownReason::Reset };
        self.schedule(at, end.host, end.generation, Happening::Event(event));
    }

    fn transmit(&mut self, number: u64, far: usize, bytes: Arc<[u8]>) {
        let Some(connection) = self.net.connections.get(&number) else { return };
        let ends = connection.ends;
        let delay = self.net.delay(ends[1 - far].host, ends[far].host, &mut self.rng);
        let at = (self.now + delay).max(connection.last_arrival[far]);
        if let Some(connection) = self.net.connections.get_mut(&number) {
            connection.last_arrival[far] = at;
        }
        let event = Event::Packet { link: ends[far].link, bytes: bytes.to_vec() };
        self.schedule(at, ends[far].host, ends[far].generation, Happening::Event(event));
    }

    /// Closes an end; the other one sees that the stream has ended.
    pub(crate) fn close(&mut self, end: End) {
        if let Some((number, side)) = self.net.find(end.host, end.generation, end.link) {
            self.hang_up(number, side, LinkDownReason::Eof);
        }
    }

    /// One side's end of a connection is gone; the other side is told, when the network allows.
    pub(crate) fn hang_up(&mut self, number: u64, side: usize, reason: LinkDownReason) {
        let Some(connection) = self.net.connections.get(&number) else { return };
        let (near, far) = (connection.ends[side], connection.ends[1 - side]);
        let at = connection.last_arrival[1 - side];
        if self.net.drops(near, far.host) || self.net.is_refused(near.host, far.host) {
            if let Some(connection) = self.net.connections.get_mut(&number) {
                connection.unnotified = Some(1 - side);
            }
            return;
        }
        let at = at.max(self.now + self.net.delay(near.host, far.host, &mut self.rng));
        self.net.remove(number);
        let event = Event::LinkDown { link: far.link, reason };
        self.schedule(at, far.host, far.generation, Happening::Event(event));
    }

    /// Breaks every connection between two hosts; both sides learn it.
    pub(crate) fn break_links(&mut self, a: HostId, b: HostId) {
        self.note(a, format!("Fault: connections with host {b} are reset"));
        self.trouble(a);
        self.trouble(b);
        let between = |ends: &[End; 2]| {
            (ends[0].host, ends[1].host) == (a, b) || (ends[0].host, ends[1].host) == (b, a)
        };
        let connections = &self.net.connections;
        let numbers: Vec<u64> =
            connections.iter().filter(|(_, c)| between(&c.ends)).map(|(n, _)| *n).collect();
        for number in numbers {
            if let Some(connection) = self.net.remove(number) {
                for end in connection.ends {
                    let event = Event::LinkDown { link: end.link, reason: LinkDownReason::Reset };
                    self.schedule(self.now, end.host, end.generation, Happening::Event(event));
                }
            }
        }
    }

    /// Cuts the network between two hosts: what is sent waits.
    pub fn cut(&mut self, a: HostId, b: HostId) {
        self.note(a, format!("Fault: cut off from host {b}"));
        self.trouble(a);
        self.trouble(b);
        self.net.cut(a, b);
    }

    /// A firewall refuses what goes from one host to the other from now on. The other direction is
    /// open.
    pub fn refuse(&mut self, from: HostId, to: HostId) {
        if from != to {
            self.note(from, format!("Fault: packets to host {to} are refused"));
            self.trouble(from);
            self.trouble(to);
            self.net.refused.insert((from, to));
        }
    }

    /// Drops one kind of packets from one host to another, without notice to either. Established
    /// connections still deliver in the other direction.
    pub fn silence(&mut self, from: HostId, to: HostId, plane: Plane) {
        if from != to {
            self.note(from, format!("Fault: {plane:?} packets to host {to} are dropped"));
            self.trouble(from);
            self.trouble(to);
            self.net.silent.insert((from, to, plane));
        }
    }

    /// Drops all packets to a host's bus port. Its own connections to other nodes keep working.
    pub fn block_bus_port(&mut self, host: HostId) {
        self.note(host, "Fault: the bus port is blocked");
        self.trouble(host);
        self.net.blocked.insert(host);
    }

    /// Cuts a host off from all others.
    pub fn isolate(&mut self, host: HostId) {
        self.partition(&[host]);
    }

    /// Cuts a group of hosts off from all others.
    pub fn partition(&mut self, group: &[HostId]) {
        let Some(&first) = group.first() else { return };
        self.note(first, format!("Fault: hosts {group:?} are cut off from the others"));
        for other in 0..self.hosts.len() {
            self.trouble(other);
            if !group.contains(&other) {
                group.iter().for_each(|&host| self.net.cut(host, other));
            }
        }
    }

    /// Ends all cuts and refusals: waiting packets are sent again, hang-ups become known.
    pub fn mend_network(&mut self) {
        (0..self.hosts.len()).for_each(|host| self.trouble(host));
        self.note(0, "All network faults end");
        self.net.cut.clear();
        self.net.silent.clear();
        self.net.blocked.clear();
        self.net.refused.clear();
        self.net.slow.clear();
        self.net.lossy.clear();
        let numbers: Vec<u64> = self.net.connections.keys().copied().collect();
        numbers.into_iter().for_each(|number| self.go_on(number));
    }

    /// Ends the cut between two hosts.
    pub fn mend(&mut self, a: HostId, b: HostId) {
        self.note(a, format!("The cut from host {b} ends"));
        self.net.cut.remove(&(a.min(b), a.max(b)));
        let is_between = |ends: &[End; 2]| {
            let hosts = (ends[0].host, ends[1].host);
            hosts == (a, b) || hosts == (b, a)
        };
        let connections = self.net.connections.iter();
        let numbers: Vec<u64> =
            connections.filter(|(_, c)| is_between(&c.ends)).map(|(number, _)| *number).collect();
        numbers.into_iter().for_each(|number| self.go_on(number));
    }

    /// Sends on the bytes that were stalled on a connection.
    fn go_on(&mut self, number: u64) {
        for far in 0..2 {
            let Some(connection) = self.net.connections.get(&number) else { return };
            let ends = connection.ends;
            if self.net.drops(ends[1 - far], ends[far].host) {
                continue;
            }
            let Some(connection) = self.net.connections.get_mut(&number) else { return };
            for bytes in std::mem::take(&mut connection.stalled[far]) {
                self.transmit(number, far, bytes);
            }
        }
        if let Some(far) = self.net.connections.get(&number).and_then(|c| c.unnotified) {
            self.hang_up(number, 1 - far, LinkDownReason::Reset);
        }
    }
}
