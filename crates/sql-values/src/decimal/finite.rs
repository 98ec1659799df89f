//! A finite `numeric`, which computes in machine integers until they overflow.
//!
//! Invariants:
//! - A number is small if its digits fit an `i64` and its scale is at most [`MAX_SMALL_SCALE`].
//! - No result depends on that: each operation that leaves those bounds is repeated with big
//!   digits.
//!
//! `12.50` has the digits 1250 and the scale 2. Its sum with `0.125` is 12500 + 125, at scale 3.

use std::{
    borrow::Cow,
    cmp::Ordering,
    fmt,
    hash::{Hash, Hasher},
    rc::Rc,
};

use bigdecimal::{BigDecimal, ToPrimitive, num_bigint::BigInt};

use crate::{error::Result, work};

/// The highest power of ten in an `i64`.
const MAX_SMALL_SCALE: u32 = 18;

/// The digits of `i64::MAX`.
const MAX_SMALL_DIGITS: i64 = 19;

/// A number with its scale. The scale does not count for its order and its hash.
#[derive(Clone, Debug)]
pub struct Decimal(Digits);

#[derive(Clone, Debug)]
enum Digits {
    Small(Small),
    Big(Rc<BigDecimal>),
}

/// `digits` divided by ten to the power of `scale`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Small {
    pub(crate) digits: i64,
    pub(crate) scale: u32,
}

#[inline]
pub(crate) fn power_of_ten(exponent: u32) -> i64 {
    const POWERS: [i64; MAX_SMALL_SCALE as usize + 1] = {
        let (mut powers, mut exponent) = ([1; _], 1);
        while exponent < powers.len() {
            powers[exponent] = 10 * powers[exponent - 1];
            exponent += 1;
        }
        powers
    };
    POWERS[exponent as usize]
}

/// Each operation returns `None` if its result is not small.
impl Small {
    #[inline]
    pub(crate) fn new(digits: i64, scale: i64) -> Option<Self> {
        let scale = u32::try_from(scale).ok().filter(|scale| *scale <= MAX_SMALL_SCALE)?;
        Some(Self { digits, scale })
    }

    /// Reads digits in big-endian two's complement.
    #[inline]
    pub(crate) fn from_digit_bytes(bytes: &[u8], scale: i64) -> Option<Self> {
        if bytes.len() > size_of::<i64>() {
            return None;
        }
        let sign_bits = bytes.first().map_or(0, |first| i64::from(first.cast_signed() >> 7));
        Self::new(bytes.iter().fold(sign_bits, |all, byte| all << 8 | i64::from(*byte)), scale)
    }

    fn of(number: &BigDecimal) -> Option<Self> {
        let (digits, scale) = number.as_bigint_and_scale();
        Self::new(digits.to_i64()?, scale)
    }

    /// Returns the digits at a scale that is not below its own.
    #[inline]
    fn digits_at(self, scale: u32) -> Option<i64> {
        self.digits.checked_mul(power_of_ten(scale - self.scale))
    }

