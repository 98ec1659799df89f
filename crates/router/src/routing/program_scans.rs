//! The calls of a scan with a program. Its caller reads ahead, so each call is one request.

use bytes::Bytes;
use palisade_clock::Timestamp;
use palisade_wire::{Basis, ClusterVersion, Outcome, Page, Row};

use super::{Router, pending::NewCall};
use crate::calls::{Call, CallId, ProgramSpan, ReadMode, ScanSpan};

impl Router {
    /// Starts a [`Call::RunProgram`].
    #[inline(never)]
    pub(super) fn run_program(&mut self, span: Box<ProgramSpan>, mode: ReadMode, new: NewCall) {
        let call = if self.has_version(ClusterVersion::SCAN_PROGRAMS) {
            Call::RunProgram { span, mode }
        } else {
            Call::Scan { span: span.span, mode }
        };
        self.begin(call, None, new);
    }

    /// Completes a [`Call::RangeBounds`].
    #[inline(never)]
    pub(super) fn find_range_bounds(&mut self, mut span: ScanSpan, id: Option<CallId>) {
        let mut page = Box::new(Page::without_changes(Timestamp::ZERO));
        while page.rows.len() < span.max_rows as usize
            && let Some(key) = self.routes.next_bound(&span)
        {
            (_, span) = span.split(key.clone());
            page.rows.push(Row { key, version_ts: Timestamp::ZERO, value: Bytes::new() });
        }
        self.complete(id, Ok(Outcome::Page { basis: Basis::Latest, page }));
    }
}
