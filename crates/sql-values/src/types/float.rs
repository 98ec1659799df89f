//! `real` and `double precision`.

use std::borrow::Cow;

use bytes::{Buf, BufMut};

use super::{
    context::{Context, Style},
    data_type::Type,
    declaration::{
        Cast, Category,
        Coercion::{Assignment, Explicit, Implicit},
        Declaration, Layout, invalid_text, routines,
    },
    json::number_of_jsonb,
    value::Value,
};
use crate::error::Result;

const FLOAT: Declaration =
    Declaration { category: Category::Number, parse_text, format_text, ..Declaration::USUAL };

pub(super) static FLOAT4: Declaration = Declaration {
    oid: 700,
    array_oid: 1021,
    name: "float4",
    sql_name: "real",
    layout: Layout::fixed(4, 'i'),
    routines: routines![200 float4in, 201 float4out, 2424 float4recv, 2425 float4send],
    parse_binary: |bytes, _, _| Ok(f64::from(bytes.try_get_f32()?).into()),
    write_binary: |value, _, out| out.put_f32(value.float() as f32),
    casts: &[
        Cast::new(10007, Type::Int2, Implicit, from_integer).by(236, "float4"),
        Cast::new(10012, Type::Int4, Implicit, from_integer).by(318, "float4"),
        Cast::new(10002, Type::Int8, Implicit, from_integer).by(652, "float4"),
        Cast::new(10023, Type::Float8, Assignment, from_float).by(312, "float4"),
        Cast::new(10028, Type::Numeric, Implicit, from_numeric).by(1745, "float4"),
        Cast::new(10221, Type::Jsonb, Explicit, from_jsonb).by(3453, "float4"),
    ],
    ..FLOAT
};

pub(super) static FLOAT8: Declaration = Declaration {
    oid: 701,
    array_oid: 1022,
    name: "float8",
    sql_name: "double precision",
    layout: Layout::fixed(8, 'd'),
    routines: routines![214 float8in, 215 float8out, 2426 float8recv, 2427 float8send],
    is_preferred: true,
    parse_binary: |bytes, _, _| Ok(bytes.try_get_f64()?.into()),
    write_binary: |value, _, out| out.put_f64(value.float()),
    casts: &[
        Cast::new(10008, Type::Int2, Implicit, from_integer).by(235, "float8"),
        Cast::new(10013, Type::Int4, Implicit, from_integer).by(316, "float8"),
        Cast::new(10003, Type::Int8, Implicit, from_integer).by(482, "float8"),
        Cast::new(10018, Type::Float4, Implicit, from_float).by(311, "float8"),
        Cast::new(10029, Type::Numeric, Implicit, from_numeric).by(1746, "float8"),
        Cast::new(10222, Type::Jsonb, Explicit, from_jsonb).by(2580, "float8"),
    ],
    ..FLOAT
};

/// Rounds a result to a float type. Infinity and zero are errors, unless the operands explain them.
pub(crate) fn checked_float(
    number: f64,
    ty: Type,
    may_be_infinite: bool,
    may_be_zero: bool,
) -> Result<f64> {
    let number = if ty == Type::Float4 { f64::from(number as f32) } else { number };
    if number.is_infinite() && !may_be_infinite {
        fail!(OutOfRange, "value out of range: overflow");
    }
    if number == 0.0 && !may_be_zero {
        fail!(OutOfRange, "value out of range: underflow");
    }
    Ok(number)
}

fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    let digits = text.trim_ascii();
    let parsed =
        if ty == Type::Float4 { digits.parse::<f32>().map(f64::from) } else { digits.parse() };
    let number = parsed.map_err(|_| invalid_text(text, ty))?;
    // Only a text without a significant digit means zero or infinity.
    let mut mantissa = digits.chars().take_while(|character| !matches!(character, 'e' | 'E'));
    let is_special = !mantissa.any(|character| matches!(character, '1'..='9'));
    checked_float(number, ty, is_special, is_special).map(Value::from)
}

fn format_text<'a>(value: &'a Value, ty: Type, style: &Style) -> Result<Cow<'a, str>> {
    let number = value.float();
    let digits_of_type = if ty == Type::Float4 { f32::DIGITS } else { f64::DIGITS };
    Ok(Cow::Owned(match style.float_digits.significant(digits_of_type) {
        Some(digits) if number.is_finite() => format_rounded(number, digits as usize),
        _ => format_shortest(number, ty),
    }))
}

/// Rounds a finite number to so many significant digits, as `%g` does in C.
fn format_rounded(number: f64, digits: usize) -> String {
    let without_zeros = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
            .to_owned()
    };
    let scientific = format!("{number:.0$e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').expect("the number is finite");
    let exponent: i32 = exponent.parse().expect("it was just formatted");
    if (-4..digits as i32).contains(&exponent) {
        without_zeros(&format!("{number:.0$}", (digits as i32 - 1 - exponent) as usize))
    } else {
        format!("{}e{exponent:+03}", without_zeros(mantissa))
    }
}

/// Returns the shortest text that is read as the same number.
fn format_shortest(number: f64, ty: Type) -> String {
    let (plain, scientific, plain_digits) = match ty {
        Type::Float4 => ((number as f32).to_string(), format!("{:e}", number as f32), f32::DIGITS),
        _ => (number.to_string(), format!("{number:e}"), f64::DIGITS),
    };
    let Some((mantissa, exponent)) = scientific.split_once('e') else {
        return plain.replace("inf", "Infinity");
    };
    let exponent: i32 = exponent.parse().expect("it was just formatted");
    let is_plain = (-4..plain_digits as i32).contains(&exponent);
    if is_plain { plain } else { format!("{mantissa}e{exponent:+03}") }
}

fn from_integer(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    // Rounding to 64 bits first could give another `real`.
    Ok(if to == Type::Float4 { f64::from(value.int() as f32) } else { value.int() as f64 }.into())
}

fn from_float(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    let number = value.float();
    checked_float(number, to, number.is_infinite(), number == 0.0).map(Value::from)
}

fn from_numeric(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    parse_text(&Type::Numeric.format_text(value, context.style())?, to, context)
}

fn from_jsonb(value: &Value, to: Type, context: &dyn Context) -> Result<Value> {
    from_numeric(&number_of_jsonb(value, to)?, to, context)
}
