//! The arithmetic of integers. It is done in 64 bits, and each result is checked for its type.

use std::iter::successors;

use super::{
    call::{Call, Values},
    declaration::Function,
};
use crate::{decimal::division_by_zero, error::Result, functions, types::Value};

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        176 int2pl(a: Int2, b: Int2) -> Int2, operator(550, "+") => call.integer(a.checked_add(b))?;
        177 int4pl(a: Int4, b: Int4) -> Int4, operator(551, "+") => call.integer(a.checked_add(b))?;
        463 int8pl(a: Int8, b: Int8) -> Int8, operator(684, "+") => call.integer(a.checked_add(b))?;
        180 int2mi(a: Int2, b: Int2) -> Int2, operator(554, "-") => call.integer(a.checked_sub(b))?;
        181 int4mi(a: Int4, b: Int4) -> Int4, operator(555, "-") => call.integer(a.checked_sub(b))?;
        464 int8mi(a: Int8, b: Int8) -> Int8, operator(685, "-") => call.integer(a.checked_sub(b))?;
        152 int2mul(a: Int2, b: Int2) -> Int2, operator(526, "*")
            => call.integer(a.checked_mul(b))?;
        141 int4mul(a: Int4, b: Int4) -> Int4, operator(514, "*")
            => call.integer(a.checked_mul(b))?;
        465 int8mul(a: Int8, b: Int8) -> Int8, operator(686, "*")
            => call.integer(a.checked_mul(b))?;
        153 int2div(a: Int2, b: Int2) -> Int2, operator(527, "/") => divide(call, a, b)?;
        154 int4div(a: Int4, b: Int4) -> Int4, operator(528, "/") => divide(call, a, b)?;
        466 int8div(a: Int8, b: Int8) -> Int8, operator(687, "/") => divide(call, a, b)?;
        155 int2mod(a: Int2, b: Int2) -> Int2, operator(529, "%") => remainder(a, b)?;
        156 int4mod(a: Int4, b: Int4) -> Int4, operator(530, "%") => remainder(a, b)?;
        945 int8mod(a: Int8, b: Int8) -> Int8, operator(439, "%") => remainder(a, b)?;
        940 mod(a: Int2, b: Int2) -> Int2 => remainder(a, b)?;
        941 mod(a: Int4, b: Int4) -> Int4 => remainder(a, b)?;
        947 mod(a: Int8, b: Int8) -> Int8 => remainder(a, b)?;
        1911 int2up(x: Int2) -> Int2, operator(1917, "+") => x;
        1912 int4up(x: Int4) -> Int4, operator(1918, "+") => x;
        1910 int8up(x: Int8) -> Int8, operator(1916, "+") => x;
        213 int2um(x: Int2) -> Int2, operator(559, "-") => call.integer(x.checked_neg())?;
        212 int4um(x: Int4) -> Int4, operator(558, "-") => call.integer(x.checked_neg())?;
        462 int8um(x: Int8) -> Int8, operator(484, "-") => call.integer(x.checked_neg())?;
        1253 int2abs(x: Int2) -> Int2, operator(682, "@") => call.integer(x.checked_abs())?;
        1251 int4abs(x: Int4) -> Int4, operator(773, "@") => call.integer(x.checked_abs())?;
        1230 int8abs(x: Int8) -> Int8, operator(473, "@") => call.integer(x.checked_abs())?;
        1398 abs(x: Int2) -> Int2 => call.integer(x.checked_abs())?;
        1397 abs(x: Int4) -> Int4 => call.integer(x.checked_abs())?;
        1396 abs(x: Int8) -> Int8 => call.integer(x.checked_abs())?;
        5044 gcd(a: Int4, b: Int4) -> Int4 => call.integer(gcd(a, b).try_into().ok())?;
        5045 gcd(a: Int8, b: Int8) -> Int8 => call.integer(gcd(a, b).try_into().ok())?;
        5046 lcm(a: Int4, b: Int4) -> Int4 => call.integer(lcm(a, b).try_into().ok())?;
        5047 lcm(a: Int8, b: Int8) -> Int8 => call.integer(lcm(a, b).try_into().ok())?;

        1892 int2and(a: Int2, b: Int2) -> Int2, operator(1874, "&") => a & b;
        1898 int4and(a: Int4, b: Int4) -> Int4, operator(1880, "&") => a & b;
        1904 int8and(a: Int8, b: Int8) -> Int8, operator(1886, "&") => a & b;
        1893 int2or(a: Int2, b: Int2) -> Int2, operator(1875, "|") => a | b;
        1899 int4or(a: Int4, b: Int4) -> Int4, operator(1881, "|") => a | b;
        1905 int8or(a: Int8, b: Int8) -> Int8, operator(1887, "|") => a | b;
        1894 int2xor(a: Int2, b: Int2) -> Int2, operator(1876, "#") => a ^ b;
        1900 int4xor(a: Int4, b: Int4) -> Int4, operator(1882, "#") => a ^ b;
        1906 int8xor(a: Int8, b: Int8) -> Int8, operator(1888, "#") => a ^ b;
        1895 int2not(x: Int2) -> Int2, operator(1877, "~") => !x;
        1901 int4not(x: Int4) -> Int4, operator(1883, "~") => !x;
        1907 int8not(x: Int8) -> Int8, operator(1889, "~") => !x;
        1896 int2shl(x: Int2, bits: Int4) -> Int2, operator(1878, "<<")
            => (x << (bits & 31)) as i16;
        1902 int4shl(x: Int4, bits: Int4) -> Int4, operator(1884, "<<")
            => (x << (bits & 31)) as i32;
        1908 int8shl(x: Int8, bits: Int4) -> Int8, operator(1890, "<<") => x << (bits & 63);
        1897 int2shr(x: Int2, bits: Int4) -> Int2, operator(1879, ">>") => x >> (bits & 31);
        1903 int4shr(x: Int4, bits: Int4) -> Int4, operator(1885, ">>") => x >> (bits & 31);
        1909 int8shr(x: Int8, bits: Int4) -> Int8, operator(1891, ">>") => x >> (bits & 63);

        2089 to_hex(x: Int4) -> Text => format!("{:x}", x as i32);
        2090 to_hex(x: Int8) -> Text => format!("{x:x}");
    }
    Immutable Set {
        1067 generate_series(start: Int4, stop: Int4) -> Int4 => integer_series(call, 1)?;
        1069 generate_series(start: Int8, stop: Int8) -> Int8 => integer_series(call, 1)?;
        1066 generate_series(start: Int4, stop: Int4, step: Int4) -> Int4
            => integer_series(call, step)?;
        1068 generate_series(start: Int8, stop: Int8, step: Int8) -> Int8
            => integer_series(call, step)?;
    }
};

