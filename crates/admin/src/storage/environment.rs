//! Reads an `s3://` address and the `AWS_*` variables, without any I/O.
//!
//! A client without credentials would ask the cloud's metadata address, so none is configured
//! unless the user allows that. No error repeats a value that may hold a secret.

use object_store::ClientConfigKey;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::path::Path;
use url::Url;

/// The parts of `s3://bucket/prefix`.
#[derive(Debug, PartialEq, Eq)]
pub struct Address {
    pub(super) bucket: String,
    pub(super) prefix: Path,
}

impl Address {
    /// Returns `None` for a local path, and an error for any other URL.
    pub fn parse(place: &str) -> Result<Option<Address>, String> {
        const FORMS: &str = "Name a directory or s3://bucket/prefix.";
        if place.is_empty() {
            return Err(format!("The place of the backup is empty. {FORMS}"));
        }
        let Some((scheme, rest)) = place.split_once(':') else { return Ok(None) };
        if !scheme.eq_ignore_ascii_case("s3") {
            if is_word(scheme, "+.-") && rest.starts_with('/') {
                return Err(format!("The URL scheme '{scheme}' is not supported. {FORMS}"));
            }
            return Ok(None);
        }
        let rest = rest.strip_prefix("//").unwrap_or_default();
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if !is_word(bucket, "._-") {
            return Err(format!("The S3 address has no valid bucket name. {FORMS}"));
        }
        let prefix = Path::parse(prefix)
            .map_err(|_| "The S3 prefix has an empty segment, '.', '..' or a control character.")?;
        Ok(Some(Address { bucket: bucket.to_owned(), prefix }))
    }
}

/// Whether it has only letters, digits and these marks, and does not begin with a mark.
fn is_word(text: &str, marks: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it))
}

/// The configuration of a client.
pub(super) struct Access {
    pub(super) builder: AmazonS3Builder,
    /// The values to hide in errors.
    pub(super) secrets: Vec<String>,
}

/// An empty variable counts as unset.
pub(super) fn read(
    variables: impl Iterator<Item = (String, String)>,
    uses_instance_credentials: bool,
) -> Result<Access, String> {
    // Not every S3 server has the request that deletes many objects.
    let mut builder = AmazonS3Builder::new().with_config(Key::DisableBulkDelete, "true");
    let mut secrets = Vec::new();
    for (name, value) in variables.filter(|(name, _)| name.starts_with("AWS_")) {
        let Ok(key) = name.to_ascii_lowercase().parse::<Key>() else { continue };
        // A secret that was made from a file often ends with a line break.
        let value = value.trim();
        if value.is_empty() {
            continue;
        }
        let is_valid = match key {
            Key::AccessKeyId | Key::Token => value.bytes().all(|byte| byte.is_ascii_graphic()),
            Key::Region | Key::DefaultRegion => is_word(value, "._-"),
            Key::Client(ClientConfigKey::Timeout) if value.parse::<f64>().is_ok() => {
                return Err(format!("{name} needs a unit, as in 30s."));
            }
            _ => true,
        };
        if !is_valid {
            return Err(format!("{name} has a character that is not allowed."));
        }
        if matches!(key, Key::SecretAccessKey | Key::Token | Key::Client(ClientConfigKey::ProxyUrl))
            || name == "AWS_SSE_CUSTOMER_KEY_BASE64"
        {
            secrets.push(value.to_owned());
        }
        builder = builder.with_config(key, value);
    }
    check_credentials(&builder, uses_instance_credentials)?;
    check_endpoint(&builder)?;
    Ok(Access { builder, secrets })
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

    /// The refusal of these variables, without their `AWS_`. No client is built.
    fn refusal(line: &str, may_ask: bool) -> Option<String> {
        let pairs = line.split(' ').filter_map(|pair| pair.split_once('='));
        read(pairs.map(|(name, value)| (format!("AWS_{name}"), value.into())), may_ask).err()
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
    fn a_url_is_never_taken_for_a_directory() {
        let urls =
            "gs://b https://a:hush@h s3:/x s3:x s3:// s3://a:hush@b s3://b/../c s3://b/c//d ";
        for place in urls.split(' ') {
            assert!(!Address::parse(place).expect_err(place).contains("hush"));
        }
        for place in ["s3", "./gs://b", "/a/b:/c", "monday-10:30"] {
            assert_eq!(Address::parse(place), Ok(None));
        }
        let address = Address { bucket: "b".into(), prefix: "c/d".into() };
        assert_eq!(Address::parse("s3://b/c/d/"), Ok(Some(address)));
    }
}
