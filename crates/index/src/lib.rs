//! Search indexes: definitions, the query language, matching and scoring.
