//! The state of an aggregate for one group.

use std::mem;

use bigdecimal::{BigDecimal, Zero};

use super::{call::Call, declaration::Aggregate, ranks::rank, regression::Moments};
use crate::{
    decimal::{self, Decimal, NonFinite, Numeric},
    encoding::utf8,
    error::Result,
    limits::check_size,
    rows::ScaledDigits,
    types::{Row, Type, Value, checked_float},
    vectors::{Column, Datum},
};

/// The state of an aggregate for one group. Each [`Aggregate`] uses some of the fields.
#[derive(Clone, Debug, Default)]
pub struct Accumulator {
    /// The rows that were not skipped.
    count: i64,
    /// The result of a fold, or the sum of other values than integers.
    value: Value,
    /// The sum of integers, or the rows before a hypothetical one.
    total: i128,
    /// For floats, the sum of the squared deviations. Otherwise that of the squares.
    squares: Value,
    /// The values that are collected or joined.
    parts: Row,
    /// It is boxed, because few aggregates need it.
    moments: Option<Box<Moments>>,
}

/// A row of a batch, with the number of its group.
#[derive(Clone, Copy, Debug)]
pub struct GroupedRow {
    /// Its position in the batch.
    pub row: usize,
    /// The position of its state.
    pub group: usize,
}

impl Accumulator {
    /// Adds the arguments of a row. Returns the bytes by which the state has grown.
    pub fn add(&mut self, aggregate: Aggregate, call: &Call<'_>) -> Result<usize> {
        // `count(*)` has no argument, and counts each row.
        let value = call.arguments.first().unwrap_or(&Value::Int(0));
        let is_skipped = match aggregate {
            Aggregate::Collect(_) | Aggregate::Hypothetical(_) => false,
            Aggregate::Join => value.is_null(),
            _ => call.arguments.iter().any(Value::is_null),
        };
        if is_skipped {
            return Ok(0);
        }
        self.count += 1;
        let arguments_bytes = || call.arguments.iter().map(Value::memory_bytes).sum();
        match aggregate {
            Aggregate::Count => {}
            Aggregate::Hypothetical(_) => self.total += i128::from(value.is_true()),
            Aggregate::Extreme(_) | Aggregate::Fold(_) if self.count == 1 => {
                self.value = value.clone();
                return Ok(value.memory_bytes());
            }
            Aggregate::Extreme(wanted) => {
                if call.compare(&self.value, value)? != wanted {
                    self.value = value.clone();
                }
            }
            Aggregate::Fold(fold) => self.value = fold(mem::take(&mut self.value), value),
            Aggregate::Collect(_) | Aggregate::Ordered(_) => {
                self.parts.extend_from_slice(call.arguments);
                return Ok(arguments_bytes());
            }
            Aggregate::Join => {
                let separator = call.arguments[1].non_null().filter(|_| self.count > 1);
                self.parts.extend(separator.into_iter().chain([value]).cloned());
                return Ok(arguments_bytes());
            }
            Aggregate::Sum | Aggregate::Average if call.types[0].is_integer() => {
                self.total += i128::from(value.int());
            }
            Aggregate::Sum | Aggregate::Average => {
                self.value = plus(&self.value, value, call.result)?;
            }
            Aggregate::Variance { .. } => {
                self.add_to_variance(&call.cast(0, call.result)?, call.result)?;
            }
            Aggregate::Pairs(_) => {
                self.moments
                    .get_or_insert_default()
                    .add(value.float(), call.arguments[1].float())?;
                return Ok(if self.count == 1 { size_of::<Moments>() } else { 0 });
            }
        }
        Ok(0)
    }

    /// Adds some rows of the argument's column, each to its state, if that needs no [`Call`] and
    /// can't fail. Otherwise it adds nothing, and returns false.
    pub fn add_column(
        states: &mut [Self],
        (aggregate, types): (Aggregate, &[Type]),
        arguments: &[&Column],
        rows: impl Iterator<Item = GroupedRow>,
    ) -> bool {
        match (aggregate, arguments) {
            (Aggregate::Count, []) => rows.for_each(|own| states[own.group].count += 1),
            (Aggregate::Count, [values]) => {
                rows.for_each(|own| states[own.group].count += i64::from(!values.is_null(own.row)));
            }
            (Aggregate::Sum | Aggregate::Average, [values])
                if types[0].is_integer() || types[0] == Type::Numeric =>
            {
                rows.for_each(|own| states[own.group].add_number(values.datum(own.row)));
            }
            _ => return false,
        }
        true
    }

