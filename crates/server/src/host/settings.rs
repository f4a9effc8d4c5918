//! The configuration and the users, in effect and in their files.

use super::ServerHost;
use crate::process::settings;
use tessera_config::{Config, Directive};
use tessera_engine::{ConfigChange, SettingsHost, Users};

impl SettingsHost for ServerHost {
    fn prepare_config(
        &self,
        changed: &[&'static Directive],
        config: &mut Config,
    ) -> Result<Box<dyn ConfigChange + '_>, (&'static str, String)> {
        let server = self.server();
        let change = settings::prepare(server, changed, config)?;
        Ok(Box::new(change))
    }

    fn rewrite_config(&self) -> Result<(), String> {
        let server = self.server();
        settings::rewrite(&server, false)
    }

    fn load_users(&self) -> Result<Users, String> {
        crate::process::users::load(&self.server())
    }

    fn save_users(&self, lines: &[Vec<u8>]) -> Result<(), String> {
        crate::process::users::save(&self.server(), lines)
    }
}
