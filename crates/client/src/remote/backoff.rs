//! The pauses between tries to connect.
//!
//! A login costs a live node a TLS handshake and an audit record. So the pauses grow while a node
//! refuses logins, and while gateways find a node down.

use std::{cell::Cell, time::Duration};

use tokio::time::Instant;

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// The number of costly tries that have failed in a row.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Cell<u32>);

impl Backoff {
    /// Returns the pause after a try. It doubles with each costly one, and is shortened by up to a
    /// half at random, so that clients that have failed together retry apart.
    pub(crate) fn pause_after(&self, was_costly: bool) -> Duration {
        self.0.set(if was_costly { self.0.get().saturating_add(1) } else { 0 });
        let longest = (FIRST_PAUSE * 2_u32.saturating_pow(self.0.get())).min(MAX_PAUSE);
        longest.mul_f64(1.0 - fastrand::f64() / 2.0).max(FIRST_PAUSE)
    }
}

/// Paces the tries through gateways for all shards of one node. One shard probes, and the others
/// follow its success.
#[derive(Debug, Default)]
pub(crate) struct GatewayTurns {
    has_tunnel: Cell<bool>,
    due: Cell<Option<Instant>>,
    backoff: Backoff,
}

impl GatewayTurns {
    /// Returns true if the caller may ask the gateways now.
    pub(crate) fn take(&self, now: Instant) -> bool {
        let is_due = self.due.get().is_none_or(|due| due <= now);
        if is_due {
            self.due.set(Some(now + self.backoff.pause_after(true)));
        }
        is_due || self.has_tunnel.get()
    }

    pub(crate) fn opened(&self, is_tunnel: bool) {
        self.has_tunnel.set(is_tunnel);
        self.backoff.0.set(0);
    }

    /// Records that no gateway has reached a shard.
    pub(crate) fn failed(&self) {
        self.has_tunnel.set(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_shard_probes_a_dead_node_and_all_follow_a_tunnel() {
        let (turns, start) = (GatewayTurns::default(), Instant::now());
        let tries =
            |round: u32| (0..32).filter(|_| turns.take(start + FIRST_PAUSE * round)).count();
        let in_a_minute: usize = (0..1_200).map(tries).sum();
        assert!((60..=125).contains(&in_a_minute), "{in_a_minute}");
        turns.opened(true);
        assert_eq!(tries(1_200), 32);
        turns.failed();
        assert_eq!(tries(1_200), 0);
    }
}
