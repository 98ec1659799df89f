//! The escaped form of keys and values: one line of text that reads back as the same bytes.
//!
//! UTF-8 stays as it is. `\\`, `\t`, `\n` and `\r` have their usual meaning, and `\xff` is a byte.

use std::borrow::Cow;

/// Returns true for a character that commands a terminal, ends a line, or reorders or hides text.
pub fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{feff}')
}

/// Returns the escaped form of any bytes.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            if character == '\\' || is_control(character) {
                let mut utf_8 = [0; 4];
                let bytes = character.encode_utf8(&mut utf_8).as_bytes();
                text.extend(bytes.escape_ascii().map(char::from));
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Reverses [`escape`]. Also reads `\"` and `\'`, which the bounds of ranges are printed with.
///
/// # Errors
///
/// The position of a backslash that begins no escape.
pub fn unescape(text: &[u8]) -> Result<Vec<u8>, String> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text);
    loop {
        let at = text.len() - rest.len() + 1;
        let invalid = || format!(r"the backslash at byte {at} begins none of \\, \t, \n, \r, \xHH");
        let digit = |byte: &u8| char::from(*byte).to_digit(16).ok_or_else(invalid);
        let (byte, length) = match rest {
            [] => return Ok(bytes),
            [b'\\', b'x', high, low, ..] => ((digit(high)? * 16 + digit(low)?) as u8, 4),
            [b'\\', b't', ..] => (b'\t', 2),
            [b'\\', b'n', ..] => (b'\n', 2),
            [b'\\', b'r', ..] => (b'\r', 2),
            [b'\\', byte @ (b'\\' | b'"' | b'\''), ..] => (*byte, 2),
            [b'\\', ..] => return Err(invalid()),
            [byte, ..] => (*byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// Returns a pair as text, and whether it is escaped. Both parts are, unless both are UTF-8.
pub fn strings(pair: [&[u8]; 2]) -> ([Cow<'_, str>; 2], bool) {
    match pair.map(str::from_utf8) {
        [Ok(first), Ok(second)] => ([first.into(), second.into()], false),
        _ => (pair.map(|bytes| escape(bytes).into()), true),
    }
}

/// Escapes the control characters that JSON permits in strings.
pub fn escape_json_controls(json: String) -> String {
    if !json.contains(is_control) {
        return json;
    }
    let mut line = String::with_capacity(json.len());
    for character in json.chars() {
        if is_control(character) {
            line += &format!("\\u{:04x}", u32::from(character));
        } else {
            line.push(character);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_pairs_of_bytes_read_back() {
        for bytes in (0..=u16::MAX).map(u16::to_be_bytes) {
            let text = escape(&bytes);
            assert!(!text.contains(is_control));
            assert_eq!(unescape(text.as_bytes()).unwrap(), bytes);
        }
        assert_eq!(escape("Zoë \"\\\n\x1b".as_bytes()), r#"Zoë "\\\n\x1b"#);
    }

    #[test]
    fn invalid_escape_names_its_position() {
        for text in [r"a\", r"a\q", r"a\x4", r"a\x+4"] {
            assert!(unescape(text.as_bytes()).unwrap_err().contains("byte 2"));
        }
    }
}
