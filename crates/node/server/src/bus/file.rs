//! nodes.conf on disk: locked by its node, replaced as a whole.
//!
//! For a moment a newer content may be in the journal only (`journal.rs`).

use super::journal::Journal;
use anyhow::{Context, Result, bail};
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

/// The ending of the journal's name.
const JOURNAL: &str = "journal";

/// The file of this node. The lock lies on a file beside it, since the file itself is replaced at
/// every save. It covers the file of the shared settings too.
pub(crate) struct NodesFile {
    path: PathBuf,
    _lock: File,
    /// `None`: it could not be made, so every save replaces the file.
    journal: Option<Journal>,
    /// The file's content, as it was read or written last; `None`: there is no file.
    content: Option<String>,
}

impl NodesFile {
    /// Opens and locks the file; gives its content if it exists. A content from the journal is
    /// told in `warnings`.
    ///
    /// # Errors
    /// If another process has it, or it cannot be read or written.
    pub(crate) fn open(
        path: &Path,
        warnings: &mut Vec<String>,
    ) -> Result<(NodesFile, Option<String>)> {
        // CONFIG SET dir may take the process elsewhere.
        let path = &*std::path::absolute(path)?;
        let lock_path = sibling_path(path, "lock");
        let lock = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&lock_path)
            .with_context(|| format!("Can't open {} in order to lock it", lock_path.display()))?;
        // Redis locks the file itself. A copy of its configuration may name that file.
        // A shared lock finds that out too, and NFS grants no other on a file opened for reading.
        let is_free = || File::open(path).map_or(Ok(()), |file| file.try_lock_shared());
        match lock.try_lock().and_then(|()| is_free()) {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => bail!(
                "Sorry, the cluster configuration file {} is already used by a different Cluster node. Please \
                 make sure that different nodes use different cluster configuration files.",
                path.display()
            ),
            Err(TryLockError::Error(error)) => {
                bail!("Impossible to lock {}: {error}", lock_path.display())
            }
        }
        let content = match crate::system::sources::read_text(path) {
            // Only names can be other than ASCII, and a name is no reason not to start.
            Ok(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => {
                return Err(error).with_context(|| {
                    format!("Loading the cluster node config from {}", path.display())
                });
            }
        };
        let journal_path = sibling_path(path, JOURNAL);
        let (journal, newer) = Journal::open(&journal_path)
            .with_context(|| format!("Can't read {}", journal_path.display()))?
            .unzip();
        // The node's first save is durable, and syncs the directory for the journal too.
        let journal = journal.or_else(|| Journal::create(&journal_path).ok());
        let file =
            NodesFile { path: path.to_owned(), _lock: lock, journal, content: content.clone() };
        let content = content.map(|content| match newer.flatten() {
            Some(newer) if supersedes(&newer, &content) => {
                warnings.push(format!(
                    "This node has ended before nodes.conf had its last change. It continues from \
                     {}, and replaces {} with that.",
                    journal_path.display(),
                    path.display()
                ));
                newer
            }
            _ => content,
        });
        Ok((file, content))
    }

    /// Puts a content on disk in the fastest way. [`NodesFile::save`] is to follow soon.
    ///
    /// # Errors
    /// If the journal does not take it, or if a restart would prefer the file.
    pub(crate) fn save_in_journal(&mut self, text: &str) -> std::io::Result<()> {
        tessera_store::assert_unlocked("nodes.conf");
        if !self.content.as_ref().is_some_and(|content| supersedes(text, content)) {
            return Err(ErrorKind::InvalidInput.into());
        }
        self.journal.as_mut().ok_or(ErrorKind::NotFound)?.write(text)
    }

    /// Replaces the content: a new file is written, synced and renamed over the old one.
    /// `durable`: return only when the rename is on disk too.
    ///
    /// # Errors
    /// If the content may not be the one that counts at the next start. The file is always whole.
    pub(crate) fn save(&mut self, text: &str, durable: bool) -> Result<()> {
        tessera_store::assert_unlocked("nodes.conf");
        let temporary = sibling_path(&self.path, &format!("tmp-{}", std::process::id()));
        // The file takes the journal's promises over.
        let durable = durable || self.journal.as_ref().is_some_and(Journal::has_text);
        let write = || -> std::io::Result<()> {
            let mut file = File::create(&temporary)?;
            file.write_all(text.as_bytes())?;
            // A power failure may keep the rename and lose a content that was not synced.
            file.sync_all()?;
            std::fs::rename(&temporary, &self.path)?;
            if durable {
                self.sync_directory()?;
            }
            Ok(())
        };
        write()
            .inspect_err(|_| drop(std::fs::remove_file(&temporary)))
            .inspect(|()| self.content = Some(text.to_owned()))
            .and_then(|()| self.empty_journal())
            .with_context(|| format!("Could not save {}", self.path.display()))
    }

    /// Empties the journal. A journal that cannot be written is removed.
    fn empty_journal(&mut self) -> std::io::Result<()> {
        let journal = self.journal.as_mut().filter(|journal| journal.has_text());
        if journal.is_some_and(|journal| journal.empty().is_err()) {
            match std::fs::remove_file(sibling_path(&self.path, JOURNAL)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                _ => self.sync_directory()?,
            }
            self.journal = None;
        }
        Ok(())
    }

