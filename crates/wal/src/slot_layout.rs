//! Where the bytes of a table lie in its file.
//!
//! Without encryption, a slot holds its table as it is. With encryption, each page of the file is a
//! message of [`palisade_encryption`] with 4,056 bytes of the table, so it can be read by itself.
//! The context of a page is its shard and its position.

use std::ops::Range;

use bytes::Bytes;
use palisade_encryption::{Cipher, Encryptor, NoEntropy, TRAILER_BYTES};

use crate::{options::PAGE_BYTES, pages::Pages};

const PAGE: usize = PAGE_BYTES as usize;

/// How a file holds tables.
#[derive(Clone, Debug)]
pub struct SlotLayout {
    table_bytes: usize,
    shard: u16,
    cipher: Option<Cipher>,
}

impl SlotLayout {
    /// Returns the layout for tables of up to `table_bytes` bytes in the file of a shard. They are
    /// encrypted if there is a cipher.
    pub fn new(table_bytes: usize, shard: u16, cipher: Option<&Cipher>) -> Self {
        Self { table_bytes, shard, cipher: cipher.cloned() }
    }

    /// Returns how many bytes of a table a page of the file holds. A block of this size is read
    /// with one page.
    pub fn page_content_bytes(is_encrypted: bool) -> usize {
        if is_encrypted { PAGE - TRAILER_BYTES } else { PAGE }
    }

    /// Returns the whole pages of the file that hold a part of a slot. All are given in bytes.
    pub fn pages_of(&self, slot: u32, part: &Range<u32>) -> Range<u64> {
        let (slot_at, content_bytes) = (self.slot_at(slot), self.content_bytes() as u64);
        let first = u64::from(part.start) / content_bytes;
        let end = u64::from(part.end).div_ceil(content_bytes);
        slot_at + first * PAGE_BYTES..slot_at + end * PAGE_BYTES
    }

    /// Returns a part of a slot from what was read at [`SlotLayout::pages_of`], which is decrypted
    /// in place. Returns `None` if too little was read, or if a page can't be decrypted.
    pub fn content(&self, slot: u32, part: &Range<u32>, read: &mut [u8]) -> Option<Bytes> {
        let mut before = part.start as usize % self.content_bytes();
        let Some(cipher) = &self.cipher else {
            return read.get(before..before + part.len()).map(Bytes::copy_from_slice);
        };
        let mut content = Vec::with_capacity(part.len());
        for (page, at) in read.chunks_mut(PAGE).zip(self.pages_of(slot, part).step_by(PAGE)) {
            let text = cipher.decrypt(self.context(at).as_flattened(), page)?.get(before..)?;
            content.extend_from_slice(&text[..text.len().min(part.len() - content.len())]);
            before = 0;
        }
        (content.len() == part.len()).then(|| content.into())
    }

    /// Returns [`SlotLayout::page_content_bytes`] for this file.
    pub(crate) fn content_bytes(&self) -> usize {
        Self::page_content_bytes(self.cipher.is_some())
    }

    pub(crate) fn table_bytes(&self) -> usize {
        self.table_bytes
    }

    /// Returns how many bytes of the file a slot takes.
    pub(crate) fn slot_bytes(&self) -> u64 {
        self.table_bytes.div_ceil(self.content_bytes()) as u64 * PAGE_BYTES
    }

    pub(crate) fn slot_at(&self, slot: u32) -> u64 {
        u64::from(slot) * self.slot_bytes()
    }

    /// Returns what [`SlotLayout::to_pages`] needs.
    pub(crate) fn encryptor(&self) -> Result<Option<Encryptor>, NoEntropy> {
        self.cipher.as_ref().map(Cipher::encryptor).transpose()
    }

    /// Returns the pages that hold some content of a table, from a position of the file on.
    pub(crate) fn to_pages<'a>(
        &self,
        (content, position): (&[u8], u64),
        mut encryptor: Option<&mut Encryptor>,
        pages: &'a mut Pages,
    ) -> &'a [u8] {
        let parts = content.chunks(self.content_bytes());
        let pages = pages.take(parts.len() * PAGE);
        for ((page, part), at) in pages.chunks_mut(PAGE).zip(parts).zip((position..).step_by(PAGE))
        {
            let (filled, rest) = page.split_at_mut(part.len());
            filled.copy_from_slice(part);
            rest.fill(0);
            if let Some(encryptor) = &mut encryptor {
                encryptor.encrypt(self.context(at).as_flattened(), page);
            }
        }
        pages
    }

    /// It is shorter than that of a record, so one can't be taken for the other.
    fn context(&self, position: u64) -> [[u8; 8]; 2] {
        [u64::from(self.shard), position].map(u64::to_le_bytes)
    }
}

#[cfg(test)]
mod tests {
    use palisade_encryption::EncryptionKey;

    use super::*;

    #[test]
    fn encrypted_page_is_read_only_at_its_place() {
        let cipher = Cipher::new(&EncryptionKey::from_bytes([1; 32]));
        let layout = SlotLayout::new(3 * PAGE, 0, Some(&cipher));
        let table: Vec<_> = (0..10_000).map(|at| (at % 251) as u8).collect();
        let (mut encryptor, mut pages) = (layout.encryptor().unwrap(), Pages::default());
        let written = layout.to_pages((&table, layout.slot_at(1)), encryptor.as_mut(), &mut pages);
        let read = |layout: &SlotLayout, slot, part: Range<u32>| {
            let Range { start, end } = layout.pages_of(0, &part);
            layout.content(slot, &part, &mut written[start as usize..end as usize].to_vec())
        };
        for part in [0..1, 0..4_056, 4_055..4_057, 4_056..8_112, 7..10_000] {
            let expected = &table[part.start as usize..part.end as usize];
            assert_eq!(read(&layout, 1, part.clone()).as_deref(), Some(expected));
            assert_eq!(read(&layout, 2, part.clone()), None, "another slot");
            let of_other = SlotLayout::new(3 * PAGE, 1, Some(&cipher));
            assert_eq!(read(&of_other, 1, part), None, "another shard");
        }
        assert_eq!(layout.pages_of(0, &(4_056..8_112)), 4_096..8_192);
        assert_eq!(layout.content(1, &(0..5_000), &mut written[..PAGE].to_vec()), None);
    }
}
