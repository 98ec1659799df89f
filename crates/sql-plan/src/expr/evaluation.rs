//! Evaluates expressions, as far as that needs no future.

use std::{cmp::Ordering, collections::BTreeMap, ptr, slice};

use palisade_sql_values::{
    collation::Collation,
    error::{self, Error, Result},
    functions::{Body, Callee},
    limits::{check_memory, check_size},
    linguistic,
    types::{Oid, Record, Row, Value, fit, row_bytes},
    work,
};

use super::{
    parts::{field_of, replace, select},
    tree::{Expr, Kind, Rule, Rules},
};
use crate::{catalog::Namespace, syntax::ast::Form};

/// The work for each element of an array: in a search for an equal one, and in a call.
const SEARCHED_ELEMENT_UNITS: usize = 5;
const CALL_UNITS: usize = 30;

/// The reason why an evaluation has no value.
pub enum Stop<'e> {
    Failed(Error),
    /// It needs a subquery, or a volatile function with these arguments.
    Awaits(&'e Expr, Row),
}

impl From<Error> for Stop<'_> {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

/// The inputs of an expression.
#[derive(Clone, Copy)]
pub struct Evaluation<'a> {
    pub namespace: &'a Namespace,
    pub slots: &'a [Value],
    pub parameters: &'a [Value],
    /// The known values of the subqueries that are not correlated, and of [`Kind::Sorted`].
    pub subqueries: &'a BTreeMap<usize, Value>,
    /// The values that earlier attempts have awaited.
    pub awaited: &'a [(&'a Expr, Value)],
    pub subject: &'a Value,
    /// The memory that the statement uses already.
    pub memory_bytes: usize,
}

/// Combines truth values: `decisive` wins, and otherwise NULL does.
fn combine<E>(decisive: bool, values: impl Iterator<Item = Result<Value, E>>) -> Result<Value, E> {
    let mut result = Value::from(!decisive);
    for value in values {
        match value? {
            Value::Null => result = Value::Null,
            truth if truth.is_true() == decisive => return Ok(truth),
            _ => {}
        }
    }
    Ok(result)
}

impl<'a> Evaluation<'a> {
    pub fn without_inputs(namespace: &'a Namespace) -> Self {
        const NO_VALUES: &BTreeMap<usize, Value> = &BTreeMap::new();
        Self {
            namespace,
            slots: &[],
            parameters: &[],
            subqueries: NO_VALUES,
            awaited: &[],
            subject: &Value::Null,
            memory_bytes: 0,
        }
    }

    /// Evaluates an expression that has neither a subquery nor a volatile function.
    pub fn immediate(&self, expr: &Expr) -> Result<Value> {
        self.value(expr).map_err(|stop| match stop {
            Stop::Failed(error) => error,
            Stop::Awaits(..) => unreachable!("it needs no future"),
        })
    }

    /// Evaluates an expression before its statement needs it. Returns `None` if it has an effect or
    /// a subquery, if it fails, or if it is slow, because nothing here can yield.
    pub(crate) fn in_advance(&self, expr: &Expr) -> Option<Value> {
        let is_pure = !expr.is_volatile() && !expr.has_subquery();
        is_pure.then(|| work::interruptible(|| self.value(expr)).ok()).flatten()
    }

