//! The value of a row of SQL, as far as a shard understands it. The format is frozen. Each function
//! that reads returns `None` for damaged bytes.
//!
//! ```text
//! value     count   bits   column …       an integer, or a length and bytes, for each set bit
//! integer   5 is 25, 300 is e2 01 2c, and -2 is 1e fe
//! ```

/// The first byte of the integer 0, and the number of integers that take one byte.
pub(crate) const ZERO: u8 = 0x20;
const SMALL: u8 = 0xc0;

#[inline(always)]
pub(crate) fn take_integer(bytes: &mut &[u8]) -> Option<i64> {
    let first = *bytes.split_off_first()?;
    let (sign_bits, length) = match first.checked_sub(ZERO) {
        None => (-1, ZERO - 1 - first),
        Some(small @ ..SMALL) => return Some(small.into()),
        Some(large) => (0, large - SMALL),
    };
    append_digits(sign_bits, bytes.split_off(..usize::from(length))?)
}

/// Appends an integer in the fewest bytes.
pub(crate) fn put_integer(number: i64, out: &mut Vec<u8>) {
    if let Ok(small @ ..SMALL) = u8::try_from(number) {
        return out.push(ZERO + small);
    }
    let length = 8 - number.max(!number).leading_zeros() as u8 / 8;
    out.push(if number < 0 { ZERO - 1 - length } else { ZERO + SMALL + length });
    out.extend_from_slice(&number.to_be_bytes()[usize::from(8 - length)..]);
}

/// Reads big-endian digits that fit an `i64`.
#[inline(always)]
pub(crate) fn append_digits(sign_bits: i64, digits: &[u8]) -> Option<i64> {
    let append = |number: i64, byte: &u8| number << 8 | i64::from(*byte);
    (digits.len() <= size_of::<i64>()).then(|| digits.iter().fold(sign_bits, append))
}

#[inline(always)]
pub(crate) fn take_string<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_integer(bytes)?).ok()?;
    bytes.split_off(..length)
}

/// A value, divided behind its bits.
pub(crate) struct Parts<'a> {
    /// The columns that its table had when it was written.
    pub(crate) count: usize,
    pub(crate) bits: &'a [u8],
    pub(crate) columns: &'a [u8],
}

impl<'a> Parts<'a> {
    #[inline(always)]
    pub(crate) fn of(mut value: &'a [u8]) -> Option<Self> {
        let count = usize::try_from(take_integer(&mut value)?).ok()?;
        let bits = value.split_off(..count.div_ceil(8))?;
        Some(Self { count, bits, columns: value })
    }

    #[inline(always)]
    pub(crate) fn has(&self, position: usize) -> bool {
        self.bits.get(position / 8).is_some_and(|bits| bits >> (position % 8) & 1 == 1)
    }
}
