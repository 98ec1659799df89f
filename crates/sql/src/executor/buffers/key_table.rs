//! A flat hash table that numbers distinct keys in the order of their arrival.

use hashbrown::{HashTable, hash_table::Entry};
use palisade_sql_values::vectors::{Column, NO_ROW, Vector};

/// A key has a value in each of some columns. NULL equals NULL.
#[derive(Debug, Default)]
pub(crate) struct KeyTable {
    numbers: HashTable<u32>,
    /// These two have a row for each number.
    hashes: Vec<u64>,
    keys: Vec<Vector>,
}

/// Returns the hash of each row. It is the same in each run.
pub(crate) fn hashes_of(keys: &[&Column], rows: usize) -> Vec<u64> {
    let mut hashes = vec![0; rows];
    keys.iter().for_each(|key| key.mix_into(&mut hashes));
    hashes
}

#[inline]
fn is_equal(keys: &[&Column], row: usize, known: &[Vector], number: u32) -> bool {
    keys.iter().zip(known).all(|(key, known)| key.equals(row, known, number as usize))
}

impl KeyTable {
    /// The memory for a key beside its values, with the spare room of the table.
    pub(crate) const ENTRY_BYTES: usize = 20;

    /// Returns the number of its keys.
    pub(crate) fn len(&self) -> usize {
        self.hashes.len()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.len() * Self::ENTRY_BYTES + self.keys.iter().map(Vector::memory_bytes).sum::<usize>()
    }

    /// Returns the number of each row's key. A new key gets the next number.
    pub(crate) fn insert(&mut self, keys: &[&Column], rows: usize) -> Vec<u32> {
        let Self { numbers, hashes, keys: known } = self;
        known.resize_with(keys.len(), Vector::default);
        let number_of = |(row, hash)| {
            let is_meant = |number: &u32| is_equal(keys, row, known, *number);
            match numbers.entry(hash, is_meant, |number| hashes[*number as usize]) {
                Entry::Occupied(found) => *found.get(),
                Entry::Vacant(free) => {
                    free.insert(hashes.len() as u32);
                    hashes.push(hash);
                    for (key, known) in keys.iter().zip(&mut *known) {
                        key.append_to(known, row..row + 1);
                    }
                    hashes.len() as u32 - 1
                }
            }
        };
        hashes_of(keys, rows).into_iter().enumerate().map(number_of).collect()
    }

    /// Like [`KeyTable::insert`], but returns the first row of each new key.
    pub(crate) fn insert_new(&mut self, keys: &[&Column], rows: usize) -> Vec<u32> {
        let (known, mut new) = (self.len(), Vec::new());
        for (row, number) in (0..).zip(self.insert(keys, rows)) {
            if number as usize == known + new.len() {
                new.push(row);
            }
        }
        new
    }

    /// Returns the number of each row's key, or [`NO_ROW`] if it is not known.
    pub(crate) fn find(&self, keys: &[&Column], rows: usize) -> Vec<u32> {
        let number_of = |(row, hash)| {
            let found = self.numbers.find(hash, |number| is_equal(keys, row, &self.keys, *number));
            found.copied().unwrap_or(NO_ROW)
        };
        hashes_of(keys, rows).into_iter().enumerate().map(number_of).collect()
    }
}
