//! Carries a part that exceeds an entry, because it has a large row or an SSTable with one.
//!
//! It is cut into *fragments*. Each is a part of its own: a tag, and then the next bytes. Other
//! parts stay as they are, so there are no fragments before cluster version 20.

use std::{collections::VecDeque, mem};

use bytes::Bytes;
use palisade_wire::{MAX_ENTRY_BYTES, MAX_VALUE_BYTES, WireError};

const FRAGMENT: u8 = 52;
const LAST_FRAGMENT: u8 = 53;

const FRAGMENT_BYTES: usize = 256 * 1024;

/// Limit on a part before it is cut, in bytes.
const MAX_JOINED_BYTES: usize = MAX_ENTRY_BYTES + MAX_VALUE_BYTES;

/// A queue of parts, which returns the long ones as fragments.
#[derive(Debug, Default)]
pub(super) struct Fragmenter {
    parts: VecDeque<Bytes>,
    /// The rest of the part that is being cut.
    rest: Bytes,
}

/// The fragments of a part, until its last one.
#[derive(Debug, Default)]
pub(super) struct Reassembly(Vec<u8>);

impl Fragmenter {
    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty() && self.rest.is_empty()
    }

    pub(super) fn push(&mut self, part: Bytes) {
        self.parts.push_back(part);
    }

    pub(super) fn pop(&mut self) -> Option<Bytes> {
        if self.rest.is_empty() {
            let part = self.parts.pop_front()?;
            if part.len() <= MAX_ENTRY_BYTES {
                return Some(part);
            }
            self.rest = part;
        }
        let content = self.rest.split_to(FRAGMENT_BYTES.min(self.rest.len()));
        let tag = if self.rest.is_empty() { LAST_FRAGMENT } else { FRAGMENT };
        Some([&[tag], &content[..]].concat().into())
    }
}

impl Reassembly {
    /// Returns the beginning of the part that `next` is, or that it continues.
    pub(super) fn beginning<'a>(&'a self, next: &'a [u8]) -> &'a [u8] {
        if self.0.is_empty() { next } else { &self.0 }
    }

    /// Takes the next part, which may be untrusted. Returns the items that are complete with it.
    pub(super) fn add(&mut self, part: Bytes) -> Result<Bytes, WireError> {
        let [tag @ (FRAGMENT | LAST_FRAGMENT), ref content @ ..] = part[..] else {
            return self.check_complete().map(|()| part);
        };
        if self.0.len() + content.len() > MAX_JOINED_BYTES {
            return Err(WireError::Invalid("a part of a snapshot exceeds the limit"));
        }
        self.0.extend_from_slice(content);
        Ok(if tag == LAST_FRAGMENT { mem::take(&mut self.0).into() } else { Bytes::new() })
    }

    pub(super) fn check_complete(&self) -> Result<(), WireError> {
        self.0.is_empty().then_some(()).ok_or(WireError::Invalid("a part lacks its last fragment"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_or_endless_fragments_are_refused() {
        let (mut reassembly, fragment) =
            (Reassembly::default(), Bytes::from(vec![FRAGMENT; 1 + FRAGMENT_BYTES]));
        let taken = (0..1_000).take_while(|_| reassembly.add(fragment.clone()).is_ok()).count();
        assert_eq!(taken, MAX_JOINED_BYTES / FRAGMENT_BYTES);
        assert!(reassembly.add(Bytes::new()).is_err() && reassembly.check_complete().is_err());
    }
}
