//! The characters beyond ASCII that a search can meet.
//!
//! A class such as `\w` has hundreds of ranges in Unicode, so the automaton of `\w{3,30}` would be
//! too large. But a class only needs the members that the text may have. So Unicode is cut into 128
//! blocks, and a pattern is translated for the blocks of its text. Most texts have one block or
//! none.

use std::ops::Range;

use crate::characters::is_alphanumeric;

/// The blocks that cover the basic plane of Unicode. As many larger ones cover the other planes.
const SMALL_BLOCKS: u32 = 64;
const SMALL_BLOCK_CODES: u32 = 1 << 10;
const LARGE_BLOCK_CODES: u32 = 1 << 14;
const BASIC_CODES: u32 = SMALL_BLOCKS * SMALL_BLOCK_CODES;

/// The default has no character.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Alphabet {
    /// One bit for each block.
    blocks: u128,
    /// True if the text has a letter beyond ASCII.
    pub(super) has_letters: bool,
}

fn block_of(code: u32) -> u32 {
    match code.checked_sub(BASIC_CODES) {
        None => code / SMALL_BLOCK_CODES,
        Some(beyond) => SMALL_BLOCKS + beyond / LARGE_BLOCK_CODES,
    }
}

fn codes_of(block: u32) -> Range<u32> {
    let (first, count) = match block.checked_sub(SMALL_BLOCKS) {
        None => (block * SMALL_BLOCK_CODES, SMALL_BLOCK_CODES),
        Some(large) => (BASIC_CODES + large * LARGE_BLOCK_CODES, LARGE_BLOCK_CODES),
    };
    first..first + count
}

impl Alphabet {
    pub(super) fn of(text: &str) -> Self {
        let mut alphabet = Self::default();
        if text.is_ascii() {
            return alphabet;
        }
        for character in text.chars().filter(|character| !character.is_ascii()) {
            alphabet.blocks |= 1 << block_of(character.into());
            alphabet.has_letters = alphabet.has_letters || is_alphanumeric(character);
        }
        alphabet
    }

    fn blocks(self) -> impl Iterator<Item = Range<u32>> {
        (0..u128::BITS).filter(move |block| self.blocks >> block & 1 == 1).map(codes_of)
    }

    /// Returns the number of characters that [`Alphabet::ranges`] tests.
    pub(super) fn size(self) -> usize {
        self.blocks().map(|codes| codes.len()).sum()
    }

    /// Returns the members of a class, as ranges that are valid within brackets.
    pub(super) fn ranges(self, is_member: impl Fn(char) -> bool) -> String {
        let mut ranges = Vec::<[char; 2]>::new();
        let characters = self.blocks().flatten().filter_map(char::from_u32);
        for member in characters.filter(|character| !character.is_ascii() && is_member(*character))
        {
            match ranges.last_mut() {
                Some([_, last]) if u32::from(*last) + 1 == u32::from(member) => *last = member,
                _ => ranges.push([member; 2]),
            }
        }
        ranges.into_iter().flat_map(|[first, last]| [first, '-', last]).collect()
    }
}
