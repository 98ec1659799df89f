//! The calendar, time zones and intervals, on which the types of dates and times rest.
//!
//! ```text
//! text ── words ─┬─ input ─────────── calendar, clock, zone ── output ── text
//!                └─ interval_input ── interval ──────── interval_output ── text
//! ```
//!
//! The [styles](DateStyle) of a session choose among the forms of these texts.

mod abbreviations;
pub mod calendar;
pub(crate) mod clock;
pub(crate) mod input;
mod interval;
mod interval_fields;
mod interval_input;
mod interval_output;
pub(crate) mod keywords;
pub(crate) mod output;
mod style;
mod unit;
pub(crate) mod words;
mod zone;
mod zone_setting;
mod zoned_time;

pub use interval::Interval;
pub use interval_fields::IntervalFields;
pub use style::{DateFormat, DateOrder, DateStyle, IntervalStyle};
pub(crate) use unit::Unit;
pub use zone::{LocalTime, Zone};
pub use zone_setting::ZoneSetting;
pub use zoned_time::ZonedTime;
