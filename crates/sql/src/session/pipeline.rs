//! Lets the statements that a client has sent together share a round trip, as far as their keys
//! are known.
//!
//! Only reads are moved. Each statement still runs in its turn, with its own tag or error:
//!
//! ```text
//! INSERT 1    locks the keys 1, 2 and 1 of all three, and finds none
//! INSERT 2    needs no request
//! INSERT 1    needs none either, and fails with 23505
//! ```
//!
//! Invariant: no key is locked before a key that an earlier statement may lock. So the first
//! statement with further locks is the last one of a group.

use std::collections::{BTreeMap, btree_map::Entry};

use bytes::Bytes;
use palisade_sql_plan::{
    catalog::Namespace,
    expr::Evaluation,
    physical::{KnownReads, Plan},
    settings::Isolation,
};
use palisade_sql_values::{error::Result, types::Value};
use palisade_wire::Strength;

use super::statement::Portal;
use crate::{
    slices::{ROW_WORK, spend},
    store::Transaction,
};

/// A group ends once it has so many statements, or so many keys.
const MAX_STATEMENTS: usize = 128;
const MAX_KEYS: usize = 256;

/// The reads of a group. A key that repeats has its first place, and its greatest strength.
#[derive(Default)]
struct Group {
    reads: Vec<(Bytes, Strength)>,
    places: BTreeMap<Bytes, usize>,
}

impl Group {
    fn add(&mut self, KnownReads { keys, strength, .. }: KnownReads) {
        let strength = strength.unwrap_or_default();
        for key in keys {
            match self.places.entry(key) {
                Entry::Occupied(place) => {
                    let known = &mut self.reads[*place.get()].1;
                    *known = strength.max(*known);
                }
                Entry::Vacant(place) => {
                    self.reads.push((place.key().clone(), strength));
                    place.insert(self.reads.len() - 1);
                }
            }
        }
    }
}

/// Reads the keys of a statement that is about to run, with those of the statements behind it.
pub(super) async fn read_ahead(
    (plan, parameters): (&Plan, &[Value]),
    namespace: &Namespace,
    transaction: &mut Transaction,
    mut next_statements: impl Iterator<Item = Portal>,
) -> Result<()> {
    let Some(first) = reads_of(plan, parameters, namespace, transaction) else { return Ok(()) };
    if !first.is_complete || transaction.has_read_ahead(&first) {
        return Ok(());
    }
    let (mut group, mut statements) = (Group::default(), 1);
    group.add(first);
    while statements < MAX_STATEMENTS
        && group.reads.len() < MAX_KEYS
        && let Some(portal) = next_statements.next()
        && let Some(next) = reads_of_portal(&portal, namespace, transaction).await
    {
        let is_last = !next.is_complete;
        group.add(next);
        statements += 1;
        spend(ROW_WORK).await;
        if is_last {
            break;
        }
    }
    if statements > 1 { transaction.read_ahead(&group.reads).await } else { Ok(()) }
}

/// A statement that has an error reports it in its turn.
async fn reads_of_portal(
    portal: &Portal,
    namespace: &Namespace,
    transaction: &Transaction,
) -> Option<KnownReads> {
    let statement = Some(&portal.statement).filter(|own| own.reads_or_writes_rows())?;
    let plans = statement.plans(namespace, &transaction.store).ok()?;
    let logical = Some(&plans.logical).filter(|own| own.scans <= 1 && own.failure.is_none())?;
    let parameters = portal.values(&logical.parameters, namespace).ok()?;
    let plan = match plans.only() {
        Some(plan) => plan,
        None => Box::pin(plans.choose(namespace, transaction, &parameters)).await,
    };
    reads_of(&plan, &parameters, namespace, transaction)
}

/// Returns `None` also for a statement that reads in another way than the transaction does now.
fn reads_of(
    plan: &Plan,
    parameters: &[Value],
    namespace: &Namespace,
    transaction: &Transaction,
) -> Option<KnownReads> {
    let evaluation = Evaluation { parameters, ..Evaluation::without_inputs(namespace) };
    let reads = plan.known_reads(&evaluation)?;
    let fits = match reads.strength {
        // A query has a snapshot of its own at `READ COMMITTED`.
        None => namespace.isolation == Isolation::Serializable,
        Some(_) => transaction.has_locks() && namespace.settings.may_write(),
    };
    let is_hot =
        !plan.increments.is_empty() && reads.keys.iter().any(|key| transaction.is_hot(key));
    (fits && !is_hot).then_some(reads)
}
