//! The recent updates of a shard's map, from which it answers queries.

use std::{collections::VecDeque, slice};

use palisade_wire::{MapQuery, MapReply};

use super::{MAP_PAGE_BYTES, content::EncodedMap};
use crate::{MapUpdate, RangeMap};

/// Limits on the updates of a journal. With these bytes, any difference fits a frame.
pub(super) const MAX_UPDATES: usize = 4096;
const MAX_BYTES: usize = 1024 * 1024;

/// Changes of the map for which its copy is kept, so that a fetch of its pages can end.
pub(super) const MAX_COPY_AGE: u64 = 1024;

/// The last 4,096 updates of a range map, or 1 MiB of them. Each call must pass the same map.
#[derive(Debug, Default)]
pub struct MapJournal {
    /// The version of the map before the first entry.
    first_version: u64,
    /// Their versions increase.
    entries: VecDeque<Entry>,
    bytes: usize,
    /// An encoded map of several pages. Its version is never below `first_version`.
    copy: Option<EncodedMap>,
}

#[derive(Debug)]
struct Entry {
    /// The version of the map after the update.
    version: u64,
    update: MapUpdate,
    bytes: usize,
}

impl MapJournal {
    /// Installs an update as [`RangeMap::install`] does, and records it if the map lacked it.
    pub fn install(&mut self, map: &mut RangeMap, update: &MapUpdate) {
        let before = self.follow(map);
        map.install(update);
        let version = map.version();
        if version <= before || matches!(update, MapUpdate::Whole(_)) {
            return;
        }
        let bytes = MapUpdate::to_bytes(slice::from_ref(update)).len();
        self.entries.push_back(Entry { version, update: update.clone(), bytes });
        self.bytes += bytes;
        while (self.entries.len() > MAX_UPDATES || self.bytes > MAX_BYTES)
            && let Some(oldest) = self.entries.pop_front()
        {
            self.first_version = oldest.version;
            self.bytes -= oldest.bytes;
        }
        let oldest = self.first_version.max(version.saturating_sub(MAX_COPY_AGE));
        self.copy.take_if(|copy| copy.version < oldest);
    }

    /// Returns the reply to a query, of at most about 1 MiB.
    pub fn answer(&mut self, map: &RangeMap, query: MapQuery) -> MapReply {
        let version = self.follow(map);
        if let MapQuery::Since(known) = query
            && let Some(updates) = self.updates_after(known, map)
        {
            return MapReply { version, page: None, bytes: MapUpdate::to_bytes(&updates) };
        }
        let copy = self.copy.take().unwrap_or_else(|| EncodedMap::new(map));
        let reply = copy.reply(query, version);
        self.copy = Some(copy).filter(|copy| copy.bytes() > MAP_PAGE_BYTES);
        reply
    }

    /// Returns the version of the map. Restarts the journal if the map has unrecorded changes.
    fn follow(&mut self, map: &RangeMap) -> u64 {
        let version = map.version();
        if self.entries.back().map_or(self.first_version, |last| last.version) != version {
            *self = Self { first_version: version, ..Self::default() };
        }
        version
    }

    /// Returns `None` if some of the updates were dropped, or if the whole map is shorter.
    fn updates_after(&self, known: u64, map: &RangeMap) -> Option<Vec<MapUpdate>> {
        let later = self.entries.range(self.entries.partition_point(|it| it.version <= known)..);
        // The pages of a copy need the updates that follow it.
        let is_short = later.len() <= map.ranges().len() || self.copy.is_some();
        let updates = later.map(|entry| entry.update.clone());
        (known >= self.first_version && is_short).then(|| updates.collect())
    }
}
