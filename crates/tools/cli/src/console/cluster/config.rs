//! `config`: shows and changes the cluster's shared settings.
//!
//! It needs one node only. So it works with a user that exists on that node alone, which is how an
//! operator who is locked out gets back in.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use serde_json::json;
use tessera_admin::doctor::Finding;
use tessera_admin::ops::Place;
use tessera_admin::ops::settings::{self, Change};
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

/// Parts of the errors that mean that the nodes have not reached each other.
const UNFINISHED: [&str; 3] = ["No majority", "has not applied it", "all nodes reply"];

/// How long the nodes may take to reconnect once their bus works again.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_EVERY: Duration = Duration::from_millis(200);

/// Values by the names of directives, and rules by `user` and a name.
type Settings = BTreeMap<String, String>;

/// The result of an action.
enum Outcome {
    /// `own` has the connected node's values of settings that are not shared.
    Shown {
        shared: Settings,
        own: Settings,
    },
    Changed {
        summary: String,
        warnings: Vec<String>,
    },
}

pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let outcome = act(manager, words);
    if manager.wants_json() {
        let json = match &outcome {
            Ok(Outcome::Shown { shared, own }) if own.is_empty() => {
                json!({ "ok": true, "settings": shared })
            }
            Ok(Outcome::Shown { shared, own }) => {
                json!({ "ok": true, "settings": shared, "own": own })
            }
            Ok(Outcome::Changed { warnings, .. }) if warnings.is_empty() => json!({ "ok": true }),
            Ok(Outcome::Changed { warnings, .. }) => json!({ "ok": true, "warnings": warnings }),
            Err(failure) => json!({ "ok": false, "problems": [failure.to_string()] }),
        };
        screen::print(format!("{json:#}\n"));
        return outcome.map(drop);
    }
    match outcome? {
        Outcome::Shown { shared, own } => {
            for (name, value) in shared.iter().chain(&own) {
                manager
                    .print(format!("{name} {}\n", if value.is_empty() { "\"\"" } else { value }));
            }
        }
        Outcome::Changed { summary, .. } => manager.ok(&summary),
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
    let entry = manager.resolve_proxy(place(address)?);
    let link = &mut manager.connector.open(&entry.0, entry.1)?;
    let action: Vec<&[u8]> = action.iter().map(Vec::as_slice).collect();
    let mut warnings = Vec::new();
    let reply = match action[..] {
        [b"list"] => return Ok(Outcome::Shown { shared: list(link)?, own: Settings::new() }),
        [b"get", b"user"] => {
            return Ok(Outcome::Shown { shared: users(link, &[])?, own: Settings::new() });
        }
        [b"get", b"user", ..] => return get(link, &action[2..], users, own_user),
        [b"get", _, ..] => return get(link, &action[1..], directives, own_directives),
        [b"set", b"user", _, ..] => ask(link, "ACL SHARED SETUSER", &action[2..])?,
        [b"delete", b"user", _, ..] => ask(link, "ACL SHARED DELUSER", &action[2..])?,
        [b"unset", b"user", _, ..] => ask(link, "ACL SHARED UNSET", &action[2..])?,
        [b"set", _, _, ..] => {
            warnings = warn_of_harm(manager, &entry, &action[1..])?;
            change_directives(manager, &entry, link, Change::Set(&action[1..]))?
        }
        [b"unset", _, ..] => change_directives(manager, &entry, link, Change::Unset(&action[1..]))?,
        _ => return Err(Failure::Said(format!("[ERR] Unknown or incomplete action. {HELP}"))),
    };
    let summary = match reply.integer() {
        Some(count) if action[0] == b"unset" => format!("{count} setting(s) no longer shared."),
        Some(count) => format!("{count} user(s) deleted."),
        None => "Set for the whole cluster.".to_owned(),
    };
    Ok(Outcome::Changed { summary, warnings })
}

