//! Finds the table of a key in a run without loading the other tables.
//!
//! A binary search over the tables waits for memory twice in each step: for the table, and for its
//! key. So the first 16 bytes of these keys, their *heads*, lie side by side. A lower key has no
//! higher head, so the keys themselves are compared only if their heads are equal.

use std::sync::{Arc, OnceLock};

use super::table::Table;

/// The heads of the first and last keys of a run's tables, from the first search on. The tables
/// must not change after that. A clone is empty, so that its tables may.
#[derive(Debug, Default)]
pub(super) struct KeyHeads(OnceLock<Box<[(u128, u128)]>>);

impl Clone for KeyHeads {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl KeyHeads {
    /// Returns the table whose keys reach from `key` or below to `key` or above.
    pub(super) fn find<'a>(&self, tables: &'a [Arc<Table>], key: &[u8]) -> Option<&'a Arc<Table>> {
        let heads_of = |table: &Arc<Table>| (head(&table.first_key), head(&table.last_key));
        let heads = self.0.get_or_init(|| tables.iter().map(heads_of).collect());
        assert_eq!(heads.len(), tables.len(), "a run has changed after a search");
        let key_head = head(key);
        let mut at = heads.partition_point(|(_, last)| *last < key_head);
        if heads.get(at)?.1 == key_head {
            at += tables[at..].partition_point(|table| table.last_key < *key);
        }
        let (first, _) = *heads.get(at)?;
        let has_key = first < key_head || first == key_head && tables[at].first_key <= *key;
        has_key.then(|| &tables[at])
    }
}

/// Returns the first 16 bytes of a key, padded with zeros.
fn head(key: &[u8]) -> u128 {
    let (mut head, len) = ([0; 16], key.len().min(16));
    head[..len].copy_from_slice(&key[..len]);
    u128::from_be_bytes(head)
}
