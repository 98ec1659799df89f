//! The messages of a client.

use std::borrow::Cow;

use bytes::Buf;
use palisade_sql::{Code, Encoding, Error, utf8};

/// The bytes of a message, and of one before the login, at most.
pub(crate) const MAX_MESSAGE_BYTES: usize = 64 << 20;
pub(crate) const MAX_LOGIN_BYTES: usize = 10_000;

pub(crate) fn violation(message: impl Into<String>) -> Error {
    Error::new(Code::ProtocolViolation, message)
}

/// A message of a client.
#[derive(Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those in PostgreSQL's manual")]
pub enum Request<'a> {
    Startup {
        minor_version: u16,
        parameters: Vec<(&'a str, &'a str)>,
    },
    Encrypt {
        is_tls: bool,
    },
    Cancel {
        process_id: u32,
        secret: u32,
    },
    Password(&'a str),
    Query(&'a str),
    Parse {
        name: &'a str,
        text: &'a str,
        type_oids: Vec<u32>,
    },
    /// A format is true if it is binary.
    Bind {
        portal: &'a str,
        statement: &'a str,
        formats: Vec<bool>,
        values: Vec<Option<&'a [u8]>>,
        result_formats: Vec<bool>,
    },
    Describe {
        is_portal: bool,
        name: &'a str,
    },
    Execute {
        portal: &'a str,
        max_rows: u64,
    },
    Close {
        is_portal: bool,
        name: &'a str,
    },
    CopyData(&'a [u8]),
    CopyDone,
    CopyFail(&'a str),
    Flush,
    Sync,
    Terminate,
}

fn string<'a>(body: &mut &'a [u8]) -> Result<&'a str, Error> {
    let length = body
        .iter()
        .position(|byte| *byte == 0)
        .ok_or_else(|| violation("invalid string in message"))?;
    let text = &body[..length];
    body.advance(length + 1);
    utf8(text)
}

/// Returns the body of a message with its names and its statement in UTF-8.
pub(crate) fn to_utf8(tag: u8, body: &[u8], encoding: Encoding) -> Result<Cow<'_, [u8]>, Error> {
    let strings = match tag {
        _ if encoding.is_utf8() => return Ok(body.into()),
        b'Q' | b'D' | b'E' | b'C' => 1,
        b'P' | b'B' => 2,
        _ => 0,
    };
    let mut parts = Vec::from_iter(body.splitn(strings + 1, |byte| *byte == 0).map(Cow::from));
    for part in parts.iter_mut().take(strings) {
        *part = encoding.decode(part)?.into_owned().into_bytes().into();
    }
    Ok(parts.join(&0).into())
}

fn list<'a, T>(
    body: &mut &'a [u8],
    item: impl Fn(&mut &'a [u8]) -> Result<T, Error>,
) -> Result<Vec<T>, Error> {
    (0..body.try_get_u16()?).map(|_| item(body)).collect()
}

fn format(body: &mut &[u8]) -> Result<bool, Error> {
    match body.try_get_u16()? {
        code @ ..2 => Ok(code == 1),
        code => Err(Error::new(Code::InvalidParameter, format!("unsupported format code: {code}"))),
    }
}

fn value<'a>(body: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Error> {
    match body.try_get_u32()? {
        u32::MAX => Ok(None),
        length => body
            .split_off(..length as usize)
            .map(Some)
            .ok_or_else(|| violation("insufficient data left in message")),
    }
}

fn is_portal(body: &mut &[u8]) -> Result<bool, Error> {
    match body.try_get_u8()? {
        kind @ (b'P' | b'S') => Ok(kind == b'P'),
        kind => Err(violation(format!("invalid message subtype {kind}"))),
    }
}

impl<'a> Request<'a> {
    /// Decodes the body of a message. The first one of a connection has no tag.
    ///
    /// # Errors
    ///
    /// `08P01` if it is malformed, `22021` if its text is not UTF-8, or `0A000`.
    pub fn decode(tag: Option<u8>, mut body: &'a [u8]) -> Result<Self, Error> {
        let rest = &mut body;
        let request = match tag {
            None => Self::first(rest)?,
            Some(b'p') => Self::Password(string(rest)?),
            Some(b'Q') => Self::Query(string(rest)?),
            Some(b'P') => Self::Parse {
                name: string(rest)?,
                text: string(rest)?,
                type_oids: list(rest, |it| Ok(it.try_get_u32()?))?,
            },
            Some(b'B') => Self::Bind {
                portal: string(rest)?,
                statement: string(rest)?,
                formats: list(rest, format)?,
                values: list(rest, value)?,
                result_formats: list(rest, format)?,
            },
            Some(b'D') => Self::Describe { is_portal: is_portal(rest)?, name: string(rest)? },
            Some(b'E') => Self::Execute {
                portal: string(rest)?,
                max_rows: u64::try_from(rest.try_get_i32()?)
                    .ok()
                    .filter(|it| *it > 0)
                    .unwrap_or(u64::MAX),
            },
            Some(b'C') => Self::Close { is_portal: is_portal(rest)?, name: string(rest)? },
            Some(b'd') => Self::CopyData(std::mem::take(rest)),
            Some(b'c') => Self::CopyDone,
            Some(b'f') => Self::CopyFail(string(rest)?),
            Some(b'H') => Self::Flush,
            Some(b'S') => Self::Sync,
            Some(b'X') => Self::Terminate,
            Some(b'F') => {
                return Err(Error::new(
                    Code::NotSupported,
                    "the message FunctionCall is not supported",
                ));
            }
            Some(tag) => return Err(violation(format!("invalid frontend message type {tag}"))),
        };
        if body.is_empty() { Ok(request) } else { Err(violation("invalid message format")) }
    }

    fn first(body: &mut &'a [u8]) -> Result<Self, Error> {
        Ok(match (body.try_get_u16()?, body.try_get_u16()?) {
            (1234, 5678) => {
                Self::Cancel { process_id: body.try_get_u32()?, secret: body.try_get_u32()? }
            }
            (1234, code @ (5679 | 5680)) => Self::Encrypt { is_tls: code == 5679 },
            (3, minor_version) => {
                let mut parameters = Vec::new();
                while let name = string(body)?
                    && !name.is_empty()
                {
                    parameters.push((name, string(body)?));
                }
                Self::Startup { minor_version, parameters }
            }
            (major, minor) => {
                return Err(Error::new(
                    Code::NotSupported,
                    format!(
                        "unsupported frontend protocol {major}.{minor}: the server supports 3.0"
                    ),
                ));
            }
        })
    }
}