/// Shows and returns the warnings about new values. A person is asked before the cluster can stop.
fn warn_of_harm(manager: &Manager, entry: &Place, pairs: &[&[u8]]) -> Result<Vec<String>, Failure> {
    let findings = settings::foresee(&manager.context(), entry, pairs);
    for Finding { what, advice, .. } in &findings {
        eprintln!("[WARNING] After this change: {what}\n    {advice}");
    }
    if findings.iter().any(|finding| finding.is_urgent)
        && io::stdin().is_terminal()
        && !manager.confirm("This can stop the cluster or lose keys. Set it anyway?", false)?
    {
        return Err(Failure::Said("[ERR] Nothing was changed.".to_owned()));
    }
    Ok(findings.into_iter().map(|finding| finding.what).collect())
}

/// Commits a change, even if it corrects a value that keeps the voters from agreeing on it.
fn change_directives(
    manager: &Manager,
    entry: &Place,
    link: &mut Link,
    change: Change<'_>,
) -> Result<Reply, Failure> {
    let commit = |link: &mut Link| match change {
        Change::Set(pairs) => ask(link, "CONFIG SHARED SET", pairs),
        Change::Unset(names) => ask(link, "CONFIG SHARED UNSET", names),
    };
    let is_unfinished = |outcome: &Result<Reply, Failure>| match outcome {
        Err(Failure::Said(why)) => UNFINISHED.iter().any(|part| why.contains(part)),
        _ => false,
    };
    let mut outcome = commit(link);
    if is_unfinished(&outcome) && settings::repair_bus(&manager.context(), entry, link, change)? {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        while is_unfinished(&outcome) && Instant::now() < deadline {
            std::thread::sleep(RETRY_EVERY);
            outcome = commit(link);
        }
    }
    outcome
}

/// The shared settings that match each name, or else the connected node's own.
fn get(
    link: &mut Link,
    names: &[&[u8]],
    read_shared: fn(&mut Link, &[&[u8]]) -> Result<Settings, Failure>,
    read_own: fn(&mut Link, &[u8]) -> Result<Settings, Failure>,
) -> Result<Outcome, Failure> {
    let mut shared = Settings::new();
    let mut own = Settings::new();
    for name in names {
        let found = read_shared(link, &[name])?;
        if !found.is_empty() {
            shared.extend(found);
            continue;
        }
        let found = read_own(link, name)?;
        let (name, node) = (text(name), link.place());
        match found.is_empty() {
            true => eprintln!("'{name}' is not shared, and {node} has no such setting."),
            false => eprintln!("'{name}' is not shared. This is the setting of {node} alone."),
        }
        own.extend(found);
    }
    Ok(Outcome::Shown { shared, own })
}

/// A pattern must not reveal a password that it matches by chance.
fn own_directives(link: &mut Link, pattern: &[u8]) -> Result<Settings, Failure> {
    let mut settings = pairs(ask(link, "CONFIG GET", &[pattern])?.array().unwrap_or_default());
    if tessera_config::find(pattern).is_none() {
        hide_secrets(&mut settings);
    }
    Ok(settings)
}

fn own_user(link: &mut Link, name: &[u8]) -> Result<Settings, Failure> {
    let key = format!("user {}", text(name));
    let reply = ask(link, "ACL LIST", &[])?;
    let lines = reply.array().unwrap_or_default().iter().filter_map(Reply::text);
    let rules = |line: String| Some(line.strip_prefix(&key)?.strip_prefix(' ')?.to_owned());
    Ok(lines.filter_map(rules).map(|rules| (key.clone(), rules)).collect())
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
    hide_secrets(&mut settings);
    for (name, rules) in users(link, &[])? {
        let rules = rules.split(' ').map(|rule| if rule.starts_with('#') { HIDDEN } else { rule });
        settings.insert(name, rules.collect::<Vec<_>>().join(" "));
    }
    Ok(settings)
}

fn hide_secrets(directives: &mut Settings) {
    for (name, value) in directives {
        let is_secret = tessera_config::find(name.as_bytes()).is_none_or(|it| it.spec.sensitive);
        if is_secret && !value.is_empty() {
            HIDDEN.clone_into(value);
        }
    }
}
