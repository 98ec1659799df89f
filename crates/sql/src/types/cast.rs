//! Which casts exist, and what they do.

use bigdecimal::{ToPrimitive, Zero};

use super::{
    Category, Clock, Modifier,
    Type::{self, *},
    Value,
    calendar::{self, DAY_US, is_finite},
    json, numeric, text,
};
use crate::error::Result;

/// Where a cast happens. Each place also allows the casts of those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coercion {
    Implicit,
    Assignment,
    Explicit,
}

/// Returns the first place that allows a cast.
pub(crate) fn coercion(from: Type, to: Type) -> Option<Coercion> {
    let widens = |order: &[Type]| {
        let rank = |ty| order.iter().position(|it| *it == ty);
        Some(if rank(from)? < rank(to)? { Coercion::Implicit } else { Coercion::Assignment })
    };
    let is_oid = |ty: Type| ty == Oid || ty.is_oid_alias();
    Some(match (from, to) {
        _ if from == to || from == Unknown => Coercion::Implicit,
        (_, Array(to)) if let Some(from) = from.element() => coercion(from, *to)?,
        _ if let Some(coercion) = widens(&[Int2, Int4, Int8, Numeric, Float4, Float8]) => coercion,
        _ if let Some(coercion) = widens(&[Date, Timestamp, Timestamptz]) => coercion,
        (Int2 | Int4 | Int8 | Oid, _) if is_oid(to) => Coercion::Implicit,
        (_, Oid) if is_oid(from) => Coercion::Implicit,
        (_, Int4 | Int8) if is_oid(from) => Coercion::Assignment,
        (Text | Varchar | Bpchar, Text | Varchar | Bpchar | Name)
        | (Name | Char | NodeTree, Text)
        | (Text | Varchar, Regclass)
        | (Time, Interval) => Coercion::Implicit,
        (Text | Varchar | Bpchar, Char) | (Timestamp | Timestamptz | Interval, Time) => {
            Coercion::Assignment
        }
        (Json, Jsonb) | (Jsonb, Json) => Coercion::Assignment,
        (Jsonb, Bool | Int2 | Int4 | Int8 | Numeric | Float4 | Float8)
        | (Int4, Bool)
        | (Bool, Int4) => Coercion::Explicit,
        _ if to.category() == Category::String => Coercion::Assignment,
        _ if from.category() == Category::String => Coercion::Explicit,
        _ => return None,
    })
}

pub(crate) fn is_implicit(from: Type, to: Type) -> bool {
    coercion(from, to) == Some(Coercion::Implicit)
}

/// Returns true if a cast leaves every value as it is.
pub(crate) fn is_relabeling(from: Type, to: Type) -> bool {
    from == to
        || matches!(
            (from, to),
            (Int2 | Int4, Int4 | Int8) | (Text | Varchar | Name, Text | Varchar)
        )
}

