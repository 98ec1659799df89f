//! The lifetimes and dates of tokens, certificates and keys.

use std::time::{Duration, SystemTime};

/// 365.25 days, as in `1y`.
pub(crate) const YEAR: Duration = Duration::from_hours(8766);

const MAX_LIFETIME: Duration = YEAR.saturating_mul(100);

/// The end of the year 9999, which is the last date that RFC 3339 can express.
const LAST_DATE_S: u64 = 253_402_300_799;

/// Parses a duration with a unit, such as `90d`.
pub(crate) fn parse(text: &str) -> Result<Duration, String> {
    // `30M` would mean months to the parser, and minutes in `palisade bench`.
    if text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M") {
        return Err("M is ambiguous: write min or months".to_owned());
    }
    match humantime::parse_duration(&text.to_lowercase()) {
        Ok(lifetime) if (Duration::from_secs(1)..=MAX_LIFETIME).contains(&lifetime) => Ok(lifetime),
        _ => Err("write a duration from 1s to 100y with its unit, such as 12h or 90d".to_owned()),
    }
}

/// Returns a time in microseconds since the Unix epoch, or 0 for an earlier one.
pub(crate) fn unix_us(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

/// Formats a time such as `2031-05-17T09:30:00Z`.
pub(crate) fn date(unix_us: u64) -> String {
    let since = Duration::from_secs((unix_us / 1_000_000).min(LAST_DATE_S));
    humantime::format_rfc3339_seconds(SystemTime::UNIX_EPOCH + since).to_string()
}

/// Describes the end of a lifetime.
pub(crate) fn expiry(expires_us: Option<u64>) -> String {
    match expires_us {
        None => "never expires".to_owned(),
        Some(us) if us <= unix_us(SystemTime::now()) => format!("expired at {}", date(us)),
        Some(us) => format!("expires at {}", date(us)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lifetime_needs_a_clear_unit_and_has_limits() {
        assert_eq!(parse("90D"), Ok(Duration::from_hours(90 * 24)));
        assert_eq!(parse("100y"), Ok(MAX_LIFETIME));
        for text in ["", "90", "0s", "-1d", "30M", "101y", "5ms"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn any_time_has_a_date() {
        assert_eq!([date(0), date(u64::MAX)], ["1970-01-01T00:00:00Z", "9999-12-31T23:59:59Z"]);
    }
}
