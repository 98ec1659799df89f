//! Amendments of a segment's header, which move the beginning of the log.
//!
//! A file is removed only after a durable header excludes it. A log with few writes starts no
//! segment for a long time, so it amends the header page of its active one:
//!
//! ```text
//! offset  bytes  field
//!    512      8  sequence of the first segment that is still needed
//!    520      4  crc32 of the first 512 bytes of the page, and of that sequence
//!    524      …  further amendments, up to the first one that does not verify
//! ```
//! No byte that verifies is overwritten, so a torn write loses only the new amendment. Programs
//! read amendments from data format 10 on.

const FIRST_OFFSET: usize = 512;
const AMENDMENT_BYTES: usize = 12;

/// Returns the sequences that the amendments of a header page name, in order.
pub(crate) fn read(page: &[u8]) -> impl Iterator<Item = u64> {
    page[FIRST_OFFSET..].as_chunks().0.iter().map_while(|stored: &[u8; AMENDMENT_BYTES]| {
        let first_needed = u64::from_le_bytes(*stored.first_chunk()?);
        (*stored == encode(page, first_needed)).then_some(first_needed)
    })
}

/// Adds an amendment to a header page. Returns false if the page is full.
pub(crate) fn append(page: &mut [u8], first_needed: u64) -> bool {
    let (count, amendment) = (read(page).count(), encode(page, first_needed));
    let place = page[FIRST_OFFSET..].as_chunks_mut().0.get_mut(count);
    place.map(|place| *place = amendment).is_some()
}

fn encode(page: &[u8], first_needed: u64) -> [u8; AMENDMENT_BYTES] {
    let (mut crc, mut amendment) = (crc32fast::Hasher::new(), [0; AMENDMENT_BYTES]);
    amendment[..8].copy_from_slice(&first_needed.to_le_bytes());
    crc.update(&page[..FIRST_OFFSET]);
    crc.update(&amendment[..8]);
    amendment[8..].copy_from_slice(&crc.finalize().to_le_bytes());
    amendment
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn torn_amendment_is_ignored_and_replaced() {
        let mut page = [0; 4096];
        assert!(append(&mut page, 3) && append(&mut page, 5));
        page[FIRST_OFFSET + 2 * AMENDMENT_BYTES - 1] ^= 1;
        assert!(read(&page).eq([3]));
        assert!(append(&mut page, 6) && read(&page).eq([3, 6]));
    }

    #[test]
    fn amendments_fill_the_page_and_end_with_their_header() {
        let mut page = [0; 4096];
        let count = (0..).take_while(|sequence| append(&mut page, *sequence)).count();
        assert_eq!((count, read(&page).last()), (298, Some(297)));
        page[32] = 1;
        assert_eq!(read(&page).count(), 0);
    }
}
