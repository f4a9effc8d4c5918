//! A Sentinel's connection to a server or another Sentinel: one task that writes and reads.

use crate::net::outgoing::Route;
use crate::server::sentinel::Input;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use tessera_client::{Reply, ReplyParser};
use tessera_resp::Value;
use tessera_sentinel::{Event, LinkEnd, LinkId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

/// Bytes that are read at a time.
const READ_BUFFER: usize = 8 << 10;
/// The longest reply, in bytes. INFO, the longest that is asked for, has some thousands.
const REPLY_MAX: usize = 1 << 20;

/// Dropping it closes the connection.
pub(super) struct Link {
    /// The core limits the commands that have no reply yet, and so this queue.
    requests: mpsc::UnboundedSender<Vec<u8>>,
    task: JoinHandle<()>,
}

impl Link {
    pub(super) fn open(
        id: LinkId,
        route: Route,
        tls: Result<Option<Arc<ClientConfig>>, LinkEnd>,
        inputs: mpsc::Sender<Input>,
    ) -> Link {
        let (requests, to_send) = mpsc::unbounded_channel();
        let task = tokio::spawn(async move {
            let end = match tls {
                Ok(tls) => end_of(connect(id, route, tls, to_send, &inputs).await),
                Err(end) => end,
            };
            report(&inputs, Event::Closed(id, end)).await;
        });
        Link { requests, task }
    }

    pub(super) fn send(&self, words: &[Vec<u8>]) {
        let mut request = Vec::new();
        tessera_client::encode(&mut request, words);
        // If the task has ended, the core is about to hear of that.
        let _ = self.requests.send(request);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn end_of(result: io::Result<()>) -> LinkEnd {
    match result {
        Ok(()) => LinkEnd::HungUp,
        // A process that is killed does not end its TLS session.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => LinkEnd::HungUp,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => LinkEnd::Refused,
        Err(error) => LinkEnd::Failed(tessera_client::reason(&error)),
    }
}

async fn report(inputs: &mpsc::Sender<Input>, event: Event) {
    // The receiver lives as long as the process.
    let _ = inputs.send(Input::Event(event)).await;
}

async fn connect(
    link: LinkId,
    route: Route,
    tls: Option<Arc<ClientConfig>>,
    to_send: mpsc::UnboundedReceiver<Vec<u8>>,
    inputs: &mpsc::Sender<Input>,
) -> io::Result<()> {
    let socket = route.connect().await?;
    socket.set_nodelay(true)?;
    let connected = Event::Connected { link, local: socket.local_addr()?.ip().to_canonical() };
    let Some(tls) = tls else {
        report(inputs, connected).await;
        return serve(link, socket, to_send, inputs).await;
    };
    let shaking = TlsConnector::from(tls).connect(ServerName::from(route.peer.ip()), socket);
    let stream = shaking.await.map_err(io::Error::other)?;
    report(inputs, connected).await;
    serve(link, stream, to_send, inputs).await
}

async fn serve(
    link: LinkId,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    mut to_send: mpsc::UnboundedReceiver<Vec<u8>>,
    inputs: &mpsc::Sender<Input>,
) -> io::Result<()> {
    let (mut parser, mut buffer, mut unparsed) = (ReplyParser::default(), [0; READ_BUFFER], 0);
    loop {
        // Reading goes first: a write to a socket whose peer has hung up would make it reset.
        let count = tokio::select! {
            biased;
            count = stream.read(&mut buffer) => count?,
            Some(request) = to_send.recv() => {
                stream.write_all(&request).await?;
                stream.flush().await?;
                continue;
            }
        };
        if count == 0 {
            return Ok(());
        }
        parser.feed(&buffer[..count]);
        unparsed += count;
        while let Some(reply) = parser.next_reply().map_err(io::Error::other)? {
            unparsed = 0;
            report(inputs, Event::Reply(link, value(reply))).await;
        }
        if unparsed > REPLY_MAX {
            return Err(io::Error::other("a reply is too long"));
        }
    }
}

/// A reply of RESP2. The parser limits its depth.
fn value(reply: Reply) -> Value {
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).replace(char::is_control, " ");
    match reply {
        Reply::Status(bytes) => Value::Simple(text(bytes)),
        Reply::Error(bytes) => Value::Error(text(bytes)),
        Reply::Integer(number) => Value::Integer(number),
        Reply::Bulk(bytes) => Value::Bulk(bytes),
        Reply::Array(items) => Value::Array(items.into_iter().map(value).collect()),
        _ => Value::Null,
    }
}
