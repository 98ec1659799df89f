//! The results behind the tables of a page.

use std::{collections::BTreeMap, path::Path};

use palisade_bench::results::Machine;
use palisade_compare::{Row, verdict_table};
use palisade_report::Table;
use serde::{Deserialize, Serialize};
use serde_json::{Value, from_value};

use crate::{error::SuiteError, files, results::Results, tables};

/// The part of a `results.json` that tables need. It is written in the format of that file.
#[derive(Debug, Serialize)]
#[serde(untagged)]
pub(crate) enum Source {
    /// Of the suite or the peers.
    Suite(Results),
    Comparison(Comparison),
}

/// The results of `palisade compare`, without its runs.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Comparison {
    commit: Option<String>,
    machine: Machine,
    rows: Vec<Row>,
}

impl Source {
    pub(crate) fn read(path: &Path) -> Result<Self, SuiteError> {
        let decode = |json: Value| match json.get("groups") {
            Some(_) => from_value(json).map(Self::Suite),
            None => from_value(json).map(Self::Comparison),
        };
        serde_json::from_str(&files::read(path)?).and_then(decode).map_err(|error| {
            SuiteError::Invalid(format!(
                "{} has no results of the suite, the peers or compare: {error}",
                path.display()
            ))
        })
    }

    /// Returns all tables by their names.
    pub(crate) fn tables(&self) -> BTreeMap<String, Table> {
        match self {
            Self::Suite(results) => tables::named(results).into_iter().collect(),
            Self::Comparison(Comparison { commit, machine, rows }) => BTreeMap::from([
                ("machine".to_owned(), tables::machine(machine, commit.as_deref())),
                ("verdicts".to_owned(), verdict_table(rows)),
            ]),
        }
    }
}
