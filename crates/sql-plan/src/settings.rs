//! The settings of a session.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use palisade_sql_values::{
    error::{Result, unsupported},
    time::Zone,
    types::{Style, Type, WithoutCatalog, parse_bool},
};

use crate::missing::{self, Missing};

#[derive(Clone, Copy)]
enum Values {
    Fixed,
    Any,
    Boolean,
    Count,
    Time,
    Milliseconds,
    Zone,
    Path,
    OneOf(&'static [&'static str]),
    /// Only the default is supported. These are its spellings, without signs and spaces.
    Default(&'static [&'static str]),
}

const LEVELS: Values =
    Values::OneOf(&["serializable", "repeatable read", "read committed", "read uncommitted"]);
const ON: Values = Values::Default(&["on", "true", "yes", "1"]);

/// The names, defaults and values. The client is informed of each change of the first ones.
const SETTINGS: &[(&str, &str, Values)] = &[
    ("application_name", "", Values::Any),
    ("client_encoding", "UTF8", Values::Default(&["utf8", "unicode", "sqlascii"])),
    ("DateStyle", "ISO, MDY", Values::Default(&["iso", "isomdy", "mdy"])),
    ("default_transaction_read_only", "off", Values::Boolean),
    ("in_hot_standby", "off", Values::Fixed),
    ("integer_datetimes", "on", Values::Fixed),
    ("IntervalStyle", "postgres", Values::Default(&["postgres"])),
    ("server_encoding", "UTF8", Values::Fixed),
    ("server_version", "15.0", Values::Fixed),
    ("standard_conforming_strings", "on", ON),
    ("TimeZone", "UTC", Values::Zone),
    ("bytea_output", "hex", Values::Default(&["hex"])),
    ("check_function_bodies", "on", Values::Boolean),
    (
        "client_min_messages",
        "notice",
        Values::OneOf(&["debug", "log", "notice", "warning", "error"]),
    ),
    ("default_table_access_method", "heap", Values::Default(&["heap"])),
    ("default_tablespace", "", Values::Default(&[""])),
    ("default_transaction_deferrable", "off", Values::Boolean),
    ("default_transaction_isolation", "serializable", LEVELS),
    ("default_with_oids", "off", Values::Default(&["off", "false"])),
    ("enable_bitmapscan", "on", Values::Boolean),
    ("enable_hashjoin", "on", Values::Boolean),
    ("enable_mergejoin", "on", Values::Boolean),
    ("enable_seqscan", "on", Values::Boolean),
    ("extra_float_digits", "1", Values::OneOf(&["1", "2", "3"])),
    ("idle_in_transaction_session_timeout", "0", Values::Milliseconds),
    ("jit", "off", Values::Boolean),
    ("lc_collate", "C", Values::Fixed),
    ("lc_ctype", "C", Values::Fixed),
    ("lock_timeout", "0", Values::Default(&["0"])),
    ("max_identifier_length", "63", Values::Fixed),
    ("max_index_keys", "32", Values::Fixed),
    ("max_parallel_workers_per_gather", "0", Values::Count),
    ("palisade.copy_batch_rows", "0", Values::Count),
    ("palisade.read_time", "", Values::Time),
    ("plan_cache_mode", "auto", Values::OneOf(&["auto", "force_generic_plan"])),
    ("row_security", "on", Values::Boolean),
    ("search_path", "\"$user\", public", Values::Path),
    ("server_version_num", "150000", Values::Fixed),
    ("statement_timeout", "0", Values::Milliseconds),
    ("synchronize_seqscans", "on", Values::Boolean),
    ("synchronous_commit", "on", ON),
    ("transaction_deferrable", "", Values::Boolean),
    ("transaction_isolation", "", LEVELS),
    ("transaction_read_only", "", Values::Boolean),
    ("xmloption", "content", Values::OneOf(&["content", "document"])),
];

const REPORTED: usize = 11;

/// The size of all names and values that a session has set.
const MAX_BYTES: usize = 64 << 10;

const UNITS_MS: [(&str, u64); 6] =
    [("d", 86_400_000), ("h", 3_600_000), ("min", 60_000), ("s", 1000), ("ms", 1), ("", 1)];

