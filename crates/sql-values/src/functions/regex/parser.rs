//! Reads a pattern into a tree, and translates it to the syntax of the library.
//!
//! Release 4 accepts some patterns that PostgreSQL refuses, so they stay valid: a count above 255,
//! a count behind another quantifier, and a quantifier behind a constraint.

use super::{
    characters::{self, Item, WORD_END, WORD_START, eat, invalid, take, take_digits},
    options::Options,
    tree::{Bounds, Node, Preference, Traits},
};
use crate::error::{Error, Result, unsupported};

const MAX_GROUPS: usize = 100;

/// The nesting of parentheses, and the number of quantifiers behind one atom.
const MAX_DEPTH: usize = 250;

pub(super) struct Parsed {
    /// It has no capturing groups.
    pub(super) translation: String,
    pub(super) root: Node,
    pub(super) groups: usize,
}

pub(super) fn too_complex() -> Error {
    invalid("regular expression is too complex")
}

pub(super) fn parse(pattern: &str, options: Options) -> Result<Parsed> {
    let mut parser = Parser { rest: pattern, options, out: String::new(), groups: 0, depth: 0 };
    parser.prefixes()?;
    let root = if parser.options.is_literal { parser.literal_text() } else { parser.choice()? };
    if !parser.rest.is_empty() {
        return Err(invalid("parentheses () not balanced"));
    }
    Ok(Parsed { translation: parser.out, root, groups: parser.groups })
}

struct Parser<'a> {
    rest: &'a str,
    options: Options,
    /// The translation so far.
    out: String,
    /// The capturing groups that have begun.
    groups: usize,
    /// The parentheses that are open.
    depth: usize,
}

struct Quantifier {
    bounds: Bounds,
    /// True for `{2}`, which leaves the preference to its atom, unlike `{2,2}`.
    is_single_count: bool,
}

