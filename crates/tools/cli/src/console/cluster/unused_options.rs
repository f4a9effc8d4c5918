//! Options that a subcommand does not use.
//!
//! Scripts pass the same options to several subcommands, so such an option only causes a warning.
//! It is refused if the subcommand would then change more than was asked for. General options, such
//! as `--cluster-yes`, are accepted silently.

use tessera_admin::ops::Share;

use crate::console::options::{Options, text};
use crate::console::table::MODES;

/// The subcommands that change nothing.
const READ_ONLY: [&str; 8] =
    ["list-backups", "status", "doctor", "watch", "check", "info", "help", "plan"];

/// The options of particular subcommands. `plan` counts as `apply`. No subcommand uses the other
/// options of [`MODES`].
const USED_BY: &[(&str, &[&str])] = &[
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
    ("--accept-fewer-keys", &["backup"]),
    ("--settings", &["restore"]),
    ("--exec", &["restart"]),
    ("--at-once", &["restart"]),
    ("--cancel", &["drain"]),
    ("--duration", &["verify"]),
    ("--keys", &["verify"]),
];

/// Returns a warning for each option that a subcommand ignores, or the error for the first one
/// that it must not ignore.
pub(super) fn check(
    options: &Options,
    name: &str,
    words: &[Vec<u8>],
) -> Result<Vec<String>, String> {
    let action = match (name, words.first()) {
        ("plan" | "apply", Some(action)) => format!(" {}", text(action)),
        _ => String::new(),
    };
    let general = if name == "plan" { "apply" } else { name };
    let specific = format!("{general}{action}");
    let only_reads =
        READ_ONLY.contains(&name) || (name == "config" && super::config::only_reads(words));
    let mut warnings = Vec::new();
    // Database 0 is the default, and a URI can name another one too.
    let given = options.given.iter().copied().filter(|option| *option != "-n");
    for option in given.chain((options.database != 0).then_some("-n")) {
        let hint = match USED_BY.iter().find(|(known, _)| *known == option) {
            Some((_, names)) if names.iter().any(|one| *one == general || *one == specific) => {
                continue;
            }
            Some((_, names)) => format!(", which is for {}", names.join(", ")),
            None if MODES.iter().any(|mode| mode.names[0] == option) => String::new(),
            None => continue,
        };
        if !only_reads && limits_change(option, &specific, options) {
            return Err(format!(
                "[ERR] {name}{action} does not support {option}{hint}. Nothing was changed."
            ));
        }
        let warning = format!("[WARNING] {name}{action} ignores {option}{hint}.");
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let ops = &options.cluster_options.ops;
    if name == "add-node" && ops.primary_id.is_some() && !ops.as_replica {
        let warning = "[WARNING] add-node ignores --cluster-master-id without --cluster-slave.";
        warnings.push(warning.to_owned());
    }
    Ok(warnings)
}

/// Whether a subcommand that ignored this option would change keys, slots or nodes that the user
/// has meant to exclude.
fn limits_change(option: &str, subcommand: &str, options: &Options) -> bool {
    let writes_keys = matches!(subcommand, "import" | "restore" | "call");
    let chooses_slots = matches!(
        subcommand,
        "rebalance" | "resize" | "apply rebalance" | "apply grow" | "apply shrink"
    );
    let visits_nodes =
        matches!(subcommand, "call" | "set-timeout" | "config" | "restart" | "drain" | "resize");
    match option {
        "--cluster-simulate" | "--cancel" => true,
        "--pattern" | "--quoted-pattern" => writes_keys && options.pattern.as_deref() != Some(b"*"),
        "-n" | "--keys" | "--cursor" => writes_keys,
        "--count" | "--rdb" | "--functions-rdb" => subcommand == "restore",
        "--cluster-from" if options.cluster_options.from.as_deref() == Some("all") => false,
        "--cluster-from" | "--cluster-to" | "--cluster-slots" => {
            writes_keys || chooses_slots || visits_nodes
        }
        "--cluster-weight" => chooses_slots,
        "--cluster-by" => chooses_slots && options.cluster_options.ops.share != Share::Slots,
        "--cluster-only-masters" | "--cluster-only-replicas" => visits_nodes,
        "--cluster-slave" | "--replica" | "--cluster-master-id" => {
            visits_nodes || subcommand == "apply grow"
        }
        "--cluster-replicas" => subcommand == "resize",
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::options::CLUSTER;
    use super::*;
    use crate::console::Names;
    use crate::console::options::Parsed;

    fn check_line(line: &str) -> Result<Vec<String>, String> {
        let args: Vec<Vec<u8>> = format!("--cluster {line}").split(' ').map(Vec::from).collect();
        let parsed = Options::new(Names::of("tessera"), false).parse(&args);
        let Parsed::Run(options) = parsed.map_err(|why| why.to_string())? else { panic!("{line}") };
        let call = options.cluster.as_ref().expect(line);
        check(&options, &call.name, &call.words)
    }

    #[test]
    fn a_limit_that_would_be_ignored_is_refused() {
        for line in [
            "restore a:1 dir --pattern x*",
            "restore a:1 dir -u redis://a/3",
            "restore a:1 dir --count 3",
            "fix a:1 --cluster-simulate",
            "rebalance a:1 --cluster-by bytes",
            "rebalance a:1 --cluster-only-masters --cluster-slots 5",
            "apply grow a:1 b:1 --cluster-weight b=0",
            "apply grow a:1 b:1 --cluster-slave",
            "call a:1 FLUSHALL --cluster-to b",
            "call a:1 FLUSHALL --cluster-only-masters --cluster-only-replicas",
            "restart a:1 --cluster-only-replicas",
            "config a 1 set maxmemory 1gb --cluster-only-masters",
        ] {
            assert!(check_line(line).is_err(), "{line}");
        }
    }

    #[test]
    fn a_harmless_option_is_ignored_with_a_warning() {
        for (line, count) in [
            ("add-node b:1 a:1 --cluster-replicas 0", 1),
            ("add-node b:1 a:1 --cluster-primary-id a", 1),
            ("rebalance a:1 --cluster-by slots", 1),
            ("rebalance a:1 --cluster-only-primaries --cluster-only-masters", 1),
            ("rebalance a:1 --cluster-from all -n 2", 2),
            ("del-node a:1 b --cluster-slave --cluster-threshold 1", 2),
            ("restore a:1 dir --pattern *", 1),
            ("config a 1 get maxmemory --cluster-only-masters --cluster-simulate", 2),
            ("plan grow a:1 b:1 --cluster-weight b=0", 1),
            ("check a:1 --cluster-simulate --cluster-only-masters --cluster-only-replicas", 3),
            ("restore a:1 dir -n 0 --cluster-simulate --cluster-yes", 0),
            ("plan rebalance a:1 --cluster-weight b=0", 0),
        ] {
            assert_eq!(check_line(line).map(|warnings| warnings.len()), Ok(count), "{line}");
        }
    }

    #[test]
    fn every_option_is_either_general_or_has_its_subcommands() {
        let general = "--cluster --cluster-yes --cluster-timeout --cluster-pipeline --clients \
                      --cluster-use-empty-masters --cluster-replace --cluster-from-user \
                      --cluster-use-atomic-slot-migration --cluster-allow-durability-loss \
                      --cluster-from-pass --cluster-from-askpass --cluster-search-multiple-owners \
                      --cluster-fix-with-unreachable-masters --transactions --instance-credentials";
        for name in CLUSTER.iter().map(|option| option.names[0]) {
            let is_listed = USED_BY.iter().any(|(known, _)| *known == name);
            assert_ne!(is_listed, general.split(' ').any(|other| other == name), "{name}");
        }
    }
}
