//! Sparse arrays and their commands.
