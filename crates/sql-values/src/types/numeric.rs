//! `numeric`. Its arithmetic is in [`decimal`].

use bigdecimal::{BigDecimal, Signed, num_bigint::BigInt};
use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::{Modifier, Type},
    declaration::{
        Cast, Category,
        Coercion::{self, Assignment, Explicit, Implicit},
        Declaration, Layout, ModifierRules, Storage, invalid_binary, invalid_text, routines,
    },
    json::number_of_jsonb,
    value::Value,
};
use crate::{
    decimal::{self, Decimal, NonFinite, Numeric},
    error::Result,
    integer_encoding::{read_integer, write_integer},
};

pub(super) static NUMERIC: Declaration = Declaration {
    oid: 1700,
    array_oid: 1231,
    name: "numeric",
    sql_name: "numeric",
    layout: Layout { bytes: -1, alignment: 'i', storage: 'm' },
    routines: routines![1701 numeric_in, 1702 numeric_out, 2460 numeric_recv, 2461 numeric_send],
    category: Category::Number,
    parse_text,
    format_text: |value, _, _| match value.numeric() {
        Numeric::Finite(number) => Ok(number.to_string().into()),
        Numeric::NonFinite(number) => Ok(number.text().into()),
    },
    parse_binary,
    write_binary,
    storage: Storage::Own { write: write_stored, read: read_stored },
    modifier: Some(ModifierRules { parse: parse_modifier, format: format_modifier, fit }),
    casts: &[
        Cast::new(10009, Type::Int2, Implicit, from_integer).by(1782, "numeric"),
        Cast::new(10014, Type::Int4, Implicit, from_integer).by(1740, "numeric"),
        Cast::new(10004, Type::Int8, Implicit, from_integer).by(1781, "numeric"),
        Cast::new(10019, Type::Float4, Assignment, from_float4).by(1742, "numeric"),
        Cast::new(10024, Type::Float8, Assignment, from_float8).by(1743, "numeric"),
        Cast::new(10217, Type::Jsonb, Explicit, from_jsonb).by(3449, "numeric"),
    ],
    ..Declaration::USUAL
};

/// The binary format has the digits in this base.
const BASE: u16 = 10_000;

/// The signs in the binary format.
const POSITIVE: u16 = 0;
const NEGATIVE: u16 = 0x4000;

fn sign_of(number: NonFinite) -> u16 {
    match number {
        NonFinite::NaN => 0xc000,
        NonFinite::Infinity => 0xd000,
        NonFinite::NegativeInfinity => 0xf000,
    }
}

fn parse_text(text: &str, ty: Type, _: &dyn Context) -> Result<Value> {
    match Decimal::parse(text.trim_ascii())? {
        Some(number) => Ok(number.into()),
        None => {
            Ok(NonFinite::parse(text.trim_ascii()).ok_or_else(|| invalid_text(text, ty))?.into())
        }
    }
}

fn parse_binary(bytes: &mut &[u8], ty: Type, _: &dyn Context) -> Result<Value> {
    let (count, weight) = (bytes.try_get_u16()?, bytes.try_get_i16()?);
    let (sign, scale) = (bytes.try_get_u16()?, i64::from(bytes.try_get_u16()?));
    if let Some(number) = NonFinite::ALL.into_iter().find(|number| sign_of(*number) == sign) {
        return Ok(number.into());
    }
    let mut is_valid = matches!(sign, POSITIVE | NEGATIVE) && scale <= decimal::MAX_SCALE;
    let mut digits = BigInt::ZERO;
    for _ in 0..count {
        let group = bytes.try_get_u16()?;
        is_valid &= group < BASE;
        digits = digits * BASE + group;
    }
    if !is_valid {
        return Err(invalid_binary(ty));
    }
    let digits = if sign == NEGATIVE { -digits } else { digits };
    let fraction_groups = i64::from(count) - i64::from(weight) - 1;
    let number = BigDecimal::new(digits, 4 * fraction_groups);
    decimal::round(number.with_scale(scale), scale).map(Value::from)
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    let number = match value.numeric() {
        Numeric::Finite(number) => number.big(),
        Numeric::NonFinite(number) => {
            // PostgreSQL sends a part of the sign as the scale too.
            let scale = if number == NonFinite::NaN { 0 } else { 32 };
            return out
                .extend([0, 0, sign_of(number), scale].into_iter().flat_map(u16::to_be_bytes));
        }
    };
    let scale = decimal::scale(&number);
    let fraction_groups = (scale + 3) / 4;
    let (digits, _) = number.with_scale(4 * fraction_groups).into_bigint_and_scale();
    // The library knows no base above 256. These lists begin with the lowest digit.
    let (_, pairs) = digits.to_radix_le(100);
    let group_of = |pairs: &[u8]| pairs.iter().rfold(0, |sum, pair| 100 * sum + u16::from(*pair));
    let all_groups = pairs.chunks(2).map(group_of);
    let weight = all_groups.len() as i64 - fraction_groups - 1;
    let groups: Vec<_> = all_groups.skip_while(|group| *group == 0).collect();
    out.put_u16(groups.len() as u16);
    out.put_i16(if groups.is_empty() { 0 } else { weight as i16 });
    out.put_u16(if number.is_negative() { NEGATIVE } else { POSITIVE });
    out.put_u16(scale as u16);
    for group in groups.into_iter().rev() {
        out.put_u16(group);
    }
}

