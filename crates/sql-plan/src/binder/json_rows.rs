//! `json_to_record` and `json_to_recordset`, whose columns the query defines.
//!
//! The body of a function does not see that list. So the list becomes a row of NULLs, which carries
//! the names and types to `json_populate_record`:
//!
//! ```text
//! json_to_record(j) AS t (a int)       json_populate_record(ROW(NULL::int AS a), j)
//! json_to_recordset(j) AS t (a int)    the same, for each row of json_array_elements(j)
//! ```

use palisade_sql_values::{
    error::{Result, unsupported},
    limits::MAX_COLUMNS,
    types::{Category, Modifier, Type, Value, is_implicit},
};

use super::{
    scope::{Clause, Named, Relation},
    state::Binder,
};
use crate::{
    catalog::DataType,
    expr::Expr,
    logical::Node,
    syntax::ast::{self, FieldDefinition},
};

impl Binder {
    /// Binds an item of `FROM` that has a column definition list.
    pub(super) fn json_rows(
        &mut self,
        call: &ast::Expr,
        fields: &[FieldDefinition],
    ) -> Result<(Node, Relation)> {
        let ast::Expr::Call(call) = call else { return unsupported("this expression in FROM") };
        let name = &call.name.name;
        let ty = match &**name {
            "json_to_record" | "json_to_recordset" => Type::Json,
            "jsonb_to_record" | "jsonb_to_recordset" => Type::Jsonb,
            _ => return unsupported(format_args!("a column definition list for {name}")),
        };
        let mut json = self.json_argument(call, ty)?;
        let mut node = Node::default();
        if name.ends_with("set") {
            let elements = self.function(&format!("{ty}_array_elements"), vec![json])?;
            let slot = self.new_slots(1).start;
            node = Node::Functions {
                calls: vec![(slot, elements).into()],
                ordinality: self.new_slots(1).start,
            };
            json = Expr::slot(slot, ty, Modifier::NONE);
        }
        let nulls = self.row_of_nulls(fields)?;
        let slot = self.new_slots(1).start;
        let columns = self.fields(&Expr::slot(slot, Type::Record, nulls.modifier))?;
        let row = self.function(&format!("{ty}_populate_record"), vec![nulls, json])?;
        let columns = columns.expect("the binder has made that row");
        let relation = Relation { name: Some(name.clone()), columns, ..Relation::default() };
        Ok((node.project(vec![(slot, row)]), relation))
    }

    fn json_argument(&mut self, call: &ast::Call, ty: Type) -> Result<Expr> {
        self.check_schema(&call.name, &[])?;
        if call.is_distinct
            || !call.order.is_empty()
            || call.filter.is_some()
            || call.window.is_some()
        {
            fail!(WrongObjectType, "{} is not an aggregate function", call.name);
        }
        let mut arguments =
            self.in_clause(Clause::FunctionArguments, |binder| binder.exprs(&call.arguments))?;
        match arguments.pop() {
            Some(json)
                if arguments.is_empty()
                    && call.argument_names.is_empty()
                    && is_implicit(json.ty, ty) =>
            {
                self.convert(json, ty)
            }
            _ => fail!(UndefinedFunction, "function {} takes one argument of type {ty}", call.name),
        }
    }

    fn row_of_nulls(&mut self, fields: &[FieldDefinition]) -> Result<Expr> {
        if fields.len() > MAX_COLUMNS {
            fail!(TooManyColumns, "column definition lists can have at most {MAX_COLUMNS} entries");
        }
        self.add_parts(fields.len())?;
        let mut columns = Vec::<Named>::new();
        for FieldDefinition { name, ty } in fields {
            if columns.iter().any(|(earlier, _)| earlier == name) {
                fail!(DuplicateColumn, "column name \"{name}\" specified more than once");
            }
            let DataType { ty, modifier, domain } = self.data_type(ty)?;
            if domain.is_some() {
                return unsupported("a domain in a definition list");
            }
            if matches!(ty.scalar().category(), Category::Unknown | Category::Pseudo) {
                return unsupported(format_args!("a column of type {ty} in a definition list"));
            }
            columns.push((name.clone(), Expr { modifier, ..Expr::constant(Value::Null, ty) }));
        }
        Ok(self.record_of(columns, Type::Record))
    }
}
