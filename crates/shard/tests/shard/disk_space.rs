//! Disk space returns after deletes, beside a few writes, and on request.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_shard::{Compression, IDLE_US, ShardConfig, ShardLog, ShardTables, TableFormat};
use palisade_wire::{
    Commit, CompactionProgress, CompactionState, Expected, Operation, Outcome, RangeId, ReadKind,
};

use crate::support::alone::{Alone, full_size, retry_for_timestamp};

const SECOND_US: u64 = 1_000_000;
const ROW_BYTES: u64 = 1_000;

/// A tenth of the loaded rows, with their keys of 9 bytes.
const LIVE_BYTES: u64 = 40_000 * (ROW_BYTES + 9);

/// How nine tenths of the data go away.
#[derive(Clone, Copy, Debug)]
enum Removal {
    OldestSpan,
    NewestSpan,
    ScatteredSpans,
    OldestKeys,
    ScatteredKeys,
    SmallerValues,
}

#[derive(Clone, Copy, Debug)]
struct Setting {
    /// All sizes but those of rows are this part of the sizes of a node with 400 MB.
    part: u64,
    /// How many of the 12 ranges have rows.
    ranges: u64,
    memory_bytes: u64,
    history_us: u64,
    compression: Compression,
}

const WARM: Setting = Setting {
    part: 32,
    ranges: 1,
    memory_bytes: u64::MAX,
    history_us: 0,
    compression: Compression::None,
};
const COLD: Setting = Setting { memory_bytes: 64 << 20, ..WARM };
const CLUSTER: Setting = Setting { ranges: 12, history_us: 300 * SECOND_US, ..WARM };
const BRIEF: Setting = Setting { history_us: 30 * SECOND_US, ..WARM };

struct Node {
    alone: Alone,
    setting: Setting,
    /// Rows that were loaded into each range.
    rows: u64,
    last_ts: Timestamp,
}

impl Removal {
    const ALL: [Self; 6] = [
        Self::OldestSpan,
        Self::NewestSpan,
        Self::ScatteredSpans,
        Self::OldestKeys,
        Self::ScatteredKeys,
        Self::SmallerValues,
    ];

    /// Returns the length of a row's value afterwards.
    fn value_bytes(self, row: u64, rows: u64) -> Option<usize> {
        let stays = match self {
            Self::OldestSpan | Self::OldestKeys => row >= rows - rows / 10,
            Self::NewestSpan => row < rows / 10,
            Self::ScatteredSpans | Self::ScatteredKeys => row.is_multiple_of(10),
            Self::SmallerValues => return Some(70),
        };
        stays.then_some(ROW_BYTES as usize)
    }
}

fn key(range: u64, row: u64) -> Bytes {
    [&[(range * 256 / 12 + 1) as u8][..], &row.to_be_bytes()].concat().into()
}

/// Returns a value of which an eighth can't be compressed.
fn value(row: u64) -> Vec<u8> {
    let mut value = vec![0; ROW_BYTES as usize];
    fastrand::Rng::with_seed(row).fill(&mut value[..ROW_BYTES as usize / 8]);
    value
}

impl Node {
    fn loaded(setting: Setting) -> Self {
        let (Setting { part, history_us, compression, .. }, full) = (setting, full_size(6));
        let config = ShardConfig {
            history_us,
            memory_bytes: setting.memory_bytes / part,
            checkpoint_bytes: (8 << 20) / part,
            log_reserve_bytes: full.log_reserve_bytes / part,
            snapshot_part_bytes: full.snapshot_part_bytes / part as usize,
            tables: TableFormat {
                table_bytes: full.tables.table_bytes / part as usize,
                inline_bytes: full.tables.inline_bytes / part,
                compression,
                ..full.tables
            },
            ..full
        };
        let (alone, rows) = (Alone::with_growing_files(config), 400_000 / part / setting.ranges);
        let mut node = Self { alone, setting, rows, last_ts: Timestamp::ZERO };
        node.change_rows(|commit, range, row| commit.put(key(range, row), value(row)));
        node
    }

    fn change_rows(&mut self, change: impl Fn(Commit, u64, u64) -> Commit) {
        let step = 640 / self.setting.part;
        for first in (0..self.rows).step_by(step as usize) {
            for range in 0..self.setting.ranges {
                let rows = first..self.rows.min(first + step);
                self.commit(range, &rows.fold(Commit::new(), |it, row| change(it, range, row)));
            }
        }
    }

