//! Divides a text into tokens.

use std::ops::Range;

use palisade_sql_values::{
    encoding::utf8,
    error::{Error, Field, Result},
    limits::MAX_TOKENS,
    memory::check_growth,
};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Word,
    QuotedName(String),
    String(String),
    /// With its letter, as in `x1F`.
    Bits(String),
    Number,
    Parameter,
    Operator,
    Punctuation,
    End,
}

#[derive(Debug)]
pub(super) struct Token {
    pub(super) kind: Kind,
    pub(super) span: Range<usize>,
}

/// Adds the position of a byte to an error.
pub(super) fn located(error: Error, text: &str, at: usize) -> Error {
    error.with(Field::Position, text[..at].chars().count() + 1)
}

/// About how often a statement, its tree and its plan hold each byte of a constant.
const TEXT_COPIES: usize = 6;

/// About the memory that the parser takes for a token.
const TREE_BYTES_PER_TOKEN: usize = 100;

/// The last token is [`Kind::End`].
pub(super) fn tokens(text: &str) -> Result<Vec<Token>> {
    check_growth(TEXT_COPIES * text.len(), TEXT_COPIES * text.len())?;
    let (mut lexer, mut tokens) = (Lexer { rest: text.as_bytes() }, Vec::with_capacity(32));
    while tokens.len() < MAX_TOKENS {
        lexer.skip_space()?;
        let start = text.len() - lexer.rest.len();
        let kind = lexer.token().map_err(|error| located(error, text, start))?;
        tokens.push(Token { kind, span: start..text.len() - lexer.rest.len() });
        if start == text.len() {
            let tree_bytes = tokens.len() * TREE_BYTES_PER_TOKEN;
            return check_growth(tree_bytes, tree_bytes).map(|()| tokens);
        }
    }
    fail!(LimitExceeded, "a query may have at most {MAX_TOKENS} words, constants and signs")
}

/// Returns the word with which a text begins behind its comments, or nothing.
pub(super) fn first_word(text: &str) -> &[u8] {
    let mut lexer = Lexer { rest: text.as_bytes() };
    if lexer.skip_space().is_ok() { lexer.word() } else { &[] }
}

/// Returns the beginning of a statement without its comments, and with `?` for each constant.
pub fn normalized(text: &str) -> String {
    const MAX_BYTES: usize = 1000;
    let (mut lexer, mut end) = (Lexer { rest: text.as_bytes() }, 0);
    let mut out = String::with_capacity(text.len().min(MAX_BYTES));
    while out.len() < MAX_BYTES && lexer.skip_space().is_ok() {
        let start = text.len() - lexer.rest.len();
        let Some(kind) = lexer.token().ok().filter(|kind| *kind != Kind::End) else { break };
        out.extend((start > end && end > 0).then_some(' '));
        end = text.len() - lexer.rest.len();
        if matches!(kind, Kind::Number | Kind::String(_) | Kind::Bits(_)) {
            // Signs and the lengths of lists do not tell statements apart.
            let before = out
                .strip_suffix('-')
                .filter(|before| before.ends_with([' ', '(', '=']))
                .unwrap_or(&out);
            out.truncate(before.trim_end().strip_suffix("?,").unwrap_or(before).len());
            out.push('?');
        } else {
            out += &text[start..text.floor_char_boundary(end.min(start + MAX_BYTES))];
        }
    }
    out
}

struct Lexer<'a> {
    rest: &'a [u8],
}

fn is_letter(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || !byte.is_ascii()
}

fn is_operator(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

fn quoted_name(name: String) -> Result<Kind> {
    if name.is_empty() {
        fail!(Syntax, "zero-length delimited identifier");
    }
    Ok(Kind::QuotedName(name))
}

/// Replaces the escapes of `U&'…'`, such as `\00e9` and `\+01f600`.
fn unescape_unicode(mut rest: &str, escape: char) -> Result<String> {
    // Two escapes may be the halves of one character, as in UTF-16.
    let mut units = Vec::new();
    while let Some((plain, escaped)) = rest.split_once(escape) {
        units.extend(plain.encode_utf16());
        if let Some(after) = escaped.strip_prefix(escape) {
            units.push(escape as u16);
            rest = after;
            continue;
        }
        let (escaped, length) = escaped.strip_prefix('+').map_or((escaped, 4), |long| (long, 6));
        let digits = escaped.get(..length).filter(|digits| !digits.starts_with('+'));
        let Some(code) = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) else {
            fail!(Syntax, "invalid Unicode escape")
        };
        match (u16::try_from(code), char::from_u32(code)) {
            (Ok(unit @ 1..), _) => units.push(unit),
            (Err(_), Some(character)) => units.extend(&*character.encode_utf16(&mut [0; 2])),
            _ => fail!(Syntax, "invalid Unicode escape value"),
        }
        rest = &escaped[length..];
    }
    units.extend(rest.encode_utf16());
    String::from_utf16(&units).map_err(|_| error!(Syntax, "invalid Unicode surrogate pair"))
}

