//! The metrics of statements.

use std::{fmt, time::Duration};

use palisade_sql::{Code, Error, MemoryMeter, SpillUsage};
use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder, NoLabelSet},
    metrics::{
        MetricType,
        counter::Counter,
        family::Family,
        gauge::Gauge,
        histogram::{Histogram, exponential_buckets},
    },
    registry::Registry,
};

type Label = [(&'static str, &'static str); 1];

const KINDS: [(&str, &str); 7] = [
    ("SELECT", "select"),
    ("INSERT", "insert"),
    ("UPDATE", "update"),
    ("DELETE", "delete"),
    ("COPY", "copy"),
    ("COMMIT", "commit"),
    ("", "other"),
];

/// The metrics of a listener. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    durations: [Histogram; KINDS.len()],
    errors: Family<Label, Counter>,
    pub(crate) replays: Counter,
    pub(crate) connections: Gauge,
}

impl Metrics {
    /// Registers the metrics.
    pub fn new(registry: &mut Registry) -> Self {
        let family = Family::<Label, Histogram, fn() -> Histogram>::new_with_constructor(|| {
            Histogram::new(exponential_buckets(0.000_1, 4.0, 10))
        });
        let durations = KINDS.map(|(_, kind)| family.get_or_create(&[("kind", kind)]).clone());
        let metrics = Self {
            durations,
            errors: Family::default(),
            replays: Counter::default(),
            connections: Gauge::default(),
        };
        // A family without a series is not shown.
        _ = metrics.errors.get_or_create(&[("code", Code::SerializationFailure.as_str())]);
        let registry = registry.sub_registry_with_prefix("palisade_sql");
        registry.register(
            "statement_seconds",
            "Duration of the statements that have succeeded",
            family,
        );
        registry.register(
            "errors",
            "Errors that clients have received, by SQLSTATE",
            metrics.errors.clone(),
        );
        registry.register("replays", "Transactions that were run again", metrics.replays.clone());
        registry.register("connections", "Open connections", metrics.connections.clone());
        metrics
    }

    /// Registers the metrics of the memory. Returns that of its limit, which the caller sets.
    pub fn register_memory(registry: &mut Registry, meter: MemoryMeter) -> Gauge {
        let (registry, limit) =
            (registry.sub_registry_with_prefix("palisade_sql"), Gauge::default());
        registry.register("memory_bytes", "Memory that the sessions use", UsedMemory(meter));
        registry.register("memory_limit_bytes", "Memory that they may use", limit.clone());
        limit
    }

    /// Registers the metrics of the spills. Returns that of their limit, which the caller sets.
    pub fn register_spills(registry: &mut Registry, usage: &SpillUsage) -> Gauge {
        let registry = registry.sub_registry_with_prefix("palisade_sql");
        let limit = Gauge::default();
        let (held, written) = (HeldSpills(usage.clone()), WrittenSpills(usage.clone()));
        registry.register("spill_bytes", "Size of the temporary files of statements", held);
        registry.register("spill_limit_bytes", "Size that those files may have", limit.clone());
        registry.register("spilled_bytes", "Bytes that were written to those files", written);
        limit
    }

    pub(crate) fn record(&self, tag: &str, duration: Duration) {
        let kind =
            KINDS.iter().position(|it| tag.starts_with(it.0)).expect("the last one fits all");
        self.durations[kind].observe(duration.as_secs_f64());
    }

    pub(crate) fn count(&self, error: &Error) {
        self.errors.get_or_create(&[("code", error.code.as_str())]).inc();
    }
}

/// A gauge that is measured for each scrape.
#[derive(Debug)]
struct UsedMemory(MemoryMeter);

impl EncodeMetric for UsedMemory {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&((self.0.used_bytes)() as i64))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

/// A gauge of the bytes that are spilled now.
#[derive(Debug)]
struct HeldSpills(SpillUsage);

impl EncodeMetric for HeldSpills {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&(self.0.held_bytes() as i64))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

/// A counter of the bytes that were ever spilled.
#[derive(Debug)]
struct WrittenSpills(SpillUsage);

impl EncodeMetric for WrittenSpills {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_counter::<NoLabelSet, _, u64>(&self.0.written_bytes(), None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Counter
    }
}
