//! The current program loads the files of every release. README.md describes the files.

#[path = "../common/mod.rs"]
mod common;

mod cluster;
mod fixture;
mod managed;
mod moves;
mod standalone;
