//! The structure of a pattern, as far as it decides the extent of a match and of its groups.

use std::{fmt, ops::Range};

/// A part of a pattern.
pub(super) struct Node {
    /// Its place in the translation of the pattern to the syntax of the library.
    pub(super) source: Range<usize>,
    pub(super) traits: Traits,
    pub(super) shape: Shape,
}

pub(super) enum Shape {
    /// It has no groups, so its parts do not matter.
    Plain,
    /// The first group has the number 1.
    Group {
        number: usize,
        inner: Box<Node>,
    },
    Sequence(Vec<Node>),
    Choice(Vec<Node>),
    Repetition {
        inner: Box<Node>,
        bounds: Bounds,
    },
}

/// The choice among the texts that a part can match from one place on.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Preference {
    Longest,
    Shortest,
}

/// The facts that a part inherits from its own parts.
#[derive(Clone, Copy, Default)]
pub(super) struct Traits {
    /// That of the first part that has one. Without any, all matches have the same length.
    preference: Option<Preference>,
    /// True if another part has the opposite preference.
    is_mixed: bool,
    pub(super) has_groups: bool,
}

impl Traits {
    pub(super) fn preferring(preference: Option<Preference>) -> Self {
        Self { preference, ..Self::default() }
    }

    pub(super) fn preference(self) -> Preference {
        self.preference.unwrap_or(Preference::Longest)
    }

    /// Combines them with those of a part that comes later, or that lies within.
    fn then(self, next: Self) -> Self {
        let differ = self.preference.zip(next.preference).is_some_and(|(own, other)| own != other);
        Self {
            preference: self.preference.or(next.preference),
            is_mixed: self.is_mixed || next.is_mixed || differ,
            has_groups: self.has_groups || next.has_groups,
        }
    }

    fn is_simple(self) -> bool {
        !self.is_mixed && !self.has_groups
    }
}

/// The counts of a quantifier.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Bounds {
    pub(super) min: u32,
    pub(super) max: Option<u32>,
}

impl Bounds {
    pub(super) const ANY: Self = Self { min: 0, max: None };
}

impl fmt::Display for Bounds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.max {
            Some(max) => write!(f, "{{{},{max}}}", self.min),
            None => write!(f, "{{{},}}", self.min),
        }
    }
}

impl Node {
    pub(super) fn plain(source: Range<usize>) -> Self {
        Self { source, traits: Traits::default(), shape: Shape::Plain }
    }

    fn new(source: Range<usize>, traits: Traits, shape: Shape) -> Self {
        Self { source, traits, shape: if traits.has_groups { shape } else { Shape::Plain } }
    }

    pub(super) fn group(source: Range<usize>, number: Option<usize>, inner: Self) -> Self {
        let Some(number) = number else {
            return Self::new(source, inner.traits, Shape::Sequence(vec![inner]));
        };
        let traits = Traits { has_groups: true, ..inner.traits };
        Self::new(source, traits, Shape::Group { number, inner: inner.into() })
    }

    /// Neighbours without groups that agree in their preference become one part. So in
    /// `a?(?:ab)?(b?)`, the first two atoms together take as much as they can.
    pub(super) fn sequence(source: Range<usize>, atoms: Vec<Self>) -> Self {
        let traits = atoms.iter().fold(Traits::default(), |all, atom| all.then(atom.traits));
        let mut parts: Vec<Self> = Vec::new();
        let mut is_last_open = false;
        for atom in atoms {
            match parts.last_mut().filter(|_| is_last_open) {
                Some(last) if last.traits.then(atom.traits).is_simple() => {
                    last.traits = last.traits.then(atom.traits);
                    last.source.end = atom.source.end;
                }
                _ => {
                    // The atom that ends a run stands alone.
                    is_last_open = !is_last_open && atom.traits.is_simple();
                    parts.push(atom);
                }
            }
        }
        Self::new(source, traits, Shape::Sequence(parts))
    }

    /// A choice among several branches prefers the longest match.
    pub(super) fn choice(source: Range<usize>, mut branches: Vec<Self>) -> Self {
        if branches.len() == 1 {
            return branches.remove(0);
        }
        let own = Traits::preferring(Some(Preference::Longest));
        let traits = branches.iter().fold(own, |all, branch| all.then(branch.traits));
        Self::new(source, traits, Shape::Choice(branches))
    }

    /// `own` has the preference of the quantifier.
    pub(super) fn repetition(
        source: Range<usize>,
        own: Traits,
        bounds: Bounds,
        inner: Self,
    ) -> Self {
        if bounds.max == Some(0) {
            return Self::plain(source);
        }
        Self::new(source, own.then(inner.traits), Shape::Repetition { inner: inner.into(), bounds })
    }
}
