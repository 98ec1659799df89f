//! The regular expressions of PostgreSQL, over an engine with the rules of Perl.
//!
//! Both begin a match at the same place. Perl then takes the first way that matches, and PostgreSQL
//! the longest match, or the shortest if its quantifiers are lazy: `a|ab` finds `a` in the one, and
//! `ab` in the other. So a second search finds the end. Groups that may differ are refused.

use std::{cell::RefCell, ops::Range, rc::Rc};

use regex_automata::{
    Anchored, Input, MatchKind,
    nfa::thompson::{
        self,
        pikevm::{Cache, PikeVM},
    },
    util::{captures::Captures, syntax},
};

use crate::error::{Result, unsupported};

const MAX_COMPILED_BYTES: usize = 1 << 20;
const MAX_GROUPS: usize = 100;
const CACHED_PATTERNS: usize = 16;

pub(super) struct Regex {
    source: (String, bool),
    shape: Shape,
    first: PikeVM,
    longest: PikeVM,
    cache: RefCell<Cache>,
}

/// The constructs of a pattern that decide the extent of its matches.
#[derive(Default)]
struct Shape {
    has_greedy: bool,
    has_lazy: bool,
    has_branches: bool,
    /// True if the text of a branch begins that of a later one, as in `a|ab`.
    has_prefix_branch: bool,
}

pub(super) struct Match<'a> {
    pub(super) span: Range<usize>,
    text: &'a str,
    captures: Captures,
    is_ambiguous: bool,
}

impl<'a> Match<'a> {
    pub(super) fn groups(&self) -> usize {
        self.captures.group_len() - 1
    }

    /// The group 0 is the whole match.
    pub(super) fn group(&self, number: usize) -> Result<Option<&'a str>> {
        match number {
            0 => Ok(Some(&self.text[self.span.clone()])),
            _ if self.is_ambiguous => {
                unsupported("a group of a pattern that matches in several ways")
            }
            _ => Ok(self.captures.get_group(number).map(|it| &self.text[it])),
        }
    }
}

impl Regex {
    /// Compiles a pattern, unless this thread has done so recently.
    pub(super) fn cached(pattern: &str, flags: &str) -> Result<Rc<Self>> {
        thread_local!(static RECENT: RefCell<Vec<Rc<Regex>>> = RefCell::default());
        if let Some(flag) = flags.chars().find(|it| *it != 'i') {
            return unsupported(format_args!("the flag {flag} of a regular expression"));
        }
        let source =
            pattern.strip_prefix("(?i)").map_or((pattern, !flags.is_empty()), |rest| (rest, true));
        RECENT.with_borrow_mut(|recent| {
            if let Some(regex) = recent.iter().find(|it| (&*it.source.0, it.source.1) == source) {
                return Ok(regex.clone());
            }
            recent.insert(0, Rc::new(Self::new(source.0, source.1)?));
            recent.truncate(CACHED_PATTERNS);
            Ok(recent[0].clone())
        })
    }

    fn new(pattern: &str, ignores_case: bool) -> Result<Self> {
        let (translated, shape) = translate(pattern, ignores_case)?;
        let invalid = || error!(InvalidRegex, "the regular expression is invalid, or too large");
        let mut builder = PikeVM::builder();
        builder.syntax(syntax::Config::new().dot_matches_new_line(true));
        builder.thompson(thompson::Config::new().nfa_size_limit(Some(MAX_COMPILED_BYTES)));
        let first = builder.build(&translated).map_err(|_| invalid())?;
        if first.get_nfa().group_info().all_group_len() > MAX_GROUPS {
            return Err(invalid());
        }
        builder.configure(PikeVM::config().match_kind(MatchKind::All));
        let longest = builder.build_from_nfa(first.get_nfa().clone()).map_err(|_| invalid())?;
        let cache = first.create_cache().into();
        Ok(Self { source: (pattern.to_owned(), ignores_case), shape, first, longest, cache })
    }

    pub(super) fn is_match(&self, text: &str) -> bool {
        self.first.is_match(&mut self.cache.borrow_mut(), text)
    }

    /// Returns the first match from a byte on.
    pub(super) fn find<'a>(&self, text: &'a str, at: usize) -> Result<Option<Match<'a>>> {
        let Shape { has_greedy, has_lazy, has_branches, has_prefix_branch } = self.shape;
        if has_lazy && (has_greedy || has_branches) {
            return unsupported("a mix of greedy and lazy parts, in the extent of a match,");
        }
        let (cache, mut captures) = (&mut *self.cache.borrow_mut(), self.first.create_captures());
        self.first.search(cache, &Input::new(text).range(at..), &mut captures);
        let Some(first) = captures.get_match() else { return Ok(None) };
        let rest =
            Input::new(text).range(first.start()..).anchored(Anchored::Yes).earliest(has_lazy);
        let span = self.longest.find(cache, rest).unwrap_or(first).range();
        let is_ambiguous = span != first.range() || has_prefix_branch;
        Ok(Some(Match { span, text, captures, is_ambiguous }))
    }
}

