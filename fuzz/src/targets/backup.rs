//! The address, the manifest and the settings of a backup, and the replies of S3.

use crate::Vary;
use tessera_admin::ops::{Manifest, SavedSettings};
use tessera_admin::storage::Address;
use tessera_admin::storage::reply::{Verdict, judge, without_odd_keys};

const SAMPLES: [&str; 3] = [
    "s3://bucket/some/prefix/",
    r#"{"format":1,"time_ms":7,"cut":"paused","before_collapse":["b"],"accepts_fewer_keys":true,
        "dated":{"folder":"backup","settings_id":null,"nodes":["a"]},
        "files":[{"name":"a.rdb","bytes":3,"sha256":"ab","node":"a","slots":"0-9,16383",
        "keys":5,"slot_keys":"0,2,3","peak_keys":6}],"peak_keys":6}"#,
    r#"{"directives":[["hz","17"]],"users":[["gone",""],["app",[126,255]]]}"#,
];

const REPLIES: [&str; 2] = [
    r#"<?xml version="1.0"?><Error><Code>RequestTimeout</Code><Message>a</Message></Error>"#,
    "<List><Contents><Key>a//b</Key></Contents><Contents><Key>a&amp;&#98;</Key></Contents>\
     <CommonPrefixes><Prefix>a/b/</Prefix></CommonPrefixes></List>",
];

/// A file that is accepted reads the same after it is written again.
pub fn backup_files(bytes: &[u8]) {
    let input = Vary::new(bytes).input(&SAMPLES.map(Vec::from));
    if Address::parse(&String::from_utf8_lossy(&input)) == Ok(None) {
        let is_url = input.windows(3).any(|bytes| bytes == b"://");
        let is_path = input.starts_with(b"/") || input.starts_with(b".");
        let is_remote = input.starts_with(b"s3:") || is_url && !is_path;
        assert!(!is_remote, "an address is taken for a directory");
    }
    if let Ok(manifest) = Manifest::parse(&input) {
        assert_eq!(Manifest::parse(manifest.to_json().to_string().as_bytes()).ok(), Some(manifest));
    }
    if let Some(settings) = SavedSettings::parse(&input) {
        assert_eq!(SavedSettings::parse(&settings.to_bytes()), Some(settings));
    }
}

/// No body turns a refusal into a success, and a listing only loses entries.
pub fn s3_replies(bytes: &[u8]) {
    let input = Vary::new(bytes).input(&REPLIES.map(Vec::from));
    let body = String::from_utf8_lossy(&input);
    assert_ne!(judge(403, &body, true), Verdict::Success);
    let listing = without_odd_keys(&body);
    let mut original = body.chars();
    assert!(listing.chars().all(|kept| original.any(|other| other == kept)));
}
