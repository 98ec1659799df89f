//! Writes rows as JSON: `{"key":"a","value":"1"}`.

use std::{borrow::Cow, ops::Not};

use palisade::Timestamp;
use serde::Serialize;

pub(crate) use crate::escape::strings;

#[derive(Debug, Serialize)]
pub(crate) struct JsonRow<'a> {
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Not::not")]
    escaped: bool,
    /// A string, because many readers of JSON round numbers of this size.
    #[serde(skip_serializing_if = "Option::is_none")]
    version_ts: Option<String>,
}

impl<'a> JsonRow<'a> {
    pub(crate) fn new(key: &'a [u8], value: &'a [u8], version_ts: Option<Timestamp>) -> Self {
        let ([key, value], escaped) = strings([key, value]);
        Self { key, value: Some(value), escaped, version_ts: version_ts.map(|ts| ts.to_string()) }
    }

    pub(crate) fn of_key(key: &'a [u8]) -> Self {
        Self { value: None, ..Self::new(key, b"", None) }
    }
}
