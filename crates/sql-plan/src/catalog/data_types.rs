//! A type as a column or a cast declares it.
//!
//! A domain has no [`Type`] of its own. Its values have the base type, so that each function and
//! each format knows them. The domain only adds the checks at the places where a value enters it.

use std::num::NonZero;

use palisade_sql_values::types::{LAST_OID, Modifier, Oid, Type};

/// A domain or the array of one, by its OID in `pg_type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Domain(pub(super) NonZero<Oid>);

impl Domain {
    /// Returns the domain with the id of a descriptor.
    pub fn new(id: Oid) -> Self {
        Self(NonZero::new(id).expect("no object has the id 0"))
    }

    /// Returns the id of its descriptor.
    pub fn id(self) -> Oid {
        if self.is_array() { self.oid() - LAST_OID } else { self.oid() }
    }

    /// Returns its OID in `pg_type`.
    pub fn oid(self) -> Oid {
        self.0.get()
    }

    /// Returns true if it stands for arrays whose elements are of the domain.
    pub fn is_array(self) -> bool {
        self.oid() > LAST_OID
    }

    /// Returns the type of the arrays of its domain.
    pub fn array(self) -> Self {
        Self::new(self.id() + LAST_OID)
    }
}

/// A type with its modifier, which may be those of a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DataType {
    /// The type of its values.
    pub ty: Type,
    /// The modifier of that type.
    pub modifier: Modifier,
    /// The domain that constrains the values, or their elements.
    pub domain: Option<Domain>,
}

impl DataType {
    /// Returns a type that is no domain.
    pub fn new(ty: Type, modifier: Modifier) -> Self {
        Self { ty, modifier, domain: None }
    }

    /// Returns its OID in `pg_type`.
    pub fn oid(self) -> Oid {
        self.domain.map_or(self.ty.oid(), Domain::oid)
    }

    /// Returns the modifier that the catalog shows with that OID. A domain has its own.
    pub fn shown_modifier(self) -> Modifier {
        if self.domain.is_some() { Modifier::NONE } else { self.modifier }
    }

    /// Returns the id of the descriptor that its name stands for, unless it is built in.
    pub fn descriptor(self) -> Option<Oid> {
        self.domain.map(Domain::id).or(self.ty.descriptor())
    }
}

impl From<Type> for DataType {
    fn from(ty: Type) -> Self {
        Self::new(ty, Modifier::NONE)
    }
}
