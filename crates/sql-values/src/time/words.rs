//! Splits the text of a date, a time or an interval into words, and reads the numbers in them.
//!
//! The first characters of a word decide its kind and where it ends, so that words need no space
//! between them:
//!
//! ```text
//! 2024-03-17t08:30:00.5+01    Date(2024-03-17) Name(t) Time(08:30:00.5) Signed(+, 01)
//! mar 17, 2024 europe/rome    Name(mar) Number(17) Number(2024) Date(europe/rome)
//! ```

use super::{clock::Clock, keywords::keyword};

/// Longer texts are refused, which bounds the work.
const MAX_BYTES: usize = 256;

/// Why a text is no valid input. The type that was asked for chooses the error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    Syntax,
    /// A field lies beyond its range.
    Range,
    /// The offset of a zone lies beyond its range.
    Offset,
    UnknownZone(String),
}

pub(crate) type Parsed<T> = Result<T, Flaw>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word<'a> {
    /// Digits, with at most one point.
    Number(&'a str),
    /// Digits with colons.
    Time(&'a str),
    /// Parts that are joined by `-`, `/` or `.`. It may also be the name of a zone.
    Date(&'a str),
    /// Only letters.
    Name(&'a str),
    /// A number, a time or a name behind a sign, which is 1 or -1.
    Signed { sign: i64, text: &'a str },
}

/// What a text is expected to be.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    DateOrTime,
    /// It has no names within a date, so a name is always a word by itself.
    Interval,
}

/// Splits a text in lower case. Other punctuation only separates words.
pub(super) fn split(text: &str, subject: Subject) -> Parsed<Vec<Word<'_>>> {
    if text.trim_ascii().len() > MAX_BYTES {
        return Err(Flaw::Syntax);
    }
    let mut words = Vec::with_capacity(8);
    let mut scanner = Scanner { text, end: 0, subject };
    while let Some(first) = scanner.peek() {
        match first {
            b'0'..=b'9' | b'.' => words.push(scanner.numeric()),
            b'a'..=b'z' => words.push(scanner.alphabetic()),
            b'+' | b'-' => words.push(scanner.signed()?),
            b'\t'..=b'\r' | b' '..=b'~' => scanner.end += 1,
            _ => return Err(Flaw::Syntax),
        }
        scanner.begin_word();
    }
    Ok(words)
}

/// The present word is the text up to `end`.
struct Scanner<'a> {
    text: &'a str,
    end: usize,
    subject: Subject,
}

impl<'a> Scanner<'a> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.end).copied()
    }

    fn begin_word(&mut self) {
        self.text = &self.text[self.end..];
        self.end = 0;
    }

    /// Extends the word by the bytes of a class and by some others, and returns it.
    fn extend(&mut self, is_in_class: fn(&u8) -> bool, others: &[u8]) -> &'a str {
        while self.peek().is_some_and(|byte| is_in_class(&byte) || others.contains(&byte)) {
            self.end += 1;
        }
        &self.text[..self.end]
    }

    fn numeric(&mut self) -> Word<'a> {
        let digits = self.extend(u8::is_ascii_digit, b"");
        let separator = match self.peek() {
            Some(b':') => return Word::Time(self.extend(u8::is_ascii_digit, b":.")),
            Some(separator @ (b'-' | b'/' | b'.')) => separator,
            _ => return Word::Number(digits),
        };
        self.end += 1;
        if digits.is_empty() || separator == b'.' && self.subject == Subject::Interval {
            return Word::Number(self.extend(u8::is_ascii_digit, b""));
        }
        if !self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
            self.extend(u8::is_ascii_alphabetic, &[separator]);
            return Word::Date(self.extend(u8::is_ascii_digit, &[separator]));
        }
        let two_parts = self.extend(u8::is_ascii_digit, b"");
        if separator == b'.' && self.peek() != Some(b'.') {
            return Word::Number(two_parts);
        }
        Word::Date(self.extend(u8::is_ascii_digit, &[separator]))
    }

    fn alphabetic(&mut self) -> Word<'a> {
        let name = self.extend(u8::is_ascii_alphabetic, b"");
        // `mar-17-2024` and the zone `est5edt` are one word each, but `t0830` has two.
        let continues = match self.peek() {
            _ if self.subject == Subject::Interval => false,
            Some(b'-' | b'/' | b'.') => true,
            Some(b'+' | b'0'..=b'9') => keyword(name).is_none(),
            _ => false,
        };
        if continues {
            Word::Date(self.extend(u8::is_ascii_alphanumeric, b"+-/_.:"))
        } else {
            Word::Name(name)
        }
    }

    fn signed(&mut self) -> Parsed<Word<'a>> {
        let sign = if self.peek() == Some(b'-') { -1 } else { 1 };
        self.end += 1;
        self.extend(u8::is_ascii_whitespace, b"");
        self.begin_word();
        let text = match self.peek() {
            Some(b'0'..=b'9' | b'.') => self.extend(u8::is_ascii_digit, b":.-"),
            Some(b'a'..=b'z') => self.extend(u8::is_ascii_alphabetic, b""),
            _ => return Err(Flaw::Syntax),
        };
        Ok(Word::Signed { sign, text })
    }
}

