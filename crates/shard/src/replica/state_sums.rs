//! The checksums of the replicas of a range: see `comparison`.

use std::collections::BTreeMap;

use palisade_base::{Planted, Work};
use palisade_clock::Timestamp;
use palisade_storage::{Engine, LoadedRows, Wanted};
use palisade_wire::{ClusterVersion, PeerAddress};

use crate::{
    protocol::messages::{StateSum, SumOf},
    snapshot::{ContentSum, StateReader},
    state::Applied,
};

/// Bytes of the state that are read in a tick, about.
const PART_BYTES: usize = 256 * 1024;

/// What a replica knows of the content of the others.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// True if the state is to be read as soon as it can be.
    pub(super) is_due: bool,
    pub(super) reading: Option<Box<Reading>>,
    pub(super) own: Option<StateSum>,
    pub(super) others: BTreeMap<PeerAddress, StateSum>,
}

/// A checksum that is being computed.
#[derive(Debug)]
pub(super) struct Reading {
    index: u64,
    input: Input,
}

#[derive(Debug)]
enum Input {
    /// At version 19, whose programs compute nothing else.
    Snapshot(StateReader, crc32fast::Hasher),
    Content(ContentSum),
}

impl Reading {
    /// Begins the checksum that a cluster version compares. Reads the rows as of `at_ts`.
    pub(super) fn new(applied: &Applied, at_ts: Timestamp, version: ClusterVersion) -> Self {
        let input = if version < ClusterVersion::RECORDED_VERSIONS {
            let reader = StateReader::new(applied, PART_BYTES, Planted::default());
            Input::Snapshot(reader.with_rows_at(at_ts), crc32fast::Hasher::new())
        } else {
            Input::Content(ContentSum::new(applied, at_ts))
        };
        Self { index: applied.index, input }
    }

    /// Reads the next part. Returns the checksum after the last one.
    ///
    /// # Errors
    ///
    /// The rows that come next, if they are not in memory.
    pub(super) fn advance(
        &mut self,
        engine: &Engine,
        work: &mut Work,
    ) -> Result<Option<StateSum>, Wanted> {
        let (of, bytes, crc) = match &mut self.input {
            Input::Snapshot(reader, hasher) => {
                let (part, is_last) = reader.next_part(engine)?;
                hasher.update(&part);
                (SumOf::Snapshot, part.len(), is_last.then(|| hasher.clone().finalize()))
            }
            Input::Content(sum) => {
                let (bytes, crc) = sum.advance(engine, PART_BYTES)?;
                (SumOf::Content, bytes, crc)
            }
        };
        work.keys(0, bytes);
        Ok(crc.map(|crc| StateSum { index: self.index, of, crc }))
    }

    /// Takes in rows that the reading has waited for.
    pub(super) fn take_in(&mut self, loaded: LoadedRows) {
        match &mut self.input {
            Input::Snapshot(reader, _) => reader.take_in(loaded),
            Input::Content(sum) => sum.take_in(loaded),
        }
    }

    fn protected_ts(&self) -> Timestamp {
        match &self.input {
            Input::Snapshot(reader, _) => reader.protected_ts(),
            Input::Content(sum) => sum.at_ts(),
        }
    }
}

impl Comparison {
    /// Returns the timestamp whose versions must be kept. [`Timestamp::MAX`] if none is read.
    pub(super) fn protected_ts(&self) -> Timestamp {
        self.reading.as_ref().map_or(Timestamp::MAX, |reading| reading.protected_ts())
    }

    /// Ends the reading: the state was replaced.
    pub(super) fn abandon(&mut self) {
        (self.is_due, self.reading) = (false, None);
    }

    pub(super) fn wants_ticks(&self) -> bool {
        self.reading.is_some()
    }
}
