//! Deletes a batch of keys whose time to live has passed.
//!
//! The job reads the keys, and then commits. Each record must still have the version that was
//! scheduled, so it had that version when its key was read. A key that is newer than its record
//! stays, and only the record is deleted.
//!
//! A commit that fails is split into 16, and those into single keys. So a key that is locked or
//! rewritten delays the others by two time limits at most. It then goes alone in later jobs.

use std::mem;

use bytes::Bytes;
use palisade_base::Planted;
use palisade_clock::Timestamp;
use palisade_wire::{Commit, ExpiryRecord, Outcome};

use super::{
    calls::{self, Answer, Calls, delete_version, key_of, value_of},
    fault::ReaperFault,
    schedule::Entry,
};
use crate::calls::Call;

/// The number of commits that replace one that has failed.
const SPLIT: usize = 16;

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
    planted: Planted<ReaperFault>,
}

impl KeyJob {
    pub(super) fn start(due: Vec<(Bytes, Entry)>, planted: Planted<ReaperFault>) -> (Self, Calls) {
        let item =
            |(record, entry)| Some(Item { key: key_of(&record)?, record, entry, key_ts: None });
        let unread: Vec<_> = due.into_iter().filter_map(item).collect();
        let reads = unread.iter().map(|item| calls::get(item.key.clone())).enumerate().collect();
        let (pending, unread) = (unread.len(), unread.into_iter().map(Some).collect());
        let (read, commits, failed) = (Vec::new(), Vec::new(), Vec::new());
        (Self { unread, read, commits, pending, failed, planted }, reads)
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
        let (fresh, retried): (Vec<_>, Vec<_>) =
            self.read.drain(..).partition(|item| item.entry.failures == 0);
        retried.into_iter().map(|item| vec![item]).chain([fresh]).collect()
    }

    /// Takes in the outcome of a commit. Returns the groups that replace it.
    fn committed(&mut self, number: usize, answer: &Answer) -> Vec<Vec<Item>> {
        let mut group = mem::take(&mut self.commits[number]);
        match (answer, group.len()) {
            (Ok(Outcome::Committed { .. }), _) => {}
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
        for Item { record, key, entry, key_ts } in &group {
            commit = delete_version(commit, record, entry.version_ts);
            commit = match *key_ts {
                _ if !ExpiryRecord::is_current(entry.version_ts, *key_ts) => commit,
                Some(key_ts) if !self.planted.is(ReaperFault::NoVersionCondition) => {
                    delete_version(commit, key, key_ts)
                }
                _ => commit.delete(key),
            };
        }
        self.commits.push(group);
        self.pending += 1;
        (self.commits.len() - 1, calls::commit(commit))
    }
}
