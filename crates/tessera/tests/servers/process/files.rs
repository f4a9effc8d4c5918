//! The server's text files as people save them, and as the peers ship them.

use std::fs;
use std::path::Path;

use crate::common::certificates::Certificates;
use crate::common::{free_ports, redis8_server};
use tessera_testkit::{Server, run_to_end};

fn start_with(root: &Path, text: impl AsRef<[u8]>) -> Server {
    let file = root.join("redis.conf");
    fs::write(&file, text).expect("writable");
    Server::tessera_with_file(root, file.to_str().expect("text"), &[])
}

fn value(server: &Server, name: &str) -> String {
    server.say(&format!("CONFIG GET {name}")).array()[1].text()
}

#[test]
fn the_stock_configuration_of_redis_8_starts() {
    let redis = redis8_server();
    let stock = fs::read_to_string(redis.with_file_name("../etc/redis.conf")).expect("it is there");
    let temp = tempfile::tempdir().expect("a directory");
    let server = start_with(temp.path(), stock + "pidfile \"\"\ndir .\n");
    assert_eq!(value(&server, "repl-diskless-sync-delay"), "5");
    let log = server.log_text();
    let is_named = |line: &str| line.contains("no effect") && line.contains("array-slice-size");
    assert!(log.lines().any(is_named), "{log}");
}

#[test]
fn every_file_is_read_however_an_editor_has_saved_it() {
    type Save = fn(&str) -> Vec<u8>;
    let ways: [Save; 3] = [
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into_bytes(),
        |text| text.replace('\n', "\r").into_bytes(),
        |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect(),
    ];
    for save in ways {
        let temp = tempfile::tempdir().expect("a directory");
        let (root, tls_port) = (temp.path().display(), free_ports(1));
        let certificates = Certificates::new(temp.path());
        fs::create_dir(temp.path().join("conf.d")).expect("writable");
        let more = format!("# more\ntimeout 77\naclfile {root}/users.acl\n");
        fs::write(temp.path().join("conf.d/a.conf"), save(&more)).expect("writable");
        let users = "# who may\n  # and who not\nuser zoë on >pässword ~* +@all\n";
        fs::write(temp.path().join("users.acl"), save(users)).expect("writable");
        let tls = certificates.options();
        let mut main = format!("appendonly yes\ncluster-enabled yes\ntls-port {tls_port}\n");
        main += &format!("include {root}/conf.d/*.conf\ninclude {root}/none/*.conf\n");
        main.extend(tls.chunks(2).map(|pair| format!("{} {}\n", &pair[0][2..], pair[1])));
        let mut server = start_with(temp.path(), save(&main));
        let name = server.say("CLUSTER MYID");
        assert_eq!(server.say("FUNCTION LIST").array(), []);
        let library = "#!lua name=l\nredis.register_function('f', function() end)";
        assert_eq!(server.wire().ask(&["FUNCTION", "LOAD", library]).text(), "l");
        assert_eq!(server.say("CONFIG REWRITE").text(), "OK");
        server.signal(rustix::process::Signal::TERM);
        server.await_end();

        let written = ["nodes.conf", "appendonlydir/appendonly.aof.manifest"];
        let written = written.map(|file| server.dir.join(file));
        let pem = tls.iter().map(Path::new).filter(|path| path.is_file());
        for file in written.iter().map(Path::new).chain(pem) {
            fs::write(file, save(&fs::read_to_string(file).expect("text"))).expect("writable");
        }
        server.restart();
        assert_eq!((server.say("CLUSTER MYID"), value(&server, "timeout")), (name, "77".into()));
        assert_eq!(server.say("FUNCTION LIST").array().len(), 1);
        assert_eq!(server.say("AUTH zoë pässword").text(), "OK");
    }
}

#[test]
fn what_cannot_be_read_is_refused_shortly_with_its_cause() {
    let temp = tempfile::tempdir().expect("a directory");
    fs::write(temp.path().join("users.acl"), "user a on # mine\n").expect("writable");
    for (text, cause) in [
        ("timeout 7 # note".to_owned(), "A comment must stand"),
        ("user a on #note".to_owned(), "A comment must stand"),
        ("aclfile users.acl".to_owned(), "A comment must stand"),
        ("port 1\nh\0z\0 \0".to_owned(), "UTF-16"),
        ("a ".repeat(3 << 20), "limit of 4 MiB"),
        ("include /dev/zero".to_owned(), "limit of 64 MiB"),
    ] {
        fs::write(temp.path().join("redis.conf"), text).expect("writable");
        let (status, said) = run_to_end(&["redis.conf", "--port", "0"], temp.path());
        assert_eq!(status.code(), Some(1));
        assert!(said.len() < 500 && said.contains(cause), "{cause}: {said}");
    }
}

#[test]
fn users_of_included_files_survive_a_rewrite_as_they_are_then() {
    let temp = tempfile::tempdir().expect("a directory");
    let included = temp.path().join("users.conf");
    let lines = ["kept", "changed", "deleted"].map(|name| format!("user {name} on >old\n"));
    fs::write(&included, lines.concat()).expect("writable");
    let mut server = start_with(temp.path(), format!("include {}\n", included.display()));
    assert_eq!(server.say("ACL SETUSER changed resetpass >new").text(), "OK");
    assert_eq!(server.say("ACL DELUSER deleted").integer(), 1);
    for _ in 0..2 {
        assert_eq!(server.say("CONFIG REWRITE").text(), "OK");
        server.kill();
        server.restart();
        let logins = ["kept old", "changed new", "changed old", "deleted old"];
        let is_in = logins.map(|login| server.say(&format!("AUTH {login}")).text() == "OK");
        assert_eq!(is_in, [true, true, false, false]);
    }
    assert!(!fs::read_to_string(temp.path().join("redis.conf")).expect("text").contains("kept"));
}

#[test]
fn the_log_goes_on_in_a_new_file_when_the_old_one_is_moved() {
    let temp = tempfile::tempdir().expect("a directory");
    let (log, old) = (temp.path().join("log"), temp.path().join("log.1"));
    let server = Server::tessera(temp.path(), &["--logfile", log.to_str().expect("text")]);
    // logrotate may or may not make the new file.
    for creates in [false, true] {
        fs::rename(&log, &old).expect("it is there");
        if creates {
            fs::write(&log, "").expect("writable");
        }
        assert_eq!(server.say("SAVE").text(), "OK");
        assert!(fs::read_to_string(&log).expect("it is there").contains("saved"));
    }
}
