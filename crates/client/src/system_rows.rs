//! Hides the system keys from scans and watches.

use bytes::Bytes;
use palisade_router::ScanSpan;
use palisade_wire::{SYSTEM_PREFIX, is_system_key, system_span};

use crate::{DataChange, WatchEvent};

/// Whether a scan or a watch returns system keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemRows {
    Hidden,
    Shown,
}

impl SystemRows {
    /// Shows them only if the caller's span begins among them.
    pub(crate) fn of(span: &ScanSpan) -> Self {
        if is_system_key(&span.begin) { Self::Shown } else { Self::Hidden }
    }

    pub(crate) fn hides(self, key: &[u8]) -> bool {
        self == Self::Hidden && is_system_key(key)
    }

    /// Returns whether a scan begins among hidden keys, and the bound within the scan at which that
    /// changes.
    pub(crate) fn first_stretch(self, scan: &ScanSpan) -> (bool, Option<Bytes>) {
        let inside = system_span().within(&scan.begin, scan.end.as_deref());
        let Some(inside) = inside.filter(|_| self == Self::Hidden) else { return (false, None) };
        let lower = Some(inside.begin).filter(|begin| *begin != scan.begin);
        let upper = inside.end.filter(|end| Some(end) != scan.end.as_ref());
        let (entry, exit) = if scan.backward { (upper, lower) } else { (lower, upper) };
        (entry.is_none(), entry.or(exit))
    }

    /// Returns a scan without the hidden keys with which it begins, or `None` if it has no others.
    pub(crate) fn skip(self, scan: ScanSpan) -> Option<ScanSpan> {
        match self.first_stretch(&scan) {
            (true, exit) => exit.map(|exit| scan.split(exit).1),
            (false, _) => Some(scan),
        }
    }

    /// Removes the changes of hidden keys. Joins the parts of a deleted span that lie on both sides
    /// of them.
    pub(crate) fn filter_events(self, events: &mut Vec<WatchEvent>) {
        if self == Self::Shown {
            return;
        }
        let system_end = system_span().end;
        events.retain(|event| match &event.change {
            DataChange::Put { key, .. } | DataChange::Delete { key } => !is_system_key(key),
            DataChange::DeleteSpan(span) => {
                !is_system_key(&span.begin) || span.end.is_none() || span.end > system_end
            }
        });
        events.dedup_by(|next, kept| match (&mut kept.change, &mut next.change) {
            (DataChange::DeleteSpan(below), DataChange::DeleteSpan(above))
                if kept.commit_ts == next.commit_ts
                    && below.end.as_deref() == Some(SYSTEM_PREFIX)
                    && Some(&above.begin) == system_end.as_ref() =>
            {
                below.end = above.end.take();
                true
            }
            _ => false,
        });
    }
}
