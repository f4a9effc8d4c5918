//! The subcommands that describe. Tools read some fields by their places, so the order is fixed.

use crate::Sentinel;
use crate::context::Context;
use crate::instance::Reconf;
use crate::scripts::JobState;
use crate::watch::{Kind, Phase, Watch, Who};
use tessera_resp::Value;

#[derive(Default)]
struct Fields(Vec<(Value, Value)>);

impl Fields {
    fn add(&mut self, name: &str, value: impl ToString) {
        self.0.push((Value::bulk(name), Value::bulk(value.to_string())));
    }

    fn add_if(&mut self, name: &str, value: Option<impl ToString>) {
        value.into_iter().for_each(|value| self.add(name, value));
    }
}

pub(super) fn address((watch, cx): (&mut Watch, &mut Context)) -> Value {
    let serving = watch.at(watch.serving());
    let address = match watch.unwatched_primary(cx) {
        Some(newer) if serving.is_down() || !serving.commands.is_up() => newer,
        _ => &serving.address,
    };
    Value::Array([cx.host_of(address), address.port.to_string()].map(Value::bulk).into())
}

pub(super) fn replicas((watch, cx): (&mut Watch, &mut Context)) -> Value {
    let announced =
        (0..watch.replicas.len()).filter(|at| watch.replicas[*at].report.info.is_announced);
    Value::Array(announced.map(|at| describe(watch, cx, Who::Replica(at))).collect())
}

pub(super) fn sentinels((watch, cx): (&mut Watch, &mut Context)) -> Value {
    Value::Array((0..watch.peers.len()).map(|at| describe(watch, cx, Who::Peer(at))).collect())
}

fn flags(watch: &Watch, who: Who) -> String {
    let (instance, is_primary) = (watch.at(who), who == Who::Primary);
    let kind = watch.failover.filter(|_| is_primary).map(|failover| failover.kind);
    let selected = watch.failover.and_then(|failover| failover.selected());
    let is_connected =
        if who.is_server() { instance.is_connected() } else { instance.commands.is_up() };
    let is_rebooting = instance.health.rebooted_at.is_some();
    let flags = [
        ("s_down", instance.is_down()),
        ("o_down", is_primary && watch.agreed_down_since.is_some()),
        (who.kind(), true),
        ("disconnected", !is_connected),
        ("master_down", instance.opinion.down_at.is_some()),
        ("failover_in_progress", kind.is_some()),
        ("promoted", selected.map(Who::Replica) == Some(who)),
        ("reconf_sent", matches!(instance.reconf, Reconf::Sent(_))),
        ("reconf_inprog", instance.reconf == Reconf::InProgress),
        ("reconf_done", instance.reconf == Reconf::Done),
        ("force_failover", kind == Some(Kind::Forced)),
        ("coordinated_failover", kind == Some(Kind::Coordinated)),
        ("script_kill_sent", instance.health.was_told_to_kill_script),
        ("master_reboot", is_primary && is_rebooting && watch.settings.reboot_down_after != 0),
    ];
    flags.iter().filter(|(_, is_set)| *is_set).map(|(name, _)| *name).collect::<Vec<_>>().join(",")
}

fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Electing => "wait_start",
        Phase::Selecting => "select_slave",
        Phase::Promoting(_) => "send_slaveof_noone",
        Phase::AwaitingPromotion(_) => "wait_promotion",
        Phase::Reconfiguring(_) => "reconf_slaves",
    }
}

