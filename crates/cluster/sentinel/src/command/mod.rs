//! The SENTINEL command, and PUBLISH of a hello. Replies and errors are those of Redis and Valkey.

mod report;
mod set;

use crate::address::{Address, is_host};
use crate::context::{Context, Crashes};
use crate::hello::{HELLO_CHANNEL, Origin, is_id};
use crate::settings::{self, lower, number, text};
use crate::watch::{Kind, Watch, Who};
use crate::{Level, Sentinel};
use tessera_config::Glob;
use tessera_resp::Value;
use tessera_slot::{Epoch, Millis};

/// The reply to a command.
#[derive(Clone, PartialEq, Debug)]
pub struct Answer {
    /// The reply itself.
    pub value: Value,
    /// The reply promises a change or a vote. If the file cannot be saved, an error takes its
    /// place.
    pub needs_disk: bool,
}

/// An error reply, with its code word.
struct Refusal(String);

impl<T: Into<String>> From<T> for Refusal {
    fn from(text: T) -> Refusal {
        Refusal(text.into().replace(['\r', '\n'], " "))
    }
}

type Replied = Result<Value, Refusal>;

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// The host name in SENTINEL MONITOR. The driver looks it up before it passes the command.
pub fn host_to_resolve(words: &[Vec<u8>]) -> Option<String> {
    let [_, name, _, host, _, _] = words else { return None };
    let is_name = |host: &String| is_host(host) && Address::new(host, 0).has_name();
    Some(text(host)).filter(|host| name.eq_ignore_ascii_case(b"monitor") && is_name(host))
}

impl Sentinel {
    /// Runs `SENTINEL …` or `PUBLISH …`.
    pub fn command(&mut self, now: Millis, words: &[Vec<u8>]) -> Answer {
        self.advance(now);
        let name = words.get(1).map(|name| lower(name)).unwrap_or_default();
        let replied = match words {
            [first, channel, message] if first.eq_ignore_ascii_case(b"publish") => {
                let replied = self.publish(channel, message);
                return Answer { value: value_of(replied), needs_disk: false };
            }
            _ => self.subcommand(&name, words.get(2..).unwrap_or_default()),
        };
        let is_promise = match name.as_str() {
            "is-master-down-by-addr" | "is-primary-down-by-addr" => {
                words.last().is_some_and(|candidate| candidate != b"*")
            }
            "config" => words.get(2).is_some_and(|verb| verb.eq_ignore_ascii_case(b"set")),
            name => ["monitor", "remove", "reset", "set", "flushconfig"].contains(&name),
        };
        Answer { needs_disk: is_promise && replied.is_ok(), value: value_of(replied) }
    }

    fn publish(&mut self, channel: &[u8], message: &[u8]) -> Replied {
        if channel != HELLO_CHANNEL.as_bytes() {
            return Err("ERR Only HELLO messages are accepted by Sentinel instances.".into());
        }
        let origin =
            if self.cx.is_client_trusted { Origin::AuthenticatedClient } else { Origin::Client };
        self.take_hello(message, origin);
        Ok(Value::Integer(1))
    }

    fn subcommand(&mut self, name: &str, args: &[Vec<u8>]) -> Replied {
        match (name, args) {
            ("myid", []) => Ok(Value::bulk(self.cx.id.clone())),
            ("masters" | "primaries", []) => {
                let describe = |watch| report::describe(watch, &self.cx, Who::Primary);
                Ok(Value::Array(self.watches.values().map(describe).collect()))
            }
            ("master" | "primary", [name]) => {
                self.watch(name).map(|(watch, cx)| report::describe(watch, cx, Who::Primary))
            }
            ("replicas" | "slaves", [name]) => self.watch(name).map(report::replicas),
            ("sentinels", [name]) => self.watch(name).map(report::sentinels),
            ("get-master-addr-by-name" | "get-primary-addr-by-name", [name]) => {
                Ok(self.named(name).map_or(Value::NullArray, report::address))
            }
            ("is-master-down-by-addr" | "is-primary-down-by-addr", [host, port, epoch, id]) => {
                self.give_opinion(host, port, epoch, &text(id))
            }
            ("ckquorum", [name]) => check_quorum(self.watch(name)?.0),
            ("info-cache", names) => Ok(report::info_cache(self, names)),
            ("pending-scripts", []) => Ok(report::pending_scripts(&self.cx)),
            ("failover", [name, options @ ..]) => {
                let (watch, cx) = self.watch(name)?;
                fail_over(watch, cx, options)
            }
            ("monitor", [name, host, port, quorum]) => self.add_watch(name, (host, port), quorum),
            ("remove", [name]) => self.remove_watch(name),
            ("reset", [pattern]) => {
                let pattern = Glob::new(pattern, false);
                let watches = self.watches.values_mut();
                let matching = watches.filter(|watch| pattern.matches(watch.name.as_bytes()));
                Ok(Value::Integer(matching.map(|watch| watch.reset(&mut self.cx)).count() as i64))
            }
            ("flushconfig", []) => {
                self.cx.is_unsaved = true;
                Ok(Value::ok())
            }
            ("set", [name, options @ ..]) => {
                let (watch, cx) = self.watch(name)?;
                set::set(watch, cx, options)
            }
            ("config", [verb, args @ ..]) => self.config(&lower(verb), args),
            ("debug", args) => set::debug(&mut self.cx, args),
            ("simulate-failure", points) => simulate_failure(&mut self.cx, points),
            _ => {
                Err("ERR unknown subcommand or wrong number of arguments. Try SENTINEL HELP."
                    .into())
            }
        }
    }

