//! The collations, which decide the order and the case of strings.
//!
//! Most have the order of bytes. A *linguistic* one, such as `sv-SE-x-icu`, has the order and the
//! case of a language, which [`linguistic`](crate::linguistic) computes: `z` comes before `ä` in
//! Swedish, and behind it in German.
//!
//! Invariants:
//! - Each collation is deterministic: strings are equal only if their bytes are. So equality,
//!   hashing and uniqueness need no collation.
//! - No sort key is stored. A later library may order a language differently, and the programs that
//!   share a cluster may have different libraries.
//!
//! Left out: `CREATE COLLATION`, and the locales of the C library.

use std::{borrow::Cow, sync::LazyLock};

use crate::characters::CharacterRules;

/// The version of ICU4X, which brings the tables of all linguistic collations.
pub const ICU_VERSION: &str = "2.4";

/// A built-in collation, by its OID. Descriptors store that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Collation(u16);

/// The collations whose names are no locale of ICU, with PostgreSQL's OIDs.
const NAMED: [(Collation, &str); 7] = [
    (Collation::DEFAULT, "default"),
    (Collation::BUILTIN_UNICODE, "pg_c_utf8"),
    (Collation::C, "C"),
    (Collation::POSIX, "POSIX"),
    (Collation::UNICODE, "unicode"),
    (Collation::UCS_BASIC, "ucs_basic"),
    (Collation::C_UNICODE, "C.utf8"),
];

/// The language tags of the locales that Unicode's CLDR defines, without those whose order ICU4X
/// lacks, such as `kl`. The position of a tag gives the OID of its collation, so a new one goes to
/// the end.
pub(crate) static LOCALES: LazyLock<Vec<&str>> =
    LazyLock::new(|| include_str!("locales.txt").split_ascii_whitespace().collect());

/// The OID of the first locale, which is the root of all others.
const FIRST_LOCALE: u16 = 14_000;

/// Follows the tag of a locale in the name of its collation.
const SUFFIX: &str = "-x-icu";

impl Collation {
    /// It has the order of bytes, and the rules for characters that its database has.
    pub const DEFAULT: Self = Self(100);
    /// It has the order of bytes, and the rules of ASCII. The type `name` has it.
    pub const C: Self = Self(950);
    /// The same as `C`.
    pub const POSIX: Self = Self(951);
    /// The same as `C`.
    pub const UCS_BASIC: Self = Self(12_340);
    const BUILTIN_UNICODE: Self = Self(811);
    const C_UNICODE: Self = Self(12_341);
    const UNICODE: Self = Self(963);

    /// Returns the rows of `pg_collation`.
    pub fn all() -> impl Iterator<Item = Self> {
        let of_locales = (FIRST_LOCALE..).take(LOCALES.len()).map(Self);
        NAMED.into_iter().map(|(collation, _)| collation).chain(of_locales)
    }

    /// Returns the collation with a name.
    pub fn named(name: &str) -> Option<Self> {
        if let Some((collation, _)) = NAMED.iter().find(|(_, known)| *known == name) {
            return Some(*collation);
        }
        let tag = name.strip_suffix(SUFFIX)?;
        let position = LOCALES.iter().position(|known| *known == tag)?;
        Some(Self(FIRST_LOCALE + position as u16))
    }

    /// Returns the collation with an OID.
    pub fn with_oid(oid: u32) -> Option<Self> {
        let collation = Self(oid.try_into().ok()?);
        let is_named = NAMED.iter().any(|(known, _)| *known == collation);
        (is_named || collation.locale().is_some()).then_some(collation)
    }

    /// Returns its OID.
    pub fn oid(self) -> u32 {
        self.0.into()
    }

    /// Returns its name, which needs quotes in a statement.
    pub fn name(self) -> Cow<'static, str> {
        match NAMED.iter().find(|(known, _)| *known == self) {
            Some((_, name)) => Cow::Borrowed(name),
            None => format!("{}{SUFFIX}", self.locale().expect("it has no other name")).into(),
        }
    }

    /// Returns true if its order is not that of bytes.
    #[inline]
    pub fn is_linguistic(self) -> bool {
        self.0 >= FIRST_LOCALE || self == Self::UNICODE
    }

    /// Returns the language tag of a linguistic collation, such as `sv-SE`.
    pub fn locale(self) -> Option<&'static str> {
        self.locale_position().and_then(|position| LOCALES.get(position).copied())
    }

    /// Returns the position of its tag in [`LOCALES`].
    pub(crate) fn locale_position(self) -> Option<usize> {
        self.is_linguistic().then(|| self.0.saturating_sub(FIRST_LOCALE).into())
    }

    /// Returns its rules for characters, or `None` if it has those of the database.
    pub fn rules(self) -> Option<CharacterRules> {
        match self {
            Self::DEFAULT => None,
            Self::C | Self::POSIX | Self::UCS_BASIC => Some(CharacterRules::Ascii),
            _ => Some(CharacterRules::Unicode),
        }
    }

    /// Returns true if release 4 knows it. To that release, all these are the same.
    pub fn is_of_release_4(self) -> bool {
        self.rules() != Some(CharacterRules::Unicode)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_and_oids_identify_a_collation() {
        let names: BTreeSet<_> = Collation::all().map(Collation::name).collect();
        assert_eq!(names.len(), Collation::all().count());
        for collation in Collation::all() {
            assert_eq!(Collation::named(&collation.name()), Some(collation));
            assert_eq!(Collation::with_oid(collation.oid()), Some(collation));
        }
        assert_eq!(Collation::named("xx-x-icu"), None);
        assert_eq!([0, 13_999, 16_000, 1 << 20].map(Collation::with_oid), [None; 4]);
    }

    #[test]
    fn stored_oids_keep_their_meaning() {
        let oid = |name| Collation::named(name).unwrap().oid();
        assert_eq!(
            [oid("und-x-icu"), oid("af-x-icu"), oid("zu-ZA-x-icu")],
            [14_000, 14_001, 14_881]
        );
        assert!(LOCALES[1..=881].is_sorted());
    }

    #[test]
    fn version_is_that_of_the_library() {
        let manifest = include_str!("../../../../Cargo.toml");
        for library in ["icu_casemap", "icu_collator"] {
            let line = manifest.lines().find(|line| line.starts_with(library)).unwrap();
            assert!(line.contains(&format!("\"~{ICU_VERSION}\"")), "{line}");
        }
    }
}
