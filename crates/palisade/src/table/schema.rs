//! The record of a table's types and indexes.
//!
//! It is stored in the encoding of keys. Equal schemas have equal bytes, so a commit can expect
//! them:
//!
//! ```text
//! FORMAT  key_type  value_type  build_from  (name  key_type  is_unique  is_built)*
//! ```
//!
//! The format is 2 if index entries may expire. Earlier releases, which would let the entries of a
//! row expire without it, refuse that.

use std::{collections::BTreeMap, fmt};

use palisade_client::{Bytes, ClientError};

use super::{
    encoding::{Key, KeyFor},
    layout::Layout,
};

const FORMAT: u8 = 1;
const EXPIRING_FORMAT: u8 = 2;

type Header = (u8, String, String, Bytes);
type StoredIndex = (String, String, bool, bool);

/// The types and indexes of a table, as a program declares them or as they are recorded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Schema {
    key_type: String,
    value_type: String,
    indexes: BTreeMap<String, IndexState>,
    /// The progress of the unfinished indexes, which only release 3 records. Empty without any.
    build_from: Bytes,
    /// True if index entries may expire, so that each write must write all entries of its row.
    pub(super) may_expire: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct IndexState {
    kind: IndexKind,
    is_built: bool,
}

/// The properties of an index that can be recorded. Its function can't.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct IndexKind {
    pub(super) key_type: String,
    pub(super) is_unique: bool,
}

impl fmt::Display for IndexKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_unique { "unique" } else { "non-unique" };
        write!(f, "{kind} keys of type {}", self.key_type.escape_debug())
    }
}

impl Schema {
    /// Returns a schema whose indexes are all built.
    pub(super) fn new<'a>(
        key_type: String,
        value_type: String,
        indexes: impl Iterator<Item = (&'a str, IndexKind)>,
    ) -> Self {
        let built = |(name, kind): (&str, _)| (name.into(), IndexState { kind, is_built: true });
        let indexes = indexes.map(built).collect();
        Self { key_type, value_type, indexes, build_from: Bytes::new(), may_expire: false }
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let mut bytes = Vec::new();
        let format = if self.may_expire { EXPIRING_FORMAT } else { FORMAT };
        let header = (format, &self.key_type, &self.value_type, &self.build_from);
        KeyFor::<Header>::encode(&header, &mut bytes);
        for (name, IndexState { kind, is_built }) in &self.indexes {
            let index = (name, &kind.key_type, kind.is_unique, is_built);
            KeyFor::<StoredIndex>::encode(&index, &mut bytes);
        }
        bytes.into()
    }

    pub(super) fn from_bytes(layout: &Layout, bytes: &[u8]) -> Result<Self, ClientError> {
        Self::decode(bytes).ok_or_else(|| {
            layout.mismatch(format!(
                "the key {:?} holds no schema that this release can read: a later release or an \
                 untyped call has written it",
                layout.schema_key()
            ))
        })
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let (format @ (FORMAT | EXPIRING_FORMAT), key_type, value_type, build_from) =
            Header::decode(&mut bytes)?
        else {
            return None;
        };
        let mut indexes = BTreeMap::new();
        while !bytes.is_empty() {
            let (name, key_type, is_unique, is_built) = StoredIndex::decode(&mut bytes)?;
            indexes.insert(name, IndexState { kind: IndexKind { key_type, is_unique }, is_built });
        }
        Some(Self {
            key_type,
            value_type,
            indexes,
            build_from,
            may_expire: format == EXPIRING_FORMAT,
        })
    }

    /// Checks that a stored schema has the types of a declared one. Passes if either is absent.
    pub(super) fn check_stored_types(
        layout: &Layout,
        stored: Option<&[u8]>,
        declared: Option<&[u8]>,
    ) -> Result<(), ClientError> {
        match stored.zip(declared) {
            Some((stored, declared)) if stored != declared => {
                let declared = Self::from_bytes(layout, declared)?;
                Self::from_bytes(layout, stored)?.check_types(layout, &declared)
            }
            _ => Ok(()),
        }
    }

    fn check_types(&self, layout: &Layout, declared: &Self) -> Result<(), ClientError> {
        let keys = ("keys", &self.key_type, &declared.key_type);
        let values = ("values", &self.value_type, &declared.value_type);
        for (part, recorded, declared) in [keys, values] {
            if recorded != declared {
                return Err(layout.mismatch(format!(
                    "its {part} have the type {}, not {}: declare that type, or remove the record \
                     with `drop_schema`",
                    recorded.escape_debug(),
                    declared.escape_debug()
                )));
            }
        }
        Ok(())
    }

    /// Checks that a program declares the types and all indexes of this recorded schema.
    pub(super) fn check(&self, layout: &Layout, declared: &Self) -> Result<(), ClientError> {
        self.check_types(layout, declared)?;
        if self.may_expire && !declared.may_expire {
            return Err(layout.mismatch("its rows may expire: open it with `Table::open_expiring`"));
        }
        self.indexes.iter().try_for_each(|(name, index)| match declared.indexes.get(name) {
            Some(declared) => check_kind(layout, name, &index.kind, &declared.kind),
            None => Err(layout.mismatch(format!(
                "it has the index {name:?}, which this program would not maintain: pass it to \
                 `Table::open_with`, or remove it with `drop_index`"
            ))),
        })
    }

    /// Checks that an index is complete, according to the stored schema.
    pub(super) fn check_readable(
        layout: &Layout,
        stored: Option<&[u8]>,
        name: &str,
        kind: &IndexKind,
    ) -> Result<(), ClientError> {
        let schema = stored.map(|bytes| Self::from_bytes(layout, bytes)).transpose()?;
        match schema.as_ref().and_then(|schema| schema.indexes.get(name)) {
            Some(index) if index.is_built => check_kind(layout, name, &index.kind, kind),
            _ => Err(layout.mismatch(format!(
                "it has no complete index {name:?} at the time of this read: pass the index to \
                 `Table::open_with` first"
            ))),
        }
    }

    pub(super) fn without_indexes(&self) -> Self {
        Self { indexes: BTreeMap::new(), build_from: Bytes::new(), ..self.clone() }
    }

    /// Returns the schema without the indexes whose build by release 3 has stopped.
    pub(super) fn without_unfinished(&self) -> Self {
        let mut schema = Self { build_from: Bytes::new(), ..self.clone() };
        schema.indexes.retain(|_, index| index.is_built);
        schema
    }

    pub(super) fn expiring(&self) -> Self {
        Self { may_expire: true, ..self.clone() }
    }

    /// Removes an index. Returns true if it existed.
    pub(super) fn remove_index(&mut self, name: &str) -> bool {
        let existed = self.indexes.remove(name).is_some();
        if self.indexes.values().all(|index| index.is_built) {
            self.build_from.clear();
        }
        existed
    }

    pub(super) fn has_index(&self, name: &str) -> bool {
        self.indexes.contains_key(name)
    }

    pub(super) fn into_index_names(self) -> Vec<String> {
        self.indexes.into_keys().collect()
    }
}

fn check_kind(
    layout: &Layout,
    name: &str,
    recorded: &IndexKind,
    declared: &IndexKind,
) -> Result<(), ClientError> {
    if recorded == declared {
        return Ok(());
    }
    Err(layout.mismatch(format!(
        "its index {name:?} has {recorded}, not {declared}: declare it so, or remove it with \
         `drop_index`"
    )))
}
