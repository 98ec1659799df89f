//! Decides the collation of each operation that depends on one.
//!
//! The executor and the indexes know only the order of values, in which strings have that of their
//! bytes. So a sort in another order gets a key that has this order as bytes, and a call gets the
//! collation by which it compares.

use std::collections::BTreeSet;

use palisade_sql_values::{
    characters::CharacterRules,
    collation::Collation,
    error::Result,
    functions::Callee,
    types::{Context, Oid, Type},
};

use super::state::Binder;
use crate::expr::{Derivation, Expr, Kind};

impl Binder {
    /// Gives a call the collation of its arguments, as far as its result depends on that.
    pub(super) fn collate_call<'a>(
        &mut self,
        callee: &mut Callee,
        arguments: impl Iterator<Item = &'a Expr> + Clone,
    ) -> Result<()> {
        let derivation = Expr::common_derivation(arguments.clone());
        if callee.function.orders_values {
            let mut types = arguments.map(|argument| argument.ty);
            let composite = types.find(|ty| matches!(ty.scalar(), Type::Composite(_)));
            callee.collation = self.order_of(composite.unwrap_or(callee.types[0]), derivation)?;
        } else if callee.function.classifies_characters {
            let collation = derivation.collation()?;
            callee.rules = collation.rules().unwrap_or(self.rules);
            self.needs_unicode |=
                collation.rules().is_none() && self.rules == CharacterRules::Unicode;
            if collation.is_linguistic() {
                callee.collation = collation;
            }
        } else if derivation == Derivation::Mismatch {
            derivation.collation()?;
        }
        Ok(())
    }

    /// Returns the linguistic collation that orders some values, or else the default. For a
    /// composite type it is that of any field, which tells the planner that no index has the order.
    pub(super) fn order_of(&self, ty: Type, derivation: Derivation) -> Result<Collation> {
        let collation = match ty.scalar() {
            Type::Composite(id) => self.collation_of_fields(id)?,
            _ => derivation.collation()?,
        };
        Ok(if collation.is_linguistic() { collation } else { Collation::DEFAULT })
    }

    fn collation_of_fields(&self, id: Oid) -> Result<Collation> {
        let (mut pending, mut seen) = (vec![id], BTreeSet::new());
        while let Some(id) = pending.pop() {
            for field in self.namespace.fields(id)?.iter() {
                match field.ty.scalar() {
                    _ if field.collation.is_linguistic() => return Ok(field.collation),
                    Type::Composite(inner) if seen.insert(inner) => pending.push(inner),
                    _ => {}
                }
            }
        }
        Ok(Collation::DEFAULT)
    }

    /// Returns the collation by which a sort needs keys, or `None` if the values can be sorted.
    pub(super) fn collation_of_sort(&self, value: &Expr) -> Result<Option<Collation>> {
        if value.derivation == Derivation::Indeterminate {
            fail!(CollationMismatch, "collation mismatch between implicit collations");
        }
        let collation = self.order_of(value.ty, value.derivation)?;
        // The fields of a `record` may be known only from its values.
        let needs_keys = collation.is_linguistic() || value.ty.scalar() == Type::Record;
        Ok(needs_keys.then_some(collation))
    }

    /// Returns a key for `USING ~<~`.
    pub(super) fn in_byte_order(&self, key: Expr) -> Result<Expr> {
        let is_linguistic = self.order_of(key.ty, key.derivation)?.is_linguistic();
        Ok(if is_linguistic { key.collated(Derivation::Explicit(Collation::C)) } else { key })
    }

    /// Returns the expression by which a value is sorted.
    pub(super) fn sort_key(&self, value: Expr) -> Result<Expr> {
        Ok(match self.collation_of_sort(&value)? {
            Some(collation) => Expr::new(Kind::SortKey(collation), vec![value], Type::Bytea),
            None => value,
        })
    }
}
