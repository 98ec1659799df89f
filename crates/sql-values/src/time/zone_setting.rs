//! The values of the setting `TimeZone`.

use super::{
    calendar::SECOND_US,
    interval::Interval,
    interval_fields::IntervalFields,
    style::IntervalStyle,
    zone::{Zone, format_offset},
};
use crate::error::{Error, Result};

/// A valid value of the setting `TimeZone`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneSetting {
    /// The zone of the session.
    pub zone: Zone,
    /// The text that `SHOW` gives. It is parsed as the same zone.
    pub shown: String,
}

impl ZoneSetting {
    /// Parses a name such as `Europe/Rome`, a rule of POSIX, a number of hours east of Greenwich,
    /// or an offset such as `INTERVAL '+05:30' HOUR TO MINUTE`. Abbreviations are not valid here.
    ///
    /// # Errors
    ///
    /// `22023` for another value, and the errors of the input of an interval.
    pub fn parse(value: &str) -> Result<Self> {
        if let Some(constant) = value.to_ascii_lowercase().strip_prefix("interval") {
            let Interval { months: 0, days: 0, micros } = parse_constant(constant, value)? else {
                return Err(invalid(value));
            };
            return Self::fixed(micros / SECOND_US);
        }
        if let Ok(hours) = value.trim_ascii_start().parse::<f64>()
            && hours.is_finite()
        {
            return Self::fixed((hours * 3600.0) as i64);
        }
        let zone = Zone::named(value).map_err(|_| invalid(value))?;
        let shown = zone.name().map_or_else(|| value.to_ascii_uppercase(), str::to_owned);
        Ok(Self { zone, shown })
    }

    /// An offset is shown as a rule of POSIX, which has the opposite sign: `<+02>-02`.
    fn fixed(east_s: i64) -> Result<Self> {
        let zone = Zone::fixed(east_s)?;
        let name = format_offset(east_s);
        let opposite_sign = if east_s < 0 { '+' } else { '-' };
        Ok(Self { zone, shown: format!("<{name}>{opposite_sign}{}", &name[1..]) })
    }
}

/// Parses the quoted text and the fields that follow the word `interval` in a value.
fn parse_constant(constant: &str, value: &str) -> Result<Interval> {
    let quoted = constant.trim_ascii_start().strip_prefix('\'');
    let (text, rest) =
        quoted.and_then(|quoted| quoted.split_once('\'')).ok_or_else(|| invalid(value))?;
    let name = Vec::from_iter(rest.split_ascii_whitespace()).join(" ");
    let mut known = IntervalFields::NAMED.into_iter().chain([IntervalFields::ALL]);
    let fields = known.find(|fields| fields.name == name).ok_or_else(|| invalid(value))?;
    let interval = Interval::parse(&text.to_ascii_uppercase(), fields, IntervalStyle::Postgres)?;
    Ok(interval.truncated(fields.last))
}

fn invalid(value: &str) -> Error {
    error!(InvalidParameter, "invalid value for parameter \"TimeZone\": \"{value}\"")
}
