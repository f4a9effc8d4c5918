//! Blocking requests to S3. One thread drives the sockets and timers of all callers.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3;
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore as _, ObjectStoreExt as _, RetryConfig};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};

use super::environment::{Access, Address};
use super::upload::BUDGET_MIB;
use super::{Entry, Listing};

/// How long a request is retried. That allows a second attempt after the default timeout of 30 s.
const RETRY_TIMEOUT: Duration = Duration::from_secs(45);

/// The characters of an error that are shown. A server may reply with a whole web page.
const ERROR_MAX: usize = 500;

/// A client of one bucket.
pub(super) struct Bucket {
    name: String,
    pub(super) store: AmazonS3,
    pub(super) runtime: Handle,
    /// The memory for the parts of all uploads, in MiB.
    pub(super) budget: Arc<Semaphore>,
    secrets: Vec<String>,
    /// Dropping it ends the thread.
    _driver: oneshot::Sender<()>,
}

impl Bucket {
    pub(super) fn call<T>(
        &self,
        request: impl Future<Output = object_store::Result<T>>,
    ) -> io::Result<T> {
        self.runtime.block_on(request).map_err(|error| self.explain(&error))
    }

    pub(super) fn explain(&self, error: &object_store::Error) -> io::Error {
        use object_store::Error::{NotFound, PermissionDenied, Precondition};
        let text = describe(error, &self.secrets);
        match error {
            NotFound { .. } if !text.contains("NoSuchBucket") => {
                io::Error::new(ErrorKind::NotFound, "No such object")
            }
            PermissionDenied { .. } => io::Error::new(ErrorKind::PermissionDenied, text),
            Precondition { .. } => io::Error::other("it was replaced while it was being read"),
            _ => io::Error::other(text),
        }
    }
}

/// One line without secrets. The other fields of S3's reply repeat the signed request.
fn describe(error: &dyn Error, secrets: &[String]) -> String {
    let mut text = error.to_string();
    let cause = std::iter::successors(error.source(), |&cause| cause.source()).last();
    if let Some(cause) = cause.map(ToString::to_string).filter(|cause| !text.contains(cause)) {
        text = format!("{text}: {cause}");
    }
    let field = |tag| Some(text.split_once(tag)?.1.split_once('<')?.0);
    if let Some(code) = field("<Code>") {
        text = format!("S3 replied {code}: {}", field("<Message>").unwrap_or("no details"));
    }
    for secret in secrets {
        text = text.replace(secret, "(redacted)");
    }
    let line = text.trim_start_matches("Generic S3 error: ").trim_end_matches('.');
    line.chars().filter(|it| !it.is_control()).take(ERROR_MAX).collect()
}

/// A key or a prefix in a bucket.
#[derive(Clone)]
pub(crate) struct Object {
    pub(super) bucket: Arc<Bucket>,
    pub(super) key: Path,
}

impl Object {
    pub(super) fn new(address: Address, access: Access) -> Result<Object, String> {
        let Access { builder, secrets } = access;
        let failed = |error: &dyn Error| format!("Cannot use S3: {}.", describe(error, &secrets));
        // With the default of 100 ms, all retries are spent before a server has restarted.
        let backoff = BackoffConfig { init_backoff: Duration::from_secs(1), ..Default::default() };
        let retry = RetryConfig { backoff, max_retries: 10, retry_timeout: RETRY_TIMEOUT };
        let builder = builder.with_bucket_name(&address.bucket).with_retry(retry);
        let store = builder.build().map_err(|error| failed(&error))?;
        let (runtime, _driver) = start_driver().map_err(|error| failed(&error))?;
        let budget = Arc::new(Semaphore::new(BUDGET_MIB));
        let bucket = Bucket { name: address.bucket, store, runtime, budget, secrets, _driver };
        Ok(Object { bucket: Arc::new(bucket), key: address.prefix })
    }

    pub(super) fn join(&self, name: &str) -> Object {
        // Parsing keeps the name as listings show it, while joining would escape it.
        let key = Path::parse(format!("{}/{name}", self.key));
        let key = key.unwrap_or_else(|_| self.key.clone().join(name));
        Object { bucket: Arc::clone(&self.bucket), key }
    }

    pub(super) fn is_folder(&self) -> io::Result<bool> {
        let Listing { files, folders, .. } = self.list()?;
        Ok(self.key.as_ref().is_empty() || !files.is_empty() || !folders.is_empty())
    }

    pub(super) fn list(&self) -> io::Result<Listing> {
        let found = self.bucket.call(self.bucket.store.list_with_delimiter(Some(&self.key)))?;
        let name = |key: &Path| key.filename().unwrap_or_default().to_owned();
        let files = found.objects.iter().map(|object| Entry {
            name: name(&object.location),
            bytes: object.size,
            modified: object.last_modified.into(),
        });
        let folders = found.common_prefixes.iter().map(name).collect();
        Ok(Listing { files: files.collect(), folders, links: Vec::new() })
    }

    pub(super) fn put(&self, bytes: Vec<u8>) -> io::Result<()> {
        self.bucket.call(self.bucket.store.put(&self.key, bytes.into())).map(drop)
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        self.bucket.call(self.bucket.store.delete(&self.key))
    }
}

impl std::fmt::Display for Object {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "s3://{}/{}", self.bucket.name, self.key)
    }
}

fn start_driver() -> io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let (sender, dropped) = oneshot::channel();
    std::thread::Builder::new().name("s3".into()).spawn(move || runtime.block_on(dropped))?;
    Ok((handle, sender))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_shows_neither_secrets_nor_the_signed_request() {
        let reply = "403: <Error><Code>Bad</Code><Message>Token hush.</Message><Token>t</Token>";
        let shown = describe(&io::Error::other(reply), &["hush".to_owned()]);
        assert_eq!(shown, "S3 replied Bad: Token (redacted)");
    }
}
