//! The workload files of YCSB.

use std::{io::Read, path::PathBuf, time::Duration};

use clap::Args;
use java_properties::PropertiesIter;
use palisade_bench::{MAX_RATE, Trial};
use palisade_load::{CoreWorkload, Properties, Workload};

use super::{
    data::MAX_KEYS,
    schedule::{MAX_CLIENTS, MAX_SECONDS},
};
use crate::{
    Failure,
    decoding::read_text,
    file_argument::{self, input_name},
    output::print_error,
    usage,
};

#[derive(Debug, Args)]
#[group(id = "ycsb", conflicts_with = "workload")]
pub(super) struct YcsbFiles {
    /// Run YCSB as this workload file defines it; later files override earlier ones
    #[arg(short = 'P', long, value_name = "FILE")]
    properties: Vec<PathBuf>,
    /// Set a property of YCSB, such as recordcount=1000000; it overrides the files
    #[arg(short, long, value_name = "NAME=VALUE")]
    property: Vec<String>,
}

impl YcsbFiles {
    pub(super) fn apply(&self, trial: Trial) -> Result<Trial, Failure> {
        if self.properties.is_empty() && self.property.is_empty() {
            return Ok(trial);
        }
        let mut properties = self.read()?;
        let trial = define(&mut properties, trial).map_err(usage)?;
        if !properties.0.is_empty() {
            print_error(format_args!(
                "warning: these properties have no effect: {:?}",
                properties.0.keys()
            ));
        }
        Ok(trial)
    }

    fn read(&self) -> Result<Properties, Failure> {
        let mut all = Properties::default();
        for path in &self.properties {
            let invalid = |cause: String| usage(format!("{}: {cause}", input_name(path)));
            let mut bytes = Vec::new();
            file_argument::open(path)?
                .read_to_end(&mut bytes)
                .map_err(|it| invalid(it.to_string()))?;
            let text = match read_text(&bytes[..]) {
                // Java reads these files as Latin-1.
                Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                    encoding_rs::mem::decode_latin1(&bytes).into_owned()
                }
                other => other.map_err(|it| invalid(it.to_string()))?,
            };
            PropertiesIter::new_with_encoding(text.as_bytes(), encoding_rs::UTF_8)
                .read_into(|name, value| drop(all.0.insert(name, value)))
                .map_err(|it| invalid(it.to_string()))?;
        }
        for property in &self.property {
            let (name, value) = property.split_once('=').ok_or_else(|| {
                usage(format!("-p takes NAME=VALUE, and -P a file: {property:?}"))
            })?;
            all.0.insert(name.trim().to_owned(), value.to_owned());
        }
        Ok(all)
    }
}

/// As in YCSB, 0 turns a limit off.
fn define(properties: &mut Properties, trial: Trial) -> Result<Trial, String> {
    let mut limit =
        |name, most| properties.number(name, 0..=most).map(|it| it.filter(|it| *it > 0));
    let (operations, rate) = (limit("operationcount", u64::MAX)?, limit("target", MAX_RATE)?);
    let seconds = limit("maxexecutiontime", MAX_SECONDS)?.or(operations.and(Some(MAX_SECONDS)));
    let workload = CoreWorkload::new(properties, operations.unwrap_or(0))?;
    Ok(Trial {
        workload: Workload::Core(workload),
        keys: properties
            .number("recordcount", 1..=MAX_KEYS as u32)?
            .ok_or("recordcount is not set")?,
        value_bytes: workload.record_bytes(),
        clients: properties.number("threadcount", 1..=MAX_CLIENTS as u32)?.unwrap_or(1),
        duration: seconds.map_or(trial.duration, Duration::from_secs),
        operations,
        rate,
        ..trial
    })
}
