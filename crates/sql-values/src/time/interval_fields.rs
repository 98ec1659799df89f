//! The fields to which the type of an interval is restricted, as in `interval day to second`.

use super::unit::Unit;

// PostgreSQL's bits for the fields. Drivers read them from the modifier of a column.
const MONTH: i32 = 1 << 1;
const YEAR: i32 = 1 << 2;
const DAY: i32 = 1 << 3;
const HOUR: i32 = 1 << 10;
const MINUTE: i32 = 1 << 11;
const SECOND: i32 = 1 << 12;

/// A range of fields. Only its last field limits a value: `interval hour` keeps years and days.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntervalFields {
    /// Its words in SQL.
    pub name: &'static str,
    /// The first number of the type's modifier.
    pub bits: i32,
    pub(crate) last: Unit,
}

impl IntervalFields {
    /// The fields of an interval without a restriction.
    pub const ALL: Self = Self::new("", 0x7fff, Unit::SECOND);

    pub(super) const MINUTE_TO_SECOND: Self =
        Self::new("minute to second", MINUTE | SECOND, Unit::SECOND);

    /// The ranges that have a name. A name comes before those with which it begins.
    pub const NAMED: [Self; 13] = [
        Self::new("year to month", YEAR | MONTH, Unit::MONTH),
        Self::new("day to hour", DAY | HOUR, Unit::HOUR),
        Self::new("day to minute", DAY | HOUR | MINUTE, Unit::MINUTE),
        Self::new("day to second", DAY | HOUR | MINUTE | SECOND, Unit::SECOND),
        Self::new("hour to minute", HOUR | MINUTE, Unit::MINUTE),
        Self::new("hour to second", HOUR | MINUTE | SECOND, Unit::SECOND),
        Self::MINUTE_TO_SECOND,
        Self::new("year", YEAR, Unit::YEAR),
        Self::new("month", MONTH, Unit::MONTH),
        Self::new("day", DAY, Unit::DAY),
        Self::new("hour", HOUR, Unit::HOUR),
        Self::new("minute", MINUTE, Unit::MINUTE),
        Self::new("second", SECOND, Unit::SECOND),
    ];

    const fn new(name: &'static str, bits: i32, last: Unit) -> Self {
        Self { name, bits, last }
    }

    pub(crate) fn with_bits(bits: i32) -> Option<Self> {
        Self::NAMED.into_iter().chain([Self::ALL]).find(|fields| fields.bits == bits)
    }

    /// Returns true if it includes the seconds, so that a precision may follow its name.
    pub fn has_seconds(self) -> bool {
        self.last == Unit::SECOND
    }
}
