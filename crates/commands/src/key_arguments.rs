//! The arguments that name keys, values and spans of keys.

use std::{
    ffi::{OsStr, OsString},
    os::unix::ffi::OsStrExt,
};

use clap::Args;
use palisade::{Bytes, KeySpan, MAX_KEY_BYTES, MAX_VALUE_BYTES, Prefix, Span};

use crate::{Failure, escape::unescape};

/// How the arguments spell bytes.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct Spelling {
    /// Keys and values are escaped, as `scan` prints them: `\xff`, `\n`, `\\`
    #[arg(long, short)]
    pub(super) escaped: bool,
}

impl Spelling {
    /// Returns the bytes of an argument, which errors call `name`.
    pub(crate) fn bytes(self, name: &str, argument: &OsStr) -> Result<Bytes, Failure> {
        if !self.escaped {
            return Ok(Bytes::copy_from_slice(argument.as_bytes()));
        }
        let bytes = unescape(argument.as_bytes());
        bytes.map(Bytes::from).map_err(|cause| Failure::Usage(format!("{name}: {cause}")))
    }

    pub(crate) fn key(self, argument: &OsStr) -> Result<Bytes, Failure> {
        let key = self.bytes("the key", argument)?;
        check_key(&key).map_err(Failure::Usage)?;
        Ok(key)
    }
}

pub(super) fn check_key(key: &[u8]) -> Result<(), String> {
    match key.len() {
        0 => Err("the key is empty".to_owned()),
        1..=MAX_KEY_BYTES => Ok(()),
        bytes => Err(format!("the key has {bytes} bytes, and the limit is {MAX_KEY_BYTES}")),
    }
}

pub(super) fn check_value(value: &[u8]) -> Result<(), String> {
    match value.len() {
        0..=MAX_VALUE_BYTES => Ok(()),
        _ => Err(format!("the value is longer than the limit of {MAX_VALUE_BYTES} bytes")),
    }
}

/// Conditions on keys, all of which must hold.
#[derive(Debug, Args)]
#[group(id = "selection")]
pub(crate) struct Selection {
    /// Only keys that begin with this
    #[arg(long)]
    pub(super) prefix: Option<OsString>,
    /// Only keys from this one on
    #[arg(long, value_name = "KEY")]
    from: Option<OsString>,
    /// Only keys before this one
    #[arg(long, value_name = "KEY")]
    to: Option<OsString>,
}

impl Selection {
    /// Returns the first flag that was given with an empty value.
    pub(crate) fn empty_flag(&self) -> Option<&'static str> {
        let flags = [("--prefix", &self.prefix), ("--from", &self.from), ("--to", &self.to)];
        flags.into_iter().find_map(|(flag, value)| value.as_ref()?.is_empty().then_some(flag))
    }

    /// Returns the selected keys. Fails if the conditions contradict each other.
    pub(crate) fn span(&self, spelling: Spelling) -> Result<Span, Failure> {
        let read = |name, argument: &Option<OsString>| {
            argument.as_ref().map(|argument| spelling.bytes(name, argument)).transpose()
        };
        let prefix = read("the prefix", &self.prefix)?.unwrap_or_default();
        let (begin, end) = Prefix(prefix).into_bounds();
        let span = Span {
            begin: begin.max(read("--from", &self.from)?.unwrap_or_default()),
            end: end.into_iter().chain(read("--to", &self.to)?).min(),
        };
        if span.is_empty() {
            let rule = "--from must be below --to, and both must overlap the prefix";
            return Err(Failure::Usage(format!("no key can lie within these bounds: {rule}")));
        }
        Ok(span)
    }
}
