//! Expressions other than calls and subqueries.

use std::{cmp::Ordering, rc::Rc};

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::{Extension, common_type},
    limits::MAX_COLUMNS,
    types::{Category, Coercion, Oid, Type, Value, is_implicit},
};

use super::{
    positions::placed_in,
    scope::{Clause, Named, derivation_of},
    state::Binder,
};
use crate::{
    catalog::{Body, Column, DataType},
    expr::{Derivation, Expr, Kind, OPEN_BOUND},
    syntax::{
        ast::{self, Form, Name, SubqueryKind, TypeName},
        type_of_number,
    },
};

impl Binder {
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> Result<Expr> {
        self.nested(|binder| binder.expr_by_kind(expr)).map_err(|error| placed_in(error, expr))
    }

    fn expr_by_kind(&mut self, expr: &ast::Expr) -> Result<Expr> {
        match expr {
            ast::Expr::Null => Ok(Expr::constant(Value::Null, Type::Unknown)),
            ast::Expr::Bool(truth) => Ok(Expr::constant(*truth, Type::Bool)),
            ast::Expr::String(text, place) => {
                let text = Rc::from(&**text);
                self.note_literal(&text, place);
                Ok(Expr::constant(Value::Text(text), Type::Unknown))
            }
            ast::Expr::Bits(digits) => {
                Ok(Expr::constant(Type::Bit.parse_text(digits, &self.namespace)?, Type::Bit))
            }
            ast::Expr::OpenBound => Ok(Expr::constant(OPEN_BOUND, Type::Int4)),
            ast::Expr::Number(digits) => {
                let ty = type_of_number(digits);
                Ok(Expr::constant(ty.parse_text(digits, &self.namespace)?, ty))
            }
            ast::Expr::Parameter(at) if let Some(argument) = self.arguments.get(*at) => {
                Ok(argument.clone())
            }
            ast::Expr::Parameter(at) => {
                if !self.may_add_parameters {
                    fail!(UndefinedParameter, "there is no parameter ${}", at + 1);
                }
                self.plan.parameters.resize(self.plan.parameters.len().max(at + 1), Type::Unknown);
                Ok(Expr::new(Kind::Parameter(*at), Vec::new(), self.plan.parameters[*at]))
            }
            ast::Expr::Default => fail!(Syntax, "DEFAULT is not allowed in this context"),
            ast::Expr::Column(..) if self.scope().is_of_default() => {
                fail!(NotSupported, "cannot use column reference in DEFAULT expression")
            }
            ast::Expr::Column(parts, place) => {
                let column = self.column(parts)?;
                self.restate_column(parts, place, &column);
                Ok(column)
            }
            ast::Expr::Star(table, _) => self.whole_row(table),
            ast::Expr::Field(row, name) => self.expr(row).and_then(|row| self.field_of(row, name)),
            ast::Expr::Fields(_) => unsupported("row expansion via \"*\" in this place"),
            ast::Expr::Operator(name, operands, _) => match &operands[..] {
                [ast::Expr::Form(Form::Row, left), ast::Expr::Form(Form::Row, right)] => {
                    self.compare_rows(name, left, right)
                }
                _ => self.exprs(operands).and_then(|operands| self.operator(name, operands)),
            },
            ast::Expr::InSchema(schema, applied) => self.operator_of_extension(schema, applied),
            ast::Expr::Member(member) => self.member(member),
            ast::Expr::Call(call) => self.call(call),
            ast::Expr::Cast(operand, ty) => self.cast(operand, ty),
            ast::Expr::Form(form, operands) => self.form(*form, operands),
            ast::Expr::Quantified { operator, is_all, operands } => {
                self.quantified(operator, *is_all, operands)
            }
            ast::Expr::Subquery(kind, query) => self.subquery(*kind, query).map(|(_, bound)| bound),
        }
    }

