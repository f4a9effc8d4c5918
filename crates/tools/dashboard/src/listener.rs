//! Accepts connections and reads requests, with a limit on everything that a browser controls.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;

use crate::failure::{Code, Failure};
use crate::routes::{self, Request, Response, State};

/// More connections wait in the system's queue.
pub(crate) const CONNECTIONS_MAX: usize = 256;

/// The size of a request's head, in bytes. It holds the name of a key, in hexadecimal.
const HEAD_MAX: usize = 128 << 10;

/// The size of a request's body, in bytes.
const BODY_MAX: usize = 8 << 10;

/// How long a handshake, a head or a body may take, and how long a connection may be idle.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection is closed after this time, so that a peer that does not read cannot keep it.
const LIFETIME: Duration = Duration::from_secs(300);

/// How long its last request may take then.
const LAST_REQUEST_TIMEOUT: Duration = Duration::from_secs(90);

/// How often sessions are looked at for their end.
const SWEEP_EVERY: Duration = Duration::from_secs(10);

pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<rustls::ServerConfig>>,
    state: Arc<State>,
) {
    let swept = Arc::clone(&state);
    tokio::spawn(async move {
        loop {
            sleep(SWEEP_EVERY).await;
            swept.access.sweep();
        }
    });
    let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
        let Ok((socket, _)) = listener.accept().await else {
            // The process has run out of descriptors.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let (tls, state) = (tls.clone().map(TlsAcceptor::from), Arc::clone(&state));
        tokio::spawn(async move {
            // A connection that fails concerns only its browser.
            let _ = connect(socket, tls, state).await;
            drop(permit);
        });
    }
}

async fn connect(
    socket: TcpStream,
    tls: Option<TlsAcceptor>,
    state: Arc<State>,
) -> std::io::Result<()> {
    let ends = (socket.local_addr()?.ip(), socket.peer_addr()?.ip());
    socket.set_nodelay(true)?;
    match tls {
        Some(tls) => converse(timeout(READ_TIMEOUT, tls.accept(socket)).await??, ends, state).await,
        None => converse(socket, ends, state).await,
    }
    Ok(())
}

/// `ends`: the local address and the peer's.
async fn converse(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    ends: (IpAddr, IpAddr),
    state: Arc<State>,
) {
    let service = hyper::service::service_fn(|request| {
        let state = Arc::clone(&state);
        async move {
            let response = respond(request, ends, state).await;
            let response = response.unwrap_or_else(|failure| routes::refusal(&failure));
            Ok::<_, Infallible>(response.map(Full::<Bytes>::new))
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(READ_TIMEOUT).max_buf_size(HEAD_MAX);
    let mut connection = std::pin::pin!(builder.serve_connection(TokioIo::new(socket), service));
    if timeout(LIFETIME, connection.as_mut()).await.is_err() {
        connection.as_mut().graceful_shutdown();
        let _ = timeout(LAST_REQUEST_TIMEOUT, connection).await;
    }
}

async fn respond(
    request: hyper::Request<Incoming>,
    (local, peer): (IpAddr, IpAddr),
    state: Arc<State>,
) -> Result<Response, Failure> {
    let (head, body) = request.into_parts();
    state.guard.check(&head, local)?;
    let Ok(Ok(body)) = timeout(READ_TIMEOUT, Limited::new(body, BODY_MAX).collect()).await else {
        return Err(Code::Invalid.because("The body is too large, or incomplete."));
    };
    let request = Request::new(head, &body.to_bytes(), peer)?;
    let replied = tokio::task::spawn_blocking(move || routes::reply(&state, &request)).await;
    replied.unwrap_or_else(|_| Err(Code::Busy.because("The request was not completed.")))
}
