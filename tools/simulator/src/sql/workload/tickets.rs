//! Sessions that number tickets under an advisory lock.
//!
//! The read of the last number and the insert of the next one are transactions of their own, so
//! only the lock keeps two tickets from having the same number.

use super::connection::{Connection, Result};

const LOCK: u32 = 1;

/// A cut that outlasts the lease of a lock, and the takeover by another session.
const LONG_CUT_US: u64 = 18_000_000;

/// One insert in this many is cut off, as far as the run has the time for that.
const CUT_INSERTS: u8 = 24;

/// Issues one ticket. After an error, the session may still have the lock, and must end.
pub(super) async fn issue(connection: &mut Connection) -> Result<()> {
    connection.run("SELECT pg_advisory_lock($1)", &[&LOCK]).await?;
    let last = connection.run("SELECT coalesce(max(number), 0) FROM tickets", &[]).await?;
    let (id, number) = (connection.workload.unique_number(), last.numbers(0)[0] + 1);
    let has_time = connection.machine.now_us() + LONG_CUT_US < connection.workload.end_us;
    if has_time && connection.random.u8(..CUT_INSERTS) == 0 {
        connection.machine.cut_off_for(LONG_CUT_US);
    }
    connection.run("INSERT INTO tickets VALUES ($1, $2)", &[&id, &number]).await?;
    connection.run("SELECT pg_advisory_unlock($1)", &[&LOCK]).await.map(drop)
}
