use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::UNIX_EPOCH;

use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, UnixTime};

use super::*;
use crate::secret::YEAR;

fn init_at(years: u32, dir: &Path, line: &str) -> Result<Outcome, String> {
    let words = [dir.to_str().unwrap()].into_iter().chain(line.split(' '));
    let args = InitArgs::try_parse_from(without_file_marks(words.map(OsString::from)));
    let args = args.map_err(|error| error.to_string())?;
    let result = run(&args, SystemTime::now() + YEAR * years);
    result.map(|(_, outcome)| outcome).map_err(|error| error.to_string())
}

fn init(dir: &Path, line: &str) -> Result<Outcome, String> {
    init_at(0, dir, line)
}

fn files(dir: &Path) -> BTreeMap<PathBuf, String> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.clone(), fs::read_to_string(path).unwrap());
        }
    }
    all
}

/// Whether a client that trusts the authority accepts a certificate for a name in so many years.
fn verifies(dir: &Path, authority: &str, certificate: &str, name: &str, years: u32) -> bool {
    let read = |file| CertificateDer::from_pem_file(dir.join(file)).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(read(authority)).unwrap();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.into());
    let verifier = builder.build().unwrap();
    let then = UnixTime::since_unix_epoch(UNIX_EPOCH.elapsed().unwrap() + YEAR * years);
    let name = name.try_into().unwrap();
    verifier.verify_server_cert(&read(certificate), &[], &name, &[], then).is_ok()
}

#[test]
fn secrets_are_private_and_differ_between_clusters() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(&dir.join("one"), "a b c").unwrap();
    init(&dir.join("two"), "a b c").unwrap();
    let all = files(dir);
    for path in all.keys().filter(|path| path.extension().unwrap() != "crt") {
        assert_eq!(path.metadata().unwrap().mode() & 0o077, 0, "{path:?}");
    }
    assert_ne!(all[&dir.join("one/tools.conf")], all[&dir.join("two/tools.conf")]);
    let key = &all[&dir.join("one/ca.key")];
    assert_eq!(all.values().filter(|text| *text == key).count(), 1);
    assert!(!verifies(dir, "one/ca.crt", "two/a/node.crt", "a", 0));
    fs::copy(dir.join("two/ca.key"), dir.join("one/ca.key")).unwrap();
    assert!(init(&dir.join("one"), "d").unwrap_err().contains("not a pair"));
}

#[test]
fn a_later_release_may_add_fields_or_raise_the_format() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(dir, "a b c").unwrap();
    let path = dir.join("cluster.json");
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text.replace(r#""format": 1"#, r#""format": 2"#)).unwrap();
    assert!(init(dir, "d").unwrap_err().contains("it has format 2"));
    fs::write(&path, text.replace(r#""format": 1"#, r#""format": 1, "later": []"#)).unwrap();
    init(dir, "d").unwrap();
}

#[test]
fn a_later_host_changes_no_file_and_gets_the_edits_and_all_seeds() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(dir, "A. b c --port 7000 --name cache.test").unwrap();
    fs::remove_dir_all(dir.join("c")).unwrap();
    for (path, text) in files(dir) {
        let edited = text.replace("timeout 5000", "timeout 9000").replace('\n', "\r\n");
        fs::write(path, format!("\u{feff}{edited}")).unwrap();
    }
    let before = files(dir);
    let outcome = init(dir, "a d=west --port 7000").unwrap();
    assert_eq!(outcome.kept, ["a"]);
    assert_eq!(outcome.added, ["d"]);
    let after = files(dir);
    assert!(before.iter().all(|(path, text)| after[path] == *text));
    assert!(after[&dir.join("d/common.conf")].contains("timeout 9000"));
    assert!(after[&dir.join("d/tools.conf")].ends_with("-p 7000\r\n-h d\n"));
    let node = &after[&dir.join("d/7001.conf")];
    assert!(node.contains("\ncluster-seeds a:7000 b:7000 c:7000 d:7000\n"), "{node}");
    assert!(node.contains("\navailability-zone west\n"), "{node}");
    for (name, is_valid) in [("d", true), ("cache.test", true), ("a", false)] {
        assert_eq!(verifies(dir, "d/ca.crt", "d/node.crt", name, 0), is_valid, "{name}");
    }
}

#[test]
fn three_copies_and_a_minimum_are_the_default_of_a_new_directory() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    for (options, replicas, has_minimum) in [
        ("", 2, true),
        (" --replicas 2", 2, true),
        (" --replicas 1", 1, false),
        (" --min-sync-replicas 0", 2, false),
    ] {
        let dir = dir.join(format!("cluster{options}"));
        init(&dir, &format!("a b c{options}")).unwrap();
        init(&dir, "d").unwrap();
        let all = files(&dir);
        let common = &all[&dir.join("d/common.conf")];
        assert!(common.contains(&format!("\ncluster-replicas {replicas}\n")), "{common}");
        assert_eq!(common.contains("\nmin-sync-replicas 1\n"), has_minimum, "{common}");
        let share = if replicas == 2 { 33 } else { 50 };
        assert!(common.contains(&format!("\nmaxmemory-auto-percent {share}\n")), "{common}");
        assert_eq!(all.contains_key(&dir.join("d/6381.conf")), replicas == 2);
    }
}

