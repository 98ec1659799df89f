//! The stored formats of descriptors. The first byte of each has the number of its format.
//!
//! Programs run their own SQL engine over a cluster, so programs of several releases share the
//! descriptors of a database. Invariants:
//! - A program never uses a descriptor that it understands only in part.
//! - A descriptor stays readable for an older program until it needs a field that the program
//!   lacks.
//!
//! So a database keeps the format of release 4 as long as that can hold all its
//! descriptors and values, and then changes to the tagged format for good.

mod release_4;
mod tagged;
mod tags;

use bytes::Bytes;
use palisade_sql_values::error::{Error, Result};

use super::{descriptors::Object, properties::Properties};
pub use release_4::new_feature_of;
use tagged::{Malformed, Tagged};

/// A stored format of descriptors. Each value is their first byte.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Format {
    /// Fields by their positions. It has only the features of release 4.
    #[default]
    Release4 = 2,
    /// Fields by their tags, from cluster version 22 on.
    Tagged = 3,
}

/// A feature of a descriptor that the format of release 4 can't hold, as it is named in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewFeature(pub &'static str);

impl Format {
    /// Returns the format of a stored descriptor.
    ///
    /// # Errors
    ///
    /// `0A000` for a format of a later release, and `XX001` for any other.
    pub fn of(bytes: &[u8]) -> Result<Self> {
        match bytes.first() {
            Some(2) => Ok(Self::Release4),
            Some(3) => Ok(Self::Tagged),
            Some(4..) => Err(Malformed::UnknownTag.into()),
            _ => Err(Malformed::Damaged.into()),
        }
    }

    /// Returns the bytes of a descriptor, or the feature that this format can't hold.
    pub fn encode(self, object: &Object) -> Result<Bytes, NewFeature> {
        let mut bytes = vec![self as u8];
        match self {
            Self::Release4 => release_4::write(object, &mut bytes)?,
            Self::Tagged => object.write(&mut bytes),
        }
        Ok(bytes.into())
    }
}

/// Reads a descriptor of any format.
///
/// # Errors
///
/// `0A000` if it has a feature of a later release, and `XX001` if it is damaged.
pub fn decode(bytes: &[u8]) -> Result<Object> {
    Ok(match Format::of(bytes)? {
        Format::Release4 => release_4::read(&bytes[1..]).ok_or(Malformed::Damaged)?,
        Format::Tagged => Object::read(&bytes[1..])?,
    })
}

impl Properties {
    /// Returns their stored bytes.
    pub fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        self.write(&mut bytes);
        bytes.into()
    }

    /// Reads them. No bytes stand for the default. The errors are those of [`decode`].
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        Ok(Self::read(bytes)?)
    }
}

impl From<Malformed> for Error {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Damaged => error!(DataCorrupted, "the catalog is damaged"),
            Malformed::UnknownTag => error!(
                NotSupported,
                "the database uses a feature of a later release of Palisade: upgrade this program"
            ),
        }
    }
}

#[cfg(test)]
mod tests;
