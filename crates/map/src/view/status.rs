//! Removes the keys of other users from the status of a shard.

use palisade_access::KeySet;
use palisade_wire::{AscendingKeys, Duty, LoadStatus, RangeStatus, ShardStatus, StorageStatus};

/// Leaves only keys in a status that its user may read.
pub(super) fn mask_status(status: &mut ShardStatus, readable: &KeySet) {
    let ShardStatus {
        decisions,
        loads,
        lapses,
        ascending_keys,
        at: _,
        admission: _,
        log_syncs: _,
        log_entries: _,
        log_bytes: _,
        log_left_bytes: _,
        state_bytes: _,
        storage: _,
        compared_states: _,
        fastest_sync_us: _,
        fastest_round_trip_us: _,
        slow_links: _,
        slowness: _,
        requests: _,
        rejections: _,
        stages: _,
        applied_entries: _,
        unapplied_entries: _,
        oldest_commit_us: _,
        transactions_committed: _,
        transactions_aborted: _,
        prepared_transactions: _,
        oldest_prepared_us: _,
        clock_bound_us: _,
        clock_bound_source: _,
        clock_rejections: _,
        invalid_messages: _,
        messages_sent: _,
        lost_nodes: _,
        peers: _,
        ranges: _,
        executor: _,
        clock: _,
        cluster_version: _,
    } = status;
    // They are in words, among which a key can't be recognized.
    decisions.clear();
    for lapse in lapses.iter_mut().filter(|lapse| lapse.duty == Duty::ChangeFeeds.name()) {
        "a change feed has expired, has lost changes, or delays a move"
            .clone_into(&mut lapse.detail);
    }
    for LoadStatus { hot_key, range: _, data_bytes: _, requests_per_s: _, work_per_s: _ } in loads {
        hot_key.take_if(|key| !readable.holds(key));
    }
    ascending_keys.take_if(|AscendingKeys { key, range: _ }| !readable.holds(key));
}

/// These parts describe rows, and have no keys. A new field fails to build until it is listed.
const _: fn(RangeStatus, StorageStatus) = |range, storage| {
    let RangeStatus {
        range: _,
        mode: _,
        role: _,
        term: _,
        epoch: _,
        last_index: _,
        commit_index: _,
        ready: _,
    } = range;
    let StorageStatus {
        data_bytes: _,
        tables: _,
        table_bytes: _,
        table_limit_bytes: _,
        runs: _,
        debt_bytes: _,
        flushed_bytes: _,
        table_written_bytes: _,
        table_reads: _,
        reads: _,
        cold_reads: _,
        memory_bytes: _,
        index_bytes: _,
        block_cache_bytes: _,
        block_cache_hits: _,
        memory_limit_bytes: _,
        turns: _,
        longest_turn_us: _,
        history_bytes: _,
        history_us: _,
        shortened_histories: _,
        scrubbed_tables: _,
        damaged_tables: _,
        damaged_ranges: _,
        is_encrypted: _,
    } = storage;
};
