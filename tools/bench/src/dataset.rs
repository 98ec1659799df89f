//! The rows of a benchmark in a database that may have the data of an application.
//!
//! ```text
//! palisade-bench/palisade-dataset/3fa9c1d2     the record: sizes, placement, state
//! palisade-bench/3fa9c1d2/000/key0000000042    a row
//! ```
//!
//! - Each key has the random id of its data set, so no application has written it.
//! - The record is written first and deleted last, so a cleanup finds the rows of a killed process.

use std::{fmt, ops::Range};

use palisade_client::{Client, ClientError, Mode, RangeDescriptor, RangeId, RangeMap, Topology};
use palisade_load::{Buckets, Keys};
use serde::{Deserialize, Serialize};

use crate::{
    error::TrialError,
    key_layout::{is_cut_by_two_bytes, split_off},
    testbed::Testbed,
    trial::Trial,
};

const RECORDS: &str = "palisade-dataset/";

/// The record of a data set.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Dataset {
    prefix: String,
    id: u32,
    /// True once all rows are written, if they are meant for later runs.
    is_kept: bool,
    placement: Placement,
    mode: Option<Mode>,
    one_range: bool,
    /// See [`Trial::tables`].
    tables: String,
    keys: u32,
    key_bytes: Option<usize>,
    value_bytes: usize,
    warehouses: Option<u32>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Placement {
    /// In the range that holds the prefix.
    InPlace,
    /// In this many ranges that are split off.
    Presplit(u16),
    /// In the ranges of `ranges_per_mode` that begin at these keys. The prefix follows a zero byte.
    AfterStarts(Vec<Vec<u8>>),
}

impl Dataset {
    /// The prefix unless the user chooses one.
    pub const DEFAULT_PREFIX: &str = "palisade-bench/";

