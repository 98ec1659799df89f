//! The clocks of a cluster without its shards, which makes runs cheap enough for many seeds.
//!
//! The clocks are those of production, with its constants. The lease of range 0 is an adversary: it
//! passes from one voter to any other at any moment, also across a partition. The runs of whole
//! clusters have the same clocks under the real lease.

mod clocks;
mod faults;
pub(crate) mod machine;

use palisade_replication::Planted;
use palisade_timekeeping::TimeFault;

use crate::{Violation, panics::catch_panic, parameters::stream};
use clocks::Clocks;

/// Runs the clocks of a cluster under faults, then through a cold start, and then with broken
/// oscillators. Returns the number of readings by which a node could have served.
///
/// # Errors
/// The first violation. The same seed fails again.
pub fn simulate_time(seed: u64, planted: Planted<TimeFault>) -> Result<u64, Violation> {
    catch_panic(|| {
        let mut clocks = Clocks::draw(seed, planted);
        let mut random = stream(seed, "faults");
        faults::inject(&mut clocks, &mut random)?;
        faults::heal(&mut clocks)?;
        faults::start_cold(&mut clocks, &mut random)?;
        faults::heal(&mut clocks)?;
        faults::break_clock(&mut clocks, &mut random)?;
        faults::drift_timekeeper(&mut clocks, &mut random)?;
        Ok(clocks.readings)
    })
}
