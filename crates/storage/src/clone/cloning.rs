//! The state of a child until it has the data of its clones.

use std::mem;

use bytes::Bytes;
use palisade_base::Work;
use palisade_wire::Span;

use super::{assembly::Assembly, error::CloneError, incoming::IncomingClone};
use crate::{
    config::EngineConfig,
    disk::{Disk, TableReadId, Ticket},
    history::Readers,
    memtable::Memtable,
    record::StoredData,
};

/// The clones of an engine. After an error, all calls return that error.
#[derive(Debug)]
pub(crate) struct Cloning {
    /// Empty once the assembly has begun.
    incoming: Vec<IncomingClone>,
    assembly: Option<Assembly>,
    health: Result<(), CloneError>,
    bounds: Span,
    config: EngineConfig,
    ticket: Ticket,
}

impl Cloning {
    pub(crate) fn new(sources: usize, bounds: Span, config: EngineConfig, ticket: Ticket) -> Self {
        let incoming = (0..sources).map(|_| IncomingClone::new(&config)).collect();
        Self { incoming, assembly: None, health: Ok(()), bounds, config, ticket }
    }

    /// Takes the next part of a clone. Returns false if it must wait for the disk.
    pub(crate) fn add(
        &mut self,
        source: usize,
        part: Bytes,
        disk: &mut Disk,
    ) -> Result<bool, CloneError> {
        self.unless_failed(|this| {
            this.incoming.get_mut(source).ok_or(CloneError::NotInProgress)?.add(part, disk)
        })
    }

    pub(crate) fn end(&mut self, source: usize) {
        if let Some(clone) = self.incoming.get_mut(source) {
            clone.has_ended = true;
        }
    }

    /// Continues like [`Assembly::advance`], once all clones have ended.
    pub(crate) fn advance(
        &mut self,
        readers: &mut Readers,
        disk: &mut Disk,
        work: &mut Work,
    ) -> Result<Option<StoredData>, CloneError> {
        self.unless_failed(|Self { incoming, assembly, bounds, config, ticket, .. }| {
            if assembly.is_none() && incoming.iter().all(|clone| clone.has_ended) {
                let clones = mem::take(incoming).into_iter().map(|clone| clone.finish(disk));
                let clones = clones.collect::<Result<_, _>>()?;
                *assembly = Some(Assembly::new(clones, bounds, *config, *ticket, disk)?);
            }
            assembly.as_mut().map_or(Ok(None), |it| it.advance(readers, disk, work))
        })
    }

    fn unless_failed<T>(
        &mut self,
        step: impl FnOnce(&mut Self) -> Result<T, CloneError>,
    ) -> Result<T, CloneError> {
        self.health.clone()?;
        step(self).inspect_err(|error| self.health = Err(error.clone()))
    }

    pub(crate) fn has_requested(&self, id: TableReadId) -> bool {
        id.ticket == self.ticket
    }

    /// Takes in a part that was read, or `None` if the disk can't read it.
    pub(crate) fn read(&mut self, id: TableReadId, read: Option<Bytes>) {
        if let (Some(assembly), Ok(())) = (&mut self.assembly, &self.health) {
            self.health = assembly.read(id.table, read).map_err(CloneError::Damaged);
        }
    }

    /// Returns the memory of the buffered writes and of the memtable that they fill, in bytes.
    pub(crate) fn memory_bytes(&self) -> u64 {
        let incoming = self.incoming.iter().map(IncomingClone::memory_bytes);
        incoming.chain(self.assembly.as_ref().map(Assembly::memory_bytes)).sum()
    }

    pub(crate) fn into_memtable(self) -> Option<Memtable> {
        self.assembly.map(Assembly::into_memtable)
    }
}
