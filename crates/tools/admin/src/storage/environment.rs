//! Reads the `AWS_*` variables, without any I/O.
//!
//! A client without credentials would ask the cloud's metadata address, so none is configured
//! unless the user allows that. No error repeats a value that may hold a secret.

use std::collections::HashMap;
use std::time::Duration;

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use url::Url;

use super::address::is_word;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

const ENCRYPTION: &str = "AWS_SERVER_SIDE_ENCRYPTION";
const KMS_KEY: &str = "AWS_SSE_KMS_KEY_ID";
const CUSTOMER_KEY: &str = "AWS_SSE_CUSTOMER_KEY_BASE64";
const BUCKET_KEY: &str = "AWS_SSE_BUCKET_KEY_ENABLED";

/// Platforms and shells set these variables, and nobody expects them to affect a backup.
const UNRELATED: [&str; 6] = [
    "AWS_ACCOUNT_ID",
    "AWS_CREDENTIAL_EXPIRATION",
    "AWS_DEFAULT_OUTPUT",
    "AWS_EXECUTION_ENV",
    "AWS_PAGER",
    "AWS_STS_REGIONAL_ENDPOINTS",
];

/// The configuration of a client.
pub(super) struct Access {
    pub(super) builder: AmazonS3Builder,
    /// Whether the user has left the choice of a checksum for uploads to us.
    pub(super) has_default_checksum: bool,
    pub(super) timeout: Duration,
    /// The values to hide in errors.
    pub(super) secrets: Vec<String>,
    /// The names of the variables that have no effect.
    pub(super) ignored: Vec<String>,
}

/// An empty variable counts as unset.
pub(super) fn read(
    variables: impl Iterator<Item = (String, String)>,
    uses_instance_credentials: bool,
) -> Result<Access, String> {
    let mut access = Access {
        // Not every S3 server has the request that deletes many objects.
        builder: AmazonS3Builder::new().with_config(Key::DisableBulkDelete, "true"),
        has_default_checksum: true,
        timeout: DEFAULT_TIMEOUT,
        secrets: Vec::new(),
        ignored: Vec::new(),
    };
    let mut given: HashMap<Key, (String, String)> = HashMap::new();
    for (name, value) in variables.filter(|(name, _)| name.starts_with("AWS_")) {
        // A secret that was made from a file often ends with a line break.
        let value = value.trim();
        if value.is_empty() || UNRELATED.contains(&&*name) {
            continue;
        }
        let Some(key) = key_of(&name).filter(|key| *key != Key::Bucket) else {
            access.ignored.push(name);
            continue;
        };
        access = access.with(key, &name, value)?;
        if let Some((synonym, other)) = given.insert(key, (name.clone(), value.to_owned()))
            && other != value
        {
            return Err(format!("{synonym} and {name} contradict each other. Unset one."));
        }
    }
    check_credentials(&access.builder, uses_instance_credentials)?;
    check_endpoint(&access.builder)?;
    // Fixed credentials come first, and only they have a session token.
    let unused: &[Key] = match given.contains_key(&Key::AccessKeyId) {
        true => &[Key::RoleArn, Key::WebIdentityTokenFile],
        false => &[Key::Token],
    };
    access.ignored.extend(unused.iter().filter_map(|key| Some(given.remove(key)?.0)));
    access.with_encryption()
}

fn key_of(name: &str) -> Option<Key> {
    name.to_ascii_lowercase().parse().ok()
}

