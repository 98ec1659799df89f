//! The texts of values in each style. The expected texts are those of PostgreSQL 15.

use super::{ByteaOutput, ExtraFloatDigits, Style, Type, WithoutCatalog};
use crate::time::{DateStyle, IntervalStyle, ZoneSetting};

/// Reads a text and writes its value, both in one style.
fn restated(ty: Type, text: &str, style: &Style) -> String {
    let context = WithoutCatalog { style: style.clone(), now_us: 0 };
    ty.format_text(&ty.parse_text(text, &context).unwrap(), style).unwrap().into_owned()
}

fn style_of(zone: &str, dates: &str) -> Style {
    let zone = ZoneSetting::parse(zone).unwrap().zone;
    Style { zone, dates: DateStyle::parse(dates, DateStyle::DEFAULT).unwrap(), ..Style::DEFAULT }
}

#[test]
fn dates_are_written_in_their_format() {
    for (setting, date, timestamp) in [
        ("ISO, DMY", "0044-03-15 BC", "2024-07-01 08:30:00.5+02"),
        ("SQL, MDY", "03/15/0044 BC", "07/01/2024 08:30:00.5 CEST"),
        ("SQL, DMY", "15/03/0044 BC", "01/07/2024 08:30:00.5 CEST"),
        ("Postgres, YMD", "03-15-0044 BC", "Mon Jul 01 08:30:00.5 2024 CEST"),
        ("Postgres, DMY", "15-03-0044 BC", "Mon 01 Jul 08:30:00.5 2024 CEST"),
        ("German, MDY", "15.03.0044 BC", "01.07.2024 08:30:00.5 CEST"),
    ] {
        let style = style_of("Europe/Rome", setting);
        assert_eq!(style.dates.to_string(), setting);
        assert_eq!(restated(Type::Date, "0044-03-15 BC", &style), date);
        assert_eq!(restated(Type::Timestamptz, "2024-07-01 08:30:00.5", &style), timestamp);
    }
}

#[test]
fn dates_are_read_in_their_order() {
    for (order, expected) in [
        ("MDY", ["2003-01-02", "2003-02-01", "2003-02-01"]),
        ("DMY", ["2003-02-01", "2003-02-01", "2003-02-01"]),
        ("YMD", ["2001-02-03", "2001-02-03", "2003-02-01"]),
    ] {
        let read = |text| restated(Type::Date, text, &style_of("UTC", order));
        assert_eq!(["01/02/03", "01-Feb-03", "1 Feb 2003"].map(read), expected);
    }
}

#[test]
fn date_style_keeps_the_part_that_is_left_out() {
    let present = style_of("UTC", "SQL, YMD").dates;
    let shown = |value| DateStyle::parse(value, present).map(|style| style.to_string());
    assert_eq!(shown("iso").unwrap(), "ISO, YMD");
    assert_eq!(shown("European").unwrap(), "SQL, DMY");
    assert_eq!(shown("german").unwrap(), "German, DMY");
    assert_eq!(shown("US,German").unwrap(), "German, MDY");
    assert_eq!(["iso, sql", "dmy, us", "roman"].map(shown), [None, None, None]);
}

#[test]
fn intervals_are_written_in_their_style() {
    for (text, expected) in [
        ("0", ["@ 0", "0", "PT0S"]),
        ("-14 mons", ["@ 1 year 2 mons ago", "-1-2", "P-1Y-2M"]),
        ("1 day 00:00:01", ["@ 1 day 1 sec", "1 0:00:01", "P1DT1S"]),
        (
            "-1 day -02:03:04.5",
            ["@ 1 day 2 hours 3 mins 4.5 secs ago", "-1 2:03:04.5", "P-1DT-2H-3M-4.5S"],
        ),
        ("-0.5 s", ["@ 0.5 secs ago", "-0:00:00.5", "PT-0.5S"]),
        ("1 mon -1 day +1 min", ["@ 1 mon -1 days 1 min", "+0-1 -1 +0:01:00", "P1M-1DT1M"]),
        ("-1 day +1 s", ["@ 1 day -1 sec ago", "+0-0 -1 +0:00:01", "P-1DT1S"]),
    ] {
        let write = |name| {
            let style = Style { intervals: IntervalStyle::parse(name).unwrap(), ..Style::DEFAULT };
            restated(Type::Interval, text, &style)
        };
        assert_eq!(["postgres_verbose", "SQL_standard", "iso_8601"].map(write), expected);
    }
}

#[test]
fn leading_minus_of_a_standard_interval_applies_to_all_fields() {
    let standard = Style { intervals: IntervalStyle::SqlStandard, ..Style::DEFAULT };
    assert_eq!(restated(Type::Interval, "-1 2:03:04", &standard), "-1 2:03:04");
    assert_eq!(restated(Type::Interval, "-1 2:03:04", &Style::DEFAULT), "-1 days +02:03:04");
}

#[test]
fn floats_are_rounded_without_extra_digits() {
    for (digits, expected) in [
        ("3", ["0.30000000000000004", "1.2345679e+06", "-1e-05"]),
        ("0", ["0.3", "1.23457e+06", "-1e-05"]),
        ("-3", ["0.3", "1.23e+06", "-1e-05"]),
        ("-15", ["0.3", "1e+06", "-1e-05"]),
    ] {
        let float_digits = ExtraFloatDigits::parse(digits).unwrap();
        let style = Style { float_digits, ..Style::DEFAULT };
        let texts = [
            restated(Type::Float8, "0.30000000000000004", &style),
            restated(Type::Float4, "1234567.9", &style),
            restated(Type::Float8, "-0.00001", &style),
        ];
        assert_eq!(texts, expected);
    }
    assert_eq!(ExtraFloatDigits::parse("4"), None);
}

#[test]
fn bytes_are_escaped() {
    let style = Style { bytea: ByteaOutput::parse("Escape").unwrap(), ..Style::DEFAULT };
    assert_eq!(restated(Type::Bytea, r"\x41005c7fff", &style), r"A\000\\\177\377");
}

#[test]
fn each_form_of_a_zone_is_shown_and_abbreviated() {
    for (value, shown, time) in [
        ("europe/rome", "Europe/Rome", "14:00:00 CEST"),
        ("utc", "UTC", "12:00:00 UTC"),
        ("-1.5", "<-01:30>+01:30", "10:30:00 -01:30"),
        ("0", "<+00>-00", "12:00:00 +00"),
        ("+02:00", "+02:00", "10:00:00 "),
        ("abc3def", "ABC3DEF", "10:00:00 DEF"),
        ("interval '+05:30'", "<+05:30>-05:30", "17:30:00 +05:30"),
        ("<+04>-4", "<+04>-4", "16:00:00 +04"),
        ("INTERVAL '-8' HOUR", "<-08>+08", "04:00:00 -08"),
    ] {
        assert_eq!(ZoneSetting::parse(value).unwrap().shown, shown);
        for value in [value, shown] {
            let text = restated(Type::Timestamptz, "2024-07-01 12:00Z", &style_of(value, "SQL"));
            assert_eq!(text, format!("07/01/2024 {time}"));
        }
    }
    for value in ["Mars/Base", "PST", "168", "interval '1 day'", "interval '1' week", ""] {
        assert!(ZoneSetting::parse(value).is_err(), "{value}");
    }
}
