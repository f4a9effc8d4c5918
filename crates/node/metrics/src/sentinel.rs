//! The metrics of the Sentinel role. A server has none.

use super::MetricValue::{Nothing, Whole};
use super::{Metric, MetricValue, Metrics, Source, Unit};
use tessera_sentinel::Status;

fn of(source: &Source<'_>, number: impl Fn(&Status) -> usize) -> MetricValue {
    source.status.sentinel.as_ref().map_or(Nothing, |status| Whole(number(status) as u64))
}

/// The watched primaries, TILT mode, and scripts.
pub const SENTINEL: Metrics = &[
    Metric::gauge("sentinel_masters", "Monitored primaries.", |source| {
        of(source, |it| it.primaries.len())
    })
    .exported("sentinel_masters"),
    Metric::flag("sentinel_tilt", "Whether the Sentinel is in TILT mode.", |source| {
        of(source, |it| it.tilt_seconds.is_some().into())
    })
    .exported("sentinel_tilt"),
    Metric::gauge("sentinel_tilt_since_seconds", "The time in TILT mode, or -1.", |source| {
        let status = source.status.sentinel.as_ref();
        status.map_or(Nothing, |it| MetricValue::seconds(it.tilt_seconds))
    })
    .unit(Unit::Seconds),
    Metric::counter("sentinel_total_tilt", "Times TILT mode was entered.", |source| {
        of(source, |it| it.tilts as usize)
    }),
    Metric::gauge("sentinel_running_scripts", "Running scripts.", |source| {
        of(source, |it| it.running_scripts)
    })
    .exported("sentinel_running_scripts"),
    Metric::gauge("sentinel_scripts_queue_length", "Running and queued scripts.", |source| {
        of(source, |it| it.queued_scripts)
    })
    .exported("sentinel_scripts_queue_length"),
    Metric::gauge("sentinel_simulate_failure_flags", "Enabled crash simulations.", |source| {
        of(source, |it| it.simulated_failures.into())
    })
    .exported("sentinel_simulate_failure_flags"),
    Metric::gauge("sentinel_masters_down", "Primaries that appear down.", |source| {
        of(source, |it| it.primaries.iter().filter(|primary| primary.state != "ok").count())
    }),
];
