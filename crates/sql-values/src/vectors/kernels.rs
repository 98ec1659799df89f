//! Comparisons and arithmetic over whole columns, in machine integers.
//!
//! A kernel returns `None` if an operand has another form, or if a result overflows or fails. The
//! caller then calls the function for each row, which yields the big number or the error.

use std::cmp::Ordering;

use super::{
    column::Column,
    datum::Datum,
    vector::{Data, Vector},
};
use crate::{
    decimal::{Small, power_of_ten},
    types::Type,
};

/// An operator of integers and of `numeric`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arithmetic {
    /// `+`.
    Add,
    /// `-`.
    Subtract,
    /// `*`.
    Multiply,
    /// `/`, only of integers.
    Divide,
    /// `%`, only of integers.
    Remainder,
}

/// A column of integers, or of decimals that have one scale.
#[derive(Clone, Copy)]
struct Numbers<'a> {
    digits: Digits<'a>,
    scale: u32,
}

#[derive(Clone, Copy)]
enum Digits<'a> {
    Same(i64),
    Each(&'a [i64]),
}

impl<'a> Numbers<'a> {
    fn of(column: &'a Column) -> Option<Self> {
        let (digits, scale) = match column {
            Column::Constant(value) => match Datum::of(value) {
                Datum::Int(number) => (Digits::Same(number), 0),
                Datum::Decimal(Small { digits, scale }) => (Digits::Same(digits), scale),
                _ => return None,
            },
            Column::Vector(vector) => match &vector.data {
                Data::Ints(numbers) => (Digits::Each(numbers), 0),
                Data::Decimals { digits, scale } => (Digits::Each(digits), *scale),
                _ => return None,
            },
        };
        Some(Self { digits, scale })
    }

    /// Applies an operation to the digits of both columns in each row.
    #[inline(always)]
    fn combine(self, other: Self, rows: usize, mut apply: impl FnMut(i64, i64) -> i64) -> Vec<i64> {
        match (self.digits, other.digits) {
            (Digits::Each(left), Digits::Each(right)) => {
                left.iter().zip(right).map(|(left, right)| apply(*left, *right)).collect()
            }
            (Digits::Each(left), Digits::Same(right)) => {
                left.iter().map(|left| apply(*left, right)).collect()
            }
            (Digits::Same(left), Digits::Each(right)) => {
                right.iter().map(|right| apply(left, *right)).collect()
            }
            (Digits::Same(left), Digits::Same(right)) => vec![apply(left, right); rows],
        }
    }

    /// Like [`Numbers::combine`]. Returns `None` if the operation does so for any row.
    #[inline(always)]
    fn combine_checked(
        self,
        other: Self,
        rows: usize,
        apply: impl Fn(i64, i64) -> Option<i64>,
    ) -> Option<Vec<i64>> {
        let mut has_failed = false;
        let results = self.combine(other, rows, |left, right| {
            let result = apply(left, right);
            has_failed |= result.is_none();
            result.unwrap_or(0)
        });
        (!has_failed).then_some(results)
    }

    /// Returns the factors that bring both columns to the higher scale.
    fn factors(self, other: Self) -> [i64; 2] {
        let scale = self.scale.max(other.scale);
        [self, other].map(|numbers| power_of_ten(scale - numbers.scale))
    }
}

fn nulls_of_either(left: &Column, right: &Column, rows: usize) -> Vec<bool> {
    if !left.may_have_nulls() && !right.may_have_nulls() {
        return Vec::new();
    }
    (0..rows).map(|row| left.is_null(row) || right.is_null(row)).collect()
}

fn has_texts(column: &Column) -> bool {
    matches!(column, Column::Vector(vector) if matches!(vector.data, Data::Texts(_)))
}

/// Compares numbers, or texts by their bytes. A row is true if `holds` accepts its order.
pub fn compare(
    left: &Column,
    right: &Column,
    rows: usize,
    holds: impl Fn(Ordering) -> bool,
) -> Option<Column> {
    let truths = [Ordering::Less, Ordering::Equal, Ordering::Greater].map(holds).map(i64::from);
    compare_by_table(left, right, rows, truths)
}

fn compare_by_table(left: &Column, right: &Column, rows: usize, table: [i64; 3]) -> Option<Column> {
    let truth = |order: Ordering| table[(order as isize + 1) as usize];
    let truths = if let (Some(left), Some(right)) = (Numbers::of(left), Numbers::of(right)) {
        match left.factors(right).map(i128::from) {
            [1, 1] => left.combine(right, rows, |left, right| truth(left.cmp(&right))),
            [of_left, of_right] => left.combine(right, rows, |left, right| {
                truth((i128::from(left) * of_left).cmp(&(i128::from(right) * of_right)))
            }),
        }
    } else if has_texts(left) || has_texts(right) {
        (0..rows).map(|row| truth(left.datum(row).compare(right.datum(row)))).collect()
    } else {
        return None;
    };
    Some(Vector { data: Data::Ints(truths), nulls: nulls_of_either(left, right, rows) }.into())
}

/// Computes a result of an integer type, or of `numeric`. The operands have such types too.
pub fn calculate(
    arithmetic: Arithmetic,
    operands: [&Column; 2],
    rows: usize,
    result: Type,
) -> Option<Column> {
    let [left, right] = [Numbers::of(operands[0])?, Numbers::of(operands[1])?];
    let [of_left, of_right] = left.factors(right);
    let digits = match arithmetic {
        Arithmetic::Add => left.combine_checked(right, rows, |left, right| {
            left.checked_mul(of_left)?.checked_add(right.checked_mul(of_right)?)
        }),
        Arithmetic::Subtract => left.combine_checked(right, rows, |left, right| {
            left.checked_mul(of_left)?.checked_sub(right.checked_mul(of_right)?)
        }),
        Arithmetic::Multiply => left.combine_checked(right, rows, i64::checked_mul),
        Arithmetic::Divide | Arithmetic::Remainder if result == Type::Numeric => None,
        Arithmetic::Divide => left.combine_checked(right, rows, i64::checked_div),
        Arithmetic::Remainder => left.combine_checked(right, rows, i64::checked_rem),
    }?;
    let data = match result {
        Type::Int2 if digits.iter().all(|own| i16::try_from(*own).is_ok()) => Data::Ints(digits),
        Type::Int4 if digits.iter().all(|own| i32::try_from(*own).is_ok()) => Data::Ints(digits),
        Type::Int8 => Data::Ints(digits),
        Type::Numeric => {
            let scale = match arithmetic {
                Arithmetic::Multiply => left.scale + right.scale,
                _ => left.scale.max(right.scale),
            };
            Data::Decimals { digits, scale: Small::new(0, scale.into())?.scale }
        }
        _ => return None,
    };
    Some(Vector { data, nulls: nulls_of_either(operands[0], operands[1], rows) }.into())
}

/// Casts integers to `numeric`.
pub fn to_numeric(integers: &Column) -> Option<Column> {
    let Column::Vector(vector) = integers else { return None };
    let Data::Ints(numbers) = &vector.data else { return None };
    let data = Data::Decimals { digits: numbers.clone(), scale: 0 };
    Some(Vector { data, nulls: vector.nulls.clone() }.into())
}
