//! The encodings in which clients send and receive text. A database stores only UTF-8.
//!
//! Each other encoding here has one byte for a character and extends ASCII. So a message or a line
//! of `COPY` has its delimiters before it is converted, and can be converted in any parts.

use std::borrow::Cow;

use crate::error::{Result, unsupported};

/// An encoding of text.
///
/// ```
/// use palisade_sql_values::encoding::Encoding;
///
/// let latin = Encoding::named("ISO-8859-1")?;
/// assert_eq!((latin.name(), &*latin.decode(b"caf\xe9")?), ("LATIN1", "café"));
/// assert!(latin.encode("5 €").is_err());
/// # Ok::<(), palisade_sql_values::error::Error>(())
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Encoding(&'static Declaration);

#[derive(Debug)]
struct Declaration {
    /// PostgreSQL's number.
    number: i64,
    /// The usual name, and then the others without their signs.
    names: &'static [&'static str],
    table: Table,
}

#[derive(Clone, Copy, Debug)]
enum Table {
    Utf8,
    /// Each byte is the number of its character. Browsers give this name to another table.
    Latin1,
    Complete(&'static encoding_rs::Encoding),
    /// A code page of Windows. Browsers fill its gaps with control characters.
    WithGaps(&'static encoding_rs::Encoding),
}

macro_rules! encodings {
    ($($number:literal $($name:literal)+ => $kind:ident $(($table:ident))?,)*) => {
        static ENCODINGS: &[Declaration] = &[$(Declaration {
            number: $number,
            names: &[$($name),+],
            table: Table::$kind $((encoding_rs::$table))?,
        }),*];
    };
}

encodings! {
    6 "UTF8" "UNICODE" => Utf8,
    // PostgreSQL converts nothing for it, and then requires valid text.
    0 "SQL_ASCII" => Utf8,
    8 "LATIN1" "ISO88591" => Latin1,
    9 "LATIN2" "ISO88592" => Complete(ISO_8859_2),
    10 "LATIN3" "ISO88593" => Complete(ISO_8859_3),
    11 "LATIN4" "ISO88594" => Complete(ISO_8859_4),
    13 "LATIN6" "ISO885910" => Complete(ISO_8859_10),
    14 "LATIN7" "ISO885913" => Complete(ISO_8859_13),
    15 "LATIN8" "ISO885914" => Complete(ISO_8859_14),
    16 "LATIN9" "ISO885915" => Complete(ISO_8859_15),
    17 "LATIN10" "ISO885916" => Complete(ISO_8859_16),
    18 "WIN1256" "WINDOWS1256" => WithGaps(WINDOWS_1256),
    19 "WIN1258" "WINDOWS1258" => WithGaps(WINDOWS_1258),
    20 "WIN866" "WINDOWS866" "ALT" => Complete(IBM866),
    21 "WIN874" "WINDOWS874" => WithGaps(WINDOWS_874),
    22 "KOI8R" "KOI8" => Complete(KOI8_R),
    23 "WIN1251" "WINDOWS1251" "WIN" => WithGaps(WINDOWS_1251),
    24 "WIN1252" "WINDOWS1252" => WithGaps(WINDOWS_1252),
    25 "ISO_8859_5" => Complete(ISO_8859_5),
    26 "ISO_8859_6" => Complete(ISO_8859_6),
    27 "ISO_8859_7" => Complete(ISO_8859_7),
    28 "ISO_8859_8" => Complete(ISO_8859_8),
    29 "WIN1250" "WINDOWS1250" => WithGaps(WINDOWS_1250),
    30 "WIN1253" "WINDOWS1253" => WithGaps(WINDOWS_1253),
    31 "WIN1254" "WINDOWS1254" => WithGaps(WINDOWS_1254),
    32 "WIN1255" "WINDOWS1255" => WithGaps(WINDOWS_1255),
    33 "WIN1257" "WINDOWS1257" => WithGaps(WINDOWS_1257),
}

/// The other encodings of PostgreSQL.
const MISSING: &str = "BIG5 EUCCN EUCJIS2004 EUCJP EUCKR EUCTW GB18030 GBK ISO88599 JOHAB KOI8U \
    LATIN5 MULEINTERNAL SHIFTJIS SHIFTJIS2004 SJIS UHC";

/// Returns text that a client has sent.
///
/// # Errors
///
/// `22021` if it is not UTF-8, or has a zero byte.
pub fn utf8(bytes: &[u8]) -> Result<&str> {
    let wrong = match str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => return Ok(text),
        Ok(_) => 0,
        Err(error) => bytes[error.valid_up_to()],
    };
    fail!(InvalidEncoding, "invalid byte sequence for encoding \"UTF8\": {wrong:#04x}")
}

fn letters(name: &str) -> String {
    name.to_ascii_uppercase().replace(|sign: char| !sign.is_ascii_alphanumeric(), "")
}

fn is_gap(character: char) -> bool {
    ('\u{80}'..'\u{a0}').contains(&character)
}

impl Default for Encoding {
    fn default() -> Self {
        Self(&ENCODINGS[0])
    }
}

impl Encoding {
    /// Returns all that are supported. The first one is UTF-8.
    pub fn all() -> impl Iterator<Item = Self> {
        ENCODINGS.iter().map(Self)
    }

