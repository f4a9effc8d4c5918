//! CONFIG SET: several directives at once, all or none.

use crate::Config;
use crate::table::general::ProtectedAction;
use crate::table::{Directive, Effect, find};
use crate::value::Refused;

/// The circumstances of a CONFIG SET: the moment and the client.
#[derive(Clone, Copy, Debug, Default)]
pub struct SetContext {
    /// The server is loading its data.
    pub loading: bool,
    /// The client is on the same machine (for `enable-protected-configs local`).
    pub local_client: bool,
}

/// Why a CONFIG SET was refused. The text is the error reply, without its `-`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// No directive has this name.
    #[error("ERR Unknown option or number of arguments for CONFIG SET - '{0}'")]
    Unknown(String),
    /// This directive cannot be set so, for the reason given. Also what the server replies when it
    /// cannot apply a value that was good by itself.
    #[error("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")]
    Refused {
        /// The directive, as it was spelled.
        name: String,
        /// The fault.
        reason: String,
    },
    /// This directive cannot be set while the server loads its data.
    #[error("LOADING Redis is loading the dataset in memory")]
    Loading,
}

const IMMUTABLE: &str = "can't set immutable config";

impl Config {
    /// Sets directives by name, all or none, and gives those that are to take effect again: their
    /// value has changed, or the files that it names may have.
    pub fn set<N: AsRef<[u8]>, V: AsRef<[u8]>>(
        &mut self,
        pairs: &[(N, V)],
        context: SetContext,
    ) -> Result<Vec<&'static Directive>, SetError> {
        let named = self.settable(pairs.iter().map(|(name, _)| name.as_ref()), context)?;
        let mut changed_config = self.clone();
        for (directive, (name, value)) in named.iter().zip(pairs) {
            changed_config
                .set_one(directive, value.as_ref())
                .map_err(|refused| refused.to_string())
                .and_then(|()| {
                    let is_allowed =
                        directive.spec.mutable || directive.same(self, &changed_config);
                    if is_allowed { Ok(()) } else { Err(IMMUTABLE.to_owned()) }
                })
                .map_err(|reason| SetError::Refused { name: spelled(name.as_ref()), reason })?;
        }
        // The next start would look for the default files under other names.
        let is_choice = |it: &&Directive| {
            matches!(it.name, "appendonly" | "dbfilename") && !it.same(self, &changed_config)
        };
        changed_config.has_default_files &= !named.iter().any(is_choice);
        let cluster = &mut changed_config.cluster;
        // Sharing stays on when autopilot is turned off, so that it can be turned on again.
        cluster.shared_settings |= cluster.autopilot && !self.cluster.autopilot;
        let unshared = ("cluster-shared-settings", "cluster-autopilot needs shared settings");
        let conflict = (cluster.autopilot && !cluster.shared_settings).then_some(unshared);
        if let Some((name, reason)) = conflict.or(changed_config.unmet_need()) {
            return Err(SetError::Refused { name: name.to_owned(), reason: reason.to_owned() });
        }
        let is_new = |directive: &&Directive| {
            let names_files = directive.spec.effect == Some(Effect::Encryption);
            names_files || !directive.same(self, &changed_config)
        };
        let changed = named.into_iter().filter(is_new).collect();
        *self = changed_config;
        Ok(changed)
    }

    /// The directives with these names, if each may be set now; the first that may not is told.
    fn settable<'a>(
        &self,
        names: impl Iterator<Item = &'a [u8]>,
        context: SetContext,
    ) -> Result<Vec<&'static Directive>, SetError> {
        let mut found: Vec<&'static Directive> = Vec::new();
        for name in names {
            let directive = find(name).ok_or_else(|| SetError::Unknown(spelled(name)))?;
            let refused = |reason: &str| {
                Err(SetError::Refused { name: spelled(name), reason: reason.to_owned() })
            };
            if !directive.spec.mutable && !directive.spec.may_be_restated {
                return refused(IMMUTABLE);
            }
            if directive.spec.protected && !self.protected_allowed(context) {
                return refused("can't set protected config");
            }
            if directive.spec.deny_loading && context.loading {
                return Err(SetError::Loading);
            }
            if found.iter().any(|known| std::ptr::eq(*known, directive)) {
                return refused("duplicate parameter");
            }
            found.push(directive);
        }
        Ok(found)
    }

    fn protected_allowed(&self, context: SetContext) -> bool {
        match self.general.enable_protected_configs {
            ProtectedAction::Yes => true,
            ProtectedAction::Local => context.local_client,
            ProtectedAction::No => false,
        }
    }

    fn set_one(&mut self, directive: &Directive, value: &[u8]) -> Result<(), Refused> {
        let args: Vec<Vec<u8>> = if !directive.spec.kind.takes_list() {
            vec![value.to_vec()]
        } else if value.is_empty() {
            Vec::new()
        } else {
            // Split at each blank without any quoting, as Redis does.
            value.split(|&byte| byte == b' ').map(<[u8]>::to_vec).collect()
        };
        directive.parse(self, &args)?;
        if directive.name == "hz" {
            self.general.hz = self.general.hz.clamp(1, 500);
        }
        Ok(())
    }
}

