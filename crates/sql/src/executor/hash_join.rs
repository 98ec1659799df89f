//! Hash joins, and the lookups of correlated subqueries in rows that are kept.

use std::rc::Rc;

use palisade_sql_plan::{
    expr::Expr,
    logical::JoinKind,
    physical::{HashJoin, HashLookup, KeyPair, Operator},
};
use palisade_sql_values::{
    error::Result,
    limits::MAX_MEMORY_BYTES,
    types::{Row, Value},
};

use super::{
    execution::{Demand, Execution},
    hash_table::{HashTable, Kept},
};

/// A lookup keeps no rows once its statement has this much memory, so that the rest has room.
const MAX_KEPT_BYTES: usize = MAX_MEMORY_BYTES / 2;

/// The rows that a join emits.
#[derive(Clone, Copy)]
struct Emitted {
    pairs: bool,
    /// For each side, those with a match and those without.
    probe: Side,
    build: Side,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Side {
    matched: bool,
    unmatched: bool,
}

impl Emitted {
    fn of(&HashJoin { kind, builds_left, .. }: &HashJoin) -> Self {
        let left = Side {
            matched: kind == JoinKind::Semi,
            unmatched: matches!(kind, JoinKind::Left | JoinKind::Full | JoinKind::Anti),
        };
        let right = Side { matched: false, unmatched: kind == JoinKind::Full };
        let [probe, build] = if builds_left { [right, left] } else { [left, right] };
        Self { pairs: !matches!(kind, JoinKind::Semi | JoinKind::Anti), probe, build }
    }
}

impl Execution<'_> {
    /// Returns `None` if a part is NULL.
    async fn key<'e>(&self, parts: impl ExactSizeIterator<Item = &'e Expr>) -> Result<Option<Row>> {
        let mut key = Vec::with_capacity(parts.len());
        for part in parts {
            key.push(self.eval(part).await?);
        }
        Ok(Some(key).filter(|key| !key.iter().any(Value::is_null)))
    }

    pub(super) async fn hash_join(&self, join: &HashJoin, demand: Demand) -> Result<()> {
        let (HashJoin { probe, build, keys, .. }, emitted) = (join, Emitted::of(join));
        let mut probes =
            self.open(probe, if emitted.build.unmatched { Demand::ALL } else { demand.as_hint() });
        // Without a row on the left, the right side does not run.
        let mut has_probe = join.builds_left || probes.next().await?;
        if !has_probe && !emitted.build.unmatched {
            return Ok(());
        }
        let (mut table, mut memory) = (HashTable::default(), self.memory());
        let mut rows = self.open(build, Demand::ALL);
        while rows.next().await? {
            let key = self.key(keys.iter().map(|key| &key.build)).await?;
            table.insert(key, self.save_outputs(build), &mut memory)?;
        }
        if table.rows.is_empty() && !emitted.probe.unmatched {
            return Ok(());
        }
        if join.builds_left {
            has_probe = probes.next().await?;
        }
        let mut is_matched = vec![false; table.rows.len()];
        while has_probe {
            self.probe(join, emitted, &mut table, &mut is_matched).await?;
            has_probe = probes.next().await?;
        }
        for (row, _) in table.rows.iter().zip(is_matched).filter(|(_, is_matched)| !is_matched) {
            if emitted.build.unmatched {
                self.restore(&build.outputs, row);
                self.emit_with_nulls(&probe.outputs).await;
            }
        }
        Ok(())
    }

    /// Emits the results of the present row of the probing side.
    async fn probe(
        &self,
        HashJoin { build, keys, conditions, builds_left, .. }: &HashJoin,
        emitted: Emitted,
        table: &mut HashTable,
        is_matched: &mut [bool],
    ) -> Result<()> {
        let key = self.key(keys.iter().map(|key| &key.probe)).await?;
        let mut has_match = false;
        for &position in table.matches(key.as_ref()) {
            self.step().await;
            if !emitted.pairs && *builds_left && is_matched[position] {
                continue;
            }
            self.restore(&build.outputs, &table.rows[position]);
            if !self.holds(conditions).await? {
                continue;
            }
            (has_match, is_matched[position]) = (true, true);
            if emitted.pairs || emitted.build.matched {
                self.emit().await;
            } else if !builds_left {
                break;
            }
        }
        // In a semi or anti join, a left row needs only one match.
        if let Some(positions) = key
            .filter(|_| !emitted.pairs && *builds_left && has_match)
            .and_then(|key| table.positions.get_mut(&key))
        {
            positions.retain(|position| !is_matched[*position]);
        }
        if has_match && emitted.probe.matched {
            self.emit().await;
        } else if !has_match && emitted.probe.unmatched {
            self.emit_with_nulls(&build.outputs).await;
        }
        Ok(())
    }

    pub(super) async fn hash_lookup(
        &self,
        id: usize,
        lookup: &HashLookup,
        demand: Demand,
    ) -> Result<()> {
        let HashLookup { input, keys, is_lazy } = lookup;
        let known = self.caches.borrow().kept.get(&id).cloned();
        let kept = match known {
            None if *is_lazy => Kept::NotYet,
            None | Some(Kept::NotYet) => Box::pin(self.keep(input, keys)).await?,
            Some(decided) => decided,
        };
        self.caches.borrow_mut().kept.insert(id, kept.clone());
        if let Kept::Table(table) = kept
            && let Some(key) = unless_failed(self.key(keys.iter().map(|key| &key.probe)).await)?
        {
            for position in table.matches(key.as_ref()) {
                self.restore(&input.outputs, &table.rows[*position]);
                self.emit().await;
            }
            return Ok(());
        }
        let mut rows = self.open(input, demand.as_hint());
        while rows.next().await? {
            self.emit().await;
        }
        Ok(())
    }

    async fn keep(&self, input: &Operator, keys: &[KeyPair]) -> Result<Kept> {
        let (mut table, mut memory) = (HashTable::default(), self.memory());
        let fill = async {
            let mut rows = self.open(input, Demand::ALL);
            while self.memory_bytes.get() < MAX_KEPT_BYTES {
                if !rows.next().await? {
                    return Ok(true);
                }
                let key = self.key(keys.iter().map(|key| &key.build)).await?;
                table.insert(key, self.save_outputs(input), &mut memory)?;
            }
            Ok(false)
        };
        if unless_failed(fill.await)? != Some(true) {
            return Ok(Kept::Never);
        }
        memory.keep();
        Ok(Kept::Table(Rc::new(table)))
    }
}

/// Returns `None` for an error of the data, which the statement may never reach by itself.
fn unless_failed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_repeatable() => Ok(None),
        other => other.map(Some),
    }
}
