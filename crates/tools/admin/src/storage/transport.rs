//! Sends the library's HTTP requests, and repeats those that fail for a transient reason.
//!
//! The library's own retries are off, because they miss several such failures. Every request is
//! safe to repeat: only the completion of an upload then gets another reply, which `upload.rs`
//! handles.

use std::error::Error;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use tokio::time::{sleep, timeout};

use super::reply::{self, Verdict};

/// The pauses between these retries add up to about 45 s, in which a server can restart.
const RETRIES_MAX: u32 = 10;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);

/// How often a request may time out. Each timeout doubles the limit for the next attempt.
const TIMEOUTS_MAX: u32 = 3;

/// The reply to HEAD has no body, so its status 400 may or may not be a `RequestTimeout`.
const HEAD_RETRIES_MAX: u32 = 3;

/// No error document has more bytes.
const ERROR_BYTES_MAX: u64 = 64 << 10;

/// Makes the library's HTTP clients.
#[derive(Debug)]
pub(super) struct Connector {
    /// The limit for the first attempt of a request.
    pub(super) timeout: Duration,
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let options = options.clone().with_timeout_disabled();
        let client = ReqwestConnector::default().connect(&options)?;
        Ok(HttpClient::new(Transport { client, timeout: self.timeout }))
    }
}

#[derive(Debug)]
struct Transport {
    client: HttpClient,
    timeout: Duration,
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // The server assembles the whole object before it confirms a completion.
        let is_completion = request.method() == "POST" && has_parameter(&request, "uploadId");
        let mut limit = self.timeout.saturating_mul(if is_completion { 2 } else { 1 });
        let mut retries = 0;
        let mut timeouts = 0;
        loop {
            let outcome = timeout(limit, self.attempt(&request)).await.unwrap_or_else(|_| {
                let why = format!("no reply within {limit:?}");
                timeouts += 1;
                limit = limit.saturating_mul(2);
                Err(HttpError::new_boxed(HttpErrorKind::Timeout, why.into()))
            });
            let is_transient = match &outcome {
                Ok((response, _)) if request.method() == "HEAD" && response.status() == 400 => {
                    retries < HEAD_RETRIES_MAX
                }
                Ok((_, verdict)) => *verdict == Verdict::Transient,
                Err(error) => !is_permanent(error),
            };
            if !is_transient || retries == RETRIES_MAX || timeouts == TIMEOUTS_MAX {
                return outcome.map(|(response, _)| response);
            }
            sleep(pause(retries)).await;
            retries += 1;
        }
    }
}

impl Transport {
    /// Reads the whole reply, since it can break off or turn out to be an error.
    async fn attempt(&self, request: &HttpRequest) -> Result<(HttpResponse, Verdict), HttpError> {
        let response = self.client.execute(request.clone()).await?;
        if is_whole_object(request, &response) {
            return Ok((response, Verdict::Success));
        }
        let (mut head, body) = response.into_parts();
        let bytes = body.bytes().await?;
        if head.status == 206 {
            return Ok((HttpResponse::from_parts(head, bytes.into()), Verdict::Success));
        }
        let mut text = String::from_utf8_lossy(&bytes).into_owned();
        let is_listing = has_parameter(request, "list-type");
        if is_listing {
            text = reply::without_odd_keys(&text);
        }
        let is_upload = has_parameter(request, "uploads") || has_parameter(request, "uploadId");
        let needs_document = is_listing || is_upload && request.method() == "POST";
        let verdict = reply::judge(head.status.as_u16(), &text, needs_document);
        if head.status.is_success() && verdict != Verdict::Success {
            // The library would take an error document for an empty listing.
            head.status = 502.try_into().expect("it is a status");
        }
        Ok((HttpResponse::from_parts(head, text.into()), verdict))
    }
}

fn has_parameter(request: &HttpRequest, name: &str) -> bool {
    let mut pairs = request.uri().query().unwrap_or_default().split('&');
    pairs.any(|pair| pair.split('=').next() == Some(name))
}

/// Whether a server has ignored a range. Its reply may not fit in memory, and is refused anyway.
fn is_whole_object(request: &HttpRequest, response: &HttpResponse) -> bool {
    let length = response.headers().get("content-length");
    let length = length.and_then(|value| value.to_str().ok()?.parse::<u64>().ok());
    request.headers().contains_key("range")
        && response.status() == 200
        && length.is_none_or(|bytes| bytes > ERROR_BYTES_MAX)
}

fn is_permanent(error: &HttpError) -> bool {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    error.kind() == HttpErrorKind::InvalidRequest
        || causes.any(|cause| cause.to_string().contains("invalid peer certificate"))
}

/// Pauses vary by a quarter, so that throttled uploads do not all return at once.
fn pause(retries: u32) -> Duration {
    let percent = 75 + (RandomState::new().hash_one(retries) % 51) as u32;
    (FIRST_PAUSE * (1 << retries)).min(LONGEST_PAUSE) * percent / 100
}
