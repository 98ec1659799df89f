//! `SET`, `RESET`, `SHOW` and `DISCARD`. Their special forms are all names of settings.

use palisade_sql_values::{
    error::{Result, unsupported},
    keywords::{quote_identifier, quote_literal},
};

use super::{
    Parser,
    ast::{Control, Discarded, Options},
};

impl Parser<'_> {
    /// Returns the settings that the modes stand for.
    pub(super) fn transaction_modes(&mut self, prefix: &str) -> Result<Options> {
        const MODES: [(&str, (&str, &str)); 8] = [
            ("isolation level serializable", ("isolation", "serializable")),
            ("isolation level repeatable read", ("isolation", "repeatable read")),
            ("isolation level read committed", ("isolation", "read committed")),
            ("isolation level read uncommitted", ("isolation", "read uncommitted")),
            ("read only", ("read_only", "on")),
            ("read write", ("read_only", "off")),
            ("deferrable", ("deferrable", "on")),
            ("not deferrable", ("deferrable", "off")),
        ];
        let mut settings = Vec::new();
        while !self.is_at_end() {
            let Some((name, value)) = self.choose(&MODES) else { return self.unexpected() };
            settings.push((format!("{prefix}transaction_{name}"), Some(value.to_owned())));
            self.eat(",");
        }
        Ok(settings)
    }

    /// Parses what follows `SHOW` or `RESET`. Returns `None` for `ALL`.
    pub(super) fn setting_name(&mut self) -> Result<Option<String>> {
        let special = self.choose(&[
            ("time zone", "timezone"),
            ("transaction isolation level", "transaction_isolation"),
            ("session authorization", "session_authorization"),
        ]);
        Ok(match special {
            Some(name) => Some(name.to_owned()),
            None if self.eat("all") => None,
            None => Some(self.dotted()?.join(".")),
        })
    }

    pub(super) fn reset(&mut self) -> Result<Control> {
        Ok(match self.setting_name()? {
            Some(name) => Control::Set { settings: vec![(name, None)], is_local: false },
            None => Control::ResetAll,
        })
    }

    pub(super) fn set(&mut self) -> Result<Control> {
        let begins_name = matches!(self.ahead(1), "authorization" | "characteristics" | ".");
        let is_local = !begins_name && !self.eat("session") && self.eat("local");
        self.refuse("SET", &["transaction snapshot", "catalog"])?;
        let modes = [("transaction", ""), ("session characteristics as transaction", "default_")];
        let settings = match self.choose(&modes) {
            Some(prefix) => self.transaction_modes(prefix)?,
            None => vec![self.setting_change()?],
        };
        Ok(Control::Set { settings, is_local })
    }

    /// Returns the name of a setting, and its value unless that is the default.
    pub(super) fn setting_change(&mut self) -> Result<(String, Option<String>)> {
        const SPECIAL: [(&str, &str); 6] = [
            ("time zone", "timezone"),
            ("session authorization", "session_authorization"),
            ("xml option", "xmloption"),
            ("schema", "search_path"),
            ("names", "client_encoding"),
            ("role", "role"),
        ];
        let is_plain = matches!(self.ahead(1), "=" | "to" | ".");
        if !is_plain && let Some(name) = self.choose(&SPECIAL) {
            return Ok((name.to_owned(), self.special_value(name)?));
        }
        let name = self.dotted()?.join(".");
        if self.eat("from current") {
            return unsupported("SET FROM CURRENT");
        }
        if !self.eat("=") {
            self.expect("to")?;
        }
        let value = (!self.eat("default")).then(|| self.setting_value(&name)).transpose()?;
        Ok((name, value))
    }

    fn special_value(&mut self, name: &str) -> Result<Option<String>> {
        if self.is_at_end() && name == "client_encoding" || self.eat("default") || self.eat("local")
        {
            return Ok(None);
        }
        if name != "timezone" || !self.eat("interval") {
            return self.setting_value(name).map(Some);
        }
        let Some(offset) = self.string() else { return self.unexpected() };
        let mut constant = format!("INTERVAL {}", quote_literal(&offset));
        while matches!(self.peek(), "hour" | "to" | "minute") {
            constant = format!("{constant} {}", self.next());
        }
        Ok(Some(constant))
    }

    fn setting_value(&mut self, name: &str) -> Result<String> {
        let mut values = self.list(Self::option_value)?;
        if name.eq_ignore_ascii_case("search_path") {
            values.iter_mut().for_each(|schema| *schema = quote_identifier(schema));
        }
        Ok(values.join(", "))
    }

    /// Also returns the tag.
    pub(super) fn discard(&mut self) -> Result<(&'static str, Control)> {
        const FORMS: [(&str, (&str, Discarded)); 5] = [
            ("all", ("DISCARD ALL", Discarded::All)),
            ("plans", ("DISCARD PLANS", Discarded::Plans)),
            ("sequences", ("DISCARD SEQUENCES", Discarded::Sequences)),
            ("temp", ("DISCARD TEMP", Discarded::TemporaryTables)),
            ("temporary", ("DISCARD TEMP", Discarded::TemporaryTables)),
        ];
        let Some((tag, discarded)) = self.choose(&FORMS) else { return self.unexpected() };
        Ok((tag, Control::Discard(discarded)))
    }
}