#[test]
fn old_and_renewed_certificates_work_together() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(dir, "10.0.0.1 10.0.0.2 [fd00::3]").unwrap();
    let before = files(dir);
    let holds = |authority, years| verifies(dir, authority, "fd00::3/node.crt", "fd00::3", years);
    assert!(holds("ca.crt", 1) && !holds("ca.crt", 3));
    assert!(!init_at(2, dir, "--renew").unwrap().authority_renewed);
    assert!(holds("ca.crt", 3));
    assert!(init_at(9, dir, "10.0.0.4").unwrap_err().contains("--renew first"));
    assert!(init_at(9, dir, "--renew fd00::3").unwrap().authority_renewed);
    assert!(holds("ca.crt.1", 9) && holds("fd00::3/ca.crt", 10));
    let after = files(dir);
    assert_eq!(after[&dir.join("ca.crt")], after[&dir.join("fd00::3/ca.crt")]);
    assert!(before.values().all(|old| after.values().any(|text| text == old)));
}

#[test]
fn a_mistake_is_named_and_writes_nothing() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let refuses = |line: &str, expected: &str| {
        let before = files(dir);
        let error = init(dir, line).unwrap_err();
        assert!(error.contains(expected), "{line}: {error}");
        assert_eq!(files(dir), before, "{line}");
    };
    fs::write(dir.join("notes"), "mine").unwrap();
    refuses("a b", "at least three hosts");
    refuses("a b A", "named twice");
    refuses("a b ../c", "letters, digits");
    refuses("a b c\nport", "line breaks");
    refuses("a,b,c", "commas");
    refuses("a b c\u{200b}", "invisible");
    refuses("a b c --metrics-port 6380", "do not fit");
    refuses("a b c=x\ny", "a zone");
    refuses("a b c:7000", "--port");
    refuses("a b 10.0.0.3", "all be names");
    refuses("a b c --replicas 3", "4 hosts");
    refuses("a b c --min-sync-replicas 3", "needs --replicas 3");
    refuses("a b c --port 9120", "do not fit");
    refuses("a b c --port 60000", "do not fit");
    refuses("a b c --data-dir data", "absolute");
    refuses("a b notes", "overwrites nothing");
    refuses("--renew", "no cluster.json");
    init(dir, "a b c").unwrap();
    refuses("d notes", "overwrites nothing");
    refuses("d --shards 4", "cluster config");
    refuses("d --metrics-port 9200", "--metrics-port differs");
    refuses("d=west a=east", "a/6379.conf has no zone");
    refuses("--renew a=east", "`availability-zone east`");
    refuses("d --min-sync-replicas 0", "cluster config");
    refuses("--renew a d", "no folder");
    fs::write(dir.join("c/node.key"), "").unwrap();
    refuses("--renew", "c/node.key");
    fs::remove_file(dir.join("cluster.json")).unwrap();
    refuses("x y z", "ca.key exists");
}

#[test]
fn the_metrics_ports_are_chosen_apart_from_the_port() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(&dir.join("one"), "a b c --port 6400").unwrap();
    init(&dir.join("two"), "a b c --port 6400 --metrics-port 9200").unwrap();
    init(&dir.join("two"), "d").unwrap();
    let all = files(dir);
    assert!(all[&dir.join("one/a/6401.conf")].contains("\nmetrics-port 9122\n"));
    assert!(all[&dir.join("two/d/6401.conf")].contains("\nmetrics-port 9201\n"));
}

#[test]
fn a_zone_may_be_repeated_but_not_changed() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    init(dir, "a=x b=y c").unwrap();
    assert_eq!(init(dir, "a=x b c").unwrap().kept, ["a", "b", "c"]);
    assert!(init(dir, "a=y").unwrap_err().contains("has the zone x"));
    fs::write(dir.join("c/common.conf"), "Availability-Zone \"z\"\r\n").unwrap();
    assert_eq!(init(dir, "c=z").unwrap().kept, ["c"]);
}

#[test]
fn a_host_list_may_have_been_saved_by_windows() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    assert_eq!(init(dir, "\u{feff}a\r b=x\r \r c\r").unwrap().added, ["a", "b", "c"]);
    assert!(files(dir).values().all(|text| !text.contains(['\r', '\u{feff}'])));
}
