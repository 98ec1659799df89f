//! Passes the data of an engine on to its children: a [clone](crate::clone), then all later writes.
//! Fills a new engine with the clones of its parents.

use bytes::Bytes;
use palisade_base::Work;

use super::{retention::Retention, store::Store};
use crate::{
    clone::{CatchUp, CloneError, ClonePart, CloneSource, CloneTarget, Cloning, OutgoingClone},
    disk::{Disk, TableReadId},
    history::HistoryFlush,
    memtable::Memtable,
    record::StoredData,
    sst::Damaged,
};

/// Both sides of a split or a merge.
#[derive(Debug, Default)]
pub(super) struct Cloner {
    pub(super) catch_up: CatchUp,
    /// Set until the engine has the data of its parents.
    cloning: Option<Box<Cloning>>,
}

impl Cloner {
    pub(super) fn begin_catch_up(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        targets: Vec<CloneTarget>,
    ) {
        for CloneTarget { bounds, .. } in &targets {
            let inherited = store.bounds.within(&bounds.begin, bounds.end.as_deref());
            assert!(inherited.is_some(), "a child has no key of its parent");
        }
        self.catch_up = CatchUp::new(targets);
        self.request_cut(store, retention);
    }

    /// Returns true if the next flush cuts the catch-up stream. A history that is being filled
    /// lacks writes.
    pub(super) fn can_cut_catch_up(&self, retention: &Retention) -> bool {
        self.catch_up.awaits_cut() && !retention.history.is_spilling()
    }

    pub(super) fn request_cut(&self, store: &mut Store, retention: &Retention) {
        store.is_flush_requested |= self.can_cut_catch_up(retention);
    }

    #[inline]
    pub(super) fn is_streaming(&self) -> bool {
        self.catch_up.is_cut()
    }

    /// Fixes the content of the clones, if they have waited for the record that was just taken.
    pub(super) fn begin_clones(
        &mut self,
        store: &mut Store,
        retention: &Retention,
        flush: Option<&HistoryFlush>,
        disk: &mut Disk,
    ) {
        let Some((targets, last_ts)) = self.catch_up.flushing() else { return };
        let targets = targets.to_vec();
        // With the new SSTables, the children need not write the same rows again.
        store.renew_readable_tables();
        let source = CloneSource {
            config: &store.config,
            bounds: &store.bounds,
            last_ts,
            memtable: &store.memtable,
            readable: store.readable.current(),
            history: flush.map(|flush| (&*retention.history, flush)),
            sample: store.key_sample(),
        };
        let clone = |target| OutgoingClone::new(&source, target, store.last_ticket.advance(), disk);
        self.catch_up.send(targets.iter().map(clone).collect());
    }

    pub(super) fn begin_cloning(&mut self, store: &mut Store, sources: usize) {
        let cloning = Cloning::new(sources, store.bounds.clone(), store.config, store.new_ticket());
        self.cloning = Some(Box::new(cloning));
    }

    /// Returns true until the engine has the data of its parents.
    pub(super) fn is_cloning(&self) -> bool {
        self.cloning.is_some()
    }

    pub(super) fn memory_bytes(&self) -> u64 {
        self.cloning.as_ref().map_or(0, |it| it.memory_bytes())
    }

    pub(super) fn add_clone_part(
        &mut self,
        source: usize,
        part: ClonePart,
        disk: &mut Disk,
    ) -> Result<bool, CloneError> {
        match (&mut self.cloning, part) {
            (Some(cloning), ClonePart::Part(part)) => return cloning.add(source, part, disk),
            (None, ClonePart::Part(_)) => return Err(CloneError::NotInProgress),
            (Some(cloning), ClonePart::End) => cloning.end(source),
            // A parent repeats the end.
            (None, ClonePart::End) | (_, ClonePart::Wait) => {}
        }
        Ok(true)
    }

    /// Advances the cloning in progress. Returns its data once it has ended.
    pub(super) fn build_data(
        &mut self,
        retention: &mut Retention,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<Option<StoredData>, CloneError> {
        let cloning = self.cloning.as_mut().expect("it is in progress");
        Ok(cloning.advance(&mut retention.readers, disk, work)?.inspect(|_| self.cloning = None))
    }

    /// Ends a cloning, and returns the memtable that it has begun.
    pub(super) fn cancel_cloning(&mut self) -> Option<Memtable> {
        self.cloning.take()?.into_memtable()
    }

    pub(super) fn has_requested(&self, id: TableReadId) -> bool {
        self.catch_up.has_requested(id)
            || self.cloning.as_ref().is_some_and(|it| it.has_requested(id))
    }

    /// Takes in a part of an SSTable, if a clone [has requested](Self::has_requested) it.
    pub(super) fn complete_read(
        &mut self,
        id: TableReadId,
        content: Option<Bytes>,
    ) -> Result<(), Damaged> {
        let Some(cloning) = self.cloning.as_mut().filter(|it| it.has_requested(id)) else {
            return self.catch_up.read(id, content);
        };
        cloning.read(id, content);
        Ok(())
    }
}
