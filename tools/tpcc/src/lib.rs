//! A workload derived from TPC-C, revision 5.11. Its results are no audited TPC results.
//!
//! A seed gives every database the same rows and inputs. No key lies outside of the prefix.
//!
//! [`spec`] has the rules, for any database. [`Dataset`] and [`PalisadeTpcc`] apply them to typed
//! tables, and [`sql`] to SQL. `docs/testing/tpcc.md` lists the deviations from the specification.
//!
//! ```no_run
//! use std::{sync::Arc, time::Instant};
//!
//! use palisade_load::{Connector, Schedule, Stop, drive};
//! use palisade_tpcc::{Dataset, PalisadeTpcc, Population, Scale, Terminals};
//!
//! # async fn example() -> Result<(), palisade_load::Cause> {
//! let (db, dataset) = (palisade::open("mem:").await?, Dataset::new("bench/")?);
//! let population = Population::new(Scale::new(1)?, 7);
//! dataset.load(&db, &population, &Stop::default()).await?;
//!
//! let terminals = Terminals::new(&population, 8, false);
//! let scenario = PalisadeTpcc::new(Connector::shared(db.clone()), dataset.clone(), terminals);
//! let schedule = Schedule { clients: population.scale.terminals(), ..Schedule::default() };
//! drive(Arc::new(scenario), &schedule, Instant::now(), async |_| {}).await?;
//!
//! assert!(dataset.check(&db).await?.holds());
//! dataset.cleanup(&db).await?;
//! # Ok(()) }
//! ```
#![allow(clippy::disallowed_methods, reason = "rows carry the real date")]
#![allow(async_fn_in_trait, reason = "no future leaves its thread, so none needs `Send`")]

mod error;
pub mod spec;
pub mod sql;
mod store;
#[cfg(test)]
mod tests;

pub use error::TpccError;
pub use spec::{Consistency, NEW_ORDER, Population, Scale, Terminals, Violation, tpmc};
pub use store::{Dataset, PalisadeTpcc, Store};
