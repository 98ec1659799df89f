//! The functions that ignore the case of letters for a `citext`. All others take it as a `text`.
//!
//! Only a value of that type reaches these signatures, so they need no check of the extension. They
//! have the rules of Unicode in each database.

use super::{
    call::Call,
    declaration::Function,
    patterns::like_in_any_case,
    regex_functions::{Search, first_groups, groups_of_matches, is_match, replace, split},
    strings::{position, split_part, translate},
};
use crate::{characters::CharacterRules::Unicode, error::Result, functions, types::Value};

/// Declares the operators for patterns of a type. With only those for `citext`, a pattern of type
/// `text` would reach the operators that mind the case.
macro_rules! pattern_operators {
    ($pattern:ident) => {
        functions! { |call| Immutable Strict {
            0 citext_like(text: Citext, pattern: $pattern) -> Bool, operator(0, "~~")
                => like_in_any_case(&unicode(call), text, pattern)?;
            0 citext_not_like(text: Citext, pattern: $pattern) -> Bool, operator(0, "!~~")
                => !like_in_any_case(&unicode(call), text, pattern)?;
            0 citext_ilike(text: Citext, pattern: $pattern) -> Bool, operator(0, "~~*")
                => like_in_any_case(&unicode(call), text, pattern)?;
            0 citext_not_ilike(text: Citext, pattern: $pattern) -> Bool, operator(0, "!~~*")
                => !like_in_any_case(&unicode(call), text, pattern)?;
            0 citext_match(text: Citext, pattern: $pattern) -> Bool, operator(0, "~")
                => is_match(&unicode(call), text, pattern, "i")?;
            0 citext_not_match(text: Citext, pattern: $pattern) -> Bool, operator(0, "!~")
                => !is_match(&unicode(call), text, pattern, "i")?;
            0 citext_imatch(text: Citext, pattern: $pattern) -> Bool, operator(0, "~*")
                => is_match(&unicode(call), text, pattern, "i")?;
            0 citext_not_imatch(text: Citext, pattern: $pattern) -> Bool, operator(0, "!~*")
                => !is_match(&unicode(call), text, pattern, "i")?;
        }}
    };
}

pub(super) const WITH_CITEXT_PATTERNS: &[Function] = pattern_operators!(Citext);
pub(super) const WITH_TEXT_PATTERNS: &[Function] = pattern_operators!(Text);

pub(super) const FUNCTIONS: &[Function] = functions! { |call|
    Immutable Strict {
        0 regexp_match(text: Citext, pattern: Citext, flags: Text = "") -> [Text]
            => first_groups(&unicode(call), text, pattern, &in_any_case(flags))?;
        0 regexp_replace(text: Citext, pattern: Citext, new: Text, flags: Text = "") -> Text
            => replace_in_any_case(call, text, pattern, new, flags)?;
        0 regexp_split_to_array(text: Citext, pattern: Citext, flags: Text = "") -> [Text]
            => Value::from_iter(split(&unicode(call), text, pattern, &in_any_case(flags))?);
        0 strpos(text: Citext, part: Citext) -> Int4
            => position(&Unicode.lower(text), &Unicode.lower(part));
        0 replace(text: Citext, from: Citext, to: Citext) -> Text
            => replace_literal(call, text, from, to)?;
        0 split_part(text: Citext, separator: Citext, number: Int4) -> Text
            => split_part(&replace_literal(call, text, separator, separator)?, separator, number)?;
        0 translate(text: Citext, from: Citext, to: Text) -> Text
            => translate(&translate(text, &Unicode.lower(from), to)?, &Unicode.upper(from), to)?;
    }
    Immutable Set {
        0 regexp_matches(text: Citext, pattern: Citext, flags: Text = "") -> [Text]
            => groups_of_matches(&unicode(call), text, pattern, &in_any_case(flags))?;
        0 regexp_split_to_table(text: Citext, pattern: Citext, flags: Text = "") -> Text
            => split(&unicode(call), text, pattern, &in_any_case(flags))?;
    }
};

fn unicode<'a>(call: &Call<'a>) -> Call<'a> {
    Call { rules: Unicode, ..*call }
}

/// A later `c` among the flags overrides it.
fn in_any_case(flags: &str) -> String {
    format!("i{flags}")
}

fn replace_in_any_case(
    call: &Call<'_>,
    text: &str,
    pattern: &str,
    new: &str,
    flags: &str,
) -> Result<String> {
    replace(&unicode(call), text, pattern, new, Search::first_or_all(&in_any_case(flags)))
}

fn replace_literal(call: &Call<'_>, text: &str, from: &str, to: &str) -> Result<String> {
    replace_in_any_case(call, text, from, &to.replace('\\', "\\\\"), "gq")
}
