//! The configuration and the users, in effect and in their files.

use tessera_config::{Config, Directive};

/// A change of the configuration that cannot fail any more. Dropping it undoes what was prepared.
pub trait ConfigChange {
    /// Carries it out. The new configuration is set already.
    fn commit(self: Box<Self>);
}

/// The configuration and the users, in effect and in their files.
pub trait SettingsHost {
    /// Prepares for the configuration that is about to be set; `changed` are the directives whose
    /// values it changes. May complete values, such as a relative path. Called with nothing locked.
    ///
    /// # Errors
    /// The directive that cannot take effect, and why; nothing has changed then.
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        config: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, (&'static str, String)>;
    /// CONFIG REWRITE. Called with nothing locked.
    ///
    /// # Errors
    /// Why the file could not be written, as the text behind `ERR `: `The server is running without
    /// a config file`, or `Rewriting config file: ` and the reason.
    fn rewrite_config(&self) -> Result<(), String>;
    /// ACL LOAD: the users of the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// A message for the user that says what is wrong with the file.
    fn load_users(&self) -> Result<crate::Users, String>;
    /// ACL SAVE: writes the users' lines to the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// Why they could not be written, for people. The old file is still whole.
    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), String>;
}
