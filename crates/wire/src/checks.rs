//! Checks of the sizes of keys and values.

use crate::{
    MAX_KEY_BYTES, MAX_TRANSACTION_BYTES, MAX_TRANSACTION_PARTS, MAX_VALUE_BYTES, Rejection,
};

/// Checks the length of a key.
///
/// # Errors
///
/// [`Rejection::KeySize`] if the key is empty or longer than [`MAX_KEY_BYTES`]. Not retryable.
#[inline]
pub fn check_key(key: &[u8]) -> Result<(), Rejection> {
    if key.is_empty() || key.len() > MAX_KEY_BYTES {
        return Err(Rejection::KeySize { bytes: u32::try_from(key.len()).unwrap_or(u32::MAX) });
    }
    Ok(())
}

/// Checks the bounds of a span of keys. Each may be empty, or a key with a zero byte after it, as
/// in the bound of `..=key`.
///
/// # Errors
///
/// [`Rejection::KeySize`] if a bound is longer. Not retryable.
pub fn check_bounds(begin: &[u8], end: Option<&[u8]>) -> Result<(), Rejection> {
    let key_bytes = |bound: &[u8]| bound.strip_suffix(b"\0").unwrap_or(bound).len();
    let mut bounds = [Some(begin), end].into_iter().flatten();
    bounds.find(|bound| key_bytes(bound) > MAX_KEY_BYTES).map_or(Ok(()), check_key)
}

/// Checks the length of a value.
///
/// # Errors
///
/// [`Rejection::ValueSize`] if the value is longer than [`MAX_VALUE_BYTES`]. Not retryable.
pub fn check_value(value: &[u8]) -> Result<(), Rejection> {
    if value.len() > MAX_VALUE_BYTES {
        return Err(Rejection::value_size(value.len()));
    }
    Ok(())
}

/// Checks the number of a transaction's conditions and writes, and their total size.
///
/// # Errors
///
/// [`Rejection::CommitSize`] beyond [`MAX_TRANSACTION_PARTS`] or [`MAX_TRANSACTION_BYTES`]. Not
/// retryable.
pub fn check_transaction_size(parts: usize, bytes: usize) -> Result<(), Rejection> {
    if parts > MAX_TRANSACTION_PARTS || bytes > MAX_TRANSACTION_BYTES {
        return Err(Rejection::commit_size(parts, bytes));
    }
    Ok(())
}
