//! No secret appears in an error, a log, INFO, SLOWLOG, MONITOR or a crash report.

use std::fs;

use crate::common::certificates::Certificates;
use crate::common::{eventually, free_ports};
use tessera_config::value::Kind;
use tessera_config::{Directive, directives};
use tessera_testkit::{Reply, Server, run_to_end, start};

const SECRET: &str = "hunter2";

/// Every name of every directive whose value is secret.
fn names() -> Vec<&'static str> {
    let secret = directives().filter(|directive| directive.spec.sensitive);
    secret.flat_map(Directive::names).collect()
}

#[test]
fn every_directive_that_sounds_like_a_secret_is_one() {
    for directive in directives() {
        let sounds = ["pass", "auth", "secret"].iter().any(|end| directive.name.ends_with(end));
        assert_eq!(sounds, matches!(directive.spec.kind, Kind::Secret), "{}", directive.name);
        assert!(!sounds || directive.spec.sensitive, "{}", directive.name);
    }
}

#[test]
fn a_wrong_line_shows_no_secret() {
    let temp = tempfile::tempdir().expect("a directory");
    let forms = ["N S x", "N=S", "N \"S", "N S # mine", "Nx S", "N\nS", "N\u{a0}S", "port 1 N S"];
    let mut text = String::new();
    for name in names() {
        // A good line in between, so that each form is judged by itself.
        let lines = forms.map(|form| form.replace('S', SECRET).replace('N', name) + "\nhz 1\n");
        text.extend(lines);
    }
    let users = ["a <S", "b #S", "c !S", "d (>S)", "e (>S", "f >S >S # mine", "g >S\nuser g >S"];
    let users = users.map(|line| format!("user {}\n", line.replace('S', SECRET))).concat();
    for (file, text) in [("a.conf", text), ("b.conf", users), ("c.conf", "aclfile b.conf".into())] {
        fs::write(temp.path().join(file), text).expect("writable");
        let (status, said) = run_to_end(&["--check-config", file], temp.path());
        assert!(!status.success() && said.contains("error") && !said.contains(SECRET), "{said}");
    }
}

#[test]
fn a_running_server_shows_no_secret() {
    let (_other, other) = start(&["--rename-command", "AUTH", ""]);
    let options = "--loglevel debug --slowlog-log-slower-than 0 --hide-user-data-from-log no \
                   --enable-debug-command yes --hash-seed hunter2";
    let (_temp, mut server) = start(&options.split(' ').collect::<Vec<_>>());
    let (mut wire, mut monitor) = (server.wire(), server.wire());
    assert_eq!(monitor.say("MONITOR").text(), "OK");
    let mut lines: Vec<String> = Vec::new();
    for name in names() {
        let forms = ["N S", "N two S", "Nx S", "hz N S"];
        lines.extend(forms.map(|form| format!("CONFIG SET {}", form.replace('N', name))));
    }
    let migrate = format!("MIGRATE 127.0.0.1 {} k 0 5000", other.port);
    lines.extend(
        [
            "AUTH S",
            "AUTH nobody S",
            "HELLO 2 AUTH default S",
            "ACL SETUSER a on >S",
            "ACL SETUSER a #S",
            "ACL SETUSER a (>S)",
            "SET k v",
            &format!("{migrate} AUTH S"),
            &format!("{migrate} AUTH2 a S"),
            "MULTI",
            "AUTH S",
            "EXEC",
            &format!("REPLICAOF 127.0.0.1 {}", other.port),
            "INFO everything",
            "CLIENT LIST",
            "ACL LOG",
            "ACL LIST",
            "SLOWLOG GET 999",
            "ECHO end",
        ]
        .map(str::to_owned),
    );
    let mut seen = String::new();
    for line in lines {
        let words =
            line.split(' ').map(|word| match word.strip_suffix('S').filter(|w| w.len() < 2) {
                Some(mark) => format!("{mark}{SECRET}"),
                None => word.replace(">S", &format!(">{SECRET}")),
            });
        seen += &text_of(&wire.ask(&words.collect::<Vec<_>>()));
    }
    assert!(seen.contains("(redacted)") && seen.contains("Target instance replied"), "{seen}");
    while !seen.ends_with("\"end\"") {
        seen += &monitor.read_reply().expect("a line").text();
    }
    eventually("the replica has tried", || {
        let log = server.log_text();
        if log.contains("Unable to AUTH") { Ok(()) } else { Err(log) }
    });
    seen += &fs::read_to_string(format!("/proc/{}/cmdline", server.pid())).expect("it runs");
    assert!(wire.try_ask(&["DEBUG", "SEGFAULT"]).is_err());
    server.await_end();
    seen += &server.log_text();
    assert_eq!(seen.lines().find(|line| line.contains(SECRET)), None);
}

fn text_of(reply: &Reply) -> String {
    match reply {
        Reply::Array(all) => all.iter().map(text_of).collect(),
        Reply::Null | Reply::Integer(_) => String::new(),
        other => other.text() + "\n",
    }
}

#[test]
fn a_damaged_key_file_is_not_quoted() {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    let mut options = certificates.options();
    options.extend(["--tls-port".to_owned(), free_ports(1).to_string()]);
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let server = Server::tessera(temp.path(), &options);
    let key = fs::read_to_string(certificates.path("node", "key")).expect("text");
    let damaged = temp.path().join("damaged").display().to_string();
    let mut seen = vec![server.wire().ask(&["CONFIG", "SET", "tls-key-file", &key]).text()];
    for text in [
        key.replace('\n', " "),
        key.replace('\n', "\\n"),
        key.replace("-----END", "?"),
        key.replacen("-----\n", "\n", 1),
        key.replacen("-----\n", "-----\n?", 1),
    ] {
        fs::write(&damaged, text).expect("writable");
        for name in ["tls-key-file", "tls-cert-file", "tls-ca-cert-file"] {
            seen.push(server.say(&format!("CONFIG SET {name} {damaged}")).text());
        }
    }
    assert!(seen[1].contains("line breaks"), "{}", seen[1]);
    assert!(seen.iter().all(|error| error.contains("Failed to load") && error.len() < 350));
    let all = seen.concat() + &server.log_text();
    let body = &key.lines().nth(2).expect("a line")[..8];
    let decimal = format!("{:?}", body.as_bytes());
    assert!(!all.contains(body) && !all.contains(decimal.trim_matches(['[', ']'])), "{all}");
}
