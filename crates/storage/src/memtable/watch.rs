//! Reads what has changed in a period, for watches.

use std::iter;

use bytes::Bytes;
use palisade_base::Work;
use palisade_clock::Timestamp;
use palisade_wire::Span;

use super::{
    Memtable, Version, WriteRef,
    applied_write::AppliedWrite,
    key::{Key, KeyBounds},
    read_error::Collected,
};

/// Keys and range tombstones that are examined for the last write of a span, at most.
const MAX_EXAMINED: usize = 256;

/// What was written in a period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecentWrite<'a> {
    /// All keys of a span were deleted.
    DeletedSpan(Timestamp, &'a KeyBounds),
    /// A key was written or deleted.
    Key(&'a [u8], Version<'a>),
}

impl<'a> From<RecentWrite<'a>> for WriteRef<'a> {
    fn from(write: RecentWrite<'a>) -> Self {
        match write {
            RecentWrite::Key(key, version) => Self::key(version.ts, key, version.value),
            RecentWrite::DeletedSpan(ts, bounds) => Self::span(ts, bounds),
        }
    }
}

impl RecentWrite<'_> {
    /// Returns the timestamp of the write.
    pub fn ts(&self) -> Timestamp {
        match self {
            Self::DeletedSpan(ts, _) | Self::Key(_, Version { ts, .. }) => *ts,
        }
    }
}

impl<'a> From<&'a AppliedWrite> for RecentWrite<'a> {
    fn from(write: &'a AppliedWrite) -> Self {
        match write {
            AppliedWrite::DeletedSpan(ts, bounds) => Self::DeletedSpan(*ts, bounds),
            AppliedWrite::Key(ts, key, value) => {
                Self::Key(key, Version { ts: *ts, value: value.as_ref() })
            }
        }
    }
}

impl Memtable {
    /// Returns a timestamp above which a span has no write. For a span with few keys in memory,
    /// that is its last write or the GC watermark, however many other keys were written.
    pub(crate) fn unwritten_since(&self, span: &Span, work: &mut Work) -> Timestamp {
        let keys = self.keys.range(&span.begin, span.end.as_deref(), &self.slots);
        let of_keys = keys.map(|id| self.slots[id].newest.0);
        let of_spans = self.recent.spans_from(self.watermark_ts).map(|(ts, (begin, end))| {
            if span.within(begin, end.as_deref()).is_some() { ts } else { Timestamp::ZERO }
        });
        let (mut writes, mut examined) = (of_keys.chain(of_spans), 0);
        let first = writes.by_ref().take(MAX_EXAMINED).inspect(|_| examined += 1);
        let since_ts = first.fold(self.watermark_ts, Timestamp::max);
        work.keys(examined, 0);
        if writes.next().is_some() { self.last_ts } else { since_ts.min(self.last_ts) }
    }

    /// Returns the writes after `after_ts`, in the order of their timestamps. Each transaction has
    /// its range tombstones first, and then each of its keys once, in ascending order. A delete may
    /// be of a key that had no value. The keys below `begin` are left out at the timestamp that
    /// directly follows `after_ts`.
    ///
    /// # Errors
    /// [`Collected`] if `after_ts` is below the GC watermark. Not retryable.
    pub fn writes_after(
        &self,
        after_ts: Timestamp,
        begin: &[u8],
    ) -> Result<impl Iterator<Item = RecentWrite<'_>>, Collected> {
        self.check(after_ts)?;
        let first_ts = after_ts.min(self.last_ts).next();
        Ok(self.writes_from(first_ts, (first_ts, Key::from(begin))))
    }

    /// Returns the range tombstones from `spans_ts` on, among the writes of keys from `first` on.
    pub(super) fn writes_from(
        &self,
        spans_ts: Timestamp,
        first: (Timestamp, Key),
    ) -> impl Iterator<Item = RecentWrite<'_>> {
        let mut spans = self.recent.spans_from(spans_ts).peekable();
        let mut keys = self.recent.keys_from(first, &self.slots).map(|(ts, id)| {
            let slot = &self.slots[id];
            let is_newest = slot.newest.0 == ts;
            let past = || self.replaced.at(slot.previous, ts).filter(|found| found.0 == ts);
            let found = if is_newest { Some(&slot.newest) } else { past() };
            let value: Option<&Bytes> =
                found.expect("versions above the GC watermark stay").1.as_ref();
            RecentWrite::Key(&slot.key, Version { ts, value })
        });
        let mut next_key = keys.next();
        iter::from_fn(move || {
            let is_first = |(ts, _): &(Timestamp, _)| {
                next_key.as_ref().is_none_or(|key: &RecentWrite<'_>| *ts <= key.ts())
            };
            match spans.next_if(is_first) {
                Some((ts, bounds)) => Some(RecentWrite::DeletedSpan(ts, bounds)),
                None => std::mem::replace(&mut next_key, keys.next()),
            }
        })
    }
}