    /// Applies an operation to the digits of both numbers at their common scale.
    #[inline]
    fn aligned(self, other: Self, operation: fn(i64, i64) -> Option<i64>) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Some(Self { digits: operation(self.digits_at(scale)?, other.digits_at(scale)?)?, scale })
    }

    #[inline]
    fn times(self, other: Self) -> Option<Self> {
        Self::new(self.digits.checked_mul(other.digits)?, (self.scale + other.scale).into())
    }

    /// Rounds half away from zero.
    fn rounded(self, scale: i64) -> Option<Self> {
        let scale = Self::new(0, scale)?.scale;
        if scale >= self.scale {
            return Some(Self { digits: self.digits_at(scale)?, scale });
        }
        let divisor = power_of_ten(self.scale - scale);
        let (quotient, remainder) = (self.digits / divisor, self.digits % divisor);
        let carry = if 2 * remainder.abs() >= divisor { remainder.signum() } else { 0 };
        Some(Self { digits: quotient + carry, scale })
    }

    #[inline]
    pub(crate) fn compare(self, other: Self) -> Ordering {
        let widened = |own: Self, scale| i128::from(own.digits) * i128::from(power_of_ten(scale));
        widened(self, other.scale).cmp(&widened(other, self.scale))
    }

    /// Drops the zeros at the end of its fraction.
    fn trimmed(mut self) -> Self {
        while self.scale > 0 && self.digits % 10 == 0 {
            self = Self { digits: self.digits / 10, scale: self.scale - 1 };
        }
        self
    }

    /// Reads digits with an optional sign and point.
    fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix('-').unwrap_or(text);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let mut digits: i64 = 0;
        for byte in whole.bytes().chain(fraction.bytes()) {
            let digit = char::from(byte).to_digit(10)?;
            digits = digits.checked_mul(10)?.checked_add(digit.into())?;
        }
        let sign = if unsigned.len() < text.len() { -1 } else { 1 };
        Self::new(sign * digits, fraction.len() as i64).filter(|_| !whole.is_empty())
    }
}

impl Decimal {
    /// Returns `None` for a text that is no finite number.
    pub(crate) fn parse(text: &str) -> Result<Option<Self>> {
        match Small::parse(text) {
            Some(small) => Ok(Some(small.into())),
            None => Ok(super::parse(text)?.map(Self::from)),
        }
    }

    /// Returns the number with a scale, and with digits in big-endian two's complement.
    #[inline]
    pub(crate) fn from_digit_bytes(bytes: &[u8], scale: u16) -> Self {
        match Small::from_digit_bytes(bytes, scale.into()) {
            Some(small) => small.into(),
            None => super::scaled(BigInt::from_signed_bytes_be(bytes), scale).into(),
        }
    }

    /// Appends its digits in big-endian two's complement, with as few bytes as possible.
    pub(crate) fn write_digit_bytes(&self, out: &mut Vec<u8>) {
        match &self.0 {
            Digits::Small(Small { digits, .. }) => {
                let repeated_sign_bits = (*digits).max(!digits).leading_zeros() - 1;
                out.extend(&digits.to_be_bytes()[repeated_sign_bits as usize / 8..]);
            }
            Digits::Big(number) => out.extend(number.as_bigint_and_scale().0.to_signed_bytes_be()),
        }
    }

    #[inline]
    pub(crate) fn small(&self) -> Option<Small> {
        if let Digits::Small(small) = self.0 { Some(small) } else { None }
    }

