//! Numbers as text. A value that is not finite becomes a dash.

const DASH: &str = "–";
const TIME_UNITS: [&str; 3] = [" µs", " ms", " s"];

/// Formats microseconds with three significant digits: `45.6 ms`.
pub fn micros(us: f64) -> String {
    with_unit(us, &TIME_UNITS, significant)
}

/// Formats microseconds for the tick of an axis: `2 ms`.
pub fn plain_micros(us: f64) -> String {
    with_unit(us, &TIME_UNITS, plain)
}

/// Formats bytes in decimal units, with three significant digits: `65.5 kB`.
pub fn bytes(bytes: f64) -> String {
    with_unit(bytes, &[" B", " kB", " MB", " GB", " TB"], significant)
}

/// Formats a count for the tick of an axis: `20k`, `1.5M`.
pub fn compact(value: f64) -> String {
    with_unit(value, &["", "k", "M", "G"], plain)
}

/// Formats a fraction as a whole percentage: 0.25 is `25%`.
pub fn percent(fraction: f64) -> String {
    with_unit(fraction * 100.0, &["%"], count)
}

/// Formats a whole number with thousands separators.
pub fn count(value: f64) -> String {
    decimal(value, 0)
}

/// Formats a number with at most three decimal places, and without trailing zeros.
pub fn plain(value: f64) -> String {
    decimal(value, 3).trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a number with up to two decimal places, as three significant digits need them.
pub fn significant(value: f64) -> String {
    let places = match value.abs() {
        0.0 | 99.95.. => 0,
        9.995.. => 1,
        _ => 2,
    };
    decimal(value, places)
}

/// Formats a number with thousands separators.
pub fn decimal(value: f64, places: usize) -> String {
    if !value.is_finite() {
        return DASH.to_owned();
    }
    let text = format!("{value:.places$}");
    let (whole, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
    let mut grouped = String::with_capacity(text.len() + whole.len() / 3);
    for (index, digit) in whole.chars().enumerate() {
        let before_group = (whole.len() - index).is_multiple_of(3);
        if before_group && grouped.ends_with(|last: char| last.is_ascii_digit()) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    grouped + rest
}

/// Each of `units` is a thousand times the one before it.
fn with_unit(value: f64, units: &[&str], number: fn(f64) -> String) -> String {
    if !value.is_finite() {
        DASH.to_owned()
    } else if value.abs() >= 999.5 && units.len() > 1 {
        with_unit(value / 1e3, &units[1..], number)
    } else {
        number(value) + units[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_have_units_and_separators() {
        assert_eq!([0.0, 7.0, 999.0, 999.7].map(micros), ["0 µs", "7.00 µs", "999 µs", "1.00 ms"]);
        assert_eq!([-45_600.0, 2.5e9, f64::NAN].map(micros), ["-45.6 ms", "2,500 s", "–"]);
        assert_eq!([999.0, 1e3, -123_456.0].map(count), ["999", "1,000", "-123,456"]);
        assert_eq!([bytes(65_536.0), percent(0.25)], ["65.5 kB", "25%"]);
    }

    #[test]
    fn tick_labels_omit_trailing_zeros() {
        assert_eq!([0.0, 0.2, 100.0, 20_000.0].map(plain), ["0", "0.2", "100", "20,000"]);
        assert_eq!([50.0, 1e3, 1e7].map(plain_micros), ["50 µs", "1 ms", "10 s"]);
        assert_eq!([500.0, 2e4, 1.5e6].map(compact), ["500", "20k", "1.5M"]);
    }
}
