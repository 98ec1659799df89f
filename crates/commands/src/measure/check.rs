//! `palisade check`.

use std::path::PathBuf;

use clap::Args;
use palisade_history::read_history;
use serde_json::json;

use crate::{
    Failure,
    decoding::Utf8Reader,
    failed,
    file_argument::{self, input_name},
    output::Output,
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// History from `palisade bench --history` or `palisade compare`, or - for standard input
    file: PathBuf,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let Arguments { file, output } = arguments;
    let at = |error: String| Failure::Failed(format!("{}: {error}", input_name(file)));
    let input =
        Utf8Reader::new(file_argument::open(file)?, None).map_err(|error| at(error.to_string()))?;
    let history = read_history(input).map_err(|error| at(error.to_string()))?;
    if history.is_empty() {
        return Err(at("the history has no operation".to_owned()));
    }
    let (operations, property) = (history.len(), history.property());
    let violation = history.check().err().map(|violation| violation.to_string());
    let json = json!({ "operations": operations, "property": property, "violation": violation });
    if let Some(violation) = violation {
        output.json_result(&json)?;
        return Err(failed(format!("consistency violation: {violation}")));
    }
    output.result(format_args!("{operations} operations are {property}"), &json)
}
