//! A disk that does what disks do at their worst, for tests.
//!
//! Writes stay in memory until a sync puts them on disk. At a crash ([`SimulatedDisk::crash`]) each
//! file keeps a prefix of its unsynced data, torn at any byte and perhaps followed by zeros. Any
//! subset of a directory's unsynced changes may survive, but changes to one name keep their order.
//! A failed sync drops the unwritten data, as Linux does, and a later sync does not report the
//! loss.
//!
//! Not simulated: holes. A file system may write a later page of one file before an earlier one. A
//! hole within an argument cannot be told from zeros that belong there; the format has no checksum.
//!
//! Everything is a function of the seed and the calls.

mod content;
mod names;

use crate::disk::{Disk, DiskFile, dir_of};
use content::Content;
use names::{NameChange, Names};
use std::io::{Cursor, Error, ErrorKind, Result};
use std::sync::{Arc, Mutex, MutexGuard};

/// How often calls fail, in a thousand.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Faults {
    /// Writes that write less than they were given.
    pub short_writes: u32,
    /// Writes for which there is no room.
    pub no_room: u32,
    /// Calls that fail for no good reason: any that changes something.
    pub errors: u32,
}

/// A source of chance (SplitMix64).
#[derive(Clone, Debug)]
pub(crate) struct Chance(u64);

impl Chance {
    /// A number below `end`.
    pub(crate) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((bits ^ (bits >> 31)) % end.max(1) as u64) as usize
    }

    fn in_thousand(&mut self, count: u32) -> bool {
        self.below(1000) < count as usize
    }
}

/// The disk. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct SimulatedDisk {
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    chance: Chance,
    faults: Faults,
    /// The number of modifying calls left until the program ends.
    calls_left: Option<u64>,
    is_down: bool,
    /// Raised by each crash; what was opened before is closed.
    boot: u64,
    files: Vec<Content>,
    names: Names,
}

impl SimulatedDisk {
    /// An empty disk without faults.
    pub fn new(seed: u64) -> SimulatedDisk {
        let state = State {
            chance: Chance(seed),
            faults: Faults::default(),
            calls_left: None,
            is_down: false,
            boot: 0,
            files: Vec::new(),
            names: Names::default(),
        };
        SimulatedDisk { state: Arc::new(Mutex::new(state)) }
    }

    /// From now on calls fail so often.
    pub fn set_faults(&self, faults: Faults) {
        self.state().faults = faults;
    }

    /// The program ends within the call that comes after so many others that change something, or
    /// never.
    pub fn end_after(&self, calls: Option<u64>) {
        self.state().calls_left = calls;
    }

    /// Whether the program has ended so. Then every call fails until [`SimulatedDisk::crash`] or
    /// [`SimulatedDisk::kill`].
    pub fn is_down(&self) -> bool {
        self.state().is_down
    }

    /// The machine crashes and starts again: what is not on disk is lost, wholly or in part.
    pub fn crash(&self) {
        let mut state = self.state();
        let state = &mut *state;
        state.files.iter_mut().for_each(|file| file.crash(&mut state.chance));
        state.names.crash(&mut state.chance);
        state.restart();
    }

    /// The program is killed and starts again, and the system goes on: all is as it was seen last.
    pub fn kill(&self) {
        self.state().restart();
    }

    /// Whether programs see bytes, in some file, that no sync will put on disk: those that a failed
    /// sync has dropped. A program that starts then and reads them cannot know.
    pub fn has_lost(&self) -> bool {
        self.state().files.iter().any(Content::has_lost)
    }

    /// A file that is there and on disk, with its directory.
    pub fn put(&self, name: &str, bytes: &[u8]) {
        let mut state = self.state();
        let file = state.files.len();
        state.files.push(Content::on_disk(bytes.to_vec()));
        state.names.put(name, file);
    }

    /// The content of a file, if it is there.
    pub fn content(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state();
        state.names.find(name).map(|file| state.files[file].bytes().to_vec())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder has panicked")
    }
}

impl State {
    fn restart(&mut self) {
        self.is_down = false;
        self.calls_left = None;
        self.boot += 1;
    }

    /// Before each call that changes something. The error, if it fails; `Some(Err)` within means
    /// that the power fails now, when the call may have had its effect or not.
    fn begin(&mut self) -> Result<()> {
        self.check_power()?;
        match &mut self.calls_left {
            Some(0) => {
                self.is_down = true;
                return Ok(());
            }
            Some(left) => *left -= 1,
            None => {}
        }
        let is_error = self.chance.in_thousand(self.faults.errors);
        if is_error { Err(Error::other("simulated I/O error")) } else { Ok(()) }
    }

    fn check_power(&self) -> Result<()> {
        if self.is_down { Err(Error::other("the power has failed")) } else { Ok(()) }
    }

    /// After the effect of a call: if the power has failed within it, nobody hears of its success.
    fn end(&mut self) -> Result<()> {
        self.check_power()
    }

    /// Whether a call takes effect: always, or by chance if the power fails within it.
    fn takes_effect(&mut self) -> bool {
        !self.is_down || self.chance.below(2) == 0
    }