/// The source of the present time, which a simulation replaces.
pub trait WallClock: fmt::Debug + Send + Sync {
    /// Returns the time as a value of `timestamptz`.
    fn timestamp_us(&self) -> i64;
}

/// The settings of a session.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Those that were set, by their names in lower case.
    values: BTreeMap<String, String>,
    /// The name of the session's user.
    pub user: String,
    /// Those that change the text of values.
    pub style: Style,
    /// The schemas of `search_path`.
    pub path: Vec<String>,
    /// The past time at which transactions read.
    pub read_time_us: Option<i64>,
    /// The clock from which a relative time counts. Without one, no past time can be set.
    pub clock: Option<Arc<dyn WallClock>>,
}

fn definition(name: &str) -> Result<(&str, &'static str, Values)> {
    match SETTINGS.iter().find(|it| it.0.eq_ignore_ascii_case(name)) {
        Some(definition) => Ok(*definition),
        None if is_custom(name) => Ok((name, "", Values::Any)),
        None => {
            missing::check(Missing::Setting, &name.to_lowercase())?;
            fail!(UndefinedObject, "unrecognized configuration parameter \"{name}\"")
        }
    }
}

fn is_custom(name: &str) -> bool {
    name.split_once('.').is_some_and(|it| !it.0.eq_ignore_ascii_case("palisade"))
}

fn parse_ms(text: &str) -> Option<u64> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let (_, unit_ms) = UNITS_MS.iter().find(|(unit, _)| *unit == &text[number.len()..])?;
    let ms = (number.trim().parse::<f64>().ok()? * *unit_ms as f64).round();
    (0.0..=i32::MAX.into()).contains(&ms).then_some(ms as u64)
}

impl Settings {
    /// Returns the defaults.
    pub fn new(user: &str) -> Self {
        Self {
            values: BTreeMap::new(),
            user: user.to_owned(),
            style: Style::DEFAULT,
            read_time_us: None,
            clock: None,
            path: vec![user.to_owned(), "public".to_owned()],
        }
    }

