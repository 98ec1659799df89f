//! The parts that queries and DDL share.

use std::{fmt, ops::Range};

pub use palisade_sql_values::rows::Direction;

#[derive(Clone, Debug)]
pub struct Name {
    pub database: Option<String>,
    pub schema: Option<String>,
    pub name: String,
    /// Its place in the text, which does not count for equality.
    pub bytes: Range<usize>,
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
pub struct Place(pub Range<usize>);

impl PartialEq for Place {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// The first byte of a part of a text. Like a [`Place`], it does not count for equality.
#[derive(Clone, Copy, Debug)]
pub struct Offset(pub usize);

impl PartialEq for Offset {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Debug, PartialEq)]
pub struct TypeName {
    pub name: Name,
    pub modifiers: Vec<i32>,
    pub is_array: bool,
}
