//! The lazy DFAs for the pieces of one pattern, and the count of their work.
//!
//! A DFA takes one step for each byte, and builds a state when it first reaches it. Both kinds of
//! work are spent, and a call that can't be cancelled has a limit on them. States from earlier
//! calls cost nothing, so a call close to that limit may pass on one thread and fail on another.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    mem,
    ops::{ControlFlow, Range},
};

use regex_automata::{
    Anchored, MatchKind,
    hybrid::dfa::{Cache, DFA},
    nfa::thompson::{self, WhichCaptures},
    util::{start, syntax},
};

use super::{
    parser::too_complex,
    tree::{Bounds, Preference},
};
use crate::{
    error::Result,
    limits::{MAX_UNINTERRUPTED_STEPS, check_memory},
    work,
};

/// The units of work in one step of a DFA, and those of beginning a scan.
const STEP_UNITS: usize = 2;
const SCAN_UNITS: usize = 50;

/// The steps between two checks of the memory. Each step adds at most a quarter of a byte.
const STEPS_OF_MEMORY_CHECK: usize = 1 << 24;

/// The size of the NFA from which a DFA is built. One for backward scans is the largest.
const MAX_NFA_BYTES: usize = 4 << 20;

/// The states of one DFA. It forgets them all when they exceed this size.
const MAX_STATES_BYTES: usize = 2 << 20;

/// The nesting of a translation. Each level of a pattern takes up to four.
const MAX_NESTING: u32 = 1100;

/// The work of compiling, for each byte of a piece and of its NFA.
const WORK_OF_COMPILED_BYTE: usize = 32;

/// The steps between two checks of the work.
const STEPS_OF_CHECK: usize = 64;

/// A part of the translation of a pattern.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Piece {
    start: usize,
    end: usize,
    repetitions: Option<Bounds>,
}

impl Piece {
    pub(super) fn of(source: &Range<usize>) -> Self {
        Self { start: source.start, end: source.end, repetitions: None }
    }

    pub(super) fn repeated(self, bounds: Bounds) -> Self {
        Self { repetitions: Some(bounds), ..self }
    }
}

/// The places that a scan of a span reports.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scan {
    /// Ends of matches that begin anywhere. The last one belongs to a match that begins first.
    Search,
    /// The ends of all matches that begin at the start of the span, in ascending order.
    Forward,
    /// The starts of all matches that end at the end of the span, in descending order.
    Backward,
}

pub(super) struct Automata {
    translation: String,
    compiled: BTreeMap<(Piece, Scan), Automaton>,
    steps: Steps,
    /// The steps at the last check of the memory, and the size that it has found.
    checked_steps: usize,
    checked_bytes: usize,
}

/// The work of the current call, in steps of a DFA.
#[derive(Default)]
struct Steps {
    total: usize,
    /// The part that the thread's meter has got.
    spent: usize,
}

impl Steps {
    fn spend(&mut self) -> Result<()> {
        if self.total > MAX_UNINTERRUPTED_STEPS && !work::can_stop() {
            fail!(LimitExceeded, "the regular expression needs too much work for this text");
        }
        let unspent = self.total - mem::replace(&mut self.spent, self.total);
        work::spend(STEP_UNITS * unspent)
    }
}

impl Automata {
    pub(super) fn new(translation: String) -> Self {
        Self {
            translation,
            compiled: BTreeMap::new(),
            steps: Steps::default(),
            checked_steps: 0,
            checked_bytes: 0,
        }
    }

    pub(super) fn begin_call(&mut self) {
        self.steps = Steps::default();
        self.checked_steps = 0;
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.compiled.values().map(Automaton::memory_bytes).sum()
    }

    /// Returns the first or the last of the places that a scan reports and that `accepts` allows.
    pub(super) fn pick(
        &mut self,
        piece: Piece,
        scan: Scan,
        span: Span<'_>,
        preference: Preference,
        accepts: impl Fn(usize) -> bool,
    ) -> Result<Option<usize>> {
        let mut picked = None;
        self.scan(piece, scan, span, |place| {
            if accepts(place) {
                picked = Some(place);
                if preference == Preference::Shortest {
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        })?;
        Ok(picked)
    }

    pub(super) fn scan(
        &mut self,
        piece: Piece,
        scan: Scan,
        span: Span<'_>,
        mut report: impl FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        work::add(SCAN_UNITS);
        if self.steps.total - self.checked_steps > STEPS_OF_MEMORY_CHECK {
            self.check_memory()?;
        }
        let automaton = match self.compiled.entry((piece, scan)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let source = &self.translation[piece.start..piece.end];
                let automaton = Automaton::compile(source, piece.repetitions, scan)?;
                self.steps.total +=
                    (source.len() + automaton.memory_bytes()) * WORK_OF_COMPILED_BYTE;
                entry.insert(automaton)
            }
        };
        automaton.run(span, scan == Scan::Backward, &mut self.steps, &mut report)
    }

    /// The groups of a pattern may need thousands of automata.
    fn check_memory(&mut self) -> Result<()> {
        let bytes = self.memory_bytes();
        self.checked_steps = self.steps.total;
        check_memory(bytes, bytes.saturating_sub(mem::replace(&mut self.checked_bytes, bytes)))
    }
}

/// A range of bytes in a text. Constraints such as `^` also see the bytes beside it.
#[derive(Clone, Copy)]
pub(super) struct Span<'a> {
    pub(super) text: &'a str,
    pub(super) start: usize,
    pub(super) end: usize,
}