impl Access {
    fn with(mut self, key: Key, name: &str, value: &str) -> Result<Access, String> {
        let is_valid = match key {
            Key::AccessKeyId | Key::Token => value.bytes().all(|byte| byte.is_ascii_graphic()),
            Key::Region | Key::DefaultRegion => is_word(value, "._-"),
            _ => true,
        };
        if !is_valid {
            return Err(format!("{name} has a character that is not allowed."));
        }
        if matches!(key, Key::SecretAccessKey | Key::Token | Key::Client(ClientConfigKey::ProxyUrl))
            || name == CUSTOMER_KEY
        {
            self.secrets.push(value.to_owned());
        }
        self.has_default_checksum &= key != Key::Checksum;
        match key {
            Key::Client(ClientConfigKey::Timeout) => {
                let timeout = humantime::parse_duration(value).ok().filter(|it| !it.is_zero());
                self.timeout = timeout.ok_or(format!("{name} needs a unit, as in 30s."))?;
            }
            Key::Checksum if value.eq_ignore_ascii_case("none") => {}
            _ => self.builder = self.builder.with_config(key, value),
        }
        Ok(self)
    }

    /// The library ignores a key unless the matching kind of encryption is set too.
    fn with_encryption(mut self) -> Result<Access, String> {
        let value = |name| self.builder.get_config_value(&key_of(name)?);
        let kind = value(ENCRYPTION);
        let has_kms_key = value(KMS_KEY).is_some();
        let is_kms = kind.as_ref().map_or(has_kms_key, |kind| kind.starts_with("aws:kms"));
        if has_kms_key && !is_kms {
            return Err(format!("{KMS_KEY} needs {ENCRYPTION}=aws:kms, which has another value."));
        }
        // This kind is never implied, because objects without it could no longer be read.
        if value(CUSTOMER_KEY).is_some() && kind.as_deref() != Some("sse-c") {
            return Err(format!("{CUSTOMER_KEY} needs {ENCRYPTION}=sse-c."));
        }
        if value(BUCKET_KEY).is_some() && !is_kms {
            self.ignored.push(BUCKET_KEY.to_owned());
        }
        if let (None, Some(key)) = (kind, value(KMS_KEY)) {
            self.builder = self.builder.with_sse_kms_encryption(key);
        }
        Ok(self)
    }
}

fn check_credentials(builder: &AmazonS3Builder, may_ask: bool) -> Result<(), &'static str> {
    let has = |key| builder.get_config_value(&key).is_some();
    match (has(Key::AccessKeyId), has(Key::SecretAccessKey)) {
        (true, true) => return Ok(()),
        (true, false) => return Err("AWS_ACCESS_KEY_ID is set without AWS_SECRET_ACCESS_KEY."),
        (false, true) => return Err("AWS_SECRET_ACCESS_KEY is set without AWS_ACCESS_KEY_ID."),
        (false, false) => {}
    }
    if may_ask || has(Key::WebIdentityTokenFile) && has(Key::RoleArn) {
        return Ok(());
    }
    Err("There are no credentials for S3. Set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or \
         AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN. To ask the cloud's metadata address for \
         them, use --instance-credentials.")
}

