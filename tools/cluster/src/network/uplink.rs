//! The bandwidth that all connections of a node share.
//!
//! A connection reserves the uplink for one quantum, and reads the next one when that has left. So
//! busy connections take turns, and a heartbeat waits for one quantum of each at most.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The payload of a TCP packet on Ethernet.
pub(super) const PACKET_BYTES: usize = 1448;

/// The most that a connection reads at once.
pub(super) const MAX_QUANTUM_BYTES: usize = 128 << 10;

/// The sending side of a node's network interface.
#[derive(Debug, Default)]
pub(super) struct Uplink(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    limit_bytes_per_s: Option<u64>,
    /// When the last reserved byte leaves.
    busy_until: Option<Instant>,
    sent_bytes: u64,
}

impl Uplink {
    pub(super) fn set_limit(&self, bytes_per_s: Option<u64>) {
        self.0.lock().limit_bytes_per_s = bytes_per_s;
    }

    pub(super) fn sent_bytes(&self) -> u64 {
        self.0.lock().sent_bytes
    }

    /// Returns the bytes that leave in a millisecond, and at least a packet.
    pub(super) fn quantum_bytes(&self) -> usize {
        let per_ms = self.0.lock().limit_bytes_per_s.unwrap_or(u64::MAX) / 1_000;
        per_ms.clamp(PACKET_BYTES as u64, MAX_QUANTUM_BYTES as u64) as usize
    }

    /// Queues bytes that may leave from `ready` on. Returns when the last of them has left, or
    /// `None` if there is no limit.
    pub(super) fn reserve(&self, bytes: usize, ready: Instant) -> Option<Instant> {
        let mut state = self.0.lock();
        state.sent_bytes += bytes as u64;
        let takes = Duration::from_nanos(bytes as u64 * 1_000_000_000 / state.limit_bytes_per_s?);
        state.busy_until = Some(state.busy_until.map_or(ready, |busy| busy.max(ready)) + takes);
        state.busy_until
    }
}
