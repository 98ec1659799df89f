//! Time zones: the names of the IANA, rules in the notation of POSIX, and abbreviations.

use std::sync::Arc;

use jiff::{
    Timestamp,
    tz::{AmbiguousOffset, Offset, TimeZone, TimeZoneDatabase},
};

use super::{
    abbreviations,
    calendar::{self, CYCLE_DAYS, DAY_US, SECOND_US, UNIX_EPOCH_US, is_finite},
    clock::{Clock, write_padded},
    interval::Interval,
};
use crate::error::{Result, unsupported};

/// When daylight saving time begins and ends, if a rule of POSIX does not state it.
const USUAL_CHANGES: &str = ",M3.2.0,M11.1.0";

/// This also bounds the length of an abbreviation.
const MAX_RULE_BYTES: usize = 255;

/// The only abbreviation with a changing offset that the database of the IANA still uses.
const MOSCOW_TIME: &str = "MSK";

/// A fixed offset from UTC, or the rules by which the offset of a place changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Zone {
    rules: TimeZone,
    kind: Kind,
}

/// The time that a zone keeps for a part of the year.
#[derive(Clone, Debug)]
pub struct LocalTime {
    /// Its short name, such as `CEST`.
    pub abbreviation: String,
    /// East of Greenwich.
    pub offset: Interval,
    /// True in summer.
    pub is_daylight_saving: bool,
}

