//! A compiled pattern and its matches. Each thread keeps the patterns that it has used last.

use std::{cell::RefCell, ops::Range};

use super::{
    automata::{Automata, Piece, Scan, Span},
    characters::ONLY_ASCII,
    groups::Divider,
    options::Options,
    parser::{Parsed, parse},
    tree::{
        Node,
        Preference::{self, Longest, Shortest},
    },
};
use crate::{
    error::{Field, Result},
    limits::MAX_UNINTERRUPTED_STEPS,
    work,
};

const MAX_PATTERN_BYTES: usize = 16 << 10;

/// The steps that it takes to find the class of one character.
const WORK_OF_CLASSIFYING: usize = 32;

const KEPT_PATTERNS: usize = 16;

/// A pattern whose automata have outgrown this size is compiled again for its next call.
const MAX_KEPT_BYTES: usize = 4 << 20;

thread_local! {
    /// The last one is the most recent.
    static KEPT: RefCell<Vec<Regex>> = RefCell::default();
}

/// Empties the patterns that the thread keeps. They decide how much work a call counts.
pub fn forget_patterns() {
    KEPT.take();
}

pub(in crate::functions) struct Regex {
    pattern: String,
    options: Options,
    root: Node,
    group_count: usize,
    automata: Automata,
}

impl Regex {
    /// Runs one call of a function with a pattern. All its searches share one count of their work.
    pub(in crate::functions) fn with<T>(
        pattern: &str,
        options: Options,
        call: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let kept = KEPT.with_borrow_mut(|kept| {
            let is_same = |regex: &Self| regex.options == options && regex.pattern == pattern;
            kept.iter().rposition(is_same).map(|position| kept.remove(position))
        });
        let mut regex = kept.map_or_else(|| Self::new(pattern, options), Ok)?;
        regex.automata.begin_call();
        let result = call(&mut regex);
        if regex.automata.memory_bytes() <= MAX_KEPT_BYTES {
            KEPT.with_borrow_mut(|kept| {
                if kept.len() == KEPT_PATTERNS {
                    kept.remove(0);
                }
                kept.push(regex);
            });
        }
        result
    }

    fn new(pattern: &str, options: Options) -> Result<Self> {
        if pattern.len() > MAX_PATTERN_BYTES {
            let limit_kib = MAX_PATTERN_BYTES >> 10;
            fail!(LimitExceeded, "a regular expression may have at most {limit_kib} KiB");
        }
        // Each class or range has one of these signs, and tests each character of the alphabet.
        let classes = pattern.matches(['\\', '[', '-']).count();
        let units = classes * WORK_OF_CLASSIFYING * options.alphabet.size();
        if units > MAX_UNINTERRUPTED_STEPS {
            fail!(LimitExceeded, "the regular expression has too many classes for this text");
        }
        work::spend(units)?;
        let Parsed { translation, root, groups } = parse(pattern, options)?;
        if options.alphabet.has_letters && translation.contains(ONLY_ASCII) {
            let error = error!(
                NotSupported,
                "the border of a word in a text with letters beyond ASCII is not supported"
            );
            return Err(
                error.with(Field::Hint, "With COLLATE \"C\", words have only ASCII letters.")
            );
        }
        let automata = Automata::new(translation);
        Ok(Self { pattern: pattern.to_owned(), options, root, group_count: groups, automata })
    }

    pub(in crate::functions) fn is_match(&mut self, text: &str) -> Result<bool> {
        let span = Span { text, start: 0, end: text.len() };
        Ok(self.pick(Scan::Search, span, Shortest)?.is_some())
    }

    /// Returns the matches from a byte on, or none without such a start.
    pub(in crate::functions) fn matches<'a>(
        &'a mut self,
        text: &'a str,
        start: Option<usize>,
    ) -> Matches<'a> {
        Matches { regex: self, text, next_start: start }
    }

    fn pick(&mut self, scan: Scan, span: Span<'_>, wanted: Preference) -> Result<Option<usize>> {
        self.automata.pick(Piece::of(&self.root.source), scan, span, wanted, |_| true)
    }

    fn find(&mut self, rest: Span<'_>) -> Result<Option<Range<usize>>> {
        let Some(end) = self.pick(Scan::Search, rest, Longest)? else { return Ok(None) };
        let Some(start) = self.pick(Scan::Backward, Span { end, ..rest }, Longest)? else {
            return Ok(None);
        };
        let preference = self.root.traits.preference();
        Ok(self.pick(Scan::Forward, Span { start, ..rest }, preference)?.map(|end| start..end))
    }
}

/// The matches in a text that do not overlap, as ranges of bytes.
pub(in crate::functions) struct Matches<'a> {
    regex: &'a mut Regex,
    text: &'a str,
    next_start: Option<usize>,
}

impl Matches<'_> {
    /// After an empty match, the search skips a character.
    pub(in crate::functions) fn next(&mut self) -> Result<Option<Range<usize>>> {
        let (text, Some(start)) = (self.text, self.next_start.take()) else { return Ok(None) };
        let Some(found) = self.regex.find(Span { text, start, end: text.len() })? else {
            return Ok(None);
        };
        self.next_start = if found.is_empty() {
            text[found.end..].chars().next().map(|skipped| found.end + skipped.len_utf8())
        } else {
            Some(found.end)
        };
        Ok(Some(found))
    }

    /// Returns the groups of a match by their numbers. The group 0 is the whole match.
    pub(in crate::functions) fn groups(
        &mut self,
        found: &Range<usize>,
    ) -> Result<Vec<Option<Range<usize>>>> {
        let Regex { root, group_count, automata, .. } = &mut *self.regex;
        let mut groups = vec![None; 1 + *group_count];
        groups[0] = Some(found.clone());
        let span = Span { text: self.text, start: found.start, end: found.end };
        Divider { automata, groups: &mut groups }.divide(root, span)?;
        Ok(groups)
    }
}
