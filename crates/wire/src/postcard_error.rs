//! Says in words why postcard could not decode a value.

use std::{convert::Infallible, fmt};

use postcard::{DecodeError, DeserializerError, UnexpectedEnd};

/// The error of postcard's functions that decode a slice.
pub(crate) type SliceError = DeserializerError<UnexpectedEnd, Infallible>;

/// Why bytes are no value in postcard's format. The errors of postcard show only their names.
///
/// ```
/// # use palisade_wire::PostcardError;
/// let error = postcard::from_bytes::<u32>(&[0x80]).unwrap_err();
/// assert_eq!(PostcardError::from(error).to_string(), "the bytes end within a value");
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PostcardError(&'static str);

impl From<SliceError> for PostcardError {
    fn from(error: SliceError) -> Self {
        Self(match error {
            SliceError::Decode(DecodeError::Pop(_)) => "the bytes end within a value",
            SliceError::Decode(DecodeError::BadVarint) => "an integer is too large for its type",
            SliceError::Decode(DecodeError::BadBool) => "a boolean is neither 0 nor 1",
            SliceError::Decode(DecodeError::BadOption) => "the tag of an option is neither 0 nor 1",
            SliceError::Decode(DecodeError::BadUtf8 | DecodeError::BadChar) => {
                "a text is not valid UTF-8"
            }
            SliceError::UnsupportedDeserAny
            | SliceError::UnsupportedDeserIdent
            | SliceError::UnsupportedDeserIgnoredAny => {
                "the type needs a format that describes itself, which postcard is not"
            }
            _ => "the bytes are no value of the type",
        })
    }
}

impl fmt::Display for PostcardError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }
}

impl std::error::Error for PostcardError {}
