//! The parts that queries and DDL share.

use std::{fmt, ops::Range};

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Name {
    pub(crate) database: Option<String>,
    pub(crate) schema: Option<String>,
    pub(crate) name: String,
    /// Its place in the text, which does not count for equality.
    #[serde(skip)]
    pub(crate) bytes: Range<usize>,
}

impl PartialEq for Name {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.schema, &self.database) == (&other.name, &other.schema, &other.database)
    }
}

impl From<&str> for Name {
    fn from(name: &str) -> Self {
        Self { database: None, schema: None, name: name.to_owned(), bytes: 0..0 }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(f, "{schema}."))?;
        f.write_str(&self.name)
    }
}

/// The bytes of a part of a text, which do not count for the equality of trees. It is empty for a
/// part that the parser has added.
#[derive(Clone, Debug, Default)]
pub(crate) struct Place(pub(crate) Range<usize>);

impl PartialEq for Place {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Debug, PartialEq)]
pub(crate) struct TypeName {
    pub(crate) name: Name,
    pub(crate) modifiers: Vec<i32>,
    pub(crate) is_array: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Direction {
    pub(crate) is_descending: bool,
    pub(crate) has_nulls_first: bool,
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match (self.is_descending, self.has_nulls_first) {
            (false, false) => "",
            (false, true) => " NULLS FIRST",
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
        })
    }
}
