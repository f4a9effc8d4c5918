//! The version of RDB in which a keyspace is written, and those that are read.

use tessera_config::Config;
use tessera_config::table::persistence::{RdbSaveVersion, RdbVersionCheck};
use tessera_rdb::{Version, VersionCheck};

/// The version that is to be written cannot hold the data.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "fields of hashes have a time to live, which RDB version {} cannot hold: set \
     'rdb-save-version' to auto, 12 (Redis 7.4) or 80 (Valkey 9)",
    .0.number()
)]
pub struct CannotHold(pub Version);

/// How `rdb-version-check` wants the versions of snapshots and payloads checked.
pub fn version_check(config: &Config) -> VersionCheck {
    match config.persistence.rdb_version_check {
        RdbVersionCheck::Strict => VersionCheck::Strict,
        RdbVersionCheck::Relaxed => VersionCheck::Relaxed,
    }
}

/// The version in which a keyspace is written. `has_aging`: fields of some hashes expire, which
/// only the two newest versions can hold, each in its own form.
///
/// # Errors
/// [`CannotHold`] if a fixed version would lose the times of fields: it is refused rather than done
/// in silence.
pub fn version_for(wanted: RdbSaveVersion, has_aging: bool) -> Result<Version, CannotHold> {
    let version = match (wanted, has_aging) {
        (RdbSaveVersion::Auto, false) | (RdbSaveVersion::Redis7_0, _) => Version::V10,
        (RdbSaveVersion::Auto, true) | (RdbSaveVersion::Valkey9_0, _) => Version::V80,
        (RdbSaveVersion::Redis7_2, _) => Version::V11,
        (RdbSaveVersion::Redis7_4, _) => Version::V12,
    };
    match version {
        Version::V10 | Version::V11 if has_aging => Err(CannotHold(version)),
        version => Ok(version),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_version_that_holds_the_data_or_the_fixed_one() {
        use RdbSaveVersion::*;
        for (wanted, without, with) in [
            (Auto, Version::V10, Some(Version::V80)),
            (Redis7_0, Version::V10, None),
            (Redis7_2, Version::V11, None),
            (Redis7_4, Version::V12, Some(Version::V12)),
            (Valkey9_0, Version::V80, Some(Version::V80)),
        ] {
            assert_eq!(version_for(wanted, false), Ok(without), "{wanted:?}");
            assert_eq!(version_for(wanted, true), with.ok_or(CannotHold(without)), "{wanted:?}");
        }
        let refused = version_for(Redis7_0, true).expect_err("it cannot hold them");
        assert!(refused.to_string().starts_with("fields of hashes have a time to live"));
    }
}
