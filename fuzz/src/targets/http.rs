//! Requests to the port for monitoring, which anybody may send.

use crate::{Meter, Vary};
use std::sync::LazyLock;
use tessera_http::{HEAD_MAX, Reading, Response, Status, read};

/// The memory that a request may take beside its bytes: its path, and room for its headers.
const MEMORY_MAX: usize = 2 * HEAD_MAX;

static VALID: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let heads = [
        "GET /metrics HTTP/1.1\r\nHost: 10.0.0.1:18000\r\nUser-Agent: Prometheus/3.5.0\r\n\
         Accept: text/plain;version=0.0.4;q=0.3,*/*;q=0.2\r\nAccept-Encoding: gzip\r\n\r\n",
        "GET /readyz HTTP/1.1\r\nHost: a\r\nUser-Agent: kube-probe/1.34\r\nConnection: close\r\n\r\n",
        "HEAD /healthz?verbose HTTP/1.0\r\n\r\n",
        "POST /metrics HTTP/1.1\r\nContent-Length: 4\r\n\r\nPING",
    ];
    heads.map(|head| head.as_bytes().to_vec()).into()
});

/// The head of a request, as it comes piece by piece.
pub fn http_requests(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let input = vary.input(&VALID);
    let pieces = vary.cut(&input);
    let meter = Meter::start();
    let mut end = 0;
    for piece in pieces {
        end += piece.len();
        let reading = read(&input[..end]);
        match &reading {
            Reading::Partial => assert!(end < HEAD_MAX, "it has no end"),
            Reading::Complete(request) => {
                assert!(request.path.starts_with('/') && !request.path.contains(['?', ' ', '\n']));
            }
            Reading::Refused(status) => assert_ne!(*status, Status::Ok),
        }
        if reading != Reading::Partial {
            break;
        }
    }
    assert!(meter.peak() <= MEMORY_MAX, "{} bytes for a request", meter.peak());
    let response = Response::text(Status::NotFound, "no such path\n").into_bytes(false);
    assert!(response.ends_with(b"\r\n\r\nno such path\n"));
}
