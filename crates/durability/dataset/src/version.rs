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

/// The versions in which a keyspace is written for some reader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Versions {
    /// The version while no field of a hash expires.
    pub plain: Version,
    /// The version otherwise: Redis and Valkey each have a form of their own for such fields.
    /// `None`: the reader has none.
    pub aging: Option<Version>,
}

impl Versions {
    /// The versions that `rdb-save-version` asks for. `is_of_redis`: the data has come from Redis.
    pub fn of(wanted: RdbSaveVersion, is_of_redis: bool) -> Versions {
        let (plain, aging) = match wanted {
            RdbSaveVersion::Auto if is_of_redis => (Version::V10, Some(Version::V12)),
            RdbSaveVersion::Auto => (Version::V10, Some(Version::V80)),
            RdbSaveVersion::Redis7_0 => (Version::V10, None),
            RdbSaveVersion::Redis7_2 => (Version::V11, None),
            RdbSaveVersion::Redis7_4 => (Version::V12, Some(Version::V12)),
            RdbSaveVersion::Valkey9_0 => (Version::V80, Some(Version::V80)),
        };
        Versions { plain, aging }
    }

    /// The version for a keyspace. `has_aging`: fields of some hashes expire.
    ///
    /// # Errors
    /// [`CannotHold`] if the times of fields would be lost.
    pub fn choose(self, has_aging: bool) -> Result<Version, CannotHold> {
        if has_aging { self.aging.ok_or(CannotHold(self.plain)) } else { Ok(self.plain) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_version_that_holds_the_data_or_the_fixed_one() {
        use RdbSaveVersion::*;
        for (wanted, is_of_redis, without, with) in [
            (Auto, false, Version::V10, Some(Version::V80)),
            (Auto, true, Version::V10, Some(Version::V12)),
            (Redis7_0, true, Version::V10, None),
            (Redis7_2, false, Version::V11, None),
            (Redis7_4, false, Version::V12, Some(Version::V12)),
            (Valkey9_0, true, Version::V80, Some(Version::V80)),
        ] {
            let versions = Versions::of(wanted, is_of_redis);
            assert_eq!(versions.choose(false), Ok(without), "{wanted:?}");
            assert_eq!(versions.choose(true), with.ok_or(CannotHold(without)), "{wanted:?}");
        }
        let refused = Versions::of(Redis7_0, false).choose(true).expect_err("it cannot hold them");
        assert!(refused.to_string().starts_with("fields of hashes have a time to live"));
    }
}
