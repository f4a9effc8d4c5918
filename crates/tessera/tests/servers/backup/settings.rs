//! Shared users and directives in backups.

use std::path::Path;

use super::tool::{Tool, backup, cluster, restore};
use crate::common::eventually;
use tessera_testkit::{Server, Wire};

/// A cluster with a shared password, and a connection that has logged in.
fn sharing(root: &Path, password: &str) -> (Server, Wire) {
    let [node] =
        cluster(root, "--cluster-shared-settings yes --cluster-bus-secret 0123456789abcdef");
    let mut wire = node.wire();
    eventually("the password is shared", || {
        let reply = wire.say(&format!("CONFIG SHARED SET requirepass {password}")).text();
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });
    (node, wire)
}

#[test]
fn settings_are_applied_on_request_and_spare_the_logins_and_the_shape() {
    let temp = tempfile::tempdir().unwrap();
    let tool = |line: &str, password| Tool::new(temp.path(), line).with("REDISCLI_AUTH", password);
    let (source, mut old) = sharing(temp.path(), "old");
    for line in [
        "CONFIG SHARED SET hz 17 cluster-shards 9 cluster-replicas 4 cluster-autopilot no",
        "ACL SHARED SETUSER saver on >pw +sync +replconf +info +cluster",
        "ACL SHARED SETUSER admin off",
        "SET k v",
    ] {
        assert_eq!(old.say(line).text(), "OK");
    }
    old.say("ACL SHARED DELUSER gone");
    let app = b"ACL SHARED SETUSER app on >pw ~\xff* +get (~b* +set)".split(|&byte| byte == b' ');
    assert_eq!(old.ask(&app.collect::<Vec<_>>()).text(), "OK");
    tool(&backup(&source, "b"), "old").creates();
    tool("check-backup b", "").says("5 shared user(s) and 7 directive(s)");

    let [plain] = cluster(temp.path(), "");
    Tool::new(temp.path(), &restore(&plain, "b --settings")).fails("does not share settings");
    assert_eq!(plain.say("DBSIZE").integer(), 0);

    let (target, mut new) = sharing(temp.path(), "new");
    for user in ["admin", "app", "gone"] {
        assert_eq!(new.say(&format!("ACL SETUSER {user} on >own ~* &* +@all")).text(), "OK");
    }
    let before = new.say("CONFIG SHARED GET *");
    tool(&restore(&target, "b --settings --cluster-simulate"), "new").says("Nothing was written");
    tool(&restore(&target, "b"), "new").says("only --settings applies");
    assert_eq!(new.say("CONFIG SHARED GET *"), before);

    let line = restore(&target, "b --settings --cluster-replace --user admin");
    tool(&line, "own").says("requirepass, user 'admin', user 'default'");
    assert_eq!(
        new.say("ACL SHARED LIST app gone saver"),
        old.say("ACL SHARED LIST app gone saver")
    );
    assert_eq!(new.say("CONFIG GET hz").array()[1].text(), "17");
    new.say("CONFIG SHARED UNSET hz");
    assert_eq!(new.say("CONFIG SHARED GET *"), before);
    for login in ["AUTH new", "AUTH admin own", "AUTH app pw"] {
        assert_eq!(new.say(login).text(), "OK");
    }

    let file = temp.path().join("b/shared-settings.json");
    std::fs::write(&file, "{}").unwrap();
    tool("check-backup b", "").fails("shared-settings.json is damaged");
    tool(&backup(&source, "b --user saver"), "pw").says("settings are left out");
    assert!(!file.exists());
    tool(&line, "own").fails("has no shared settings");
    old.say("ACL SHARED SETUSER saver +config|shared +config|get +acl|shared +acl|list");
    tool(&backup(&source, "b --user saver"), "pw").says("Saving 5 shared user(s)");
}
