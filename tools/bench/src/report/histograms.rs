//! The latencies of each load, over all of its repeats.

use std::{collections::BTreeMap, path::Path};

use palisade_load::Kind;

use crate::{
    output::{OutputError, write_file},
    results::Run,
};

/// One histogram for each load and kind of operation.
#[derive(Debug, Default)]
pub struct Histograms {
    by_load: BTreeMap<String, Vec<Kind>>,
}

impl Histograms {
    /// Adds the histograms of a run to those of its load.
    pub fn add(&mut self, run: &Run, kinds: &[Kind]) {
        let sum = self.by_load.entry(name(run)).or_default();
        *sum = Kind::merge(sum.iter().chain(kinds));
    }

    /// Returns the histograms of a run's load.
    pub(super) fn of(&self, run: &Run) -> &[Kind] {
        self.by_load.get(&name(run)).map_or(&[], Vec::as_slice)
    }

    /// Writes files such as `clients-64-put.hgrm`.
    pub(super) fn write(&self, dir: &Path) -> Result<(), OutputError> {
        for (load, kinds) in &self.by_load {
            for Kind { name, latencies, .. } in kinds {
                write_file(&dir.join(format!("{load}-{name}.hgrm")), |out| {
                    latencies.write_distribution(out)
                })?;
            }
        }
        Ok(())
    }
}

fn name(run: &Run) -> String {
    run.rate.map_or(format!("clients-{}", run.clients), |rate| format!("rate-{rate}"))
}
