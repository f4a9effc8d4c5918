//! The sockets of the bus: one task for reading and one for writing each link.
//!
//! With `tls-cluster` a link begins with a TLS handshake, in which both nodes show a certificate.
//! With `cluster-bus-secret` they then prove that they know the same secret (`secret.rs`).

use super::secret::{Admission, Greeting, Seals};
use crate::net::outgoing::Route;
use crate::system::logging::limited;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tessera_cluster::bus::{FrameError, Framer};
use tessera_cluster::{Event, LinkDownReason, LinkId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, Interest};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{ClientConfig, ServerConfig};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// Bytes that may wait in a link which its peer does not read. Bus packets are small: beyond this
/// the peer is stuck, and the link is opened again.
const QUEUE_BYTES: usize = 64 << 20;
/// How long a long packet waits for its node to become known.
const INTRODUCTION: Duration = Duration::from_secs(1);
/// How long a peer that owes a handshake may send nothing at all.
const FIRST_BYTE: Duration = Duration::from_secs(5);
/// How long a handshake may take. A host that is short of processor time needs long, and needs
/// longer still if it has to begin again.
pub(super) const HANDSHAKE: Duration = Duration::from_secs(30);
/// The time between the beginnings of two handshakes with nodes that connect. One costs up to a
/// millisecond of the control thread, and a stranger could ask for any number.
const HANDSHAKE_PERIOD: Duration = Duration::from_millis(4);
/// Bytes that are read from a link at a time.
const READ_BUFFER: usize = 16 << 10;
/// Events on their way to the control thread.
pub(super) const EVENTS: usize = 1024;
/// Packets of one known node on their way to the control thread...
const PACKETS_OF_ONE: usize = 16;
/// ...and those of all links together on which no known node has spoken yet: they may be many, and
/// send without end.
const PACKETS_OF_STRANGERS: usize = 8;

/// An event on its way to the control thread.
pub(super) struct Arrived {
    pub(super) event: Event,
    /// A packet's place among those that may be on their way.
    _place: Option<OwnedSemaphorePermit>,
}

/// The queue in which links leave their events.
#[derive(Clone)]
pub(super) struct Inbox {
    events: mpsc::Sender<Arrived>,
    strangers: Arc<Semaphore>,
}

impl Inbox {
    pub(super) fn new(events: mpsc::Sender<Arrived>) -> Inbox {
        Inbox { events, strangers: Arc::new(Semaphore::new(PACKETS_OF_STRANGERS)) }
    }

    pub(super) async fn report(&self, event: Event) {
        // The receiver is gone: the server ends.
        let _ = self.events.send(Arrived { event, _place: None }).await;
    }

    /// Leaves a packet when there is a place for it. False if nobody listens any more.
    async fn leave(&self, link: LinkId, bytes: Vec<u8>, places: &Arc<Semaphore>) -> bool {
        let Ok(place) = Arc::clone(places).acquire_owned().await else { return false };
        let event = Event::Packet { link, bytes };
        self.events.send(Arrived { event, _place: Some(place) }).await.is_ok()
    }
}

/// A link's task, and the queue to its peer.
pub(super) struct Link {
    pub(super) admission: Admission,
    queue: mpsc::UnboundedSender<Arc<[u8]>>,
    waiting: Arc<AtomicUsize>,
    /// Whether the node at the other end is known.
    known: watch::Sender<bool>,
    has_spoken: Arc<AtomicBool>,
    task: JoinHandle<()>,
}

impl Link {
    /// Queues bytes; false if the peer does not read and the queue is full: with so many bytes, if
    /// that is not 0 (`cluster-link-sendbuf-limit`).
    pub(super) fn send(&self, bytes: Arc<[u8]>, limit: u64) -> bool {
        let waiting = self.waiting.fetch_add(bytes.len(), Ordering::Relaxed);
        let limit = usize::try_from(limit).ok().filter(|&limit| limit > 0).unwrap_or(QUEUE_BYTES);
        waiting < limit.min(QUEUE_BYTES) && self.queue.send(bytes).is_ok()
    }

    /// Whether the peer of an accepted link has sent anything.
    pub(super) fn has_spoken(&self) -> bool {
        self.has_spoken.load(Ordering::Relaxed)
    }

    /// Packets may be of any length from now on.
    pub(super) fn node_is_known(&self) {
        self.known.send_replace(true);
    }
}

/// How much waits on each link, for other threads to ask.
#[derive(Default)]
pub(super) struct Unsent(parking_lot::Mutex<BTreeMap<LinkId, Weak<AtomicUsize>>>);

impl Unsent {
    pub(super) fn add(&self, id: LinkId, link: &Link) {
        let mut links = self.0.lock();
        links.retain(|_, waiting| waiting.strong_count() > 0);
        links.insert(id, Arc::downgrade(&link.waiting));
    }

