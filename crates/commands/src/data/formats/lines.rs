//! Splits the input into numbered lines, which end with LF, CRLF or CR.

use std::{
    collections::VecDeque,
    io::{self, BufRead, ErrorKind},
};

use super::record::InputError;

/// Limit on the text of a line or a row. The largest value takes 96 MiB as JSON.
pub(super) const MAX_TEXT_BYTES: usize = 100 << 20;

#[derive(Clone, Debug)]
pub(super) struct Line {
    pub(super) number: u64,
    /// Includes the line break.
    pub(super) text: String,
}

impl Line {
    /// Returns the text without the line break.
    pub(super) fn content(&self) -> &str {
        self.text.trim_end_matches(['\r', '\n'])
    }
}

pub(crate) struct Lines {
    /// Yields UTF-8.
    input: Box<dyn BufRead + Send>,
    peeked: VecDeque<Line>,
    read_lines: u64,
}

impl Lines {
    pub(super) fn new(input: Box<dyn BufRead + Send>) -> Self {
        Self { input, peeked: VecDeque::new(), read_lines: 0 }
    }

    pub(super) fn next(&mut self) -> Result<Option<Line>, InputError> {
        self.peeked.pop_front().map_or_else(|| self.read(), |line| Ok(Some(line)))
    }

    /// Returns a later line without consuming any. The next line has the distance 0.
    pub(super) fn peek(&mut self, distance: usize) -> Result<Option<&Line>, InputError> {
        while self.peeked.len() <= distance
            && let Some(line) = self.read()?
        {
            self.peeked.push_back(line);
        }
        Ok(self.peeked.get(distance))
    }

    pub(super) fn skip_while(&mut self, skips: impl Fn(&Line) -> bool) -> Result<(), InputError> {
        while self.peek(0)?.is_some_and(&skips) {
            self.peeked.pop_front();
        }
        Ok(())
    }

    fn read(&mut self) -> Result<Option<Line>, InputError> {
        self.read_lines += 1;
        let number = self.read_lines;
        let text = self.read_text().map_err(|error| {
            let advice = match error.kind() {
                ErrorKind::InvalidData => ": name its encoding, as in --encoding windows-1252",
                _ => "",
            };
            InputError::new(number, format!("{error}{advice}"))
        })?;
        Ok((!text.is_empty()).then_some(Line { number, text }))
    }

    fn read_text(&mut self) -> io::Result<String> {
        let mut text = Vec::new();
        while text.last() != Some(&b'\n') {
            let buffer = self.input.fill_buf()?;
            if buffer.is_empty() || (text.last() == Some(&b'\r') && buffer[0] != b'\n') {
                break;
            }
            let end = buffer.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            let bytes = end.map_or(buffer.len(), |at| at + 1);
            text.extend_from_slice(&buffer[..bytes]);
            self.input.consume(bytes);
            if text.len() > MAX_TEXT_BYTES {
                return Err(io::Error::other(format!(
                    "it is longer than {} MiB: put each row on a line of its own",
                    MAX_TEXT_BYTES >> 20
                )));
            }
        }
        String::from_utf8(text).map_err(io::Error::other)
    }
}
