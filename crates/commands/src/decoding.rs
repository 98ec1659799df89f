//! Reads text in any encoding as UTF-8.
//!
//! A byte order mark decides the encoding, and is dropped. Invalid bytes are never replaced: the
//! reader returns all text before them, and then fails.

use std::io::{self, BufRead, BufReader, Chain, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

const BUFFER_BYTES: usize = 64 * 1024;

/// The first bytes of files that are mistaken for text, and the advice for each.
const OTHER_FILES: [(&[u8], &str); 7] = [
    (b"\x1f\x8b", "it is compressed: pipe it through `gzip -dc`"),
    (b"\x28\xb5\x2f\xfd", "it is compressed: pipe it through `zstd -dc`"),
    (b"PK\x03\x04", "it is a workbook or a ZIP archive: save it as CSV, or unpack it"),
    (b"\xd0\xcf\x11\xe0", "it is a workbook: save it as CSV"),
    (b"PALISBAK", "it is a backup: use `palisade backup restore`"),
    (b"\xff\xfe\0\0", "it is UTF-32: save it as UTF-8"),
    (b"\0\0\xfe\xff", "it is UTF-32: save it as UTF-8"),
];

/// The length of the longest of these beginnings.
const HEAD_BYTES: u64 = 8;

/// Reads a whole input, in the encoding that its first bytes show.
pub(crate) fn read_text(input: impl Read) -> io::Result<String> {
    io::read_to_string(Utf8Reader::new(input, None)?)
}

/// Decodes its input. Invalid bytes are an error of the kind `InvalidData`.
pub(crate) struct Utf8Reader<R> {
    input: BufReader<Chain<Cursor<Vec<u8>>, R>>,
    decoder: Decoder,
    decoded: String,
    consumed_bytes: usize,
    next: Next,
}

/// What follows the decoded text.
enum Next {
    Input,
    InvalidBytes,
    End,
}

impl<R: Read> Utf8Reader<R> {
    /// Reads the first bytes. `encoding` applies if they are no byte order mark.
    pub(crate) fn new(mut input: R, encoding: Option<&'static Encoding>) -> io::Result<Self> {
        let mut head = Vec::new();
        input.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
        if let Some((_, advice)) = OTHER_FILES.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(io::Error::other(*advice));
        }
        let encoding = encoding.unwrap_or(match head[..] {
            [1..=127, 0, 1..=127, 0, ..] => UTF_16LE,
            [0, 1..=127, 0, 1..=127, ..] => UTF_16BE,
            _ => UTF_8,
        });
        Ok(Self {
            input: BufReader::with_capacity(BUFFER_BYTES, Cursor::new(head).chain(input)),
            decoder: encoding.new_decoder(),
            decoded: String::with_capacity(BUFFER_BYTES),
            consumed_bytes: 0,
            next: Next::Input,
        })
    }

    fn decode(&mut self) -> io::Result<()> {
        self.decoded.clear();
        self.consumed_bytes = 0;
        let bytes = self.input.fill_buf()?;
        let is_last = bytes.is_empty();
        let (result, read_bytes) =
            self.decoder.decode_to_string_without_replacement(bytes, &mut self.decoded, is_last);
        self.input.consume(read_bytes);
        self.next = match result {
            DecoderResult::Malformed(..) => Next::InvalidBytes,
            DecoderResult::InputEmpty if is_last => Next::End,
            _ => Next::Input,
        };
        Ok(())
    }
}

impl<R: Read> BufRead for Utf8Reader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed_bytes == self.decoded.len() {
            match self.next {
                Next::Input => self.decode()?,
                Next::End => break,
                Next::InvalidBytes => {
                    let cause = format!("the text is not valid {}", self.decoder.encoding().name());
                    return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
                }
            }
        }
        Ok(&self.decoded.as_bytes()[self.consumed_bytes..])
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed_bytes += bytes;
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(buffer)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
