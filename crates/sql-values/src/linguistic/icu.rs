//! All use of ICU4X. Each function takes a linguistic collation.

use std::{
    cmp::Ordering,
    sync::{LazyLock, OnceLock},
};

use icu_casemap::{CaseMapper, TitlecaseMapper};
use icu_collator::{CollationKeySink, CollatorBorrowed};
use icu_locale_core::{LanguageIdentifier, Locale};
use unicode_segmentation::UnicodeSegmentation;

use crate::{
    collation::{Collation, LOCALES},
    error::{Error, Result},
    limits::check_size,
};

struct Language {
    identifier: LanguageIdentifier,
    collator: CollatorBorrowed<'static>,
}

impl Language {
    /// Returns that of a linguistic collation, which is loaded at its first use.
    fn of(collation: Collation) -> &'static Self {
        static LOADED: LazyLock<Vec<OnceLock<Box<Language>>>> =
            LazyLock::new(|| LOCALES.iter().map(|_| OnceLock::new()).collect());
        let position = collation.locale_position().expect("the collation is linguistic");
        LOADED[position].get_or_init(|| {
            let locale: Locale = LOCALES[position].parse().expect("the tags are valid");
            let collator = CollatorBorrowed::try_new((&locale).into(), Default::default())
                .expect("a locale without tables of its own has those of the root");
            Box::new(Self { identifier: locale.id, collator })
        })
    }
}

/// Different strings can be equal, such as the composed and the decomposed `ä`.
pub(super) fn compare(collation: Collation, left: &str, right: &str) -> Result<Ordering> {
    Ok(Language::of(collation).collator.compare(left, right))
}

/// Returns bytes that have the order of [`compare`]. `used_bytes` counts the keys of one value.
pub(super) fn sort_key(
    collation: Collation,
    text: &str,
    used_bytes: &mut usize,
) -> Result<Vec<u8>> {
    let mut key = BoundedKey { bytes: Vec::new(), used_bytes };
    Language::of(collation).collator.write_sort_key_to(text, &mut key)?;
    Ok(key.bytes)
}

/// One character can have a key of more than 50 bytes, so its size is checked while it grows.
struct BoundedKey<'a> {
    bytes: Vec<u8>,
    used_bytes: &'a mut usize,
}

impl CollationKeySink for BoundedKey<'_> {
    type Error = Error;
    type State = ();
    type Output = ();

    fn write(&mut self, _: &mut (), bytes: &[u8]) -> Result<()> {
        self.bytes.extend_from_slice(bytes);
        *self.used_bytes += bytes.len();
        check_size(*self.used_bytes)
    }

    fn finish(&mut self, (): ()) -> Result<()> {
        Ok(())
    }
}

/// Returns a text in lower case, in which `I` becomes `ı` in Turkish.
pub(crate) fn lower(collation: Collation, text: &str) -> Result<String> {
    let language = &Language::of(collation).identifier;
    checked(CaseMapper::new().lowercase_to_string(text, language).into_owned())
}

/// Returns a text in upper case, in which `ß` becomes `SS`.
pub(crate) fn upper(collation: Collation, text: &str) -> Result<String> {
    let language = &Language::of(collation).identifier;
    checked(CaseMapper::new().uppercase_to_string(text, language).into_owned())
}

/// Returns a text in which each word is in title case. `o'neil` is one word.
pub(crate) fn capitalized(collation: Collation, text: &str) -> Result<String> {
    let (language, mapper) = (&Language::of(collation).identifier, TitlecaseMapper::new());
    let mut result = String::with_capacity(text.len());
    for word in text.split_word_bounds() {
        result += &mapper.titlecase_segment_to_string(word, language, Default::default());
    }
    checked(result)
}

fn checked(text: String) -> Result<String> {
    check_size(text.len()).map(|()| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sort_keys_have_the_order_of_comparisons_in_each_locale() {
        let words =
            ["", " ", "a", "A", "ä", "a\u{308}", "aa", "ch", "d", "ı", "z", "я", "中", "\0"];
        for collation in Collation::all().filter(|collation| collation.is_linguistic()) {
            let keys = words.map(|word| sort_key(collation, word, &mut 0).unwrap());
            for (left, left_key) in words.iter().zip(&keys) {
                for (right, right_key) in words.iter().zip(&keys) {
                    let order = compare(collation, left, right).unwrap();
                    assert_eq!(left_key.cmp(right_key), order, "{left} {right} {collation:?}");
                }
            }
        }
    }
}
