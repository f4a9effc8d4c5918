//! Each headline feature of the README, end to end with real processes.
//!
//! These tests are in the quick tier. They need no peer and no privilege, and they must pass on a
//! busy machine, so they wait for conditions and measure no time.

#[path = "../common/mod.rs"]
mod common;

mod bloom;
mod cluster;
mod module_types;
mod sentinel;
mod server;
mod up;

use std::process::{Command, Stdio};

/// Runs `tessera` with the words of a line, and returns its output. It must succeed.
#[track_caller]
fn tessera(dir: &std::path::Path, line: &str) -> String {
    let mut command = Command::new(common::TESSERA);
    command.args(line.split(' ')).current_dir(dir).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim_end().to_owned()
}
