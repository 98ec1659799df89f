//! Time zones.

use jiff::{
    Timestamp,
    tz::{AmbiguousOffset, Offset, TimeZone},
};

use super::calendar::{self, CYCLE_DAYS, DAY_US, SECOND_US, UNIX_EPOCH_US, is_finite};
use crate::error::Result;

/// Common abbreviations, with their hours east of Greenwich.
const ABBREVIATIONS: [(&str, i8); 13] = [
    ("z utc gmt wet", 0),
    ("cet met bst", 1),
    ("cest eet", 2),
    ("eest msk", 3),
    ("jst kst", 9),
    ("aest", 10),
    ("aedt", 11),
    ("edt ast", -4),
    ("est cdt", -5),
    ("cst mdt", -6),
    ("mst pdt", -7),
    ("pst", -8),
    ("hst", -10),
];

/// A fixed offset from UTC, or the rules by which the offset of a place changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone(TimeZone);

impl Zone {
    /// The zone without an offset.
    pub const UTC: Self = Self(TimeZone::UTC);

    /// Returns the zone with a fixed offset, which must be less than 16 hours.
    pub fn fixed(east_s: i64) -> Result<Self> {
        let offset = i32::try_from(east_s).ok().and_then(|it| Offset::from_seconds(it).ok());
        match offset {
            Some(offset) if east_s.abs() < 16 * 3600 => Ok(Self(TimeZone::fixed(offset))),
            _ => fail!(InvalidZoneOffset, "time zone displacement out of range"),
        }
    }

    /// Looks up a name of the IANA or a rule of POSIX, in which `+02` lies west of Greenwich.
    pub fn named(name: &str) -> Result<Self> {
        let posix = |_| TimeZone::posix(name);
        let offset = |_| TimeZone::posix(&format!("UTC{name}"));
        // The zones of the system could differ between nodes.
        let found = jiff::tz::TimeZoneDatabase::bundled().get(name).or_else(posix).or_else(offset);
        found.map(Self).map_err(|_| error!(InvalidParameter, "time zone \"{name}\" not recognized"))
    }

    /// Like [`Zone::named`], but an abbreviation comes first.
    pub(crate) fn abbreviated_or_named(name: &str) -> Result<Self> {
        let has_name = |names: &str| names.split(' ').any(|it| it.eq_ignore_ascii_case(name));
        match ABBREVIATIONS.iter().find(|(names, _)| has_name(names)) {
            Some((_, hours)) => Self::fixed(i64::from(*hours) * 3600),
            None => Self::named(name),
        }
    }

    /// Returns its name in the database of the IANA, if it has one.
    pub fn name(&self) -> Option<&str> {
        self.0.iana_name()
    }

    /// Returns the seconds east of Greenwich.
    pub(crate) fn offset_s(&self, utc_us: i64) -> i64 {
        self.0.to_offset(instant(utc_us)).seconds().into()
    }

    pub(crate) fn abbreviation(&self, utc_us: i64) -> String {
        self.0.to_offset_info(instant(utc_us)).abbreviation().to_owned()
    }

    pub(crate) fn to_local(&self, utc_us: i64) -> i64 {
        if is_finite(utc_us) { utc_us + self.offset_s(utc_us) * SECOND_US } else { utc_us }
    }

    /// Takes the later of two possible times.
    pub(crate) fn to_utc(&self, local_us: i64) -> Result<i64> {
        if !is_finite(local_us) {
            return Ok(local_us);
        }
        let local = Offset::UTC.to_datetime(instant(local_us));
        let (AmbiguousOffset::Unambiguous { offset }
        | AmbiguousOffset::Gap { before: offset, .. }
        | AmbiguousOffset::Fold { after: offset, .. }) =
            self.0.to_ambiguous_timestamp(local).offset();
        calendar::timestamp(0, local_us - i64::from(offset.seconds()) * SECOND_US)
    }
}

/// Returns a time before the year 2800 at which every zone has the same offset.
fn instant(time_us: i64) -> Timestamp {
    let cycle_us = CYCLE_DAYS * DAY_US;
    let near_us = if time_us > cycle_us { cycle_us + time_us % cycle_us } else { time_us };
    Timestamp::from_second((near_us - UNIX_EPOCH_US).div_euclid(SECOND_US))
        .unwrap_or(Timestamp::MIN)
}