pub(super) fn describe(watch: &Watch, cx: &Context, who: Who) -> Value {
    let (instance, is_primary, mut out) = (watch.at(who), who == Who::Primary, Fields::default());
    let (health, report, since) = (&instance.health, &instance.report, |at| cx.since(at));
    out.add("name", watch.name_of(cx, who));
    out.add("ip", cx.host_of(&instance.address));
    out.add("port", instance.address.port);
    out.add("runid", &instance.id);
    out.add("flags", flags(watch, who));
    out.add("link-pending-commands", instance.commands.pending());
    out.add("link-refcount", 1);
    let failover = watch.failover.filter(|_| is_primary);
    out.add_if("failover-state", failover.map(|failover| phase_name(failover.phase)));
    out.add("last-ping-sent", health.unanswered_since.map_or(0, since));
    out.add("last-ok-ping-reply", since(health.good_reply_at));
    out.add("last-ping-reply", since(health.any_reply_at));
    out.add_if("s-down-time", health.down_since.map(since));
    out.add_if("o-down-time", watch.agreed_down_since.filter(|_| is_primary).map(since));
    out.add("down-after-milliseconds", watch.settings.down_after);
    if who.is_server() {
        out.add("info-refresh", instance.info_age(cx).unwrap_or(0));
        out.add("role-reported", report.role.name());
        out.add("role-reported-time", since(report.role_since));
    }
    match who {
        Who::Primary => describe_primary(watch, &mut out),
        Who::Replica(_) => {
            let (info, host) = (&report.info, &report.info.primary.0);
            out.add("master-link-down-time", info.link_down_seconds.saturating_mul(1000));
            out.add("master-link-status", if info.is_link_up { "ok" } else { "err" });
            out.add("master-host", if host.is_empty() { "?" } else { host });
            out.add("master-port", info.primary.1);
            out.add("slave-priority", info.priority);
            out.add("slave-repl-offset", info.offset);
            out.add("replica-announced", u8::from(info.is_announced));
        }
        Who::Peer(_) => {
            let vote = instance.opinion.vote.as_ref().filter(|(leader, _)| leader != "*");
            out.add("last-hello-message", since(instance.hello_heard_at));
            out.add("voted-leader", vote.map_or("?", |(leader, _)| leader));
            out.add("voted-leader-epoch", vote.map_or(0, |(_, epoch)| epoch.0));
        }
    }
    Value::Map(out.0)
}

fn describe_primary(watch: &Watch, out: &mut Fields) {
    let settings = &watch.settings;
    out.add("config-epoch", watch.config_epoch);
    out.add("num-slaves", watch.replicas.len());
    out.add("num-other-sentinels", watch.peers.len());
    out.add("quorum", settings.quorum);
    out.add("failover-timeout", settings.failover_timeout);
    out.add("parallel-syncs", settings.parallel_syncs);
    for (name, path) in [
        ("notification-script", &settings.notification_script),
        ("client-reconfig-script", &settings.reconfig_script),
    ] {
        out.add_if(name, Some(path).filter(|path| !path.is_empty()));
    }
}

/// Each name, then the age and the text of the last INFO of its primary and of each replica.
pub(super) fn info_cache(sentinel: &Sentinel, names: &[Vec<u8>]) -> Value {
    let is_named = |watch: &&Watch| names.iter().any(|name| name == watch.name.as_bytes());
    let entries = sentinel.watches.values().filter(is_named).flat_map(|watch| {
        let servers = watch.all().filter(|who| who.is_server()).map(|who| {
            let (server, cx) = (watch.at(who), &sentinel.cx);
            let age = Value::Integer(server.info_age(cx).unwrap_or(0) as i64);
            Value::Array(vec![age, server.report.text.clone().map_or(Value::Null, Value::Bulk)])
        });
        [Value::bulk(watch.name.clone()), Value::Array(servers.collect())]
    });
    Value::Array(entries.collect())
}

pub(super) fn pending_scripts(cx: &Context) -> Value {
    let jobs = cx.scripts.jobs.iter().map(|job| {
        let words = Value::Array(job.words.iter().cloned().map(Value::bulk).collect());
        let mut out = Fields(vec![(Value::bulk("argv"), words)]);
        let (flag, pid, name, time) = match job.state {
            JobState::Running { since, pid, .. } => ("running", pid, "run-time", cx.since(since)),
            JobState::Scheduled(at) => ("scheduled", 0, "run-delay", at.since(cx.now)),
        };
        out.add("flags", flag);
        out.add("pid", pid);
        out.add(name, time);
        out.add("retry-num", job.runs);
        Value::Map(out.0)
    });
    Value::Array(jobs.collect())
}
