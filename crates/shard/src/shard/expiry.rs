//! What a node needs to know to run the reaper, and to follow the change feeds, only in a cluster
//! that uses them.

use bytes::Bytes;
use palisade_base::Work;
use palisade_storage::FetchedRows;
use palisade_wire::{KeySpan, Prefix, RangeId, RecordKey, ScanRequest};

use super::Shard;
use crate::replica::Replica;

impl Shard {
    /// Returns true if this shard leads range 0, so that its node is to run the reaper.
    pub fn leads_control_plane(&self) -> bool {
        self.replicas.sequences(RangeId::CONTROL)
    }

    /// Returns true if a replica here shows that there is no change feed: each range records all.
    pub fn has_no_change_feeds(&self) -> bool {
        let is_member = |it: &&Replica| it.descriptor.members.contains(&self.config.at);
        let mut members = self.replicas.values().filter(is_member);
        members.find_map(|replica| replica.has_change_feeds()) == Some(false)
    }

    /// Returns true if a replica here covers all expiries and leases, and has none. A follower may
    /// lag, so the caller must ask again from time to time.
    pub fn has_no_expiries(&self) -> bool {
        let (_, end) = Prefix(RecordKey::LEASES).into_bounds();
        let known = self.range_map().find(RecordKey::EXPIRIES);
        let is_member = known.members.contains(&self.config.at);
        let Some(replica) = self.replicas.get(known.range).filter(|_| is_member) else {
            return false;
        };
        let (range, begin) = (known.range, Bytes::from_static(RecordKey::EXPIRIES));
        let scan = ScanRequest { range, begin, end, backward: false, max_rows: 1, after_ts: None };
        let (fetched, work) = (FetchedRows::default(), &mut Work::new(u32::MAX));
        let page = replica.engine().scan(&scan, None, &fetched, work);
        page.is_ok_and(|page| page.rows.is_empty() && page.resume.is_none())
    }
}
