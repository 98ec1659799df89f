//! Reads TOML as people type it, and remembers the line of each key.
//!
//! Keys and choices may have any letter case, and numbers may have quotes. The end of a key's name
//! states its unit, into which a text is converted: `retention_s = "7d"` is `retention_s = 604800`.

use std::{collections::BTreeMap, mem, time::Duration};

use serde::de::DeserializeOwned;
use toml::{
    Spanned,
    de::{DeTable, DeValue, Deserializer},
};
use typed_arena::Arena;

/// The ends of the keys whose values stay as they are typed.
const TEXT_KEYS: [&str; 4] = ["_dir", "file", "metrics_address", "host"];

/// The ends of the keys that are durations, with their units.
const DURATION_KEYS: [(&str, Duration); 3] = [
    ("_s", Duration::from_secs(1)),
    ("_ms", Duration::from_millis(1)),
    ("_us", Duration::from_micros(1)),
];

/// Limit on the digits of a duration. The library panics for some sums near 2^64 seconds.
const MAX_DURATION_DIGITS: usize = 11;

/// The text of a configuration, and where its keys stand.
#[derive(Debug)]
pub(super) struct Document<'a> {
    text: &'a str,
    /// The offsets of keys such as `log.backend` and `nodes.2.host`, in bytes.
    offsets: BTreeMap<String, usize>,
}

impl<'a> Document<'a> {
    /// Returns the values of a text, or a message with the line that is wrong.
    pub(super) fn parse<T: DeserializeOwned>(text: &'a str) -> Result<(Self, T), String> {
        let mut document = Self { text, offsets: BTreeMap::new() };
        // The library's integers borrow their digits.
        let numbers = Arena::new();
        let mut table = DeTable::parse(text).map_err(|error| document.explain_syntax(&error))?;
        // A copy that has failed must not start a new, empty database.
        if table.get_ref().is_empty() {
            return Err(
                "it sets no key: write at least data_dir, or run `palisade init`".to_owned()
            );
        }
        document.normalize_table("", table.get_mut(), &numbers)?;
        let values = T::deserialize(Deserializer::from(table));
        let values = values.map_err(|error| document.explain(&error))?;
        Ok((document, values))
    }

    /// Returns true if the text sets a key.
    pub(super) fn has(&self, key: &str) -> bool {
        self.offsets.contains_key(key)
    }

    /// Adds the line of a key to a message. For an omitted key, that is the line of its table.
    pub(super) fn locate(&self, key: &str, message: &str) -> String {
        match (self.offsets.get(key), key.rsplit_once('.')) {
            (Some(offset), _) => self.with_line(*offset, message),
            (None, Some((table, _))) => self.locate(table, message),
            (None, None) => message.to_owned(),
        }
    }

    /// Also names a space that TOML does not accept, as in text that was copied from a web page.
    fn explain_syntax(&self, error: &toml::de::Error) -> String {
        let message = self.explain(error);
        let rest = error.span().and_then(|span| self.text.get(span.start..)).unwrap_or_default();
        let mut line = rest.chars().take_while(|it| *it != '\n');
        match line.find(|it| it.is_whitespace() && !it.is_ascii()).map(u32::from) {
            Some(space) => format!("{message}: replace the invisible U+{space:04X} by a space"),
            None => message,
        }
    }

    fn explain(&self, error: &toml::de::Error) -> String {
        let message = error.message().replace("u16", "a whole number up to 65535");
        let message = message.replace("u64", "a whole number from 0 on");
        error.span().map_or(message.clone(), |span| self.with_line(span.start, &message))
    }

    /// Names the line without quoting it: a file of secrets may have been given by mistake.
    fn with_line(&self, offset: usize, message: &str) -> String {
        let line = 1 + self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        format!("line {line}: {message}")
    }

    fn normalize_table<'t>(
        &mut self,
        prefix: &str,
        table: &mut DeTable<'t>,
        numbers: &'t Arena<String>,
    ) -> Result<(), String> {
        for (mut name, mut value) in mem::take(table) {
            *name.get_mut() = name.get_ref().to_ascii_lowercase().replace('-', "_").into();
            self.normalize(
                &format!("{prefix}{}", name.get_ref().escape_debug()),
                &mut value,
                numbers,
            )?;
            table.insert(name, value);
        }
        Ok(())
    }

    fn normalize<'t>(
        &mut self,
        key: &str,
        value: &mut Spanned<DeValue<'t>>,
        numbers: &'t Arena<String>,
    ) -> Result<(), String> {
        let offset = value.span().start;
        if let Some(other) = self.offsets.insert(key.to_owned(), offset) {
            return Err(self.with_line(offset.max(other), &format!("{key} is set twice")));
        }
        match value.get_mut() {
            DeValue::Table(table) => self.normalize_table(&format!("{key}."), table, numbers)?,
            // These are keys of users, in which case, spaces and leading zeros count.
            DeValue::Array(_) if key == "split_keys" => {}
            DeValue::Array(items) => {
                for (at, item) in items.iter_mut().enumerate() {
                    self.normalize(&format!("{key}.{at}"), item, numbers)?;
                }
            }
            DeValue::String(text) if !TEXT_KEYS.iter().any(|end| key.ends_with(end)) => {
                let plain = plain_value(key, text.trim(), numbers);
                *value.get_mut() = plain.map_err(|expected| {
                    self.with_line(offset, &format!("{key} = {text:?} is not {expected}"))
                })?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns the value for which a text stands, or what was expected instead.
fn plain_value<'t>(
    key: &str,
    typed: &str,
    numbers: &'t Arena<String>,
) -> Result<DeValue<'t>, String> {
    let text = typed.to_lowercase();
    // The output of the program spells node 2 as `n2`.
    let digits = text.strip_prefix('n').filter(|_| key.ends_with("node")).unwrap_or(&text);
    let number: u64 = if let Ok(number) = digits.parse() {
        number
    } else if key.contains("_bytes") {
        parse_size::parse_size(&text).map_err(|_| "a size, such as \"512MiB\" or \"8GB\"")?
    } else if let Some((_, unit)) = DURATION_KEYS.iter().find(|(end, _)| key.ends_with(end)) {
        count_units(typed, *unit)?
    } else {
        return Ok(text.parse().map_or(DeValue::String(text.into()), DeValue::Boolean));
    };
    Ok(DeValue::parse(numbers.alloc(number.to_string())).expect("these are digits").into_inner())
}

fn count_units(text: &str, unit: Duration) -> Result<u64, String> {
    if text.split(|it: char| !it.is_alphabetic()).any(|unit| unit == "M") {
        return Err("clear: M may be minutes or months, so write the word".to_owned());
    }
    let is_short = text.bytes().filter(u8::is_ascii_digit).count() <= MAX_DURATION_DIGITS;
    let duration = is_short.then(|| humantime::parse_duration(&text.to_lowercase()).ok()).flatten();
    let duration = duration.ok_or("a duration, such as \"250ms\", \"1h 30m\" or \"7d\"")?;
    let count = u64::try_from(duration.as_nanos() / unit.as_nanos()).ok();
    let whole = count.filter(|_| duration.as_nanos().is_multiple_of(unit.as_nanos()));
    whole.ok_or_else(|| format!("a multiple of {}", humantime::format_duration(unit)))
}
