//! Messages `DataRow` in one buffer, which are found by the numbers of their rows.

use bytes::Buf;

/// Adjacent rows, which are numbered from `first_row` on.
#[derive(Debug, Default)]
pub(super) struct Messages {
    first_row: u64,
    bytes: Vec<u8>,
    /// The offset behind each message.
    ends: Vec<usize>,
}

impl Messages {
    pub(super) fn starting_at(first_row: u64) -> Self {
        Self { first_row, ..Self::default() }
    }

    pub(super) fn first_row(&self) -> u64 {
        self.first_row
    }

    pub(super) fn end_row(&self) -> u64 {
        self.first_row + self.ends.len() as u64
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..])
    }

    /// Adds whole messages.
    pub(super) fn extend(&mut self, messages: &[u8]) {
        let mut end = self.bytes.len();
        self.bytes.extend_from_slice(messages);
        while let Some(mut length) = self.bytes.get(end + 1..end + 5) {
            end += 1 + length.get_u32() as usize;
            self.ends.push(end);
        }
    }

    pub(super) fn get(&self, row: u64) -> Option<&[u8]> {
        let position = row.checked_sub(self.first_row)? as usize;
        let end = *self.ends.get(position)?;
        Some(&self.bytes[position.checked_sub(1).map_or(0, |before| self.ends[before])..end])
    }
}

/// Returns the fields of a message that has the text format.
pub(super) fn text_fields(message: &[u8]) -> impl Iterator<Item = Option<&str>> {
    let mut rest = &message[5..];
    (0..rest.get_u16()).map(move |_| {
        let length = usize::try_from(rest.get_i32()).ok()?;
        str::from_utf8(rest.split_off(..length)?).ok()
    })
}
