//! Points in time, as people and `date` write them.

use std::time::Duration;

use jiff::ZonedDateTime;
use palisade_client::Timestamp;
use parse_datetime::parse_datetime_at_date;

const FORMS: &str = "write a date such as 2031-05-17T09:30:00Z or '2031-05-17 09:30', a distance \
    such as '10min ago', or a timestamp such as 1790000000000000.0000";

/// Parses a date or a timestamp. A date without a zone is in the local one.
pub(crate) fn parse(text: &str) -> Result<Timestamp, &'static str> {
    parse_at(text.trim(), &ZonedDateTime::now()).ok_or(FORMS)
}

fn parse_at(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    let distance = text.strip_suffix(" ago").or_else(|| text.strip_prefix('-'));
    let unix_us = if text.bytes().all(|it| it.is_ascii_digit() || it == b'.') {
        // Ten digits are the seconds of `date +%s`.
        if text.split('.').next()?.len() != 10 {
            return Timestamp::from_text(text);
        }
        date_us(&format!("@{text}"), now)?
    } else if let Some(Ok(distance)) = distance.map(crate::lifetime::parse) {
        now.timestamp().checked_sub(distance).ok()?.as_microsecond()
    } else if humantime::parse_duration(text).is_ok() {
        // To `date`, "10m" is ten o'clock in the military zone M.
        return None;
    } else {
        date_us(text, now)?
    };
    let unix_us = u64::try_from(unix_us).ok()?;
    (unix_us < Timestamp::MAX_COMMIT.physical_us()).then(|| Timestamp::from_physical_us(unix_us))
}

fn date_us(text: &str, now: &ZonedDateTime) -> Option<i64> {
    // Several zones share abbreviations such as CST. `date` means the local one.
    let [local, offset] = ["%Z", "UTC%:z"].map(|format| now.strftime(format).to_string());
    let is_local = |word: &str| word == local && word != "UTC";
    let words = text.split_whitespace().map(|it| if is_local(it) { &offset } else { it });
    let parsed = parse_datetime_at_date(now.clone(), Vec::from_iter(words).join(" ")).ok()?;
    Some(parsed.as_zoned()?.timestamp().as_microsecond())
}

/// Parses a time limit such as `500ms`, or a number of seconds.
pub(crate) fn limit(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().and_then(|it| Duration::try_from_secs_f64(it).ok());
    let limit = seconds.or_else(|| humantime::parse_duration(&text.to_lowercase()).ok());
    limit
        .filter(|it| (Duration::from_millis(1)..=Duration::from_hours(24)).contains(it))
        .ok_or("write a duration from 1ms to 24h, such as 500ms or 30s")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usual_forms_give_the_same_time() {
        let now = "2026-12-29T21:15:00+08:00[Asia/Shanghai]".parse().unwrap();
        let forms = "2026-12-29T13:05:00Z|2026-12-29T14:05:00+01:00|2026-12-29 13:05:00Z|\
            2026-12-29T13:05Z|2026-12-29 21:05|2026-12-29T13:05:00,000000000+00:00|21:05|\
            Tue Dec 29 21:05:00 CST 2026|Tue Dec 29 01:05:00 PM UTC 2026|\
            Tue Dec 29 09:05:00 PM CST 2026|\
            Tue Dec 29 14:05:00 CET 2026|Tue, 29 Dec 2026 14:05:00 +0100|10 minutes ago|10m ago|\
            -10min|@1798549500|1798549500|1798549500.000000|1798549500000000.0000";
        let expected = Some(Timestamp::from_physical_us(1_798_549_500_000_000));
        assert_eq!(
            Vec::from_iter(forms.split('|').filter(|it| parse_at(it, &now) != expected)),
            [""; 0]
        );
        for text in ["", "10m", "1305", "soon", "2026-02-30", "1969-01-01", "9999-01-01", "17.4096"]
        {
            assert_eq!(parse_at(text, &now), None, "{text}");
        }
    }
}