    /// Writes the record of a new data set for the rows of a trial. With `presplit`, they get that
    /// many ranges, at most [`Buckets::MAX`].
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::NoRange`] or [`TrialError::KeySize`] before anything is written, and
    /// otherwise the error of the request that failed.
    pub async fn create(
        testbed: &Testbed,
        prefix: Option<&str>,
        presplit: Option<u16>,
        trial: &Trial,
    ) -> Result<Self, TrialError> {
        let Trial { one_range, keys, key_bytes, value_bytes, .. } = *trial;
        let mut dataset = Self {
            prefix: prefix.unwrap_or(Self::DEFAULT_PREFIX).to_owned(),
            id: rand::random(),
            is_kept: false,
            placement: Placement::InPlace,
            mode: trial.mode.filter(|_| !testbed.is_embedded()),
            one_range,
            tables: trial.tables(),
            keys,
            key_bytes,
            value_bytes,
            warehouses: trial.tpcc.map(|tpcc| tpcc.warehouses),
        };
        let client = testbed.client();
        // The keys of an application may be hexadecimal too.
        while client.scan(span_of(dataset.root().as_bytes())).limit(1).next_page().await?.is_some()
        {
            dataset.id = rand::random();
        }
        let may_spread = prefix.is_none() && trial.tpcc.is_none() && !testbed.has_agents();
        let existing = dataset.place(&client.fetch_topology().await?, may_spread);
        let placement = presplit.map(Placement::Presplit).or(existing);
        dataset.placement = placement.ok_or_else(|| TrialError::NoRange(trial.mode_name()))?;
        dataset.keys(trial)?;
        client.insert(dataset.record_key(), dataset.record()).await?;
        Ok(dataset)
    }

    /// Returns the data sets under a prefix. Ignores rows that are no records.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Client`] if the scan fails.
    pub async fn list(client: &Client, prefix: &str) -> Result<Vec<Self>, TrialError> {
        let rows = client.scan_prefix(format!("{prefix}{RECORDS}")).all().await?;
        let records = rows.iter().filter_map(|row| {
            serde_json::from_slice::<Self>(&row.value).ok().filter(|it| row.key == it.record_key())
        });
        Ok(records.collect())
    }

    /// Splits off the ranges of the data set, and writes its rows like [`Testbed::fill`].
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Ranges`] if a split fails, and the errors of [`Testbed::fill`].
    pub async fn load(
        &self,
        testbed: &Testbed,
        trial: &Trial,
        on_rows: impl Fn(usize),
    ) -> Result<(), TrialError> {
        let keys = self.keys(trial)?;
        if let Placement::Presplit(count) = self.placement {
            let spans = match trial.tpcc {
                Some(tpcc) => tpcc.spans(&keys, count.into())?,
                None => (0..count).map(|it| Buckets::named(&self.root()).span(it, count)).collect(),
            };
            split_off(testbed.client(), &spans, self.mode, &trial.stop)
                .await
                .map_err(TrialError::Ranges)?;
        }
        testbed.fill(trial, &keys, on_rows).await
    }

    /// Marks the data set as complete, for later runs.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Client`] if the put fails.
    pub async fn keep(&mut self, client: &Client) -> Result<(), TrialError> {
        self.is_kept = true;
        client.put(self.record_key(), self.record()).await?;
        Ok(())
    }

    /// Returns true after [`Dataset::keep`].
    pub fn is_kept(&self) -> bool {
        self.is_kept
    }

    /// Returns a trial with the sizes and the mode of the data set.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::OtherTables`] if its workload needs other rows.
    pub fn adapt(&self, mut trial: Trial) -> Result<Trial, TrialError> {
        if self.tables != trial.tables() {
            return Err(TrialError::OtherTables {
                loaded: self.tables.clone(),
                needed: trial.tables(),
            });
        }
        if let Some((tpcc, warehouses)) = trial.tpcc.as_mut().zip(self.warehouses) {
            tpcc.warehouses = warehouses;
        }
        let Self { mode, one_range, keys, key_bytes, value_bytes, .. } = *self;
        Ok(Trial { mode, one_range, keys, key_bytes, value_bytes, ..trial })
    }

    /// Returns the keys of a trial within the data set.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::KeySize`] if the keys are too short for the workload.
    pub fn keys(&self, trial: &Trial) -> Result<Keys, TrialError> {
        let in_buckets = |count| Keys::in_buckets(Buckets::named(&self.root()), count, trial.keys);
        trial.shape(match self.placement {
            Placement::InPlace => in_buckets(1),
            Placement::Presplit(count) => in_buckets(count),
            Placement::AfterStarts(_) => {
                Keys::with_prefixes(self.spans().into_iter().map(|span| span.start), trial.keys)
            }
        })
    }

    /// Deletes the rows, and keeps their ranges.
    ///
    /// # Errors
    ///
    /// Returns [`TrialError::Client`] if a delete fails.
    pub async fn clear(&self, client: &Client) -> Result<(), TrialError> {
        for span in self.spans() {
            client.clear_span(span).await?;
        }
        Ok(())
    }

    /// Deletes the rows, merges the ranges that were split off for them, and deletes the record. No
    /// write of the data set may be in flight.
    ///
    /// # Errors
    ///
    /// Returns the error of the request that failed. Repeating the call is safe.
    pub async fn remove(&self, client: &Client) -> Result<(), TrialError> {
        for span in self.spans() {
            let map = client.fetch_topology().await?.ranges;
            let mut bounds: Vec<_> = keyed(&map)
                .map(|range| range.start.clone())
                .filter(|key| (&span.start..=&span.end).contains(&key))
                .collect();
            bounds.sort();
            delete_by_range(client, &span, &bounds).await?;
            // Other bounds are the cluster's, and may divide the rows of an application.
            if let Placement::Presplit(_) = self.placement {
                let mode = map.find_before(Some(&span.start)).mode;
                merge(client, mode, &bounds).await.map_err(TrialError::Ranges)?;
            }
        }
        client.delete(self.record_key()).await?;
        Ok(())
    }

    /// Returns a placement in the existing ranges of the mode, if there is one.
    fn place(&self, topology: &Topology, may_spread: bool) -> Option<Placement> {
        let (map, has_mode) = (&topology.ranges, |range: &RangeDescriptor| {
            self.mode.is_none_or(|mode| range.mode == mode)
        });
        // One prefix would reach only one of these ranges, and only one mode.
        if may_spread && is_cut_by_two_bytes(map) {
            let starts =
                keyed(map).filter(|range| has_mode(range)).map(|range| range.start.clone());
            return Some(Placement::AfterStarts(starts.collect()));
        }
        has_mode(map.find(self.root().as_bytes())).then_some(Placement::InPlace)
    }

    /// Returns the spans that hold all rows.
    fn spans(&self) -> Vec<Range<Vec<u8>>> {
        let root = self.root().into_bytes();
        match &self.placement {
            Placement::InPlace | Placement::Presplit(_) => vec![span_of(&root)],
            Placement::AfterStarts(starts) => {
                starts.iter().map(|start| span_of(&[&start[..], b"\0", &root].concat())).collect()
            }
        }
    }

    fn root(&self) -> String {
        format!("{}{:08x}", self.prefix, self.id)
    }

    fn record_key(&self) -> String {
        format!("{}{RECORDS}{:08x}", self.prefix, self.id)
    }

    fn record(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a record has only strings as keys")
    }
}

/// The prefix of the rows.
impl fmt::Display for Dataset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/", self.root())
    }
}

/// Returns the span of the keys that begin with `root` and a slash, which the digit 0 follows.
fn span_of(root: &[u8]) -> Range<Vec<u8>> {
    [root, b"/"].concat()..[root, b"0"].concat()
}

fn keyed(map: &RangeMap) -> impl Iterator<Item = &RangeDescriptor> {
    map.ranges().iter().filter(|range| range.range != RangeId::CONTROL)
}

/// Deletes a span piece by piece, because one commit reaches a limited number of ranges.
async fn delete_by_range(
    client: &Client,
    span: &Range<Vec<u8>>,
    bounds: &[Vec<u8>],
) -> Result<(), ClientError> {
    let (starts, ends) =
        ([&span.start].into_iter().chain(bounds), bounds.iter().chain([&span.end]));
    for (start, end) in starts.zip(ends).filter(|(start, end)| start < end) {
        client.clear_span(start.clone()..end.clone()).await?;
    }
    Ok(())
}

/// Removes ascending bounds of ranges. The ranges between them first return to `mode`.
async fn merge(client: &Client, mode: Mode, bounds: &[Vec<u8>]) -> Result<(), ClientError> {
    let map = client.topology().await?.ranges;
    for [start, end] in bounds.array_windows().filter(|[start, _]| map.find(start).mode != mode) {
        client.set_span_mode(start.clone()..end.clone(), mode).await?;
    }
    for bound in bounds {
        client.merge_ranges(bound.clone()).await?;
    }
    Ok(())
}