    fn commit(&mut self, range: u64, commit: &Commit) {
        if !commit.is_empty() {
            let range = RangeId(range as u32 + 1);
            self.last_ts = retry_for_timestamp(|| self.alone.commit_in(range, commit.clone()));
        }
    }

    fn remove(&mut self, removal: Removal) {
        let rows = self.rows;
        self.change_rows(|commit, range, row| {
            let span = |end| key(range, row)..key(range, end);
            match (removal, removal.value_bytes(row, rows)) {
                (Removal::OldestSpan, _) if row == 0 => commit.delete_span(span(rows - rows / 10)),
                (Removal::NewestSpan, _) if row == rows / 10 => commit.delete_span(span(rows)),
                (Removal::ScatteredSpans, _) if row % 10 == 1 => commit.delete_span(span(row + 9)),
                (Removal::OldestKeys | Removal::ScatteredKeys, None) => {
                    commit.delete(key(range, row))
                }
                (Removal::SmallerValues, Some(bytes)) => {
                    commit.put(key(range, row), vec![1; bytes])
                }
                _ => commit,
            }
        });
    }

    /// Writes one small row a second.
    fn trickle(&mut self, duration_us: u64) {
        let end_us = self.alone.now_us + duration_us;
        while self.alone.now_us < end_us {
            let range = self.alone.now_us / SECOND_US % self.setting.ranges;
            self.commit(range, &Commit::new().put(key(range, self.alone.now_us), "1"));
            self.alone.run_for(SECOND_US);
        }
    }

    /// Requests a compaction, and runs `meanwhile` between the requests for its progress.
    fn compact(&mut self, mut meanwhile: impl FnMut(&mut Self)) -> CompactionProgress {
        let (mut ticket, end_us) = (0, self.alone.now_us + 4 * IDLE_US);
        while self.alone.now_us < end_us {
            match self.alone.request(Operation::Compact { ticket }) {
                Outcome::Compaction(it) if it.state == CompactionState::Running => {
                    ticket = it.ticket;
                }
                Outcome::Compaction(ended) => return ended,
                other => panic!("{other:?}"),
            }
            meanwhile(self);
        }
        panic!("the compaction does not end");
    }

    fn restart(self) -> Self {
        Self { alone: self.alone.restart(), ..self }
    }

    /// Returns the sizes of the log and of the SSTables, scaled to those of a node.
    fn sizes(&self) -> [u64; 2] {
        let runtime = &self.alone.runtime;
        [runtime.log().size(), runtime.tables().size()].map(|it| it.bytes * self.setting.part)
    }

    #[track_caller]
    fn check_size(&self, removal: Removal) {
        let (sizes @ [log_bytes, table_bytes], setting) = (self.sizes(), self.setting);
        let is_small = log_bytes <= 64 << 20 && table_bytes <= 2 * LIVE_BYTES;
        assert!(is_small, "{sizes:?} bytes after {removal:?} in {setting:?}");
    }

    #[track_caller]
    fn check_rows(&mut self, kind: ReadKind, value_bytes: impl Fn(u64, u64) -> Option<usize>) {
        for row in (0..self.rows).step_by(10 * (self.rows as usize / 1_000) + 1) {
            let range = row % self.setting.ranges;
            let get =
                Operation::Get { range: RangeId(range as u32 + 1), key: key(range, row), kind };
            let outcome = self.alone.request(get);
            let Outcome::Value { value, .. } = outcome else { panic!("{outcome:?}") };
            assert_eq!(value.map(|value| value.len()), value_bytes(row, self.rows), "row {row}");
        }
    }
}

fn check_target(setting: Setting, removal: Removal, restarts: bool) -> Node {
    let mut node = Node::loaded(setting);
    node.remove(removal);
    if restarts {
        node = node.restart();
    }
    node.trickle(setting.history_us + 60 * SECOND_US);
    node.check_size(removal);
    node = node.restart();
    node.check_rows(ReadKind::Latest, |row, rows| removal.value_bytes(row, rows));
    node
}

#[test]
fn space_returns_however_rows_are_removed() {
    for removal in Removal::ALL {
        check_target(WARM, removal, false);
        check_target(COLD, removal, true);
    }
}

#[test]
#[ignore = "nightly"]
fn space_returns_at_full_size_in_one_range() {
    for removal in Removal::ALL {
        check_target(Setting { part: 1, ..WARM }, removal, true);
        check_target(Setting { part: 1, ..COLD }, removal, false);
    }
}

#[test]
#[ignore = "nightly"]
fn space_returns_at_full_size_with_a_history() {
    for removal in Removal::ALL {
        check_target(Setting { part: 1, ..CLUSTER }, removal, false);
    }
}

