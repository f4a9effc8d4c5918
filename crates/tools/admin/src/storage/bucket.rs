//! Blocking requests to S3. One thread drives the sockets and timers of all callers.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::{AmazonS3, AmazonS3Builder, Checksum};
use object_store::path::Path;
use object_store::{ObjectStore as _, ObjectStoreExt as _, PutPayload, RetryConfig};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{Semaphore, oneshot};

use super::environment::Access;
use super::transport::Connector;
use super::upload::BUDGET_MIB;
use super::{Address, Entry, Listing};

/// The characters of an error that are shown. A server may reply with a whole web page.
const ERROR_MAX: usize = 500;

/// A client of one bucket.
pub(super) struct Bucket {
    name: String,
    pub(super) store: AmazonS3,
    /// The configuration for a server that refuses the default checksum.
    without_checksum: Option<AmazonS3Builder>,
    /// The limit for the first attempt of a request.
    pub(super) timeout: Duration,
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

    /// Begins an upload. Object Lock requires a checksum, but some S3 servers refuse one.
    pub(super) fn upload(
        &self,
        mut begin: impl FnMut(&AmazonS3) -> io::Result<()>,
    ) -> io::Result<()> {
        match (begin(&self.store), &self.without_checksum) {
            (Err(error), Some(builder)) if error.kind() == ErrorKind::Unsupported => {
                let builder = builder.clone().with_credentials(self.store.credentials().clone());
                begin(&builder.build().map_err(|error| self.explain(&error))?)
            }
            (outcome, _) => outcome,
        }
    }

    pub(super) fn explain(&self, error: &object_store::Error) -> io::Error {
        use object_store::Error::{NotFound, PermissionDenied, Precondition};
        let text = describe(error, &self.secrets);
        match error {
            _ if is_unsupported(&text) => io::Error::new(ErrorKind::Unsupported, text),
            NotFound { .. } if !text.contains("NoSuchBucket") && !text.contains("NoSuchUpload") => {
                io::Error::new(ErrorKind::NotFound, "No such object")
            }
            PermissionDenied { .. } => io::Error::new(ErrorKind::PermissionDenied, text),
            Precondition { .. } => io::Error::other("it was replaced while it was being read"),
            _ => io::Error::other(text),
        }
    }
}

/// Whether an error from [`describe`] may be the refusal of a checksum header.
fn is_unsupported(text: &str) -> bool {
    text.starts_with("S3 replied NotImplemented")
        || text.contains("501 Not Implemented")
        || text.starts_with("S3 replied Invalid") && text.to_ascii_lowercase().contains("checksum")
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
        let Access { builder, has_default_checksum, timeout, secrets, .. } = access;
        let failed = |error: &dyn Error| format!("Cannot use S3: {}.", describe(error, &secrets));
        let mut builder = builder
            .with_bucket_name(&address.bucket)
            .with_http_connector(Connector { timeout })
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
        let without_checksum = has_default_checksum.then(|| builder.clone());
        if has_default_checksum {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        let store = builder.build().map_err(|error| failed(&error))?;
        let (runtime, _driver) = start_driver().map_err(|error| failed(&error))?;
        let budget = Arc::new(Semaphore::new(BUDGET_MIB));
        let name = address.bucket;
        let bucket =
            Bucket { name, store, without_checksum, timeout, runtime, budget, secrets, _driver };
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

    pub(super) fn put(&self, payload: &PutPayload) -> io::Result<()> {
        let Object { bucket, key } = self;
        bucket.upload(|store| bucket.call(store.put(key, payload.clone())).map(drop))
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
