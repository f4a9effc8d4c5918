//! How likely the kernel is to end this process when memory is short (`oom-score-adj`).
//!
//! `oom-score-adj-values` has an adjustment for a primary, which is to live longest, one for a
//! replica, and one for children, of which this server has none. They are added to the score that
//! the process had, or take its place. A change of role changes the score; turned off, the process
//! gets its old one back.

use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use tessera_config::Config;
use tessera_config::table::general::OomScoreAdj;

/// The limits of the kernel.
const LOWEST: i32 = -1000;
const HIGHEST: i32 = 1000;

/// The adjustment of the process' score.
pub(crate) struct OomScore {
    /// `None`: the system has no such score.
    file: Option<PathBuf>,
    /// The score before the server has changed it; `None`: it is as it was.
    before: Mutex<Option<i32>>,
}

impl Default for OomScore {
    fn default() -> OomScore {
        OomScore::at(tessera_platform::os::OOM_SCORE_FILE.map(PathBuf::from))
    }
}

/// The previous state, for [`OomScore::undo`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Before {
    score: i32,
    known: Option<i32>,
}

impl OomScore {
    fn at(file: Option<PathBuf>) -> OomScore {
        OomScore { file, before: Mutex::default() }
    }

    /// Sets the score that a configuration wants for this role; `None`: there was nothing to do.
    ///
    /// # Errors
    /// If the system does not allow it: a lower score needs CAP_SYS_RESOURCE.
    pub(crate) fn adjust(&self, config: &Config, is_replica: bool) -> io::Result<Option<Before>> {
        let mut before = self.before.lock();
        let mode = config.general.oom_score_adj;
        if mode == OomScoreAdj::No && before.is_none() {
            return Ok(None);
        }
        let (now, known) = (self.read()?, *before);
        let base = known.unwrap_or(now);
        let value = config.general.oom_score_adj_values.0[usize::from(is_replica)];
        let (score, is_changed) = match mode {
            OomScoreAdj::No => (base, false),
            OomScoreAdj::Relative => (base + value, true),
            OomScoreAdj::Absolute => (value, true),
        };
        self.write(score.clamp(LOWEST, HIGHEST))?;
        *before = is_changed.then_some(base);
        Ok(Some(Before { score: now, known }))
    }

    /// All is as it was before an adjustment.
    pub(crate) fn undo(&self, before: Before) {
        // It was allowed a moment ago.
        let _ = self.write(before.score);
        *self.before.lock() = before.known;
    }

    fn file(&self) -> io::Result<&Path> {
        self.file.as_deref().ok_or_else(|| io::ErrorKind::Unsupported.into())
    }

    fn read(&self) -> io::Result<i32> {
        let text = std::fs::read_to_string(self.file()?)?;
        text.trim().parse().map_err(io::Error::other)
    }

    fn write(&self, score: i32) -> io::Result<()> {
        std::fs::write(self.file()?, score.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_config::special::OomScores;

    #[test]
    fn the_score_follows_role_and_configuration_and_comes_back() {
        let temp = tempfile::tempdir().expect("a directory");
        let file = temp.path().join("score");
        std::fs::write(&file, "5\n").expect("writable");
        let score = OomScore::at(Some(file.clone()));
        let now = || score.read().expect("a number");
        let mut config = Config::default();
        config.general.oom_score_adj_values = OomScores([10, 2000, 30]);
        let adjust = |config: &Config, is_replica| score.adjust(config, is_replica).expect("good");
        assert!(adjust(&config, false).is_none());
        assert_eq!(now(), 5, "it is off");
        config.general.oom_score_adj = OomScoreAdj::Relative;
        adjust(&config, false);
        assert_eq!(now(), 15);
        adjust(&config, true);
        assert_eq!(now(), HIGHEST);
        config.general.oom_score_adj = OomScoreAdj::Absolute;
        let before = adjust(&config, false).expect("it has changed");
        assert_eq!(now(), 10);
        score.undo(before);
        assert_eq!(now(), HIGHEST);
        config.general.oom_score_adj = OomScoreAdj::No;
        adjust(&config, false);
        assert_eq!(now(), 5);
        std::fs::write(&file, "7").expect("writable");
        adjust(&config, false);
        assert_eq!(now(), 7, "it is left alone");
    }
}
