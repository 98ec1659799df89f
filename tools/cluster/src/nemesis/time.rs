//! Lengths of time as people type them.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};
use toml::Value;

/// Limit on the digits of a duration. The library panics for some sums near 2^64 seconds.
const MAX_DIGITS: usize = 11;

const MAX_DURATION: Duration = Duration::from_hours(10 * 366 * 24);

/// Reads a duration with its unit, such as `250ms`, `1.5s` or `1h 30m`, of ten years at most.
///
/// # Errors
///
/// Returns a message that quotes the text.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    if text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M") {
        return Err(format!("M in {text:?} may be minutes or months: write the word"));
    }
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() <= MAX_DIGITS;
    match is_short.then(|| humantime::parse_duration(&text.to_lowercase())) {
        Some(Ok(duration)) if duration <= MAX_DURATION => Ok(duration),
        Some(Ok(_)) => Err(format!("{text:?} is longer than ten years")),
        _ => Err(format!("{text:?} is not a duration, such as \"250ms\" or \"1m 30s\"")),
    }
}

fn text_of(value: &Value) -> Result<&str, String> {
    value.as_str().ok_or_else(|| format!("{value} needs a unit and quotes, as in \"2s\""))
}

/// A length of time, or the time since the load began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Time(pub Duration);

impl Time {
    /// Returns a number of milliseconds.
    pub const fn from_ms(ms: u64) -> Self {
        Self(Duration::from_millis(ms))
    }

    /// Returns the length in seconds.
    pub fn seconds(self) -> f64 {
        self.0.as_secs_f64()
    }
}

impl TryFrom<Value> for Time {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        parse_duration(text_of(&value)?).map(Self)
    }
}

impl From<Time> for String {
    fn from(time: Time) -> Self {
        time.to_string()
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        humantime::format_duration(self.0).fmt(f)
    }
}

/// A length of time with a sign, such as `-1h`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "String")]
pub struct Offset {
    /// The length in microseconds.
    pub us: i64,
}

impl TryFrom<Value> for Offset {
    type Error = String;

    fn try_from(value: Value) -> Result<Self, String> {
        let text = text_of(&value)?.trim();
        let length = parse_duration(text.strip_prefix(['-', '+']).unwrap_or(text))?;
        let us = i64::try_from(length.as_micros()).expect("ten years fit");
        Ok(Self { us: if text.starts_with('-') { -us } else { us } })
    }
}

impl From<Offset> for String {
    fn from(Offset { us }: Offset) -> Self {
        let sign = if us < 0 { '-' } else { '+' };
        format!("{sign}{}", Time(Duration::from_micros(us.unsigned_abs())))
    }
}