impl LocalTime {
    fn of(rules: &TimeZone, utc_us: i64) -> Self {
        let info = rules.to_offset_info(instant(utc_us));
        let micros = i64::from(info.offset().seconds()) * SECOND_US;
        Self {
            abbreviation: info.abbreviation().to_owned(),
            offset: Interval { months: 0, days: 0, micros },
            is_daylight_saving: info.dst().is_dst(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Kind {
    /// The rules know the abbreviations.
    Named,
    /// An offset or a rule of POSIX, whose abbreviations may be ones that `jiff` refuses.
    Custom { standard: Arc<str>, daylight: Arc<str> },
    /// The standard time of the rules, also while Moscow had daylight saving time.
    MoscowTime,
}

impl Zone {
    /// The zone without an offset.
    pub const UTC: Self = Self { rules: TimeZone::UTC, kind: Kind::Named };

    /// Returns the zone with a fixed offset.
    ///
    /// # Errors
    ///
    /// `0A000` from 26 hours on, and `22023` from a week on.
    pub fn fixed(east_s: i64) -> Result<Self> {
        if east_s.unsigned_abs() >= 7 * 24 * 3600 {
            fail!(InvalidParameter, "UTC timezone offset is out of range");
        }
        let Ok(offset) = Offset::from_seconds(east_s as i32) else {
            return unsupported("a time zone with an offset of 26 hours or more");
        };
        let name: Arc<str> = format_offset(east_s).into();
        let kind = Kind::Custom { standard: name.clone(), daylight: name };
        Ok(Self { rules: TimeZone::fixed(offset), kind })
    }

    /// Looks up a name of the IANA or a rule of POSIX, in which `+02` lies west of Greenwich.
    ///
    /// # Errors
    ///
    /// `22023` if it is neither.
    pub fn named(name: &str) -> Result<Self> {
        // The zones of the system could differ between nodes.
        if let Ok(rules) = TimeZoneDatabase::bundled().get(name) {
            return Ok(Self { rules, kind: Kind::Named });
        }
        Some(name)
            .filter(|rule| rule.len() <= MAX_RULE_BYTES)
            .and_then(|rule| Self::of_posix_rule(&rule.to_ascii_uppercase()))
            .ok_or_else(|| error!(InvalidParameter, "time zone \"{name}\" not recognized"))
    }

    /// Parses a rule such as `UTC+3`, `<+0530>-5:30` or `CET-1CEST,M3.5.0,M10.5.0/3`.
    fn of_posix_rule(mut rule: &str) -> Option<Self> {
        let standard = take_abbreviation(&mut rule)?.into();
        let offset = take_offset(&mut rule);
        let daylight = take_abbreviation(&mut rule)?;
        let plain_rule = if daylight.is_empty() {
            format!("STD{offset}{rule}")
        } else {
            let changes = if rule.contains(',') { "" } else { USUAL_CHANGES };
            format!("STD{offset}DST{rule}{changes}")
        };
        let kind = Kind::Custom { standard, daylight: daylight.into() };
        Some(Self { rules: TimeZone::posix(&plain_rule).ok()?, kind })
    }

    /// Looks up an abbreviation in lower case.
    pub(crate) fn abbreviated(abbreviation: &str) -> Option<Self> {
        if let Some(minutes) = abbreviations::fixed_minutes(abbreviation) {
            return Some(Self::unnamed(minutes * 60));
        }
        let zone = Self::named(abbreviations::followed_zone(abbreviation)?).ok()?;
        let is_moscow = abbreviation.eq_ignore_ascii_case(MOSCOW_TIME);
        Some(if is_moscow { Self { kind: Kind::MoscowTime, ..zone } } else { zone })
    }

    /// Like [`Zone::fixed`] for an offset of less than a day, where no output needs its name.
    pub(crate) fn unnamed(east_s: i64) -> Self {
        let offset = Offset::from_seconds(east_s as i32).expect("it is less than a day");
        Self { rules: TimeZone::fixed(offset), kind: Kind::Named }
    }

    /// Like [`Zone::named`], but an abbreviation comes first.
    pub(crate) fn abbreviated_or_named(name: &str) -> Result<Self> {
        Self::abbreviated(&name.to_ascii_lowercase()).map_or_else(|| Self::named(name), Ok)
    }

    /// Makes `MSK` stand for its place, with the daylight saving time of that.
    pub(crate) fn with_daylight_saving(self) -> Self {
        if self.kind == Kind::MoscowTime { Self { kind: Kind::Named, ..self } } else { self }
    }

    /// Returns the name of each zone of the IANA, with its local time at some instant.
    pub fn all_at(utc_us: i64) -> Vec<(String, LocalTime)> {
        let database = TimeZoneDatabase::bundled();
        let described = database.available().filter_map(|name| {
            Some((name.to_string(), LocalTime::of(&database.get(name.as_str()).ok()?, utc_us)))
        });
        described.collect()
    }

    /// Returns each abbreviation that an input may have, with its meaning at some instant.
    pub fn abbreviations_at(utc_us: i64) -> Vec<LocalTime> {
        let mut all = Vec::new();
        for (minutes, standard, summer) in abbreviations::FIXED {
            let offset = Interval { months: 0, days: 0, micros: minutes * 60 * SECOND_US };
            all.extend(standard.iter().chain(*summer).map(|name| LocalTime {
                abbreviation: name.to_uppercase(),
                offset,
                is_daylight_saving: summer.contains(name),
            }));
        }
        for name in abbreviations::FOLLOWED.iter().flat_map(|(_, names)| *names) {
            let local = Self::abbreviated(name).map(|zone| LocalTime::of(&zone.rules, utc_us));
            all.extend(local.map(|local| LocalTime { abbreviation: name.to_uppercase(), ..local }));
        }
        all
    }

    /// Returns its name in the database of the IANA, if it has one.
    pub fn name(&self) -> Option<&str> {
        self.rules.iana_name().filter(|_| self.kind == Kind::Named)
    }

    /// Returns the seconds east of Greenwich.
    pub(crate) fn offset_s(&self, utc_us: i64) -> i64 {
        let instant = instant(utc_us);
        match self.kind {
            Kind::MoscowTime => self.moscow_offset(instant),
            _ => self.rules.to_offset(instant),
        }
        .seconds()
        .into()
    }

    /// Returns the latest meaning of `MSK`, or its first one.
    fn moscow_offset(&self, instant: Timestamp) -> Offset {
        let present = self.rules.to_offset_info(instant);
        if present.abbreviation() == MOSCOW_TIME {
            return present.offset();
        }
        let mut changes = self.rules.preceding(instant).chain(self.rules.following(instant));
        let found = changes.find(|change| change.abbreviation() == MOSCOW_TIME);
        found.map_or(present.offset(), |change| change.offset())
    }

    pub(crate) fn abbreviation(&self, utc_us: i64) -> String {
        let info = self.rules.to_offset_info(instant(utc_us));
        match &self.kind {
            Kind::Custom { daylight, .. } if info.dst().is_dst() => daylight.to_string(),
            Kind::Custom { standard, .. } => standard.to_string(),
            Kind::Named | Kind::MoscowTime => info.abbreviation().to_owned(),
        }
    }

    pub(crate) fn to_local(&self, utc_us: i64) -> i64 {
        if is_finite(utc_us) { utc_us + self.offset_s(utc_us) * SECOND_US } else { utc_us }
    }

    /// Returns the timestamp of a local day and time. Only the result must lie within the range.
    pub(crate) fn resolve(&self, days: i64, time_us: i64) -> Result<i64> {
        let local_us = days.saturating_mul(DAY_US).saturating_add(time_us);
        // An overflow must not be taken for an infinity.
        self.to_utc(local_us.clamp(i64::MIN + 1, i64::MAX - 1))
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
            self.rules.to_ambiguous_timestamp(local).offset();
        let with_offset = |east_s: i64| local_us.saturating_sub(east_s * SECOND_US);
        let mut utc_us = with_offset(offset.seconds().into());
        if self.kind == Kind::MoscowTime {
            utc_us = with_offset(self.offset_s(utc_us));
        }
        calendar::timestamp(0, utc_us)
    }
}

/// Takes a name in angle brackets, or all up to the next offset or comma.
fn take_abbreviation<'a>(rule: &mut &'a str) -> Option<&'a str> {
    let (name, rest) = match rule.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>')?,
        None => {
            let end = rule.find(|character| matches!(character, '0'..='9' | '+' | '-' | ','));
            rule.split_at(end.unwrap_or(rule.len()))
        }
    };
    *rule = rest;
    Some(name)
}

fn take_offset<'a>(rule: &mut &'a str) -> &'a str {
    let end = rule.find(|character| !matches!(character, '0'..='9' | '+' | '-' | ':'));
    let (offset, rest) = rule.split_at(end.unwrap_or(rule.len()));
    *rule = rest;
    offset
}

/// Returns a time before the year 2800 at which every zone has the same offset.
fn instant(time_us: i64) -> Timestamp {
    let cycle_us = CYCLE_DAYS * DAY_US;
    let near_us = if time_us > cycle_us { cycle_us + time_us % cycle_us } else { time_us };
    Timestamp::from_second((near_us - UNIX_EPOCH_US).div_euclid(SECOND_US))
        .unwrap_or(Timestamp::MIN)
}

/// Formats an offset as `+02`, `-03:30` or `+00:53:28`.
pub(super) fn format_offset(east_s: i64) -> String {
    let Clock { hours, minutes, seconds, .. } = Clock::of(east_s * SECOND_US);
    let mut text = String::from(if east_s < 0 { '-' } else { '+' });
    write_padded(hours, 2, &mut text);
    if minutes != 0 || seconds != 0 {
        text.push(':');
        write_padded(minutes, 2, &mut text);
    }
    if seconds != 0 {
        text.push(':');
        write_padded(seconds, 2, &mut text);
    }
    text
}