fn has_prefix_branch(pattern: &str) -> bool {
    let pattern = pattern.to_ascii_lowercase();
    let parts =
        Vec::from_iter(pattern.split(['(', '|', ')']).map(|it| it.trim_start_matches("?:")));
    let begins =
        |short: &str, long: &str| !short.is_empty() && short != long && long.starts_with(short);
    let mut bars = pattern.matches(['(', '|', ')']).enumerate().filter(|it| it.1 == "|");
    bars.any(|(at, _)| {
        parts[at].is_empty() || parts[..=at].iter().any(|it| begins(it, parts[at + 1]))
    })
}

/// Writes a pattern in the syntax of the library. In the C locale, only ASCII letters have a case.
fn translate(pattern: &str, ignores_case: bool) -> Result<(String, Shape)> {
    let (mut out, mut rest) = (String::new(), pattern);
    let mut shape = Shape { has_prefix_branch: has_prefix_branch(pattern), ..Shape::default() };
    while let Some(first) = take(&mut rest) {
        match first {
            '\\' if let Some(next) = take(&mut rest) => out += &escape(next)?,
            '[' => out += &bracket(&mut rest, ignores_case)?,
            '(' if eat(&mut rest, "?:") => out += "(?:",
            '(' if rest.starts_with('?') => {
                return unsupported("a lookaround or an embedded option");
            }
            '{' if !rest.starts_with(|it: char| it.is_ascii_digit()) => out += &literal(first),
            '*' | '+' | '?' | '{' => {
                let bounds;
                (bounds, rest) =
                    rest.split_at(rest.find('}').filter(|_| first == '{').map_or(0, |at| at + 1));
                let is_lazy = eat(&mut rest, "?");
                if rest.starts_with(['*', '+', '?']) {
                    fail!(InvalidRegex, "invalid regular expression: quantifier operand invalid");
                }
                let has_choice = first != '{' || bounds.contains(',');
                shape.has_lazy |= has_choice && is_lazy;
                shape.has_greedy |= has_choice && !is_lazy;
                out += &format!("{first}{bounds}{}", if is_lazy { "?" } else { "" });
            }
            'a'..='z' | 'A'..='Z' if ignores_case => {
                out.extend(['[', first, other_case(first), ']']);
            }
            _ => out.push(first),
        }
        shape.has_branches |= first == '|';
    }
    Ok((out, shape))
}

/// Translates a bracket expression from behind its `[` on.
fn bracket(rest: &mut &str, ignores_case: bool) -> Result<String> {
    let (sign, mut items) = (if eat(rest, "^") { "^" } else { "" }, String::new());
    while items.is_empty() || !eat(rest, "]") {
        let Some(low) = take(rest) else {
            fail!(InvalidRegex, "invalid regular expression: brackets [] not balanced")
        };
        if low == '[' && [".", "=", ":<", ":>"].iter().any(|it| rest.starts_with(it)) {
            return unsupported("a collating element or a word boundary in a bracket expression");
        }
        if low == '['
            && let Some((name, after)) = rest.strip_prefix(':').and_then(|it| it.split_once(":]"))
        {
            let is_cased = ignores_case && matches!(name, "lower" | "upper");
            items += &format!("[:{}:]", if is_cased { "alpha" } else { name });
            *rest = after;
            continue;
        }
        let escaped = if low == '\\' { take(rest) } else { None };
        let is_range = !rest.starts_with("-]") && eat(rest, "-");
        let high = if is_range { take(rest).unwrap_or(low) } else { low };
        match escaped {
            _ if is_range && [low, high].contains(&'\\') => {
                return unsupported("an escape in a range of characters");
            }
            Some(letter) => items += &escape(letter)?,
            None => items += &format!("{}-{}", literal(low), literal(high)),
        }
        items.extend(
            (low..=high.min('z'))
                .filter(|it| ignores_case && it.is_ascii_alphabetic())
                .map(other_case),
        );
    }
    Ok(format!("[{sign}{items}]"))
}

fn take(rest: &mut &str) -> Option<char> {
    rest.chars().next().inspect(|it| *rest = &rest[it.len_utf8()..])
}

fn eat(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|it| *rest = it).is_some()
}

fn other_case(letter: char) -> char {
    char::from(letter as u8 ^ 0x20)
}

fn literal(character: char) -> String {
    character.escape_unicode().to_string()
}

fn escape(letter: char) -> Result<String> {
    Ok(match letter {
        'd' => "[0-9]",
        'D' => "[^0-9]",
        's' => "[[:space:]]",
        'S' => "[^[:space:]]",
        'w' => "[[:word:]]",
        'W' => "[^[:word:]]",
        'y' => r"(?-u:\b)",
        'Y' => r"(?-u:\B)",
        'm' => r"(?-u:\<)",
        'M' => r"(?-u:\>)",
        'Z' => r"\z",
        'A' | 'n' | 'r' | 't' | 'f' | 'v' => return Ok(format!("\\{letter}")),
        _ if letter.is_ascii_alphanumeric() => {
            return unsupported(format_args!("\\{letter} in a regular expression"));
        }
        _ => return Ok(literal(letter)),
    }
    .to_owned())
}
