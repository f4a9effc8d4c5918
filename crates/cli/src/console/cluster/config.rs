//! `config`: shows and changes the cluster's shared settings.
//!
//! It talks to one node only. So it works with a user that exists on that node alone, which is how
//! an operator who is locked out gets back in.

use std::collections::BTreeMap;

use tessera_admin::settings::pairs;
use tessera_client::Reply;
use tessera_client::cluster::Link;

use super::{Manager, place};
use crate::console::options::text;
use crate::console::screen;
use crate::console::session::Failure;

pub(super) const HELP: &str = "Show or change the shared settings. The actions are: list; \
    get pattern ...; set directive value ...; unset directive ...; get user name ...; \
    set user name rule ...; delete user name ...; unset user name ...";

const HIDDEN: &str = "(redacted)";

/// Values by the names of directives, and rules by `user` and a name.
type Settings = BTreeMap<String, String>;

/// The result of an action.
enum Outcome {
    Shown(Settings),
    Changed(String),
}

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let outcome = act(manager, words);
    if manager.wants_json() {
        let json = match &outcome {
            Ok(Outcome::Shown(settings)) => serde_json::json!({ "ok": true, "settings": settings }),
            Ok(Outcome::Changed(_)) => serde_json::json!({ "ok": true }),
            Err(failure) => serde_json::json!({ "ok": false, "problems": [failure.to_string()] }),
        };
        screen::print(format!("{json:#}\n"));
        return outcome.map(drop);
    }
    match outcome? {
        Outcome::Shown(settings) => {
            for (name, value) in &settings {
                manager
                    .print(format!("{name} {}\n", if value.is_empty() { "\"\"" } else { value }));
            }
        }
        Outcome::Changed(summary) => manager.ok(&summary),
    }
    Ok(())
}

/// Separates the node's address, of one or two words, from the action.
fn split(words: &[Vec<u8>]) -> (&[Vec<u8>], &[Vec<u8>]) {
    words.split_at(if text(&words[1]).parse::<u16>().is_ok() { 2 } else { 1 })
}

/// Whether the action changes nothing.
pub(super) fn only_reads(words: &[Vec<u8>]) -> bool {
    let (_, action) = split(words);
    action.first().is_some_and(|verb| verb == b"list" || verb == b"get")
}

fn act(manager: &Manager, words: &[Vec<u8>]) -> Result<Outcome, Failure> {
    let (address, action) = split(words);
    let (host, port) = manager.resolve_proxy(place(address)?);
    let link = &mut manager.connector.open(&host, port)?;
    let action: Vec<&[u8]> = action.iter().map(Vec::as_slice).collect();
    let (command, arguments) = match action[..] {
        [b"list"] => return list(link).map(Outcome::Shown),
        [b"get", b"user", ..] => return users(link, &action[2..]).map(Outcome::Shown),
        [b"get", _, ..] => return directives(link, &action[1..]).map(Outcome::Shown),
        [b"set", b"user", _, ..] => ("ACL SHARED SETUSER", &action[2..]),
        [b"delete", b"user", _, ..] => ("ACL SHARED DELUSER", &action[2..]),
        [b"unset", b"user", _, ..] => ("ACL SHARED UNSET", &action[2..]),
        [b"set", _, _, ..] => ("CONFIG SHARED SET", &action[1..]),
        [b"unset", _, ..] => ("CONFIG SHARED UNSET", &action[1..]),
        _ => return Err(Failure::Said(format!("[ERR] Unknown or incomplete action. {HELP}"))),
    };
    Ok(Outcome::Changed(match ask(link, command, arguments)?.integer() {
        Some(count) if action[0] == b"unset" => format!("{count} setting(s) no longer shared."),
        Some(count) => format!("{count} user(s) deleted."),
        None => "Set for the whole cluster.".to_owned(),
    }))
}

fn ask(link: &mut Link, command: &str, arguments: &[&[u8]]) -> Result<Reply, Failure> {
    let mut words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    words.extend(arguments);
    match link.ask(&words)? {
        Reply::Error(why) => {
            Err(Failure::Said(format!("[ERR] {}", text(&why).trim_start_matches("ERR "))))
        }
        reply => Ok(reply),
    }
}

fn directives(link: &mut Link, patterns: &[&[u8]]) -> Result<Settings, Failure> {
    Ok(pairs(ask(link, "CONFIG SHARED GET", patterns)?.array().unwrap_or_default()))
}

fn users(link: &mut Link, names: &[&[u8]]) -> Result<Settings, Failure> {
    let users = pairs(ask(link, "ACL SHARED LIST", names)?.array().unwrap_or_default());
    let describe = |rules: String| if rules.is_empty() { "(deleted)".to_owned() } else { rules };
    Ok(users.into_iter().map(|(name, rules)| (format!("user {name}"), describe(rules))).collect())
}

/// All settings, without passwords and their hashes.
fn list(link: &mut Link) -> Result<Settings, Failure> {
    let mut settings = directives(link, &[b"*"])?;
    for (name, value) in &mut settings {
        let is_secret = tessera_config::find(name.as_bytes()).is_none_or(|it| it.spec.sensitive);
        if is_secret && !value.is_empty() {
            HIDDEN.clone_into(value);
        }
    }
    for (name, rules) in users(link, &[])? {
        let rules = rules.split(' ').map(|rule| if rule.starts_with('#') { HIDDEN } else { rule });
        settings.insert(name, rules.collect::<Vec<_>>().join(" "));
    }
    Ok(settings)
}