/// Parses digits into a number of 64 bits. No digits at all are 0.
pub(super) fn parse_long(digits: &str) -> Parsed<i64> {
    if !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(Flaw::Syntax);
    }
    if digits.is_empty() { Ok(0) } else { digits.parse().map_err(|_| Flaw::Range) }
}

/// Like [`parse_long`], for a number that must fit in 32 bits.
pub(super) fn parse_int(digits: &str) -> Parsed<i64> {
    i32::try_from(parse_long(digits)?).map(i64::from).map_err(|_| Flaw::Range)
}

/// A number as it is written.
#[derive(Clone, Copy)]
pub(super) struct Decimal<'a> {
    /// All before the point.
    pub(super) whole: &'a str,
    /// `None` if there is no point.
    pub(super) fraction: Option<f64>,
}

impl<'a> Decimal<'a> {
    pub(super) fn parse(text: &'a str) -> Parsed<Self> {
        let Some(point) = text.find('.') else { return Ok(Self { whole: text, fraction: None }) };
        let fraction = match &text[point..] {
            "." => 0.0,
            fraction => fraction.parse().map_err(|_| Flaw::Syntax)?,
        };
        Ok(Self { whole: &text[..point], fraction: Some(fraction) })
    }

    /// Returns the fraction of a second.
    pub(super) fn micros(self) -> i64 {
        self.fraction.map_or(0, |fraction| (fraction * 1e6).round_ties_even() as i64)
    }
}

/// What the two numbers in a time such as `04:05` are. With a fraction, they are always the latter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pair {
    HoursAndMinutes,
    MinutesAndSeconds,
}

/// Parses `04:05`, `04:05:06.78` or `05:06.78`. The hours are not limited.
pub(super) fn parse_clock(text: &str, pair: Pair) -> Parsed<Clock> {
    let number = Decimal::parse(text)?;
    let (first, rest) = number.whole.split_once(':').ok_or(Flaw::Syntax)?;
    let [hours, minutes, seconds] = match rest.split_once(':') {
        Some((minutes, seconds)) => [first, minutes, seconds],
        None if number.fraction.is_some() || pair == Pair::MinutesAndSeconds => ["", first, rest],
        None => [first, rest, ""],
    };
    let clock = Clock {
        hours: parse_long(hours)?,
        minutes: parse_int(minutes)?,
        seconds: parse_int(seconds)?,
        micros: number.micros(),
    };
    if clock.is_valid_within_hour() { Ok(clock) } else { Err(Flaw::Range) }
}

/// Parses `2`, `0330` or `05:30:15` into seconds. An offset is less than 16 hours.
pub(crate) fn parse_offset(text: &str) -> Parsed<i64> {
    let end = text.find(['.', '-']).unwrap_or(text.len());
    let mut parts = text[..end].splitn(3, ':');
    let mut next = || match parse_int(parts.next().unwrap_or("")) {
        Err(Flaw::Range) => Err(Flaw::Offset),
        parsed => parsed,
    };
    let (mut hours, mut minutes, seconds) = (next()?, next()?, next()?);
    if text.len() > 2 && !text.contains([':', '.', '-']) {
        (hours, minutes) = (hours / 100, hours % 100);
    }
    if hours >= 16 || minutes >= 60 || seconds >= 60 {
        return Err(Flaw::Offset);
    }
    if end < text.len() { Err(Flaw::Syntax) } else { Ok(hours * 3600 + minutes * 60 + seconds) }
}
