//! Passes the data of an engine on to its successors: a [seed](crate::seed), then all later writes.

use bytes::Bytes;

use super::Engine;
use crate::{
    disk::Disk,
    history::HistoryFlush,
    memtable::AppliedWrite,
    seed::{Feed, KeySample, OutgoingSeed, SeedError, SeedPart, SeedSource, SeedTarget},
};

impl Engine {
    /// Returns a key that about halves the bytes of the rows, without a disk read. It lies strictly
    /// within the bounds, and has at most 128 bytes. Returns `None` if memory holds no two keys
    /// that such a key divides.
    pub fn split_key(&self) -> Option<Bytes> {
        self.key_sample().split_key()
    }

    fn key_sample(&self) -> KeySample {
        KeySample::new(&self.memtable, self.readable.current(), &self.bounds)
    }

    /// Begins to feed successors, in place of any earlier ones, and requests a flush for that. The
    /// steps are:
    ///
    /// 1. [`Engine::next_seed_part`] for each target, up to its end. Garbage collection waits for
    ///    the first parts of all targets, which a successor always takes at once.
    /// 2. [`Engine::release_seed`].
    /// 3. [`Engine::end_feed`], after the last call of [`Engine::take_fed_writes`].
    ///
    /// See [`Engine::begin_seeding`] for an example.
    ///
    /// # Panics
    ///
    /// If a target has no key of this engine.
    pub fn begin_feed(&mut self, targets: Vec<SeedTarget>) {
        for SeedTarget { bounds, .. } in &targets {
            let inherited = self.bounds.within(&bounds.begin, bounds.end.as_deref());
            assert!(inherited.is_some(), "a successor has no key of its predecessor");
        }
        self.feed = Feed::new(targets);
        self.request_cut();
    }

    /// Returns true if the next flush cuts the feed. A history that is being filled lacks writes.
    pub(super) fn can_cut_feed(&self) -> bool {
        self.feed.awaits_cut() && !self.history.is_spilling()
    }

    pub(super) fn request_cut(&mut self) {
        self.flushes.is_requested |= self.can_cut_feed();
    }

    /// Returns true from the beginning of the seed's flush until [`Engine::end_feed`]. The seed has
    /// the writes before that flush, and [`Engine::take_fed_writes`] returns the later ones.
    #[inline]
    pub fn is_feeding(&self) -> bool {
        self.feed.is_cut()
    }

    /// Returns the fed writes since the last call, for all targets, in the order of their calls.
    pub fn take_fed_writes(&mut self) -> Vec<AppliedWrite> {
        self.feed.take_writes()
    }

    /// Fixes the content of the seeds, if they have waited for the record that was just taken.
    pub(super) fn begin_seeds(&mut self, flush: Option<&HistoryFlush>, disk: &mut Disk) {
        let Some((targets, last_ts)) = self.feed.flushing() else { return };
        let targets = targets.to_vec();
        // With the new SSTables, the successors need not write the same rows again.
        self.renew_readable_tables();
        let source = SeedSource {
            config: &self.config,
            bounds: &self.bounds,
            last_ts,
            memtable: &self.memtable,
            readable: self.readable.current(),
            history: flush.map(|flush| (&*self.history, flush)),
            sample: self.key_sample(),
        };
        let seed = |target| OutgoingSeed::new(&source, target, self.last_ticket.advance(), disk);
        self.feed.send(targets.iter().map(seed).collect());
    }

    /// Returns the next part for the target with this index. A call costs at most about as much as
    /// copying a quarter of an SSTable, however short its part is.
    ///
    /// # Errors
    ///
    /// [`SeedError`], for all targets, and also after [`Engine::release_seed`].
    pub fn next_seed_part(
        &mut self,
        target: usize,
        disk: &mut Disk,
    ) -> Result<SeedPart, SeedError> {
        self.feed.next_part(target, &self.memtable, disk)
    }

    /// Releases the SSTables of the seeds. All successors must have taken all parts.
    pub fn release_seed(&mut self) {
        self.feed.release();
    }

    /// Drops the seeds and the fed writes, at any stage.
    pub fn end_feed(&mut self) {
        self.feed = Feed::default();
    }
}
