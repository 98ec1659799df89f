//! Expressions other than calls and subqueries.

use std::rc::Rc;

use super::{scope::Named, state::Binder};
use crate::{
    error::{Result, unsupported},
    functions::common_type,
    limits::MAX_COLUMNS,
    plan::{Expr, Kind},
    syntax::ast::{self, Form, SubqueryKind, TypeName},
    types::{
        Category, Modifier, Type, Value,
        cast::{self, Coercion},
        text,
    },
};

impl Binder {
    pub(super) fn expr(&mut self, expr: &ast::Expr) -> Result<Expr> {
        self.nested(|binder| binder.expr_by_kind(expr))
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
            ast::Expr::Number(digits) => Ok(match digits.parse::<i64>() {
                Ok(number) => Expr::constant(
                    number,
                    if i32::try_from(number).is_ok() { Type::Int4 } else { Type::Int8 },
                ),
                Err(_) => Expr::constant(
                    text::parse(digits, Type::Numeric, &self.namespace.clock)?,
                    Type::Numeric,
                ),
            }),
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
            ast::Expr::Column(parts, place) => {
                let column = self.column(parts)?;
                self.restate_column(parts, place, &column);
                Ok(column)
            }
            ast::Expr::Star(..) => unsupported("a whole row as a value"),
            ast::Expr::Operator(name, operands) => match &operands[..] {
                [ast::Expr::Form(Form::Row, left), ast::Expr::Form(Form::Row, right)] => {
                    self.compare_rows(name, left, right)
                }
                _ => self.exprs(operands).and_then(|operands| self.operator(name, operands)),
            },
            ast::Expr::Call(call) => self.call(call),
            ast::Expr::Cast(operand, ty) => self.cast(operand, ty),
            ast::Expr::Form(form, operands) => self.form(*form, operands),
            ast::Expr::Quantified { operator, is_all, operands } => {
                self.quantified(operator, *is_all, operands)
            }
            ast::Expr::Subquery(kind, query) => self.subquery(*kind, query).map(|it| it.1),
        }
    }

    pub(super) fn exprs(&mut self, exprs: &[ast::Expr]) -> Result<Vec<Expr>> {
        exprs.iter().map(|it| self.expr(it)).collect()
    }

    /// Returns the conjuncts of an optional clause.
    pub(super) fn conditions(
        &mut self,
        expr: Option<&ast::Expr>,
        clause: &'static str,
    ) -> Result<Vec<Expr>> {
        let Some(expr) = expr else { return Ok(Vec::new()) };
        let bound = self.in_clause(clause, |it| it.expr(expr))?;
        Ok(self.argument(bound, Type::Bool, clause)?.conjuncts())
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

    /// Makes the plan rely on the descriptor of an enum.
    fn data_type(&mut self, syntax: &TypeName) -> Result<(Type, Modifier)> {
        let known = self
            .relations
            .iter()
            .find(|it| it.0 == syntax.name)
            .and_then(|it| self.namespace.catalog.get(it.1));
        let found = match known.filter(|it| it.labels().is_some() && !syntax.is_array) {
            Some(object) => (Type::Enum(object.id), Modifier::NONE),
            None => self.namespace.data_type(syntax)?,
        };
        if let Type::Enum(id) = found.0 {
            self.mention(&syntax.name, id, false);
            self.object(&syntax.name)?;
        }
        Ok(found)
    }

    fn array(&self, elements: Vec<Expr>, ty: Type) -> Expr {
        match elements.iter().map(|it| it.as_constant().cloned()).collect::<Option<Value>>() {
            Some(constant) if !self.keeps_constants => Expr::constant(constant, ty),
            _ => Expr::new(Kind::Form(Form::Array), elements, ty),
        }
    }

    fn cast(&mut self, operand: &ast::Expr, name: &TypeName) -> Result<Expr> {
        let to @ (ty, _) = self.data_type(name)?;
        let operand = match operand {
            ast::Expr::Form(Form::Array, elements) if ty.is_array() => {
                let elements = self
                    .exprs(elements)?
                    .into_iter()
                    .map(|it| self.explicit(it, (ty.scalar(), Modifier::NONE)))
                    .collect::<Result<_>>()?;
                self.array(elements, ty)
            }
            _ => self.expr(operand)?,
        };
        self.explicit(operand, to)
    }

    pub(super) fn explicit(&mut self, expr: Expr, to: (Type, Modifier)) -> Result<Expr> {
        let from = expr.ty;
        if matches!(to.0, Type::Unknown | Type::Void) {
            return unsupported(format_args!("a cast to {}", to.0));
        }
        self.coerce(expr, to, Coercion::Explicit)?
            .ok_or_else(|| error!(CannotCoerce, "cannot cast type {from} to {}", to.0))
    }

    fn form(&mut self, form: Form, operands: &[ast::Expr]) -> Result<Expr> {
        if let (Form::In, [ast::Expr::Form(Form::Row, left), rows @ ..]) = (form, operands) {
            let compare = |row: &ast::Expr| match row {
                ast::Expr::Form(Form::Row, right) => self.compare_rows("=", left, right),
                _ => unsupported("a row as a value"),
            };
            return Ok(Expr::test(Form::Or, rows.iter().map(compare).collect::<Result<_>>()?));
        }
        let construct = format!("{form:?}").to_uppercase();
        let mut operands = self.exprs(operands)?;
        match form {
            Form::And | Form::Or | Form::Not | Form::Is(_) => Ok(Expr::test(
                form,
                operands
                    .into_iter()
                    .map(|it| self.argument(it, Type::Bool, &construct))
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
                let expr = Expr { ty, modifier, kind: Kind::Form(form), operands };
                self.convert(expr, if is_kept { own } else { ty })
            }
            Form::Between { is_symmetric } => {
                self.with_subject(operands.remove(0), |it, subject| {
                    let mut between = |low: &Expr, high: &Expr| {
                        Ok(Expr::test(
                            Form::And,
                            vec![
                                it.operator(">=", vec![subject.clone(), low.clone()])?,
                                it.operator("<=", vec![subject.clone(), high.clone()])?,
                            ],
                        ))
                    };
                    if !is_symmetric {
                        return between(&operands[0], &operands[1]);
                    }
                    if operands.iter().any(|it| it.any(&mut |it| it.kind == Kind::Form(Form::Or))) {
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
                self.with_subject(subject, |it, subject| it.case(operands, Some(subject)))
            }
            Form::Coalesce | Form::Greatest | Form::Least => {
                let (ty, modifier) = self.unify(operands.iter_mut().collect(), &construct)?;
                if form != Form::Coalesce {
                    ty.check_comparable()?;
                }
                Ok(Expr { kind: Kind::Form(form), operands, ty, modifier })
            }
            Form::Array if operands.is_empty() => {
                fail!(IndeterminateType, "cannot determine type of empty array")
            }
            Form::Array => {
                let (ty, modifier) = self.unify(operands.iter_mut().collect(), &construct)?;
                Ok(Expr { modifier, ..self.array(operands, ty.array()?) })
            }
            Form::Subscript | Form::Slice => self.subscript(form, operands),
            Form::Collate => match self.known(operands.remove(0))? {
                text if text.ty.scalar().category() == Category::String => Ok(text),
                other => {
                    fail!(DatatypeMismatch, "collations are not supported by type {}", other.ty)
                }
            },
            Form::Row => unsupported("a row as a value"),
        }
    }

    /// Builds an expression that names another one several times, and evaluates it once.
    fn with_subject(
        &mut self,
        subject: Expr,
        build: impl FnOnce(&mut Self, &Expr) -> Result<Expr>,
    ) -> Result<Expr> {
        if subject.operands.is_empty() && !matches!(subject.kind, Kind::Call(_) | Kind::Subquery(_))
        {
            return build(self, &subject);
        }
        let body = build(self, &Expr::new(Kind::Subject, Vec::new(), subject.ty))?;
        Ok(Expr {
            kind: Kind::Let,
            ty: body.ty,
            modifier: body.modifier,
            operands: vec![subject, body],
        })
    }

    fn in_list(&mut self, mut operands: Vec<Expr>) -> Result<Expr> {
        let ty = common_type(operands.iter().map(|it| it.ty), "IN").ok().filter(|ty| {
            ty.array().is_ok() && operands.iter().all(|it| cast::is_implicit(it.ty, *ty))
        });
        let left = operands.remove(0);
        match ty {
            Some(ty) if operands.len() > 1 && !operands.iter().any(|it| it.uses(|_| true)) => {
                let elements =
                    operands.into_iter().map(|it| self.convert(it, ty)).collect::<Result<_>>()?;
                self.compare_with_array("=", false, left, self.array(elements, ty.array()?))
            }
            _ => self.with_subject(left, |it, left| {
                let mut tests: Vec<_> = operands
                    .into_iter()
                    .map(|right| it.operator("=", vec![left.clone(), right]))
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
        let (ty, modifier) = self.unify(
            otherwise.iter_mut().chain(branches.iter_mut().skip(1).step_by(2)).collect(),
            "CASE",
        )?;
        Ok(Expr {
            kind: Kind::Form(Form::Case { has_subject: false }),
            operands: bound,
            ty,
            modifier,
        })
    }

    fn subscript(&mut self, form: Form, mut operands: Vec<Expr>) -> Result<Expr> {
        let array = operands.remove(0);
        if (array.ty, form) == (Type::Jsonb, Form::Subscript) {
            let key = self.known(operands.remove(0))?;
            if !matches!(key.ty, Type::Int2 | Type::Int4) && key.ty.category() != Category::String {
                fail!(DatatypeMismatch, "subscript type {} is not supported", key.ty);
            }
            let key = self.convert(key, Type::Text)?;
            return self.function("jsonb_extract_path", vec![array, key]);
        }
        if (array.ty, form) == (Type::Name, Form::Subscript) {
            return self.function(".byte", vec![array, operands.remove(0)]);
        }
        if matches!(array.kind, Kind::Form(Form::Subscript | Form::Slice)) {
            return unsupported("a second subscript");
        }
        let ty = match (array.ty, form) {
            (Type::Array(_), Form::Slice) => array.ty,
            (Type::Name, _) | (Type::Int2vector | Type::Oidvector, Form::Slice) => {
                return unsupported(format_args!("this subscript of type {}", array.ty));
            }
            (ty, _) => ty.element().ok_or_else(|| {
                error!(
                    DatatypeMismatch,
                    "cannot subscript type {ty} because it does not support subscripting"
                )
            })?,
        };
        let (modifier, numbers) = (
            array.modifier,
            operands.into_iter().map(|it| self.argument(it, Type::Int4, "a subscript")),
        );
        Ok(Expr {
            kind: Kind::Form(form),
            operands: [Ok(array)].into_iter().chain(numbers).collect::<Result<_>>()?,
            ty,
            modifier,
        })
    }

    /// `(a, b) < (c, d)` becomes `a <= c AND CASE WHEN a = c THEN b < d ELSE a < c END`.
    /// Its first part lets the planner use an index.
    fn compare_rows(
        &mut self,
        name: &str,
        left: &[ast::Expr],
        right: &[ast::Expr],
    ) -> Result<Expr> {
        if left.len() != right.len() {
            fail!(Syntax, "unequal number of entries in row expressions");
        }
        let pairs = Vec::from_iter(
            self.exprs(left)?.into_iter().zip(self.exprs(right)?).map(<[_; 2]>::from),
        );
        if pairs.iter().flatten().any(|it| {
            it.is_volatile() || it.any(&mut |it| it.ty == Type::Bool && !it.operands.is_empty())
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
                let differs = all("=")?.into_iter().map(|equal| {
                    Expr::test(Form::Not, vec![Expr::test(Form::Is(Some(true)), vec![equal])])
                });
                let mut branches = Vec::from_iter(differs.zip(all(name)?).flat_map(<[_; 2]>::from));
                branches.remove(branches.len() - 2);
                Expr::test(
                    Form::And,
                    vec![
                        all(if name.starts_with('<') { "<=" } else { ">=" })?.swap_remove(0),
                        Expr::test(Form::Case { has_subject: false }, branches),
                    ],
                )
            }
            _ => return unsupported(format_args!("the operator {name} for rows")),
        })
    }
}

pub(super) fn column_name(expr: &ast::Expr) -> &str {
    own_name(expr).unwrap_or_else(|| weak_name(expr))
}

/// Returns the name that a result column gets, also through a cast.
fn own_name(expr: &ast::Expr) -> Option<&str> {
    Some(match expr {
        ast::Expr::Column(parts, _) => parts.last()?,
        ast::Expr::Call(call) => &call.name.name,
        ast::Expr::Operator(name, _) => name.strip_prefix('.')?,
        ast::Expr::Cast(operand, _) => own_name(operand)?,
        ast::Expr::Subquery(SubqueryKind::Exists, _) => "exists",
        ast::Expr::Subquery(SubqueryKind::Array, _) | ast::Expr::Form(Form::Array, _) => "array",
        ast::Expr::Subquery(SubqueryKind::Scalar, query) => first_name(query)?,
        ast::Expr::Form(Form::Subscript | Form::Slice | Form::Collate, operands) => {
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
        ast::Expr::Form(Form::Subscript | Form::Slice | Form::Collate, operands) => {
            weak_name(&operands[0])
        }
        _ => "?column?",
    }
}