    pub fn value<'e>(&self, expr: &'e Expr) -> Result<Value, Stop<'e>> {
        let operand = |at: usize| self.value(&expr.operands[at]);
        let known = || self.awaited.iter().find(|it| ptr::eq(it.0, expr)).map(|it| it.1.clone());
        Ok(match &expr.kind {
            Kind::Constant(_, value) => value.clone(),
            Kind::Slot(slot) => self.slots[*slot].clone(),
            Kind::Parameter(at) => self.parameters[*at].clone(),
            Kind::Subject => self.subject.clone(),
            Kind::Let => Evaluation { subject: &operand(0)?, ..*self }.value(&expr.operands[1])?,
            Kind::Subquery { number, .. } | Kind::Sorted(number) => self
                .subqueries
                .get(number)
                .cloned()
                .or_else(known)
                .ok_or(Stop::Awaits(expr, Vec::new()))?,
            Kind::Call(callee) => match (callee.function.body, expr.operands.len()) {
                (Body::Effect(_), _) => match known() {
                    Some(value) => value,
                    None => return Err(Stop::Awaits(expr, self.operands(expr)?)),
                },
                (_, 2) => self.apply(callee, &[operand(0)?, operand(1)?])?,
                _ => self.apply(callee, &self.operands(expr)?)?,
            },
            Kind::Cast { from, to } => self.namespace.cast(&operand(0)?, *from, *to)?,
            Kind::Fit(ty, modifier, coercion) => fit(operand(0)?, *ty, *modifier, *coercion)?,
            Kind::Quantified { operator, is_all, is_sorted } => match (operand(0)?, operand(1)?) {
                (_, Value::Null) => Value::Null,
                (left @ Value::Null, array) => {
                    if array.array().is_empty() {
                        (*is_all).into()
                    } else {
                        left
                    }
                }
                (left, array) if *is_sorted && !is_all && operator.symbol() == Some("=") => {
                    match array.array().binary_search(&left) {
                        Err(_) if array.array().last().is_some_and(Value::is_null) => Value::Null,
                        found => found.is_ok().into(),
                    }
                }
                (left, array) if !is_all && operator.symbol() == Some("=") => {
                    work::spend(SEARCHED_ELEMENT_UNITS * array.array().len())?;
                    let is_found = array.array().contains(&left);
                    (is_found || !has_null(&array)).then_some(is_found).into()
                }
                (left, array) => {
                    let compare = |element: &Value| {
                        work::spend(CALL_UNITS)?;
                        self.apply(operator, &[left.clone(), element.clone()])
                    };
                    combine(!is_all, array.array().iter().map(compare))?
                }
            },
            Kind::Form(form) => self.form(*form, expr)?,
            &Kind::Extreme(wanted, collation) => extreme(self.operands(expr)?, wanted, collation)?,
            Kind::SortKey(collation) => linguistic::sort_key(*collation, &operand(0)?)?,
            Kind::Row(fields) => Record::new(fields.clone(), self.operands(expr)?)?.into(),
            Kind::Field { position, field } => field_of(&operand(0)?, *position, field)?,
            Kind::Replace(part) => replace(part, &self.operands(expr)?)?,
            Kind::Constrained(_, rules) => {
                let value = operand(0)?;
                self.check(rules, &value)?;
                value
            }
        })
    }

    fn check(&self, rules: &Rules, value: &Value) -> Result<()> {
        rules.0.iter().try_for_each(|rule| match (rule, value) {
            (Rule::Domain(id, checks), _) => self.check_domain(*id, checks, value),
            (Rule::Base(inner), _) => self.check(inner, value),
            (_, Value::Null) => Ok(()),
            (Rule::Elements(inner), _) => value.array().iter().try_for_each(|element| {
                work::spend(CALL_UNITS)?;
                self.check(inner, element)
            }),
            (Rule::Field(position, inner), _) => {
                self.check(inner, &value.record().values()[*position])
            }
        })
    }

    fn check_domain(&self, id: Oid, checks: &[Expr], value: &Value) -> Result<()> {
        let catalog = &self.namespace.catalog;
        let domain = catalog.get(id).expect("the plan relies on it");
        let with_domain = |error: Error| {
            let schema = catalog.schema_name(domain.schema).unwrap_or_default();
            error.with(error::Field::Schema, schema).with(error::Field::DataType, &domain.name)
        };
        if value.is_null() && !domain.columns[0].is_nullable {
            let error =
                error!(NotNullViolation, "domain {} does not allow null values", domain.name);
            return Err(with_domain(error));
        }
        let evaluation = Evaluation { slots: slice::from_ref(value), ..*self };
        for (check, condition) in domain.checks.iter().zip(checks) {
            if evaluation.immediate(condition)? == false.into() {
                let error = error!(
                    CheckViolation,
                    "value for domain {} violates check constraint \"{}\"", domain.name, check.name
                );
                return Err(with_domain(error).with(error::Field::Constraint, &check.name));
            }
        }
        Ok(())
    }

    fn operands<'e>(&self, expr: &'e Expr) -> Result<Row, Stop<'e>> {
        let (mut inner, mut values) = (*self, Vec::with_capacity(expr.operands.len()));
        for operand in &expr.operands {
            let value = inner.value(operand)?;
            let bytes = value.memory_bytes();
            inner.memory_bytes += bytes;
            check_memory(inner.memory_bytes, bytes)?;
            values.push(value);
        }
        Ok(values)
    }

    pub(crate) fn apply(&self, callee: &Callee, arguments: &[Value]) -> Result<Value> {
        match callee.function.body {
            Body::Strict(_) if arguments.iter().any(Value::is_null) => Ok(Value::Null),
            Body::CalledOnNull(_) if callee.lacks_array(arguments) => Ok(Value::Null),
            Body::Strict(body) | Body::CalledOnNull(body) => {
                body(&callee.call(arguments, self.namespace))
            }
            _ => unreachable!("the binder has replaced it by a slot"),
        }
    }

    fn form<'e>(&self, form: Form, expr: &'e Expr) -> Result<Value, Stop<'e>> {
        let (operand, mut all) = (
            |at: usize| self.value(&expr.operands[at]),
            expr.operands.iter().map(|it| self.value(it)),
        );
        Ok(match form {
            Form::And | Form::Or => combine(form == Form::Or, all)?,
            Form::Not => operand(0)?.non_null().map(|it| !it.is_true()).into(),
            Form::IsNull | Form::IsNotNull => {
                let holds = |value: &Value| value.is_null() == (form == Form::IsNull);
                match operand(0)? {
                    Value::Record(record) => record.values().iter().all(holds),
                    value => holds(&value),
                }
                .into()
            }
            Form::Is(truth) => (operand(0)? == truth.into()).into(),
            Form::IsDistinct => (operand(0)? != operand(1)?).into(),
            Form::NullIf => match operand(0)? {
                value if value == operand(1)? => Value::Null,
                value => value,
            },
            Form::Coalesce => all.find(|it| !matches!(it, Ok(Value::Null))).transpose()?.into(),
            Form::Case { .. } => {
                let mut at = 0;
                while at + 1 < expr.operands.len() && !operand(at)?.is_true() {
                    at += 2;
                }
                operand((at + 1).min(expr.operands.len() - 1))?
            }
            Form::Array => {
                let elements = self.operands(expr)?;
                check_size(row_bytes(&elements))?;
                let is_nested = expr.operands.first().is_some_and(|first| first.ty.is_array())
                    && expr.ty.is_array();
                if is_nested { Value::stack(&elements)? } else { Value::Array(elements.into()) }
            }
            Form::Subscript | Form::Slice => {
                select(form, expr.operands[0].ty, &self.operands(expr)?)?
            }
            Form::In => row_in(&operand(0)?, operand(1)?.array()),
            Form::Between { .. }
            | Form::Row
            | Form::Collate(_)
            | Form::ByteOrder
            | Form::Greatest
            | Form::Least => {
                unreachable!("the binder has rewritten it")
            }
        })
    }
}

/// Returns the first of the least or of the greatest values, and ignores NULLs.
fn extreme(values: Row, wanted: Ordering, collation: Collation) -> Result<Value> {
    let mut best = Value::Null;
    for value in values.into_iter().filter(|value| !value.is_null()) {
        if best.is_null() || linguistic::compare(collation, &value, &best)? == wanted {
            best = value;
        }
    }
    Ok(best)
}

pub fn has_null(row: &Value) -> bool {
    row.array().iter().any(Value::is_null)
}

/// The rows are in order, except that those with a NULL come last.
fn row_in(row: &Value, rows: &[Value]) -> Value {
    let (complete, partial) = rows.split_at(rows.partition_point(|it| !has_null(it)));
    if complete.binary_search(row).is_ok() {
        return true.into();
    }
    let may_equal = |other: &Value| {
        row.array().iter().zip(other.array()).all(|(a, b)| a.is_null() || b.is_null() || a == b)
    };
    let candidates = if has_null(row) { rows } else { partial };
    if candidates.iter().any(may_equal) { Value::Null } else { false.into() }
}