    /// Returns it with digits of any length. That allocates for a small number.
    pub fn big(&self) -> Cow<'_, BigDecimal> {
        match &self.0 {
            Digits::Small(Small { digits, scale }) => {
                Cow::Owned(BigDecimal::new((*digits).into(), (*scale).into()))
            }
            Digits::Big(number) => Cow::Borrowed(number),
        }
    }

    /// Returns the count of its digits behind the point.
    pub(crate) fn scale(&self) -> i64 {
        match &self.0 {
            Digits::Small(small) => small.scale.into(),
            Digits::Big(number) => super::scale(number),
        }
    }

    /// Returns the digits before the point: 3 for 123.4, -1 for 0.01, and `None` for zero.
    pub(crate) fn magnitude(&self) -> Option<i64> {
        let Some(Small { digits, scale }) = self.small() else {
            let number = self.big();
            return (number.as_bigint_and_scale().0.bits() > 0).then(|| super::magnitude(&number));
        };
        Some(i64::from(digits.unsigned_abs().checked_ilog10()?) + 1 - i64::from(scale))
    }

    /// Returns about how much memory it takes beside itself.
    pub(crate) fn heap_bytes(&self) -> usize {
        const HEADER_BYTES: usize = 64;
        match &self.0 {
            Digits::Small(_) => 0,
            Digits::Big(number) => {
                HEADER_BYTES + number.as_bigint_and_scale().0.bits() as usize / 8
            }
        }
    }

    /// Returns the sum, and does not check its range. Its scale is the higher one of both.
    #[inline]
    pub(crate) fn unchecked_plus(&self, other: &Self) -> Self {
        if let Some(sum) = self.with_small(other, |a, b| a.aligned(b, i64::checked_add)) {
            return sum;
        }
        (&*self.big() + &*other.big()).with_scale(self.scale().max(other.scale())).into()
    }

    /// Like [`Decimal::unchecked_plus`], in place.
    #[inline(always)]
    pub(crate) fn add_small(&mut self, other: Small) {
        if let Digits::Small(own) = &mut self.0
            && own.scale == other.scale
            && let Some(digits) = own.digits.checked_add(other.digits)
        {
            own.digits = digits;
        } else {
            *self = self.unchecked_plus(&other.into());
        }
    }

    #[inline]
    pub(crate) fn plus(&self, other: &Self) -> Result<Self> {
        self.with_small(other, |a, b| a.aligned(b, i64::checked_add))
            .map_or_else(|| self.with_big(other, super::add), Ok)
    }

    #[inline]
    pub(crate) fn minus(&self, other: &Self) -> Result<Self> {
        self.with_small(other, |a, b| a.aligned(b, i64::checked_sub))
            .map_or_else(|| self.with_big(other, super::subtract), Ok)
    }

    #[inline]
    pub(crate) fn times(&self, other: &Self) -> Result<Self> {
        self.with_small(other, Small::times)
            .map_or_else(|| self.with_big(other, super::multiply), Ok)
    }

    #[inline]
    fn with_small(
        &self,
        other: &Self,
        operation: impl FnOnce(Small, Small) -> Option<Small>,
    ) -> Option<Self> {
        operation(self.small()?, other.small()?).map(Self::from)
    }

    fn with_big(
        &self,
        other: &Self,
        operation: fn(&BigDecimal, &BigDecimal) -> Result<BigDecimal>,
    ) -> Result<Self> {
        let (left, right) = (self.big(), other.big());
        work::spend(super::work_of(&left).max(super::work_of(&right)))?;
        operation(&left, &right).map(Self::from)
    }

    /// Rounds half away from zero, and checks the range. A negative scale rounds before the point.
    pub(crate) fn rounded(&self, scale: i64) -> Result<Self> {
        match self.small().and_then(|small| small.rounded(scale)) {
            Some(small) => Ok(small.into()),
            None => super::round(self.big().into_owned(), scale).map(Self::from),
        }
    }

    /// Returns the nearest integer, if that fits an `i64`.
    pub(crate) fn to_integer(&self) -> Result<Option<i64>> {
        Ok(self.rounded(0)?.small().map(|small| small.digits))
    }
}

impl From<Small> for Decimal {
    #[inline]
    fn from(small: Small) -> Self {
        Self(Digits::Small(small))
    }
}

impl From<i64> for Decimal {
    #[inline]
    fn from(digits: i64) -> Self {
        Small { digits, scale: 0 }.into()
    }
}

impl From<BigDecimal> for Decimal {
    fn from(number: BigDecimal) -> Self {
        Small::of(&number).map_or_else(|| Self(Digits::Big(Rc::new(number))), Self::from)
    }
}

impl Ord for Decimal {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        match (self.small(), other.small()) {
            (Some(left), Some(right)) => left.compare(right),
            _ => self.big().cmp(&other.big()),
        }
    }
}

