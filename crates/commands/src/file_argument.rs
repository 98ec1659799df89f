//! Arguments that name a file, or a standard stream by `-`.

use std::{
    fs::File,
    io,
    os::fd::AsFd,
    path::{Path, PathBuf},
};

use clap::builder::{PathBufValueParser, TypedValueParser};

use crate::{Failure, failed};

pub(crate) fn is_stream(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Returns the name of an input for messages.
pub(crate) fn input_name(path: &Path) -> String {
    if is_stream(path) { "standard input".to_owned() } else { path.display().to_string() }
}

pub(crate) fn open(path: &Path) -> Result<File, Failure> {
    let file = if is_stream(path) { duplicate(io::stdin()) } else { File::open(path) };
    file.map_err(|error| failed(format!("{}: {error}", input_name(path))))
}

/// Returns a standard stream as an unbuffered file.
pub(crate) fn duplicate(stream: impl AsFd) -> io::Result<File> {
    stream.as_fd().try_clone_to_owned().map(File::from)
}

/// Parses the name of an output that can't be standard output.
pub(crate) fn no_stream() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| match is_stream(&path) {
        true => Err("this can't go to standard output: name a file"),
        false => Ok(path),
    })
}
