//! Tells a directory from an `s3://` address, and refuses other remote addresses.
//!
//! Almost any text is a valid relative path, so a mistyped address would give a backup on the local
//! disk. No error repeats the place, which may hold a password.

use std::net::Ipv4Addr;

use object_store::path::Path;

const FORMS: &str = "Name a directory or s3://bucket/prefix.";
const LOCAL: &str = "For a directory of that name, put ./ in front.";

/// The parts of `s3://bucket/prefix`.
#[derive(Debug, PartialEq, Eq)]
pub struct Address {
    pub(super) bucket: String,
    pub(super) prefix: Path,
}

impl Address {
    /// Returns `None` for a local path, and an error for any other remote address.
    pub fn parse(place: &str) -> Result<Option<Address>, String> {
        if place.is_empty() {
            return Err(format!("The place of the backup is empty. {FORMS}"));
        }
        if let Some(last) = place.chars().next_back().filter(|&last| is_stray(last))
            && !place.starts_with(is_stray)
            && !place.starts_with("./")
        {
            let code = u32::from(last);
            return Err(format!(
                "The place of the backup ends with a quote, a space or an invisible character \
                 (U+{code:04X}). If that is its name, add a slash."
            ));
        }
        if ["/", "./", "../"].iter().any(|start| place.starts_with(start)) {
            return Ok(None);
        }
        match place.split_once(':') {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => in_bucket(rest).map(Some),
            _ => objection(place).map_or(Ok(None), |why| Err(format!("{why}. {FORMS} {LOCAL}"))),
        }
    }
}

/// Reads `//bucket/prefix`.
fn in_bucket(rest: &str) -> Result<Address, String> {
    let rest = rest.strip_prefix("//").unwrap_or_default();
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    if !is_word(bucket, "._-") {
        return Err(format!("The S3 address has no valid bucket name. {FORMS}"));
    }
    let prefix = Path::parse(prefix)
        .map_err(|_| "The S3 prefix has an empty segment, '.', '..' or a control character.")?;
    Ok(Address { bucket: bucket.to_owned(), prefix })
}

/// Why a relative path is unlikely to be meant as one.
fn objection(place: &str) -> Option<String> {
    if let Some(first) = place.chars().next().filter(|&first| is_stray(first)) {
        let code = u32::from(first);
        return Some(format!(
            "The place of the backup begins with a quote, a space or an invisible character \
             (U+{code:04X})"
        ));
    }
    if place.starts_with(['~', '$']) {
        return Some(
            "The place of the backup begins with ~ or $, which no shell has expanded".into(),
        );
    }
    if let Some((scheme, _)) = place.split_once("://").filter(|(it, _)| is_word(it, "+.-")) {
        return Some(format!("The URL scheme '{scheme}' is not supported"));
    }
    is_remote(&place.to_ascii_lowercase())
        .then(|| "The place of the backup looks like a remote address".to_owned())
}

/// Whether a character is left over from quoting or pasting.
fn is_stray(first: char) -> bool {
    let is_quote = matches!(first, '"' | '\'' | '`' | '´' | '«' | '»' | '\u{2018}'..='\u{201f}');
    let is_invisible = matches!(first, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    is_quote || is_invisible || first.is_whitespace() || first.is_control()
}

/// Whether a relative path in lower case has the form of a URL, an ARN, a Windows share, or a
/// target of scp or rclone. A colon is not enough, since directories are named after times of day.
fn is_remote(place: &str) -> bool {
    let first = place.split('/').next().unwrap_or_default();
    let has_host = first.rsplit_once(':').is_some_and(|(host, rest)| {
        let has_path = first.len() < place.len();
        let is_port = rest.len() > 2 && rest.parse::<u16>().is_ok();
        let is_name = rest.starts_with(char::is_alphabetic);
        is_host(host)
            || rest.starts_with(['~', '\\'])
            || rest.is_empty()
            || is_name
            || has_path && is_port
    });
    has_host
        || place.contains("://")
        || first.ends_with(".amazonaws.com")
        || ["s3//", "s3;/", "s3\u{ff1a}", "arn:aws", "\\\\"].iter().any(|it| place.starts_with(it))
}

/// Whether a text is `user@host`, an IP address or a domain name.
fn is_host(text: &str) -> bool {
    let top_level = text.rsplit_once('.').map(|(_, label)| label);
    text.contains('@')
        || text.parse::<Ipv4Addr>().is_ok()
        || top_level.is_some_and(|label| label.len() > 1 && label.chars().all(char::is_alphabetic))
}

/// Whether it has only letters, digits and these marks, and does not begin with a mark.
pub(super) fn is_word(text: &str, marks: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.chars().all(|it| it.is_ascii_alphanumeric() || marks.contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_address_is_never_taken_for_a_directory() {
        let places = "gs://b|https://a:hush@h|s3:/x|s3:x|s3://|s3://a:hush@b|s3://b/../c|\
            s3://b/c//d||\"s3://b/c\"|'s3://b'|“s3://b/c”| s3://b|\u{feff}s3://b|\u{a0}s3://b|\
            \"/mnt/b\"| /mnt/b|<s3://b>|DESTINATION=s3://b|s3//b|S3;//b|s3:\\\\b|s3 ://b|\
            host:/path|my_host:/path|me@host:path|host:~/b|[::1]:/b|host:9000/b|\\\\host\\share|\
            nas.example:b|10.0.0.1:7000|remote:b/c|arn:aws:s3:::b|b.s3.amazonaws.com/c|\
            host1:backups|nas:|~/b|$HOME/b|/mnt/b\r|s3://b/c\"|s3://b/c |b'";
        for place in places.split('|') {
            assert!(!Address::parse(place).expect_err(place).contains("hush"));
            assert_eq!(Address::parse(&format!("./{place}")), Ok(None));
        }
    }

    #[test]
    fn directories_and_buckets_are_accepted() {
        let places = "s3|s3/b|.|/a/b:/c|monday-10:30|2027-01-04T03:00:00/b|a@b|it's|día|a b|/b /";
        for place in places.split('|') {
            assert_eq!(Address::parse(place), Ok(None), "{place}");
        }
        for place in ["s3://b/c/d/", "S3://b/c/d"] {
            let address = Address { bucket: "b".into(), prefix: "c/d".into() };
            assert_eq!(Address::parse(place), Ok(Some(address)));
        }
    }
}
