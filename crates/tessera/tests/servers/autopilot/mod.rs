//! Autopilot and its tools, on real processes.

mod restart;
