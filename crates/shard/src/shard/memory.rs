//! Keeps the memory for rows in bounds.

use std::ops::Bound;

use bytes::Bytes;
use palisade_clock::Now;
use palisade_storage::{LoadedRows, TableProgress, TableReadId};
use palisade_wire::RangeId;

use super::{Shard, lent};
use crate::{config::DamagedTable, work::TABLE_READS_EIGHTHS};

/// Keys that are looked at together to find rows that can leave the memory.
const STEP_KEYS: usize = 128;

/// Keys that are looked at in a turn, at most. The second is while the rows exceed their limit by
/// more than a 32nd: it drops more keys than a turn can write.
const MAX_SEEN_KEYS: usize = 2048;
const MANY_SEEN_KEYS: usize = 16_384;

/// Dropping a key takes as long as looking at this many.
const DROP_KEYS: usize = 8;

/// Of the keys that a turn looks at, one of this many must be able to leave the memory. Otherwise
/// the next turn looks at fewer: most rows have changed since the last checkpoint.
const KEYS_PER_EVICTABLE: usize = 16;

impl Shard {
    /// Returns how much memory the rows and entries of all replicas take, with the indexes and
    /// cached blocks of their tables, in bytes, about.
    pub fn memory_bytes(&self) -> u64 {
        self.replicas_memory.all_bytes + self.disk.index_bytes() + self.disk.cache_bytes()
    }

    /// Returns true if the turn may take in more parts of tables that were read.
    pub(crate) fn takes_table_reads(&self) -> bool {
        self.work.is_below_eighths(TABLE_READS_EIGHTHS)
    }

    /// Checks that the file has all tables that the log names. If it is too short, or missing, the
    /// replicas that lack some receive the data of others.
    ///
    /// # Errors
    ///
    /// [`DamagedTable`] if no other replica has the data.
    pub(crate) fn check_tables(
        &mut self,
        file: TableProgress,
        now: Now,
    ) -> Result<(), DamagedTable> {
        for (range, replica) in &mut self.replicas {
            if let Some(slot) = replica.engine().last_slot().filter(|slot| *slot >= file.slots) {
                replica.lacks_table(slot, &mut lent!(self, now))?;
                self.active.insert(*range);
            }
        }
        Ok(())
    }

    /// Takes in a part of a table that was read, or `None` if the disk can't read it.
    pub(crate) fn table_was_read(&mut self, id: TableReadId, read: Option<Bytes>, now: Now) {
        self.disk.end_read();
        self.work.keys(0, read.as_ref().map_or(0, Bytes::len));
        self.with_replica(RangeId(id.engine()), now, |replica, turn| {
            replica.table_was_read(id, read, turn)
        });
    }

    /// Returns true if there is memory for more rows.
    pub fn has_memory_left(&self) -> bool {
        self.memory_left_bytes > 0
    }

    /// Keeps rows of a range in memory that were read from tables without a turn.
    pub fn keep(&mut self, range: RangeId, rows: &LoadedRows) {
        if self.exceeds_memory {
            self.limit_memory(MANY_SEEN_KEYS);
        } else if let Some(replica) = self.replicas.get_mut(&range) {
            // A filter answers most reads of an absent key, so that is not worth the memory.
            if !rows.is_absent_key() {
                replica.engine_mut().keep(rows);
            }
            replica.count_memory(&mut self.replicas_memory);
            self.limit_memory(MANY_SEEN_KEYS);
        }
    }

    /// Drops rows from memory at the end of a turn.
    pub(super) fn end_memory_turn(&mut self) {
        let limit_bytes = self.config.memory_bytes;
        let is_behind = self.memory_bytes() > limit_bytes.saturating_add(limit_bytes / 32);
        let most_keys = if is_behind { MANY_SEEN_KEYS } else { MAX_SEEN_KEYS };
        let max_keys = self.eviction_keys.clamp(STEP_KEYS, most_keys);
        let (looked_at, evictable) = self.limit_memory(max_keys);
        let is_useful = evictable * KEYS_PER_EVICTABLE >= looked_at;
        self.eviction_keys = if is_useful { 2 * max_keys } else { max_keys / 2 };
    }

    /// Drops rows from memory that are in tables, while the rows take more than their limit.
    /// Looks at `max_keys` keys at most. Returns at how many it has looked, and how many of them
    /// could leave the memory now or in the next round.
    fn limit_memory(&mut self, max_keys: usize) -> (usize, usize) {
        let limit_bytes = self.config.memory_bytes;
        let (mut looked_at, mut dropped, mut spared) = (0, 0, 0);
        while self.memory_bytes() > limit_bytes && looked_at + DROP_KEYS * dropped < max_keys {
            looked_at += STEP_KEYS;
            let from = (Bound::Included(self.evicting), Bound::Unbounded);
            let next = self.replicas.range_mut(from).next();
            let Some((range, replica)) = next else {
                self.evicting =
                    self.replicas.first_key_value().map_or(self.evicting, |(range, _)| *range);
                continue;
            };
            let evicted = replica.engine_mut().evict(STEP_KEYS);
            dropped += evicted.keys;
            spared += evicted.spared_keys;
            self.evicting = *range;
            if evicted.has_seen_all {
                self.evicting.0 += 1;
            }
            replica.count_memory(&mut self.replicas_memory);
        }
        // An eighth less, so that rows which are loaded do not drive out others.
        let most_bytes = limit_bytes - limit_bytes / 8;
        self.exceeds_memory = self.memory_bytes() > limit_bytes.saturating_add(limit_bytes / 4);
        self.memory_left_bytes = most_bytes.saturating_sub(self.memory_bytes());
        (looked_at, dropped + spared)
    }
}