    /// Bytes that wait on a link.
    pub(super) fn of(&self, link: LinkId) -> usize {
        let waiting = self.0.lock().get(&link).and_then(Weak::upgrade);
        waiting.map_or(0, |waiting| waiting.load(Ordering::Relaxed))
    }

    /// How many links there are, and the bytes of their buffers.
    pub(super) fn total(&self) -> (usize, usize) {
        let links = self.0.lock();
        let present = links.values().filter_map(Weak::upgrade);
        present.fold((0, 0), |(count, bytes), waiting| {
            (count + 1, bytes + READ_BUFFER + waiting.load(Ordering::Relaxed))
        })
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A link whose task is made of the bytes that it is to send.
fn link<F>(admission: Admission, serve: impl FnOnce(Outgoing) -> F) -> Link
where
    F: Future<Output = ()> + Send + 'static,
{
    let (queue, to_send) = mpsc::unbounded_channel();
    let waiting = Arc::new(AtomicUsize::new(0));
    let (known, is_known) = watch::channel(false);
    let has_spoken = Arc::new(AtomicBool::new(false));
    let outgoing = Outgoing {
        to_send,
        waiting: Arc::clone(&waiting),
        is_known,
        has_spoken: Arc::clone(&has_spoken),
    };
    Link { admission, queue, waiting, known, has_spoken, task: tokio::spawn(serve(outgoing)) }
}

/// The task's end of a [`Link`].
struct Outgoing {
    to_send: mpsc::UnboundedReceiver<Arc<[u8]>>,
    waiting: Arc<AtomicUsize>,
    is_known: watch::Receiver<bool>,
    has_spoken: Arc<AtomicBool>,
}

/// Connects to a peer, with TLS if `tls` is there, and then serves the link.
pub(super) fn open(
    id: LinkId,
    route: Route,
    inbox: Inbox,
    tls: Option<Arc<ClientConfig>>,
    greeting: Option<Greeting>,
) -> Link {
    link(Admission::of(route.peer.ip(), greeting.as_ref()), move |outgoing| async move {
        let connected = route.connect().await.and_then(|socket| {
            let local = socket.local_addr()?;
            let _ = socket.set_nodelay(true);
            Ok((socket, local))
        });
        let (socket, local) = match connected {
            Ok(connected) => connected,
            Err(error) => {
                return inbox.report(Event::LinkDown { link: id, reason: reason(&error) }).await;
            }
        };
        if tls.is_some() || greeting.is_some() {
            inbox.report(Event::LinkOpening { link: id }).await;
        }
        let connected = Event::LinkConnected { link: id, local };
        let Some(tls) = tls else {
            let halves = socket.into_split();
            return greet(id, route.peer, halves, greeting, connected, outgoing, inbox).await;
        };
        let shaking = TlsConnector::from(tls).connect(ServerName::from(route.peer.ip()), socket);
        match shake_hands(shaking, route.peer).await {
            Ok(stream) => {
                let halves = tokio::io::split(stream);
                greet(id, route.peer, halves, greeting, connected, outgoing, inbox).await;
            }
            Err(reason) => inbox.report(Event::LinkDown { link: id, reason }).await,
        }
    })
}

/// Greets a peer that was connected to, and then serves the link.
async fn greet(
    id: LinkId,
    peer: SocketAddr,
    (mut reading, mut writing): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    greeting: Option<Greeting>,
    connected: Event,
    outgoing: Outgoing,
    inbox: Inbox,
) {
    let seals = match greeting {
        Some(greeting) => greeting.open(&mut reading, &mut writing).await,
        None => Ok(Seals::default()),
    };
    match seals {
        Ok(seals) => {
            inbox.report(connected).await;
            serve(id, (reading, writing), seals, outgoing, inbox).await;
        }
        Err(error) => inbox.report(no_greeting(id, peer, &error)).await,
    }
}

/// Waits for the greeting of a peer that has connected, and then serves the link.
async fn be_greeted(
    id: LinkId,
    peer: SocketAddr,
    (mut reading, mut writing): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    greeting: Option<Greeting>,
    outgoing: Outgoing,
    inbox: Inbox,
) {
    let seals = match greeting {
        Some(greeting) => greeting.accept(&mut reading, &mut writing).await,
        None => Ok(Seals::default()),
    };
    match seals {
        Ok(seals) => serve(id, (reading, writing), seals, outgoing, inbox).await,
        Err(error) => inbox.report(no_greeting(id, peer, &error)).await,
    }
}

/// A link has ended before its first packet.
fn no_greeting(link: LinkId, peer: SocketAddr, error: &std::io::Error) -> Event {
    limited!(warn, "Cluster bus: no link with {peer}: {error}");
    Event::LinkDown { link, reason: LinkDownReason::Other }
}

/// Spaces out the handshakes with nodes that connect, in the order in which they come. A node that
/// gives up waiting takes no time of the others.
#[derive(Clone, Default)]
pub(super) struct Turnstile(Arc<Mutex<Option<Instant>>>);

impl Turnstile {
    /// False if the peer has hung up meanwhile. The socket must have something to read.
    async fn pass(&self, socket: &TcpStream) -> bool {
        let mut last = self.0.lock().await;
        if !socket.ready(Interest::READABLE).await.is_ok_and(|ready| !ready.is_read_closed()) {
            return false;
        }
        if let Some(last) = *last {
            tokio::time::sleep_until(last + HANDSHAKE_PERIOD).await;
        }
        *last = Some(Instant::now());
        true
    }
}

/// Serves a link that a peer has opened, with TLS if there is to be a handshake.
pub(super) fn accepted(
    id: LinkId,
    socket: TcpStream,
    peer: SocketAddr,
    inbox: Inbox,
    handshake: Option<(Arc<ServerConfig>, Turnstile)>,
    greeting: Option<Greeting>,
) -> Link {
    link(Admission::of(peer.ip(), greeting.as_ref()), move |outgoing| async move {
        let _ = socket.set_nodelay(true);
        if handshake.is_some() || greeting.is_some() {
            // A silent peer takes no turn of the others.
            if tokio::time::timeout(FIRST_BYTE, socket.peek(&mut [0])).await.is_err() {
                let reason = LinkDownReason::TimedOut;
                return inbox.report(Event::LinkDown { link: id, reason }).await;
            }
            outgoing.has_spoken.store(true, Ordering::Relaxed);
        }
        let Some((tls, turnstile)) = handshake else {
            return be_greeted(id, peer, socket.into_split(), greeting, outgoing, inbox).await;
        };
        if !turnstile.pass(&socket).await {
            return inbox.report(Event::LinkDown { link: id, reason: LinkDownReason::Other }).await;
        }
        match shake_hands(TlsAcceptor::from(tls).accept(socket), peer).await {
            Ok(stream) => {
                let halves = tokio::io::split(stream);
                be_greeted(id, peer, halves, greeting, outgoing, inbox).await;
            }
            Err(reason) => inbox.report(Event::LinkDown { link: id, reason }).await,
        }
    })
}

/// Waits for the end of a TLS handshake with this peer, but not for long.
async fn shake_hands<T>(
    shaking: impl Future<Output = std::io::Result<T>>,
    peer: SocketAddr,
) -> Result<T, LinkDownReason> {
    match tokio::time::timeout(HANDSHAKE, shaking).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => {
            // `tessera health --local` connects and hangs up every few seconds.
            if !peer.ip().is_loopback() || error.kind() != std::io::ErrorKind::UnexpectedEof {
                limited!(warn, "Cluster bus: no TLS connection with {peer}: {error}");
            }
            Err(reason(&error))
        }
        Err(_) => Err(LinkDownReason::TimedOut),
    }
}

async fn serve(
    link: LinkId,
    (mut reading, mut writing): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    Seals { mut out, mut into, first }: Seals,
    outgoing: Outgoing,
    inbox: Inbox,
) {
    let Outgoing { mut to_send, waiting, mut is_known, .. } = outgoing;
    let own_places = Arc::new(Semaphore::new(PACKETS_OF_ONE));
    let write = async {
        while let Some(bytes) = to_send.recv().await {
            match &mut out {
                Some(seal) => writing.write_all(&seal.close(&bytes)).await?,
                None => writing.write_all(&bytes).await?,
            }
            writing.flush().await?;
            waiting.fetch_sub(bytes.len(), Ordering::Relaxed);
        }
        // The queue's other end is gone: so is the link.
        std::future::pending::<std::io::Result<()>>().await
    };
    let read = async {
        let (mut framer, mut buffer) = (Framer::new(), vec![0; READ_BUFFER]);
        framer.push(&first);
        loop {
            let count = reading.read(&mut buffer).await?;
            if count == 0 {
                return Ok(LinkDownReason::Eof);
            }
            match &mut into {
                Some(seal) => {
                    framer.push(&seal.open(&buffer[..count]).map_err(std::io::Error::other)?)
                }
                None => framer.push(&buffer[..count]),
            }
            loop {
                match framer.next_packet() {
                    Ok(None) => break,
                    Ok(Some(bytes)) => {
                        let places =
                            if *is_known.borrow() { &own_places } else { &inbox.strangers };
                        if !inbox.leave(link, bytes, places).await {
                            return Ok(LinkDownReason::Other);
                        }
                    }
                    // Its earlier packets may still be on their way to the core, which then knows
                    // it.
                    Err(FrameError::Stranger(_)) if is_soon(&mut is_known).await => {
                        framer.node_is_known();
                    }
                    Err(error) => {
                        limited!(warn, "Cluster bus: {error}");
                        return Ok(LinkDownReason::Other);
                    }
                }
            }
        }
    };
    let ended: std::io::Result<LinkDownReason> = tokio::select! {
        // An end-of-file says more than the failed write after it.
        biased;
        ended = read => ended,
        ended = write => ended.map(|()| LinkDownReason::Other),
    };
    let reason = ended.unwrap_or_else(|error| reason(&error));
    inbox.report(Event::LinkDown { link, reason }).await;
}

/// Whether something becomes true within [`INTRODUCTION`].
async fn is_soon(condition: &mut watch::Receiver<bool>) -> bool {
    let met = tokio::time::timeout(INTRODUCTION, condition.wait_for(|known| *known)).await;
    matches!(met, Ok(Ok(_)))
}

fn reason(error: &std::io::Error) -> LinkDownReason {
    use std::io::ErrorKind;
    match error.kind() {
        ErrorKind::ConnectionRefused => LinkDownReason::Refused,
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe | ErrorKind::ConnectionAborted => {
            LinkDownReason::Reset
        }
        ErrorKind::UnexpectedEof => LinkDownReason::Eof,
        ErrorKind::TimedOut => LinkDownReason::TimedOut,
        _ => LinkDownReason::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A link that was accepted, what it tells, and its other end.
    async fn pair() -> (Link, mpsc::Receiver<Arrived>, TcpStream) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let peer = TcpStream::connect(address).await.expect("it listens");
        let (socket, from) = listener.accept().await.expect("it has connected");
        let (events, received) = mpsc::channel(EVENTS);
        (
            accepted(LinkId::Accepted(1), socket, from, Inbox::new(events), None, None),
            received,
            peer,
        )
    }

    #[tokio::test]
    async fn a_peer_that_has_given_up_gets_no_handshake() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let mut peer = TcpStream::connect(address).await.expect("it listens");
        let (socket, _) = listener.accept().await.expect("it has connected");
        peer.write_all(b"hello").await.expect("it is sent");
        let turnstile = Turnstile::default();
        assert!(turnstile.pass(&socket).await);

        drop(peer);
        let refusal = async { while turnstile.pass(&socket).await {} };
        tokio::time::timeout(HANDSHAKE, refusal).await.expect("the unread bytes do not count");
    }

