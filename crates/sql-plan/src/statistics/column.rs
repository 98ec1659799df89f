//! The distribution of the values of one column.
//!
//! ```text
//! NULL          2%
//! common        'paid' 90%, 'open' 5%
//! the rest      3%, in equal parts between the bounds 'a' ≤ 'f' ≤ 'r' ≤ 'z'
//! ```

use palisade_sql_values::{
    rows::{Direction, write_key},
    types::{Oid, Style, Type, Value},
};
use serde::{Deserialize, Serialize};

/// As in PostgreSQL, the number of distinct values is taken to grow with the table from this share
/// of its rows on.
const GROWING_SHARE: f64 = 0.1;

/// The fields have the meanings of the columns of `pg_stats`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ColumnStatistics {
    pub(super) type_oid: Oid,
    /// The share of the rows that have NULL.
    pub null_share: f32,
    /// The mean size of the other values.
    pub bytes: u32,
    /// The number of those, or its share of the rows as a negative number, or 0 if it is unknown.
    pub distinct: f32,
    /// In the order of their values.
    pub common: Vec<CommonValue>,
    /// None, or at least two. They divide the remaining values into parts of equal size.
    pub bounds: Vec<SampledValue>,
}

/// A value that is more frequent than most.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommonValue {
    /// That value.
    pub value: SampledValue,
    /// Its share of all rows.
    pub share: f32,
}

/// A value of any type.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SampledValue {
    key: Box<[u8]>,
    /// Its place on a line, if its type has one.
    number: Option<f64>,
    /// In the default formats, and in UTC.
    pub text: String,
}

fn key_of(value: &Value) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(value, Direction::default(), &mut key);
    key
}

fn number_of(value: &Value) -> Option<f64> {
    let number = match value {
        Value::Int(number) => *number as f64,
        Value::Float(number) => *number,
        Value::Numeric(_) => value.numeric().approximate()?,
        _ => return None,
    };
    number.is_finite().then_some(number)
}

/// Returns the place of some bytes on a line, by the eight ones that follow a common beginning.
pub(super) fn place_of(bytes: &[u8], skipped: usize) -> f64 {
    let next = |position| f64::from(bytes.get(skipped + position).copied().unwrap_or(0));
    (0..8).fold(0.0, |place, position| 256.0 * place + next(position))
}

pub(super) fn common_length(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// The values of a column in a sample.
pub(super) struct Observed<'a> {
    pub(super) ty: Type,
    /// Those that are neither NULL nor too long.
    pub(super) values: Vec<&'a Value>,
    pub(super) long_values: usize,
    /// The mean size of all that are not NULL.
    pub(super) bytes: u32,
    pub(super) sampled_rows: usize,
    pub(super) table_rows: f64,
}

impl ColumnStatistics {
    /// Keeps at most so many common values, and so many parts of the rest.
    pub(super) fn new(observed: &Observed<'_>, max_common: usize, max_parts: usize) -> Self {
        let Observed { ty, values, long_values, bytes, sampled_rows, table_rows } = observed;
        let (present, sampled_rows) = (values.len() + long_values, *sampled_rows as f64);
        let present_share = present as f64 / sampled_rows;
        let mut own = Self {
            type_oid: ty.oid(),
            null_share: (1.0 - present_share) as f32,
            bytes: *bytes,
            distinct: 0.0,
            common: Vec::new(),
            bounds: Vec::new(),
        };
        if ty.check_comparable().is_err() || present == 0 {
            return own;
        }
        let mut sorted: Vec<_> = values.iter().map(|value| (key_of(value), *value)).collect();
        sorted.sort_by(|(a, _), (b, _)| a.cmp(b));
        let groups: Vec<_> = sorted.chunk_by(|(a, _), (b, _)| a == b).collect();
        let singles = long_values + groups.iter().filter(|group| group.len() == 1).count();
        let seen = long_values + groups.len();
        let distinct = estimate_distinct(present, seen, singles, present_share * table_rows);
        let share = distinct / table_rows;
        own.distinct = if share > GROWING_SHARE { -share } else { distinct.round() } as f32;

        let has_all = seen <= max_common && distinct < seen as f64 + 0.5 && singles < present;
        let least = if has_all { 1 } else { least_common(&groups, max_common) };
        let sampled = |(key, value): &(Vec<u8>, &Value)| SampledValue {
            key: key[..].into(),
            number: number_of(value),
            text: ty.describe(value, &Style::DEFAULT).into_owned(),
        };
        let (common, rest): (Vec<_>, Vec<_>) =
            groups.iter().partition(|group| group.len() >= least);
        own.common.extend(common.into_iter().map(|group: &[_]| CommonValue {
            value: sampled(&group[0]),
            share: (group.len() as f64 / sampled_rows) as f32,
        }));
        let parts = max_parts.min(rest.len().saturating_sub(1));
        if parts > 0 {
            let rest: Vec<_> = rest.into_iter().flatten().collect();
            own.bounds
                .extend((0..=parts).map(|part| sampled(rest[part * (rest.len() - 1) / parts])));
        }
        own
    }

