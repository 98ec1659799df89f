//! Sends the requests that wait for changes, and ends their calls: see `change_waits`.

use std::iter;

use palisade_clock::Timestamp;
use palisade_wire::{Basis, Outcome, Page, ReadKind};

use super::{
    Router,
    change_waits::{Wait, WaitKey},
    fault::RouterFault,
    pending::NewCall,
};
use crate::{
    RouterError,
    calls::{Call, CallId, ReadMode, ScanSpan},
};

impl Router {
    /// Starts a [`Call::AwaitChanges`].
    pub(super) fn await_changes(&mut self, span: ScanSpan, max_hold_us: u64, call: NewCall) {
        let may_wait = self.has_version_20() && !self.change_waits.is_full();
        let (Some(id), Some(after_ts), true) = (call.id, span.after_ts, may_wait) else {
            return self.complete(call.id, Ok(Outcome::Kept));
        };
        let key_of = |ScanSpan { begin, end, max_rows, .. }| WaitKey {
            begin,
            end,
            max_rows,
            max_hold_us,
            timeout_us: call.timeout_us,
            after_ts,
        };
        if self.routes.next_bound(&span).is_none() {
            let key = key_of(span);
            let known = self.change_waits.find(&key);
            let request_id = known.unwrap_or_else(|| self.begin_wait(key, call));
            return self.change_waits.add_reader(request_id, id);
        }
        self.change_waits.insert_wide_call(id, call, after_ts);
        // One row shows that there are changes.
        let mut left = ScanSpan { max_rows: 1, ..span };
        while let Some(bound) = self.routes.next_bound(&left) {
            let (part, rest) = left.split(bound);
            self.await_part(id, key_of(part), call);
            left = rest;
        }
        if !self.routes.planted.is(RouterFault::SkipLastWait) {
            self.await_part(id, key_of(left), call);
        }
    }

    /// Makes a call over several ranges wait for the changes in one of them.
    fn await_part(&mut self, id: CallId, key: WaitKey, call: NewCall) {
        let known = self.change_waits.covering(&key);
        let request_id = known.unwrap_or_else(|| self.begin_wait(key, call));
        self.change_waits.add_part(request_id, id);
    }

    /// Sends a request that waits. A first try never ends within this step.
    fn begin_wait(&mut self, key: WaitKey, call: NewCall) -> u64 {
        let WaitKey { begin, end, max_rows, max_hold_us, after_ts, .. } = key.clone();
        let span = ScanSpan { max_rows, after_ts: Some(after_ts), ..ScanSpan::new(begin, end) };
        let kind = ReadKind::NextChange { max_hold_us };
        let scan = Call::Scan { span, mode: ReadMode::AtTimestamp { kind, anywhere: false } };
        let request_id = self.begin(scan, None, NewCall { id: None, ..call });
        self.change_waits.insert(request_id, key);
        request_id
    }

    /// Passes the result of a request that has waited to its calls.
    pub(super) fn end_wait(&mut self, request_id: u64, result: Result<Outcome, RouterError>) {
        let Wait { key, readers, wide_calls } = self.change_waits.remove(request_id);
        for id in wide_calls {
            let (call, after_ts) = self.change_waits.wide_call(id);
            if key.after_ts < after_ts && !shows_changes_after(after_ts, &result) {
                // The request was made for an earlier call, and so was its hold.
                self.await_part(id, WaitKey { after_ts, ..key.clone() }, call);
            } else {
                self.change_waits.remove_wide_call(id);
                self.complete(Some(id), without_changes(&result));
            }
        }
        for (result, id) in iter::repeat_n(result, readers.len()).zip(readers) {
            self.complete(Some(id), result);
        }
    }
}

/// Returns false if a result says nothing of writes above a timestamp, or that there are none.
fn shows_changes_after(after_ts: Timestamp, result: &Result<Outcome, RouterError>) -> bool {
    match result {
        Ok(Outcome::Page { basis: Basis::AsOf(at_ts), page }) => {
            after_ts < *at_ts && **page != Page::without_changes(*at_ts)
        }
        Ok(_) => false,
        Err(_) => true,
    }
}

/// Returns the result of a call over several ranges: only the timestamp of one range's page.
fn without_changes(result: &Result<Outcome, RouterError>) -> Result<Outcome, RouterError> {
    let &Ok(Outcome::Page { basis, .. }) = result else { return result.clone() };
    Ok(Outcome::Page { basis, page: Box::new(Page::without_changes(Timestamp::ZERO)) })
}
