//! The end of a run with SQL.

use crate::{Violation, World};

const SESSIONS_END: &str = "SQL works again after the faults";

/// Time limit for the last statements and the last audit. A read may wait for two minutes.
const END_US: u64 = 200_000_000;

/// Runs a cluster without faults until all its sessions have ended, and checks their history.
pub(crate) fn await_sql(world: &mut World) -> Result<(), Violation> {
    let has_ended = |world: &World| world.sql.as_ref().is_none_or(|load| load.has_ended());
    world.wait_for(END_US, has_ended);
    world.violation.take().map_or(Ok(()), Err)?;
    if !has_ended(world) {
        let detail = format!("a session or the operator still runs after {} s", END_US / 1_000_000);
        return Err(Violation { invariant: SESSIONS_END, detail });
    }
    world.sql.as_ref().map_or(Ok(()), |load| load.check_history())
}
