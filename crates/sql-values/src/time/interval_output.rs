//! Intervals as text, in the four styles of `IntervalStyle`.

use super::{clock::Clock, interval::Interval, style::IntervalStyle};

impl Interval {
    pub(crate) fn format(self, style: IntervalStyle) -> String {
        let fields = Fields {
            years: i64::from(self.months / 12),
            months: i64::from(self.months % 12),
            days: self.days.into(),
            time_us: self.micros,
            clock: Clock::of(self.micros),
        };
        match style {
            IntervalStyle::Postgres => fields.postgres(),
            IntervalStyle::PostgresVerbose => fields.verbose(),
            IntervalStyle::SqlStandard => fields.standard(),
            IntervalStyle::Iso8601 => fields.iso(),
        }
    }
}

/// The years and months have the same sign, and so have the fields of the clock.
struct Fields {
    years: i64,
    months: i64,
    days: i64,
    time_us: i64,
    clock: Clock,
}

fn plural(count: i64) -> &'static str {
    if count == 1 { "" } else { "s" }
}

impl Fields {
    /// Returns the seconds with their fraction, in microseconds.
    fn seconds_us(&self) -> i64 {
        Clock { hours: 0, minutes: 0, ..self.clock }.total_us()
    }

    /// A positive field has a sign if it follows a negative one: `-1 days +02:00:00`.
    fn postgres(&self) -> String {
        let mut text = String::new();
        let mut plus = "";
        for (count, unit) in [(self.years, "year"), (self.months, "mon"), (self.days, "day")] {
            if count != 0 {
                let sign = if count > 0 { plus } else { "" };
                text += &format!("{sign}{count} {unit}{} ", plural(count));
                plus = if count < 0 { "+" } else { "" };
            }
        }
        if self.time_us != 0 || text.is_empty() {
            text += if self.time_us < 0 { "-" } else { plus };
            self.clock.write(2, &mut text);
        } else {
            text.pop();
        }
        text
    }

    /// If the first field is negative, all are negated, and `ago` follows: `@ 1 day -2 hours ago`.
    fn verbose(&self) -> String {
        let Self { years, months, days, time_us, clock } = *self;
        let Some(first) = [years, months, days, time_us].into_iter().find(|count| *count != 0)
        else {
            return "@ 0".to_owned();
        };
        let mut text = String::from("@");
        let counts = [years, months, days, clock.hours, clock.minutes];
        for (count, unit) in counts.into_iter().zip(["year", "mon", "day", "hour", "min"]) {
            let count = count * first.signum();
            if count != 0 {
                text += &format!(" {count} {unit}{}", plural(count));
            }
        }
        if self.seconds_us() != 0 {
            text += if self.seconds_us() * first.signum() < 0 { " -" } else { " " };
            clock.write_seconds(1, &mut text);
            text += if clock.seconds.abs() == 1 && clock.micros == 0 { " sec" } else { " secs" };
        }
        text + if first < 0 { " ago" } else { "" }
    }

    /// The standard has years and months, or days and a time, with one sign. Any other interval
    /// has all fields, with three signs: `+1-2 -3 +4:05:06`.
    fn standard(&self) -> String {
        let Self { years, months, days, time_us, clock } = *self;
        let has_months = years != 0 || months != 0;
        let has_rest = days != 0 || time_us != 0;
        let year_month = format!("{}-{}", years.abs(), months.abs());
        let mut time = String::new();
        clock.write(1, &mut time);
        if has_months && has_rest || days.signum() * time_us.signum() < 0 {
            let sign = |count: i64| if count < 0 { '-' } else { '+' };
            return format!(
                "{}{year_month} {days:+} {}{time}",
                sign(years + months),
                sign(time_us)
            );
        }
        let minus = if years + months < 0 || time_us < 0 { "-" } else { "" };
        if has_months {
            format!("{minus}{year_month}")
        } else if days != 0 {
            format!("{days} {time}")
        } else if has_rest {
            format!("{minus}{time}")
        } else {
            "0".to_owned()
        }
    }

    fn iso(&self) -> String {
        let field = |count: i64, letter: char| {
            if count == 0 { String::new() } else { format!("{count}{letter}") }
        };
        let date =
            [field(self.years, 'Y'), field(self.months, 'M'), field(self.days, 'D')].concat();
        let mut time = field(self.clock.hours, 'H') + &field(self.clock.minutes, 'M');
        if self.seconds_us() != 0 || date.is_empty() && time.is_empty() {
            time += if self.seconds_us() < 0 { "-" } else { "" };
            self.clock.write_seconds(1, &mut time);
            time.push('S');
        }
        if time.is_empty() { format!("P{date}") } else { format!("P{date}T{time}") }
    }
}
