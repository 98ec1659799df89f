//! The rates and durations of the protocol. All nodes must agree on the rates, on [`WITNESS_NS`]
//! and on [`CONFIRMATION_NS`], so these change only with a cluster version.

pub(crate) const MILLISECOND_NS: u64 = 1_000_000;
pub(crate) const SECOND_NS: u64 = 1_000 * MILLISECOND_NS;

/// How fast or slow the oscillator of a machine may run, in parts per million.
pub const MAX_DRIFT_PPM: u64 = 200;

/// How much faster or slower than its oscillator the timekeeper may let the time run.
pub(crate) const STEERING_PPM: u64 = 500;

/// The rate at which each side of an estimate widens.
pub(crate) const WIDENING_PPM: u64 = 1_000;

// The timekeeper's oscillator and that of a reader may drift in opposite directions.
const _: () = assert!(WIDENING_PPM > STEERING_PPM + 2 * MAX_DRIFT_PPM + 1);

/// How long a node serves after a witness has confirmed its era.
pub(crate) const WITNESS_NS: u64 = SECOND_NS;

/// How long estimates last after the timekeeper has held its lease. It outlasts a failover of range
/// 0, and a cold start without several nodes waits for it.
pub(crate) const CONFIRMATION_NS: u64 = 5 * SECOND_NS;

/// Time between two questions to the timekeeper: while timestamps are handed out, and otherwise.
pub(crate) const BUSY_POLL_NS: u64 = 25 * MILLISECOND_NS;
pub(crate) const IDLE_POLL_NS: u64 = 100 * MILLISECOND_NS;

/// Time between two questions to all peers.
pub(crate) const ROUND_NS: u64 = 200 * MILLISECOND_NS;

// A witness answers in time over the longest round trip that a cluster may have.
const _: () = assert!(ROUND_NS + IDLE_POLL_NS + 500 * MILLISECOND_NS < WITNESS_NS);

/// How far a ceiling is set above the timestamp that needs it, in microseconds.
pub const CEILING_LEAD_US: u64 = 1_000_000;

/// The least step by which a ceiling rises, in microseconds. The rest of the lead is the time in
/// which the next one becomes durable.
pub(crate) const CEILING_STEP_US: u64 = CEILING_LEAD_US / 2;

/// Returns a duration on one oscillator that outlasts `duration_ns` on any other.
pub(crate) const fn outlasting_ns(duration_ns: u64) -> u64 {
    duration_ns.saturating_add(duration_ns / 64)
}

/// Returns a duration on one oscillator that ends before `duration_ns` on any other.
pub(crate) const fn within_ns(duration_ns: u64) -> u64 {
    duration_ns - duration_ns.div_ceil(64)
}

/// Returns how long it takes without a timekeeper until every node's bound exceeds `bound_us`.
/// Nodes that exchange estimates keep the lower side of the fastest oscillator and the upper side
/// of the slowest.
pub(crate) const fn horizon_ns(bound_us: u64) -> u64 {
    bound_us.saturating_mul(SECOND_NS / (WIDENING_PPM - MAX_DRIFT_PPM))
}