fn spelled(name: &[u8]) -> String {
    String::from_utf8_lossy(name).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(pairs: &[(&str, &str)]) -> String {
        let mut config = Config::default();
        let error = config.set(pairs, SetContext::default()).expect_err("refused");
        assert_eq!(config, Config::default(), "nothing is set when anything is refused");
        error.to_string()
    }

    #[test]
    fn errors_are_those_of_redis() {
        let failed = |name: &str, reason: &str| {
            format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {reason}")
        };
        let integer = "argument couldn't be parsed into an integer";
        let range = "argument must be between 0 and 2147483647 inclusive";
        assert_eq!(
            error(&[("nonsense", "1")]),
            "ERR Unknown option or number of arguments for CONFIG SET - 'nonsense'"
        );
        assert_eq!(error(&[("timeout", "x")]), failed("timeout", integer));
        assert_eq!(error(&[("timeout", "-1")]), failed("timeout", range));
        assert_eq!(error(&[("hz", "20"), ("timeout", "x")]), failed("timeout", integer));
        let immutable = "can't set immutable config";
        assert_eq!(error(&[("databases", "2")]), failed("databases", immutable));
        assert_eq!(error(&[("databases", "16")]), failed("databases", immutable));
        assert_eq!(error(&[("mptcp", "yes")]), failed("mptcp", immutable));
        let restated = Config::default().set(&[("mptcp", "no")], SetContext::default());
        assert_eq!(restated.map(|changed| changed.len()), Ok(0));
        assert_eq!(error(&[("dir", "/")]), failed("dir", "can't set protected config"));
        let twice = [("timeout", "1"), ("TIMEOUT", "2")];
        assert_eq!(error(&twice), failed("TIMEOUT", "duplicate parameter"));
        // The first that is wrong is reported.
        assert_eq!(error(&[("databases", "2"), ("nonsense", "1")]), failed("databases", immutable));
    }

    #[test]
    fn what_has_changed_is_reported() {
        let mut config = Config::default();
        let changed = config
            .set(&[("timeout", "5"), ("maxclients", "10000")], SetContext::default())
            .expect("both are good");
        let names: Vec<&str> = changed.iter().map(|directive| directive.name).collect();
        assert_eq!(names, ["timeout"]);
        assert_eq!(config.network.timeout, 5);
        // A new certificate may be in the file of the old one.
        let same = config.set(&[("tls-cert-file", "")], SetContext::default()).expect("good");
        assert_eq!(same.len(), 1);
    }

    #[test]
    fn lists_are_replaced_or_cleared() {
        let mut config = Config::default();
        config.set(&[("bind", "::1 10.0.0.1")], SetContext::default()).expect("good");
        assert_eq!(config.get(&["bind"])[0].1, b"::1 10.0.0.1");
        config.set(&[("save", ""), ("bind", "")], SetContext::default()).expect("good");
        assert_eq!(
            config.get(&["save", "bind"]),
            [("save".to_owned(), Vec::new()), ("bind".to_owned(), Vec::new())]
        );
    }

    #[test]
    fn protected_and_loading() {
        let mut config = Config::default();
        config.general.enable_protected_configs = ProtectedAction::Local;
        let local = SetContext { local_client: true, ..SetContext::default() };
        assert!(config.set(&[("dbfilename", "x.rdb")], local).is_ok());
        assert!(config.set(&[("dbfilename", "y.rdb")], SetContext::default()).is_err());
        let loading = SetContext { loading: true, ..SetContext::default() };
        assert_eq!(config.set(&[("appendonly", "no")], loading).unwrap_err(), SetError::Loading);
        assert!(config.set(&[("timeout", "9")], loading).is_ok());
    }
}
