//! The system calls that differ between Linux and macOS. No other crate of the program makes them.
//!
//! Where Linux has a faster or safer call than POSIX, a function has two bodies. `cfg(portable)`
//! selects the one that macOS uses. The feature `portable` selects it on Linux too, which is how it
//! is tested. [`os`] holds what has no portable form, with a module for each system.
//!
//! Not here: calls that work alike on both systems. Other crates make those themselves.

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
compile_error!("Tessera runs on Linux and macOS only");

pub mod file;
pub mod huge_pages;
pub mod memory;
pub mod mutex;
pub mod os;
pub mod poll;
pub mod process;
pub mod socket;