    /// Returns false for numbers that no analysis yields.
    pub(super) fn is_sound(&self) -> bool {
        let is_share = |share: f32| (0.0..=1.0).contains(&share);
        is_share(self.null_share)
            && self.common.iter().all(|common| is_share(common.share))
            && self.distinct.is_finite()
            && self.bounds.len() != 1
    }

    /// Returns the number of its distinct values in a table of some size, if that is known.
    pub(crate) fn distinct_in(&self, table_rows: f64) -> Option<f64> {
        let distinct = f64::from(self.distinct);
        let distinct = if distinct < 0.0 { -distinct * table_rows } else { distinct };
        (distinct > 0.0).then(|| distinct.max(1.0))
    }

    fn share_of_rest(&self) -> f64 {
        let common: f32 = self.common.iter().map(|common| common.share).sum();
        f64::from(1.0 - self.null_share - common).max(0.0)
    }

    /// Returns the share of the rows that have the most common value, or 0 if none stands out.
    pub(crate) fn greatest_share(&self) -> f64 {
        self.common.iter().map(|common| f64::from(common.share)).fold(0.0, f64::max)
    }

    /// Returns the share of the rows that have a value, of which the column has so many.
    pub(crate) fn share_equal(&self, value: &Value, distinct: f64) -> f64 {
        let key = key_of(value);
        match self.common.binary_search_by(|common| common.value.key[..].cmp(&key)) {
            Ok(position) => self.common[position].share.into(),
            Err(_) => self.share_of_rest() / (distinct - self.common.len() as f64).max(1.0),
        }
    }

    /// Returns the share of the rows whose values are less than a given one.
    pub(crate) fn share_below(&self, value: &Value) -> f64 {
        let key = key_of(value);
        let common = self.common.iter().take_while(|common| *common.value.key < *key);
        let common: f32 = common.map(|common| common.share).sum();
        f64::from(common) + self.share_of_rest() * self.rank(value, &key)
    }

    /// Returns the place of a value among the rest, from 0 to 1.
    fn rank(&self, value: &Value, key: &[u8]) -> f64 {
        let above = self.bounds.partition_point(|bound| *bound.key < *key);
        let (low, high) = match (above.checked_sub(1), self.bounds.get(above)) {
            (Some(below), Some(high)) => (&self.bounds[below], high),
            (None, None) => return 0.5,
            (None, Some(_)) => return 0.0,
            (Some(_), None) => return 1.0,
        };
        let [low, own, high] = match (low.number, number_of(value), high.number) {
            (Some(low), Some(own), Some(high)) => [low, own, high],
            _ => {
                let skipped = common_length(&low.key, &high.key);
                [&low.key, key, &high.key].map(|key| place_of(key, skipped))
            }
        };
        let within = (own - low) / (high - low);
        let within = if within.is_finite() { within.clamp(0.0, 1.0) } else { 0.5 };
        ((above - 1) as f64 + within) / (self.bounds.len() - 1) as f64
    }

    /// Returns the share of the rows whose texts pass a test, as far as the kept values show it.
    pub(crate) fn share_passing(&self, passes: impl Fn(&str) -> bool) -> f64 {
        let common = self.common.iter().filter(|common| passes(&common.value.text));
        let common: f32 = common.map(|common| common.share).sum();
        let bounds = self.bounds.iter().filter(|bound| passes(&bound.text)).count();
        // If no bound passes, some values between them may.
        let of_rest = (bounds as f64).max(0.2) / self.bounds.len().max(20) as f64;
        f64::from(common) + self.share_of_rest() * of_rest
    }
}

/// The estimator `Duj1` of Haas and Stokes. A sample has `seen` distinct values, and `singles` of
/// those once.
fn estimate_distinct(sampled: usize, seen: usize, singles: usize, all: f64) -> f64 {
    let [sampled, seen, singles] = [sampled, seen, singles].map(|count| count as f64);
    (sampled * seen / (sampled - singles + singles * sampled / all)).min(all).max(seen)
}

/// Returns the size from which on a group is common: well above the mean, and among the largest.
fn least_common<T>(groups: &[&[T]], max_common: usize) -> usize {
    let mut sizes: Vec<_> = groups.iter().map(|group| group.len()).collect();
    sizes.sort_unstable_by(|a, b| b.cmp(a));
    let mean = sizes.iter().sum::<usize>() as f64 / sizes.len().max(1) as f64;
    let least = (mean + 3.0 * mean.sqrt()).ceil() as usize;
    sizes.get(max_common).map_or(least, |first_left_out| least.max(first_left_out + 1))
}
