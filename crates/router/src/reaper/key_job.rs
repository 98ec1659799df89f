//! Acts on a batch of records of expiry: deletes the keys that are due, and migrates the other
//! deadlines into their rows.
//!
//! Each record must still have the version that was scheduled. A key that is newer than its record
//! stays as it is. From cluster version 21 on, the range of the key checks that. Before, the job
//! reads the keys, and its commit expects their versions.
//!
//! A commit that fails is split into 16, and those into single keys. So a key that is locked or
//! rewritten delays the others by two time limits at most. It then goes alone in later jobs.

use std::mem;

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{Commit, Deadline, DeadlineChange, Expected, ExpiryRecord, Outcome};

use super::{
    calls::{self, Answer, BATCH_KEYS, Calls, delete_version, key_of, value_of},
    fault::ReaperFault,
    schedule::Entry,
};
use crate::calls::Call;

/// The number of commits that replace one that has failed.
const SPLIT: usize = 16;

/// The migrations of one commit, at most. Each may write a large value again.
const MIGRATIONS: usize = 16;

#[derive(Debug)]
struct Item {
    record: Bytes,
    key: Bytes,
    entry: Entry,
    /// The version of the key's value, if it was read and has one.
    key_ts: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct KeyJob {
    /// The items that are being read, by the number of their call.
    unread: Vec<Option<Item>>,
    read: Vec<Item>,
    /// The items of each commit, by the number of its call.
    commits: Vec<Vec<Item>>,
    /// The number of calls without an answer.
    pending: usize,
    /// The records that must be tried again.
    pub(super) failed: Vec<(Bytes, Entry)>,
    /// The records whose rows have their deadlines now.
    pub(super) migrated: Vec<(Bytes, Entry)>,
    /// True if the database has rows with deadlines.
    has_deadlines: bool,
    planted: Planted<ReaperFault>,
}

impl KeyJob {
    pub(super) fn start(
        due: Vec<(Bytes, Entry)>,
        has_deadlines: bool,
        planted: Planted<ReaperFault>,
    ) -> (Self, Calls) {
        let item =
            |(record, entry)| Some(Item { key: key_of(&record)?, record, entry, key_ts: None });
        let items: Vec<_> = due.into_iter().filter_map(item).collect();
        let (unread, read, commits, pending, failed, migrated) = Default::default();
        let mut job =
            Self { unread, read, commits, pending, failed, migrated, has_deadlines, planted };
        if has_deadlines {
            let commits = job.commit_all(first_groups(items));
            return (job, commits);
        }
        let reads = items.iter().map(|item| calls::get(item.key.clone())).enumerate().collect();
        (job.pending, job.unread) = (items.len(), items.into_iter().map(Some).collect());
        (job, reads)
    }

    pub(super) fn is_done(&self) -> bool {
        self.pending == 0
    }

    pub(super) fn answered(&mut self, number: usize, answer: Answer) -> Calls {
        self.pending -= 1;
        let groups = if self.unread.is_empty() {
            self.committed(number, &answer)
        } else {
            self.was_read(number, answer)
        };
        self.commit_all(groups)
    }

    fn commit_all(&mut self, groups: Vec<Vec<Item>>) -> Calls {
        let groups = groups.into_iter().filter(|group| !group.is_empty());
        groups.map(|group| self.commit(group)).collect()
    }

    /// Takes in the version of a key. Returns the groups to commit, once all are read.
    fn was_read(&mut self, number: usize, answer: Answer) -> Vec<Vec<Item>> {
        match (self.unread[number].take(), value_of(answer)) {
            (Some(item), Ok(value)) => {
                self.read.push(Item { key_ts: value.map(|(key_ts, _)| key_ts), ..item });
            }
            (item, _) => self.failed.extend(item.map(|item| (item.record, item.entry))),
        }
        if self.pending > 0 {
            return Vec::new();
        }
        self.unread.clear();
        first_groups(mem::take(&mut self.read))
    }

    /// Takes in the outcome of a commit. Returns the groups that replace it.
    fn committed(&mut self, number: usize, answer: &Answer) -> Vec<Vec<Item>> {
        let mut group = mem::take(&mut self.commits[number]);
        match (answer, group.len()) {
            (Ok(Outcome::Committed { .. }), _) => {
                let migrated = group.into_iter().filter(|item| item.entry.migration.is_some());
                self.migrated.extend(migrated.map(|item| (item.record, item.entry)));
            }
            // The record has changed, which the watch reports.
            (Ok(Outcome::ConditionFailed { condition: 0, .. }), 1) => {}
            (_, 1) => self.failed.extend(group.pop().map(|item| (item.record, item.entry))),
            (_, items) => {
                let size = items.div_ceil(SPLIT);
                return (0..SPLIT)
                    .map(|_| group.drain(..size.min(group.len())).collect())
                    .collect();
            }
        }
        Vec::new()
    }

    fn commit(&mut self, group: Vec<Item>) -> (usize, Call) {
        let mut commit = Commit::new();
        let is_unchecked = self.planted.is(ReaperFault::NoVersionCondition);
        for Item { record, key, entry, key_ts } in &group {
            commit = commit.expect(record, Expected::Version(entry.version_ts));
            commit = match entry.migration {
                // The range of the record then sees how late the delete is, and paces its writers.
                None if self.has_deadlines && group.len() == BATCH_KEYS => commit
                    .change_deadline(record, DeadlineChange::to(Deadline::At(entry.deadline_ts))),
                None | Some(ExpiryRecord::Removed) => commit.delete(record),
                Some(_) => commit,
            };
            commit = match *key_ts {
                _ if self.has_deadlines => {
                    let as_of_ts = if is_unchecked { Timestamp::MAX } else { entry.version_ts };
                    let deadline = match entry.migration {
                        Some(_) => Deadline::At(entry.migrated_deadline_ts()),
                        None => Deadline::PASSED,
                    };
                    commit.change_deadline(key, DeadlineChange { as_of_ts, deadline })
                }
                _ if !ExpiryRecord::is_current(entry.version_ts, *key_ts) => commit,
                Some(key_ts) if !is_unchecked => delete_version(commit, key, key_ts),
                _ => commit.delete(key),
            };
        }
        self.commits.push(group);
        self.pending += 1;
        (self.commits.len() - 1, calls::commit(commit))
    }
}

/// Returns one group for each item that has failed before, small ones of migrations, and one of all
/// deletes. A full database refuses only migrations.
fn first_groups(items: Vec<Item>) -> Vec<Vec<Item>> {
    let (fresh, retried): (Vec<_>, Vec<_>) =
        items.into_iter().partition(|item| item.entry.failures == 0);
    let (deletes, mut migrations): (Vec<_>, Vec<_>) =
        fresh.into_iter().partition(|item| item.entry.migration.is_none());
    let mut groups: Vec<_> = retried.into_iter().map(|item| vec![item]).chain([deletes]).collect();
    while !migrations.is_empty() {
        groups.push(migrations.drain(..MIGRATIONS.min(migrations.len())).collect());
    }
    groups
}
