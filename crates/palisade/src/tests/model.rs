//! Compares random calls of transactions with a map.

use std::{
    collections::BTreeMap,
    ops::{Bound, RangeBounds},
};

use fastrand::Rng;

use super::{database, integer};
use crate::{BlockingTransaction, Bytes, ClientError, Savepoint};

type Rows = BTreeMap<Bytes, i64>;

/// A transaction, and the rows that it must see.
struct Model {
    tx: BlockingTransaction,
    rows: Rows,
    savepoints: Vec<(Savepoint, Rows)>,
}

fn key(random: &mut Rng) -> Bytes {
    random.choice(["\0", "a", "a\0", "c", "h", "h\0", "k", "p", "s", "z"]).unwrap().into()
}

fn span(random: &mut Rng) -> (Bound<Bytes>, Bound<Bytes>) {
    let mut bound = || match random.u8(..7) {
        0 => Bound::Unbounded,
        1..4 => Bound::Included(key(random)),
        _ => Bound::Excluded(key(random)),
    };
    (bound(), bound())
}

fn encoded(rows: &Rows) -> Vec<(Bytes, Bytes)> {
    rows.iter().map(|(key, number)| (key.clone(), integer(*number))).collect()
}

impl Model {
    fn write(&mut self, random: &mut Rng) -> Result<(), ClientError> {
        let (key, number) = (key(random), random.i64(-9..10));
        let before = self.rows.remove(&key);
        let (result, after) = match random.u8(..6) {
            0 => return self.tx.delete(key),
            1 => (self.tx.put(&key, integer(number)), number),
            2 => (self.tx.min(&key, number), before.unwrap_or(number).min(number)),
            3 => (self.tx.max(&key, number), before.unwrap_or(number).max(number)),
            _ => (self.tx.add(&key, number), before.unwrap_or(0) + number),
        };
        self.rows.insert(key, after);
        result
    }

    fn delete_span(&mut self, random: &mut Rng) -> Result<(), ClientError> {
        let (span, before) = (span(random), self.rows.len());
        self.rows.retain(|key, _| !span.contains(key));
        if random.u8(..4) > 0 {
            return self.tx.clear_span(span);
        }
        assert_eq!(self.tx.delete_span(span)?, (before - self.rows.len()) as u64);
        Ok(())
    }

    fn read(&mut self, random: &mut Rng) -> Result<(), ClientError> {
        let keys = [key(random), key(random)];
        let found = match random.u8(..3) {
            0 => self.tx.get_many(&keys)?,
            1 => self.tx.get_many_for_update(&keys)?,
            _ => vec![self.tx.get(&keys[0])?, self.tx.try_get_for_update(&keys[1])?],
        };
        assert_eq!(found, keys.map(|key| self.rows.get(&key).copied().map(integer)));
        Ok(())
    }

    fn scan(&mut self, random: &mut Rng) -> Result<(), ClientError> {
        let (span, limit, mut expected) = (span(random), random.usize(1..8), encoded(&self.rows));
        expected.retain(|(key, _)| span.contains(key));
        let mut scan = self.tx.scan(span).limit(limit);
        if random.bool() {
            scan = scan.backward();
            expected.reverse();
        }
        expected.truncate(limit);
        assert_eq!(scan.all()?, expected);
        Ok(())
    }

    fn use_savepoint(&mut self, random: &mut Rng) -> Result<(), ClientError> {
        let depth = random.usize(..=self.savepoints.len());
        let Some((savepoint, rows)) = self.savepoints.get(depth).cloned() else {
            self.savepoints.push((self.tx.savepoint(), self.rows.clone()));
            return Ok(());
        };
        let kept = if random.u8(..4) == 0 {
            self.tx.release_savepoint(savepoint)?;
            depth
        } else {
            self.tx.rollback_to(savepoint)?;
            self.rows = rows;
            depth + 1
        };
        for (ended, _) in self.savepoints.drain(kept..) {
            assert_eq!(self.tx.rollback_to(ended), Err(ClientError::InvalidSavepoint));
        }
        Ok(())
    }
}

#[test]
fn random_calls_match_a_map() -> Result<(), ClientError> {
    let ((db, _), mut rows) = (database(), Rows::new());
    let random = &mut Rng::with_seed(1);
    for round in 0..150 {
        let mut model = Model { tx: db.begin(), rows, savepoints: Vec::new() };
        for _ in 0..random.u8(..50) {
            match random.u8(..14) {
                0 => model.delete_span(random)?,
                1 => model.read(random)?,
                2 | 3 => model.scan(random)?,
                4 | 5 => model.use_savepoint(random)?,
                _ => model.write(random)?,
            }
        }
        model.tx.commit()?;
        rows = model.rows;
        let stored: Vec<_> =
            db.scan(..).all()?.into_iter().map(|row| (row.key, row.value)).collect();
        assert_eq!(stored, encoded(&rows), "round {round}");
    }
    Ok(())
}
