//! Values that serde encodes.

use palisade_client::{Bytes, Cause};
use palisade_wire::PostcardError;
use serde::{Serialize, de::DeserializeOwned};

use super::{stable_name::StableName, value::Value};

/// Makes a type with serde's traits a [`Value`] with a [`StableName`]. Needs the feature `serde`.
///
/// A write decodes the bytes once before it stores them. So a value that can't be read back, such
/// as an `f64` of NaN in JSON, fails at once. Writes and reads fail with
/// [`ClientError::InvalidRow`](crate::ClientError::InvalidRow), which has the key and serde's
/// error.
///
/// # Examples
///
/// ```
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct User {
///     name: String,
/// }
///
/// impl palisade::SerdeValue for User {
///     const NAME: &str = "User";
/// }
///
/// let db = palisade::open_blocking("mem:")?;
/// let users: palisade::Table<u64, User, _> = palisade::Table::open(&db, "users")?;
/// users.put(7, &User { name: "ann".into() })?;
/// assert_eq!(users.get(7)?.unwrap().name, "ann");
/// # Ok::<(), palisade::Error>(())
/// ```
pub trait SerdeValue: Serialize + DeserializeOwned {
    /// The name that a table records, together with the format. Keep it as long as the type can
    /// read the stored rows.
    const NAME: &str;

    /// The format of the stored bytes.
    const FORMAT: SerdeFormat = SerdeFormat::Json;
}

/// The format of a [`SerdeValue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SerdeFormat {
    /// JSON. Other programs can read it, and a type may gain fields that have defaults. A float
    /// that is not finite becomes `null`, so it is read as `None` within an `Option`.
    Json,
    /// Version 1 of postcard's format. It is compact, and has no field names: the fields of a type
    /// can't change. If fields or variants change places, rows are misread without an error.
    Postcard,
}

impl SerdeFormat {
    fn serialize(self, value: &impl Serialize) -> Result<Vec<u8>, Cause> {
        match self {
            Self::Json => serde_json::to_vec(value).map_err(Cause::new),
            Self::Postcard => postcard::to_vec(value).map_err(Cause::new),
        }
    }

    fn deserialize<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<T, Cause> {
        match self {
            Self::Json => serde_json::from_slice(bytes).map_err(Cause::new),
            Self::Postcard => match postcard::take_from_bytes(bytes) {
                Ok((value, [])) => Ok(value),
                Ok((_, rest)) => Err(Cause::new(format!("{} bytes follow the value", rest.len()))),
                Err(error) => Err(Cause::new(PostcardError::from(error))),
            },
        }
    }
}

impl SerdeValue for serde_json::Value {
    const NAME: &str = "Value";
}

impl<T: SerdeValue> StableName for T {
    fn stable_name() -> String {
        match T::FORMAT {
            SerdeFormat::Json => format!("Json<{}>", T::NAME),
            SerdeFormat::Postcard => format!("Postcard<{}>", T::NAME),
        }
    }
}

impl<T: SerdeValue> Value for T {
    fn to_bytes(&self) -> Bytes {
        self.encode_stored().expect("the value can be encoded")
    }

    fn from_bytes(bytes: Bytes) -> Option<Self> {
        Self::decode_stored(bytes).ok()
    }

    fn encode_stored(&self) -> Result<Bytes, Cause> {
        let bytes = T::FORMAT.serialize(self)?;
        match T::FORMAT.deserialize::<T>(&bytes) {
            Ok(_) => Ok(bytes.into()),
            Err(cause) => Err(Cause::new(format!("its encoding can't be read back: {cause}"))),
        }
    }

    fn decode_stored(bytes: Bytes) -> Result<Self, Option<Cause>> {
        T::FORMAT.deserialize(&bytes).map_err(Some)
    }
}
