//! Dates that begin with a day or a month, such as `01.12.2024`. SQL reads the month first.

use std::ops::Range;

use clap::ValueEnum;

const SEPARATORS: [char; 4] = ['.', '/', '-', ' '];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum DateOrder {
    /// Day, month, year
    Dmy,
    /// Month, day, year
    Mdy,
}

impl DateOrder {
    /// Returns a text in which each such date begins with its month. Without an order, it fails for
    /// a date that is not the same in both, unless only that of SQL is possible.
    pub(super) fn month_first(order: Option<Self>, text: &str) -> Result<String, String> {
        let mut ordered = text.to_owned();
        for numbers in numbers_in(text).windows(3) {
            let [first, second, year] = numbers else { unreachable!("a window has three") };
            if !is_date(text, [first, second, year]) {
                continue;
            }
            let [one, other] = [first, second].map(|bytes| &text[bytes.clone()]);
            let value = |digits: &str| digits.parse::<u8>().expect("it has one or two digits");
            match order {
                Some(Self::Dmy) => {
                    let separator = &text[first.end..second.start];
                    ordered
                        .replace_range(first.start..second.end, &[other, separator, one].concat());
                }
                None if value(other) <= 12 && value(one) != value(other) => {
                    return Err(format!(
                        "the date {} may begin with its day or with its month: use --date-order \
                         dmy or --date-order mdy",
                        &text[first.start..year.end]
                    ));
                }
                Some(Self::Mdy) | None => {}
            }
        }
        Ok(ordered)
    }
}

/// Returns the places of the runs of digits.
fn numbers_in(text: &str) -> Vec<Range<usize>> {
    let mut numbers = Vec::<Range<usize>>::new();
    for (at, _) in text.match_indices(|character: char| character.is_ascii_digit()) {
        match numbers.last_mut() {
            Some(last) if last.end == at => last.end += 1,
            _ => numbers.push(at..at + 1),
        }
    }
    numbers
}

/// Returns true for two short numbers and a third one, which are no part of a time or of a date
/// that begins with its year.
fn is_date(text: &str, [first, second, year]: [&Range<usize>; 3]) -> bool {
    let gaps = [&text[first.end..second.start], &text[second.end..year.start]];
    let before = &text[..first.start];
    first.len() <= 2
        && second.len() <= 2
        && gaps[0] == gaps[1]
        && gaps[0].strip_prefix(SEPARATORS) == Some("")
        && !before.ends_with([':', '.', '/', '-', '+'])
        && !text[year.end..].starts_with(':')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dates_that_may_begin_with_their_day_need_an_order() {
        for text in [
            "2024-12-01",
            "0001-02-03 04:05:06.07-08",
            "2024/1/2 3:04",
            "12/25/2024",
            "3.03.2024",
            "1 Dec 2024",
            "infinity",
        ] {
            assert_eq!(DateOrder::month_first(None, text).as_deref(), Ok(text));
        }
        for (text, month_first) in [
            ("01.12.2024", "12.01.2024"),
            ("25/1/24 10:11:12.5-03", "1/25/24 10:11:12.5-03"),
            ("Sun 1 12 2024", "Sun 12 1 2024"),
            (r#"["1-2-2024","2024-03-04","5.6.2024"]"#, r#"["2-1-2024","2024-03-04","6.5.2024"]"#),
        ] {
            assert!(DateOrder::month_first(None, text).unwrap_err().contains("--date-order"));
            assert_eq!(DateOrder::month_first(Some(DateOrder::Mdy), text).unwrap(), text);
            assert_eq!(DateOrder::month_first(Some(DateOrder::Dmy), text).unwrap(), month_first);
        }
    }
}
