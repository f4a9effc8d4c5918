//! HTTP/1.1 as far as monitoring needs it: the head of a request becomes a [`Request`], an
//! [`Response`] becomes bytes.
//!
//! Prometheus, probes and people ask for a path and send nothing else. So [`read`] takes GET and
//! HEAD, and looks at no header. Each connection carries one request: the reply says so
//! (`Connection: close`), and whoever asks again connects again.
//!
//! Deliberately not here: sockets and time limits, which `server` has, bodies of requests,
//! compression, TLS.

/// The most bytes that the head of a request may have.
pub const HEAD_MAX: usize = 8 << 10;
/// The most headers that it may have.
const HEADERS_MAX: usize = 64;

/// A request for a path.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Request {
    /// The path, without what follows `?`.
    pub path: String,
    /// Only the head of the reply is wanted.
    pub is_head: bool,
}

/// The result of parsing the bytes received so far.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reading {
    /// The beginning of a request.
    Partial,
    /// A request.
    Complete(Request),
    /// No request that is answered here; the status says why.
    Refused(Status),
}

/// The status of a reply.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Status {
    /// 200.
    Ok,
    /// 400.
    BadRequest,
    /// 404.
    NotFound,
    /// 405.
    MethodNotAllowed,
    /// 408.
    RequestTimeout,
    /// 431.
    HeadTooLarge,
    /// 503.
    Unavailable,
}

impl Status {
    /// Its number and words.
    pub fn line(self) -> &'static str {
        match self {
            Status::Ok => "200 OK",
            Status::BadRequest => "400 Bad Request",
            Status::NotFound => "404 Not Found",
            Status::MethodNotAllowed => "405 Method Not Allowed",
            Status::RequestTimeout => "408 Request Timeout",
            Status::HeadTooLarge => "431 Request Header Fields Too Large",
            Status::Unavailable => "503 Service Unavailable",
        }
    }
}

/// Reads the head of a request, of which these bytes have come so far.
pub fn read(bytes: &[u8]) -> Reading {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut request = httparse::Request::new(&mut headers);
    let parsed = request.parse(&bytes[..bytes.len().min(HEAD_MAX)]);
    let too_large = bytes.len() >= HEAD_MAX;
    match parsed {
        Ok(httparse::Status::Partial) if too_large => Reading::Refused(Status::HeadTooLarge),
        Ok(httparse::Status::Partial) => Reading::Partial,
        Err(httparse::Error::TooManyHeaders) => Reading::Refused(Status::HeadTooLarge),
        Err(_) => Reading::Refused(Status::BadRequest),
        Ok(httparse::Status::Complete(_)) => {
            let is_head = match request.method {
                Some("GET") => false,
                Some("HEAD") => true,
                _ => return Reading::Refused(Status::MethodNotAllowed),
            };
            let target = request.path.unwrap_or_default();
            let path = target.split('?').next().unwrap_or_default();
            if !path.starts_with('/') {
                return Reading::Refused(Status::BadRequest);
            }
            Reading::Complete(Request { path: path.to_owned(), is_head })
        }
    }
}

/// A response with a text body.
#[derive(Clone, Debug)]
pub struct Response {
    /// Its status.
    pub status: Status,
    /// The type of the text, such as `text/plain`.
    pub content_type: &'static str,
    /// The text.
    pub body: String,
}

impl Response {
    /// A reply for people and probes.
    pub fn text(status: Status, body: impl Into<String>) -> Response {
        Response { status, content_type: "text/plain; charset=utf-8", body: body.into() }
    }

    /// Its bytes; without the text for a request that wants only the head.
    pub fn into_bytes(self, is_head: bool) -> Vec<u8> {
        let Response { status, content_type, body } = self;
        let allow = if status == Status::MethodNotAllowed { "Allow: GET, HEAD\r\n" } else { "" };
        let mut bytes = format!(
            "HTTP/1.1 {}\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n{allow}\
             Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n",
            status.line(),
            body.len()
        )
        .into_bytes();
        if !is_head {
            bytes.extend(body.into_bytes());
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(path: &str, is_head: bool) -> Reading {
        Reading::Complete(Request { path: path.to_owned(), is_head })
    }

    #[test]
    fn requests_are_read_when_their_head_is_whole() {
        let whole = b"GET /metrics?x=1 HTTP/1.1\r\nHost: a\r\nAccept: */*\r\n\r\n";
        for end in 0..whole.len() {
            assert_eq!(read(&whole[..end]), Reading::Partial, "{end}");
        }
        assert_eq!(read(whole), of("/metrics", false));
        assert_eq!(read(b"HEAD / HTTP/1.0\r\n\r\n"), of("/", true));
    }

    #[test]
    fn what_is_no_request_for_a_path_is_refused() {
        let many = format!("GET / HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(HEADERS_MAX + 1));
        let long = format!("GET /{} HTTP/1.1\r\n\r\n", "a".repeat(HEAD_MAX));
        for (bytes, status) in [
            (&b"POST /metrics HTTP/1.1\r\n\r\n"[..], Status::MethodNotAllowed),
            (b"*1\r\n$4\r\nPING\r\n", Status::BadRequest),
            (b"GET http://a/ HTTP/1.1\r\n\r\n", Status::BadRequest),
            (b"GET /\r\n\r\n", Status::BadRequest),
            (b"\x16\x03\x01\x02\x00", Status::BadRequest),
            (many.as_bytes(), Status::HeadTooLarge),
            (long.as_bytes(), Status::HeadTooLarge),
        ] {
            assert_eq!(read(bytes), Reading::Refused(status), "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn answers_tell_their_length_and_that_they_are_the_last() {
        let response = Response::text(Status::Ok, "ok\n");
        let whole = String::from_utf8(response.clone().into_bytes(false)).expect("text");
        assert!(whole.starts_with("HTTP/1.1 200 OK\r\n") && whole.ends_with("\r\n\r\nok\n"));
        assert!(whole.contains("\r\nContent-Length: 3\r\n"), "{whole}");
        assert!(whole.contains("\r\nConnection: close\r\n"), "{whole}");
        let head = response.into_bytes(true);
        assert_eq!(head, whole.as_bytes()[..whole.len() - 3]);
    }
}
