//! The range map by which callers choose a shard.

use std::sync::Arc;

use arc_swap::ArcSwap;
use palisade_map::{RangeDescriptor, RangeMap};
use palisade_router::{Call, ScanSpan};
use palisade_wire::ShardId;

/// The latest range map. A lookup takes no lock, and writes no memory that other callers use.
///
/// The result is only a hint: a shard that lacks the keys answers no immediate read, and its router
/// passes the call on.
#[derive(Clone, Debug)]
pub(crate) struct Routes(Arc<ArcSwap<RangeMap>>);

impl Routes {
    pub(crate) fn new(map: RangeMap) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(map)))
    }

    pub(crate) fn replace(&self, map: RangeMap) {
        self.0.store(Arc::new(map));
    }

    pub(crate) fn map(&self) -> Arc<RangeMap> {
        self.0.load_full()
    }

    pub(crate) fn shard_of(&self, first: FirstKey<'_>) -> ShardId {
        first.range_in(&self.0.load()).shard()
    }
}

/// The key with which a call begins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FirstKey<'a> {
    At(&'a [u8]),
    /// The last key before this one, or the last of all.
    Before(Option<&'a [u8]>),
}

impl<'a> FirstKey<'a> {
    pub(crate) fn of_call(call: &'a Call) -> Option<Self> {
        match call.unbound() {
            Call::Commit { commit, .. } => {
                let span = commit.deleted_spans().first();
                Some(Self::At(commit.keys().next().or(span.map(|span| &span.begin))?))
            }
            Call::Get { key, .. } => Some(Self::At(key)),
            Call::Scan { span, .. }
            | Call::WideScan { span, .. }
            | Call::AwaitChanges { span, .. } => Some(Self::of_scan(span)),
            Call::RunProgram { span, .. } => Some(Self::of_scan(&span.span)),
            _ => None,
        }
    }

    pub(crate) fn of_scan(span: &'a ScanSpan) -> Self {
        if span.backward { Self::Before(span.end.as_deref()) } else { Self::At(&span.begin) }
    }

    pub(crate) fn range_in(self, map: &RangeMap) -> &RangeDescriptor {
        match self {
            Self::At(key) => map.find(key),
            Self::Before(end) => map.find_before(end),
        }
    }
}
