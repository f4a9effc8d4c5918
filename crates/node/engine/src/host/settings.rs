//! The configuration and the users, in effect and in their files.

use tessera_acl::{Users, UsersError};
use tessera_config::{Config, Directive, SetError};

/// Why a file of the configuration or of the users cannot be used. The text follows `ERR `.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum SettingsError {
    #[error("The server is running without a config file")]
    NoConfigFile,
    #[error("Rewriting config file: {0}")]
    NotRewritten(String),
    #[error(
        "{0} WARNING: ACL errors detected, no change to the previously active ACL rules was \
         performed"
    )]
    UsersNotLoaded(UsersError),
    #[error(
        "There was an error trying to save the ACLs. Please check the server logs for more \
         information"
    )]
    UsersNotSaved,
}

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
    ) -> Result<Box<dyn ConfigChange + '_>, SetError>;
    /// CONFIG REWRITE. Called with nothing locked.
    ///
    /// # Errors
    /// If there is no file, or it cannot be written.
    fn rewrite_config(&self) -> Result<(), SettingsError>;
    /// ACL LOAD: the users of the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid.
    fn load_users(&self) -> Result<Users, SettingsError>;
    /// ACL SAVE: writes the users' lines to the ACL file. Called with nothing locked.
    ///
    /// # Errors
    /// If they cannot be written. The old file is still whole.
    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), SettingsError>;
}
