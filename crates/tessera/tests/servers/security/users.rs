//! Users of ACLs in files, on connections that are there already, and between servers.

use crate::common::eventually;
use std::path::Path;
use tessera_testkit::{Reply, Server, Wire, command, run_to_end, start};

fn ok(wire: &mut Wire, line: &str) {
    assert_eq!(wire.say(line).text(), "OK", "{line}");
}

fn names(server: &mut Wire) -> Vec<String> {
    server.say("ACL USERS").array().iter().map(Reply::text).collect()
}

fn write(path: &Path, text: &str) {
    std::fs::write(path, text).expect("writable");
}

#[test]
fn users_are_kept_in_a_file() {
    let temp = tempfile::tempdir().expect("a directory");
    let path = temp.path().join("users.acl");
    let (default, app) = ("user default on nopass ~* &* +@all\n", "user app on >p ~app:* +@all\n");
    write(&path, &format!("{default}{app}"));
    let options = ["--aclfile", path.to_str().expect("text")];
    let mut server = Server::tessera(temp.path(), &options);
    let (mut admin, mut user) = (server.wire(), server.wire());
    ok(&mut user, "AUTH app p");
    ok(&mut user, "SET app:1 v");
    assert!(user.say("SET other v").is_error("NOPERM"));

    // Saved users survive a restart, and the file holds no readable password.
    ok(&mut admin, "ACL SETUSER late on >secret ~* +get");
    ok(&mut admin, "ACL SAVE");
    let saved = std::fs::read_to_string(&path).expect("it is there");
    assert!(saved.contains("user late on sanitize-payload #") && !saved.contains("secret"));
    server.kill();
    server.restart();
    let (mut admin, mut user) = (server.wire(), server.wire());
    assert_eq!(names(&mut admin), ["app", "default", "late"]);
    ok(&mut user, "AUTH late secret");

    // A file with a fault changes nothing.
    write(&path, &format!("{default}user late on bogus\n"));
    let fault = admin.say("ACL LOAD");
    assert!(fault.is_error("ERR ") && fault.text().contains(":2: "), "{fault:?}");
    assert_eq!(user.say("GET k"), Reply::Null);

    // A client whose user is gone is disconnected; others go on with their new rules.
    let mut gone = server.wire();
    ok(&mut gone, "AUTH app p");
    write(&path, &format!("{default}user late on >secret ~* +set\n"));
    ok(&mut admin, "ACL LOAD");
    assert!(gone.is_closed_by_peer());
    assert!(user.say("GET k").is_error("NOPERM"));
    ok(&mut user, "SET k v");
}

#[test]
fn users_stand_in_the_configuration() {
    let temp = tempfile::tempdir().expect("a directory");
    let file = temp.path().join("redis.conf");
    write(&file, "user default off\nuser boss on >p ~* &* +@all\n");
    let mut server = Server::tessera_with_file(temp.path(), file.to_str().expect("text"), &[]);
    assert!(server.say("GET k").is_error("NOAUTH"));
    let mut boss = server.wire();
    ok(&mut boss, "AUTH boss p");
    ok(&mut boss, "ACL SETUSER app on nopass ~a +get");
    ok(&mut boss, "CONFIG REWRITE");
    let text = std::fs::read_to_string(&file).expect("it is there");
    assert!(text.contains("user app on nopass ") && !text.contains(">p"), "{text}");
    server.kill();
    server.restart();
    let mut boss = server.wire();
    ok(&mut boss, "AUTH boss p");
    assert_eq!(names(&mut boss), ["app", "boss", "default"]);
    assert!(server.say("GET k").is_error("NOAUTH"));
}

#[test]
fn a_rule_that_cannot_be_stops_the_start() {
    let temp = tempfile::tempdir().expect("a directory");
    let file = temp.path().join("redis.conf");
    for (lines, reason) in [
        ("user app on >p bogus", "'app', at rule 'bogus': Syntax error"),
        ("user app <p", "at rule '<': The password"),
        ("user app on\nuser app on >p", "Duplicate user found."),
        ("aclfile missing.acl", "opening file 'missing.acl'"),
        ("aclfile missing.acl\nuser app", "but not in both"),
    ] {
        write(&file, &format!("port 0\n{lines}\n"));
        let (status, text) = run_to_end(&["redis.conf"], temp.path());
        assert_eq!(status.code(), Some(1), "{lines}: {text}");
        assert!(text.contains(reason), "{lines}: {text}");
        assert!(!text.contains(">p") && !text.contains("<p"), "a password is shown: {text}");
    }
}

