//! Vector sets and their commands.