fn check_endpoint(builder: &AmazonS3Builder) -> Result<(), &'static str> {
    const MALFORMED: &str = "The S3 endpoint (AWS_ENDPOINT_URL) must be like https://host:port, \
                             without a user, a password or a query.";
    let value = |key| builder.get_config_value(&key);
    let Some(endpoint) = value(Key::S3Endpoint).or(value(Key::Endpoint)) else { return Ok(()) };
    if endpoint.contains(['@', '?', '#']) || !endpoint.contains("://") {
        return Err(MALFORMED);
    }
    let allows_http = value(Key::Client(ClientConfigKey::AllowHttp))
        .is_some_and(|it| ["1", "true", "on", "yes", "y"].contains(&&*it.to_ascii_lowercase()));
    match Url::parse(&endpoint).map_err(|_| MALFORMED)?.scheme() {
        "http" if !allows_http => {
            Err("The S3 endpoint is not encrypted. Use https://, or set AWS_ALLOW_HTTP=true.")
        }
        "http" | "https" => Ok(()),
        _ => Err(MALFORMED),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads these variables, which lack their `AWS_`. No client is built.
    fn access(line: &str, may_ask: bool) -> Result<Access, String> {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        read(pairs.map(|(name, value)| (format!("AWS_{name}"), value.into())), may_ask)
    }

    fn refusal(line: &str, may_ask: bool) -> Option<String> {
        access(line, may_ask).err()
    }

    #[test]
    fn the_metadata_address_needs_the_option() {
        for line in [
            "",
            "ACCESS_KEY_ID= SECRET_ACCESS_KEY=\n",
            "SESSION_TOKEN=t PROFILE=p SKIP_SIGNATURE=true",
            "ROLE_ARN=r WEB_IDENTITY_TOKEN_FILE=",
            "WEB_IDENTITY_TOKEN_FILE=f",
            "CONTAINER_CREDENTIALS_RELATIVE_URI=/a",
            "CONTAINER_CREDENTIALS_FULL_URI=u CONTAINER_AUTHORIZATION_TOKEN_FILE=f",
        ] {
            assert!(refusal(line, false).expect(line).contains("--instance-credentials"));
            assert_eq!(refusal(line, true), None);
        }
        assert_eq!(refusal("ACCESS_KEY_ID=a\n SECRET_ACCESS_KEY=b", false), None);
        assert_eq!(refusal("ROLE_ARN=r WEB_IDENTITY_TOKEN_FILE=f", false), None);
    }

    #[test]
    fn a_wrong_variable_is_named_and_not_shown() {
        for (line, named) in [
            ("ACCESS_KEY_ID=a SECRET_ACCESS_KEY=", "without AWS_SECRET_ACCESS_KEY"),
            ("SECRET_ACCESS_KEY=hush", "without AWS_ACCESS_KEY_ID"),
            ("SESSION_TOKEN=hush\nhush", "AWS_SESSION_TOKEN"),
            ("TIMEOUT=5", "AWS_TIMEOUT needs a unit"),
            ("SSE_KMS_KEY_ID=hush SERVER_SIDE_ENCRYPTION=AES256", "AWS_SSE_KMS_KEY_ID needs"),
            ("SSE_CUSTOMER_KEY_BASE64=hush", "=sse-c"),
            ("SSE_CUSTOMER_KEY_BASE64=hush SSE_KMS_KEY_ID=k", "=sse-c"),
            ("TOKEN=hush SESSION_TOKEN=hush2", "AWS_TOKEN and AWS_SESSION_TOKEN contradict"),
            ("REGION=a/b", "AWS_REGION"),
            ("ENDPOINT=http://127.0.0.1", "AWS_ALLOW_HTTP"),
            ("ENDPOINT_URL_S3=HTTP://127.0.0.1 ALLOW_HTTP=false", "AWS_ALLOW_HTTP"),
            ("ENDPOINT_URL=https://a:hush@127.0.0.1", "AWS_ENDPOINT_URL"),
            ("ENDPOINT_URL=localhost:9000", "AWS_ENDPOINT_URL"),
        ] {
            let why = refusal(line, true).expect(line);
            assert!(why.contains(named) && !why.contains("hush"), "{why}");
        }
    }

    #[test]
    fn a_variable_without_effect_is_reported() {
        for (line, ignored) in [
            ("PROFILE=p CA_BUNDLE= PAGER=less", "AWS_PROFILE"),
            ("SSE_KMS_KEYID=k BUCKET=b", "AWS_SSE_KMS_KEYID AWS_BUCKET"),
            ("ACCESS_KEY_ID=a SECRET_ACCESS_KEY=b SESSION_TOKEN=t ROLE_ARN=r", "AWS_ROLE_ARN"),
            ("ROLE_ARN=r WEB_IDENTITY_TOKEN_FILE=f SESSION_TOKEN=t", "AWS_SESSION_TOKEN"),
            ("SSE_BUCKET_KEY_ENABLED=true", "AWS_SSE_BUCKET_KEY_ENABLED"),
            ("SSE_BUCKET_KEY_ENABLED=true SSE_KMS_KEY_ID=k REGION=a DEFAULT_REGION=b", ""),
        ] {
            assert_eq!(access(line, true).expect(line).ignored.join(" "), ignored);
        }
    }
}
