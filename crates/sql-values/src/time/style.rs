//! The settings `DateStyle` and `IntervalStyle`. Each is displayed as `SHOW` gives it.

use std::fmt;

/// The output format of dates and timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateFormat {
    /// `2024-03-17 08:30:00+01`
    Iso,
    /// `03/17/2024 08:30:00 CET`
    Sql,
    /// `Sun Mar 17 08:30:00 2024 CET`, and `03-17-2024` for a date.
    Postgres,
    /// `17.03.2024 08:30:00 CET`
    German,
}

/// The meaning of an input such as `01/02/03`. The formats `SQL` and `Postgres` follow it too.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DateOrder {
    /// Month, day, year.
    #[default]
    Mdy,
    /// Day, month, year.
    Dmy,
    /// Year, month, day. The output is that of `Mdy`.
    Ymd,
}

/// The setting `DateStyle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DateStyle {
    /// It does not affect the input.
    pub format: DateFormat,
    /// It does not affect the formats `ISO` and `German`.
    pub order: DateOrder,
}

impl DateStyle {
    /// `ISO, MDY`.
    pub const DEFAULT: Self = Self { format: DateFormat::Iso, order: DateOrder::Mdy };

    /// Parses a format, an order, or both. A part that is left out keeps its `present` value, but
    /// `German` implies `DMY`. Returns `None` for an unknown word or a contradiction.
    pub fn parse(value: &str, present: Self) -> Option<Self> {
        let (mut format, mut order, mut fallback) = (None, None, present);
        for word in value.to_ascii_lowercase().split([',', ' ', '\t', '"']) {
            match word {
                "" => {}
                "default" => fallback = Self::DEFAULT,
                "iso" => choose(&mut format, DateFormat::Iso)?,
                "sql" => choose(&mut format, DateFormat::Sql)?,
                "german" => choose(&mut format, DateFormat::German)?,
                "ymd" => choose(&mut order, DateOrder::Ymd)?,
                "dmy" => choose(&mut order, DateOrder::Dmy)?,
                "mdy" | "us" => choose(&mut order, DateOrder::Mdy)?,
                _ if word.starts_with("postgres") => choose(&mut format, DateFormat::Postgres)?,
                _ if word.starts_with("euro") => choose(&mut order, DateOrder::Dmy)?,
                _ if word.starts_with("noneuro") => choose(&mut order, DateOrder::Mdy)?,
                _ => return None,
            }
        }
        if format == Some(DateFormat::German) {
            fallback.order = DateOrder::Dmy;
        }
        Some(Self {
            format: format.unwrap_or(fallback.format),
            order: order.unwrap_or(fallback.order),
        })
    }
}

/// Returns `None` if another choice was already made.
fn choose<T: Copy + PartialEq>(chosen: &mut Option<T>, choice: T) -> Option<()> {
    (*chosen.get_or_insert(choice) == choice).then_some(())
}

impl fmt::Display for DateStyle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format = match self.format {
            DateFormat::Iso => "ISO",
            DateFormat::Sql => "SQL",
            DateFormat::Postgres => "Postgres",
            DateFormat::German => "German",
        };
        let order = match self.order {
            DateOrder::Mdy => "MDY",
            DateOrder::Dmy => "DMY",
            DateOrder::Ymd => "YMD",
        };
        write!(f, "{format}, {order}")
    }
}

/// The setting `IntervalStyle`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntervalStyle {
    /// `3 days 04:05:06`
    Postgres,
    /// `@ 3 days 4 hours 5 mins 6 secs`
    PostgresVerbose,
    /// `3 4:05:06`. In an input, a leading minus applies to all fields if no other one has a sign.
    SqlStandard,
    /// `P3DT4H5M6S`
    Iso8601,
}

impl IntervalStyle {
    /// Returns the style with a name, in any case.
    pub fn parse(value: &str) -> Option<Self> {
        [Self::Postgres, Self::PostgresVerbose, Self::SqlStandard, Self::Iso8601]
            .into_iter()
            .find(|style| style.to_string().eq_ignore_ascii_case(value))
    }
}

impl fmt::Display for IntervalStyle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Postgres => "postgres",
            Self::PostgresVerbose => "postgres_verbose",
            Self::SqlStandard => "sql_standard",
            Self::Iso8601 => "iso_8601",
        })
    }
}
