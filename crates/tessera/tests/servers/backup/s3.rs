//! Backups in MinIO. Each test runs in a network namespace that has nothing but loopback.

use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{ClientOptions, HeaderMap, ObjectStore as _, ObjectStoreExt as _};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::relay::{self, Fault, Relay};
use super::tool::{KEY, SECRET, Tool, backup, cluster, restore};
use crate::common::eventually;
use tessera_testkit::{Server, installed};

/// It is set for a test that runs inside its namespace.
const ISOLATED: &str = "TESSERA_TEST_ISOLATED";

struct S3 {
    minio: Child,
    relay: Arc<Relay>,
    store: AmazonS3,
    runtime: Runtime,
    temp: TempDir,
}

impl S3 {
    /// Starts a server with the bucket `bkt`. Outside a namespace, it runs the whole test again
    /// inside one instead, and returns `None`.
    fn isolated() -> Option<S3> {
        if std::env::var_os(ISOLATED).is_none() {
            let mut again = Command::new("unshare");
            again.args(["--net", "sh", "-c", "ip link set lo up && exec \"$@\"", "sh"]);
            again.arg(std::env::current_exe().unwrap()).env(ISOLATED, "1").env("NO_PROXY", "*");
            let output =
                again.args(["--exact", std::thread::current().name().unwrap()]).output().unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
            return None;
        }
        let temp = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(temp.path().join("minio/bkt")).unwrap();
        let minio = Command::new(installed("minio"))
            .args(["server", "--quiet", "--address", relay::SERVER])
            .arg(temp.path().join("minio"))
            .env_clear()
            .env("HOME", temp.path())
            .envs([("MINIO_ROOT_USER", KEY), ("MINIO_ROOT_PASSWORD", SECRET)])
            .envs([("MINIO_UPDATE", "off"), ("MINIO_BROWSER", "off"), ("MINIO_CI_CD", "on")])
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        // MinIO gives this date to the objects that the test itself writes.
        let mut headers = HeaderMap::new();
        headers.insert("x-minio-source-mtime", "2020-01-01T00:00:00Z".parse().unwrap());
        let store = AmazonS3Builder::new()
            .with_client_options(ClientOptions::new().with_default_headers(headers))
            .with_endpoint(format!("http://{}", relay::SERVER))
            .with_allow_http(true)
            .with_access_key_id(KEY)
            .with_secret_access_key(SECRET)
            .with_bucket_name("bkt");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let s3 = S3 { minio, relay: Relay::start(), store: store.build().unwrap(), runtime, temp };
        eventually("MinIO is ready", || {
            s3.runtime.block_on(s3.store.list_with_delimiter(None)).map_err(|why| why.to_string())
        });
        Some(s3)
    }

    fn tool(&self, line: &str) -> Tool {
        Tool::new(self.temp.path(), line).with("AWS_ALLOW_HTTP", "true")
    }

    /// All keys below a prefix.
    fn keys(&self, prefix: &str) -> Vec<String> {
        let found = self.runtime.block_on(self.store.list_with_delimiter(Some(&prefix.into())));
        let found = found.unwrap();
        let below = found.common_prefixes.iter().flat_map(|folder| self.keys(folder.as_ref()));
        found.objects.iter().map(|object| object.location.to_string()).chain(below).collect()
    }

    fn get(&self, key: &str) -> Vec<u8> {
        let request = async { self.store.get(&key.into()).await?.bytes().await };
        self.runtime.block_on(request).unwrap().into()
    }

    fn put(&self, key: &str, bytes: Vec<u8>) {
        self.runtime.block_on(self.store.put(&key.into(), bytes.into())).unwrap();
    }

    #[track_caller]
    fn await_request(&self, words: &str) {
        eventually(words, || if self.relay.count(words) > 0 { Ok(()) } else { Err(String::new()) });
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        let _ = self.minio.kill();
        let _ = self.minio.wait();
    }
}

/// Gives the list `b` an element that takes three parts, and that a restore must read twice.
fn fill(node: &Server) -> String {
    let element = "0123456789a".repeat(1 << 20);
    node.run_all(&["CONFIG SET rdbcompression no"]);
    assert_eq!(node.wire().ask(&["RPUSH", "b", &element]).integer(), 1);
    element
}

