//! S3 servers that fail now and then, have odd keys, or demand or refuse headers.

use std::collections::BTreeSet;

use tempfile::TempDir;

use super::mock::{Fault, Mock};
use super::tool::{Tool, backup, cluster, restore};
use tessera_testkit::Server;

/// A value that takes two parts.
const LARGE: usize = 5 << 20;

struct Setup {
    node: Server,
    mock: Mock,
    temp: TempDir,
}

impl Setup {
    fn with_value(bytes: usize) -> Setup {
        let temp = tempfile::tempdir().unwrap();
        let [node] = cluster(temp.path(), "--rdbcompression no");
        node.run_all(&[&format!("SETRANGE k {bytes} end")]);
        Setup { node, mock: Mock::start(), temp }
    }

    fn tool(&self, line: &str) -> Tool {
        self.mock.tool(self.temp.path(), line)
    }

    fn backup(&self) -> Tool {
        self.tool(&backup(&self.node, "s3://bkt/p --keep 1"))
    }

    /// The number of requests that begin with this method and have this text.
    fn count(&self, method: &str, text: &str) -> usize {
        let heads = &self.mock.bucket().heads;
        heads.iter().filter(|head| head.starts_with(method) && head.contains(text)).count()
    }
}

/// The method of a request, and the names of its parameters.
fn kind(head: &str) -> String {
    let line = head.lines().next().unwrap();
    let words = ["GET", "HEAD", "PUT", "POST", "DELETE", "list-type", "uploads", "uploadId"];
    words.into_iter().filter(|word| line.contains(word)).collect()
}

/// The first request of each kind meets the fault, in a backup and in a restore.
fn every_step_survives(fault: Fault) {
    let setup = Setup::with_value(LARGE);
    let arm = || {
        let mut seen = BTreeSet::new();
        setup.mock.set(move |head| {
            // Without a body, a reply to HEAD cannot take its status 200 back.
            let is_possible = !head.starts_with("HEAD") || !matches!(fault, Fault::Error(200, _));
            (seen.insert(kind(head)) && is_possible).then_some(fault)
        });
    };
    arm();
    let name = setup.backup().creates();
    let kinds: BTreeSet<String> = setup.mock.bucket().heads.iter().map(|it| kind(it)).collect();
    assert_eq!(kinds.len(), 8, "{kinds:?}");
    assert_eq!(setup.count("POST", "uploadId"), 2);
    assert_eq!(setup.mock.bucket().objects.len(), 3);
    assert!(setup.mock.bucket().uploads.is_empty());

    setup.node.run_all(&["FLUSHALL"]);
    arm();
    setup.tool(&restore(&setup.node, "s3://bkt/p")).says(&name);
    assert_eq!(setup.node.say(&format!("GETRANGE k {LARGE} -1")).text(), "end");
}

#[test]
fn every_step_survives_a_request_timeout() {
    every_step_survives(Fault::Error(400, "RequestTimeout"));
}

#[test]
fn every_step_survives_an_error_behind_the_status_200() {
    every_step_survives(Fault::Error(200, "SlowDown"));
}

#[test]
fn every_step_survives_a_lost_reply() {
    every_step_survives(Fault::Reset);
}

#[test]
fn every_step_survives_a_truncated_reply() {
    every_step_survives(Fault::Truncate);
}

#[test]
fn a_completion_counts_only_if_the_object_appears() {
    let setup = Setup::with_value(LARGE);
    // The first completion times out, and the second finds no upload. The object appears late.
    let mut completions = [Fault::Silence].into_iter();
    let mut checks = [Fault::Error(404, "NoSuchKey")].into_iter();
    setup.mock.set(move |head| match &*kind(head) {
        "POSTuploadId" => completions.next(),
        "HEAD" if head.contains(".rdb") => checks.next(),
        _ => None,
    });
    let name = setup.backup().with("AWS_TIMEOUT", "1s").creates();
    assert!(setup.count("HEAD", ".rdb") >= 2);

    setup
        .mock
        .set(|head| (kind(head) == "POSTuploadId").then_some(Fault::Error(200, "InvalidPart")));
    setup.backup().fails("InvalidPart");
    assert!(setup.mock.bucket().uploads.is_empty());
    assert!(setup.mock.bucket().objects.keys().all(|key| key.contains(&name)));
}

