//! Integers as bytes that have their order. Keys and rows use them, so this is part of the format.
//!
//! The first byte gives the sign and the length: 5 is `25`, 300 is `e2 01 2c`, and -2 is `1e fe`.

/// The byte of the integer 0.
pub(crate) const ZERO: u8 = 0x20;

/// Integers from 0 to below this take one byte.
const SMALL: u8 = 0xc0;

/// Appends an integer.
#[inline]
pub fn write_integer(number: i64, out: &mut Vec<u8>) {
    match u8::try_from(number) {
        Ok(small @ ..SMALL) => out.push(ZERO + small),
        _ => {
            let length = 8 - number.max(!number).leading_zeros() as u8 / 8;
            out.push(if number < 0 { ZERO - 1 - length } else { ZERO + SMALL + length });
            // A call of `memcpy` would cost more than these few bytes.
            (0..length).rev().for_each(|byte| out.push((number >> (8 * byte)) as u8));
        }
    }
}

/// Takes an integer from the front of some bytes. Returns `None` if they end too early.
#[inline]
pub fn read_integer(bytes: &mut &[u8]) -> Option<i64> {
    let first = *bytes.split_off_first()?;
    let (sign_bits, length) = match first.checked_sub(ZERO) {
        None => (-1, ZERO - 1 - first),
        Some(small @ ..SMALL) => return Some(small.into()),
        Some(large) => (0, large - SMALL),
    };
    let digits = bytes.split_off(..usize::from(length))?;
    Some(digits.iter().fold(sign_bits, |number, byte| number << 8 | i64::from(*byte)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(number: i64) -> Vec<u8> {
        let mut bytes = Vec::new();
        write_integer(number, &mut bytes);
        bytes
    }

    #[test]
    fn bytes_have_the_order_of_their_numbers_and_are_read_back() {
        let numbers = [i64::MIN, -65_537, -257, -256, -2, -1, 0, 191, 192, 255, 256, i64::MAX];
        assert!(numbers.map(encoded).is_sorted_by(|lower, higher| lower < higher));
        for number in numbers {
            assert_eq!(read_integer(&mut &encoded(number)[..]), Some(number));
        }
    }

    #[test]
    fn bytes_are_those_of_release_4() {
        assert_eq!([5, 300, -2].map(encoded), [&[0x25][..], &[0xe2, 0x01, 0x2c], &[0x1e, 0xfe]]);
    }
}
