//! The files of a single server and of a Sentinel.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::common::TESSERA;
use crate::fixture::copies;

#[test]
fn a_snapshot_has_every_value() {
    for fixture in copies("data", 2) {
        fs::remove_dir_all(fixture.dir().join("appendonlydir")).unwrap();
        let server = fixture.start("server");
        fixture.assert_replies("data", &mut server.wire());
    }
}

#[test]
fn an_append_only_file_has_every_value_and_can_be_continued() {
    for fixture in copies("data", 2) {
        fs::remove_file(fixture.dir().join("dump.rdb")).unwrap();
        let mut server = fixture.start("server --appendonly yes --appendfsync always");
        fixture.assert_replies("data", &mut server.wire());

        server.run_all(&["SET new value"]);
        server.kill();
        server.restart();
        assert_eq!(server.say("GETDEL new").text(), "value");
        fixture.assert_replies("data", &mut server.wire());
    }
}

#[test]
fn the_checksums_of_an_append_only_file_reveal_a_changed_value() {
    for fixture in copies("data", 5) {
        let dir = fixture.dir().join("appendonlydir");
        let check = || {
            let manifest = dir.join("appendonly.aof.manifest");
            Command::new(TESSERA).arg("check-aof").arg(manifest).output().unwrap()
        };
        assert!(check().status.success(), "{:?}", check());
        let path = dir.join("appendonly.aof.2.incr.aof");
        let mut bytes = fs::read(&path).unwrap();
        let at = bytes.windows(9).position(|it| it == b"two words").unwrap();
        bytes[at] = b'T';
        fs::write(path, bytes).unwrap();
        let output = check();
        assert!(
            !output.status.success() && format!("{output:?}").contains("checksum"),
            "{output:?}"
        );
    }
}

#[test]
fn an_acl_file_gives_the_same_users_and_permissions() {
    for fixture in copies("acl", 2) {
        let server = fixture.start("server --aclfile users.acl");
        fixture.assert_replies("acl", &mut server.wire());
    }
}

#[test]
fn a_sentinel_keeps_its_identity_settings_and_vote() {
    for fixture in copies("sentinel", 3) {
        let state = || -> BTreeSet<String> {
            let text = fixture.text("sentinel.conf");
            text.lines().filter(|line| line.starts_with("sentinel ")).map(str::to_owned).collect()
        };
        let before = state();
        let sentinel = fixture.start("sentinel sentinel.conf");
        fixture.assert_replies("sentinel", &mut sentinel.wire());
        let primary = fixture.port + 3;
        let status = sentinel.wire().info("sentinel", "master0");
        assert!(status.ends_with(&format!("127.0.0.1:{primary},slaves=1,sentinels=2")), "{status}");

        let candidate = "c".repeat(40);
        let request = format!("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 {primary} 1 {candidate}");
        assert_eq!(sentinel.say(&request).array()[1].text(), "*", "it has voted in that epoch");

        // Every line must now come from the Sentinel's memory.
        fs::write(fixture.dir().join("sentinel.conf"), "").unwrap();
        sentinel.run_all(&["SENTINEL FLUSHCONFIG"]);
        assert_eq!(state(), before);
    }
}
