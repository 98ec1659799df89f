//! Rewrites the answers to a user who may not see all keys.

use std::slice;

use bytes::Bytes;
use palisade_access::{KeySet, Rights};
use palisade_wire::{
    MAX_FRAME_BYTES, MapQuery, MapReply, Operation, Outcome, Rejection, Request, Response,
    ShardStatus, WireError,
};

use super::{
    copies::ViewCopies,
    mask::{mask_update, view_of},
    status::mask_status,
};
use crate::{
    MapUpdate, RangeMap, Topology, TopologyPart,
    transfer::content::{Difference, EncodedMap},
    visible_keys::VisibleKeys,
};

/// Limit on a rewritten map or difference. A masked bound may be longer than the true one.
const MAX_ANSWER_BYTES: usize = MAX_FRAME_BYTES / 2;

/// The filter for the answers on one connection.
///
/// # Examples
///
/// ```
/// use palisade_access::{KeySet, Rights};
/// use palisade_map::UserView;
///
/// let rights = Rights { read: KeySet::of_prefixes(["orders/"]), ..Rights::default() };
/// assert!(UserView::of(&rights).is_some());
/// assert!(UserView::of(&Rights::client()).is_none());
/// ```
#[derive(Debug)]
pub struct UserView {
    keys: VisibleKeys,
    readable: KeySet,
    /// The last request for a further page, by its id. A client has one in flight at most.
    page_query: Option<(u64, MapQuery)>,
}

impl UserView {
    /// Returns the filter for some rights, or `None` if they need none.
    pub fn of(rights: &Rights) -> Option<Self> {
        (!rights.sees_all_keys()).then(|| Self {
            keys: VisibleKeys::new(&rights.routed_keys()),
            readable: rights.read.clone(),
            page_query: None,
        })
    }

    /// Takes note of a request that is passed to the shard. The shard does not know the pages of a
    /// view, so its answer does not show which one was requested.
    pub fn record(&mut self, request: &Request) {
        if let Operation::MapPart(query @ MapQuery::Page { .. }) = request.operation {
            self.page_query = Some((request.request_id, query));
        }
    }

    /// Returns the replacement for a response, or `None` if it can't have keys of other users.
    /// `map` and `copies` are those of the shard. A response that can't be rewritten is refused.
    pub fn conceal(
        &self,
        response: &Response,
        map: &RangeMap,
        copies: &mut ViewCopies,
    ) -> Option<Response> {
        let (request_id, refusal) = (response.request_id, Rejection::NotPermitted);
        let outcome = match &response.outcome {
            Outcome::RangeMap(topology) => self.topology(topology),
            Outcome::MapPart(part) => self.part(part, self.query_of(request_id), map, copies),
            Outcome::Status(status) => self.status(status),
            // Only administrators may request them.
            Outcome::Inventory(_) | Outcome::Policy(_) => Ok(Outcome::Rejected(refusal)),
            // The prefixes of the user's own roles.
            Outcome::Identity(_) | Outcome::Denied(_) => return None,
            // Their keys lie within those of the request.
            Outcome::Page { .. }
            | Outcome::Many(_)
            | Outcome::Packed(_)
            | Outcome::Computed { .. }
            | Outcome::ChangeFeed(_) => {
                return None;
            }
            Outcome::Committed { .. }
            | Outcome::LockWaits(_)
            | Outcome::SqlSessions(_)
            | Outcome::PartsFailed { .. }
            | Outcome::ConditionFailed { .. }
            | Outcome::Value { .. }
            | Outcome::RolledBack
            | Outcome::Kept
            | Outcome::ControlDone
            | Outcome::Versions(_)
            | Outcome::Compaction(_)
            | Outcome::Rejected(_) => return None,
        };
        Some(Response { request_id, outcome: outcome.unwrap_or(Outcome::Rejected(refusal)) })
    }

    fn query_of(&self, request_id: u64) -> MapQuery {
        let recorded = self.page_query.filter(|(id, _)| *id == request_id);
        recorded.map_or(MapQuery::Whole, |(_, query)| query)
    }

    /// Returns the whole view, or its first page if it is too large.
    fn topology(&self, bytes: &[u8]) -> Result<Outcome, WireError> {
        let Topology { cluster_id, nodes, ranges, now_ts } = Topology::from_bytes(bytes)?;
        let view = Topology { cluster_id, nodes, ranges: view_of(&ranges, &self.keys), now_ts };
        let bytes = view.to_bytes();
        if bytes.len() <= MAX_ANSWER_BYTES {
            return Ok(Outcome::RangeMap(bytes));
        }
        let reply = EncodedMap::new(&view.ranges).reply(MapQuery::Whole, ranges.version());
        Ok(Outcome::MapPart(TopologyPart { nodes: view.nodes, now_ts, reply }.to_bytes()))
    }

    fn part(
        &self,
        bytes: &Bytes,
        query: MapQuery,
        map: &RangeMap,
        copies: &mut ViewCopies,
    ) -> Result<Outcome, WireError> {
        let TopologyPart { nodes, now_ts, reply } = TopologyPart::from_bytes(bytes)?;
        let MapReply { version, page, bytes } = reply;
        let reply = match page {
            Some(page) => copies.get(page.checksum, map, &self.keys).reply(query, version),
            None => MapReply { version, page, bytes: self.difference(&bytes)?.to_bytes() },
        };
        Ok(Outcome::MapPart(TopologyPart { nodes, now_ts, reply }.to_bytes()))
    }

    /// Returns as many of some updates as fit an answer. The client asks again for the others.
    fn difference(&self, bytes: &[u8]) -> Result<Difference, WireError> {
        let mut masked_bytes = 0;
        let updates = MapUpdate::from_bytes(bytes)?.into_iter().map_while(|mut update| {
            mask_update(&mut update, &self.keys);
            masked_bytes += MapUpdate::to_bytes(slice::from_ref(&update)).len();
            (masked_bytes <= MAX_ANSWER_BYTES).then_some(update)
        });
        Ok(Difference { view: Some(self.keys.id()), updates: updates.collect() })
    }

    fn status(&self, bytes: &[u8]) -> Result<Outcome, WireError> {
        let mut status = ShardStatus::from_bytes(bytes)?;
        mask_status(&mut status, &self.readable);
        Ok(Outcome::Status(status.to_bytes()))
    }
}