    /// Returns the one with a name, in any case and with any signs.
    ///
    /// # Errors
    ///
    /// `0A000` for another encoding of PostgreSQL, and `22023` for any other name.
    pub fn named(name: &str) -> Result<Self> {
        let wanted = letters(name);
        let has_name = |known: &Self| known.0.names.iter().any(|name| letters(name) == wanted);
        match Self::all().find(has_name) {
            Some(encoding) => Ok(encoding),
            None if MISSING.split(' ').any(|missing| missing == wanted) => {
                unsupported(format_args!("the encoding {name}"))
            }
            None => fail!(InvalidParameter, "invalid encoding name \"{name}\""),
        }
    }

    /// Returns its usual name.
    pub fn name(self) -> &'static str {
        self.0.names[0]
    }

    /// Returns the number that PostgreSQL's catalog has for it.
    pub fn number(self) -> i64 {
        self.0.number
    }

    /// Returns the size of its longest character.
    pub fn max_character_bytes(self) -> usize {
        if self.number() == Self::default().number() { char::MAX_LEN_UTF8 } else { 1 }
    }

    /// Returns true if nothing is converted.
    #[inline]
    pub fn is_utf8(self) -> bool {
        matches!(self.0.table, Table::Utf8)
    }

    /// Returns the text that a client has sent.
    ///
    /// # Errors
    ///
    /// `22021` for a zero byte or invalid UTF-8, and `22P05` for a byte without a character.
    #[inline]
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>> {
        if self.is_utf8() || bytes.is_ascii() {
            return utf8(bytes).map(Cow::from);
        }
        let text = self.convert_from(bytes).ok_or_else(|| {
            let has_none = |byte: &&u8| self.convert_from(&[**byte]).is_none();
            let byte = bytes.iter().find(has_none).expect("one byte has failed");
            error!(
                UntranslatableCharacter,
                "character with byte sequence {byte:#04x} in encoding \"{}\" has no equivalent in \
                 encoding \"UTF8\"",
                self.name()
            )
        })?;
        utf8(text.as_bytes())?;
        Ok(text)
    }

    fn convert_from(self, bytes: &[u8]) -> Option<Cow<'_, str>> {
        match self.0.table {
            Table::Utf8 => str::from_utf8(bytes).ok().map(Cow::from),
            Table::Latin1 => Some(encoding_rs::mem::decode_latin1(bytes)),
            Table::Complete(table) => {
                table.decode_without_bom_handling_and_without_replacement(bytes)
            }
            Table::WithGaps(table) => table
                .decode_without_bom_handling_and_without_replacement(bytes)
                .filter(|text| !text.contains(is_gap)),
        }
    }

    /// Returns the bytes that a client gets for a text.
    ///
    /// # Errors
    ///
    /// `22P05` for a character that the encoding lacks.
    pub fn encode(self, text: &str) -> Result<Cow<'_, [u8]>> {
        self.convert_to(text).ok_or_else(|| {
            let mut characters = text.split_inclusive(|_| true);
            let lacking = characters.find(|character| self.convert_to(character).is_none());
            let bytes = lacking.unwrap_or_default().bytes().map(|byte| format!("{byte:#04x}"));
            error!(
                UntranslatableCharacter,
                "character with byte sequence {} in encoding \"UTF8\" has no equivalent in \
                 encoding \"{}\"",
                Vec::from_iter(bytes).join(" "),
                self.name()
            )
        })
    }

    /// Like [`Encoding::encode`], with `?` for each character that the encoding lacks.
    pub fn encode_lossy(self, text: &str) -> Cow<'_, [u8]> {
        self.convert_to(text).unwrap_or_else(|| {
            let byte = |character| self.convert_to(character).map_or(b'?', |bytes| bytes[0]);
            text.split_inclusive(|_| true).map(byte).collect()
        })
    }

    fn convert_to(self, text: &str) -> Option<Cow<'_, [u8]>> {
        match self.0.table {
            Table::Utf8 => Some(text.as_bytes().into()),
            Table::Latin1 => text.chars().map(|character| u8::try_from(character).ok()).collect(),
            Table::WithGaps(_) if text.contains(is_gap) => None,
            Table::Complete(table) | Table::WithGaps(table) => {
                let (bytes, _, has_replaced) = table.encode(text);
                (!has_replaced).then_some(bytes)
            }
        }
    }

    /// Converts the UTF-8 that `out` has from `start` on. The errors are those of
    /// [`Encoding::encode`].
    #[inline]
    pub fn encode_tail(self, out: &mut Vec<u8>, start: usize) -> Result<()> {
        if self.is_utf8() || out[start..].is_ascii() {
            return Ok(());
        }
        let tail = out.split_off(start);
        out.extend_from_slice(&self.encode(utf8(&tail)?)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_byte_with_a_character_returns_unchanged() {
        for encoding in Encoding::all().filter(|encoding| !encoding.is_utf8()) {
            let bytes = Vec::from_iter((1..=255).filter(|byte| encoding.decode(&[*byte]).is_ok()));
            assert!(bytes.len() > 200, "{encoding:?}");
            assert_eq!(encoding.encode(&encoding.decode(&bytes).unwrap()).unwrap(), bytes);
        }
    }

    #[test]
    fn gaps_and_zero_bytes_are_refused() {
        let windows = Encoding::named("windows-1252").unwrap();
        assert_eq!(windows.decode(b"\x80").unwrap(), "€");
        assert_eq!(windows.decode(b"a\x81").unwrap_err().code.as_str(), "22P05");
        assert_eq!(windows.decode(b"\x80\0").unwrap_err().code.as_str(), "22021");
        assert_eq!(windows.encode_lossy("€\u{81}ж"), &b"\x80??"[..]);
    }
}
