//! Letter case, ordinal suffixes and Roman numerals.

/// How a pattern is written, which is also how its text is written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Case {
    Upper,
    Lower,
    Capitalized,
}

impl Case {
    /// Changes a word that is capitalized or in upper case.
    pub(super) fn apply(self, word: &str) -> String {
        match self {
            Self::Upper => word.to_ascii_uppercase(),
            Self::Lower => word.to_ascii_lowercase(),
            Self::Capitalized => word.to_owned(),
        }
    }
}

/// Takes a word from the front of a template, where it is in upper case, in lower case, or exactly
/// as `word` has it.
pub(super) fn take_word(template: &mut &str, word: &str) -> Option<Case> {
    let (written, rest) = template.split_at_checked(word.len())?;
    let case = match written {
        _ if !written.eq_ignore_ascii_case(word) => return None,
        _ if !written.contains(char::is_lowercase) => Case::Upper,
        _ if !written.contains(char::is_uppercase) => Case::Lower,
        _ if written == word => Case::Capitalized,
        _ => return None,
    };
    *template = rest;
    Some(case)
}

/// Returns the English suffix of a number, as in `21st`.
pub(super) fn ordinal_suffix(digits: &str, case: Case) -> String {
    case.apply(match digits.as_bytes() {
        [.., b'1', _] => "TH",
        [.., b'1'] => "ST",
        [.., b'2'] => "ND",
        [.., b'3'] => "RD",
        _ => "TH",
    })
}

/// Returns `None` beyond the range from 1 to 3999.
pub(super) fn roman(mut number: i64) -> Option<String> {
    const VALUES: [i64; 13] = [1000, 900, 500, 400, 100, 90, 50, 40, 10, 9, 5, 4, 1];
    const LETTERS: [&str; 13] =
        ["M", "CM", "D", "CD", "C", "XC", "L", "XL", "X", "IX", "V", "IV", "I"];
    if !(1..4000).contains(&number) {
        return None;
    }
    let mut text = String::new();
    for (value, letters) in VALUES.into_iter().zip(LETTERS) {
        text += &letters.repeat((number / value) as usize);
        number %= value;
    }
    Some(text)
}
