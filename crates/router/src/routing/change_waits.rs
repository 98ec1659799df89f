//! The requests that wait at leaders for the next change of a span, and the calls that wait for
//! them: see [`Call::AwaitChanges`].
//!
//! A span in one range is one request, whose page answers the call. Calls for the same changes
//! share it. A span over several ranges has one request in each, and the first answer ends the
//! call. The others stay where they are, and serve the watch's next call:
//!
//! ```text
//! range 1   |── wait ──▶ a write      |── wait ──────────────
//! range 2   |── wait ────────────────────────────────────────     no message
//! the watch |── call ──▶|── a round ─▶|── call ──────────────
//! ```
//!
//! Invariant: while a call is pending, each part of its span has a request that is answered after
//! the first write above the call's timestamp, at the latest.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use palisade_clock::Timestamp;

use super::pending::NewCall;
use crate::calls::{CallId, MAX_PENDING};

/// All that defines a request. Those that differ only in `after_ts` are neighbours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitKey {
    pub(super) begin: Bytes,
    pub(super) end: Option<Bytes>,
    pub(super) max_rows: u32,
    pub(super) max_hold_us: u64,
    pub(super) timeout_us: u64,
    pub(super) after_ts: Timestamp,
}

/// A request that waits, with its calls.
#[derive(Debug)]
pub(super) struct Wait {
    pub(super) key: WaitKey,
    /// The calls for exactly these changes.
    pub(super) readers: Vec<CallId>,
    /// The calls over several ranges.
    pub(super) wide_calls: BTreeSet<CallId>,
}

#[derive(Debug)]
struct WideCall {
    call: NewCall,
    after_ts: Timestamp,
    requests: Vec<u64>,
}

/// The waiting requests of a router, with their calls.
#[derive(Debug, Default)]
pub(super) struct ChangeWaits {
    /// By the id of the request.
    waits: BTreeMap<u64, Wait>,
    request_ids: BTreeMap<WaitKey, u64>,
    wide_calls: BTreeMap<CallId, WideCall>,
    /// The number of readers of all waits.
    readers: usize,
}

impl ChangeWaits {
    pub(super) fn is_full(&self) -> bool {
        self.readers + self.wide_calls.len() >= MAX_PENDING
    }

    /// Returns the request for exactly these changes.
    pub(super) fn find(&self, key: &WaitKey) -> Option<u64> {
        self.request_ids.get(key).copied()
    }

    /// Returns the latest request for the keys of `key` that begins at its timestamp or earlier.
    pub(super) fn covering(&self, key: &WaitKey) -> Option<u64> {
        let first = WaitKey { after_ts: Timestamp::ZERO, ..key.clone() };
        self.request_ids.range(&first..=key).next_back().map(|(_, request_id)| *request_id)
    }

    /// Adds a request without calls.
    pub(super) fn insert(&mut self, request_id: u64, key: WaitKey) {
        let (readers, wide_calls) = Default::default();
        self.request_ids.insert(key.clone(), request_id);
        self.waits.insert(request_id, Wait { key, readers, wide_calls });
    }

    pub(super) fn remove(&mut self, request_id: u64) -> Wait {
        let wait = self.waits.remove(&request_id).expect("the request waits");
        self.request_ids.remove(&wait.key);
        self.readers -= wait.readers.len();
        wait
    }

    /// Makes the page of a request the result of a call.
    pub(super) fn add_reader(&mut self, request_id: u64, id: CallId) {
        self.readers += 1;
        self.wait_mut(request_id).readers.push(id);
    }

    /// Adds a call over several ranges, which has no requests yet.
    pub(super) fn insert_wide_call(&mut self, id: CallId, call: NewCall, after_ts: Timestamp) {
        self.wide_calls.insert(id, WideCall { call, after_ts, requests: Vec::new() });
    }

    /// Returns a call over several ranges, with the timestamp after which it waits for changes.
    pub(super) fn wide_call(&self, id: CallId) -> (NewCall, Timestamp) {
        let WideCall { call, after_ts, .. } = self.wide_calls[&id];
        (call, after_ts)
    }

    /// Makes a call over several ranges wait for a request too.
    pub(super) fn add_part(&mut self, request_id: u64, id: CallId) {
        self.wait_mut(request_id).wide_calls.insert(id);
        self.wide_calls.entry(id).and_modify(|call| call.requests.push(request_id));
    }

    /// Removes a call over several ranges. Its requests go on.
    pub(super) fn remove_wide_call(&mut self, id: CallId) {
        for request_id in self.wide_calls.remove(&id).into_iter().flat_map(|it| it.requests) {
            if let Some(wait) = self.waits.get_mut(&request_id) {
                wait.wide_calls.remove(&id);
            }
        }
    }

    fn wait_mut(&mut self, request_id: u64) -> &mut Wait {
        self.waits.get_mut(&request_id).expect("the request waits")
    }
}