    /// Adds an integer or a `numeric` to a sum.
    #[inline(always)]
    fn add_number(&mut self, number: Datum<'_>) {
        match (number, &mut self.value) {
            (Datum::Null, _) => return,
            (Datum::Int(number), _) => self.total += i128::from(number),
            (Datum::Other(Value::Named(oid, _)), _) => self.total += i128::from(*oid),
            (Datum::Decimal(number), Value::Numeric(sum)) => sum.add_small(number),
            _ => self.value = unchecked_plus(&self.value, number.to_value().numeric()),
        }
        self.count += 1;
    }

    /// Returns the state of a count, a sum, an average or an extreme over `count` values that were
    /// folded elsewhere. `folded` is their sum or their extreme, and `ty` is their type.
    pub fn of_folded(aggregate: Aggregate, ty: Type, count: u32, folded: ScaledDigits) -> Self {
        let state = Self { count: count.into(), ..Self::default() };
        match aggregate {
            _ if count == 0 => state,
            Aggregate::Count => state,
            _ if ty == Type::Numeric => Self { value: folded.to_numeric(), ..state },
            Aggregate::Extreme(_) => Self { value: Value::Int(folded.digits as i64), ..state },
            _ => Self { total: folded.digits, ..state },
        }
    }

    /// Returns true if [`Accumulator::merge`] gives exactly the result of adding row by row. That
    /// is not so for sums of floats, which depend on the order of their additions.
    pub fn can_merge(aggregate: Aggregate, call: &Call<'_>) -> bool {
        match aggregate {
            Aggregate::Count | Aggregate::Extreme(_) | Aggregate::Fold(_) => true,
            Aggregate::Sum | Aggregate::Average | Aggregate::Variance { .. } => {
                !matches!(call.result, Type::Float4 | Type::Float8)
            }
            _ => false,
        }
    }

    /// Adds the rows of a state that follow its own. The call has no arguments.
    ///
    /// # Panics
    ///
    /// Unless the aggregate [can merge](Accumulator::can_merge).
    pub fn merge(&mut self, later: &Self, aggregate: Aggregate, call: &Call<'_>) -> Result<()> {
        assert!(Self::can_merge(aggregate, call), "{aggregate:?} depends on each addition");
        self.count += later.count;
        self.total += later.total;
        if !later.squares.is_null() {
            self.squares = plus(&self.squares, &later.squares, call.result)?;
        }
        self.value = match aggregate {
            _ if later.value.is_null() => return Ok(()),
            _ if self.value.is_null() => later.value.clone(),
            Aggregate::Extreme(wanted) if call.compare(&self.value, &later.value)? == wanted => {
                return Ok(());
            }
            Aggregate::Extreme(_) => later.value.clone(),
            Aggregate::Fold(fold) => fold(mem::take(&mut self.value), &later.value),
            _ => plus(&self.value, &later.value, call.result)?,
        };
        Ok(())
    }

    /// Returns about how much memory a state takes that can merge. An extreme is shared with its
    /// row.
    pub fn memory_bytes(&self) -> usize {
        let digits_bytes = |value: &Value| match value {
            Value::Numeric(number) => number.heap_bytes(),
            _ => 0,
        };
        size_of::<Self>() + digits_bytes(&self.value) + digits_bytes(&self.squares)
    }

    /// Floats follow the algorithm of Youngs and Cramer, as in PostgreSQL.
    fn add_to_variance(&mut self, value: &Value, ty: Type) -> Result<()> {
        let Value::Float(number) = *value else {
            self.value = unchecked_plus(&self.value, value.numeric());
            if let Numeric::Finite(number) = value.numeric() {
                let square = Decimal::from(number.big().square());
                self.squares = unchecked_plus(&self.squares, Numeric::Finite(&square));
            }
            return Ok(());
        };
        self.value = plus(&self.value, value, ty)?;
        let count = self.count as f64;
        let deviation = number * count - self.value.float();
        let square = deviation.powi(2) / (count * (count - 1.0)).max(1.0);
        self.squares = plus(&self.squares, &square.into(), ty)?;
        Ok(())
    }