#[test]
fn names_and_rules_that_a_file_cannot_hold_are_refused() {
    let (_temp, server) = start(&[]);
    let mut admin = server.wire();
    for [name, rule] in [["", "on"], ["app", "+select|0\nuser evil on"], ["app", "+select|a b"]] {
        assert!(admin.ask(&["ACL", "SETUSER", name, rule]).is_error("ERR"), "{name} {rule}");
    }
    assert_eq!(names(&mut admin), ["default"]);
}

#[test]
fn a_script_gains_no_rights_when_its_user_is_deleted() {
    // Given: the only restricted user runs a script that tries a forbidden write again and again.
    let (_temp, server) = start(&["--busy-reply-threshold", "10"]);
    let (mut admin, mut user) = (server.wire(), server.wire());
    ok(&mut admin, "ACL SETUSER app on nopass ~own +eval +set");
    ok(&mut user, "AUTH app x");
    let script = "repeat until not redis.pcall('set', ARGV[1], 1).err";
    user.send(&command(&["EVAL", script, "1", "own", "foreign"])).expect("sent");
    let tries = |admin: &mut Wire| admin.info("stats", "acl_access_denied_key").parse::<u64>();
    let mut await_tries = |count| {
        eventually("the script is denied", || match tries(&mut admin) {
            Ok(tries) if tries > count => Ok(tries),
            other => Err(format!("{other:?}")),
        })
    };
    await_tries(0);

    // When the user is deleted, the script is still denied.
    assert_eq!(server.say("ACL DELUSER app").integer(), 1);
    let before = await_tries(0);
    await_tries(before + 100);
    ok(&mut admin, "SCRIPT KILL");
}

#[test]
fn whoever_may_no_longer_listen_is_disconnected() {
    let (_temp, server) = start(&[]);
    let (mut admin, mut user, mut other) = (server.wire(), server.wire(), server.wire());
    ok(&mut admin, "ACL SETUSER app on nopass &news &more +@all");
    ok(&mut user, "AUTH app x");
    ok(&mut other, "AUTH app x");
    user.say("SUBSCRIBE news");
    other.say("SUBSCRIBE more");
    ok(&mut admin, "ACL SETUSER app resetchannels &more");
    assert!(user.is_closed_by_peer());
    assert_eq!(admin.say("PUBLISH more x").integer(), 1);
    assert_eq!(other.read_reply().expect("a message").array()[2].text(), "x");
}

#[test]
fn a_client_that_revokes_its_own_subscription_gets_the_reply_first() {
    let temp = tempfile::tempdir().expect("a directory");
    let path = temp.path().join("users.acl");
    write(&path, "user default on nopass ~* &* +@all\nuser app on nopass resetchannels +@all\n");
    let server = Server::tessera(temp.path(), &["--aclfile", path.to_str().expect("text")]);
    let mut admin = server.wire();
    // A disconnection that races with the reply wins about one time in ten.
    for change in ["ACL SETUSER app resetchannels", "ACL LOAD"].repeat(100) {
        ok(&mut admin, "ACL SETUSER app &news");
        let mut user = server.wire();
        user.say("HELLO 3 AUTH app x");
        user.say("SUBSCRIBE news");
        ok(&mut user, change);
        assert!(user.is_closed_by_peer());
    }
}

#[test]
fn a_replica_logs_in_as_a_user() {
    let (_first, primary) = start(&[]);
    let mut admin = primary.wire();
    ok(&mut admin, "ACL SETUSER copier on >p +psync +replconf +ping");
    ok(&mut admin, "ACL SETUSER boss on nopass ~* &* +@all");
    ok(&mut admin, "SET k v");
    ok(&mut admin, "AUTH boss x");
    ok(&mut admin, "ACL SETUSER default off");
    let (_second, replica) = start(&["--masteruser", "copier", "--masterauth", "p"]);
    let mut reader = replica.wire();
    ok(&mut reader, &format!("REPLICAOF 127.0.0.1 {}", primary.port));
    eventually("the replica has the data", || match reader.say("GET k") {
        Reply::Bulk(value) if value == b"v" => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
    // A replica's ACL does not apply to the commands from its primary.
    ok(&mut reader, "ACL SETUSER default -set");
    ok(&mut admin, "SET k w");
    eventually("the replica follows", || match reader.say("GET k") {
        Reply::Bulk(value) if value == b"w" => Ok(()),
        reply => Err(format!("{reply:?}")),
    });
}

#[test]
fn a_replica_that_cannot_log_in_says_why() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &["--requirepass", "right"]);
    let port = primary.port.to_string();
    let replica = Server::tessera(temp.path(), &["--replicaof", "127.0.0.1", &port]);
    replica.await_log("NOAUTH Authentication required. Set primaryauth");
    replica.run_all(&["CONFIG SET primaryauth wrong"]);
    replica.await_log("Unable to AUTH to PRIMARY: WRONGPASS");
}
