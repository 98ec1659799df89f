//! The clients at the nodes. Each logs in, works for a while in its role, and logs in again.

use palisade_sql::Code;

use super::{
    audit,
    connection::{Connection, READ_COMMITTED, Result, SERIALIZABLE},
    counters, families, lists, migrations, queues, read_committed, schema,
    thread::Thread,
    tickets,
};
use crate::sql_role::SqlRole;

/// The interval at which a client looks whether the next epoch has begun.
const EPOCH_LOOK_US: u64 = 10_000;

/// The most transactions of one session.
const MAX_TRANSACTIONS: u32 = 100;

/// The average pause between a change of the schema and its audit, and before the next change.
const SCHEMA_PAUSE_US: u64 = 120_000;

/// The average pause between two tickets.
const TICKET_PAUSE_US: u64 = 100_000;

/// A busy session makes so many reads without a pause, and then so many transactions with this one.
const BUSY_READS: u32 = 101;
const BUSY_TRANSACTIONS: u32 = 40;
const BUSY_PAUSE_US: u64 = 10_000;

/// Runs one session after the other, until the faults end.
pub(crate) async fn run_sessions(thread: Thread, role: SqlRole, mut random: fastrand::Rng) {
    while thread.has_time_left() {
        let level = role.draw_level(&mut random);
        let Some(mut connection) = log_in(&thread, level, random.fork()).await else { continue };
        for _ in 0..random.u32(1..MAX_TRANSACTIONS) {
            let is_over = match role.act(&mut connection, level).await {
                Ok(()) => false,
                Err(_) if role == SqlRole::Tickets => true,
                // A listener ends the session. It must also be harmless until then.
                Err(error) => error.code == Code::AdminShutdown && random.bool(),
            };
            if is_over || !thread.has_time_left() {
                break;
            }
        }
        connection.close().await;
    }
}

/// Returns `None` after a pause if the login fails, or if it overlaps a restore. The history would
/// not know the epoch of such a session.
pub(super) async fn log_in(
    thread: &Thread,
    level: &str,
    random: fastrand::Rng,
) -> Option<Connection> {
    let present_epoch = || thread.workload.history.borrow().epoch();
    let epoch = present_epoch();
    let connection = Connection::open(thread, epoch.unwrap_or_default(), level, random).await?;
    if epoch.is_some() && epoch == present_epoch() {
        return Some(connection);
    }
    thread.machine.sleep_us(EPOCH_LOOK_US).await;
    None
}

impl SqlRole {
    /// An audit needs one snapshot, and the transactions of a busy session are serializable.
    fn draw_level(self, random: &mut fastrand::Rng) -> &'static str {
        let may_be_weak = !matches!(self, Self::Schema | Self::Busy);
        if may_be_weak && random.bool() { READ_COMMITTED } else { SERIALIZABLE }
    }

    async fn act(self, connection: &mut Connection, level: &str) -> Result<()> {
        match self {
            // In any other database, that level must be serializable.
            Self::Lists if level == READ_COMMITTED && connection.workload.honours_isolation => {
                connection.think(connection.workload.think_us).await;
                read_committed::run_transaction(connection).await
            }
            Self::Lists => {
                connection.think(connection.workload.think_us).await;
                lists::run_transaction(connection).await
            }
            Self::Families => {
                connection.think(connection.workload.think_us).await;
                families::run_transaction(connection).await
            }
            Self::Queues => {
                connection.think(connection.workload.think_us).await;
                queues::run_transaction(connection).await
            }
            Self::Counters => {
                connection.think(connection.workload.think_us).await;
                counters::run_transaction(connection, level).await
            }
            Self::Busy => {
                for _ in 0..BUSY_READS {
                    connection
                        .run("SELECT v FROM lists WHERE k = $1", &[&schema::FIRST_LASTING])
                        .await?;
                }
                for _ in 0..BUSY_TRANSACTIONS {
                    connection.think(BUSY_PAUSE_US).await;
                    lists::run_transaction(connection).await?;
                }
                Ok(())
            }
            Self::Migrations => {
                connection.think(SCHEMA_PAUSE_US).await;
                migrations::migrate(connection).await
            }
            Self::Tickets => {
                connection.think(TICKET_PAUSE_US).await;
                tickets::issue(connection).await
            }
            Self::Schema => {
                connection.think(SCHEMA_PAUSE_US).await;
                schema::change(connection).await?;
                connection.think(SCHEMA_PAUSE_US).await;
                audit::run(connection).await
            }
        }
    }
}
