//! The functions and the types of extensions.
//!
//! An extension is an object in a schema, and its functions are visible wherever that schema is. A
//! stored definition lists it among its relations, so it can't be dropped while it is in use.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::Extension,
    keywords::quote_identifier,
};

use super::{
    edits::Edit,
    state::{Binder, Parts},
};
use crate::{
    expr::{Expr, Kind},
    syntax::ast::{self, Name},
};

impl Binder {
    /// Binds an operator that names its schema. Only an extension has any outside of `pg_catalog`.
    pub(super) fn operator_of_extension(
        &mut self,
        schema: &str,
        applied: &ast::Expr,
    ) -> Result<Expr> {
        let bound = self.expr(applied)?;
        let own_schema = match &bound.kind {
            Kind::Call(callee) | Kind::Quantified { operator: callee, .. } => {
                self.namespace.schema_of_extension_type(callee.types[0])
            }
            _ => return unsupported("this use of an operator outside of pg_catalog"),
        };
        let is_stored = matches!(self.parts, Parts::Stored(_));
        if !is_stored && own_schema != Some(self.namespace.schema(schema)?) {
            fail!(UndefinedFunction, "operator does not exist in schema \"{schema}\"");
        }
        Ok(bound)
    }

    /// Checks that a function or a type of an extension is visible under a name, and relies on
    /// that.
    pub(super) fn use_extension(&mut self, extension: &Extension, function: &Name) -> Result<()> {
        let catalog = self.namespace.catalog.clone();
        let Some(installed) = catalog.extension(extension.name) else {
            let name = extension.name;
            fail!(
                UndefinedFunction,
                "function {function} does not exist: create the extension \"{name}\""
            )
        };
        if !matches!(self.parts, Parts::Stored(_)) {
            let is_visible = match self.namespace.schema_of(function)? {
                Some(schema) => schema == installed.schema,
                None => self.namespace.path(true).any(|schema| schema == installed.schema),
            };
            if !is_visible {
                fail!(UndefinedFunction, "function {function} does not exist");
            }
        }
        if let Some(restatement) = &mut self.restatement {
            let schema = restatement.namespace.qualifier(installed.schema);
            let text = schema + &quote_identifier(&function.name);
            restatement.edits.literals.push(Edit { bytes: function.bytes.clone(), text });
        }
        self.rely_on(installed.id)
    }
}