/// Casts a value that is not NULL between two types that need no catalog, and are not both arrays.
pub(crate) fn cast(value: &Value, from: Type, to: Type, clock: &Clock) -> Result<Value> {
    let local_us =
        || if from == Timestamptz { clock.zone.to_local(value.int()) } else { value.int() };
    let is_integer = matches!(value, Value::Int(_) | Value::Named(..));
    Ok(match (from, to) {
        _ if is_relabeling(from, to) => value.clone(),
        (Jsonb, Bool | Int2 | Int4 | Int8 | Numeric | Float4 | Float8) => {
            match json::Json::open(value.text())? {
                json::Json::Bool(truth) if to == Bool => truth.into(),
                json::Json::Number(digits) if to != Bool => {
                    cast(&json::number(digits)?, Numeric, to, clock)?
                }
                other => fail!(InvalidParameter, "cannot cast jsonb {} to type {to}", other.kind()),
            }
        }
        (Int4, Bool) => (value.int() != 0).into(),
        (Int2 | Int4, Oid) => (value.int() as u32).into(),
        (Oid, Int4) => (value.int() as i32).into(),
        (_, Int2 | Int4 | Int8 | Oid) if is_integer => numeric::integer(Some(value.int()), to)?,
        (_, Numeric) if is_integer => numeric::scaled(value.int(), 0),
        (_, Float4) if is_integer => f64::from(value.int() as f32).into(),
        (_, Float8) if is_integer => (value.int() as f64).into(),
        (Numeric, Int2 | Int4 | Int8) => {
            numeric::integer(numeric::round(value.numeric().clone(), 0)?.numeric().to_i64(), to)?
        }
        (Float4 | Float8, Int2 | Int4 | Int8) => {
            numeric::integer(value.float().round_ties_even().to_i64(), to)?
        }
        (Float4 | Float8, Float4 | Float8) => {
            numeric::float(value.float(), to, value.float().is_infinite(), value.float() == 0.0)?
        }
        (Float4 | Float8, Numeric) => {
            let text = format!("{:.*e}", if from == Float4 { 5 } else { 14 }, value.float());
            let number = text::parse(&text, to, clock)?.numeric().normalized();
            let scale = numeric::scale(&number).max(0);
            numeric::round(number, scale)?
        }
        (Timestamp | Timestamptz, Time) => {
            is_finite(value.int()).then(|| calendar::split(local_us()).1).into()
        }
        (_, Date | Timestamp | Timestamptz) if is_integer && !is_finite(value.int()) => {
            value.clone()
        }
        (Date, Timestamp) => calendar::timestamp(value.int(), 0)?.into(),
        (Date, Timestamptz) => clock.zone.to_utc(calendar::timestamp(value.int(), 0)?)?.into(),
        (Timestamp | Timestamptz, Date) => {
            calendar::date(Some(calendar::split(local_us()).0))?.into()
        }
        (Timestamp, Timestamptz) => clock.zone.to_utc(value.int())?.into(),
        (Timestamptz, Timestamp) => calendar::timestamp(0, local_us())?.into(),
        (Time, Interval) => super::Interval::new(0, 0, value.int())?.into(),
        (Interval, Time) => value.interval().micros.rem_euclid(DAY_US).into(),
        (Bool, Text | Varchar | Bpchar) => text::parse(&value.is_true().to_string(), to, clock)?,
        (Bpchar, Text | Varchar | Name) => {
            text::parse(value.text().trim_end_matches(' '), to, clock)?
        }
        _ => text::parse(&text::format(value, from, &clock.zone), to, clock)?,
    })
}

/// Pads, cuts or rounds a value for the modifier of its type.
pub(crate) fn fit(value: Value, ty: Type, modifier: Modifier, coercion: Coercion) -> Result<Value> {
    Ok(match (&value, modifier.length()) {
        _ if modifier == Modifier::NONE => value,
        (Value::Array(elements), length) => {
            if ty.scalar() == Bpchar {
                crate::limits::check_size(elements.len() * length.unwrap_or(0))?;
            }
            return elements
                .iter()
                .map(|it| fit(it.clone(), ty.scalar(), modifier, coercion))
                .collect();
        }
        (Value::Text(text), Some(length)) if text.len() <= length => value,
        (Value::Text(text) | Value::Padded(text), Some(length)) => {
            let (kept, cut) =
                text.split_at(text.char_indices().nth(length).map_or(text.len(), |it| it.0));
            if coercion != Coercion::Explicit && cut.contains(|c| c != ' ') {
                fail!(StringTruncation, "value too long for type {}", ty.format(modifier));
            }
            if ty == Bpchar {
                Value::Padded([kept, &" ".repeat(length - kept.chars().count())].concat().into())
            } else {
                kept.into()
            }
        }
        (Value::Numeric(_), _) if let Some((precision, scale)) = modifier.digits() => {
            let rounded = numeric::round(value.numeric().clone(), scale)?;
            if !rounded.numeric().is_zero()
                && numeric::magnitude(rounded.numeric()) > precision - scale
            {
                fail!(OutOfRange, "numeric field overflow");
            }
            rounded
        }
        (Value::Int(time_us), _) if is_finite(*time_us) => {
            let step_us = 10_i64.pow(6 - modifier.0.clamp(0, 6) as u32);
            let rounded_us = (time_us + time_us.signum() * step_us / 2) / step_us * step_us;
            calendar::timestamp(0, rounded_us)?.into()
        }
        _ => value,
    })
}