struct Automaton {
    dfa: DFA,
    states: Cache,
    /// The size of all states that have been counted as work.
    counted_bytes: usize,
}

impl Automaton {
    fn compile(source: &str, repetitions: Option<Bounds>, scan: Scan) -> Result<Self> {
        // A search skips whole characters, so that no empty match lies within one.
        let skipped = if scan == Scan::Search { "(?s:.)*?" } else { "" };
        let quantifier = repetitions.map(|bounds| bounds.to_string()).unwrap_or_default();
        let kind = if scan == Scan::Search { MatchKind::LeftmostFirst } else { MatchKind::All };
        let nfa = thompson::Config::new()
            .reverse(scan == Scan::Backward)
            .which_captures(WhichCaptures::None)
            .nfa_size_limit(Some(MAX_NFA_BYTES));
        let config = DFA::config()
            .match_kind(kind)
            .cache_capacity(MAX_STATES_BYTES)
            .skip_cache_capacity_check(true);
        let dfa = DFA::builder()
            .syntax(syntax::Config::new().nest_limit(MAX_NESTING))
            .thompson(nfa)
            .configure(config)
            .build(&format!("{skipped}(?:{source}){quantifier}"))
            .map_err(|_| too_complex())?;
        Ok(Self { states: dfa.create_cache(), dfa, counted_bytes: 0 })
    }

    fn memory_bytes(&self) -> usize {
        self.dfa.get_nfa().memory_usage() + self.states.memory_usage()
    }

    fn run(
        &mut self,
        Span { text, start, end }: Span<'_>,
        is_backward: bool,
        steps: &mut Steps,
        report: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<()> {
        let after = |place: usize| text.as_bytes().get(place).copied();
        let before = |place: usize| after(place.checked_sub(1)?);
        let behind = if is_backward { after(end) } else { before(start) };
        let config = start::Config::new().anchored(Anchored::Yes).look_behind(behind);
        let mut state =
            self.dfa.start_state(&mut self.states, &config).map_err(|_| too_complex())?;
        for step in 0..=end - start {
            let place = if is_backward { end - step } else { start + step };
            // A DFA shows a match at a place after it has seen the next byte, or the text's end.
            let next = match if is_backward { before(place) } else { after(place) } {
                Some(byte) => self.dfa.next_state(&mut self.states, state, byte),
                None => self.dfa.next_eoi_state(&mut self.states, state),
            };
            state = next.map_err(|_| too_complex())?;
            steps.total += 1;
            if state.is_dead() || state.is_match() && report(place).is_break() {
                break;
            }
            if step % STEPS_OF_CHECK == STEPS_OF_CHECK - 1 {
                self.spend(steps)?;
            }
        }
        self.spend(steps)
    }

    /// Spends the steps and the new states. The transitions of a state are computed one by one, so
    /// it costs more if the pattern distinguishes more bytes.
    fn spend(&mut self, steps: &mut Steps) -> Result<()> {
        let built_bytes = self.states.clear_count() * MAX_STATES_BYTES + self.states.memory_usage();
        let work_of_byte = 4 + self.dfa.byte_classes().alphabet_len() / 4;
        steps.total += built_bytes.saturating_sub(self.counted_bytes) * work_of_byte;
        self.counted_bytes = built_bytes;
        steps.spend()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Code;

    /// Searches a text for a translation, in a call that has only so much work left.
    fn search(translation: &str, text: &str, work_left: usize) -> Result<Option<usize>> {
        let piece = Piece::of(&(0..translation.len()));
        let mut automata = Automata::new(translation.to_owned());
        automata.steps.total = MAX_UNINTERRUPTED_STEPS - work_left;
        let span = Span { text, start: 0, end: text.len() };
        automata.pick(piece, Scan::Search, span, Preference::Longest, |_| true)
    }

    #[test]
    fn steps_count_as_work() {
        let text = "a".repeat(400_000);
        assert_eq!(search("b", &text, 600_000), Ok(None));
        assert_eq!(search("b", &text, 400_000).unwrap_err().code, Code::LimitExceeded);
    }

    #[test]
    fn new_states_count_as_work() {
        // The DFA remembers the last 20 digits, so it needs a new state in nearly each step.
        let varied: String = (0..1000_u32).map(|number| format!("{:b}", number.pow(3))).collect();
        let pattern = "1[01]{20}2";
        assert_eq!(search(pattern, &"1".repeat(varied.len()), 600_000), Ok(None));
        assert_eq!(search(pattern, &varied, 600_000).unwrap_err().code, Code::LimitExceeded);
    }
}