    fn watch(&mut self, name: &[u8]) -> Result<(&mut Watch, &mut Context), Refusal> {
        self.named(name).ok_or("ERR No such master with that name".into())
    }

    fn add_watch(&mut self, name: &[u8], (host, port): (&[u8], &[u8]), quorum: &[u8]) -> Replied {
        text(quorum).parse::<i64>().map_err(|_| "ERR Invalid quorum")?;
        let port = settings::port(port).ok().filter(|port| *port != 0).ok_or("ERR Invalid port")?;
        let address = self.cx.resolve(&text(host), port);
        let address = address.ok_or("ERR Invalid IP address or hostname specified")?;
        self.monitor(name, address, quorum).map_err(|error| format!("ERR {error}"))?;
        let (watch, cx) = self.watch(name)?;
        watch.announce_monitoring(cx);
        watch.step(cx);
        Ok(Value::ok())
    }

    fn remove_watch(&mut self, name: &[u8]) -> Replied {
        let (watch, cx) = self.watch(name)?;
        watch.event(cx, Level::Warning, "-monitor", Who::Primary);
        watch.disconnect(cx, |_| true);
        cx.is_unsaved = true;
        let number = watch.number;
        self.watches.remove(&number);
        Ok(Value::ok())
    }

    /// IS-MASTER-DOWN-BY-ADDR. With an id in place of `*` it asks for a vote too.
    fn give_opinion(&mut self, host: &[u8], port: &[u8], epoch: &[u8], id: &str) -> Replied {
        let port = settings::port(port).map_err(|_| NOT_AN_INTEGER)?;
        let epoch = Epoch(number(epoch, 0).map_err(|_| NOT_AN_INTEGER)?);
        if id != "*" && !is_id(id) {
            return Err("ERR The id of a Sentinel has 40 characters".into());
        }
        let (cx, host) = (&mut self.cx, text(host));
        let address = cx.resolve(&host, port).unwrap_or_else(|| Address::new(&host, port));
        let mut watches = self.watches.values_mut();
        let found = watches.find_map(|watch| Some((watch.opinion_of(cx, &address)?, watch)));
        let is_down = found.as_ref().is_some_and(|(is_down, _)| *is_down);
        let (leader, epoch) = match found {
            Some((_, watch)) if id != "*" => watch.take_request(cx, id, epoch),
            _ => ("*".to_owned(), Epoch(0)),
        };
        let is_down = Value::Integer((is_down && cx.tilt_since.is_none()).into());
        Ok(Value::Array(vec![is_down, Value::bulk(leader), Value::Integer(epoch.0 as i64)]))
    }
}

fn value_of(replied: Replied) -> Value {
    replied.unwrap_or_else(|Refusal(text)| Value::Error(text))
}

fn check_quorum(watch: &Watch) -> Replied {
    let usable = 1 + watch.peers.iter().filter(|peer| !peer.is_down()).count() as u64;
    let goals = [
        (watch.settings.quorum, "the specified quorum for this master"),
        (watch.majority(), "the majority and authorize a failover"),
    ];
    let missed = goals.iter().filter(|(needed, _)| usable < *needed);
    let missed: Vec<String> =
        missed.map(|(_, goal)| format!("Not enough available Sentinels to reach {goal}")).collect();
    if !missed.is_empty() {
        return Err(format!("NOQUORUM {usable} usable Sentinels. {}", missed.join(". ")).into());
    }
    Ok(Value::Simple(format!(
        "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
    )))
}

fn fail_over(watch: &mut Watch, cx: &mut Context, options: &[Vec<u8>]) -> Replied {
    let kind = match options {
        [] => Kind::Forced,
        [option] if option.eq_ignore_ascii_case(b"coordinated") => Kind::Coordinated,
        _ => return Err("ERR Unknown failover option specified".into()),
    };
    if watch.failover.is_some() {
        return Err("INPROG Failover already in progress".into());
    }
    if kind == Kind::Coordinated && watch.primary.report.info.is_failing_over.is_none() {
        return Err("NOGOODPRIMARY Primary does not support FAILOVER command".into());
    }
    if watch.best_replica(cx, kind).is_none() {
        return Err("NOGOODSLAVE No suitable replica to promote".into());
    }
    cx.log(Level::Notice, format!("Executing user requested FAILOVER of '{}'", watch.name));
    watch.begin_failover(cx, kind);
    Ok(Value::ok())
}

fn simulate_failure(cx: &mut Context, points: &[Vec<u8>]) -> Replied {
    const POINTS: [&str; 2] = ["crash-after-election", "crash-after-promotion"];
    let mut crashes = Crashes::default();
    for point in points {
        match lower(point) {
            point if point == POINTS[0] => crashes.after_election = true,
            point if point == POINTS[1] => crashes.after_promotion = true,
            point if point == "help" => return Ok(Value::Array(POINTS.map(Value::bulk).into())),
            _ => return Err("ERR Unknown failure simulation specified".into()),
        }
    }
    cx.crashes = crashes;
    cx.log(Level::Warning, "Failure simulation: this Sentinel will crash in its next failover");
    Ok(Value::ok())
}
