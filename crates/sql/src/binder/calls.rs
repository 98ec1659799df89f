//! Calls of operators, functions and aggregates.

use super::state::{Binder, Parts};
use crate::{
    error::{Result, unsupported},
    functions::{self, Body, Callee, Effect},
    missing::{self, Missing},
    plan::{AggregateCall, Expr, Kind},
    syntax::ast,
    types::{Modifier, Type, Value},
};

/// Returns the one function or operator that fits.
pub(super) fn callee(name: &str, types: &[Type], kind: Missing) -> Result<Callee> {
    let functions = functions::named(name);
    let mut found = functions::resolve(functions, types, matches!(kind, Missing::Operator));
    let call = || {
        format!(
            "{} {name}({})",
            format!("{kind:?}").to_lowercase(),
            Vec::from_iter(types.iter().map(Type::to_string)).join(", ")
        )
    };
    if found.len() > 1 {
        fail!(AmbiguousFunction, "{} is not unique", call());
    }
    if found.is_empty() && (functions.is_empty() || missing::has_other_signatures(name)) {
        missing::check(kind, name)?;
    }
    found.pop().ok_or_else(|| error!(UndefinedFunction, "{} does not exist", call()))
}

impl Binder {
    pub(super) fn apply(
        &mut self,
        name: &str,
        mut arguments: Vec<Expr>,
        kind: Missing,
    ) -> Result<(Callee, Vec<Expr>)> {
        // An earlier call may have found the type of a parameter, as in `$1 BETWEEN a AND b`.
        for argument in arguments.iter_mut().filter(|it| it.ty == Type::Unknown) {
            if let Kind::Parameter(at) = argument.kind {
                argument.ty = self.plan.parameters[at];
            }
        }
        let callee = callee(name, &Vec::from_iter(arguments.iter().map(|it| it.ty)), kind)?;
        let converted = arguments.into_iter().zip(&callee.types).map(|(it, ty)| match it.kind {
            Kind::Parameter(_) if *ty == Type::Unknown => Ok(it),
            _ => self.convert(it, *ty),
        });
        converted.collect::<Result<_>>().map(|arguments| (callee, arguments))
    }

    pub(super) fn operator(&mut self, name: &str, operands: Vec<Expr>) -> Result<Expr> {
        let (callee, operands) = self.apply(name, operands, Missing::Operator)?;
        Ok(call(callee, operands))
    }

    pub(super) fn function(&mut self, name: &str, arguments: Vec<Expr>) -> Result<Expr> {
        let (callee, arguments) = self.apply(name, arguments, Missing::Function)?;
        Ok(call(callee, arguments))
    }

    pub(super) fn call(&mut self, syntax: &ast::Call) -> Result<Expr> {
        let name = &*syntax.name.name;
        let is_known = match name {
            "_pg_expandarray" => syntax.name.schema.as_deref() == Some("information_schema"),
            // Only the binder calls the functions whose names begin with a dot.
            _ => self.namespace.is_builtin(&syntax.name)? && !name.starts_with('.'),
        };
        if !is_known {
            fail!(UndefinedFunction, "function {} does not exist", syntax.name);
        }
        let body = functions::named(name).first().map(|it| it.body);
        if let Some(window) = &syntax.window {
            return self.window_call(syntax, window);
        }
        if let Some(Body::Aggregate(_)) = body {
            return self.aggregate(syntax);
        }
        let (sets, mut arguments) = (self.scope().sets.len(), self.arguments(syntax)?);
        let bound = match Type::named(name) {
            Some(ty) if body.is_none() && arguments.len() == 1 => {
                self.explicit(arguments.remove(0), (ty, Modifier::NONE))?
            }
            _ => self.function(name, arguments)?,
        };
        if syntax.has_star
            || syntax.is_distinct
            || !syntax.order.is_empty()
            || syntax.filter.is_some()
        {
            fail!(WrongObjectType, "{name} is not an aggregate function");
        }
        let about_catalog = [
            "pg_get_",
            "to_reg",
            "_is_visible",
            "_size",
            "_description",
            "format_type",
            "current_schema",
        ];
        self.plan.reads_catalog |= about_catalog.iter().any(|it| name.contains(it));
        self.volatile_calls += usize::from(matches!(body, Some(Body::Effect(_))));
        match body {
            Some(Body::Effect(Effect::NextValue | Effect::SetValue)) => {
                self.plan.needs_locks = true;
            }
            Some(Body::Effect(Effect::Lock { .. })) => self.plan.locks_in_order = true,
            Some(Body::Window(_)) => {
                fail!(WrongObjectType, "window function {name} requires an OVER clause")
            }
            Some(Body::Set(_)) => {
                let clause = self.scope().clause;
                if name.contains("_each") {
                    return unsupported(format_args!("{name} as a value"));
                }
                if !matches!(clause, "SELECT" | "ORDER BY" | "GROUP BY" | "FROM") {
                    fail!(NotSupported, "set-returning functions are not allowed in {clause}");
                }
                if self.scope().sets.len() > sets {
                    return unsupported("a set as an argument of a set-returning function");
                }
                let known = self.scope().sets.iter().find(|it| it.1 == bound).map(|it| it.0);
                let slot = known.unwrap_or_else(|| self.new_slots(1).start);
                let column = Expr::slot(slot, bound.ty, Modifier::NONE);
                self.scope().sets.extend(known.is_none().then_some((slot, bound)));
                return Ok(column);
            }
            _ => {}
        }
        Ok(bound)
    }

