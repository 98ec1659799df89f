//! The values of the settings in one session.

use std::{collections::BTreeMap, fmt, net::SocketAddr, sync::Arc, time::Duration};

use palisade_sql_values::{
    characters::CharacterRules,
    encoding::Encoding,
    error::{Error, Result, unsupported},
    time::{DateStyle, IntervalStyle, ZoneSetting},
    types::{ByteaOutput, ExtraFloatDigits, Style, Type, WithoutCatalog, parse_bool},
};

use super::{
    definition::{Definition, Effect},
    effective,
    rule_names::parse_rules,
    tuning,
    values::{Unit, Values, invalid, show_bound},
};
use crate::missing::{self, Missing};

/// The size of all names and values that a session has set.
const MAX_BYTES: usize = 64 << 10;

const STRICT_CHECKS: &str = "palisade.strict_checks";

const ISOLATION: &str = "transaction_isolation";

/// The isolation level that a transaction gets. It may be higher than the one that it names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// All its reads and writes take effect at one point in time.
    Serializable,
    /// Each statement reads a snapshot of its own.
    ReadCommitted,
}

impl Isolation {
    /// Returns the lowest level that is at least the one with a name.
    fn at_least(name: &str) -> Self {
        let is_weak = ["read committed", "read uncommitted"]
            .iter()
            .any(|weak| weak.eq_ignore_ascii_case(name));
        if is_weak { Self::ReadCommitted } else { Self::Serializable }
    }
}

/// The source of the present time, which a simulation replaces.
pub trait WallClock: fmt::Debug + Send + Sync {
    /// Returns the time as a value of `timestamptz`.
    fn timestamp_us(&self) -> i64;
}

/// The two ends of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Addresses {
    /// The end that has connected.
    pub client: SocketAddr,
    /// The end that has listened.
    pub server: SocketAddr,
}

/// The settings of a session.
///
/// ```
/// use palisade_sql_plan::settings::Settings;
///
/// let mut settings = Settings::new("anna");
/// settings.set("WORK_MEM", "2048")?;
/// assert_eq!(settings.get("work_mem")?, ("work_mem", "2MB"));
/// assert!(settings.set("work_mem", "2 minutes").is_err());
/// # Ok::<(), palisade_sql_values::error::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Settings {
    /// Those that were set, by the usual spellings of their names. Custom ones are in lower case.
    values: BTreeMap<String, String>,
    /// It follows from those, and each statement needs it.
    is_read_only: bool,
    /// The name of the session's user.
    pub user: String,
    /// Those that change the text of values.
    pub style: Style,
    /// The setting `client_encoding`.
    pub encoding: Encoding,
    /// The schemas of `search_path`.
    pub path: Vec<String>,
    /// The names of the [rewrites](crate::rules) that its statements go without.
    pub(crate) disabled_rules: Vec<&'static str>,
    /// The memory beyond which an operator spills.
    pub work_mem_bytes: usize,
    /// The rows that an operator passes on together, at most.
    pub max_batch_rows: usize,
    /// The past time at which transactions read.
    pub read_time_us: Option<i64>,
    /// The clock from which a relative time counts. Without one, no past time can be set.
    pub clock: Option<Arc<dyn WallClock>>,
    /// The ends of the session's connection, if it has one.
    pub addresses: Option<Addresses>,
    /// True in a database that is set to `READ COMMITTED`. In any other, each level is
    /// serializable.
    pub honours_isolation: bool,
}

/// A setting as `pg_settings` and the manual describe it.
#[derive(Clone, Debug)]
pub struct Described {
    /// Its usual spelling.
    pub name: &'static str,
    /// What a change does.
    pub effect: Effect,
    /// The name of its type.
    pub kind: &'static str,
    /// The unit of its numbers.
    pub unit: Option<&'static str>,
    /// The value as `SHOW` gives it.
    pub shown: String,
    /// The value in the unit.
    pub value: String,
    /// The default in the unit.
    pub default: String,
    /// The session has changed it.
    pub is_set: bool,
    /// The least and the greatest number.
    pub bounds: Option<[String; 2]>,
    /// The words that it takes.
    pub choices: Option<&'static [&'static str]>,
}

fn definitions() -> impl Iterator<Item = &'static Definition> {
    effective::SETTINGS.iter().chain(tuning::SETTINGS)
}

