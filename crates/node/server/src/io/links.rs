//! The sockets of a thread's coordinator. They do not block, and are written to once in a loop
//! iteration.
//!
//! A link to another node goes to its client port, with TLS where replication has it. A link to
//! this node is a pair of sockets, whose other end this thread serves as any client.

use super::thread::{IoThread, LINKS};
use crate::net::accept::{Accepted, Place, Transport, keep_alive};
use crate::net::outgoing::Route;
use crate::net::socket::{ClientSocket, Received};
use socket2::{Domain, SockRef, Socket, Type};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
pub(super) use tessera_peer::wire::OWN_ADDRESS;
use tessera_platform::poll::EventFlags;
use tessera_proxy::LinkId;
use tessera_slot::NodeId;

/// The bytes that are read at a time.
const CHUNK: usize = 256 << 10;

struct Link {
    socket: ClientSocket,
    /// The requests of the clients' jobs, of which so many bytes have left.
    output: Vec<u8>,
    sent: usize,
    wants_write: bool,
}

impl Link {
    /// Sends what it can. True: the socket has to say when it takes more.
    fn flush(&mut self) -> io::Result<bool> {
        while self.sent < self.output.len() && !self.socket.is_handshaking() {
            match self.socket.send(&self.output[self.sent..])? {
                Some(count) => self.sent += count,
                None => return Ok(true),
            }
        }
        if self.sent == self.output.len() {
            (self.output, self.sent) = (Vec::new(), 0);
        }
        Ok(!self.socket.finish()?)
    }
}

#[derive(Default)]
pub(super) struct Links {
    by_id: BTreeMap<LinkId, Link>,
    /// The links that are to be flushed.
    dirty: Vec<LinkId>,
    input: Vec<u8>,
    /// The bytes that the output buffers take.
    pub(super) memory: usize,
}

impl Links {
    pub(super) fn queue(&mut self, id: LinkId, bytes: Vec<u8>) {
        let Some(link) = self.by_id.get_mut(&id) else { return };
        self.memory -= link.output.capacity();
        if link.output.is_empty() {
            link.output = bytes;
            self.dirty.push(id);
        } else {
            if link.sent > link.output.len() / 2 {
                link.output.drain(..std::mem::take(&mut link.sent));
            }
            link.output.extend_from_slice(&bytes);
        }
        self.memory += link.output.capacity();
    }

    /// Closes a link with a reset, which its node cannot take for a client that still reads.
    pub(super) fn reset(&mut self, id: LinkId) {
        if let Some(link) = self.by_id.get(&id) {
            let _ = SockRef::from(link.socket.descriptor()).set_linger(Some(Duration::ZERO));
        }
        self.close(id);
    }

    pub(super) fn close(&mut self, id: LinkId) {
        self.memory -= self.by_id.remove(&id).map_or(0, |link| link.output.capacity());
    }
}

impl IoThread {
    pub(super) fn connect_link(&mut self, id: LinkId, node: Option<NodeId>) {
        let opened = match node {
            Some(node) => self.connect_to(node),
            None => self.connect_to_myself(),
        };
        let watched = opened.and_then(|socket| {
            self.poller.add(socket.descriptor(), LINKS + id.0, EventFlags::IN)?;
            Ok(Link { socket, output: Vec::new(), sent: 0, wants_write: false })
        });
        match (watched, &mut self.coordinator) {
            (Ok(link), Some(coordinator)) => drop(coordinator.links.by_id.insert(id, link)),
            (Err(error), _) => self.lose_link(id, &error.to_string()),
            (Ok(_), None) => {}
        }
    }

    fn connect_to(&self, node: NodeId) -> io::Result<ClientSocket> {
        let (config, view) = (&self.settings.config, self.server.engine.host().routing());
        let node = view.as_ref().and_then(|view| view.node(node));
        let (node, ip) = node
            .zip(node.and_then(|it| it.ip))
            .ok_or_else(|| io::Error::other("it has no address"))?;
        let is_encrypted = config.tls.replication || node.port == 0;
        let socket =
            Route::to(SocketAddr::new(ip, node.client_port(is_encrypted)), config).begin()?;
        socket.set_tcp_nodelay(true)?;
        keep_alive(&socket, config.network.tcp_keepalive);
        Ok(match is_encrypted {
            true => ClientSocket::encrypted(socket, self.server.tls.session_with_server()?),
            false => socket.into(),
        })
    }

    fn connect_to_myself(&mut self) -> io::Result<ClientSocket> {
        let (near, far) = Socket::pair(Domain::UNIX, Type::STREAM, None)?;
        near.set_nonblocking(true)?;
        far.set_nonblocking(true)?;
        let place = Place::of_node();
        let (peer, local) = (OWN_ADDRESS.to_owned(), OWN_ADDRESS.to_owned());
        let transport = Transport::Unix;
        let served = self.serve(Accepted {
            socket: far.into(),
            place,
            peer,
            local,
            is_local: false,
            transport,
        });
        if let Some(conn) = served.and_then(|index| self.conns.get_mut(index)) {
            self.server.engine.acl.trust(&mut conn.session);
        }
        Ok(near.into())
    }

    fn lose_link(&mut self, id: LinkId, why: &str) {
        if let Some(coordinator) = &mut self.coordinator {
            coordinator.links.close(id);
            coordinator.proxy.closed(id, why);
        }
    }

    /// A link's socket has bytes, or room, or has ended.
    pub(super) fn on_link(&mut self, id: LinkId, flags: EventFlags) {
        let Some(coordinator) = &mut self.coordinator else { return };
        let Links { by_id, dirty, input, .. } = &mut coordinator.links;
        let Some(link) = by_id.get_mut(&id) else { return };
        // The end of a TLS handshake lets the output go too.
        if link.wants_write || !link.output.is_empty() {
            dirty.push(id);
        }
        if flags == EventFlags::OUT {
            return;
        }
        input.clear();
        input.reserve(CHUNK);
        let why = match link.socket.receive(input) {
            Received::Bytes(_) => {
                coordinator.proxy.received(id, input);
                return coordinator.report();
            }
            Received::Nothing => return dirty.push(id),
            Received::Faulty => link.socket.fault().map(ToString::to_string).unwrap_or_default(),
            Received::Gone => "the connection has ended".to_owned(),
        };
        self.lose_link(id, &why);
    }

    pub(super) fn flush_links(&mut self) {
        while let Some(coordinator) = &mut self.coordinator
            && let Some(id) = coordinator.links.dirty.pop()
        {
            let Some(link) = coordinator.links.by_id.get_mut(&id) else { continue };
            coordinator.links.memory -= link.output.capacity();
            let flushed = link.flush();
            coordinator.links.memory += link.output.capacity();
            let flushed = flushed.and_then(|wants_write| {
                if std::mem::replace(&mut link.wants_write, wants_write) != wants_write {
                    let flags =
                        if wants_write { EventFlags::IN | EventFlags::OUT } else { EventFlags::IN };
                    self.poller.modify(link.socket.descriptor(), LINKS + id.0, flags)?;
                }
                Ok(())
            });
            if let Err(error) = flushed {
                self.lose_link(id, &error.to_string());
            }
        }
    }
}
