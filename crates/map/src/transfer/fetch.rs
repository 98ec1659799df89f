//! Chooses the queries that bring a map up to the version of another, and joins their pages.
//!
//! A version counts changes, and updates of different ranges are installed in any order. A map that
//! has missed change 5 and holds change 6 has version 5, so `Since(5)` does not help it. A fetch
//! that stays behind therefore looks further back, and finally loads the whole map.

use palisade_wire::{MapPage, MapQuery, MapReply, WireError};

use super::content::Difference;
use crate::{MapUpdate, RangeMap, ViewId};

/// How far the first, second and third query for differences look back, in changes.
const LOOK_BACK: [u64; 3] = [0, 64, 1024];

/// Limit on the pages of a map, in bytes. It holds millions of ranges.
const MAX_MAP_BYTES: usize = 1 << 30;

/// A fetch of the range map. It takes replies in any order, also repeated ones.
///
/// # Examples
///
/// ```
/// use palisade_map::{Change, MapFetch, MapJournal, range_map_of_one_node};
///
/// let mut own = range_map_of_one_node(Default::default(), &[]);
/// let (mut other, mut journal) = (own.clone(), MapJournal::default());
/// other.apply(&Change::SetAutomatic(true)).unwrap();
///
/// let mut fetch = MapFetch::default();
/// while let Some(query) = fetch.next_query(own.version()) {
///     let fetched = fetch.receive(&journal.answer(&other, query)).unwrap();
///     fetched.into_updates().iter().for_each(|update| own.install(update));
/// }
/// assert_eq!(own, other);
/// ```
#[derive(Debug, Default)]
pub struct MapFetch {
    /// The version in the last reply.
    goal: Option<u64>,
    /// The view of the last updates or map.
    view: Option<ViewId>,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// So many lists of updates have arrived.
    Differences(usize),
    /// The caller needs the whole map, even if it has the same version.
    Reloading,
    /// The first pages of a map have arrived.
    Pages { checksum: u32, bytes: Vec<u8> },
    /// A whole map of this version has arrived.
    Loaded(u64),
    /// The updates after that map have arrived too. No query can bring more.
    Done,
}

impl Default for Stage {
    fn default() -> Self {
        Self::Differences(0)
    }
}

/// The content of a reply.
#[derive(Debug)]
pub enum Fetched {
    /// Updates, in the order in which they must be installed.
    Updates(Vec<MapUpdate>),
    /// The next page of a map, of which further ones follow.
    Page,
    /// A page that is repeated, or belongs to another map.
    Stray,
    /// The last page of this map.
    Map(Box<RangeMap>),
}

impl Fetched {
    /// Returns the updates to install.
    pub fn into_updates(self) -> Vec<MapUpdate> {
        match self {
            Self::Updates(updates) => updates,
            Self::Map(map) => map.updates(),
            Self::Page | Self::Stray => Vec::new(),
        }
    }
}

impl MapFetch {
    /// Returns the next query, or `None` if the fetch has ended. `version` is that of the caller's
    /// map, in which it has installed all that it has received.
    pub fn next_query(&self, version: u64) -> Option<MapQuery> {
        match self.stage {
            Stage::Pages { checksum, ref bytes } => {
                Some(MapQuery::Page { checksum, offset_bytes: bytes.len() as u64 })
            }
            Stage::Reloading => Some(MapQuery::Whole),
            _ if self.goal.is_some_and(|goal| goal <= version) => None,
            Stage::Differences(count) => {
                let since = |back: &u64| MapQuery::Since(version.saturating_sub(*back));
                Some(LOOK_BACK.get(count).map_or(MapQuery::Whole, since))
            }
            Stage::Loaded(loaded) => Some(MapQuery::Since(loaded)),
            Stage::Done => None,
        }
    }

    /// Returns the [view](RangeMap::view_id) of the last updates or map. They fit no other view.
    pub fn view_id(&self) -> Option<ViewId> {
        self.view
    }

    /// Makes the fetch continue with the whole map.
    pub fn reload(&mut self) {
        self.stage = Stage::Reloading;
    }

    /// Takes in a reply.
    ///
    /// # Errors
    ///
    /// [`WireError`] if it holds no valid updates or map, or if the pages exceed 1 GiB. Retryable
    /// with a new fetch.
    pub fn receive(&mut self, reply: &MapReply) -> Result<Fetched, WireError> {
        self.goal = Some(reply.version);
        if let Some(page) = reply.page {
            return self.add_page(page, &reply.bytes);
        }
        match &mut self.stage {
            Stage::Differences(count) => *count += 1,
            Stage::Reloading | Stage::Loaded(_) => self.stage = Stage::Done,
            Stage::Pages { .. } | Stage::Done => {}
        }
        let Difference { view, updates } = Difference::from_bytes(&reply.bytes)?;
        self.view = view;
        Ok(Fetched::Updates(updates))
    }

    fn add_page(&mut self, page: MapPage, content: &[u8]) -> Result<Fetched, WireError> {
        let is_known =
            matches!(self.stage, Stage::Pages { checksum, .. } if checksum == page.checksum);
        if !is_known && page.offset_bytes == 0 {
            self.stage = Stage::Pages { checksum: page.checksum, bytes: Vec::new() };
        }
        let Stage::Pages { checksum, bytes } = &mut self.stage else { return Ok(Fetched::Stray) };
        if (*checksum, bytes.len() as u64) != (page.checksum, page.offset_bytes) {
            return Ok(Fetched::Stray);
        }
        if content.is_empty() || bytes.len() + content.len() > MAX_MAP_BYTES {
            return Err(WireError::Invalid("a page of a range map is empty, or ends beyond 1 GiB"));
        }
        bytes.extend_from_slice(content);
        if !page.is_last {
            return Ok(Fetched::Page);
        }
        if crc32fast::hash(bytes) != *checksum {
            return Err(WireError::Invalid("the pages of a range map do not match their checksum"));
        }
        let map = RangeMap::from_bytes(bytes)?;
        (self.stage, self.view) = (Stage::Loaded(map.version()), map.view_id());
        Ok(Fetched::Map(Box::new(map)))
    }
}
