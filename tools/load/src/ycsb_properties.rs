//! The properties of a workload, with the names and the defaults of YCSB.

use std::{collections::BTreeMap, fmt::Display, ops::RangeInclusive, str::FromStr};

use palisade_client::MAX_VALUE_BYTES;
use serde::{Deserialize, Serialize};

use crate::distribution::Distribution;

/// The denominator of all shares.
pub(crate) const MILLION: u32 = 1_000_000;

/// Names and values. Each is removed when it is read, so those that remain have had no effect.
#[derive(Debug, Default)]
pub struct Properties(pub BTreeMap<String, String>);

impl Properties {
    /// Takes a number, if the property is set.
    ///
    /// # Errors
    ///
    /// Returns a message if the value is no number within `bounds`.
    pub fn number<T: FromStr + PartialOrd + Display>(
        &mut self,
        name: &str,
        bounds: RangeInclusive<T>,
    ) -> Result<Option<T>, String> {
        let Some(text) = self.0.remove(name) else { return Ok(None) };
        let number = text.trim().parse().ok().filter(|it| bounds.contains(it));
        let (least, most) = bounds.into_inner();
        number
            .map(Some)
            .ok_or_else(|| format!("{name} must be from {least} to {most}, and is {text:?}"))
    }

    fn share(&mut self, name: &str, default: f64, most: f64) -> Result<u32, String> {
        Ok((self.number(name, 0.0..=most)?.unwrap_or(default) * f64::from(MILLION)).round() as u32)
    }

    /// Returns the position of the value among `choices`. The first one is the default.
    fn choice(&mut self, name: &str, choices: &[&str]) -> Result<usize, String> {
        let Some(text) = self.0.remove(name) else { return Ok(0) };
        let position = choices.iter().position(|it| it.eq_ignore_ascii_case(text.trim()));
        position.ok_or_else(|| {
            format!("{name}={text:?} is not supported: use {}", choices.join(" or "))
        })
    }
}

/// The records and the operations of a workload of YCSB.
///
/// ```
/// use palisade_load::{CoreWorkload, Properties};
///
/// let mut properties = Properties([("fieldcount".into(), "3".into())].into());
/// assert_eq!(CoreWorkload::new(&mut properties, 1_000)?.record_bytes(), 300);
/// # Ok::<(), String>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CoreWorkload {
    /// The weights of reads, scans, updates, read-modify-writes and inserts. Not all are 0.
    pub(crate) weights: [u32; 5],
    pub(crate) distribution: Distribution,
    /// The Zipfian distribution leaves room for so many new records.
    pub(crate) expected_inserts: u32,
    pub(crate) hot_records_per_million: u32,
    pub(crate) hot_operations_per_million: u32,
    pub(crate) scan_rows: [u32; 2],
    pub(crate) has_zipfian_scans: bool,
    pub(crate) fields: u32,
    pub(crate) field_bytes: u32,
    pub(crate) writes_all_fields: bool,
    pub(crate) is_hashed: bool,
    pub(crate) min_digits: u8,
}

impl CoreWorkload {
    /// Takes the properties of the workload itself. `operations` is its `operationcount`.
    ///
    /// # Errors
    ///
    /// Returns a message that names the property which is invalid or not supported.
    pub fn new(properties: &mut Properties, operations: u64) -> Result<Self, String> {
        use Distribution::{Hotspot, Latest, Sequential, Uniform, Zipfian};
        let classes = ["site.ycsb.workloads.CoreWorkload", "com.yahoo.ycsb.workloads.CoreWorkload"];
        properties.choice("workload", &classes)?;
        properties.choice("fieldlengthdistribution", &["constant"])?;
        properties.choice("dataintegrity", &["false"])?;
        properties.choice("insertstart", &["0"])?;
        // A value is read as a whole.
        properties.choice("readallfields", &["true", "false"])?;
        let mut weight =
            |kind, default| properties.share(&format!("{kind}proportion"), default, 100.0);
        let weights = [
            weight("read", 0.95)?,
            weight("scan", 0.0)?,
            weight("update", 0.05)?,
            weight("readmodifywrite", 0.0)?,
            weight("insert", 0.0)?,
        ];
        let names = ["uniform", "zipfian", "latest", "hotspot", "sequential"];
        let distribution = properties.choice("requestdistribution", &names)?;
        let max_rows = properties.number("maxscanlength", 1..=u32::MAX)?.unwrap_or(1_000);
        let workload = Self {
            weights,
            distribution: [Uniform, Zipfian, Latest, Hotspot, Sequential][distribution],
            expected_inserts: (2.0 * operations as f64 * f64::from(weights[4]) / f64::from(MILLION))
                as u32,
            hot_records_per_million: properties.share("hotspotdatafraction", 0.2, 1.0)?,
            hot_operations_per_million: properties.share("hotspotopnfraction", 0.8, 1.0)?,
            scan_rows: [properties.number("minscanlength", 1..=max_rows)?.unwrap_or(1), max_rows],
            has_zipfian_scans: properties.choice("scanlengthdistribution", &names[..2])? == 1,
            fields: properties.number("fieldcount", 1..=u32::MAX)?.unwrap_or(10),
            field_bytes: properties.number("fieldlength", 1..=u32::MAX)?.unwrap_or(100),
            writes_all_fields: properties.choice("writeallfields", &["false", "true"])? == 1,
            is_hashed: properties.choice("insertorder", &["hashed", "ordered"])? == 0,
            min_digits: properties.number("zeropadding", 0..=u8::MAX)?.unwrap_or(1).max(1),
        };
        if weights == [0; 5] {
            return Err("the proportions of all operations are 0".to_owned());
        }
        if workload.record_bytes() > MAX_VALUE_BYTES {
            return Err(format!("fieldcount times fieldlength must be at most {MAX_VALUE_BYTES}"));
        }
        Ok(workload)
    }

    /// Returns the size of all fields of a record.
    pub fn record_bytes(&self) -> usize {
        self.fields as usize * self.field_bytes as usize
    }

    /// Describes the records. Workloads with the same description can share them.
    pub fn records(&self) -> String {
        let Self { fields, field_bytes, min_digits, .. } = self;
        let order = if self.is_hashed { "hashed" } else { "ordered" };
        format!(
            "{order} records with fieldcount={fields}, fieldlength={field_bytes} and \
             zeropadding={min_digits}"
        )
    }

    pub(crate) fn read_percent(&self) -> u32 {
        let weights = self.weights.map(u64::from);
        (100 * (weights[0] + weights[1]) / weights.iter().sum::<u64>()) as u32
    }

    pub(crate) fn inserts(&self) -> bool {
        self.weights[4] > 0
    }

    /// Returns true if the keys must have an order.
    pub fn scans(&self) -> bool {
        self.weights[1] > 0
    }
}