    pub(super) fn exprs(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    /// Returns the conjuncts of an optional clause.
    pub(super) fn conditions(
        &mut self,
        expr: Option<&ast::Expr>,
        clause: Clause,
    ) -> Result<Vec<Expr>> {
        let Some(expr) = expr else { return Ok(Vec::new()) };
        let bound = self.in_clause(clause, |binder| binder.expr(expr))?;
        Ok(self.argument(bound, Type::Bool, clause.name())?.conjuncts())
    }

    /// Binds the list of `SELECT` or `RETURNING`.
    pub(super) fn targets(&mut self, targets: &[ast::Target]) -> Result<Vec<Named>> {
        let mut columns = Vec::new();
        for (expr, alias) in targets {
            match expr {
                ast::Expr::Star(table, place) => {
                    columns.extend(self.star(table)?);
                    self.restate_star(table, place)?;
                }
                ast::Expr::Fields(row) => columns.extend(self.all_fields(row)?),
                _ => {
                    let (name, bound) = self.named(expr)?;
                    columns.push((
                        alias.clone().or(name).unwrap_or_else(|| weak_name(expr).to_owned()),
                        bound,
                    ));
                }
            }
            if columns.len() > MAX_COLUMNS {
                fail!(TooManyColumns, "target lists can have at most {MAX_COLUMNS} entries");
            }
        }
        Ok(columns)
    }

    fn named(&mut self, expr: &ast::Expr) -> Result<(Option<String>, Expr)> {
        match expr {
            ast::Expr::Subquery(SubqueryKind::Scalar, query) => {
                self.subquery(SubqueryKind::Scalar, query).map(|(name, bound)| (Some(name), bound))
            }
            _ => Ok((own_name(expr).map(str::to_owned), self.expr(expr)?)),
        }
    }

    /// Resolves a type, and makes the plan rely on its descriptor.
    pub(super) fn data_type(&mut self, syntax: &TypeName) -> Result<DataType> {
        let declared = match self.stored_type(&syntax.name) {
            Some(stored) => stored.as_written(syntax)?,
            None => self.namespace.data_type(syntax)?,
        };
        if let (Type::Composite(id), None) = (declared.ty.scalar(), declared.domain) {
            self.use_fields(id)?;
        }
        match (declared.descriptor(), Extension::of_type(declared.ty)) {
            // A name such as `_mood` stands for an array, and no object has it.
            (Some(id), _)
                if syntax.name.name.starts_with('_') && !self.is_name_of(&syntax.name, id) =>
            {
                self.rely_on(id)?;
            }
            (Some(id), _) => {
                self.mention(&syntax.name, id, false);
                self.object(&syntax.name)?;
            }
            (None, Some(extension)) => self.use_extension(extension, &syntax.name)?,
            (None, None) => {}
        }
        Ok(declared)
    }

    fn is_name_of(&self, name: &Name, id: Oid) -> bool {
        self.relations.iter().any(|known| known.name == *name && known.id == id)
            || self.namespace.find(name).is_ok_and(|found| found == Some(id))
    }

    /// Returns the type for which a name stood when its definition was stored. By now the type may
    /// have another name, and the search path may differ.
    fn stored_type(&self, name: &Name) -> Option<DataType> {
        let catalog = &self.namespace.catalog;
        let mut objects =
            self.relations.iter().filter_map(|known| Some((known, catalog.get(known.id)?)));
        objects.find_map(|(known, object)| match object.body {
            Body::Extension if object.name == name.name => {
                Type::named(&name.name).map(DataType::from)
            }
            _ if known.name == *name && object.kind().is_type() => object.as_data_type(),
            _ => None,
        })
    }

    fn cast(&mut self, operand: &ast::Expr, name: &TypeName) -> Result<Expr> {
        let to = self.data_type(name)?;
        let operand = match operand {
            ast::Expr::Form(Form::Array, parts) if to.ty.is_array() => {
                self.array_of_type(parts, to.ty)?
            }
            ast::Expr::Form(Form::Array, parts)
                if parts.is_empty() && to.ty.element().is_some() =>
            {
                fail!(DatatypeMismatch, "an empty array is not a valid {}", to.ty)
            }
            ast::Expr::Form(Form::Row, values) if let Type::Composite(_) = to.ty => {
                let values = self.row_values(values)?;
                self.row_of_type(values, to.ty, Coercion::Explicit)?
            }
            _ => self.expr(operand)?,
        };
        let cast = self.explicit(operand, to)?;
        // The collation of a domain replaces that of the operand, unless that is explicit.
        let derivation = match (
            derivation_of(&Column::of_type("", to), &self.namespace.catalog),
            cast.derivation,
        ) {
            (Derivation::Default, own) | (_, own @ Derivation::Explicit(_)) => own,
            (of_type, _) => of_type,
        };
        Ok(cast.collated(derivation))
    }

    pub(super) fn explicit(&mut self, expr: Expr, to: DataType) -> Result<Expr> {
        let from = expr.data_type();
        if matches!(to.ty, Type::Unknown | Type::Void) {
            return unsupported(format_args!("a cast to {}", to.ty));
        }
        self.coerce(expr, to, Coercion::Explicit)?.ok_or_else(|| {
            let [from, to] =
                [from, to].map(|declared| self.namespace.declared_name(declared, None));
            error!(CannotCoerce, "cannot cast type {from} to {to}")
        })
    }

    fn form(&mut self, form: Form, operands: &[ast::Expr]) -> Result<Expr> {
        if let Some(bound) = self.form_of_rows(form, operands)? {
            return Ok(bound);
        }
        let construct = format!("{form:?}").to_uppercase();
        let earlier_sets = self.scope().sets.len();
        let mut operands = self.exprs(operands)?;
        if matches!(form, Form::Case { .. } | Form::Coalesce)
            && self.scope().sets.len() > earlier_sets
            && self.is_strict()
        {
            fail!(NotSupported, "set-returning functions are not allowed in CASE or COALESCE");
        }
        match form {
            Form::And | Form::Or | Form::Not | Form::Is(_) => Ok(Expr::test(
                form,
                operands
                    .into_iter()
                    .map(|operand| self.argument(operand, Type::Bool, &construct))
                    .collect::<Result<_>>()?,
            )),
            Form::IsNull | Form::IsNotNull => Ok(Expr::test(form, operands)),
            Form::IsDistinct => Ok(Expr::test(form, self.operator("=", operands)?.operands)),
            Form::NullIf => {
                let own = operands[0].ty;
                let operands = self.operator("=", operands)?.operands;
                let (ty, modifier) = (operands[0].ty, operands[0].modifier);
                // PostgreSQL compares these types without a cast, so the result keeps its type.
                let is_kept =
                    (own.is_integer() && ty.is_integer()) || own.category() == Category::Datetime;
                let expr = Expr::new(Kind::Form(form), operands, ty).with_modifier(modifier);
                self.convert(expr, if is_kept { own } else { ty })
            }
            Form::Between { is_symmetric } => {
                self.with_subject(operands.remove(0), |binder, subject| {
                    let mut between = |low: &Expr, high: &Expr| {
                        Ok(Expr::test(
                            Form::And,
                            vec![
                                binder.operator(">=", vec![subject.clone(), low.clone()])?,
                                binder.operator("<=", vec![subject.clone(), high.clone()])?,
                            ],
                        ))
                    };
                    if !is_symmetric {
                        return between(&operands[0], &operands[1]);
                    }
                    if operands
                        .iter()
                        .any(|bound| bound.any(&mut |part| part.kind == Kind::Form(Form::Or)))
                    {
                        return unsupported("BETWEEN SYMMETRIC with conditions in its bounds");
                    }
                    Ok(Expr::test(
                        Form::Or,
                        vec![
                            between(&operands[0], &operands[1])?,
                            between(&operands[1], &operands[0])?,
                        ],
                    ))
                })
            }
            Form::In => self.in_list(operands),
            Form::Case { has_subject: false } => self.case(operands, None),
            Form::Case { has_subject: true } => {
                let subject = self.known(operands.remove(0))?;
                self.with_subject(subject, |binder, subject| binder.case(operands, Some(subject)))
            }
            Form::Coalesce => {
                let common = self.unify(operands.iter_mut().collect(), &construct)?;
                Ok(Expr::new(Kind::Form(form), operands, common.ty).declared_as(common))
            }
            Form::Greatest | Form::Least => {
                let common = self.unify(operands.iter_mut().collect(), &construct)?;
                common.ty.check_comparable()?;
                let wanted = if form == Form::Least { Ordering::Less } else { Ordering::Greater };
                let collation = self.order_of(common.ty, Expr::common_derivation(&operands))?;
                Ok(Expr::new(Kind::Extreme(wanted, collation), operands, common.ty)
                    .declared_as(common))
            }
            Form::Array => self.array_of_parts(operands),
            Form::Subscript | Form::Slice => self.subscript(form, operands.remove(0), operands),
            Form::Collate(collation) => match self.known(operands.remove(0))? {
                text if text.ty.scalar().category() == Category::String => {
                    Ok(text.collated(Derivation::Explicit(collation)))
                }
                other => {
                    fail!(DatatypeMismatch, "collations are not supported by type {}", other.ty)
                }
            },
            Form::ByteOrder => self.in_byte_order(operands.remove(0)),
            Form::Row => unreachable!("it is a form of rows"),
        }
    }

    /// Binds a row, or a form that compares written rows field by field.
    fn form_of_rows(&mut self, form: Form, operands: &[ast::Expr]) -> Result<Option<Expr>> {
        if form == Form::Row {
            return self.row(operands).map(Some);
        }
        let rows = operands.iter().map(|operand| match operand {
            ast::Expr::Form(Form::Row, values) => Some(values),
            _ => None,
        });
        let Some(rows) = rows.collect::<Option<Vec<_>>>() else { return Ok(None) };
        let tests: Result<_> = match (form, &rows[..]) {
            (Form::In, [left, others @ ..]) => {
                others.iter().map(|right| self.compare_rows("=", left, right)).collect()
            }
            (Form::IsDistinct, [left, right]) => {
                let pairs = self.pairs(left, right)?.into_iter();
                pairs
                    .map(|pair| Ok(Expr::test(form, self.operator("=", pair.into())?.operands)))
                    .collect()
            }
            _ => return Ok(None),
        };
        Ok(Some(Expr::test(Form::Or, tests?)))
    }

    /// Returns the values of two written rows, field by field.
    fn pairs(&mut self, left: &[ast::Expr], right: &[ast::Expr]) -> Result<Vec<[Expr; 2]>> {
        let (left, right) = (self.row_values(left)?, self.row_values(right)?);
        if left.len() != right.len() {
            fail!(Syntax, "unequal number of entries in row expressions");
        }
        Ok(left.into_iter().zip(right).map(<[_; 2]>::from).collect())
    }

    /// Builds an expression that names another one several times, and evaluates it once.
    pub(super) fn with_subject(
        &mut self,
        subject: Expr,
        build: impl FnOnce(&mut Self, &Expr) -> Result<Expr>,
    ) -> Result<Expr> {
        if subject.operands.is_empty()
            && !matches!(subject.kind, Kind::Call(_) | Kind::Subquery { .. })
        {
            return build(self, &subject);
        }
        let body = build(self, &subject.stand_in(Kind::Subject))?;
        let result = body.stand_in(Kind::Let);
        Ok(Expr { operands: vec![subject, body], ..result })
    }

    fn in_list(&mut self, mut operands: Vec<Expr>) -> Result<Expr> {
        let ty = common_type(operands.iter().map(|operand| operand.ty), "IN").ok().filter(|ty| {
            ty.array().is_ok() && operands.iter().all(|operand| is_implicit(operand.ty, *ty))
        });
        let left = operands.remove(0);
        match ty {
            Some(ty)
                if operands.len() > 1 && !operands.iter().any(|operand| operand.uses(|_| true)) =>
            {
                let elements = operands
                    .into_iter()
                    .map(|element| self.convert(element, ty))
                    .collect::<Result<_>>()?;
                self.compare_with_array("=", false, left, self.array(elements, ty.array()?)?)
            }
            _ => self.with_subject(left, |binder, left| {
                let mut tests: Vec<_> = operands
                    .into_iter()
                    .map(|right| binder.operator("=", vec![left.clone(), right]))
                    .collect::<Result<_>>()?;
                Ok(if tests.len() == 1 { tests.remove(0) } else { Expr::test(Form::Or, tests) })
            }),
        }
    }

    fn case(&mut self, operands: Vec<Expr>, subject: Option<&Expr>) -> Result<Expr> {
        let (last, mut bound) = (operands.len() - 1, Vec::new());
        for (at, operand) in operands.into_iter().enumerate() {
            bound.push(match subject {
                _ if at % 2 == 1 || at == last => operand,
                Some(subject) => self.operator("=", vec![subject.clone(), operand])?,
                None => self.argument(operand, Type::Bool, "CASE/WHEN")?,
            });
        }
        // PostgreSQL looks at the type of `ELSE` first.
        let (branches, otherwise) = bound.split_at_mut(last);
        let common = self.unify(
            otherwise.iter_mut().chain(branches.iter_mut().skip(1).step_by(2)).collect(),
            "CASE",
        )?;
        let kind = Kind::Form(Form::Case { has_subject: false });
        Ok(Expr::new(kind, bound, common.ty).declared_as(common))
    }

    fn compare_rows(
        &mut self,
        name: &str,
        left: &[ast::Expr],
        right: &[ast::Expr],
    ) -> Result<Expr> {
        let pairs = self.pairs(left, right)?;
        if pairs.is_empty() {
            return unsupported("a comparison of rows without fields");
        }
        if pairs.iter().flatten().any(|value| {
            value.is_volatile()
                || value.any(&mut |value| value.ty == Type::Bool && !value.operands.is_empty())
        }) {
            return unsupported("a condition or a volatile function in a row");
        }
        let mut all = |name| {
            pairs.iter().map(|pair| self.operator(name, pair.to_vec())).collect::<Result<Vec<_>>>()
        };
        Ok(match name {
            "=" => Expr::test(Form::And, all(name)?),
            "<>" => Expr::test(Form::Or, all(name)?),
            "<" | "<=" | ">" | ">=" => {
                let (equal, mut ordered) = (all("=")?, all(&name[..1])?);
                *ordered.last_mut().expect("a row has a field") =
                    all(name)?.remove(pairs.len() - 1);
                first_difference(&equal, &ordered)
            }
            _ => return unsupported(format_args!("the operator {name} for rows")),
        })
    }
}

/// Returns the condition that the first pair which is not `equal` is `ordered`: `(a, b) < (c, d)`
/// becomes `a < c OR a = c AND b < d`. It halves the rows, so that its depth stays small.
fn first_difference(equal: &[Expr], ordered: &[Expr]) -> Expr {
    if let [only] = ordered {
        return only.clone();
    }
    let half = ordered.len() / 2;
    let mut tie = equal[..half].to_vec();
    tie.push(first_difference(&equal[half..], &ordered[half..]));
    let first = first_difference(&equal[..half], &ordered[..half]);
    Expr::test(Form::Or, vec![first, Expr::test(Form::And, tie)])
}

pub(super) fn column_name(expr: &ast::Expr) -> &str {
    own_name(expr).unwrap_or_else(|| weak_name(expr))
}

/// Returns the name that a result column gets, also through a cast.
fn own_name(expr: &ast::Expr) -> Option<&str> {
    Some(match expr {
        ast::Expr::Column(parts, _) => parts.last()?,
        ast::Expr::Call(call) => &call.name.name,
        ast::Expr::Field(_, name) => name,
        ast::Expr::Form(Form::Row, _) => "row",
        ast::Expr::Cast(operand, _) => own_name(operand)?,
        ast::Expr::Subquery(SubqueryKind::Exists, _) => "exists",
        ast::Expr::Subquery(SubqueryKind::Array, _) | ast::Expr::Form(Form::Array, _) => "array",
        ast::Expr::Subquery(SubqueryKind::Scalar, query) => first_name(query)?,
        ast::Expr::Form(Form::Subscript | Form::Slice | Form::Collate(_), operands) => {
            own_name(&operands[0])?
        }
        ast::Expr::Form(Form::Case { .. }, operands) => own_name(operands.last()?)?,
        ast::Expr::Form(Form::Coalesce, _) => "coalesce",
        ast::Expr::Form(Form::NullIf, _) => "nullif",
        ast::Expr::Form(Form::Greatest, _) => "greatest",
        ast::Expr::Form(Form::Least, _) => "least",
        _ => return None,
    })
}

fn first_name(query: &ast::Query) -> Option<&str> {
    match &query.body {
        ast::Body::Select(select) => select
            .targets
            .first()
            .map(|(expr, alias)| alias.as_deref().unwrap_or_else(|| column_name(expr))),
        ast::Body::Write(_) => None,
        ast::Body::Values(_) => Some("column1"),
        ast::Body::Set { sides, .. } => first_name(&sides[0]),
    }
}

fn weak_name(expr: &ast::Expr) -> &str {
    match expr {
        ast::Expr::Cast(_, ty) => &ty.name.name,
        ast::Expr::Form(Form::Case { .. }, _) => "case",
        ast::Expr::Form(Form::Subscript | Form::Slice | Form::Collate(_), operands) => {
            weak_name(&operands[0])
        }
        _ => "?column?",
    }
}