impl<'a> Lexer<'a> {
    fn take(&mut self, bytes: usize) -> &'a [u8] {
        self.rest.split_off(..bytes).expect("the caller has seen them")
    }

    fn take_while(&mut self, holds: impl Fn(u8) -> bool) -> &'a [u8] {
        self.take(self.rest.iter().take_while(|byte| holds(**byte)).count())
    }

    fn skip_space(&mut self) -> Result<()> {
        let mut depth = 0;
        loop {
            match self.rest {
                [b'/', b'*', rest @ ..] => (self.rest, depth) = (rest, depth + 1),
                [b'*', b'/', rest @ ..] if depth > 0 => (self.rest, depth) = (rest, depth - 1),
                [byte, rest @ ..] if depth > 0 || byte.is_ascii_whitespace() => self.rest = rest,
                [b'-', b'-', ..] => _ = self.take_while(|byte| byte != b'\n' && byte != b'\r'),
                _ if depth > 0 => fail!(Syntax, "unterminated /* comment"),
                _ => return Ok(()),
            }
        }
    }

    fn token(&mut self) -> Result<Kind> {
        Ok(match self.rest {
            [] => Kind::End,
            [b'\'', ..] => Kind::String(self.quoted(false)?),
            [b'e' | b'E', b'\'', ..] => {
                self.take(1);
                Kind::String(self.quoted(true)?)
            }
            [letter @ (b'b' | b'B' | b'x' | b'X'), b'\'', ..] => {
                self.take(1);
                Kind::Bits(format!("{}{}", char::from(*letter), self.quoted(false)?))
            }
            [b'u' | b'U', b'&', b'\'', ..] => Kind::String(self.unicode_quoted()?),
            [b'u' | b'U', b'&', b'"', ..] => quoted_name(self.unicode_quoted()?)?,
            [b'"', ..] => quoted_name(self.quoted(false)?)?,
            [b'$', b'0'..=b'9', ..] => {
                self.take(1);
                self.number()?;
                Kind::Parameter
            }
            [b'$', ..] => Kind::String(self.dollar_quoted()?),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => self.number().map(|()| Kind::Number)?,
            [first, ..] if is_letter(*first) => {
                self.word();
                Kind::Word
            }
            [first, ..] if is_operator(*first) => match self.operator()? {
                b"=>" => Kind::Punctuation,
                _ => Kind::Operator,
            },
            [b':', b':' | b'=', rest @ ..] | [_, rest @ ..] => {
                self.rest = rest;
                Kind::Punctuation
            }
        })
    }

    fn word(&mut self) -> &'a [u8] {
        self.take_while(|byte| is_letter(byte) || byte.is_ascii_digit() || byte == b'$')
    }

    fn number(&mut self) -> Result<()> {
        self.take_while(|byte| byte.is_ascii_digit());
        if let [b'.', rest @ ..] = self.rest {
            self.rest = rest;
            self.take_while(|byte| byte.is_ascii_digit());
        }
        if let [b'e' | b'E', b'0'..=b'9', ..] | [b'e' | b'E', b'+' | b'-', b'0'..=b'9', ..] =
            self.rest
        {
            self.take(2);
            self.take_while(|byte| byte.is_ascii_digit());
        }
        if self.rest.first().is_some_and(|byte| is_letter(*byte)) {
            fail!(Syntax, "trailing junk after numeric literal");
        }
        Ok(())
    }

    /// An operator of standard signs does not end in a sign, so `a=-1` has two.
    fn operator(&mut self) -> Result<&'a [u8]> {
        let continues = |at: &usize| match self.rest[*at..] {
            [] | [b'-', b'-', ..] | [b'/', b'*', ..] => false,
            [byte, ..] => is_operator(byte),
        };
        let Some(length) = (1..64).find(|at| !continues(at)) else {
            fail!(Syntax, "operator too long")
        };
        let is_standard = self.rest[..length].iter().all(|byte| b"+-*/<>=".contains(byte));
        let signs = self.rest[1..length]
            .iter()
            .rev()
            .take_while(|byte| is_standard && b"+-".contains(byte));
        Ok(self.take(length - signs.count()))
    }

    fn quoted(&mut self, has_escapes: bool) -> Result<String> {
        let (quote, mut content) = (self.take(1)[0], Vec::new());
        loop {
            content
                .extend(self.take_while(|byte| byte != quote && !(has_escapes && byte == b'\\')));
            match self.rest {
                [] | [b'\\'] => fail!(Syntax, "unterminated quoted string"),
                [b'\\', b'u' | b'U', ..] => {
                    content.extend(self.unicode_escape()?.to_string().bytes());
                }
                [b'\\', rest @ ..] => {
                    self.rest = rest;
                    content.push(unescape(&mut self.rest));
                }
                [_, next, ..] if *next == quote => content.push(self.take(2)[0]),
                [_, rest @ ..] => {
                    // Two strings on different lines are one.
                    self.rest = rest;
                    let has_newline =
                        self.take_while(|byte| byte.is_ascii_whitespace()).contains(&b'\n');
                    if quote != b'\'' || !has_newline || self.rest.split_off_first() != Some(&quote)
                    {
                        self.rest = rest;
                        return Ok(utf8(&content)?.to_owned());
                    }
                }
            }
        }
    }

    /// Takes a string or a name from its prefix `U&` on, and the clause `UESCAPE` that may follow.
    fn unicode_quoted(&mut self) -> Result<String> {
        self.take(2);
        let content = self.quoted(false)?;
        let mut ahead = Self { rest: self.rest };
        ahead.skip_space()?;
        if !ahead.word().eq_ignore_ascii_case(b"uescape") {
            return unescape_unicode(&content, '\\');
        }
        ahead.skip_space()?;
        // A chain of such strings would recur without a bound.
        let is_unicode = matches!(ahead.rest, [b'u' | b'U', ..]);
        let token = if is_unicode { Kind::End } else { ahead.token()? };
        let Kind::String(escape) = token else {
            fail!(Syntax, "UESCAPE must be followed by a simple string literal")
        };
        self.rest = ahead.rest;
        match *escape.as_bytes() {
            [byte] if !byte.is_ascii_hexdigit() && !b"+'\" \t\n\r\x0c".contains(&byte) => {
                unescape_unicode(&content, byte.into())
            }
            _ => fail!(Syntax, "invalid Unicode escape character"),
        }
    }

    fn unicode_escape(&mut self) -> Result<char> {
        let mut code = || {
            let digits = match self.rest.split_off(..2)? {
                b"\\u" => 4,
                b"\\U" => 8,
                _ => return None,
            };
            u32::from_str_radix(str::from_utf8(self.rest.split_off(..digits)?).ok()?, 16).ok()
        };
        let character = match code() {
            Some(high @ 0xd800..0xdc00) => {
                code().and_then(|low| char::decode_utf16([high as u16, low as u16]).next()?.ok())
            }
            Some(code) => char::from_u32(code),
            None => fail!(InvalidEscape, "invalid Unicode escape"),
        };
        character.ok_or_else(|| error!(Syntax, "invalid Unicode escape value"))
    }

    fn dollar_quoted(&mut self) -> Result<String> {
        let name_bytes = self.rest[1..]
            .iter()
            .take_while(|byte| is_letter(**byte) || byte.is_ascii_digit())
            .count();
        if self.rest.get(name_bytes + 1) != Some(&b'$') {
            fail!(Syntax, "syntax error at or near \"$\"");
        }
        let tag = self.take(name_bytes + 2);
        let Some(length) = self.rest.windows(tag.len()).position(|window| window == tag) else {
            fail!(Syntax, "unterminated dollar-quoted string")
        };
        Ok(utf8(&self.take(length + tag.len())[..length])?.to_owned())
    }
}

/// Takes what follows a backslash, which is at least one byte. Returns the byte that it stands for.
pub(crate) fn unescape(rest: &mut &[u8]) -> u8 {
    let (digits, radix, most) = match *rest {
        [b'x', digit, ..] if digit.is_ascii_hexdigit() => (&rest[1..], 16, 2),
        [b'0'..=b'7', ..] => (*rest, 8, 3),
        _ => {
            return match *rest.split_off_first().expect("the caller has seen it") {
                b'b' => 8,
                b'f' => 12,
                b'n' => b'\n',
                b'r' => b'\r',
                b't' => b'\t',
                other => other,
            };
        }
    };
    let values = digits.iter().take(most).map_while(|digit| char::from(*digit).to_digit(radix));
    *rest = &digits[values.clone().count()..];
    values.fold(0, |sum, value| radix * sum + value) as u8
}
