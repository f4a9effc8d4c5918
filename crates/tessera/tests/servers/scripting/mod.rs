//! Scripts and functions: slow ones, their undo log and their memory.

mod memory;
mod scripts;
mod undo;
