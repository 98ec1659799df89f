//! The keys of the tables of the catalog. With one, only the rows of a few objects are computed.
//!
//! Invariant: those include each row whose column has the key. A filter removes the others.

use std::rc::Rc;

use palisade_sql_values::types::{LAST_OID, Oid, Value};

use crate::catalog::{Catalog, Object};

/// A value of a [key column](super::SystemTable::is_key).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CatalogKey {
    /// The OID of an object, of one of its indexes, or of a type.
    Id(Oid),
    /// The name of an object or an index.
    Name(Rc<str>),
}

impl CatalogKey {
    /// Returns `None` for a value with which all rows must be computed, such as a text that
    /// is equal to other ones.
    pub fn of(value: &Value) -> Option<Self> {
        match *value {
            Value::Int(id) => Some(Self::Id(id as Oid)),
            Value::Named(id, _) => Some(Self::Id(id)),
            Value::Text(ref name) => Some(Self::Name(name.clone())),
            _ => None,
        }
    }

    /// Returns the objects whose rows may have it, in the order of their ids.
    pub(super) fn objects<'a>(&self, catalog: &'a Catalog) -> Vec<&'a Object> {
        let ids = match *self {
            // It is that of an array of the object's type.
            Self::Id(id) if id > LAST_OID => vec![id - LAST_OID],
            Self::Id(id) => vec![id],
            Self::Name(ref name) => catalog.namesakes(name).collect(),
        };
        let mut objects =
            Vec::from_iter(ids.into_iter().filter_map(|id| Some(&**catalog.get(id)?)));
        objects.sort_unstable_by_key(|object| object.id);
        objects
    }
}