/// A row has the scale, and then the digits as a binary number. A value that is not finite has only
/// a negative number in place of the scale.
fn write_stored(value: &Value, out: &mut Vec<u8>) {
    match value.numeric() {
        Numeric::Finite(number) => {
            write_integer(number.scale(), out);
            number.write_digit_bytes(out);
        }
        Numeric::NonFinite(NonFinite::NaN) => write_integer(-1, out),
        Numeric::NonFinite(NonFinite::Infinity) => write_integer(-2, out),
        Numeric::NonFinite(NonFinite::NegativeInfinity) => write_integer(-3, out),
    }
}

fn read_stored(mut bytes: &[u8]) -> Option<Value> {
    Some(match read_integer(&mut bytes)? {
        -1 => NonFinite::NaN.into(),
        -2 => NonFinite::Infinity.into(),
        -3 => NonFinite::NegativeInfinity.into(),
        scale => Decimal::from_digit_bytes(bytes, scale.try_into().ok()?).into(),
    })
}

fn parse_modifier(numbers: &[i32]) -> Result<Option<Modifier>> {
    Ok(match *numbers {
        [precision @ 1..=1000] => Some(Modifier::of_digits(precision, 0)),
        [precision @ 1..=1000, scale @ -1000..=1000] => Some(Modifier::of_digits(precision, scale)),
        _ => None,
    })
}

fn format_modifier(declaration: &Declaration, modifier: Modifier) -> String {
    match modifier.digits() {
        Some((precision, scale)) => format!("{}({precision},{scale})", declaration.sql_name),
        None => declaration.sql_name.to_owned(),
    }
}

fn fit(value: Value, _: Type, modifier: Modifier, _: Coercion) -> Result<Value> {
    let Some((precision, scale)) = modifier.digits() else { return Ok(value) };
    let rounded = match value.numeric() {
        Numeric::Finite(number) => number.rounded(scale)?,
        Numeric::NonFinite(NonFinite::NaN) => return Ok(value),
        Numeric::NonFinite(_) => fail!(OutOfRange, "numeric field overflow"),
    };
    if rounded.magnitude().is_some_and(|digits| digits > precision - scale) {
        fail!(OutOfRange, "numeric field overflow");
    }
    Ok(rounded.into())
}

fn from_integer(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(Decimal::from(value.int()).into())
}

fn from_float4(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    from_float(value.float(), f32::DIGITS, context)
}

fn from_float8(value: &Value, _: Type, context: &dyn Context) -> Result<Value> {
    from_float(value.float(), f64::DIGITS, context)
}

/// Keeps only the digits that every float of the type has exactly, without trailing zeros.
fn from_float(number: f64, digits: u32, context: &dyn Context) -> Result<Value> {
    if let Some(number) = NonFinite::of(number) {
        return Ok(number.into());
    }
    let text = format!("{number:.*e}", digits as usize - 1);
    let shortest = parse_text(&text, Type::Numeric, context)?.finite().normalized();
    let scale = decimal::scale(&shortest).max(0);
    decimal::round(shortest, scale).map(Value::from)
}

fn from_jsonb(value: &Value, to: Type, _: &dyn Context) -> Result<Value> {
    number_of_jsonb(value, to)
}
