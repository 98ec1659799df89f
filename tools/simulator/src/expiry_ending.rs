//! The end of a run with expiry.

use palisade_wire::ReadKind;

use crate::{Violation, World, invariants::Expiries};

/// Time limit for everything to expire once the holders have stopped.
const EXPIRE_US: u64 = 30_000_000;

/// Abandons the leases of a healed cluster, and checks that everything expires.
pub(crate) fn await_expiry(world: &mut World) -> Result<(), Violation> {
    let Some(load) = &mut world.expiry else { return Ok(()) };
    load.abandon_leases();
    let deadline_us = world.now_us + EXPIRE_US;
    loop {
        world.run_for(1_000_000);
        let rows = world.rows(ReadKind::Latest);
        world.violation.take().map_or(Ok(()), Err)?;
        let model = world.expiry.as_ref().expect("it was there above").model();
        let unexpired = model.unexpired().map_or(rows, |it| Err(format!("{it} is left")));
        let checked = match unexpired {
            Ok(rows) => model.check_rows(&rows),
            Err(detail) => Err((Expiries::IN_THE_END, detail)),
        };
        if checked.is_ok() || world.now_us >= deadline_us {
            return checked.map_err(|(invariant, detail)| Violation { invariant, detail });
        }
    }
}
