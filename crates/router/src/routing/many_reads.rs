//! Sends the items of a [`Call::ReadMany`] to all their ranges at once, and joins the answers.
//!
//! Invariant: the call ends once all its requests have, so no read of a transaction is in flight
//! when that learns of a failure.

use std::collections::BTreeMap;

use palisade_wire::{
    ClusterVersion, MAX_READ_ITEMS, MAX_READ_ITEMS_BYTES, Outcome, RangeId, ReadItem, ReadKind,
};

use super::{Router, joined_answers::JoinedAnswers, pending::NewCall};
use crate::{
    RouterError,
    calls::{Call, CallId, ReadMode},
};

/// The items of one request, with their places in the call.
#[derive(Debug, Default)]
struct Part {
    items: Vec<ReadItem>,
    places: Vec<usize>,
    bytes: usize,
}

impl Part {
    fn has_room_for(&self, item: &ReadItem) -> bool {
        self.items.len() < MAX_READ_ITEMS
            && self.bytes + item.target.bytes() <= MAX_READ_ITEMS_BYTES
    }
}

impl Router {
    /// Starts a [`Call::ReadMany`].
    pub(super) fn read_many(&mut self, items: Vec<ReadItem>, mode: &ReadMode, call: NewCall) {
        let Some(id) = call.id else { return };
        let mut answers = JoinedAnswers::new(items.len());
        if items.is_empty() || !self.has_version(ClusterVersion::READ_MANY) {
            return self.complete(call.id, answers.into_result());
        }
        let mut parts = self.cut_items(items);
        if let ReadMode::AtTimestamp { kind: ReadKind::Snapshot | ReadKind::Stale { .. }, .. } =
            mode
        {
            // Each request would get a timestamp of its own.
            parts.truncate(1);
        }
        // A request may end while it begins, so all of them are registered first.
        let mut requests = Vec::new();
        for Part { items, places, .. } in parts {
            let request_id = self.next_request_id();
            answers.expect(request_id, places);
            requests.push((request_id, items));
        }
        self.many_reads.insert(id, answers);
        for (request_id, items) in requests {
            self.begin_as(request_id, Call::ReadMany { items, mode: mode.clone() }, None, call);
        }
    }

    /// Returns the requests for some items. That of the first item comes first.
    fn cut_items(&self, items: Vec<ReadItem>) -> Vec<Part> {
        let (mut parts, mut open) = (Vec::<Part>::new(), BTreeMap::<RangeId, usize>::new());
        for (place, item) in items.into_iter().enumerate() {
            let at = open.entry(self.routes.range_of_item(&item)).or_insert(parts.len());
            if parts.get(*at).is_none_or(|part| !part.has_room_for(&item)) {
                *at = parts.len();
                parts.push(Part::default());
            }
            let part = &mut parts[*at];
            part.bytes += item.target.bytes();
            part.items.push(item);
            part.places.push(place);
        }
        parts
    }

    /// Takes in the result of one request of a call.
    pub(super) fn join_items(
        &mut self,
        id: CallId,
        request_id: u64,
        result: Result<Outcome, RouterError>,
    ) {
        let mut reads = self.many_reads.remove(&id).expect("it stays until its last request ends");
        reads.take_result(request_id, result);
        if reads.is_complete() {
            self.complete(Some(id), reads.into_result());
        } else {
            self.many_reads.insert(id, reads);
        }
    }
}