#[test]
#[ignore = "nightly"]
fn space_returns_at_full_size_with_a_cold_history_after_a_restart() {
    for removal in Removal::ALL {
        check_target(
            Setting { part: 1, memory_bytes: COLD.memory_bytes, ..CLUSTER },
            removal,
            true,
        );
    }
}

#[test]
fn space_of_compressed_rows_returns() {
    let setting = Setting { compression: Compression::Lz4, ..WARM };
    let [_, table_bytes] = check_target(setting, Removal::ScatteredSpans, false).sizes();
    assert!(table_bytes < 25_000_000, "{table_bytes}");
}

#[test]
fn space_returns_after_the_retention_and_then_writes_end() {
    for removal in [Removal::OldestSpan, Removal::ScatteredKeys] {
        let mut alone = check_target(CLUSTER, removal, false).alone;
        alone.run_for(2 * CLUSTER.history_us + 2 * IDLE_US);
        let before = (alone.tables().writes, alone.tables().reads, alone.end());
        alone.run_for(2 * CLUSTER.history_us);
        assert_eq!((alone.tables().writes, alone.tables().reads, alone.end()), before);
        assert_eq!(alone.runtime.shard().active_replicas(), 0);
    }
}

#[test]
fn space_returns_beside_a_busy_writer() {
    let mut node = Node::loaded(COLD);
    node.remove(Removal::ScatteredSpans);
    let end_us = node.alone.now_us + 60 * SECOND_US;
    while node.alone.now_us < end_us {
        node.commit(0, &Commit::new().put(key(0, 0), value(0)));
    }
    assert!(node.sizes()[1] < 160_000_000, "{:?}", node.sizes());
}

#[test]
fn steady_overwrites_keep_their_files_and_their_write_amplification() {
    let (mut node, mut random) = (Node::loaded(WARM), fastrand::Rng::with_seed(1));
    node.compact(|_| {});
    let (before_bytes, mut sizes) = (node.alone.tables().written_bytes, node.sizes());
    for _ in 0..2 * node.rows {
        let row = random.u64(..node.rows);
        node.commit(0, &Commit::new().put(key(0, row), value(row)));
        let before = std::mem::replace(&mut sizes, node.sizes());
        assert!(before[0] <= sizes[0] && before[1] <= sizes[1], "{before:?} to {sizes:?}");
    }
    let written_bytes = node.alone.tables().written_bytes - before_bytes;
    assert!(written_bytes < 2 * node.rows * ROW_BYTES * 32 / 10, "{written_bytes}");
}

#[test]
fn request_returns_space_at_once_and_a_second_one_rewrites_nothing() {
    for removal in [Removal::OldestSpan, Removal::ScatteredKeys] {
        let mut node = Node::loaded(COLD);
        node.remove(removal);
        let ended = node.compact(|node| node.commit(1, &Commit::new().put(key(1, 0), "1")));
        assert_eq!((ended.state, ended.retained_bytes), (CompactionState::Complete, 0));
        assert_eq!(ended.file_bytes * COLD.part, node.sizes().iter().sum());
        node.check_size(removal);
        let writes = node.alone.tables().writes;
        assert_eq!(node.compact(|_| {}).state, CompactionState::Complete);
        assert_eq!(node.alone.tables().writes, writes);
        node.check_rows(ReadKind::Latest, |row, rows| removal.value_bytes(row, rows));
    }
}

#[test]
fn retained_versions_stay_readable_while_their_sstables_move() {
    let mut node = Node::loaded(CLUSTER);
    node.remove(Removal::OldestSpan);
    assert!(node.compact(|_| {}).retained_bytes * CLUSTER.part > 400_000_000);
    node.trickle(CLUSTER.history_us / 2);
    let (at_ts, rows) = (node.last_ts, node.rows);
    node.change_rows(|commit, range, row| match Removal::OldestSpan.value_bytes(row, rows) {
        Some(_) => commit.put(key(range, row), vec![2; 500]),
        None => commit,
    });
    node.trickle(CLUSTER.history_us / 2 + IDLE_US);
    assert!(node.sizes()[1] < 200_000_000, "{:?}", node.sizes());
    for _ in 0..2 {
        node.check_rows(ReadKind::AsOf(at_ts), |row, rows| {
            Removal::OldestSpan.value_bytes(row, rows)
        });
        node = node.restart();
    }
}