#[test]
fn a_backup_makes_the_round_trip_and_replaces_or_joins_the_earlier_ones() {
    let Some(s3) = S3::isolated() else { return };
    let [first, second] = cluster(s3.temp.path(), "");
    s3.put("one/dump.rdb", Vec::new());
    s3.tool(&backup(&first, "s3://bkt/one")).creates();
    let element = fill(&first);
    second.run_all(&["SET a precious"]);
    s3.tool(&backup(&first, "s3://bkt/one/")).creates();
    assert_eq!(s3.relay.count("partNumber"), 3);
    assert_eq!(s3.relay.count("partNumber 5242880"), 2);
    assert_eq!(s3.keys("one").len(), 5, "the new backup and the foreign file");

    [&first, &second].iter().for_each(|node| node.run_all(&["FLUSHALL"]));
    s3.relay.set(Fault::BreakReplyOnce, "GET bytes=131072-");
    s3.tool(&restore(&first, "s3://bkt/one")).says("Restored 2 keys");
    assert!(!s3.relay.is_armed());
    assert!(first.say("LPOP b").text() == element);
    assert_eq!(second.say("GET a").text(), "precious");

    let line = backup(&first, "s3://bkt/all --keep 2");
    let oldest = s3.tool(&line).creates();
    let note = format!("all/{oldest}/note");
    s3.put(&note, Vec::new());
    let [older, newest] = [(); 2].map(|()| s3.tool(&line).creates());
    assert_eq!(s3.keys(&format!("all/{oldest}")), [note]);
    s3.relay.set(Fault::HangOnce, "GET .rdb");
    let check = s3.tool("check-backup s3://bkt/all").with("AWS_TIMEOUT", "1s");
    check.says(&format!("{newest} is whole"));
    assert!(!s3.relay.is_armed());

    let key = s3.keys(&format!("all/{newest}")).pop().unwrap();
    s3.tool(&format!("check-backup s3://bkt/{key}")).says("no manifest");
    let mut bytes = s3.get(&key);
    bytes[20] ^= 1;
    s3.put(&key, bytes);
    let text = s3.tool(&restore(&first, "s3://bkt/all")).fails(&format!("{key} is damaged"));
    assert!(text.contains(&older) && text.contains("Nothing was written"), "{text}");
    s3.tool(&format!("check-backup s3://bkt/all/{older}")).says("is whole: 1 keys");
}

#[test]
fn a_failed_backup_aborts_its_uploads_and_leaves_the_earlier_ones_whole() {
    let Some(s3) = S3::isolated() else { return };
    let [first, _second] = cluster(s3.temp.path(), "");
    let lines = ["s3://bkt/one", "s3://bkt/all --keep 1"].map(|rest| backup(&first, rest));
    lines.iter().for_each(|line| drop(s3.tool(line).creates()));
    let before = s3.keys("");
    fill(&first);
    for (line, signal) in lines.iter().zip([Signal::INT, Signal::TERM]) {
        let wrong_key = s3.tool(line).with("AWS_SECRET_ACCESS_KEY", &format!("{SECRET}-2"));
        wrong_key.fails("SignatureDoesNotMatch");

        s3.relay.set(Fault::Truncate, "partNumber=2");
        s3.tool(line).fails(".rdb': S3 replied IncompleteBody");
        assert_eq!(s3.relay.count("DELETE uploadId"), 1);

        s3.relay.set(Fault::Hang, "partNumber=2");
        let run = s3.tool(line).start();
        s3.await_request("partNumber=2");
        run.signal(signal);
        run.ends(1, "Interrupted");
        assert_eq!(s3.relay.count("DELETE uploadId"), 1);
        assert_eq!(s3.keys(""), before);
    }
    s3.relay.set(Fault::Truncate, "PUT manifest.json");
    lines.iter().for_each(|line| drop(s3.tool(line).fails("Could not complete the backup")));
    assert_eq!(s3.keys("all").len(), 4);
    for place in ["one", "all"] {
        s3.tool(&format!("check-backup s3://bkt/{place}")).says("is whole: 0 keys");
    }
    s3.tool(&backup(&first, "s3://missing/one")).fails("NoSuchBucket");
    s3.tool("check-backup s3://bkt/none").fails("No such object");

    // The relay stands in for the metadata address too.
    let keyless = |line: &str| {
        let tool =
            s3.tool(line).with("AWS_METADATA_ENDPOINT", &format!("http://{}", relay::ADDRESS));
        tool.with("AWS_ACCESS_KEY_ID", "").with("AWS_SECRET_ACCESS_KEY", "")
    };
    for line in [&lines[0], &restore(&first, "s3://bkt/one"), "check-backup s3://bkt/one"] {
        s3.relay.set(Fault::Truncate, "/latest/");
        keyless(line).fails("no credentials");
        s3.tool(line).with("AWS_ALLOW_HTTP", "").fails("AWS_ALLOW_HTTP");
        assert_eq!(s3.relay.count(""), 0);
        keyless(&format!("{line} --instance-credentials")).fails("s3://bkt/one");
        assert_eq!(s3.relay.count("/latest/api/token"), 1);
    }
}

#[test]
fn the_files_of_a_killed_backup_are_removed_only_when_they_are_old() {
    let Some(s3) = S3::isolated() else { return };
    let [node] = cluster(s3.temp.path(), "");
    for (prefix, option) in [("one", ""), ("all", " --keep 1")] {
        let line = backup(&node, &format!("s3://bkt/{prefix}{option}"));
        s3.relay.set(Fault::HangOnce, "PUT manifest.json");
        let killed = s3.tool(&line).start();
        s3.await_request("PUT manifest.json");
        drop(killed);
        let leftovers = s3.keys(prefix);
        assert!(leftovers.len() >= 2, "{leftovers:?}");
        s3.tool(&line).creates();
        assert_eq!(s3.keys(prefix).len(), 3 + leftovers.len());

        leftovers.iter().for_each(|key| s3.put(key, s3.get(key)));
        s3.tool(&line).creates();
        assert_eq!(s3.keys(prefix).len(), 3);
        s3.tool(&format!("check-backup s3://bkt/{prefix}")).says("is whole");
    }
}
