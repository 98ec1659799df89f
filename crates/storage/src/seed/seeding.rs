//! The state of a successor until it has the data of its seeds.

use std::mem;

use bytes::Bytes;
use palisade_base::Work;
use palisade_wire::Span;

use super::{assembly::Assembly, error::SeedError, incoming::IncomingSeed};
use crate::{
    config::EngineConfig,
    disk::{Disk, TableReadId, Ticket},
    history::Readers,
    memtable::Memtable,
    record::StoredData,
};

/// The seeds of an engine. After an error, all calls return that error.
#[derive(Debug)]
pub(crate) struct Seeding {
    /// Empty once the assembly has begun.
    incoming: Vec<IncomingSeed>,
    assembly: Option<Assembly>,
    health: Result<(), SeedError>,
    bounds: Span,
    config: EngineConfig,
    ticket: Ticket,
}

impl Seeding {
    pub(crate) fn new(sources: usize, bounds: Span, config: EngineConfig, ticket: Ticket) -> Self {
        let incoming = (0..sources).map(|_| IncomingSeed::new(&config)).collect();
        Self { incoming, assembly: None, health: Ok(()), bounds, config, ticket }
    }

    /// Takes the next part of a seed. Returns false if it must wait for the disk.
    pub(crate) fn add(
        &mut self,
        source: usize,
        part: Bytes,
        disk: &mut Disk,
    ) -> Result<bool, SeedError> {
        self.unless_failed(|this| {
            this.incoming.get_mut(source).ok_or(SeedError::NotInProgress)?.add(part, disk)
        })
    }

    pub(crate) fn end(&mut self, source: usize) {
        if let Some(seed) = self.incoming.get_mut(source) {
            seed.has_ended = true;
        }
    }

    /// Continues like [`Assembly::advance`], once all seeds have ended.
    pub(crate) fn advance(
        &mut self,
        readers: &mut Readers,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<Option<StoredData>, SeedError> {
        self.unless_failed(|Self { incoming, assembly, bounds, config, ticket, .. }| {
            if assembly.is_none() && incoming.iter().all(|seed| seed.has_ended) {
                let seeds = mem::take(incoming).into_iter().map(|seed| seed.finish(disk));
                let seeds = seeds.collect::<Result<_, _>>()?;
                *assembly = Some(Assembly::new(seeds, bounds, *config, *ticket, disk)?);
            }
            assembly.as_mut().map_or(Ok(None), |it| it.advance(readers, disk, work))
        })
    }

    fn unless_failed<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, SeedError>,
    ) -> Result<T, SeedError> {
        self.health.clone()?;
        step(self).inspect_err(|error| self.health = Err(error.clone()))
    }

    pub(crate) fn has_requested(&self, id: TableReadId) -> bool {
        id.ticket == self.ticket
    }

    /// Takes in a part that was read, or `None` if the disk can't read it.
    pub(crate) fn read(&mut self, id: TableReadId, read: Option<Bytes>) {
        if let (Some(assembly), Ok(())) = (&mut self.assembly, &self.health) {
            self.health = assembly.read(id.table, read).map_err(SeedError::Damaged);
        }
    }

    /// Returns the memory of the buffered writes and of the memtable that they fill, in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let incoming = self.incoming.iter().map(IncomingSeed::memory_bytes);
        incoming.chain(self.assembly.as_ref().map(Assembly::memory_bytes)).sum()
    }

    pub(crate) fn into_memtable(self) -> Option<Memtable> {
        self.assembly.map(Assembly::into_memtable)
    }
}