#[test]
fn request_ends_although_sstables_are_damaged_or_the_disk_hangs() {
    for is_damaged in [true, false] {
        let mut node = Node::loaded(COLD);
        node.remove(Removal::OldestSpan);
        if is_damaged {
            node.alone.tables().damage();
        } else {
            node.alone.tables().stall(true);
        }
        assert_eq!(node.compact(|_| {}).state, CompactionState::Incomplete);
    }
}

#[test]
fn reads_of_clients_do_not_prolong_a_stalled_request() {
    let mut node = Node::loaded(COLD);
    node.remove(Removal::ScatteredSpans);
    node.alone.tables().stalls_only_writes = true;
    node.alone.tables().stall(true);
    let mut rows = (0..node.rows).step_by(10).cycle();
    let ended = node.compact(|node| {
        let key = key(0, rows.next().unwrap());
        node.alone.request(Operation::Get { range: RangeId(1), key, kind: ReadKind::Latest });
    });
    assert_eq!(ended.state, CompactionState::Incomplete);
}

#[test]
fn request_during_a_checkpoint_releases_the_log() {
    let mut node = Node::loaded(WARM);
    node.compact(|_| {});
    node.alone.tables().stall(true);
    for first in (0..2_000).step_by(20) {
        let put = |commit: Commit, row| commit.put(key(0, row), value(row));
        node.commit(0, &(first..first + 20).fold(Commit::new(), put));
    }
    let ended = node.compact(|node| node.alone.tables().stall(false));
    assert_eq!((ended.state, node.sizes()[0]), (CompactionState::Complete, 64 << 20));
}

#[test]
fn log_shrinks_beside_a_replica_that_can_take_no_checkpoint() {
    let mut node = Node::loaded(Setting { ranges: 2, ..COLD });
    node.alone.run_for(IDLE_US);
    let overwrite = |node: &mut Node, rows| {
        for first in (0..rows).step_by(20) {
            let put = |commit: Commit, row| commit.put(key(2, row % 20), value(row));
            node.commit(2, &(first..first + 20).fold(Commit::new(), put));
        }
    };
    overwrite(&mut node, 10_000);
    // After the restart, this entry needs a row that can't be read.
    let commit = Commit::new().expect(key(0, 0), Expected::Value(value(0).into()));
    node.commit(0, &commit.put(key(0, 1), "in doubt"));
    let first_row = [&[3, 9, 0, 0, 0], &key(0, 0)[..]].concat();
    let slot = node.alone.tables().beginning_with(&first_row).last();
    node.alone.tables().unreadable = slot;
    node = node.restart();
    overwrite(&mut node, 1_100);
    let [before_bytes, _] = node.sizes();
    node.alone.run_for(IDLE_US);
    let space = node.alone.runtime.log().space();
    assert!(space.first < space.active, "the entry in doubt was released");
    assert!(node.sizes()[0] < before_bytes, "{before_bytes} to {:?}", node.sizes());
}

#[test]
fn history_survives_a_disk_that_fills_up_after_a_truncation() {
    let mut node = Node::loaded(BRIEF);
    node.remove(Removal::OldestSpan);
    node.trickle(3 * BRIEF.history_us);
    node.check_size(Removal::OldestSpan);
    node.alone.tables().fill_disk();
    let at_ts = node.last_ts;
    let put = |commit: Commit, row| commit.put(key(0, row), value(row));
    node.commit(0, &(0..32).fold(Commit::new(), put));
    let writes = node.alone.tables().writes;
    node.trickle(BRIEF.history_us * 2 / 3);
    assert!(node.alone.tables().writes > writes, "no flush has needed a slot");
    node.check_rows(ReadKind::AsOf(at_ts), |row, rows| Removal::OldestSpan.value_bytes(row, rows));
}

#[test]
fn relocation_on_a_full_disk_shortens_no_history() {
    let mut node = Node::loaded(BRIEF);
    node.alone.run_for(3 * BRIEF.history_us);
    node.commit(0, &Commit::new().delete_span(key(0, 0)..key(0, node.rows / 3)));
    node.alone.tables().fill_disk();
    let [_, before_bytes] = node.sizes();
    node.trickle(3 * BRIEF.history_us);
    assert!(node.sizes()[1] < before_bytes / 4 * 3, "{before_bytes} to {:?}", node.sizes());
    assert_eq!(node.alone.storage().shortened_histories, 0);
}

#[test]
fn few_writes_take_no_slot_in_each_retention() {
    let mut node = check_target(BRIEF, Removal::OldestSpan, false);
    let sizes = node.sizes();
    node.trickle(2 * BRIEF.history_us);
    assert_eq!((node.sizes(), node.alone.tables().writes), (sizes, 0));
}
