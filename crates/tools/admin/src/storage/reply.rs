//! Examines the XML replies of S3 before the library parses them.

use object_store::path::Path;
use serde::Deserialize;

/// The error codes that call for a retry whatever the status. The last four mean that a request was
/// damaged on its way.
const TRANSIENT_CODES: [&str; 13] = [
    "InternalError",
    "ServiceUnavailable",
    "SlowDown",
    "Throttling",
    "ThrottlingException",
    "KMS.ThrottlingException",
    "OperationAborted",
    "ConditionalRequestConflict",
    "RequestTimeout",
    "IncompleteBody",
    "BadDigest",
    "XAmzContentSHA256Mismatch",
    "XAmzContentChecksumMismatch",
];

/// The meaning of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The request has succeeded.
    Success,
    /// The same request may succeed later.
    Transient,
    /// The same request would fail again.
    Permanent,
}

/// Any XML document. Only an error has a code below its root.
#[derive(Deserialize)]
struct Document {
    #[serde(rename = "Code")]
    code: Option<String>,
}

/// S3 sends the status 200 before it finishes a long request, so the body may still be an error, or
/// break off. `needs_document`: a successful reply has an XML body.
pub fn judge(status: u16, body: &str, needs_document: bool) -> Verdict {
    let document = quick_xml::de::from_str::<Document>(body).ok();
    let code = document.as_ref().and_then(|document| document.code.as_deref());
    match (status, code) {
        (_, Some(code)) if TRANSIENT_CODES.contains(&code.trim()) => Verdict::Transient,
        (200..300, None) if needs_document && document.is_none() => Verdict::Transient,
        (200..300, None) => Verdict::Success,
        (408 | 429 | 500 | 502.., _) => Verdict::Transient,
        _ => Verdict::Permanent,
    }
}

/// Removes the entries of a listing that no backup can have written. The library fails a whole
/// listing for a key such as `a//b`, and shows the folder marker `a/` as a file.
pub fn without_odd_keys(listing: &str) -> String {
    let listing = retain(listing, "Contents", "Key", is_plain);
    retain(&listing, "CommonPrefixes", "Prefix", |prefix| {
        is_plain(prefix.strip_suffix('/').unwrap_or(prefix))
    })
}

/// Whether the library accepts a key, and leaves it as it is.
fn is_plain(key: &str) -> bool {
    !key.is_empty() && Path::parse(key).is_ok_and(|path| path.as_ref() == key)
}

/// Keeps the elements of one name whose `field` is wanted. Keys cannot imitate a tag, since XML
/// escapes their `<`.
fn retain(mut rest: &str, element: &str, field: &str, is_wanted: fn(&str) -> bool) -> String {
    let mut kept = String::new();
    while let Some((before, content, after)) = split(rest, element) {
        kept.push_str(before);
        let is_kept = split(content, field).is_none_or(|(_, text, _)| {
            quick_xml::escape::unescape(text).is_ok_and(|text| is_wanted(&text))
        });
        if is_kept {
            kept.push_str(&rest[before.len()..rest.len() - after.len()]);
        }
        rest = after;
    }
    kept + rest
}

/// The text before, inside and after the first element of a name.
fn split<'a>(text: &'a str, element: &str) -> Option<(&'a str, &'a str, &'a str)> {
    let (before, rest) = text.split_once(&format!("<{element}>"))?;
    let (content, after) = rest.split_once(&format!("</{element}>"))?;
    Some((before, content, after))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::Verdict::{Permanent, Success, Transient};
    use super::*;

    #[test]
    fn the_status_and_the_code_decide_on_a_retry() {
        for (status, code, verdict) in [
            (400, "RequestTimeout", Transient),
            (200, "InternalError", Transient),
            (503, "Unheard", Transient),
            (429, "Unheard", Transient),
            (200, "InvalidPart", Permanent),
            (400, "ExpiredToken", Permanent),
            (403, "AccessDenied", Permanent),
            (404, "NoSuchBucket", Permanent),
            (501, "NotImplemented", Permanent),
        ] {
            let body = format!("<?xml version=\"1.0\"?>\n  <Error><Code>{code}</Code></Error>");
            assert_eq!(judge(status, &body, false), verdict, "{status} {code}");
        }
        assert_eq!(judge(200, "", false), Success);
        assert_eq!(judge(200, r#"{"Code": "Success"}"#, false), Success, "instance credentials");
        assert_eq!(judge(502, "<html><hr>", false), Transient);
    }

    #[test]
    fn a_document_that_breaks_off_is_requested_again() {
        let whole = "<?xml version=\"1.0\"?> <Result><A><Key>a</Key></A><B>b</B></Result>";
        for end in 0..whole.len() {
            assert_eq!(judge(200, &whole[..end], true), Transient, "{}", &whole[..end]);
        }
        assert_eq!(judge(200, whole, true), Success);
    }

    fn listing(keys: &[&String]) -> String {
        let entry = |key: &&String| {
            let key = quick_xml::escape::escape(key.as_str()).replace('\0', "&#0;");
            format!(
                "<Contents><Key>{key}</Key></Contents>\
                 <CommonPrefixes><Prefix>{key}/</Prefix></CommonPrefixes>"
            )
        };
        format!("<List><Prefix>/</Prefix>{}</List>", keys.iter().map(entry).collect::<String>())
    }

    proptest! {
        #[test]
        fn exactly_the_odd_keys_are_removed(
            keys in prop::collection::vec("(a|é|/|\\.|&|\\x00|\\n|</Key>){0,5}", 0..6),
        ) {
            let is_odd =
                |part: &str| ["", ".", ".."].contains(&part) || part.contains(['\0', '\n']);
            let all: Vec<&String> = keys.iter().collect();
            let plain: Vec<&String> = keys.iter().filter(|it| !it.split('/').any(is_odd)).collect();
            prop_assert_eq!(without_odd_keys(&listing(&all)), listing(&plain));
        }

        #[test]
        fn no_body_makes_a_failure_a_success(
            body in "(</?(Contents|Key|Code|Error)>|&#?|;|/|<|\\PC){0,12}",
        ) {
            prop_assert_ne!(judge(403, &without_odd_keys(&body), true), Success);
        }
    }
}
