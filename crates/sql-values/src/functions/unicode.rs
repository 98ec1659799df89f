//! The case of letters, and the normal forms of Unicode.

use unicode_normalization::UnicodeNormalization;

use super::{
    call::{Call, convert_in_pieces},
    declaration::{Function, classifying_characters},
};
use crate::{error::Result, functions, limits::check_size, linguistic, work};

pub(super) const OF_CASE: &[Function] = &classifying_characters(functions! { |call|
    Immutable Strict {
        870 lower(text: Text) -> Text, never_fails() => call.lower(text)?;
        871 upper(text: Text) -> Text, never_fails() => upper(call, text)?;
        872 initcap(text: Text) -> Text => capitalized(call, text)?;
    }
});

pub(super) const OF_FORMS: &[Function] = functions! { |call|
    Immutable Strict {
        4350 normalize(text: Text, form: Text = "NFC") -> Text => normalize(text, form)?;
        4351 is_normalized(text: Text, form: Text = "NFC") -> Bool
            => normalize(text, form)? == text;
    }
};

fn upper(call: &Call<'_>, text: &str) -> Result<String> {
    if call.collation.is_linguistic() {
        return linguistic::upper(call.collation, text);
    }
    convert_in_pieces(text, |piece| call.rules.upper(piece))
}

fn capitalized(call: &Call<'_>, text: &str) -> Result<String> {
    if call.collation.is_linguistic() {
        return linguistic::capitalized(call.collation, text);
    }
    Ok(call.rules.capitalized(text))
}

fn normalize(text: &str, form: &str) -> Result<String> {
    const CHARACTER_UNITS: usize = 30;
    let characters: &mut dyn Iterator<Item = char> = match &*form.to_ascii_uppercase() {
        "NFC" => &mut text.nfc(),
        "NFD" => &mut text.nfd(),
        "NFKC" => &mut text.nfkc(),
        "NFKD" => &mut text.nfkd(),
        _ => fail!(InvalidParameter, "invalid normalization form: {form}"),
    };
    let mut normal = String::new();
    for character in characters {
        work::spend(CHARACTER_UNITS)?;
        normal.push(character);
        check_size(normal.len())?;
    }
    Ok(normal)
}
