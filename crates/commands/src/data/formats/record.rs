//! The results of a reader: rows, warnings and errors.

use std::fmt;

use palisade::Bytes;
use palisade_wire::is_system_key;

use crate::{
    escape::unescape,
    key_arguments::{check_key, check_value},
};

/// Receives the warnings of a reader.
pub(crate) type Warn = Box<dyn Fn(&str) + Send>;

/// A row. For an SQL table, the key is empty, and the value is a JSON object.
#[derive(Debug)]
pub(crate) struct Record {
    /// The line on which it begins, from 1.
    pub(crate) line: u64,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
}

impl Record {
    pub(super) fn new(
        line: u64,
        key: &str,
        value: &str,
        is_escaped: bool,
    ) -> Result<Self, InputError> {
        let bytes = |name, text: &str| match is_escaped {
            true => unescape(text.as_bytes())
                .map_err(|cause| InputError::new(line, format!("in the {name}, {cause}"))),
            false => Ok(text.into()),
        };
        let (key, value) = (bytes("key", key)?, bytes("value", value)?);
        Ok(Self { line, key: key.into(), value: value.into() })
    }

    /// Puts a prefix before the key, and checks the limits of the database.
    pub(super) fn stored(mut self, prefix: &[u8]) -> Result<Self, InputError> {
        if !prefix.is_empty() && !self.key.is_empty() {
            self.key = [prefix, &self.key].concat().into();
        }
        check_key(&self.key)
            .and(check_value(&self.value))
            .map_err(|cause| InputError::new(self.line, cause))?;
        if is_system_key(&self.key) {
            // The record of an expiry would apply to the imported value of its key.
            return Err(InputError::new(
                self.line,
                "the key is one of the database's own: remove the row",
            ));
        }
        Ok(self)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// Why the input can't be read any further.
#[derive(Debug)]
pub(crate) struct InputError {
    line: u64,
    cause: String,
}

impl InputError {
    pub(super) fn new(line: u64, cause: impl Into<String>) -> Self {
        Self { line, cause: cause.into() }
    }
}

impl fmt::Display for InputError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause)
    }
}

/// Quotes the beginning of some input for a message, with its control characters escaped.
pub(super) fn excerpt(text: &str) -> String {
    const MAX_BYTES: usize = 60;
    let (shown, rest) = text.split_at(text.floor_char_boundary(MAX_BYTES));
    format!("{shown:?}{}", if rest.is_empty() { "" } else { "..." })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_key_is_refused() {
        let error = Record::new(3, r"\xff\xffpalisade/e/user/42", "", true)
            .unwrap()
            .stored(b"")
            .unwrap_err();
        assert!(error.to_string().starts_with("line 3: the key is one of the database's own"));
    }
}
