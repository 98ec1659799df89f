//! The functions of bit strings, which are kept as their digits.

use super::{
    declaration::{Aggregate, Function},
    strings::{characters, join, overlay, position, substring_range},
};
use crate::{error::Result, functions, limits::check_size, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        1673 bitand(a: Bit, b: Bit) -> Bit, operator(1791, "&") => combine(a, b, AND)?;
        1674 bitor(a: Bit, b: Bit) -> Bit, operator(1792, "|") => combine(a, b, OR)?;
        1675 bitxor(a: Bit, b: Bit) -> Bit, operator(1793, "#") => combine(a, b, XOR)?;
        1676 bitnot(bits: Bit) -> Bit, operator(1794, "~")
            => from_bits(bits_of(bits).map(|bit| !bit));
        1677 bitshiftleft(bits: Bit, count: Int4) -> Bit, operator(1795, "<<")
            => shifted_left(bits, count);
        1678 bitshiftright(bits: Bit, count: Int4) -> Bit, operator(1796, ">>")
            => shifted_left(bits, -count);
        1679 bitcat(a: Varbit, b: Varbit) -> Varbit, operator(1797, "||") => join("", [a, b])?;
        1683 bit(number: Int4, length: Int4) -> Bit => lowest_bits(number, length)?;
        2075 bit(number: Int8, length: Int4) -> Bit => lowest_bits(number, length)?;

        1681 length(bits: Bit) -> Int4 => bits.len();
        1812 bit_length(bits: Bit) -> Int4 => bits.len();
        1682 octet_length(bits: Bit) -> Int4 => bits.len().div_ceil(8);
        6162 bit_count(bits: Bit) -> Int8 => bits.matches('1').count();
        1698 position(bits: Bit, part: Bit) -> Int4
            => if bits.is_empty() { 0 } else { position(bits, part) };
        1699 substring(bits: Bit, start: Int4) -> Bit => characters(bits, start - 1..i64::MAX);
        1680 substring(bits: Bit, start: Int4, count: Int4) -> Bit
            => characters(bits, substring_range(start, count)?);
        3031 overlay(bits: Bit, new: Bit, start: Int4) -> Bit
            => overlay(bits, new, start, new.len() as i64)?;
        3030 overlay(bits: Bit, new: Bit, start: Int4, count: Int4) -> Bit
            => overlay(bits, new, start, count)?;
        3032 get_bit(bits: Bit, index: Int4) -> Int4
            => bits[checked_index(bits, index)?..].starts_with('1');
        3033 set_bit(bits: Bit, index: Int4, new: Int4) -> Bit => with_bit(bits, index, new)?;
    }
    Immutable Aggregate {
        2242 bit_and(bits: Bit) -> Bit => Aggregate::Collect(|call| fold(call.arguments, AND));
        2243 bit_or(bits: Bit) -> Bit => Aggregate::Collect(|call| fold(call.arguments, OR));
        6167 bit_xor(bits: Bit) -> Bit => Aggregate::Collect(|call| fold(call.arguments, XOR));
    }
};

type Operation = fn(bool, bool) -> bool;

const AND: Operation = |a, b| a & b;
const OR: Operation = |a, b| a | b;
const XOR: Operation = |a, b| a ^ b;

fn bits_of(digits: &str) -> impl Iterator<Item = bool> {
    digits.bytes().map(|digit| digit == b'1')
}

fn from_bits(bits: impl Iterator<Item = bool>) -> Value {
    bits.map(|bit| if bit { '1' } else { '0' }).collect::<String>().into()
}

fn combine(left: &str, right: &str, operation: Operation) -> Result<Value> {
    if left.len() != right.len() {
        fail!(LengthMismatch, "cannot combine bit strings of different sizes");
    }
    Ok(from_bits(bits_of(left).zip(bits_of(right)).map(|(a, b)| operation(a, b))))
}

fn fold(values: &[Value], operation: Operation) -> Result<Value> {
    let mut known = values.iter().filter_map(Value::non_null);
    let first = known.next().into();
    known.try_fold(first, |all: Value, next| combine(all.text(), next.text(), operation))
}

/// Zeros fill the string, which keeps its length.
fn shifted_left(digits: &str, count: i64) -> Value {
    let is_set = |position: i64| {
        let source = usize::try_from(position + count).ok();
        source.is_some_and(|source| digits.as_bytes().get(source) == Some(&b'1'))
    };
    from_bits((0..digits.len() as i64).map(is_set))
}

/// The sign fills a string that is longer than the number.
fn lowest_bits(number: i64, length: i64) -> Result<Value> {
    let length = length.max(1);
    check_size(length as usize)?;
    Ok(from_bits((0..length).rev().map(|shift| number >> shift.min(63) & 1 == 1)))
}

fn checked_index(digits: &str, index: i64) -> Result<usize> {
    usize::try_from(index).ok().filter(|index| *index < digits.len()).ok_or_else(|| {
        let last = digits.len() as i64 - 1;
        error!(ArraySubscript, "bit index {index} out of valid range (0..{last})")
    })
}

fn with_bit(digits: &str, index: i64, new: i64) -> Result<String> {
    let index = checked_index(digits, index)?;
    if !matches!(new, 0 | 1) {
        fail!(InvalidParameter, "new bit must be 0 or 1");
    }
    Ok(format!("{}{new}{}", &digits[..index], &digits[index + 1..]))
}