    /// Returns the usual spelling of a name, and the value.
    pub fn get<'a>(&'a self, name: &'a str) -> Result<(&'a str, &'a str)> {
        let (name, default, _) = definition(name)?;
        Ok((
            name,
            match self.values.get(&name.to_lowercase()) {
                Some(value) => value,
                None if is_custom(name) => {
                    fail!(UndefinedObject, "unrecognized configuration parameter \"{name}\"")
                }
                None if let Some(it) =
                    SETTINGS.iter().find(|it| it.0.strip_prefix("default_") == Some(name)) =>
                {
                    self.get(it.0)?.1
                }
                None => default,
            },
        ))
    }

    /// Changes a setting.
    ///
    /// # Errors
    ///
    /// The name is unknown, or the value is invalid or not supported.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let (name, default, values) = definition(name)?;
        let invalid =
            || error!(InvalidParameter, "invalid value for parameter \"{name}\": \"{value}\"");
        if self.values.iter().map(|it| it.0.len() + it.1.len()).sum::<usize>()
            + name.len()
            + value.len()
            > MAX_BYTES
        {
            fail!(LimitExceeded, "the settings of a session may have {MAX_BYTES} bytes");
        }
        let lower = value.to_lowercase();
        let value = match values {
            Values::Fixed => fail!(FixedSetting, "parameter \"{name}\" cannot be changed"),
            Values::Any => value,
            Values::Boolean => {
                if parse_bool(value).ok_or_else(invalid)? {
                    "on"
                } else {
                    "off"
                }
            }
            Values::OneOf(choices) if choices.contains(&&*lower) => &lower,
            Values::Default(spellings)
                if spellings.contains(&&*lower.replace(|c: char| !c.is_alphanumeric(), "")) =>
            {
                default
            }
            Values::OneOf(_) | Values::Default(_) => {
                return unsupported(format_args!("the value \"{value}\" of {name}"));
            }
            Values::Milliseconds => {
                let ms = parse_ms(value).ok_or_else(invalid)?;
                let (unit, unit_ms) =
                    UNITS_MS.into_iter().find(|it| ms > 0 && ms % it.1 == 0).unwrap_or(("", 1));
                &format!("{}{unit}", ms / unit_ms)
            }
            Values::Count => &value.parse::<u32>().map_err(|_| invalid())?.to_string(),
            Values::Time => {
                self.read_time_us =
                    (!value.is_empty()).then(|| self.parse_past(value)).transpose()?;
                match self.read_time_us {
                    Some(time_us) => &Type::Timestamptz
                        .format_text(&time_us.into(), &Style::DEFAULT)?
                        .into_owned(),
                    None => "",
                }
            }
            Values::Zone => {
                self.style.zone = value.parse().map_or_else(
                    |_| Zone::named(value),
                    |hours: f64| Zone::fixed((hours * 3600.0) as i64),
                )?;
                self.style.zone.name().unwrap_or(value)
            }
            Values::Path => {
                self.path = self.parse_path(value).ok_or_else(invalid)?;
                value
            }
        };
        self.values.insert(name.to_lowercase(), value.to_owned());
        Ok(())
    }

    /// Fails for a change that would let a read-only transaction write.
    pub fn check_change_after_query(&self, name: &str, value: &str) -> Result<()> {
        if name.eq_ignore_ascii_case("transaction_read_only")
            && self.is_read_only()
            && parse_bool(value) == Some(false)
        {
            fail!(ActiveTransaction, "transaction read-write mode must be set before any query");
        }
        Ok(())
    }

    /// Parses a timestamp, or a negative interval such as `-90 s`.
    fn parse_past(&self, text: &str) -> Result<i64> {
        let Some(clock) = &self.clock else { return unsupported("a past time in this place") };
        let context = WithoutCatalog { style: self.style.clone(), now_us: clock.timestamp_us() };
        let time_us = if text.starts_with('-') {
            let span = Type::Interval.parse_text(text, &context)?.interval();
            i128::from(context.now_us) + span.total_us()
        } else {
            Type::Timestamptz.parse_text(text, &context)?.int().into()
        };
        if !(0..=context.now_us.into()).contains(&time_us) {
            fail!(InvalidParameter, "palisade.read_time must lie in the recent past");
        }
        Ok(time_us as i64)
    }

    fn parse_path(&self, text: &str) -> Option<Vec<String>> {
        let mut is_quoted = false;
        let names = text.split(|c| {
            is_quoted ^= c == '"';
            c == ',' && !is_quoted
        });
        names
            .map(|name| {
                let name = match name.trim().strip_prefix('"') {
                    Some(rest) => rest.strip_suffix('"')?.replace("\"\"", "\""),
                    None => name.trim().to_ascii_lowercase(),
                };
                Some(if name == "$user" { self.user.clone() } else { name })
            })
            .collect()
    }

    /// Returns the settings of which the protocol reports each change.
    pub fn reported(&self) -> impl Iterator<Item = (&str, &str)> {
        self.all().take(REPORTED)
    }

    /// Returns each setting that is not custom, with its value.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        SETTINGS.iter().flat_map(|(name, ..)| self.get(name))
    }

    /// Returns the rows after which a lone `COPY` commits, unless it is atomic.
    pub fn copy_batch_rows(&self) -> Option<usize> {
        self.values.get("palisade.copy_batch_rows")?.parse().ok().filter(|rows| *rows > 0)
    }

    /// Returns false in a read-only transaction, and in one that reads the past.
    pub fn may_write(&self) -> bool {
        !self.is_read_only() && self.read_time_us.is_none()
    }

    /// Returns a setting such as `statement_timeout`, unless it is 0.
    pub fn timeout(&self, name: &str) -> Option<Duration> {
        parse_ms(self.values.get(name)?).filter(|ms| *ms > 0).map(Duration::from_millis)
    }

    /// Returns true if the client wants a warning, or a notice.
    pub fn shows(&self, is_warning: bool) -> bool {
        self.values
            .get("client_min_messages")
            .is_none_or(|it| it != "error" && (is_warning || it != "warning"))
    }

    /// Returns the setting `transaction_read_only`.
    pub fn is_read_only(&self) -> bool {
        let value = self.values.get("transaction_read_only");
        value.or(self.values.get("default_transaction_read_only")).is_some_and(|it| it == "on")
    }
}
