//! The saved copy of the shared settings, beside nodes.conf. Its format is the cluster core's.
//!
//! It holds secrets, so only its owner may read it.

use super::file::sibling_path;
use anyhow::{Context, Result};
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use tessera_cluster::{SettingsFileError, SettingsSave};

/// The file, and what it is to hold.
pub(crate) struct SettingsFile {
    pub(super) path: PathBuf,
    /// The whole content, from which a damaged or deleted file is written again.
    content: Vec<u8>,
    /// How many bytes of it are on disk; `None`: the file has to be replaced.
    saved: Option<usize>,
}

impl SettingsFile {
    /// Reads the file that belongs to this nodes.conf. It need not exist.
    pub(crate) fn beside(nodes_conf: &Path) -> Result<SettingsFile> {
        // CONFIG SET dir may take the process elsewhere.
        let path = std::path::absolute(sibling_path(nodes_conf, "settings"))?;
        let content = match std::fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            read => read.with_context(|| format!("Can't read {}", path.display()))?,
        };
        Ok(SettingsFile { path, saved: Some(content.len()), content })
    }

    /// Has `load` read the content, if the file exists.
    pub(crate) fn load<T: Default>(
        &self,
        load: impl FnOnce(&[u8]) -> Result<T, SettingsFileError>,
    ) -> Result<T> {
        if !self.path.exists() {
            return Ok(T::default());
        }
        load(&self.content).map_err(|error| {
            let advice = match error {
                SettingsFileError::Damaged(_) => "Replace it with another node's copy",
                SettingsFileError::Newer(_) => "Upgrade this node",
            };
            let context = format!("Can't load {}. {advice}", self.path.display());
            anyhow::Error::new(error).context(context)
        })
    }

    /// Whether an error of [`SettingsFile::load`] says that the file is damaged.
    pub(crate) fn is_damage(error: &anyhow::Error) -> bool {
        matches!(error.downcast_ref(), Some(SettingsFileError::Damaged(_)))
    }

    /// Takes a change, which [`SettingsFile::flush`] writes.
    pub(super) fn add(&mut self, save: &SettingsSave) {
        match save {
            SettingsSave::Append(bytes) => self.content.extend(bytes),
            SettingsSave::Replace(bytes) => {
                self.content.clone_from(bytes);
                self.saved = None;
            }
        }
    }

    /// Returns when all changes are on disk.
    ///
    /// # Errors
    /// If they may not be. The next call then replaces the file.
    pub(super) fn flush(&mut self) -> io::Result<()> {
        tessera_store::assert_unlocked("the shared settings");
        match self.saved.take() {
            Some(saved) if saved == self.content.len() => {}
            Some(saved @ 1..) => self.append(saved)?,
            Some(0) | None => self.replace()?,
        }
        self.saved = Some(self.content.len());
        Ok(())
    }

    fn append(&self, from: usize) -> io::Result<()> {
        let file = File::options().write(true).open(&self.path)?;
        file.write_all_at(&self.content[from..], from as u64)?;
        file.sync_data()
    }

    fn replace(&self) -> io::Result<()> {
        let temporary = sibling_path(&self.path, "tmp");
        // A file that is there already would keep its permissions.
        let _ = std::fs::remove_file(&temporary);
        let write = || {
            let mut file =
                File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
            file.write_all(&self.content)?;
            file.sync_all()?;
            std::fs::rename(&temporary, &self.path)?;
            self.path.parent().map_or(Ok(()), tessera_platform::file::sync_directory)
        };
        write().inspect_err(|_| drop(std::fs::remove_file(&temporary)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_append_is_repaired_by_the_next_flush() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf.settings");
        let mut file = SettingsFile::beside(&dir.path().join("nodes.conf")).unwrap();
        for save in [SettingsSave::Replace(b"a".into()), SettingsSave::Append(b"b".into())] {
            file.add(&save);
            file.flush().unwrap();
        }
        assert_eq!(std::fs::read(&path).unwrap(), b"ab");
        std::fs::remove_file(&path).unwrap();
        file.add(&SettingsSave::Append(b"c".into()));
        assert!(file.flush().is_err());
        file.flush().unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"abc");
    }
}
