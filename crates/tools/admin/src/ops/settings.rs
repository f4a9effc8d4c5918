//! Guards a change of shared directives: foresees its harm, and lets a harmful one be undone.

use tessera_client::Reply;
use tessera_client::cluster::Link;
use tessera_config::{Config, SetContext};

use super::logins::{self, Login};
use super::nodes::{LiveCluster, Node};
use super::{Context, Error, Place, text};
use crate::directives::Directives;
use crate::doctor::values::MINIMUMS;
use crate::doctor::{Finding, change};
use crate::survey::{self, NodeStatus, Survey};

/// A directive's main name, and its value as CONFIG GET would show it.
type Value = (&'static str, Vec<u8>);

/// Reads names and values that alternate. Invalid ones are left to the server, which refuses them.
fn read_values(words: &[&[u8]]) -> Vec<Value> {
    let read = |pair: &[&[u8]; 2]| {
        let directive = tessera_config::find(pair[0])?;
        let mut config = Config::default();
        config.set(&[(directive.name, pair[1])], SetContext::default()).ok()?;
        Some((directive.name, directive.show(&config)))
    };
    words.as_chunks::<2>().0.iter().filter_map(read).collect()
}

fn value_of<'a>(values: &'a [Value], name: &str) -> Option<&'a Vec<u8>> {
    values.iter().find(|(known, _)| *known == name).map(|(_, value)| value)
}

/// The findings that these names and values would cause. An urgent one can stop the cluster.
pub fn foresee(cx: &Context<'_>, entry: &Place, words: &[&[u8]]) -> Vec<Finding> {
    let values = read_values(words);
    let texts: Vec<_> = values.iter().map(|(name, value)| (*name, text(value))).collect();
    if !texts.iter().any(|(name, value)| change::is_checked(name, value)) {
        return Vec::new();
    }
    // A user who may not examine the nodes is still warned of what is harmful everywhere.
    let any_cluster = || Survey { nodes: vec![NodeStatus::default()], ..Survey::default() };
    let survey = look(cx, entry, &values).unwrap_or_else(|_| any_cluster());
    change::foresee(survey, &texts)
}

fn asking_all<'a>(cx: &Context<'a>) -> Context<'a> {
    Context { asks_failed_nodes: true, ..cx.expecting_faults() }
}

fn look(cx: &Context<'_>, entry: &Place, values: &[Value]) -> Result<Survey, Error> {
    let cx = &asking_all(cx);
    let mut cluster = LiveCluster::load(cx, entry)?;
    let nodes = cluster.ask_each(cx, |node| {
        let (host, port) = (node.host.clone(), node.port);
        let (mut status, _) = survey::ask(node.link(), &host, port)?;
        status.checkup.directives = Directives::ask(node.link())?;
        Ok(status)
    })?;
    let mut survey = Survey::of(nodes, cluster.missing.clone(), true);
    survey.use_host_names();

    let user = value_of(values, "masteruser");
    let password = value_of(values, "masterauth");
    if user.is_some() || password.is_some() {
        let change = |login: &mut Login| {
            login.user = user.unwrap_or(&login.user).clone();
            login.password = password.unwrap_or(&login.password).clone();
        };
        let connector = &cx.connector;
        let is_refused = |login: &Login, node: &Node| match value_of(values, "requirepass") {
            Some(new) if matches!(&login.user[..], b"" | b"default") => login.password != *new,
            _ => login.is_refused_by(connector, node),
        };
        logins::check_with(&mut cluster, &mut survey, change, is_refused);
    }
    Ok(survey)
}

/// A change of shared directives.
#[derive(Clone, Copy)]
pub enum Change<'a> {
    /// Names and values that alternate.
    Set(&'a [&'a [u8]]),
    /// Names.
    Unset(&'a [&'a [u8]]),
}

/// Lets the cluster bus work again, if a shared value has broken it and this change corrects that
/// value. Each node gets the correction over its client port. Returns whether that was the case.
pub fn repair_bus(
    cx: &Context<'_>,
    entry: &Place,
    link: &mut Link,
    change: Change<'_>,
) -> Result<bool, Error> {
    let values = match change {
        Change::Set(words) => read_values(words),
        // The nodes' own values return once the change is committed.
        Change::Unset(names) => {
            let directives = names.iter().filter_map(|name| tessera_config::find(name));
            directives.map(|it| (it.name, it.show(&Config::default()))).collect()
        }
    };
    let mut corrections = Vec::new();
    for minimum in MINIMUMS.iter().filter(|minimum| minimum.breaks_bus) {
        let Some(new) = value_of(&values, minimum.name).map(|value| text(value)) else { continue };
        let shared = link.ask(&["CONFIG", "SHARED", "GET", minimum.name])?;
        let old = shared.field(minimum.name).and_then(Reply::text).unwrap_or_default();
        let is_harmful = |value: &str| value.parse().is_ok_and(|it| minimum.is_violated_by(it));
        if is_harmful(&old) && !is_harmful(&new) {
            corrections.push((minimum.name, new));
        }
    }
    if corrections.is_empty() {
        return Ok(false);
    }
    let cx = &asking_all(cx);
    let mut cluster = LiveCluster::load(cx, entry)?;
    for (name, value) in &corrections {
        cx.step(&format!("The old {name} keeps the nodes apart. Setting {value} on each of them"));
        cluster.ask_each(cx, |node| node.ask(&["CONFIG", "SET", name, value]))?;
    }
    Ok(true)
}