/// Returns `None` for a custom setting, whose name has a dot.
fn definition(name: &str) -> Result<Option<&'static Definition>> {
    let found = definitions().find(|definition| definition.name.eq_ignore_ascii_case(name));
    let is_custom = |(prefix, _): (&str, &str)| !prefix.eq_ignore_ascii_case("palisade");
    if found.is_some() || name.split_once('.').is_some_and(is_custom) {
        return Ok(found);
    }
    missing::check(Missing::Setting, &name.to_lowercase())?;
    Err(unrecognized(name))
}

fn unrecognized(name: &str) -> Error {
    error!(UndefinedObject, "unrecognized configuration parameter \"{name}\"")
}

/// Returns true for a name that needs no quotes, apart from its case.
fn is_simple_name(name: &str) -> bool {
    let may_begin = |sign: char| sign.is_ascii_alphabetic() || sign == '_' || !sign.is_ascii();
    name.starts_with(may_begin)
        && name.chars().all(|sign| may_begin(sign) || sign.is_ascii_digit() || sign == '$')
}

/// Compares names such as `UTF8` and `utf-8`.
fn is_spelling_of(name: &str, value: &str) -> bool {
    let letters =
        |text: &str| text.to_lowercase().replace(|sign: char| !sign.is_alphanumeric(), "");
    letters(name) == letters(value)
}

impl Settings {
    /// Returns the defaults.
    pub fn new(user: &str) -> Self {
        Self {
            values: BTreeMap::new(),
            is_read_only: false,
            user: user.to_owned(),
            style: Style::DEFAULT,
            encoding: Encoding::default(),
            disabled_rules: Vec::new(),
            work_mem_bytes: 64 << 20,
            max_batch_rows: 1024,
            read_time_us: None,
            clock: None,
            addresses: None,
            honours_isolation: false,
            path: vec![user.to_owned(), "public".to_owned()],
        }
    }