    fn find(&self, name: &str) -> Result<usize> {
        self.check_power()?;
        self.names.find(name).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn change_names(&mut self, change: NameChange) -> Result<()> {
        self.check_power()?;
        let begun = self.begin();
        // A call that fails may have had its effect, as on a file system behind a network.
        let has_effect = match begun {
            Ok(()) => self.takes_effect(),
            Err(_) => self.chance.below(2) == 0,
        };
        if has_effect {
            self.names.change(change);
        }
        begun?;
        self.end()
    }
}

impl Disk for SimulatedDisk {
    type File = SimulatedFile;
    type Reader = Cursor<Vec<u8>>;

    fn create(&self, name: &str) -> Result<SimulatedFile> {
        let mut state = self.state();
        let dir = dir_of(name);
        if !state.names.has_dir(dir) {
            return Err(ErrorKind::NotFound.into());
        }
        state.begin()?;
        let file = match state.names.find(name) {
            Some(file) => {
                state.files[file].truncate(0);
                file
            }
            None => {
                state.files.push(Content::default());
                let file = state.files.len() - 1;
                state.names.change(NameChange::Link { name: name.to_owned(), file });
                file
            }
        };
        state.end()?;
        Ok(SimulatedFile { disk: self.clone(), file, boot: state.boot })
    }

    fn append(&self, name: &str) -> Result<SimulatedFile> {
        let state = self.state();
        let file = state.find(name)?;
        Ok(SimulatedFile { disk: self.clone(), file, boot: state.boot })
    }

    fn read(&self, name: &str, from: u64) -> Result<Cursor<Vec<u8>>> {
        let state = self.state();
        let file = state.find(name)?;
        let bytes = state.files[file].bytes();
        Ok(Cursor::new(bytes.get(from as usize..).unwrap_or_default().to_vec()))
    }

    fn len(&self, name: &str) -> Result<u64> {
        let state = self.state();
        let file = state.find(name)?;
        Ok(state.files[file].bytes().len() as u64)
    }

    fn rename(&self, from: &str, to: &str) -> Result<()> {
        let mut state = self.state();
        let file = state.find(from)?;
        if !state.names.has_dir(dir_of(to)) {
            return Err(ErrorKind::NotFound.into());
        }
        let (from, to) = (from.to_owned(), to.to_owned());
        state.change_names(NameChange::Rename { from, to, file })
    }

    fn remove(&self, name: &str) -> Result<()> {
        let mut state = self.state();
        state.find(name)?;
        state.change_names(NameChange::Unlink { name: name.to_owned() })
    }

    fn list(&self, dir: &str) -> Result<Vec<String>> {
        let state = self.state();
        state.check_power()?;
        Ok(state.names.list(dir))
    }

    fn create_dir(&self, dir: &str) -> Result<()> {
        let mut state = self.state();
        state.check_power()?;
        if state.names.has_dir(dir) {
            return Ok(());
        }
        state.change_names(NameChange::Dir { name: dir.to_owned() })
    }

    fn sync_dir(&self, dir: &str) -> Result<()> {
        let mut state = self.state();
        if !state.names.has_dir(dir) {
            return Err(ErrorKind::NotFound.into());
        }
        state.begin()?;
        if state.takes_effect() {
            state.names.sync(dir);
        }
        state.end()
    }
}

/// An open file of a [`SimulatedDisk`].
#[derive(Debug)]
pub struct SimulatedFile {
    disk: SimulatedDisk,
    file: usize,
    boot: u64,
}

impl SimulatedFile {
    fn state(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        if state.boot == self.boot {
            Ok(state)
        } else {
            Err(Error::other("the file was opened before the crash"))
        }
    }
}

impl DiskFile for SimulatedFile {
    fn write(&mut self, bytes: &[u8]) -> Result<usize> {
        let mut state = self.state()?;
        state.begin()?;
        let faults = state.faults;
        if !state.is_down && state.chance.in_thousand(faults.no_room) {
            return Err(ErrorKind::StorageFull.into());
        }
        let is_short = state.is_down || state.chance.in_thousand(faults.short_writes);
        let count = if is_short { state.chance.below(bytes.len() + 1) } else { bytes.len() };
        // A short write writes something.
        let count = count.max(bytes.len().min(1));
        state.files[self.file].write(&bytes[..count]);
        state.end()?;
        Ok(count)
    }

    fn sync(&mut self) -> Result<()> {
        let mut state = self.state()?;
        let state = &mut *state;
        if let Err(error) = state.begin() {
            if !state.is_down {
                state.files[self.file].fail_sync(&mut state.chance);
            }
            return Err(error);
        }
        if state.takes_effect() {
            state.files[self.file].sync();
        }
        state.end()
    }

    fn duplicate(&self) -> Result<SimulatedFile> {
        drop(self.state()?);
        Ok(SimulatedFile { disk: self.disk.clone(), file: self.file, boot: self.boot })
    }

    fn truncate(&mut self, len: u64) -> Result<()> {
        let mut state = self.state()?;
        state.begin()?;
        if state.takes_effect() {
            state.files[self.file].truncate(len as usize);
        }
        state.end()
    }
}