    /// Returns the result for the rows so far. The call has no arguments.
    pub fn finish(&self, aggregate: Aggregate, call: &Call<'_>) -> Result<Value> {
        match aggregate {
            Aggregate::Count => Ok(self.count.into()),
            Aggregate::Hypothetical(kind) => Ok(rank(kind, self.total as i64, self.count)),
            _ if self.count == 0 => Ok(Value::Null),
            Aggregate::Extreme(_) | Aggregate::Fold(_) => Ok(self.value.clone()),
            Aggregate::Collect(finish) | Aggregate::Ordered(finish) => {
                finish(&Call { arguments: &self.parts, ..*call })
            }
            Aggregate::Join => self.joined(call.result),
            Aggregate::Sum => self.sum(call),
            Aggregate::Average => self.average(),
            Aggregate::Variance { is_sample, takes_root } => self.variance(is_sample, takes_root),
            Aggregate::Pairs(statistic) => Ok(self.moments.as_deref().and_then(statistic).into()),
        }
    }

    fn joined(&self, ty: Type) -> Result<Value> {
        let parts: Vec<_> = self.parts.iter().map(Value::bytes).collect();
        check_size(parts.iter().map(|part| part.len()).sum())?;
        let bytes = parts.concat();
        Ok(if ty == Type::Text { utf8(&bytes)?.into() } else { bytes.into() })
    }

    fn sum(&self, call: &Call<'_>) -> Result<Value> {
        match self.value {
            Value::Null if call.result == Type::Int8 => call.integer(self.total.try_into().ok()),
            Value::Null => Ok(BigDecimal::from(self.total).into()),
            Value::Numeric(ref sum) => sum.rounded(sum.scale()).map(Value::from),
            _ => Ok(self.value.clone()),
        }
    }

    fn average(&self) -> Result<Value> {
        Ok(match &self.value {
            Value::Null => decimal::divide(&self.total.into(), &self.count.into())?.into(),
            // The addition makes a negative zero positive.
            Value::Float(sum) => ((sum + 0.0) / self.count as f64).into(),
            Value::Interval(sum) => sum.scaled(|part| part / self.count as f64)?.into(),
            Value::NonFinite(sum) => (*sum).into(),
            sum => decimal::divide(&sum.finite(), &self.count.into())?.into(),
        })
    }

    fn variance(&self, is_sample: bool, takes_root: bool) -> Result<Value> {
        let divisor = self.count - i64::from(is_sample);
        if divisor == 0 {
            return Ok(Value::Null);
        }
        if let Value::Float(squares) = self.squares {
            let variance = squares / divisor as f64;
            return Ok(if takes_root { variance.sqrt() } else { variance }.into());
        }
        let Some(sum) = self.value.numeric().finite() else { return Ok(NonFinite::NaN.into()) };
        let count = BigDecimal::from(self.count);
        let numerator =
            (&count * &*self.squares.finite() - sum.square()).with_scale(2 * decimal::scale(&sum));
        if numerator.is_zero() {
            return Ok(BigDecimal::zero().into());
        }
        let variance = decimal::divide(&numerator, &(count * BigDecimal::from(divisor)))?;
        if !takes_root {
            return Ok(variance.into());
        }
        decimal::square_root(&variance, decimal::scale(&variance)).map(Value::from)
    }
}

/// Only the result of an aggregate has to fit `numeric`, so the sums on the way are not checked.
fn unchecked_plus(sum: &Value, number: Numeric<'_>) -> Value {
    let Some(sum) = sum.non_null().map(Value::numeric) else { return number.into() };
    let (Numeric::Finite(sum), Numeric::Finite(number)) = (sum, number) else {
        return NonFinite::of(sum.as_operand() + number.as_operand()).into();
    };
    sum.unchecked_plus(number).into()
}

/// Adds a value to a sum of a type. The sum of no values is NULL.
fn plus(sum: &Value, value: &Value, ty: Type) -> Result<Value> {
    Ok(match sum {
        Value::Null => value.clone(),
        Value::Float(sum) => {
            let may_be_infinite = sum.is_infinite() || value.float().is_infinite();
            checked_float(sum + value.float(), ty, may_be_infinite, true)?.into()
        }
        Value::Interval(sum) => sum.plus(value.interval())?.into(),
        _ => unchecked_plus(sum, value.numeric()),
    })
}
