//! Fills a new engine with the [seeds](crate::seed) of its predecessors.

use bytes::Bytes;
use palisade_base::Work;

use super::Engine;
use crate::{
    disk::Disk,
    seed::{SeedError, Seeding},
};

impl Engine {
    /// Prepares an empty engine for the seeds of `sources` predecessors, which are numbered in the
    /// order of their keys. Until [`Engine::advance_seeding`] returns true, it plans no flush and
    /// must take no write.
    ///
    /// ```
    /// # use palisade_base::Work;
    /// # use palisade_storage::{Disk, Engine, SeedError, SeedPart};
    /// /// Does one turn's work after `begin_feed` and `begin_seeding`, with shared SSTables.
    /// fn step(old: &mut Engine, new: &mut Engine, disk: &mut Disk) -> Result<bool, SeedError> {
    ///     match old.next_seed_part(0, disk)? {
    ///         SeedPart::Wait => {}
    ///         SeedPart::Part(part) => assert!(new.add_seed_part(0, part, disk)?),
    ///         SeedPart::End => {
    ///             new.end_seed(0);
    ///             old.release_seed();
    ///         }
    ///     }
    ///     new.advance_seeding(disk, &mut Work::new(5_000))
    /// }
    /// ```
    pub fn begin_seeding(&mut self, sources: usize) {
        let seeding = Seeding::new(sources, self.bounds.clone(), self.config, self.new_ticket());
        self.seeding = Some(Box::new(seeding));
    }

    /// Takes the next part of a seed. Returns false for the copy of an SSTable that must wait for
    /// the disk: offer it again later.
    ///
    /// # Errors
    ///
    /// [`SeedError`]. Later calls return it too.
    pub fn add_seed_part(
        &mut self,
        source: usize,
        part: Bytes,
        disk: &mut Disk,
    ) -> Result<bool, SeedError> {
        self.seeding.as_mut().ok_or(SeedError::NotInProgress)?.add(source, part, disk)
    }

    /// Takes in that a seed has no more parts.
    pub fn end_seed(&mut self, source: usize) {
        if let Some(seeding) = &mut self.seeding {
            seeding.end(source);
        }
    }

    /// Builds the data of the seeds while work is left, once all have ended. Returns true if the
    /// engine has the data, and its SSTables are durable. Only the next flush records them.
    ///
    /// # Errors
    ///
    /// [`SeedError`]. Later calls return it too.
    pub fn advance_seeding(&mut self, disk: &mut Disk, work: &mut Work) -> Result<bool, SeedError> {
        let Some(seeding) = &mut self.seeding else { return Ok(true) };
        let Some(data) = seeding.advance(&mut self.readers, disk, work)? else { return Ok(false) };
        self.install(data);
        // A volatile history stays as long as a reader is below this.
        self.readers.release(self.horizon_ts());
        Ok(true)
    }
}
