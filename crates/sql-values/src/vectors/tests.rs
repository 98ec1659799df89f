use std::cmp::Ordering;

use super::{
    kernels::{Arithmetic, calculate, compare},
    *,
};
use crate::{
    collation::Collation,
    decimal::{Decimal, NonFinite},
    rows::{Direction, write_key},
    time::Interval,
    types::{Dimension, Field, Modifier, Record, Type, Value},
};

fn numeric(text: &str) -> Value {
    Decimal::parse(text).unwrap().unwrap().into()
}

fn record() -> Value {
    let (name, modifier, collation) = ("f1".to_owned(), Modifier::NONE, Collation::DEFAULT);
    let field = Field { name, ty: Type::Text, modifier, domain_oid: None, collation };
    Record::new([field].into(), vec!["a".into()]).unwrap().into()
}

/// Returns lists whose values can be compared. Some change the form of their vector on the way.
fn lists() -> Vec<Vec<Value>> {
    let (long, padded) = ("x".repeat(300), |text: &str| Value::Padded(text.into()));
    let shaped = Value::with_dimensions(vec![Dimension { lower: 0, length: 1 }], vec![1.into()]);
    let lists = [
        vec![],
        vec![0.into(), i64::MIN.into(), 7.into(), Value::Named(7, "seven".into())],
        ["1.50", "-2.25", "1.5", "1.50000000000000000000", "1e30"].map(numeric).into(),
        vec![numeric("1"), NonFinite::NaN.into(), NonFinite::NegativeInfinity.into()],
        vec!["".into(), "ä".into(), "a\u{1}".into(), long.as_str().into(), "ä".into()],
        vec![padded("a "), padded(" "), padded("a"), padded(&long)],
        vec![0.0.into(), (-0.0).into(), f64::NAN.into()],
        vec![Value::Caseless("A".into()), Value::Caseless("a".into())],
        vec![Value::Jsonb("[1]".into())],
        vec![vec![0_u8, 255].into()],
        vec![Interval::new(1, -2, 3).unwrap().into()],
        vec![Value::from_iter([Some(1), None]), Value::Array([].into()), shaped.unwrap()],
        vec![record(), record()],
    ];
    let with_nulls = |list: &Vec<Value>| {
        let mut values = vec![Value::Null];
        list.iter().for_each(|value| values.extend([value.clone(), Value::Null]));
        values
    };
    let prefixes = |list: Vec<Value>| (1..=list.len()).map(move |length| list[..length].to_vec());
    lists.iter().map(with_nulls).chain(lists.clone()).flat_map(prefixes).collect()
}

fn column(values: &[Value]) -> Column {
    Vector::from_iter(values.iter().cloned()).into()
}

fn assert_has(column: &Column, values: &[Value]) {
    for (row, value) in values.iter().enumerate() {
        assert!(column.value(row).is_identical(value), "row {row} of {values:?}");
        assert_eq!(column.is_null(row), value.is_null());
    }
}

#[test]
fn values_come_back_identical_from_a_vector_and_from_the_codec() {
    for values in lists() {
        let (column, mut codec, mut bytes) = (column(&values), RowCodec::default(), Vec::new());
        assert_has(&column, &values);
        (0..values.len()).for_each(|row| codec.write(&column, row, &mut bytes));
        let (mut rest, mut read) = (&bytes[..], [Vector::default()]);
        values.iter().for_each(|_| codec.read_row(&mut rest, &mut read));
        assert!(rest.is_empty());
        let [read] = read;
        assert_has(&read.into(), &values);

        let rows = Vec::from_iter((0..values.len() as u32).rev().chain([NO_ROW]));
        let reversed = Vec::from_iter(values.iter().rev().cloned().chain([Value::Null]));
        assert_has(&column.take(&rows), &reversed);
    }
}

#[test]
fn hash_equality_and_key_do_not_depend_on_the_form() {
    let descending = Direction { is_descending: true, has_nulls_first: true };
    for values in lists() {
        let vector = Vector::from_iter(values.iter().cloned());
        let (column, mut hashes) = (Column::from(vector.clone()), vec![0; values.len()]);
        column.mix_into(&mut hashes);
        for (row, value) in values.iter().enumerate() {
            let (constant, mut hash) = (Column::Constant(value.clone()), [0]);
            constant.mix_into(&mut hash);
            for (other_row, other) in values.iter().enumerate() {
                assert_eq!(constant.equals(0, &vector, other_row), value == other);
                assert!(value != other || hash[0] == hashes[other_row], "{value:?}, {other:?}");
            }
            let (mut key, mut expected) = (Vec::new(), Vec::new());
            column.write_key(row, descending, &mut key);
            write_key(value, descending, &mut expected);
            assert_eq!(key, expected, "{value:?}");
        }
    }
}

#[test]
fn kernels_align_scales_and_keep_nulls() {
    let left = column(&[numeric("1.50"), Value::Null, numeric("-0.25")]);
    let right = Column::Constant(numeric("1.5"));
    let equal = compare(&left, &right, 3, Ordering::is_eq).unwrap();
    assert_has(&equal, &[true.into(), Value::Null, false.into()]);
    assert_eq!(equal.true_rows(3), [0]);
    let calculated = |arithmetic| calculate(arithmetic, [&left, &right], 3, Type::Numeric).unwrap();
    assert_has(&calculated(Arithmetic::Subtract), &[numeric("0.00"), Value::Null]);
    assert_has(&calculated(Arithmetic::Multiply), &[numeric("2.250"), Value::Null]);
}

#[test]
fn kernel_gives_up_if_any_row_overflows() {
    let doubled = |value: Value, ty| {
        let operand = column(&[value]);
        calculate(Arithmetic::Add, [&operand, &operand], 1, ty).map(|sum| sum.value(0))
    };
    assert_eq!(doubled(16_383.into(), Type::Int2), Some(32_766.into()));
    assert_eq!(doubled(16_384.into(), Type::Int2), None);
    assert_eq!(doubled(i32::MAX.into(), Type::Int4), None);
    assert_eq!(doubled(i64::MAX.into(), Type::Int8), None);
    assert_eq!(doubled(numeric("9223372036854775.807"), Type::Numeric), None);
    let fine = column(&[numeric("0.0000000001")]);
    let divided = |arithmetic, divisor: i64| {
        let operands = [-32768, divisor].map(|number| Column::from(Vector::from(vec![number])));
        calculate(arithmetic, operands.each_ref(), 1, Type::Int2).map(|own| own.value(0).int())
    };
    assert_eq!([7, -1, 0].map(|by| divided(Arithmetic::Divide, by)), [Some(-4681), None, None]);
    assert_eq!([7, -1, 0].map(|by| divided(Arithmetic::Remainder, by)), [Some(-1), Some(0), None]);
    assert!(calculate(Arithmetic::Multiply, [&fine, &fine], 1, Type::Numeric).is_none());
}
