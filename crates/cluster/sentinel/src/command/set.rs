//! The subcommands that change settings. Each takes all of its changes, or none.

use super::{Refusal, Replied};
use crate::context::Context;
use crate::settings::{BadValue, lower, number, text};
use crate::watch::{Watch, Who};
use crate::{Effect, Level, Sentinel};
use tessera_config::Glob;
use tessera_resp::Value;

const LOG_LEVELS: [&str; 5] = ["debug", "verbose", "notice", "warning", "nothing"];

fn unknown_option(command: &str, option: &[u8]) -> Refusal {
    let option = text(option);
    format!("ERR Unknown option or number of arguments for SENTINEL {command} '{option}'").into()
}

fn invalid_argument(command: &str, option: &[u8], value: &[u8]) -> Refusal {
    let (option, value) = (text(option), text(value));
    format!("ERR Invalid argument '{value}' for SENTINEL {command} '{option}'").into()
}

/// SENTINEL SET.
pub(super) fn set(watch: &mut Watch, cx: &mut Context, mut args: &[Vec<u8>]) -> Replied {
    let (mut settings, mut changes) = (watch.settings.clone(), Vec::new());
    while let [option, rest @ ..] = args {
        let name = lower(option);
        let count = if name == "rename-command" { 2 } else { 1 };
        let values;
        (values, args) = rest.split_at_checked(count).ok_or(unknown_option("SET", option))?;
        if name.ends_with("-script") && cx.globals.denies_scripts_reconfig {
            return Err(
                "ERR Reconfiguration of scripts path is denied for security reasons. Check \
                 the deny-scripts-reconfig configuration directive in your Sentinel configuration"
                    .into(),
            );
        }
        match values {
            [from, to] if !from.is_empty() && !to.is_empty() => settings.rename(from, to),
            [value] => settings.set(&name, value, &cx.options).map_err(|error| match error {
                BadValue::UnknownName => unknown_option("SET", option),
                BadValue::Script(_) => format!("ERR {error}").into(),
                _ => invalid_argument("SET", option, value),
            })?,
            _ => return Err(invalid_argument("SET", option, b"")),
        }
        let shown = if name == "auth-pass" { "******".into() } else { values.join(&b' ') };
        changes.push(format!("{} {}", text(option), text(&shown).replace(char::is_control, " ")));
    }
    if settings.login != watch.settings.login {
        watch.disconnect(cx, Who::is_server);
    }
    (watch.settings, cx.is_unsaved) = (settings, true);
    for change in changes {
        watch.event_with(cx, (Level::Warning, "+set"), Who::Primary, &change);
    }
    Ok(Value::ok())
}

/// SENTINEL DEBUG.
pub(super) fn debug(cx: &mut Context, args: &[Vec<u8>]) -> Replied {
    let mut periods = cx.periods;
    if args.is_empty() {
        let shown =
            |(name, time): (&str, &mut u64)| (Value::bulk(name), Value::bulk(time.to_string()));
        return Ok(Value::Map(periods.by_name().map(shown).into()));
    }
    for pair in args.chunks(2) {
        let name = text(&pair[0]).to_ascii_uppercase().replace("REPLICA-", "SLAVE-");
        let period = periods.by_name().into_iter().find(|(known, _)| *known == name);
        let (Some((_, period)), [option, value]) = (period, pair) else {
            return Err(unknown_option("DEBUG", &pair[0]));
        };
        *period = number(value, 1).map_err(|_| invalid_argument("DEBUG", option, value))?;
    }
    cx.periods = periods;
    Ok(Value::ok())
}

impl Sentinel {
    /// SENTINEL CONFIG.
    pub(super) fn config(&mut self, verb: &str, args: &[Vec<u8>]) -> Replied {
        match verb {
            "get" => Ok(self.show_config(args)),
            "set" => self.set_config(args),
            _ => Err("ERR Only SENTINEL CONFIG GET <param> [<param> <param> ...] / SET <param> \
                      <value> [<param> <value> ...] are supported."
                .into()),
        }
    }

    fn config_values(&self) -> Vec<(&'static str, Vec<u8>)> {
        let log_level = ("loglevel", self.cx.options.log_level.clone().into());
        self.cx.globals.changeable().into_iter().chain([log_level]).collect()
    }

    fn show_config(&self, patterns: &[Vec<u8>]) -> Value {
        let (mut left, mut shown) = (self.config_values(), Vec::new());
        for pattern in patterns {
            let pattern = Glob::new(pattern, true);
            let found = left.extract_if(.., |(name, _)| pattern.matches(name.as_bytes()));
            shown.extend(found.map(|(name, value)| (Value::bulk(name), Value::Bulk(value))));
        }
        Value::Map(shown)
    }

    fn set_config(&mut self, args: &[Vec<u8>]) -> Replied {
        let (mut globals, mut log_level, mut seen) = (self.cx.globals.clone(), None, Vec::new());
        for pair in args.chunks(2) {
            let (option, name) = (text(&pair[0]), lower(&pair[0]));
            if !self.config_values().iter().any(|(known, _)| *known == name) {
                return Err(
                    format!("ERR Invalid argument '{option}' to SENTINEL CONFIG SET").into()
                );
            }
            if seen.contains(&name) {
                let error = format!("ERR Duplicate argument '{option}' to SENTINEL CONFIG SET");
                return Err(error.into());
            }
            let value = pair.get(1).ok_or(format!("ERR Missing argument '{option}' value"))?;
            let invalid =
                || format!("ERR Invalid value '{}' to SENTINEL CONFIG SET '{option}'", text(value));
            if name == "loglevel" {
                let level = LOG_LEVELS.into_iter().find(|level| *level == lower(value));
                log_level = Some(level.ok_or_else(invalid)?);
            } else {
                globals.set(&name, value).map_err(|_| invalid())?;
            }
            seen.push(name);
        }
        let cx = &mut self.cx;
        if globals.login != cx.globals.login {
            self.watches.values_mut().for_each(|it| it.disconnect(cx, |who| !who.is_server()));
        }
        if let Some(level) = log_level {
            level.clone_into(&mut cx.options.log_level);
            cx.effects.push(Effect::SetLogLevel(level));
        }
        (cx.globals, cx.is_unsaved) = (globals, true);
        Ok(Value::ok())
    }
}
