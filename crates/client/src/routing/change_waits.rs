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
use palisade_wire::{Basis, Outcome, Page, ReadKind};

use super::{Router, fault::RouterFault, pending::NewCall};
use crate::{
    ClientError,
    calls::{Call, CallId, MAX_PENDING, ReadMode, ScanSpan},
};

/// All that defines a request. Those that differ only in `after_ts` are neighbours.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaitKey {
    begin: Bytes,
    end: Option<Bytes>,
    max_rows: u32,
    max_hold_us: u64,
    timeout_us: u64,
    after_ts: Timestamp,
}

#[derive(Debug)]
struct Wait {
    key: WaitKey,
    /// The calls for exactly these changes.
    readers: Vec<CallId>,
    /// The calls over several ranges.
    wide_calls: BTreeSet<CallId>,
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
    fn is_full(&self) -> bool {
        self.readers + self.wide_calls.len() >= MAX_PENDING
    }

    /// Returns the latest request for the keys of `key` that begins at its timestamp or earlier.
    fn covering(&self, key: &WaitKey) -> Option<u64> {
        let first = WaitKey { after_ts: Timestamp::ZERO, ..key.clone() };
        self.request_ids.range(&first..=key).next_back().map(|(_, request_id)| *request_id)
    }

    fn wait_mut(&mut self, request_id: u64) -> &mut Wait {
        self.waits.get_mut(&request_id).expect("the request waits")
    }

    fn remove(&mut self, request_id: u64) -> Option<Wait> {
        let wait = self.waits.remove(&request_id)?;
        self.request_ids.remove(&wait.key);
        self.readers -= wait.readers.len();
        Some(wait)
    }

    fn remove_wide_call(&mut self, id: CallId) {
        for request_id in self.wide_calls.remove(&id).into_iter().flat_map(|it| it.requests) {
            if let Some(wait) = self.waits.get_mut(&request_id) {
                wait.wide_calls.remove(&id);
            }
        }
    }
}

impl Router {
    /// Starts a [`Call::AwaitChanges`].
    pub(super) fn await_changes(&mut self, span: ScanSpan, max_hold_us: u64, call: NewCall) {
        let may_wait = self.has_version_20() && !self.change_waits.is_full();
        let (Some(id), Some(after_ts), true) = (call.id, span.after_ts, may_wait) else {
            return self.complete(call.id, Ok(Outcome::Kept));
        };
        let NewCall { timeout_us, .. } = call;
        let key = |ScanSpan { begin, end, .. }, max_rows| WaitKey {
            begin,
            end,
            max_rows,
            max_hold_us,
            timeout_us,
            after_ts,
        };
        if self.routes.next_bound(&span).is_none() {
            let max_rows = span.max_rows;
            let key = key(span, max_rows);
            let known = self.change_waits.request_ids.get(&key).copied();
            let request_id = known.unwrap_or_else(|| self.begin_wait(key, call));
            self.change_waits.readers += 1;
            return self.change_waits.wait_mut(request_id).readers.push(id);
        }
        self.change_waits.wide_calls.insert(id, WideCall { call, after_ts, requests: Vec::new() });
        let mut left = span;
        while let Some(bound) = self.routes.next_bound(&left) {
            let (part, rest) = left.split(bound);
            // One row shows that there are changes.
            self.await_part(id, key(part, 1));
            left = rest;
        }
        if !self.routes.planted.is(RouterFault::SkipLastWait) {
            self.await_part(id, key(left, 1));
        }
    }

    /// Makes a call over several ranges wait for the changes in one of them.
    fn await_part(&mut self, id: CallId, key: WaitKey) {
        let call = self.change_waits.wide_calls[&id].call;
        let known = self.change_waits.covering(&key);
        let request_id = known.unwrap_or_else(|| self.begin_wait(key, call));
        self.change_waits.wait_mut(request_id).wide_calls.insert(id);
        self.change_waits.wide_calls.entry(id).and_modify(|it| it.requests.push(request_id));
    }

    /// Sends a request that waits. A first try never ends within this step.
    fn begin_wait(&mut self, key: WaitKey, call: NewCall) -> u64 {
        let WaitKey { begin, end, max_rows, max_hold_us, after_ts, .. } = key.clone();
        let span = ScanSpan { max_rows, after_ts: Some(after_ts), ..ScanSpan::new(begin, end) };
        let kind = ReadKind::NextChange { max_hold_us };
        let scan = Call::Scan { span, mode: ReadMode::AtTimestamp { kind, anywhere: false } };
        let request_id = self.begin(scan, None, NewCall { id: None, ..call });
        let (readers, wide_calls) = Default::default();
        self.change_waits.request_ids.insert(key.clone(), request_id);
        self.change_waits.waits.insert(request_id, Wait { key, readers, wide_calls });
        request_id
    }

    /// Passes the result of a request that has waited to its calls.
    pub(super) fn end_wait(&mut self, request_id: u64, result: Result<Outcome, ClientError>) {
        let Wait { key, readers, wide_calls } =
            self.change_waits.remove(request_id).expect("only `begin_wait` sends such requests");
        for id in wide_calls {
            let after_ts = self.change_waits.wide_calls[&id].after_ts;
            if key.after_ts < after_ts && !shows_changes_after(after_ts, &result) {
                // The request was made for an earlier call, and so was its hold.
                self.await_part(id, WaitKey { after_ts, ..key.clone() });
                continue;
            }
            self.change_waits.remove_wide_call(id);
            self.complete(Some(id), without_changes(&result));
        }
        for (result, id) in std::iter::repeat_n(result, readers.len()).zip(readers) {
            self.complete(Some(id), result);
        }
    }
}

/// Returns false if a result says nothing of writes above a timestamp, or that there are none.
fn shows_changes_after(after_ts: Timestamp, result: &Result<Outcome, ClientError>) -> bool {
    match result {
        Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page }) => {
            after_ts < *at_ts && **page != Page::without_changes(*at_ts)
        }
        Ok(_) => false,
        Err(_) => true,
    }
}

/// Returns the result of a call over several ranges: only the timestamp of one range's page.
fn without_changes(result: &Result<Outcome, ClientError>) -> Result<Outcome, ClientError> {
    let &Ok(Outcome::Page { basis, .. }) = result else { return result.clone() };
    Ok(Outcome::Page { basis, page: Box::new(Page::without_changes(Timestamp::ZERO)) })
}
