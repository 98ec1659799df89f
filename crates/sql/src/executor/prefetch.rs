//! Lets the lookups of several rows and tables share a round trip.
//!
//! A statement writes only after its reads, so a fetched row stays valid until it ends.

use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use palisade_sql_plan::plan::{Node, Scan};
use palisade_sql_values::error::Result;

use super::execution::Execution;
use crate::store::Pair;

/// A scan with some of its keys.
pub(super) type Lookup<'x> = (&'x Scan, Vec<Bytes>);

/// Adds the lookups below a node whose keys depend on no row.
fn add_independent<'x>(node: &'x Node, scans: &mut Vec<&'x Scan>) {
    if let Node::Scan(scan) = node
        && scan.is_by_one_key()
        && !scan.depends_on(|_| true)
    {
        scans.push(scan);
    }
    node.inputs().iter().for_each(|it| add_independent(it, scans));
}

impl Execution<'_> {
    /// Fetches the rows of the plan's first nodes, as far as their keys are known.
    pub(crate) fn read_early_nodes(&self) -> LocalBoxFuture<'_, Result<()>> {
        Box::pin(self.read_ahead(self.plan.early_nodes()))
    }

    /// Fetches the rows of some nodes whose keys are known before the nodes run.
    pub(super) async fn read_ahead(&self, nodes: impl Iterator<Item = &Node>) -> Result<()> {
        if self.plan.locks_in_order {
            return Ok(());
        }
        let (mut scans, mut lookups) = (Vec::new(), Vec::new());
        nodes.for_each(|it| add_independent(it, &mut scans));
        for scan in scans {
            lookups.push((scan, self.known_keys(scan).await?));
        }
        self.prefetch(lookups).await
    }

    /// Returns no key if that needs a subquery or causes an error, because the scan may never run.
    pub(super) async fn known_keys(&self, scan: &Scan) -> Result<Vec<Bytes>> {
        let is_known = scan.values().all(|it| self.attempt(it, None, &[]).is_ok());
        if is_known { self.keys(scan).await } else { Ok(Vec::new()) }
    }

    /// Returns the rows of some keys, if all have been fetched.
    pub(super) fn prefetched(&self, scan: &Scan, keys: &[Bytes]) -> Option<Vec<Option<Pair>>> {
        let caches = self.caches.borrow();
        keys.iter().map(|key| caches.prefetched.get(&scan.slots.start)?.get(key).cloned()).collect()
    }

    /// Replaces the fetched rows of each scan. With several scans, it waits for all locks.
    pub(super) async fn prefetch(&self, mut lookups: Vec<Lookup<'_>>) -> Result<()> {
        lookups.retain(|(scan, keys)| self.prefetched(scan, keys).is_none());
        let values = match &lookups[..] {
            [] => return Ok(()),
            [(scan, keys)] => self.transaction.borrow_mut().get_many(keys, scan.lock).await?,
            _ if lookups.iter().all(|(scan, _)| scan.lock.is_none()) => {
                let keys = Vec::from_iter(lookups.iter().flat_map(|(_, keys)| keys).cloned());
                self.transaction.borrow_mut().get_many(&keys, None).await?
            }
            _ => {
                let reads = lookups
                    .iter()
                    .flat_map(|(scan, keys)| keys.iter().map(|key| (key, scan.strength())));
                self.transaction.borrow_mut().get_locked(&Vec::from_iter(reads)).await?
            }
        };
        let mut values = values.into_iter();
        for (scan, keys) in lookups {
            let rows = self.rows_of_keys(scan, &keys, &mut values).await?;
            let rows = keys.into_iter().zip(rows).collect();
            self.caches.borrow_mut().prefetched.insert(scan.slots.start, rows);
        }
        Ok(())
    }
}
