//! Sends the reads of a scan over several ranges, in the waves that `wide_scans` chooses.

use palisade_wire::{Outcome, ReadKind};

use super::{
    Router,
    pending::NewCall,
    wide_scans::{Needs, WideScan},
};
use crate::{
    RouterError,
    calls::{Call, CallId, ReadMode, ScanSpan},
};

impl Router {
    /// Starts a [`Call::WideScan`].
    pub(super) fn scan_wide(&mut self, span: ScanSpan, mode: ReadMode, call: NewCall) {
        if let ReadMode::AtTimestamp { kind: ReadKind::AsOf(at_ts), .. } = mode
            && let Some(id) = call.id
            && self.routes.next_bound(&span).is_some()
        {
            return self.send_wave(id, WideScan::new(span, mode, at_ts, call, self.now_us));
        }
        self.begin(Call::Scan { span, mode }, None, call);
    }

    fn send_wave(&mut self, id: CallId, mut scan: WideScan) {
        let (mut left, width) = scan.begin_wave();
        for _ in 0..width {
            let mode = scan.mode.clone();
            let Some(bound) = self.routes.next_bound(&left) else {
                scan.sent(self.begin(Call::Scan { span: left, mode }, None, scan.call), None);
                break;
            };
            let (span, rest) = left.split(bound.clone());
            scan.sent(self.begin(Call::Scan { span, mode }, None, scan.call), Some(bound));
            left = rest;
        }
        self.wide_scans.insert(id, scan);
    }

    /// Takes in the result of a read of a scan, which was removed from `wide_scans`.
    pub(super) fn join_read(
        &mut self,
        id: CallId,
        mut scan: WideScan,
        request_id: u64,
        result: Result<Outcome, RouterError>,
    ) {
        match scan.ended(request_id, result, self.now_us) {
            Ok(Needs::Results) => self.wide_scans.insert(id, scan),
            Ok(Needs::Wave) => self.send_wave(id, scan),
            Ok(Needs::Nothing) => self.end_scan(id, scan, Ok(())),
            Err(error) => self.end_scan(id, scan, Err(error)),
        }
    }

    /// Returns the pages whose next range is slow.
    pub(super) fn end_slow_scans(&mut self) {
        while let Some((id, scan)) = self.wide_scans.take_due(self.now_us) {
            self.end_scan(id, scan, Ok(()));
        }
    }

    /// Drops the pending reads of a scan, and completes its call.
    fn end_scan(&mut self, id: CallId, scan: WideScan, result: Result<(), RouterError>) {
        scan.requests().for_each(|request_id| drop(self.remove(request_id)));
        self.complete(Some(id), result.map(|()| scan.into_outcome()));
    }
}