impl PartialOrd for Decimal {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Decimal {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Decimal {}

/// A big number may equal a small one, and differ only by the zeros at its end.
impl Hash for Decimal {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        if let Some(small) = self.small() {
            return small.trimmed().hash(hasher);
        }
        let shortest = self.big().normalized();
        let may_be_small = super::magnitude(&shortest) <= MAX_SMALL_DIGITS;
        let padded = may_be_small.then(|| shortest.with_scale(super::scale(&shortest).max(0)));
        match padded.as_ref().and_then(Small::of) {
            Some(small) => small.hash(hasher),
            None => shortest.as_bigint_and_scale().hash(hasher),
        }
    }
}

/// Shows all digits of its scale, and no exponent.
impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(Small { digits, scale }) = self.small() else {
            work::add(super::work_of(&self.big()));
            return self.big().write_plain_string(f);
        };
        if scale == 0 {
            return write!(f, "{digits}");
        }
        let (size, unit) = (digits.unsigned_abs(), power_of_ten(scale).unsigned_abs());
        let sign = if digits < 0 { "-" } else { "" };
        write!(f, "{sign}{}.{:0width$}", size / unit, size % unit, width = scale as usize)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

    use super::*;
    use crate::decimal;

    /// Returns numbers on both sides of each bound of the small ones.
    fn samples() -> Vec<BigDecimal> {
        let max = i128::from(i64::MAX);
        let sizes = [0, 1, 4, 5, 10, 15, 127, 128, 255, 256, 995, 32_768, 3_037_000_500];
        let large = [10_i128.pow(18), 10_i128.pow(19), max / 10, max, max + 1, max + 2];
        let all_digits = sizes.into_iter().chain(large).flat_map(|size| [size, -size]);
        let scaled = |digits| [0, 1, 2, 9, 10, 18, 19].map(|scale| decimal::scaled(digits, scale));
        all_digits.flat_map(scaled).collect()
    }

    /// The text shows the scale too.
    fn assert_same(found: Result<Decimal>, expected: Result<BigDecimal>) {
        assert_eq!(found.unwrap().to_string(), expected.unwrap().to_plain_string());
    }

    #[test]
    fn operations_have_the_results_of_big_digits() {
        let (samples, hasher) = (samples(), BuildHasherDefault::<DefaultHasher>::new());
        for (left, right) in
            samples.iter().flat_map(|left| samples.iter().map(move |it| (left, it)))
        {
            let [a, b] = [left, right].map(|number| Decimal::from(number.clone()));
            assert_same(a.plus(&b), decimal::add(left, right));
            assert_same(Ok(a.unchecked_plus(&b)), decimal::add(left, right));
            assert_same(a.minus(&b), decimal::subtract(left, right));
            assert_same(a.times(&b), decimal::multiply(left, right));
            assert_eq!(a.cmp(&b), left.cmp(right), "{a} and {b}");
            assert_eq!(hasher.hash_one(&a) == hasher.hash_one(&b), a == b, "{a} and {b}");
        }
    }

    #[test]
    fn conversions_have_the_results_of_big_digits() {
        for big in samples() {
            let number = Decimal::from(big.clone());
            for scale in [-1, 0, 1, 2, 17, 18, 19] {
                assert_same(number.rounded(scale), decimal::round(big.clone(), scale));
            }
            let nearest = decimal::round(big.clone(), 0).unwrap();
            assert_eq!(number.to_integer().unwrap(), nearest.to_i64());
            let is_zero = number == Decimal::from(0);
            assert_eq!(number.magnitude(), (!is_zero).then(|| decimal::magnitude(&big)));
            assert_same(Ok(Decimal::parse(&number.to_string()).unwrap().unwrap()), Ok(big.clone()));
            let mut bytes = Vec::new();
            number.write_digit_bytes(&mut bytes);
            assert_eq!(bytes, big.as_bigint_and_scale().0.to_signed_bytes_be(), "{number}");
            assert_same(Ok(Decimal::from_digit_bytes(&bytes, number.scale() as u16)), Ok(big));
        }
    }

    #[test]
    fn unusual_texts_are_read_as_with_big_digits() {
        for text in
            ["", "-", ".", "-.", "1.", ".5", "+1", "--1", "-0.0", "1.2.3", "1e2", "1_0", "٣"]
        {
            let found = Decimal::parse(text).unwrap().map(|number| number.to_string());
            let expected = decimal::parse(text).unwrap().map(|number| number.to_plain_string());
            assert_eq!(found, expected, "{text}");
        }
    }
}
