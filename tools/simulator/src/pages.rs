//! The part of a scan that one page answers. A page ends with its range, at any key.

use palisade_wire::Page;

/// Returns true if a key of the scanned span is in this page, or else has no value.
pub(crate) fn covers(page: &Page, key: &[u8], backward: bool) -> bool {
    page.resume.as_ref().is_none_or(|resume| (*key < **resume) != backward)
}
