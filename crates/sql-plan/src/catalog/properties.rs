//! What a database has beside its objects.

use std::collections::BTreeMap;

use palisade_sql_values::{
    characters::{CharacterRules, unicode_version},
    collation::ICU_VERSION,
    types::Oid,
};

/// The properties of a database. Those of a database of release 4 are the default.
///
/// Release 4 does not read their key. So a [definition](super::Definition) has its own rules for
/// characters, and only one that needs those of Unicode keeps the programs of that release out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Properties {
    /// They never change.
    pub rules: CharacterRules,
    /// The version of the tables of Unicode by which its indexes were built, or an empty text.
    pub unicode_version: String,
    /// The same for the library of the linguistic collations.
    pub icu_version: String,
    /// The default of `palisade.strict_checks`.
    pub has_strict_checks: bool,
    /// The values from `ALTER DATABASE … SET`, by the usual spellings of their names.
    pub settings: BTreeMap<String, String>,
}

impl Properties {
    /// Returns those of a new database.
    pub fn new(rules: CharacterRules) -> Self {
        Self {
            rules,
            unicode_version: unicode_version(),
            icu_version: ICU_VERSION.to_owned(),
            has_strict_checks: true,
            settings: BTreeMap::new(),
        }
    }
}

/// A database of the cluster.
#[derive(Debug)]
pub struct Database {
    /// The number in its keys.
    pub id: Oid,
    /// Unique in the cluster.
    pub name: String,
    /// `None` if the user may not read it.
    pub properties: Option<Properties>,
}
