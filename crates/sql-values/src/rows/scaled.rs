//! Stored numbers, as the programs of scans compare and add them.

use bigdecimal::ToPrimitive;

use crate::{
    decimal,
    types::{Storage, Type, Value},
};

/// Returns true if a row stores a value of this type as an integer, and not with a length.
pub fn is_stored_as_integer(ty: Type) -> bool {
    matches!(ty.declaration().storage, Storage::Integer | Storage::Rank)
}

/// `digits` divided by ten to the power of `scale`.
#[derive(Clone, Copy, Debug)]
pub struct ScaledDigits {
    /// 1250 for `12.50`.
    pub digits: i128,
    /// 2 for `12.50`.
    pub scale: u8,
}

impl ScaledDigits {
    /// Returns those of an integer or a finite `numeric`, if they fit.
    pub fn of(value: &Value) -> Option<Self> {
        match value {
            Value::Int(_) | Value::Named(..) => Some(Self { digits: value.int().into(), scale: 0 }),
            Value::Numeric(number) => {
                let number = number.big();
                let (digits, scale) = number.as_bigint_and_scale();
                Some(Self { digits: digits.to_i128()?, scale: scale.try_into().ok()? })
            }
            _ => None,
        }
    }

    /// Returns it as a `numeric`.
    pub fn to_numeric(self) -> Value {
        decimal::scaled(self.digits, self.scale.into()).into()
    }
}
