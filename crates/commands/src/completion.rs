//! `palisade completion`.

use clap::Args;
use clap_complete::Shell;
use serde_json::json;

use crate::{Failure, command_line, output::Output};

#[derive(Debug, Args)]
#[command(after_help = "For bash, add to ~/.bashrc: source <(palisade completion bash)")]
pub(crate) struct Arguments {
    /// The shell
    shell: Shell,
    #[command(flatten)]
    output: Output,
}

pub(crate) fn run(arguments: &Arguments) -> Result<(), Failure> {
    // The generator panics if it can't write, so it does not get the pipe.
    let mut script = Vec::new();
    clap_complete::generate(arguments.shell, &mut command_line(), "palisade", &mut script);
    let script = String::from_utf8_lossy(&script);
    arguments.output.result(script.trim_end(), &json!({ "script": script }))
}
