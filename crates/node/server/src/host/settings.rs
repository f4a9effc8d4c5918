//! The configuration and the users, in effect and in their files.

use super::ServerHost;
use crate::process::settings;
use tessera_acl::Users;
use tessera_config::{Config, Directive, SetError};
use tessera_engine::{ConfigChange, SettingsError, SettingsHost};

impl SettingsHost for ServerHost {
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        config: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, SetError> {
        let server = self.server();
        let change = settings::prepare(server, changed, config)?;
        Ok(Box::new(change))
    }

    fn rewrite_config(&self) -> Result<(), SettingsError> {
        let server = self.server();
        settings::rewrite(&server, false)
    }

    fn load_users(&self) -> Result<Users, SettingsError> {
        crate::process::users::load(&self.server())
    }

    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), SettingsError> {
        crate::process::users::save(&self.server(), lines)
    }
}
