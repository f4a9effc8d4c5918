//! Every command is run, with the arity that it takes and with one that it does not.

use crate::harness::Client;
use tessera_resp::Protocol;
use tessera_testkit::CALLS;

/// The names that COMMAND LIST gives.
fn names(client: &mut Client) -> Vec<String> {
    let bytes = client.command(&["command", "list"]);
    let text = String::from_utf8(bytes).expect("names are text");
    text.split("\r\n").skip(2).step_by(2).map(str::to_owned).collect()
}

fn server_for(call: &str) -> Client {
    if call.starts_with("cluster") {
        return Client::in_cluster();
    }
    let mut config = tessera_config::Config::default();
    config.general.enable_debug_command = tessera_config::table::general::ProtectedAction::Yes;
    Client::with(config)
}

#[test]
fn every_command_is_run() {
    let (mut plain, mut cluster) = (server_for(""), server_for("cluster"));
    for (call, expected) in CALLS {
        let client = if call.starts_with("cluster") { &mut cluster } else { &mut plain };
        let reply = client.run(call);
        assert!(reply.starts_with(expected), "{call}: {reply}");
    }
    let mut missing = names(&mut plain);
    // A command that only holds subcommands has no calls of its own.
    missing.retain(|name| {
        ![
            "acl", "client", "cluster", "config", "debug", "function", "memory", "object",
            "script", "xgroup", "xinfo",
        ]
        .contains(&name.as_str())
    });
    missing.retain(|name| {
        let words = name.replace('|', " ");
        !CALLS.iter().any(|(call, _)| *call == words || call.starts_with(&format!("{words} ")))
    });
    assert!(missing.is_empty(), "never run: {missing:?}");
}

#[test]
fn every_command_checks_how_many_arguments_it_has() {
    let mut client = server_for("");
    for name in names(&mut client) {
        let words: Vec<&str> = name.split('|').collect();
        let info = client.run(&format!("command info {name}"));
        let arity: i64 = info
            .split('|')
            .find_map(|part| part.strip_prefix(':')?.parse().ok())
            .expect("an arity");
        let mut too_few = words.clone();
        too_few.resize((arity.unsigned_abs() as usize - 1).max(words.len()), "x");
        let mut too_many = words.clone();
        too_many.resize(arity.unsigned_abs() as usize + 1, "x");
        let refusal = format!("-ERR wrong number of arguments for '{name}' command");
        if too_few.len() < arity.unsigned_abs() as usize {
            assert_eq!(client.run(&too_few.join(" ")), refusal, "{too_few:?}");
        }
        // One more argument after the name of what has subcommands is another subcommand.
        if arity > 0 && too_many.len() > words.len() {
            assert_eq!(client.run(&too_many.join(" ")), refusal, "{too_many:?}");
        }
    }
}

#[test]
fn arguments_of_any_kind_do_no_harm() {
    let hostile = [
        "",
        "0",
        "-1",
        "9223372036854775807",
        "-9223372036854775808",
        "\u{0}",
        "*",
        "NX",
        "é",
        "1e400",
        "db",
        "match",
    ];
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        for in_cluster in [false, true] {
            let mut client = if in_cluster { Client::in_cluster() } else { server_for("") };
            client.protocol = protocol;
            // DEBUG POPULATE does what it is told, and is asked to make 9,223,372,036,854,775,807
            // keys here.
            for name in names(&mut client).into_iter().filter(|name| name != "debug|populate") {
                for (at, first) in hostile.iter().enumerate() {
                    // A call without arguments is the same for every `first`.
                    for len in usize::from(at > 0)..5 {
                        let mut words: Vec<&str> = name.split('|').collect();
                        words.extend(
                            std::iter::once(first).chain(&hostile[at..]).chain(&hostile).take(len),
                        );
                        client.protocol = protocol;
                        client.session.authenticated = true;
                        client.session.reply_mode = tessera_engine::ReplyMode::On;
                        let reply = client.command(&words);
                        let waits = !matches!(
                            client.outcome,
                            tessera_engine::Outcome::Next | tessera_engine::Outcome::Close
                        );
                        let silent = waits || name == "client|reply";
                        assert!(silent || reply.ends_with(b"\r\n"), "{words:?}");
                    }
                }
            }
        }
    }
}