impl Parser<'_> {
    fn eat(&mut self, prefix: &str) -> bool {
        eat(&mut self.rest, prefix)
    }

    /// Reads `***=`, `***:` and embedded options, which can only begin a pattern.
    fn prefixes(&mut self) -> Result<()> {
        if self.options.is_literal || self.eat("***=") {
            self.options.is_literal = true;
            return Ok(());
        }
        self.eat("***:");
        if let Some(letters) = self.rest.strip_prefix("(?")
            && letters.starts_with(|first: char| first.is_ascii_alphabetic())
        {
            self.rest = letters;
            while !self.eat(")") {
                match take(&mut self.rest) {
                    Some(letter) if self.options.apply(letter)? => {}
                    _ => return Err(invalid("invalid embedded option")),
                }
            }
        }
        Ok(())
    }

    fn literal_text(&mut self) -> Node {
        while let Some(character) = take(&mut self.rest) {
            self.out += &characters::literal(character, self.options);
        }
        Node::plain(0..self.out.len())
    }

    /// Skips comments, and the white space of the expanded syntax.
    fn skip_ignored(&mut self) {
        loop {
            let end = if self.eat("(?#") {
                ')'
            } else if !self.options.is_expanded {
                return;
            } else if self.eat("#") {
                '\n'
            } else if self.rest.starts_with([' ', '\t', '\n', '\x0b', '\x0c', '\r']) {
                take(&mut self.rest);
                continue;
            } else {
                return;
            };
            self.rest = self.rest.split_once(end).map_or("", |(_, after)| after);
        }
    }

    fn choice(&mut self) -> Result<Node> {
        let start = self.out.len();
        let mut branches = vec![self.sequence()?];
        while self.eat("|") {
            self.out.push('|');
            branches.push(self.sequence()?);
        }
        Ok(Node::choice(start..self.out.len(), branches))
    }

    fn sequence(&mut self) -> Result<Node> {
        let (start, mut atoms) = (self.out.len(), Vec::new());
        self.skip_ignored();
        while !self.rest.is_empty() && !self.rest.starts_with(['|', ')']) {
            atoms.push(self.quantified_atom()?);
        }
        Ok(Node::sequence(start..self.out.len(), atoms))
    }

    fn quantified_atom(&mut self) -> Result<Node> {
        let mut node = self.atom()?;
        for earlier in 0..MAX_DEPTH {
            self.skip_ignored();
            let may_follow = earlier == 0 || self.rest.starts_with('{');
            let quantifier = if may_follow { self.quantifier()? } else { None };
            let Some(Quantifier { bounds, is_single_count }) = quantifier else { return Ok(node) };
            let is_lazy = self.eat("?");
            self.out += &format!("{bounds}{}", if is_lazy { "?" } else { "" });
            let preference = if is_lazy { Preference::Shortest } else { Preference::Longest };
            let own = Traits::preferring((!is_single_count).then_some(preference));
            node = Node::repetition(node.source.start..self.out.len(), own, bounds, node);
        }
        Err(too_complex())
    }

    fn quantifier(&mut self) -> Result<Option<Quantifier>> {
        let before = self.rest;
        let bounds = match take(&mut self.rest) {
            Some('*') => Bounds::ANY,
            Some('+') => Bounds { min: 1, max: None },
            Some('?') => Bounds { min: 0, max: Some(1) },
            Some('{') if self.begins_count() => return self.counts().map(Some),
            _ => {
                self.rest = before;
                return Ok(None);
            }
        };
        Ok(Some(Quantifier { bounds, is_single_count: false }))
    }

    /// A `{` without a digit behind it is an ordinary character.
    fn begins_count(&mut self) -> bool {
        if self.options.is_expanded {
            self.skip_ignored();
        }
        self.rest.starts_with(|first: char| first.is_ascii_digit())
    }

    /// Reads `2}`, `2,}` or `2,3}`.
    fn counts(&mut self) -> Result<Quantifier> {
        let invalid_counts = || invalid("invalid repetition count(s)");
        let min = self.count().ok_or_else(invalid_counts)?;
        let is_single_count = !self.eat(",");
        let max = match is_single_count {
            true => Some(min),
            false if self.rest.trim_ascii_start().starts_with('}') => None,
            false => Some(self.count().ok_or_else(invalid_counts)?),
        };
        self.rest = self.rest.trim_ascii_start();
        if !self.eat("}") || max.is_some_and(|max| max < min) {
            return Err(invalid_counts());
        }
        Ok(Quantifier { bounds: Bounds { min, max }, is_single_count })
    }

    fn count(&mut self) -> Option<u32> {
        self.rest = self.rest.trim_ascii_start();
        let count = take_digits(&mut self.rest, 10, usize::MAX).parse::<u16>().ok()?;
        self.rest = self.rest.trim_ascii_start();
        Some(count.into())
    }

    fn atom(&mut self) -> Result<Node> {
        if self.quantifier()?.is_some() {
            return Err(invalid("quantifier operand invalid"));
        }
        let (start, options) = (self.out.len(), self.options);
        let translation = match take(&mut self.rest).expect("the sequence has not ended") {
            '(' => return self.group(),
            '.' if options.stops_at_newline => ".".to_owned(),
            '.' => "(?s:.)".to_owned(),
            anchor @ ('^' | '$') if options.anchors_at_newline => format!("(?m:{anchor})"),
            anchor @ ('^' | '$') => anchor.into(),
            '[' if self.eat("[:<:]]") => WORD_START.to_owned(),
            '[' if self.eat("[:>:]]") => WORD_END.to_owned(),
            '[' => characters::bracket(&mut self.rest, options)?,
            '\\' => self.escape()?,
            character => characters::literal(character, options),
        };
        self.out += &translation;
        Ok(Node::plain(start..self.out.len()))
    }

    fn escape(&mut self) -> Result<String> {
        match characters::escape(&mut self.rest, self.groups, self.options)? {
            Item::Character(character) => Ok(characters::literal(character, self.options)),
            Item::Class(translation) => Ok(translation),
            Item::Constraint(translation) => Ok(translation.to_owned()),
            Item::BackReference(number) if number > self.groups => {
                Err(invalid("invalid backreference number"))
            }
            Item::BackReference(_) => unsupported("a back reference in a regular expression"),
        }
    }

    /// Reads a group from behind its `(` on.
    fn group(&mut self) -> Result<Node> {
        if ["?=", "?!", "?<=", "?<!"].iter().any(|opening| self.rest.starts_with(opening)) {
            return unsupported("a lookahead or lookbehind in a regular expression");
        }
        let captures = !self.eat("?:");
        self.groups += usize::from(captures);
        self.depth += 1;
        if self.groups > MAX_GROUPS || self.depth > MAX_DEPTH {
            return Err(too_complex());
        }
        let (start, number) = (self.out.len(), captures.then_some(self.groups));
        self.out += "(?:";
        let inner = self.choice()?;
        if !self.eat(")") {
            return Err(invalid("parentheses () not balanced"));
        }
        self.out.push(')');
        self.depth -= 1;
        Ok(Node::group(start..self.out.len(), number, inner))
    }
}
