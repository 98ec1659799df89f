//! The constraints of domains.
//!
//! A value is checked where it is assigned or cast to a type that has a domain anywhere within it.
//! The checks of a domain have no cast to another domain and no volatile function. So they end
//! without a further check, and need no future.

use std::rc::Rc;

use palisade_sql_values::{error::Result, types::Type};

use super::{
    definitions::{Role, bind_definition},
    state::Binder,
};
use crate::{
    catalog::{DataType, Oid},
    expr::{Expr, Kind, Rule, Rules},
};

impl Binder {
    /// Returns an expression of a type's values that also meets the constraints of that type.
    pub(super) fn constrain(&mut self, value: Expr, to: DataType) -> Result<Expr> {
        let Some(rules) = self.rules_of(to)? else { return Ok(Expr { domain: None, ..value }) };
        let checked = Expr::new(Kind::Constrained(to.domain, rules), vec![value], to.ty);
        Ok(Expr { modifier: to.modifier, domain: to.domain, ..checked })
    }

    /// Returns `None` for a type without a domain.
    fn rules_of(&mut self, declared: DataType) -> Result<Option<Rules>> {
        let (id, is_array) = match (declared.domain, declared.ty.scalar()) {
            (Some(domain), _) => (domain.id(), domain.is_array()),
            (None, Type::Composite(id)) => (id, declared.ty.is_array()),
            _ => return Ok(None),
        };
        let rules = match self.constraints.get(&id) {
            Some(known) => known.clone(),
            None => {
                let rules = Rules(self.nested(|binder| binder.rules_of_object(id))?.into());
                self.constraints.entry(id).or_insert(rules).clone()
            }
        };
        Ok(match is_array {
            _ if rules.0.is_empty() => None,
            true => Some(Rules(Rc::new([Rule::Elements(rules)]))),
            false => Some(rules),
        })
    }

    /// Those of a base type come before those of its domain.
    fn rules_of_object(&mut self, id: Oid) -> Result<Vec<Rule>> {
        let object = self.namespace.catalog.get(id).expect("a type depends on it").clone();
        let mut rules = Vec::new();
        for (position, (_, column)) in object.live_columns().enumerate() {
            let inner = self.rules_of(column.data_type())?;
            rules.extend(inner.map(|inner| match object.domain_value() {
                Some(_) => Rule::Base(inner),
                None => Rule::Field(position, inner),
            }));
        }
        if object.domain_value().is_some() {
            let conditions = object.checks.iter().map(|check| {
                bind_definition(&self.namespace, &object, &check.condition, Role::Condition)
            });
            rules.push(Rule::Domain(id, conditions.collect::<Result<_>>()?));
        }
        Ok(rules)
    }
}
