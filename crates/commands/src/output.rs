//! Writes to standard output and standard error. Unlike `println!`, nothing here panics if the
//! reader has closed the pipe.

use std::{
    fmt::{Arguments, Display},
    io::{self, ErrorKind, Write},
    ops::ControlFlow,
};

use clap::Args;
use serde::Serialize;

use crate::{Failure, escape::escape_json_controls};

/// The choice between text and JSON. With JSON, standard output holds nothing else.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Output {
    /// Print JSON
    #[arg(long, global = true, display_order = 110)]
    pub(crate) json: bool,
}

impl Output {
    /// Prints the result of a command in the chosen form.
    pub(crate) fn result(self, text: impl Display, json: &impl Serialize) -> Result<(), Failure> {
        if self.json { self.json_result(json) } else { print_line(format_args!("{text}")) }
    }

    /// Prints a result that has no form as text.
    pub(crate) fn json_result(self, json: &impl Serialize) -> Result<(), Failure> {
        if self.json { print_line(format_args!("{}", json_line(json))) } else { Ok(()) }
    }

    /// Prints a step on the way to the result. With JSON, it goes to standard error.
    pub(crate) fn step(self, text: impl Display) -> Result<(), Failure> {
        if !self.json {
            return print_line(format_args!("{text}"));
        }
        print_error(format_args!("{text}"));
        Ok(())
    }

    /// Prints the result of a command whose data occupies standard output.
    pub(crate) fn result_beside_data(self, text: impl Display, json: &impl Serialize) {
        let line = if self.json { json_line(json) } else { text.to_string() };
        print_error(format_args!("{line}"));
    }
}

/// Returns JSON on one line. It also escapes the control characters that JSON permits in strings.
pub(crate) fn json_line(value: &impl Serialize) -> String {
    escape_json_controls(serde_json::to_string(value).expect("results have only strings as keys"))
}

/// Aligns the values of named fields. A value may have several lines.
pub(crate) fn fields(fields: &[(&str, String)]) -> String {
    let width = fields.iter().map(|(name, _)| name.len() + 2).max().unwrap_or(0);
    let line_break = format!("\n{:width$}", "");
    let lines = fields
        .iter()
        .map(|(name, value)| format!("{name:width$}{}", value.replace('\n', &line_break)));
    lines.collect::<Vec<_>>().join("\n")
}

/// Writes a line, like [`print_bytes`].
pub(crate) fn print_line(line: Arguments<'_>) -> Result<(), Failure> {
    print_bytes(format!("{line}\n").as_bytes()).map(drop)
}

/// Writes and flushes. A closed pipe returns `Break`, and is no error: its reader, such as `head`,
/// has all that it wants.
///
/// # Errors
///
/// [`Failure::Failed`] if the bytes can't be written, for example to a full disk.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<ControlFlow<()>, Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Ok(()) => Ok(ControlFlow::Continue(())),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(ControlFlow::Break(())),
        Err(error) => Err(Failure::Failed(format!("cannot write the output: {error}"))),
    }
}

/// Writes a line to standard error. If that fails, there is nowhere left to report it.
pub(crate) fn print_error(line: Arguments<'_>) {
    let _ = writeln!(io::stderr().lock(), "{line}");
}
