//! The few requests to the Kubernetes API, made with the pod's service account.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustls::{ClientConfig, ClientConnection, StreamOwned};
use serde_json::Value;
use tessera_config::table::tls::Tls;
use tessera_tls::tool_config;

use crate::console::session::Disk;

/// Where the kubelet mounts the service account.
pub(super) const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const TIMEOUT: Duration = Duration::from_secs(20);

/// The size of a reply, in bytes. Kubernetes stores no object above 1.5 MiB.
const REPLY_MAX: u64 = 4 << 20;

/// The API server, for the objects of one namespace.
pub(super) struct Api {
    address: SocketAddr,
    tls: Arc<ClientConfig>,
    token: String,
    namespace: String,
}

impl Api {
    /// Finds the server in the variables that the kubelet sets in every container.
    pub(super) fn in_pod(account: &Path) -> io::Result<Api> {
        let read = |name| {
            let path = account.join(name);
            let failed = |error| io::Error::other(format!("{}: {error}", path.display()));
            std::fs::read_to_string(&path).map(|text| text.trim().to_owned()).map_err(failed)
        };
        let ip: IpAddr = variable("KUBERNETES_SERVICE_HOST")?;
        let address = SocketAddr::new(ip, variable("KUBERNETES_SERVICE_PORT")?);
        let ca_cert_file = account.join("ca.crt").display().to_string();
        let tls = tool_config(&Tls { ca_cert_file, ..Tls::default() }, false, &Disk);
        let tls = Arc::new(tls.map_err(io::Error::other)?);
        Ok(Api { address, tls, token: read("token")?, namespace: read("namespace")? })
    }

    pub(super) fn secret(&self, name: &str) -> io::Result<Option<Value>> {
        self.call("GET", &format!("{}/{name}", self.secrets()), None)
    }

    /// Fails if the Secret exists.
    pub(super) fn create_secret(&self, secret: &Value) -> io::Result<()> {
        self.call("POST", &self.secrets(), Some(secret)).map(drop)
    }

    /// Keeps the labels, annotations and keys that `secret` lacks.
    pub(super) fn patch_secret(&self, name: &str, secret: &Value) -> io::Result<()> {
        self.call("PATCH", &format!("{}/{name}", self.secrets()), Some(secret)).map(drop)
    }

    pub(super) fn has_ready_pods(&self, stateful_set: &str) -> io::Result<bool> {
        let namespace = &self.namespace;
        let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{stateful_set}");
        let found = self.call("GET", &path, None)?.unwrap_or_default();
        Ok(found["status"]["readyReplicas"].as_u64().is_some_and(|count| count > 0))
    }

    fn secrets(&self) -> String {
        format!("/api/v1/namespaces/{}/secrets", self.namespace)
    }

    /// `None`: a GET has found no such object.
    fn call(&self, method: &str, path: &str, body: Option<&Value>) -> io::Result<Option<Value>> {
        let Api { address, token, .. } = self;
        let failed = |why| io::Error::other(format!("{method} https://{address}{path}: {why}"));
        let kind = if method == "PATCH" { "merge-patch+json" } else { "json" };
        let body = body.map(Value::to_string).unwrap_or_default();
        // A reply to HTTP/1.0 has no chunks, and ends with the connection.
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\
             Content-Type: application/{kind}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let reply = self.exchange(&request).map_err(|error| failed(error.to_string()))?;
        match parse(&reply) {
            Some((200 | 201, object)) => Ok(Some(object)),
            Some((404, _)) if method == "GET" => Ok(None),
            Some((status, object)) => {
                Err(failed(format!("status {status}, {}", object["message"])))
            }
            None => Err(failed("the reply is incomplete or not JSON".to_owned())),
        }
    }

    fn exchange(&self, request: &str) -> io::Result<Vec<u8>> {
        let socket = TcpStream::connect_timeout(&self.address, TIMEOUT)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let session = ClientConnection::new(Arc::clone(&self.tls), self.address.ip().into());
        let mut stream = StreamOwned::new(session.map_err(io::Error::other)?, socket);
        stream.write_all(request.as_bytes())?;
        let mut reply = Vec::new();
        match stream.take(REPLY_MAX).read_to_end(&mut reply) {
            // A proxy may close without TLS's alert. A truncated object does not parse.
            Err(error) if error.kind() != io::ErrorKind::UnexpectedEof => Err(error),
            _ => Ok(reply),
        }
    }
}

fn variable<T: std::str::FromStr>(name: &str) -> io::Result<T> {
    let value = std::env::var(name).ok().and_then(|text| text.parse().ok());
    value.ok_or_else(|| io::Error::other(format!("{name} is not set as it is in a pod")))
}

/// The status and the object of a reply.
fn parse(reply: &[u8]) -> Option<(u16, Value)> {
    let mut headers = [httparse::EMPTY_HEADER; 64];
    let mut head = httparse::Response::new(&mut headers);
    let httparse::Status::Complete(length) = head.parse(reply).ok()? else { return None };
    Some((head.code?, serde_json::from_slice(&reply[length..]).ok()?))
}