    fn sync_directory(&self) -> std::io::Result<()> {
        // The path is absolute, so it has a parent.
        self.path.parent().map_or(Ok(()), tessera_platform::file::sync_directory)
    }
}

/// Whether the journal's text is a later state than the file's. The file may be another node's by
/// now, or a server without journals may have gone on with it. A power failure may have emptied it,
/// or filled it with zeros.
fn supersedes(journal: &str, file: &str) -> bool {
    let is_behind = |name| variable(journal, name) < variable(file, name);
    let is_stale = is_behind("currentEpoch") || is_behind("lastVoteEpoch");
    file.bytes().all(|byte| byte == 0) || own_name(journal) == own_name(file) && !is_stale
}

/// The number behind a name in the line `vars` of a nodes.conf.
fn variable(text: &str, name: &str) -> Option<u64> {
    let vars = text.lines().find(|line| line.starts_with("vars "))?;
    vars.split_ascii_whitespace().skip_while(|word| *word != name).nth(1)?.parse().ok()
}

/// The name of the node that a nodes.conf belongs to.
fn own_name(text: &str) -> Option<&str> {
    text.lines().find_map(|line| {
        let mut fields = line.split_ascii_whitespace();
        let (name, flags) = (fields.next()?, fields.nth(1)?);
        flags.split(',').any(|flag| flag == "myself").then_some(name)
    })
}

/// A file beside this one: its whole name with one more ending, so that no two nodes' files share
/// it.
pub(super) fn sibling_path(path: &Path, ending: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(ending);
    PathBuf::from(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(path: &Path) -> Result<(NodesFile, Option<String>)> {
        NodesFile::open(path, &mut Vec::new())
    }

    #[test]
    fn names_that_differ_in_their_ending_only_are_two_nodes() {
        let dir = tempfile::tempdir().unwrap();
        let _first = open(&dir.path().join("nodes.1")).unwrap();
        assert!(open(&dir.path().join("nodes.2")).is_ok());
    }

    #[test]
    fn the_file_of_a_running_redis_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        let redis = std::fs::File::create(&path).unwrap();
        redis.lock().unwrap();
        assert!(open(&path).is_err());
        drop(redis);
        assert!(open(&path).is_ok());
    }

    #[test]
    fn one_node_one_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        let (mut file, content) = open(&path).unwrap();
        assert_eq!(content, None);
        file.save("vars currentEpoch 0 lastVoteEpoch 0\n", true).unwrap();
        let error = open(&path).err().unwrap().to_string();
        assert!(error.contains("already used by a different Cluster node"), "{error}");
        drop(file);
        let (_, content) = open(&path).unwrap();
        assert_eq!(content.as_deref(), Some("vars currentEpoch 0 lastVoteEpoch 0\n"));
    }

    #[test]
    fn the_journal_counts_until_the_file_has_caught_up_or_has_gone_its_own_way() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        let start = || open(&path).unwrap();
        let conf = |name, epoch, vote| {
            format!("{name} :0 myself,master -\nvars currentEpoch {epoch} lastVoteEpoch {vote}\n")
        };
        let [old, new, edited] = [conf("a", 9, 1), conf("a", 10, 1), conf("a", 9, 0)];
        start().0.save(&old, true).unwrap();
        start().0.save_in_journal(&new).unwrap();
        for outdated in [&old, &edited, "", "\0\0\0"] {
            std::fs::write(&path, outdated).unwrap();
            assert_eq!(start().1.as_ref(), Some(&new));
        }
        for other in [conf("b", 1, 1), conf("a", 11, 1), conf("a", 10, 10)] {
            std::fs::write(&path, &other).unwrap();
            assert_eq!(start().1, Some(other));
        }
        std::fs::remove_file(&path).unwrap();
        assert_eq!(start().1, None);

        start().0.save(&new, false).unwrap();
        std::fs::write(&path, &edited).unwrap();
        assert_eq!(start().1, Some(edited));
    }

    #[test]
    #[cfg(target_os = "linux")] // macOS has no /dev/full.
    fn a_journal_that_cannot_be_written_is_given_up() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        std::os::unix::fs::symlink("/dev/full", sibling_path(&path, JOURNAL)).unwrap();
        std::fs::write(&path, "").unwrap();
        let (mut file, _) = open(&path).unwrap();
        file.save_in_journal("first").unwrap_err();
        file.save("first", true).unwrap();
        assert!(!sibling_path(&path, JOURNAL).exists());
    }

    #[test]
    fn a_name_in_another_encoding_does_not_keep_a_node_from_starting() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        std::fs::write(&path, b"h\xe9llo\n\0\0").unwrap();
        let (_file, content) = open(&path).unwrap();
        assert_eq!(content.as_deref(), Some("h\u{fffd}llo\n\0\0"));
    }

    #[test]
    fn a_write_that_fails_leaves_nothing_behind() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("nodes.conf");
        let (mut file, _) = open(&path).unwrap();
        // A directory in its place: the new file is written, and cannot take that place.
        std::fs::create_dir_all(path.join("inside")).unwrap();
        file.save("vars currentEpoch 0 lastVoteEpoch 0\n", true).unwrap_err();
        let names = std::fs::read_dir(dir.path()).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<_> = names.collect();
        names.sort();
        assert_eq!(names, ["nodes.conf", "nodes.conf.journal", "nodes.conf.lock"]);
    }
}
