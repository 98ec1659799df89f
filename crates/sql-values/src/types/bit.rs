//! `bit` and `bit varying`. A value is kept as its digits, and a row stores eight in a byte.

use bytes::{Buf, BufMut};

use super::{
    context::Context,
    data_type::{Modifier, Type},
    declaration::{
        Cast, Category,
        Coercion::{self, Explicit, Implicit},
        Declaration, Layout, ModifierRules, invalid_binary, routines,
    },
    value::Value,
};
use crate::{error::Result, limits::check_size};

/// The length in a modifier, at most.
const MAX_LENGTH: i32 = 80 << 20;

const BIT_STRING: Declaration = Declaration {
    category: Category::BitString,
    layout: Layout::VARIABLE,
    parse_text,
    parse_binary,
    write_binary,
    modifier: Some(ModifierRules { parse: parse_length, format: format_length, fit }),
    ..Declaration::USUAL
};

pub(super) static BIT: Declaration = Declaration {
    oid: 1560,
    array_oid: 1561,
    name: "bit",
    sql_name: "bit",
    routines: routines![1564 bit_in, 1565 bit_out, 2456 bit_recv, 2457 bit_send],
    casts: &[
        Cast::relabel(10184, Type::Varbit, Implicit),
        // The length decides which bits stay, so the binder calls the function with it.
        Cast::new(10186, Type::Int4, Explicit, from_integer).by(1683, "bit"),
        Cast::new(10185, Type::Int8, Explicit, from_integer).by(2075, "bit"),
    ],
    ..BIT_STRING
};

pub(super) static VARBIT: Declaration = Declaration {
    oid: 1562,
    array_oid: 1563,
    name: "varbit",
    sql_name: "bit varying",
    routines: routines![1579 varbit_in, 1580 varbit_out, 2458 varbit_recv, 2459 varbit_send],
    is_preferred: true,
    casts: &[Cast::relabel(10183, Type::Bit, Implicit)],
    ..BIT_STRING
};

/// The digits are hexadecimal after an `x`, and binary after a `b` or without a letter.
fn parse_text(text: &str, _: Type, _: &dyn Context) -> Result<Value> {
    let (digits, width, kind) = match text.strip_prefix(['x', 'X']) {
        Some(digits) => (digits, 4, "hexadecimal"),
        None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
    };
    check_size(width * digits.len())?;
    let mut bits = String::new();
    for digit in digits.chars() {
        let Some(number) = digit.to_digit(1 << width) else {
            fail!(InvalidText, "\"{digit}\" is not a valid {kind} digit")
        };
        bits.extend((0..width).rev().map(|shift| digit_of(number >> shift & 1 == 1)));
    }
    Ok(bits.into())
}

fn digit_of(is_set: bool) -> char {
    if is_set { '1' } else { '0' }
}

/// The number of bits comes first. Zeros fill the last byte.
fn parse_binary(bytes: &mut &[u8], ty: Type, _: &dyn Context) -> Result<Value> {
    let length = bytes.try_get_u32()? as usize;
    let packed = bytes.split_off(..length.div_ceil(8)).ok_or_else(|| invalid_binary(ty))?;
    check_size(length)?;
    let digit = |position: usize| digit_of(packed[position / 8] & 0x80 >> (position % 8) != 0);
    Ok((0..length).map(digit).collect::<String>().into())
}

fn write_binary(value: &Value, _: Type, out: &mut Vec<u8>) {
    out.put_u32(value.bytes().len() as u32);
    for digits in value.bytes().chunks(8) {
        let bits = digits.iter().fold(0, |bits, digit| bits << 1 | u8::from(*digit == b'1'));
        out.push(bits << (8 - digits.len()));
    }
}

fn parse_length(numbers: &[i32]) -> Result<Option<Modifier>> {
    Ok(match *numbers {
        [length @ 1..=MAX_LENGTH] => Some(Modifier(length)),
        _ => None,
    })
}

fn format_length(declaration: &Declaration, Modifier(length): Modifier) -> String {
    match length {
        0.. => format!("{}({length})", declaration.sql_name),
        // Without quotes, `bit` means `bit(1)`.
        _ if declaration.oid == BIT.oid => "\"bit\"".to_owned(),
        _ => declaration.sql_name.to_owned(),
    }
}

/// Only an explicit cast cuts a string, or adds zeros at its end.
fn fit(value: Value, ty: Type, modifier: Modifier, coercion: Coercion) -> Result<Value> {
    let (digits, length) = (value.text(), modifier.0 as usize);
    if digits.len() == length || ty == Type::Varbit && digits.len() < length {
        return Ok(value);
    }
    match coercion {
        Explicit => {
            check_size(length)?;
            let filled = digits.chars().chain(std::iter::repeat('0'));
            Ok(filled.take(length).collect::<String>().into())
        }
        _ if ty == Type::Varbit => {
            fail!(StringTruncation, "bit string too long for type {}", ty.format(modifier))
        }
        _ => fail!(
            LengthMismatch,
            "bit string length {} does not match type {}",
            digits.len(),
            ty.format(modifier)
        ),
    }
}

fn from_integer(value: &Value, _: Type, _: &dyn Context) -> Result<Value> {
    Ok(digit_of(value.int() & 1 == 1).into())
}
