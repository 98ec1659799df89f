//! The templates by which `to_char` writes times and numbers, and by which `to_timestamp`,
//! `to_date` and `to_number` read them. Names, signs and separators are those of the C locale.
//!
//! A template is a sequence of patterns, such as `YYYY` or `9`, and of literal characters. Times
//! and numbers have their own patterns, each with a module for writing and one for reading.

mod literals;
mod number_patterns;
mod number_reading;
mod number_writing;
mod spelling;
mod time_fields;
mod time_patterns;
mod time_reading;
mod time_writing;

pub(crate) use number_reading::read_number;
pub(crate) use number_writing::{Number, write_number};
pub(crate) use time_fields::Reading;
pub(crate) use time_reading::read_time;
pub(crate) use time_writing::{write_interval, write_timestamp};
