//! Passes the data of an engine on to its successors: a [seed](crate::seed), then all later writes.
//! Fills a new engine with the seeds of its predecessors.

use bytes::Bytes;
use palisade_base::Work;

use super::{retention::Retention, store::Store};
use crate::{
    disk::{Disk, TableReadId},
    history::HistoryFlush,
    memtable::Memtable,
    record::StoredData,
    seed::{Feed, OutgoingSeed, SeedError, SeedPart, SeedSource, SeedTarget, Seeding},
    sst::Damaged,
};

/// Both sides of a split or a merge.
#[derive(Debug, Default)]
pub(super) struct Cloner {
    pub(super) feed: Feed,
    /// Set until the engine has the data of its predecessors.
    seeding: Option<Box<Seeding>>,
}

impl Cloner {
    pub(super) fn begin_feed(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        targets: Vec<SeedTarget>,
    ) {
        for SeedTarget { bounds, .. } in &targets {
            let inherited = store.bounds.within(&bounds.begin, bounds.end.as_deref());
            assert!(inherited.is_some(), "a successor has no key of its predecessor");
        }
        self.feed = Feed::new(targets);
        self.request_cut(store, retention);
    }

    /// Returns true if the next flush cuts the feed. A history that is being filled lacks writes.
    pub(super) fn can_cut_feed(&self, retention: &Retention) -> bool {
        self.feed.awaits_cut() && !retention.history.is_spilling()
    }

    pub(super) fn request_cut(&self, store: &mut Store, retention: &Retention) {
        store.is_flush_requested |= self.can_cut_feed(retention);
    }

    #[inline]
    pub(super) fn is_feeding(&self) -> bool {
        self.feed.is_cut()
    }

    /// Fixes the content of the seeds, if they have waited for the record that was just taken.
    pub(super) fn begin_seeds(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        flush: Option<&HistoryFlush>,
        disk: &mut Disk,
    ) {
        let Some((targets, last_ts)) = self.feed.flushing() else { return };
        let targets = targets.to_vec();
        // With the new SSTables, the successors need not write the same rows again.
        store.renew_readable_tables();
        let source = SeedSource {
            config: &store.config,
            bounds: &store.bounds,
            last_ts,
            memtable: &store.memtable,
            readable: store.readable.current(),
            history: flush.map(|flush| (&*retention.history, flush)),
            sample: store.key_sample(),
        };
        let seed = |target| OutgoingSeed::new(&source, target, store.last_ticket.advance(), disk);
        self.feed.send(targets.iter().map(seed).collect());
    }

    pub(super) fn begin_seeding(&mut self, store: &mut Store, sources: usize) {
        let seeding = Seeding::new(sources, store.bounds.clone(), store.config, store.new_ticket());
        self.seeding = Some(Box::new(seeding));
    }

    /// Returns true until the engine has the data of its predecessors.
    pub(super) fn is_seeding(&self) -> bool {
        self.seeding.is_some()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.seeding.as_ref().map_or(0, |it| it.memory_bytes())
    }

    pub(super) fn add_seed_part(
        &mut self,
        source: usize,
        part: SeedPart,
        disk: &mut Disk,
    ) -> Result<bool, SeedError> {
        let seeding = self.seeding.as_mut().ok_or(SeedError::NotInProgress)?;
        match part {
            SeedPart::Part(part) => return seeding.add(source, part, disk),
            SeedPart::End => seeding.end(source),
            SeedPart::Wait => {}
        }
        Ok(true)
    }

    /// Advances the seeding in progress. Returns its data once it has ended.
    pub(super) fn build_data(
        &mut self,
        retention: &mut Retention,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<Option<StoredData>, SeedError> {
        let seeding = self.seeding.as_mut().expect("it is in progress");
        Ok(seeding.advance(&mut retention.readers, disk, work)?.inspect(|_| self.seeding = None))
    }

    /// Ends a seeding, and returns the memtable that it has begun.
    pub(super) fn cancel_seeding(&mut self) -> Option<Memtable> {
        self.seeding.take()?.into_memtable()
    }

    pub(super) fn has_requested(&self, id: TableReadId) -> bool {
        self.feed.has_requested(id) || self.seeding.as_ref().is_some_and(|it| it.has_requested(id))
    }

    /// Takes in a part of an SSTable, if a seed [has requested](Self::has_requested) it.
    pub(super) fn complete_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
    ) -> Result<(), Damaged> {
        let Some(seeding) = self.seeding.as_mut().filter(|it| it.has_requested(id)) else {
            return self.feed.read(id, content);
        };
        seeding.read(id, content);
        Ok(())
    }
}
