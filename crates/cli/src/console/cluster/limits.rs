//! An option that limits what is changed is obeyed or refused, and never ignored.
//!
//! Other options, such as `--cluster-yes`, are accepted everywhere, because scripts pass them to
//! every subcommand.

use crate::console::options::{Options, text};
use crate::console::table::MODES;

/// The subcommands that change nothing.
const READ_ONLY: [&str; 6] = ["status", "doctor", "watch", "check", "info", "help"];

/// The limiting options, each with the subcommands that obey it. `plan` counts as `apply`.
/// No subcommand obeys the other options of [`MODES`].
const OBEYED_BY: &[(&str, &[&str])] = &[
    ("--cluster-simulate", &["rebalance", "apply", "restore", "recover"]),
    ("--pattern", &["import"]),
    ("--quoted-pattern", &["import"]),
    ("-n", &["call"]),
    ("--cluster-only-masters", &["call", "set-timeout", "backup"]),
    ("--cluster-only-replicas", &["call", "set-timeout"]),
    ("--cluster-from", &["reshard", "import"]),
    ("--cluster-to", &["reshard"]),
    ("--cluster-slots", &["reshard"]),
    ("--cluster-weight", &["rebalance", "apply rebalance"]),
    ("--cluster-threshold", &["rebalance", "apply rebalance"]),
    ("--cluster-by", &["apply"]),
    ("--cluster-copy", &["import", "backup", "restore"]),
    ("--cluster-replicas", &["create", "apply create", "apply grow"]),
    ("--cluster-slave", &["add-node"]),
    ("--cluster-master-id", &["add-node"]),
    ("--keep", &["backup"]),
    ("--settings", &["restore"]),
    ("--exec", &["restart"]),
    ("--cancel", &["drain"]),
    ("--duration", &["verify"]),
    ("--keys", &["verify"]),
];

/// The error for the first limiting option that this subcommand would ignore.
pub(super) fn refusal(options: &Options, name: &str, words: &[Vec<u8>]) -> Option<String> {
    if READ_ONLY.contains(&name) {
        return None;
    }
    let action = match (name, words.first()) {
        ("plan" | "apply", Some(action)) => format!(" {}", text(action)),
        _ => String::new(),
    };
    let general = if name == "plan" { "apply" } else { name };
    let specific = format!("{general}{action}");
    // Database 0 is the default, and a URI can name another one too.
    let given = options.given.iter().copied().filter(|option| *option != "-n");
    for option in given.chain((options.database != 0).then_some("-n")) {
        let hint = match OBEYED_BY.iter().find(|(known, _)| *known == option) {
            Some((_, names)) if names.iter().any(|one| *one == general || *one == specific) => {
                continue;
            }
            Some((_, names)) => format!(", which is for {}", names.join(", ")),
            None if MODES.iter().any(|mode| mode.names[0] == option) => String::new(),
            None => continue,
        };
        return Some(format!(
            "[ERR] {name}{action} does not support {option}{hint}. Nothing was changed."
        ));
    }
    let own = &options.cluster_options;
    (own.ops.primary_id.is_some() && !own.ops.as_replica)
        .then(|| "[ERR] --cluster-master-id needs --cluster-slave. Nothing was changed.".to_owned())
}

#[cfg(test)]
mod tests {
    use super::super::options::CLUSTER;
    use super::*;
    use crate::console::Names;
    use crate::console::options::Parsed;

    #[test]
    fn a_limit_that_would_be_ignored_is_refused() {
        for (line, is_refused) in [
            ("restore a:1 dir --pattern x*", true),
            ("restore a:1 dir -u redis://a/3", true),
            ("restore a:1 dir --count 3", true),
            ("restore a:1 dir -n 0 --cluster-simulate --cluster-yes", false),
            ("fix a:1 --cluster-simulate", true),
            ("rebalance a:1 --cluster-only-primaries", true),
            ("apply grow a:1 b:1 --cluster-weight b=0", true),
            ("plan rebalance a:1 --cluster-weight b=0", false),
            ("add-node b:1 a:1 --cluster-primary-id a", true),
            ("check a:1 --cluster-simulate", false),
        ] {
            let args: Vec<Vec<u8>> =
                format!("--cluster {line}").split(' ').map(Vec::from).collect();
            let parsed = Options::new(Names::of("tessera"), false).parse(&args);
            let Ok(Parsed::Run(options)) = parsed else { panic!("{line}") };
            let call = options.cluster.as_ref().expect(line);
            assert_eq!(refusal(&options, &call.name, &call.words).is_some(), is_refused, "{line}");
        }
    }

    #[test]
    fn every_option_is_a_limit_or_known_to_be_none() {
        let others = "--cluster --cluster-yes --cluster-timeout --cluster-pipeline --clients \
                      --cluster-use-empty-masters --cluster-replace --cluster-from-user \
                      --cluster-use-atomic-slot-migration --cluster-allow-durability-loss \
                      --cluster-from-pass --cluster-from-askpass --cluster-search-multiple-owners \
                      --cluster-fix-with-unreachable-masters --transactions --instance-credentials";
        for name in CLUSTER.iter().map(|option| option.names[0]) {
            let is_limit = OBEYED_BY.iter().any(|(known, _)| *known == name);
            assert_ne!(is_limit, others.split(' ').any(|other| other == name), "{name}");
        }
    }
}
