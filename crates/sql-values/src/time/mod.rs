//! The calendar, time zones and intervals, on which the types of dates and times rest.

pub mod calendar;
mod interval;
mod zone;

pub use interval::{Interval, Unit};
pub use zone::Zone;