fn divide(call: &Call<'_>, dividend: i64, divisor: i64) -> Result<Value> {
    if divisor == 0 {
        return Err(division_by_zero());
    }
    call.integer(dividend.checked_div(divisor))
}

fn remainder(dividend: i64, divisor: i64) -> Result<i64> {
    if divisor == 0 {
        return Err(division_by_zero());
    }
    Ok(dividend.wrapping_rem(divisor))
}

fn gcd(a: i64, b: i64) -> u64 {
    let (mut a, mut b) = (a.unsigned_abs(), b.unsigned_abs());
    while b != 0 {
        (a, b) = (b, a % b);
    }
    a
}

fn lcm(a: i64, b: i64) -> u128 {
    (i128::from(a) * i128::from(b)).unsigned_abs() / u128::from(gcd(a, b).max(1))
}

fn integer_series(call: &Call<'_>, step: i64) -> Result<Values> {
    series(call, step.signum(), move |last| last.int().checked_add(step).map(Value::Int))
}

/// Returns the values from the first argument to the second. `sign` is that of the step.
pub(super) fn series(
    call: &Call<'_>,
    sign: i64,
    next: impl FnMut(&Value) -> Option<Value> + 'static,
) -> Result<Values> {
    if sign == 0 {
        fail!(InvalidParameter, "step size cannot equal zero");
    }
    let (start, stop) = (call.arguments[0].clone(), call.arguments[1].clone());
    let is_within = move |value: &Value| value.cmp(&stop) as i64 != sign;
    Ok(Box::new(successors(Some(start), next).take_while(is_within)))
}