#[test]
fn a_marker_that_arrives_late_does_not_hide_the_backup() {
    let setup = Setup::with_value(0);
    let mut writes = [Fault::Silence].into_iter();
    setup.mock.set(move |head| if head.starts_with("PUT") { writes.next() } else { None });
    let name = setup.backup().with("AWS_TIMEOUT", "1s").creates();
    let mut bucket = setup.mock.bucket();
    let first = bucket.heads.iter().find_map(|head| head.strip_prefix("PUT /bkt/")).unwrap();
    let marker = first.split(' ').next().unwrap().to_owned();
    assert!(marker.ends_with("backup.incomplete"), "{marker}");
    assert_eq!(bucket.objects.insert(marker, Vec::new()), None);
    drop(bucket);
    setup.tool("check-backup s3://bkt/p").says(&format!("{name} is whole"));
}

#[test]
fn a_permanent_error_is_not_retried_and_silence_not_forever() {
    let setup = Setup::with_value(0);
    for (status, code) in [(403, "AccessDenied"), (404, "NoSuchBucket"), (400, "ExpiredToken")] {
        setup.mock.set(move |_| Some(Fault::Error(status, code)));
        setup.backup().fails(code);
        assert_eq!(setup.count("", ""), 1);
    }
    setup.mock.set(|_| Some(Fault::Silence));
    setup.backup().with("AWS_TIMEOUT", "20ms").fails("no reply within 80ms");
}

#[test]
fn foreign_objects_with_odd_keys_are_neither_in_the_way_nor_removed() {
    let setup = Setup::with_value(0);
    let first = setup.backup().creates();
    let odd = ["", "/x", "./x", "../x", ".", "..", "a\u{1}b", "\0/x", "nodes.json/", "x//"];
    let folders = ["p".to_owned(), format!("p/{first}")];
    let foreign: Vec<String> =
        folders.iter().flat_map(|folder| odd.map(|name| format!("{folder}/{name}"))).collect();
    setup.mock.bucket().objects.extend(foreign.iter().map(|key| (key.clone(), Vec::new())));

    setup.tool("check-backup s3://bkt/p").says(&format!("{first} is whole"));
    let second = setup.backup().creates();
    let list = setup.tool("cluster list-backups s3://bkt/p").says(&second);
    assert_eq!(list.lines().count(), 2, "{list}");
    setup.tool(&backup(&setup.node, "s3://bkt/p")).creates();
    let objects = &setup.mock.bucket().objects;
    assert!(foreign.iter().all(|key| objects.contains_key(key)));
    assert_eq!(objects.len(), foreign.len() + 6);
}

#[test]
fn uploads_have_the_kms_key_and_a_checksum_unless_the_server_refuses_one() {
    const CHECKSUM: &str = "x-amz-checksum-sha256: ";
    let setup = Setup::with_value(LARGE);
    let run = setup.backup().with("AWS_SSE_KMS_KEY_ID", "mine").with("AWS_PROFILE", "other");
    run.says("no effect: AWS_PROFILE.");
    assert_eq!([setup.count("PUT", ""), setup.count("PUT", CHECKSUM)], [5, 5]);
    assert_eq!(setup.count("POST", "x-amz-checksum-algorithm: SHA256"), 1);
    for header in ["side-encryption: aws:kms", "kms-key-id: mine"] {
        assert_eq!([setup.count("PUT", header), setup.count("POST", header)], [3, 1]);
    }

    setup.mock.set(|head| head.contains(CHECKSUM).then_some(Fault::Error(501, "NotImplemented")));
    setup.backup().with("AWS_CHECKSUM_ALGORITHM", "sha256").fails("NotImplemented");
    setup.backup().creates();
    assert_eq!(setup.count("DELETE", "uploadId"), 1);
    setup.tool("check-backup s3://bkt/p").says("is whole: 1 keys");

    setup.mock.set(|_| None);
    setup.backup().with("AWS_CHECKSUM_ALGORITHM", "none").creates();
    assert_eq!(setup.count("", "x-amz-checksum"), 0);
}

#[test]
fn a_mistyped_address_never_becomes_a_directory() {
    let setup = Setup::with_value(0);
    let empty = tempfile::tempdir().unwrap();
    for place in ["\"s3://bkt/p\"", "“s3://bkt/p”", "\u{feff}s3://bkt/p", "s3:/bkt", "me@host:/p"]
    {
        for line in [
            backup(&setup.node, place),
            restore(&setup.node, place),
            format!("check-backup {place}"),
            format!("cluster list-backups {place}"),
        ] {
            setup.mock.tool(empty.path(), &line).fails("Name a directory or s3://bucket/prefix");
        }
    }
    assert_eq!(empty.path().read_dir().unwrap().count(), 0);
    assert_eq!(setup.count("", ""), 0);
}
