//! HTTP for monitoring, on `metrics-port`: `/metrics` for Prometheus, `/healthz` and `/readyz` for
//! probes.
//!
//! A thread of its own serves it, so that it answers while all I/O threads are busy, and takes no
//! time of theirs. A stranger cannot keep it busy: there are few connections at a time, each for
//! one request and a few seconds. If more come, the oldest is closed. The metrics are collected at
//! most twice a second, however often they are asked for.
//!
//! Not here: what a request is (`http`), what the metrics are (`engine`), TLS and passwords: it
//! shows no keys and no values, and changes nothing. `bind` and the network decide who may reach
//! the port.

mod process;
pub(crate) mod rates;
mod readiness;
pub(crate) mod status;

use crate::net::accept::Listener;
use crate::server::Server;
use crate::system::logging::limited;
use crate::system::time;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tessera_http::{Reading, Response, Status};
use tessera_metrics::Exposition;
use tessera_slot::Millis;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The most connections at a time.
const CONNECTIONS_MAX: usize = 32;
/// How long a request may take to come.
const REQUEST_TIME: Duration = Duration::from_secs(5);
/// How long its reply may take to go.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
/// For so long the metrics are not collected again, milliseconds.
const FRESH: u64 = 500;

/// The content type of the metrics.
const EXPOSITION: &str = "text/plain; version=0.0.4; charset=utf-8";
const INDEX: &str = "/metrics  for Prometheus\n/healthz  200 while the server runs\n\
                     /readyz   200 while it serves clients, else 503 with the reason\n";

/// The service for monitoring, if there is one.
#[derive(Default)]
pub(crate) struct Monitoring(Mutex<Option<Service>>);

impl Monitoring {
    /// This service takes the place of the one before, which ends.
    pub(crate) fn replace(&self, service: Option<Service>) {
        let before = std::mem::replace(&mut *self.0.lock(), service);
        drop(before);
    }
}

/// A thread that answers for monitoring. It ends when this is dropped.
pub(crate) struct Service {
    quit: Arc<Notify>,
    /// Where it listens.
    pub(crate) listeners: Vec<Listener>,
}

impl Drop for Service {
    fn drop(&mut self) {
        self.quit.notify_one();
    }
}

impl Service {
    /// Starts to serve these sockets; `None`: there are none.
    ///
    /// # Errors
    /// If there is no thread or no descriptor for it.
    pub(crate) fn start(
        server: &Arc<Server>,
        listeners: Vec<Listener>,
    ) -> io::Result<Option<Service>> {
        if listeners.is_empty() {
            return Ok(None);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let inside = runtime.enter();
        let sockets = listeners.iter().map(Listener::for_tokio).collect::<io::Result<Vec<_>>>()?;
        drop(inside);
        let quit = Arc::new(Notify::new());
        let (server, ended) = (Arc::clone(server), Arc::clone(&quit));
        let serve = move || runtime.block_on(serve(&Arc::new(Site::new(server)), sockets, &ended));
        std::thread::Builder::new().name("monitoring".to_owned()).spawn(serve)?;
        Ok(Some(Service { quit, listeners }))
    }
}

async fn serve(site: &Arc<Site>, listeners: Vec<TcpListener>, quit: &Notify) {
    let (accepted, mut arrivals) = mpsc::channel(1);
    for listener in listeners {
        tokio::spawn(accept_loop(listener, accepted.clone()));
    }
    drop(accepted);
    let mut open: VecDeque<JoinHandle<()>> = VecDeque::new();
    loop {
        let socket = tokio::select! {
            Some(socket) = arrivals.recv() => socket,
            () = quit.notified() => return,
        };
        open.retain(|connection| !connection.is_finished());
        if open.len() >= CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        open.push_back(tokio::spawn(converse(Arc::clone(site), socket)));
    }
}

async fn accept_loop(listener: TcpListener, accepted: mpsc::Sender<TcpStream>) {
    loop {
        match listener.accept().await {
            Ok((socket, _)) => {
                if accepted.send(socket).await.is_err() {
                    return;
                }
            }
            Err(error) => {
                limited!(warn, "Accepting a connection for monitoring: {error}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

/// Replies to the one request of a connection.
async fn converse(site: Arc<Site>, mut socket: TcpStream) {
    let reading = timeout(REQUEST_TIME, read_request(&mut socket)).await;
    let bytes = match reading {
        Ok(Ok(Reading::Complete(request))) => {
            site.respond(&request.path).into_bytes(request.is_head)
        }
        Ok(Ok(Reading::Refused(status))) => refusal(status),
        Ok(Ok(Reading::Partial) | Err(_)) => return,
        Err(_) => refusal(Status::RequestTimeout),
    };
    let replied = async {
        socket.write_all(&bytes).await?;
        socket.shutdown().await?;
        // Drain the peer's remaining bytes. Otherwise the system resets the connection, and the
        // peer may lose the reply.
        let mut rest = [0; 1024];
        while socket.read(&mut rest).await? > 0 {}
        Ok::<(), io::Error>(())
    };
    // A peer that does not take its reply has none.
    let _ = timeout(RESPONSE_TIMEOUT, replied).await;
}

fn refusal(status: Status) -> Vec<u8> {
    Response::text(status, format!("{}\n", status.line())).into_bytes(false)
}

/// Reads until the request is whole or refused; `Partial`: the peer has gone before.
async fn read_request(socket: &mut TcpStream) -> io::Result<Reading> {
    let mut head = Vec::with_capacity(1024);
    loop {
        if socket.read_buf(&mut head).await? == 0 {
            return Ok(Reading::Partial);
        }
        match tessera_http::read(&head) {
            Reading::Partial => {}
            reading => return Ok(reading),
        }
    }
}

/// Answers HTTP requests by path.
struct Site {
    server: Arc<Server>,
    /// The metrics, and when they were collected.
    metrics: Mutex<Option<(Millis, String)>>,
}

impl Site {
    fn new(server: Arc<Server>) -> Site {
        Site { server, metrics: Mutex::default() }
    }

    fn respond(&self, path: &str) -> Response {
        match path {
            "/metrics" => {
                Response { status: Status::Ok, content_type: EXPOSITION, body: self.metrics() }
            }
            "/healthz" => Response::text(Status::Ok, "ok\n"),
            "/readyz" => match readiness::obstacles(&self.server).as_slice() {
                [] => Response::text(Status::Ok, "ready\n"),
                why => {
                    Response::text(Status::Unavailable, format!("not ready: {}\n", why.join("; ")))
                }
            },
            "/" => Response::text(Status::Ok, INDEX),
            _ => Response::text(Status::NotFound, INDEX),
        }
    }

    fn metrics(&self) -> String {
        let now = time::monotonic();
        let mut kept = self.metrics.lock();
        if let Some((at, text)) = &*kept
            && now.since(*at) < FRESH
        {
            return text.clone();
        }
        let mut all = Exposition::default();
        // It shares the shard of the global lock that the I/O threads leave free.
        let thread = self.server.mailboxes.len();
        tessera_metrics::expose(&self.server.engine, thread, time::unix(), &mut all);
        process::expose(&self.server, &mut all);
        let text = all.into_text();
        *kept = Some((now, text.clone()));
        text
    }
}

#[cfg(test)]
mod tests;