    /// Returns the usual spelling of a name, and the value.
    ///
    /// # Errors
    ///
    /// `42704` for an unknown name, and for a custom setting that was never set.
    pub fn get<'a>(&'a self, name: &'a str) -> Result<(&'a str, &'a str)> {
        match definition(name)? {
            Some(definition) => Ok((definition.name, self.value(definition))),
            None => {
                Ok((name, self.values.get(&name.to_lowercase()).ok_or_else(|| unrecognized(name))?))
            }
        }
    }

    fn value(&self, definition: &Definition) -> &str {
        self.values.get(definition.name).map_or_else(|| self.default(definition), String::as_str)
    }

    fn default(&self, definition: &Definition) -> &str {
        match definition.effect {
            Effect::OfTransaction(default) => self.get(default).expect("it is declared").1,
            _ if definition.name == "session_authorization" => &self.user,
            _ => definition.default,
        }
    }

    /// Changes a setting. After an error, all are as before.
    ///
    /// # Errors
    ///
    /// The name is unknown, the value is invalid or not supported, or all values that were set
    /// exceed 64 KiB.
    pub fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let definition = definition(name)?;
        let bytes: usize = self.values.iter().map(|(name, value)| name.len() + value.len()).sum();
        if bytes + name.len() + value.len() > MAX_BYTES {
            fail!(LimitExceeded, "the settings of a session may have {MAX_BYTES} bytes");
        }
        let (name, value) = match definition {
            Some(definition) => (definition.name.to_owned(), self.accept(definition, value)?),
            None if self.is_strict() && !name.split('.').all(is_simple_name) => {
                fail!(InvalidName, "invalid configuration parameter name \"{name}\"")
            }
            None => (name.to_lowercase(), value.to_owned()),
        };
        self.values.insert(name, value);
        let own = self.values.get("transaction_read_only");
        let read_only = own.or_else(|| self.values.get("default_transaction_read_only"));
        self.is_read_only = read_only.is_some_and(|value| value == "on");
        Ok(())
    }

    /// Applies the properties of the database. A value that the client has given wins, and one that
    /// is no longer valid is skipped.
    pub fn enter_database(
        &mut self,
        rules: CharacterRules,
        has_strict_checks: bool,
        defaults: &BTreeMap<String, String>,
    ) {
        if rules != CharacterRules::Ascii {
            self.values.insert("lc_ctype".to_owned(), rules.locale().to_owned());
        }
        for (name, value) in defaults {
            if !self.values.contains_key(name) {
                _ = self.set(name, value);
            }
        }
        let level = defaults.get("default_transaction_isolation");
        self.honours_isolation =
            level.is_some_and(|name| Isolation::at_least(name) == Isolation::ReadCommitted);
        if has_strict_checks {
            self.values.entry(STRICT_CHECKS.to_owned()).or_insert_with(|| "on".to_owned());
        }
    }

    /// Returns the name under which a database keeps a default for its sessions.
    ///
    /// # Errors
    ///
    /// Those of [`Settings::set`], and `0A000` for a setting that only one session can have.
    pub fn name_in_database(name: &str, value: Option<&str>) -> Result<String> {
        let Some(definition) = definition(name)? else { return Ok(name.to_lowercase()) };
        if Self::is_of_transaction(name)
            || matches!(definition.name, "palisade.read_time" | "role" | "session_authorization")
        {
            return unsupported(format_args!("the setting {name} of a database"));
        }
        value.map_or(Ok(()), |value| Self::new("").set(name, value))?;
        Ok(definition.name.to_owned())
    }

    /// Checks a value and lets it take effect. Returns it as `SHOW` gives it.
    fn accept(&mut self, definition: &Definition, value: &str) -> Result<String> {
        let name = definition.name;
        if definition.effect == Effect::Fixed {
            fail!(FixedSetting, "parameter \"{name}\" cannot be changed");
        }
        let spelled = definition.values.spell(name, value)?;
        let Effect::OnlyDefault(others) = definition.effect else {
            return self.apply(name, spelled);
        };
        let default = self.default(definition);
        if !others.iter().chain([&default]).any(|known| is_spelling_of(known, &spelled)) {
            return unsupported(format_args!("the value \"{value}\" of {name}"));
        }
        Ok(default.to_owned())
    }

    /// Parses the settings that are kept as more than a text.
    fn apply(&mut self, name: &str, value: String) -> Result<String> {
        let (style, invalid) = (&mut self.style, || invalid(name, &value));
        match name {
            "bytea_output" => style.bytea = ByteaOutput::parse(&value).ok_or_else(invalid)?,
            "DateStyle" => {
                style.dates = DateStyle::parse(&value, style.dates).ok_or_else(invalid)?;
                return Ok(style.dates.to_string());
            }
            "extra_float_digits" => {
                style.float_digits = ExtraFloatDigits::parse(&value).ok_or_else(invalid)?;
            }
            "IntervalStyle" => {
                style.intervals = IntervalStyle::parse(&value).ok_or_else(invalid)?;
            }
            "client_encoding" => {
                self.encoding = Encoding::named(&value)?;
                // Earlier releases have reported `SQL_ASCII` so, and some drivers accept no other.
                return Ok(
                    if self.encoding.is_utf8() { "UTF8" } else { self.encoding.name() }.into()
                );
            }
            "palisade.disabled_rules" => self.disabled_rules = parse_rules(&value)?,
            "palisade.max_batch_rows" => {
                self.max_batch_rows = value.parse().map_err(|_| invalid())?;
            }
            "palisade.read_time" if value.is_empty() => self.read_time_us = None,
            "palisade.read_time" => {
                let time_us = self.parse_past(&value)?;
                let time = time_us.into();
                let shown = Type::Timestamptz.format_text(&time, &Style::DEFAULT)?;
                self.read_time_us = Some(time_us);
                return Ok(shown.into_owned());
            }
            "palisade.work_mem" => {
                self.work_mem_bytes = Unit::Bytes.parse(&value).ok_or_else(invalid)? as usize;
            }
            "role" if value == "none" => {}
            "role" | "session_authorization" if value != self.user => {
                return unsupported("a change to another role");
            }
            "search_path" => self.path = self.parse_path(&value).ok_or_else(invalid)?,
            "TimeZone" => {
                let ZoneSetting { zone, shown } = ZoneSetting::parse(&value)?;
                style.zone = zone;
                return Ok(shown);
            }
            _ => {}
        }
        Ok(value)
    }

    /// Returns true if a setting lasts only until the transaction ends.
    pub fn is_of_transaction(name: &str) -> bool {
        matches!(definition(name), Ok(Some(Definition { effect: Effect::OfTransaction(_), .. })))
    }

    /// Returns the level of the present transaction.
    #[inline]
    pub fn isolation(&self) -> Isolation {
        self.honoured_isolation().map_or(Isolation::Serializable, Isolation::at_least)
    }

    /// Returns the name of the transaction's level, unless that has no effect.
    #[inline]
    pub fn honoured_isolation(&self) -> Option<&str> {
        self.honours_isolation.then(|| self.get(ISOLATION).expect("it is declared").1)
    }

    /// Fails for a change that would let a read-only transaction write, or give it another level.
    pub fn check_change_after_query(&self, name: &str, value: &str) -> Result<()> {
        if name.eq_ignore_ascii_case("transaction_read_only")
            && self.is_read_only()
            && parse_bool(value) == Some(false)
        {
            fail!(ActiveTransaction, "transaction read-write mode must be set before any query");
        }
        if name.eq_ignore_ascii_case(ISOLATION)
            && self.honoured_isolation().is_some_and(|level| !level.eq_ignore_ascii_case(value))
        {
            fail!(
                ActiveTransaction,
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            );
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
        let names = text.split(|letter| {
            is_quoted ^= letter == '"';
            letter == ',' && !is_quoted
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

    /// Returns the settings of which the protocol reports each change, with their values.
    pub fn reported(&self) -> impl Iterator<Item = (&str, &str)> {
        let reported = effective::SETTINGS.iter().take_while(|definition| definition.is_reported);
        reported.map(|definition| (definition.name, self.value(definition)))
    }

    /// Returns each setting that is not custom, with its value.
    pub fn all(&self) -> impl Iterator<Item = (&str, &str)> {
        definitions().map(|definition| (definition.name, self.value(definition)))
    }

    /// Describes each setting that is not custom, in the order of their names.
    pub fn described(&self) -> Vec<Described> {
        let mut all = Vec::from_iter(definitions().map(|definition| {
            let (values, shown) = (definition.values, self.value(definition));
            Described {
                name: definition.name,
                effect: definition.effect,
                kind: values.kind(),
                unit: values.unit().name(),
                shown: shown.to_owned(),
                value: values.in_own_unit(shown),
                default: values.in_own_unit(self.default(definition)),
                is_set: self.values.contains_key(definition.name),
                bounds: values.bounds().map(|bounds| bounds.map(show_bound)),
                choices: if let Values::OneOf(choices) = values { Some(choices) } else { None },
            }
        }));
        all.sort_by_key(|setting| setting.name.to_lowercase());
        all
    }

    /// Returns the rows after which a lone `COPY` commits, unless it is atomic.
    pub fn copy_batch_rows(&self) -> Option<usize> {
        self.values.get("palisade.copy_batch_rows")?.parse().ok().filter(|rows| *rows > 0)
    }

    /// Returns true if statements fail that PostgreSQL refuses, although release 4 has run them.
    pub fn is_strict(&self) -> bool {
        self.values.get(STRICT_CHECKS).is_some_and(|value| value == "on")
    }

    /// Returns true if shards filter, project and aggregate the rows of long scans.
    pub fn runs_scan_programs(&self) -> bool {
        self.values.get("palisade.scan_programs").is_none_or(|value| value == "on")
    }

    /// Returns true if plans read a whole table only where no index can serve.
    pub(crate) fn avoids_table_scans(&self) -> bool {
        self.values.get("enable_seqscan").is_some_and(|value| value == "off")
    }

    /// Returns false in a read-only transaction, and in one that reads the past.
    pub fn may_write(&self) -> bool {
        !self.is_read_only() && self.read_time_us.is_none()
    }

    /// Returns a setting such as `statement_timeout`, unless it is 0.
    pub fn timeout(&self, name: &str) -> Option<Duration> {
        let ms = Unit::Milliseconds.parse(self.values.get(name)?)?;
        (ms > 0.0).then(|| Duration::from_millis(ms as u64))
    }

    /// Returns true if the client wants a warning, or a notice.
    pub fn shows(&self, is_warning: bool) -> bool {
        let least = self.values.get("client_min_messages");
        least.is_none_or(|least| least != "error" && (is_warning || least != "warning"))
    }

    /// Returns the setting `transaction_read_only`.
    pub fn is_read_only(&self) -> bool {
        self.is_read_only
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_default_can_be_set_and_is_shown_as_it_is_declared() {
        let defaults = Settings::new("anna");
        for definition in definitions().filter(|definition| definition.effect != Effect::Fixed) {
            let (mut settings, default) = (defaults.clone(), defaults.value(definition));
            settings.set(definition.name, default).unwrap();
            assert_eq!(settings.get(definition.name).unwrap(), (definition.name, default));
            assert_eq!(settings.style, defaults.style);
        }
    }

    #[test]
    fn names_are_unique_and_the_reported_ones_are_first() {
        let settings = Settings::new("anna");
        assert!(settings.described().windows(2).all(|pair| pair[0].name != pair[1].name));
        let reported = definitions().filter(|definition| definition.is_reported);
        assert_eq!(settings.reported().count(), reported.count());
    }
}
