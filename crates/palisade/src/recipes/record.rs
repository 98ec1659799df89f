//! The values of the recipes' rows: a version byte, then fields in a fixed order.
//!
//! A number has 8 bytes, big-endian. A string of bytes follows its length, which is a number. A
//! flag has one byte.

use palisade_client::{Bytes, ClientError, MAX_VALUE_BYTES, Timestamp};

use super::error::RecipeError;

const VERSION: u8 = 1;

/// Encodes a value.
#[derive(Debug)]
pub(super) struct RecordWriter(Vec<u8>);

impl RecordWriter {
    pub(super) fn new() -> Self {
        Self(vec![VERSION])
    }

    pub(super) fn number(mut self, number: u64) -> Self {
        self.0.extend_from_slice(&number.to_be_bytes());
        self
    }

    pub(super) fn flag(mut self, flag: bool) -> Self {
        self.0.push(flag.into());
        self
    }

    pub(super) fn timestamp(self, ts: Timestamp) -> Self {
        self.number(ts.to_bits())
    }

    pub(super) fn bytes(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self = self.number(bytes.as_ref().len() as u64);
        self.0.extend_from_slice(bytes.as_ref());
        self
    }

    pub(super) fn finish(self) -> Bytes {
        self.0.into()
    }
}

/// Decodes a value. Each call returns `None` if the value ends too early.
#[derive(Debug)]
pub(super) struct RecordReader(Bytes);

impl RecordReader {
    /// Decodes the value of the row `key` with `fields`, which must read all of it.
    pub(super) fn decode<T>(
        key: &[u8],
        value: &Bytes,
        fields: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Result<T, RecipeError> {
        let mut reader = Self(value.clone());
        let version = reader.take(1).filter(|version| version[0] == VERSION);
        let decoded = version.and_then(|_| fields(&mut reader)).filter(|_| reader.0.is_empty());
        decoded.ok_or_else(|| RecipeError::invalid_row(key))
    }

    pub(super) fn number(&mut self) -> Option<u64> {
        Some(u64::from_be_bytes(*self.take(8)?.first_chunk()?))
    }

    pub(super) fn flag(&mut self) -> Option<bool> {
        Some(self.take(1)?[0]).filter(|byte| *byte <= 1).map(|byte| byte == 1)
    }

    pub(super) fn timestamp(&mut self) -> Option<Timestamp> {
        self.number().map(Timestamp::from_bits)
    }

    pub(super) fn bytes(&mut self) -> Option<Bytes> {
        let length = usize::try_from(self.number()?).ok()?;
        self.take(length)
    }

    pub(super) fn text(&mut self) -> Option<String> {
        String::from_utf8(self.bytes()?.into()).ok()
    }

    fn take(&mut self, length: usize) -> Option<Bytes> {
        (length <= self.0.len()).then(|| self.0.split_to(length))
    }
}

/// Checks that a payload fits in a row of its own.
pub(super) fn check_payload(payload: &[u8]) -> Result<(), RecipeError> {
    if payload.len() > MAX_VALUE_BYTES {
        let reason = format!("it has {} bytes, and may have {MAX_VALUE_BYTES}", payload.len());
        return Err(RecipeError::invalid_argument("the payload", reason));
    }
    Ok(())
}

/// Returns a random number from the operating system, for ids that no other process has.
pub(super) fn random_id() -> Result<u64, ClientError> {
    getrandom::u64().map_err(|error| ClientError::NoEntropy(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode(value: &[u8]) -> Result<(u64, String), RecipeError> {
        let value = Bytes::copy_from_slice(value);
        RecordReader::decode(b"key", &value, |fields| Some((fields.number()?, fields.text()?)))
    }

    #[test]
    fn record_keeps_its_bytes_and_refuses_others() {
        let value = RecordWriter::new().number(7).bytes("ab").finish();
        assert_eq!(value, b"\x01\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\x02ab"[..]);
        assert_eq!(decode(&value), Ok((7, "ab".to_owned())));

        let invalid = Err(RecipeError::invalid_row(b"key"));
        (0..value.len()).for_each(|length| assert_eq!(decode(&value[..length]), invalid));
        assert_eq!(decode(&[&value[..], b"c"].concat()), invalid);
        assert_eq!(decode(&[b"\x02", &value[1..]].concat()), invalid);
    }
}