    /// The functions that build JSON also take whole rows.
    pub(super) fn arguments(&mut self, syntax: &ast::Call) -> Result<Vec<Expr>> {
        let takes_rows = syntax.name.name.contains("json");
        let argument = |expr: &ast::Expr| match expr {
            ast::Expr::Star(table, _) if takes_rows => self.whole_row(table),
            ast::Expr::Column(name, _) if takes_rows && self.qualified(name).is_ok() => {
                self.column(name).or_else(|_| self.whole_row(name))
            }
            _ => self.expr(expr),
        };
        syntax.arguments.iter().map(argument).collect()
    }

    fn whole_row(&mut self, table: &[String]) -> Result<Expr> {
        // A definition knows only the columns of its time.
        if let Parts::Noted(..) = self.parts {
            return unsupported("a whole row in a view or in the definition of a table");
        }
        let fields = self
            .star(table)?
            .into_iter()
            .flat_map(|(name, value)| [Expr::constant(name, Type::Text), value]);
        let (row, relation) = (self.function(".row", fields.collect())?, self.qualified(table)?);
        if !relation.is_nullable {
            return Ok(row);
        }
        let key = relation.columns.iter().find(|it| it.1.uses(|slot| relation.key.contains(&slot)));
        let Some((_, key)) = key else {
            return unsupported("a whole row without a primary key, in an outer join,");
        };
        let exists = Expr::test(ast::Form::IsNotNull, vec![key.clone()]);
        let branches = vec![exists, row, Expr::constant(Value::Null, Type::Record)];
        Ok(Expr::new(Kind::Form(ast::Form::Case { has_subject: false }), branches, Type::Record))
    }

    fn aggregate(&mut self, syntax: &ast::Call) -> Result<Expr> {
        let (name, clause) = (&*syntax.name.name, self.scope().clause);
        let (arguments, keys) = self.in_clause("aggregate function calls", |it| {
            Ok((
                it.arguments(syntax)?,
                syntax.order.iter().map(|key| it.expr(&key.0)).collect::<Result<Vec<_>>>()?,
            ))
        })?;
        let has_other_keys = keys.iter().any(|key| !arguments.contains(key));
        let arguments = arguments
            .into_iter()
            .map(|it| if name == "count" { self.known(it) } else { Ok(it) })
            .collect::<Result<_>>()?;
        let (callee, mut inputs) =
            self.apply(name, arguments, Missing::Function).map_err(|error| {
                match syntax.arguments.len() {
                    1 if name == "array_agg" => {
                        error!(NotSupported, "array_agg of arrays is not supported")
                    }
                    _ => error,
                }
            })?;
        if inputs.is_empty() && !syntax.has_star {
            fail!(
                WrongObjectType,
                "count(*) must be used to call a parameterless aggregate function"
            );
        }
        if syntax.is_distinct && has_other_keys {
            fail!(
                InvalidColumnReference,
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
            );
        }
        for key in keys {
            key.ty.check_comparable()?;
            inputs.push(self.known(key)?);
        }
        inputs.iter().filter(|_| syntax.is_distinct).try_for_each(|it| it.ty.check_comparable())?;
        let filter = syntax
            .filter
            .is_some()
            .then(|| self.conditions(syntax.filter.as_ref(), "FILTER"))
            .transpose()?
            .map(|all| Expr::test(ast::Form::And, all));
        let first_slot = self.scope().first_slot;
        let uses = |is_own: bool| {
            inputs.iter().chain(&filter).any(|it| it.uses(|slot| (slot >= first_slot) == is_own))
        };
        if uses(false) && !uses(true) {
            return unsupported("an aggregate over an enclosing query");
        }
        if !matches!(clause, "SELECT" | "HAVING" | "ORDER BY" | "window functions") {
            fail!(Grouping, "aggregate functions are not allowed in {clause}");
        }
        let Body::Aggregate(aggregate) = callee.function.body else {
            unreachable!("all functions of a name have one kind")
        };
        let (order, is_distinct) =
            (Vec::from_iter(syntax.order.iter().map(|it| it.1)), syntax.is_distinct);
        let is_same = |it: &&AggregateCall| {
            (&it.callee, &it.inputs, &it.order, it.is_distinct, &it.filter)
                == (&callee, &inputs, &order, is_distinct, &filter)
        };
        let is_volatile = inputs.iter().chain(&filter).any(Expr::is_volatile);
        let known =
            self.scope().aggregates.iter().find(is_same).filter(|_| !is_volatile).map(|it| it.slot);
        let slot = known.unwrap_or_else(|| self.new_slots(1).start);
        let column = Expr::slot(slot, callee.result, Modifier::NONE);
        self.scope().aggregates.extend(known.is_none().then_some(AggregateCall {
            slot,
            aggregate,
            callee,
            inputs,
            order,
            is_distinct,
            filter,
        }));
        Ok(column)
    }
}

fn call(callee: Callee, operands: Vec<Expr>) -> Expr {
    Expr { ty: callee.result, kind: Kind::Call(callee), operands, modifier: Modifier::NONE }
}
