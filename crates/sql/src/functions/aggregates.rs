//! Aggregates, and their states.

use bigdecimal::{BigDecimal, Zero};

use super::{
    numbers::float,
    table::{Aggregate, Body, Call, Table},
};
use crate::{
    error::Result,
    limits::check_size,
    types::{Interval, Row, Type, Value, numeric, text},
};

pub(super) fn add(t: &mut Table) {
    let mut add =
        |names, signatures, aggregate| t.add_body(names, signatures, Body::Aggregate(aggregate));
    add("count", "any? > int8", Aggregate::Count);
    add(
        "sum",
        "int2 > int8, int4 > int8, int8 > numeric, numeric > numeric, F > F, interval > interval",
        Aggregate::Sum,
    );
    add(
        "avg",
        "I > numeric, numeric > numeric, F > float8, interval > interval",
        Aggregate::Average,
    );
    add("min", "O > O", Aggregate::Fold(|least, it| if least < *it { least } else { it.clone() }));
    add("max", "O > O", Aggregate::Fold(|most, it| if most > *it { most } else { it.clone() }));
    let (and, or) = (
        Aggregate::Fold(|all, it| (all.int() & it.int()).into()),
        Aggregate::Fold(|all, it| (all.int() | it.int()).into()),
    );
    add("bool_and every", "bool > bool", and);
    add("bool_or", "bool > bool", or);
    add("bit_and", "I > I", and);
    add("bit_or", "I > I", or);
    add(
        "array_agg",
        "element > array",
        Aggregate::Collect(|c| Ok(Value::Array(c.arguments.into()))),
    );
    add("string_agg", "text text > text, bytea bytea > bytea", Aggregate::Join);
    for (names, is_sample, takes_root) in [
        ("var_pop", false, false),
        ("var_samp variance", true, false),
        ("stddev_pop", false, true),
        ("stddev_samp stddev", true, true),
    ] {
        add(
            names,
            "I > numeric, numeric > numeric, F > float8",
            Aggregate::Variance { is_sample, takes_root },
        );
    }
}

/// The state of an aggregate for one group.
#[derive(Debug, Default)]
pub(crate) struct Accumulator {
    count: i64,
    value: Value,
    /// For floats, the sum of the squared deviations. Otherwise that of the squares.
    squares: Value,
    /// The sum of integers.
    total: i128,
    parts: Row,
}

impl Accumulator {
    /// Adds the arguments of a row. Returns the bytes by which the state has grown.
    pub(crate) fn add(&mut self, aggregate: Aggregate, c: &Call<'_>) -> Result<usize> {
        let value = c.arguments.first().unwrap_or(&Value::Int(0));
        if value.is_null() && !matches!(aggregate, Aggregate::Collect(_)) {
            return Ok(0);
        }
        self.count += 1;
        match aggregate {
            Aggregate::Count => {}
            Aggregate::Fold(_) if self.count == 1 => {
                self.value = value.clone();
                return Ok(value.memory_bytes());
            }
            Aggregate::Fold(fold) => self.value = fold(std::mem::take(&mut self.value), value),
            Aggregate::Collect(_) => {
                self.parts.extend_from_slice(c.arguments);
                return Ok(c.arguments.iter().map(Value::memory_bytes).sum());
            }
            Aggregate::Join => {
                let separator =
                    c.arguments.get(1).and_then(Value::non_null).filter(|_| self.count > 1);
                self.parts.extend(separator.into_iter().chain([value]).cloned());
                return Ok(c.arguments.iter().map(Value::memory_bytes).sum());
            }
            Aggregate::Sum | Aggregate::Average if c.types[0].is_integer() => {
                self.total += i128::from(value.int());
            }
            Aggregate::Sum | Aggregate::Average => self.value = plus(&self.value, value, c)?,
            Aggregate::Variance { .. } => self.add_to_variance(&c.cast(0, c.result)?, c)?,
        }
        Ok(0)
    }

    /// Floats follow the algorithm of Youngs and Cramer, as in PostgreSQL.
    fn add_to_variance(&mut self, value: &Value, c: &Call<'_>) -> Result<()> {
        self.value = plus(&self.value, value, c)?;
        let square = match *value {
            Value::Float(number) => {
                let count = self.count as f64;
                ((number * count - self.value.float()).powi(2) / (count * (count - 1.0)).max(1.0))
                    .into()
            }
            _ => numeric::round(value.numeric().square(), 2 * numeric::scale(value.numeric()))?,
        };
        self.squares = plus(&self.squares, &square, c)?;
        Ok(())
    }

    /// `c` has no arguments.
    pub(crate) fn finish(&self, aggregate: Aggregate, c: &Call<'_>) -> Result<Value> {
        let count = BigDecimal::from(self.count);
        Ok(match (aggregate, &self.value) {
            (Aggregate::Count, _) => self.count.into(),
            _ if self.count == 0 => Value::Null,
            (Aggregate::Collect(finish), _) => finish(&Call { arguments: &self.parts, ..*c })?,
            (Aggregate::Join, _) => {
                let bytes = Vec::from_iter(self.parts.iter().map(Value::bytes)).concat();
                check_size(bytes.len())?;
                if c.result == Type::Text { text::utf8(&bytes)?.into() } else { bytes.into() }
            }
            (Aggregate::Sum, Value::Null) if c.result == Type::Int8 => {
                numeric::integer(self.total.try_into().ok(), c.result)?
            }
            (Aggregate::Sum, Value::Null) => numeric::scaled(self.total, 0),
            (Aggregate::Sum | Aggregate::Fold(_), _) => self.value.clone(),
            (Aggregate::Average, Value::Null) => numeric::divide(&self.total.into(), &count)?,
            (Aggregate::Average, Value::Float(sum)) => ((sum + 0.0) / self.count as f64).into(),
            (Aggregate::Average, Value::Interval(sum)) => {
                sum.scaled(|part| part / self.count as f64)?.into()
            }
            (Aggregate::Average, sum) => numeric::divide(sum.numeric(), &count)?,
            (Aggregate::Variance { is_sample: true, .. }, _) if self.count == 1 => Value::Null,
            (Aggregate::Variance { is_sample, takes_root }, Value::Float(_)) => {
                let variance = self.squares.float() / (self.count - i64::from(is_sample)) as f64;
                if takes_root { variance.sqrt() } else { variance }.into()
            }
            (Aggregate::Variance { is_sample, takes_root }, sum) => {
                let numerator = (&count * self.squares.numeric() - sum.numeric().square())
                    .with_scale(2 * numeric::scale(sum.numeric()));
                if numerator.is_zero() {
                    return Ok(numeric::scaled(0, 0));
                }
                let variance = numeric::divide(
                    &numerator,
                    &(count * BigDecimal::from(self.count - i64::from(is_sample))),
                )?;
                if takes_root {
                    numeric::square_root(variance.numeric(), numeric::scale(variance.numeric()))?
                } else {
                    variance
                }
            }
        })
    }
}

fn plus(sum: &Value, value: &Value, c: &Call<'_>) -> Result<Value> {
    match sum {
        Value::Null => Ok(value.clone()),
        Value::Float(number) => float(
            &Call { arguments: &[sum.clone(), value.clone()], ..*c },
            number + value.float(),
            true,
        ),
        Value::Interval(sum) => Interval::plus(*sum, value.interval()).map(Value::from),
        _ => numeric::round(
            sum.numeric() + value.numeric(),
            numeric::scale(sum.numeric()).max(numeric::scale(value.numeric())),
        ),
    }
}
