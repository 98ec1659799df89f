//! `CREATE DATABASE` and `ALTER DATABASE`.

use palisade_sql_values::{
    characters::CharacterRules,
    error::{Result, unsupported},
};

use super::{
    Parser,
    ast::{DatabaseChange, Ddl},
};

/// Returns the rules of a locale that has the order of bytes. Its name is in lower case.
fn rules_of(locale: &str) -> Option<CharacterRules> {
    match locale {
        "c" | "posix" => Some(CharacterRules::Ascii),
        "c.utf-8" | "c.utf8" => Some(CharacterRules::Unicode),
        _ => None,
    }
}

impl Parser<'_> {
    pub(super) fn create_database(&mut self) -> Result<Ddl> {
        let (name, mut rules) = (self.identifier()?, None);
        self.eat("with");
        while !self.is_at_end() {
            let (option, value) = self.option()?;
            let value = value.unwrap_or_default().to_lowercase();
            match (&*option, &*value, rules_of(&value)) {
                ("lc_ctype", _, named @ Some(_)) => rules = named,
                ("locale", _, named @ Some(_)) => rules = rules.or(named),
                ("lc_collate", _, Some(_))
                | ("owner", ..)
                | ("template", "template0" | "template1", _)
                | ("encoding", "utf8" | "utf-8", _)
                | ("locale_provider", "libc", _) => {}
                _ => return unsupported(format_args!("a database with {option} {value}")),
            }
        }
        Ok(Ddl::CreateDatabase { name, rules })
    }

    pub(super) fn database_change(&mut self) -> Result<DatabaseChange> {
        self.refuse("ALTER DATABASE", &["set tablespace"])?;
        if self.eat("set") {
            let (name, value) = self.setting_change()?;
            Ok(DatabaseChange::Set(name, value))
        } else if self.eat("reset") {
            let name = self.setting_name()?;
            Ok(name.map_or(DatabaseChange::ResetAll, |name| DatabaseChange::Set(name, None)))
        } else if self.eat("refresh collation version") {
            Ok(DatabaseChange::RefreshVersion)
        } else {
            self.other_action("database")
        }
    }
}