    /// The beginning of a packet of a megabyte.
    fn long_packet() -> Vec<u8> {
        let mut bytes = vec![0; 1 << 20];
        bytes[..4].copy_from_slice(b"RCmb");
        bytes[4..8].copy_from_slice(&(1u32 << 20).to_be_bytes());
        bytes
    }

    #[tokio::test]
    async fn a_stranger_that_sends_too_much_is_cut_off() {
        let (_link, mut received, mut peer) = pair().await;
        peer.write_all(&long_packet()[..8]).await.expect("it is read");
        let event = received.recv().await.expect("the link tells").event;
        assert!(matches!(event, Event::LinkDown { .. }), "{event:?}");
    }

    #[tokio::test]
    async fn a_link_takes_no_more_than_it_is_allowed_to() {
        let (link, _received, _peer) = pair().await;
        // The task that writes has no turn meanwhile.
        let packet: Arc<[u8]> = vec![0; 1000].into();
        let taken = |limit| (0..10).filter(|_| link.send(Arc::clone(&packet), limit)).count();
        assert_eq!(taken(2500), 3);
        assert_eq!(taken(0), 10);
    }

    #[tokio::test]
    async fn strangers_do_not_fill_the_way_to_the_control_thread() {
        let (_link, mut received, mut peer) = pair().await;
        let mut packet = [0; 64];
        packet[..4].copy_from_slice(b"RCmb");
        packet[7] = 64;
        peer.write_all(&packet.repeat(100)).await.expect("it is read");
        // When nobody takes them, only so many come.
        let mut taken = Vec::new();
        while let Ok(Some(next)) =
            tokio::time::timeout(Duration::from_millis(100), received.recv()).await
        {
            taken.push(next);
        }
        assert_eq!(taken.len(), PACKETS_OF_STRANGERS);
        // Each one that is done with makes room for the next.
        taken.clear();
        for _ in PACKETS_OF_STRANGERS..100 {
            let next = received.recv().await.expect("the link tells");
            assert!(matches!(next.event, Event::Packet { .. }), "{:?}", next.event);
        }
    }

    #[tokio::test]
    async fn a_node_that_becomes_known_in_time_may_send_it() {
        let (link, mut received, mut peer) = pair().await;
        let packet = long_packet();
        peer.write_all(&packet[..8]).await.expect("it is read");
        link.node_is_known();
        peer.write_all(&packet[8..]).await.expect("it is read");
        let event = received.recv().await.expect("the link tells").event;
        assert!(matches!(event, Event::Packet { bytes, .. } if bytes == packet));
    }
}
