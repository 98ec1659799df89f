//! `palisade storage repair`.

use std::{
    io::{self, IsTerminal},
    path::{Path, PathBuf},
};

use clap::Args;
use palisade_encryption::EncryptionKey;
use palisade_salvage::{NodeSettings, Repair, resume_repair};
use palisade_server::ConfigFile;
use palisade_wal::Owner;
use serde_json::json;

use crate::{
    Failure, failed,
    output::{Output, print_error},
};

#[derive(Debug, Args)]
pub(crate) struct Arguments {
    /// The data directory of a single node, or of an embedded database
    dir: PathBuf,
    /// Accept the losses without a question
    #[arg(long)]
    yes: bool,
    /// The configuration of the node. Needed only if its logs have lost the number of ranges
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
}

pub(crate) fn run(
    arguments: &Arguments,
    keys: &[EncryptionKey],
    output: Output,
) -> Result<(), Failure> {
    let Arguments { dir, yes, config } = arguments;
    let settings = config.as_deref().map(read_settings).transpose()?;
    let mut json = json!({ "damaged": true, "repaired": false });
    let originals = match resume_repair(dir).map_err(failed)? {
        Some(originals) => originals,
        None => {
            let Some(repair) = Repair::plan(dir, keys, settings.as_ref()).map_err(failed)? else {
                json["damaged"] = false.into();
                return output.result("no damage was found; nothing was changed", &json);
            };
            output.step(&repair)?;
            json["report"] = repair.to_string().lines().collect();
            if !yes && !is_confirmed()? {
                output.json_result(&json)?;
                let advice = "nothing was changed: confirm the repair, or use `--yes`";
                return Err(Failure::Failed(advice.to_owned()));
            }
            repair.carry_out().map_err(failed)?
        }
    };
    json["repaired"] = true.into();
    json["originals"] = originals.to_string_lossy().into();
    let text = format!("repaired. {} has the original files and report.txt", originals.display());
    output.result(text, &json)
}

fn read_settings(path: &Path) -> Result<NodeSettings, Failure> {
    let config = ConfigFile::read(path).map_err(|error| Failure::Usage(error.to_string()))?.config;
    Ok(NodeSettings {
        owner: Owner { cluster_id: config.cluster_id, node: config.node.0, shards: config.shards },
        shape: config.mode.map(|_| config.shape(None)),
        has_others: config.nodes.len() > 1,
        segment_bytes: config.log.segment_bytes,
    })
}

/// Asks on a terminal. Returns false without one.
fn is_confirmed() -> Result<bool, Failure> {
    let mut answer = String::new();
    if io::stdin().is_terminal() {
        print_error(format_args!("Type \"yes\" to repair the directory:"));
        io::stdin().read_line(&mut answer).map_err(failed)?;
    }
    Ok(answer.trim() == "yes")
}
