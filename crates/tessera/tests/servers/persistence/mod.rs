//! The data on disk: restarts, crashes, damaged files and the default settings.

mod crashes;
mod data_files;
mod defaults;
mod restarts;
