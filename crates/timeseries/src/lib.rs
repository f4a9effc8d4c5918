//! Time series, their commands and label queries.
