//! The binary format of values.

use bigdecimal::{BigDecimal, Signed, num_bigint::BigInt};
use bytes::{Buf, BufMut, TryGetError};

use super::{Interval, Type, Value, array::OTHER_SHAPES, calendar, json, numeric, text};
use crate::{
    error::{Error, Result, unsupported},
    limits::check_size,
};

const NEGATIVE: u16 = 0x4000;
const JSONB_VERSION: u8 = 1;

impl From<TryGetError> for Error {
    fn from(_: TryGetError) -> Self {
        error!(ProtocolViolation, "insufficient data left in message")
    }
}

/// Writes the length of a value, or -1 for NULL, and then calls `write` for any other.
pub(crate) fn with_length(value: &Value, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    out.put_i32(-1);
    let start = out.len();
    if !value.is_null() {
        write(out);
        let length = (out.len() - start) as u32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
}

pub(crate) fn write(value: &Value, ty: Type, out: &mut Vec<u8>) {
    match (value, ty) {
        (Value::Null, _) => {}
        (_, Type::Enum(_)) => out.put_slice(value.text().as_bytes()),
        (_, Type::Date) => out.put_i32(value.int().clamp(i32::MIN.into(), i32::MAX.into()) as i32),
        (_, Type::Char) => out.push(value.bytes().first().copied().unwrap_or(0)),
        (Value::Int(_) | Value::Named(..), _) => out.put_int(value.int(), ty.bytes() as usize),
        (Value::Float(number), Type::Float4) => out.put_f32(*number as f32),
        (Value::Float(number), _) => out.put_f64(*number),
        (Value::Numeric(number), _) => write_numeric(number, out),
        (Value::Text(text) | Value::Padded(text), _) => out.put_slice(text.as_bytes()),
        (Value::Jsonb(text), _) => {
            out.push(JSONB_VERSION);
            out.put_slice(text.as_bytes());
        }
        (Value::Bytes(bytes), _) => out.put_slice(bytes),
        (Value::Interval(interval), _) => {
            out.put_i64(interval.micros);
            out.put_i32(interval.days);
            out.put_i32(interval.months);
        }
        (Value::Array(elements), _) => {
            let element_type = ty.element().expect("the value has this type");
            out.put_u32((!elements.is_empty()).into());
            out.put_u32(elements.iter().any(Value::is_null).into());
            out.put_u32(element_type.oid());
            if !elements.is_empty() {
                out.put_u32(elements.len() as u32);
                out.put_u32(ty.is_array().into());
            }
            for element in elements.iter() {
                with_length(element, out, |out| write(element, element_type, out));
            }
        }
    }
}

/// Writes the digits in base 10,000.
fn write_numeric(number: &BigDecimal, out: &mut Vec<u8>) {
    let scale = numeric::scale(number);
    let fraction_groups = (scale + 3) / 4;
    let (_, pairs) =
        number.with_scale(4 * fraction_groups).as_bigint_and_scale().0.to_radix_le(100);
    let groups =
        pairs.chunks(2).map(|pairs| pairs.iter().rfold(0, |sum, it| 100 * sum + u16::from(*it)));
    let weight = groups.len() as i64 - fraction_groups - 1;
    let groups: Vec<_> = groups.skip_while(|group| *group == 0).collect();
    out.put_u16(groups.len() as u16);
    out.put_i16(if groups.is_empty() { 0 } else { weight as i16 });
    out.put_u16(if number.is_negative() { NEGATIVE } else { 0 });
    out.put_u16(scale as u16);
    groups.into_iter().rev().for_each(|group| out.put_u16(group));
}

fn invalid(ty: Type) -> Error {
    error!(InvalidBinary, "incorrect binary data format for type {ty}")
}

/// Parses any type that needs no catalog.
pub(crate) fn parse(mut bytes: &[u8], ty: Type) -> Result<Value> {
    let value = match ty {
        Type::Text | Type::Varchar | Type::Unknown => return Ok(text::utf8(bytes)?.into()),
        Type::Bpchar => return Ok(Value::Padded(text::utf8(bytes)?.into())),
        Type::Name => return Ok(text::name(text::utf8(bytes)?).into()),
        Type::Char => match bytes.try_get_u8()? {
            0 => "".into(),
            byte => text::utf8(&[byte])?.into(),
        },
        Type::Jsonb if bytes.try_get_u8()? != JSONB_VERSION => return Err(invalid(ty)),
        Type::Json | Type::Jsonb => return json::parse(text::utf8(bytes)?, ty),
        Type::Bytea => return Ok(bytes.into()),
        Type::Uuid => bytes.try_get_u128()?.to_be_bytes()[..].into(),
        Type::Bool => (bytes.try_get_u8()? != 0).into(),
        Type::Int2 => i32::from(bytes.try_get_i16()?).into(),
        Type::Int4 => bytes.try_get_i32()?.into(),
        Type::Int8 => bytes.try_get_i64()?.into(),
        Type::Oid => bytes.try_get_u32()?.into(),
        Type::Float4 => f64::from(bytes.try_get_f32()?).into(),
        Type::Float8 => bytes.try_get_f64()?.into(),
        Type::Numeric => parse_numeric(&mut bytes)?,
        Type::Date => Value::Int(match bytes.try_get_i32()? {
            i32::MIN => i64::MIN,
            i32::MAX => i64::MAX,
            days => calendar::date(Some(days.into()))?,
        }),
        Type::Time => match bytes.try_get_i64()? {
            time_us @ 0..=calendar::DAY_US => time_us.into(),
            _ => fail!(DatetimeOverflow, "time out of range"),
        },
        Type::Timestamp | Type::Timestamptz => match bytes.try_get_i64()? {
            time_us if calendar::is_finite(time_us) => calendar::timestamp(0, time_us)?.into(),
            infinity => infinity.into(),
        },
        Type::Interval => Value::Interval(Interval {
            micros: bytes.try_get_i64()?,
            days: bytes.try_get_i32()?,
            months: bytes.try_get_i32()?,
        }),
        Type::Array(element) => parse_array(&mut bytes, *element)?,
        _ => return unsupported(format_args!("binary input of type {ty}")),
    };
    if bytes.is_empty() { Ok(value) } else { Err(invalid(ty)) }
}

fn parse_numeric(bytes: &mut &[u8]) -> Result<Value> {
    let (count, weight) = (bytes.try_get_u16()?, bytes.try_get_i16()?);
    let (sign, scale) = (bytes.try_get_u16()?, i64::from(bytes.try_get_u16()?));
    if sign >= 0xc000 {
        return unsupported("NaN or infinity of type numeric");
    }
    let (mut digits, mut is_valid) =
        (BigInt::ZERO, sign & !NEGATIVE == 0 && scale <= numeric::MAX_SCALE);
    for _ in 0..count {
        let group = bytes.try_get_u16()?;
        is_valid &= group < 10_000;
        digits = digits * 10_000 + group;
    }
    if !is_valid {
        return Err(invalid(Type::Numeric));
    }
    let digits = if sign == NEGATIVE { -digits } else { digits };
    let number = BigDecimal::new(digits, 4 * (i64::from(count) - i64::from(weight) - 1));
    numeric::round(number.with_scale(scale), scale)
}

fn parse_array(bytes: &mut &[u8], element: Type) -> Result<Value> {
    let (dimensions, _flags, oid) =
        (bytes.try_get_u32()?, bytes.try_get_u32()?, bytes.try_get_u32()?);
    if oid != element.oid() {
        fail!(DatatypeMismatch, "binary data has array element type {oid} instead of {element}");
    }
    let (count, first) =
        if dimensions == 0 { (0, 1) } else { (bytes.try_get_u32()?, bytes.try_get_u32()?) };
    if dimensions > 1 || first != 1 && count > 0 {
        return unsupported(OTHER_SHAPES);
    }
    check_size(count as usize * size_of::<Value>())?;
    let next = |_| match bytes.try_get_u32()? {
        u32::MAX => Ok(Value::Null),
        length => {
            parse(bytes.split_off(..length as usize).ok_or_else(|| invalid(element))?, element)
        }
    };
    (0..count).map(next).collect()
}
