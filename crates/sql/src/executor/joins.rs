//! Joins.

use std::iter::repeat;

use hashbrown::HashMap;
use palisade_sql_plan::{
    plan::{Expr, Join, Node, Scan, Slot},
    syntax::ast::JoinKind,
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Value, row_bytes},
};

use super::execution::{Demand, Execution};

/// The outer rows whose lookups share a round trip, at most, and their size.
const MAX_BATCH_ROWS: usize = 256;
const MAX_BATCH_BYTES: usize = 1 << 20;

/// A larger first batch does not read ahead for later joins, because this one may drop most rows.
const MAX_READ_AHEAD_ROWS: usize = 32;

impl Execution<'_> {
    async fn emit_with_nulls(&self, slots: &[Slot]) {
        self.set(slots.iter().copied(), repeat(Value::Null));
        self.emit().await;
    }

    /// `later` has the lookups of the joins above this one, which it may read ahead.
    pub(super) async fn nested_loop(
        &self,
        Join { kind, sides: [left, right], .. }: &Join,
        demand: Demand,
        mut later: Vec<&Scan>,
    ) -> Result<()> {
        let (outer, inner) = (self.carried(left), self.carried(right));
        let lookup = right.as_scan().filter(|it| it.is_by_one_key());
        later.retain(|it| !it.depends_on(|slot| inner.contains(&slot)));
        let mut rows = match left {
            Node::Join(join) if join.keys.is_none() => {
                let own =
                    lookup.filter(|it| !self.plan.locks_in_order && !it.strength().is_exclusive());
                let later = later.iter().copied().chain(own).collect();
                self.rows(Box::pin(self.nested_loop(join, demand.as_hint(), later)))
            }
            _ => self.open(left, demand.as_hint()),
        };
        let mut batch_rows = demand.rows;
        loop {
            batch_rows = if lookup.is_some() { batch_rows.clamp(1, MAX_BATCH_ROWS) } else { 1 };
            let (mut batch, mut keys, mut bytes) = (Vec::new(), Vec::new(), 0);
            while batch.len() < batch_rows && bytes < MAX_BATCH_BYTES && rows.next().await? {
                let row = self.save(outer.iter().copied());
                bytes += row_bytes(&row);
                batch.push(row);
                if let Some(scan) = lookup {
                    keys.extend(self.keys(scan).await?);
                }
            }
            if batch.is_empty() {
                return Ok(());
            }
            if let Some(scan) = lookup {
                let reads_ahead = batch.len() <= MAX_READ_AHEAD_ROWS;
                let mut lookups = vec![(scan, keys)];
                for scan in later.drain(..).filter(|_| reads_ahead) {
                    let (_, keys) = lookups.push_mut((scan, Vec::new()));
                    for row in &batch {
                        self.restore(&outer, row);
                        keys.extend(self.known_keys(scan).await?);
                    }
                }
                self.prefetch(lookups).await?;
            }
            // The last row is restored last, so the outer side continues with its own slots.
            for row in &batch {
                self.restore(&outer, row);
                let (mut matches, mut has_match) = (self.open(right, demand.as_hint()), false);
                while matches.next().await? {
                    has_match = true;
                    self.emit().await;
                }
                if !has_match && *kind == JoinKind::Left {
                    self.emit_with_nulls(&inner).await;
                }
            }
            batch_rows *= 4;
        }
    }

    pub(super) async fn hash_join(
        &self,
        Join { kind, sides: [left, right], conditions, .. }: &Join,
        keys: &[Vec<Expr>; 2],
        demand: Demand,
    ) -> Result<()> {
        let mut probes = self.open(left, demand.as_hint());
        let mut has_probe = probes.next().await?;
        if !has_probe && *kind != JoinKind::Full {
            return Ok(());
        }
        let (inner, mut memory) = (self.carried(right), self.memory());
        let (mut rows, mut built, mut positions) =
            (self.open(right, Demand::ALL), Vec::new(), HashMap::<Row, Vec<usize>>::new());
        while rows.next().await? {
            let key = self.eval_all(&keys[1]).await?;
            if !key.iter().any(Value::is_null) {
                positions.entry(memory.hold(key)?).or_default().push(built.len());
            }
            built.push((memory.hold(self.save(inner.iter().copied()))?, false));
        }
        has_probe &= !built.is_empty() || *kind != JoinKind::Inner;
        while has_probe {
            let mut has_match = false;
            for at in positions.get(&self.eval_all(&keys[0]).await?).into_iter().flatten() {
                self.restore(&inner, &built[*at].0);
                if self.holds(conditions).await? {
                    (has_match, built[*at].1) = (true, true);
                    self.emit().await;
                } else {
                    self.step().await;
                }
            }
            if !has_match && *kind != JoinKind::Inner {
                self.emit_with_nulls(&inner).await;
            }
            has_probe = probes.next().await?;
        }
        if *kind == JoinKind::Full {
            let outer = self.carried(left);
            for (row, _) in built.iter().filter(|(_, is_matched)| !is_matched) {
                self.restore(&inner, row);
                self.emit_with_nulls(&outer).await;
            }
        }
        Ok(())
    }
}
