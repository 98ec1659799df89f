//! Divides a match among the groups of its pattern.
//!
//! The extent of the whole match is fixed. From left to right, each part of the pattern takes as
//! much or as little as it prefers, provided that the parts behind it can match the rest. For
//! `(a|ab)(c|bc)` and `abc`, a backward scan finds that `c|bc` can start at 1 or 2, and a forward
//! scan that `a|ab` can end at 1 or 2. A choice prefers the longest text, so the groups meet at 2.

use std::ops::{ControlFlow, Range};

use super::{
    automata::{Automata, Piece, Scan, Span},
    tree::{Bounds, Node, Preference, Shape},
};
use crate::error::{Result, unsupported};

pub(super) struct Divider<'a> {
    pub(super) automata: &'a mut Automata,
    /// The bytes of each group, by its number. It is `None` if the group took no part in the match.
    pub(super) groups: &'a mut [Option<Range<usize>>],
}

/// The places from which a piece matches up to the end of a span.
struct Starts {
    end: usize,
    by_distance: Vec<bool>,
}

impl Starts {
    fn contains(&self, place: usize) -> bool {
        self.by_distance.get(self.end - place) == Some(&true)
    }
}

impl Divider<'_> {
    /// Records the groups within a node, which must match the whole span.
    pub(super) fn divide(&mut self, node: &Node, span: Span<'_>) -> Result<()> {
        match &node.shape {
            Shape::Plain => Ok(()),
            Shape::Group { number, inner } => {
                self.groups[*number] = Some(span.start..span.end);
                self.divide(inner, span)
            }
            Shape::Sequence(parts) => self.divide_sequence(parts, span),
            Shape::Choice(branches) => self.divide_first_match(branches, span),
            Shape::Repetition { inner, bounds } if bounds.min == 0 => {
                self.divide_optional(inner, bounds.max, span)
            }
            Shape::Repetition { inner, bounds } => {
                // `x{2,5}` is `x{1,4}x`, and only the last round sets the groups.
                let round = Piece::of(&inner.source);
                let fewer = Bounds { min: bounds.min - 1, max: bounds.max.map(|max| max - 1) };
                let starts = self.starts(round, span)?;
                let start =
                    self.border(round.repeated(fewer), node.traits.preference(), &starts, span)?;
                self.divide(inner, Span { start, ..span })
            }
        }
    }

    fn divide_sequence(&mut self, parts: &[Node], mut span: Span<'_>) -> Result<()> {
        let needed = parts.iter().rposition(|part| part.traits.has_groups).map_or(0, |at| at + 1);
        for (position, part) in parts[..needed].iter().enumerate() {
            let end = match parts[position + 1..].last() {
                Some(last) => {
                    let starts =
                        self.starts(Piece::of(&(part.source.end..last.source.end)), span)?;
                    self.border(Piece::of(&part.source), part.traits.preference(), &starts, span)?
                }
                None => span.end,
            };
            self.divide(part, Span { end, ..span })?;
            span.start = end;
        }
        Ok(())
    }

    /// Continues with the first of some nodes that matches the whole span, if there is one.
    fn divide_first_match(&mut self, nodes: &[Node], span: Span<'_>) -> Result<()> {
        for node in nodes {
            let (piece, is_end) = (Piece::of(&node.source), |place| place == span.end);
            if self
                .automata
                .pick(piece, Scan::Forward, span, Preference::Longest, is_end)?
                .is_some()
            {
                return self.divide(node, span);
            }
        }
        Ok(())
    }

    /// Divides a repetition that may have no rounds. Each round has the preference of the atom, and
    /// the last one sets the groups. Only an atom that is not lazy takes an empty round.
    fn divide_optional(&mut self, atom: &Node, max: Option<u32>, mut span: Span<'_>) -> Result<()> {
        let (round, preference) = (Piece::of(&atom.source), atom.traits.preference());
        if span.start == span.end {
            return match preference {
                Preference::Longest => self.divide_first_match(std::slice::from_ref(atom), span),
                Preference::Shortest => Ok(()),
            };
        }
        let mut rounds_left = max;
        let mut starts = self.starts(round.repeated(Bounds::ANY), span)?;
        while rounds_left != Some(1) {
            rounds_left = rounds_left.map(|rounds| rounds - 1);
            if rounds_left.is_some() {
                starts = self.starts(round.repeated(Bounds { min: 0, max: rounds_left }), span)?;
            }
            let makes_progress = |place| place > span.start && starts.contains(place);
            match self.automata.pick(round, Scan::Forward, span, preference, makes_progress)? {
                Some(end) if end < span.end => span.start = end,
                Some(_) => break,
                None => return unsupported("a group in this repetition"),
            }
        }
        self.divide(atom, span)
    }

    fn starts(&mut self, piece: Piece, span: Span<'_>) -> Result<Starts> {
        let mut by_distance = Vec::new();
        self.automata.scan(piece, Scan::Backward, span, |place| {
            by_distance.resize(span.end - place, false);
            by_distance.push(true);
            ControlFlow::Continue(())
        })?;
        Ok(Starts { end: span.end, by_distance })
    }

    /// Returns the place at which a piece ends and the rest of its sequence starts.
    fn border(
        &mut self,
        piece: Piece,
        preference: Preference,
        rest: &Starts,
        span: Span<'_>,
    ) -> Result<usize> {
        let is_start = |place| rest.contains(place);
        let border = self.automata.pick(piece, Scan::Forward, span, preference, is_start)?;
        border.map_or_else(|| unsupported("a group in this pattern"), Ok)
    }
}
