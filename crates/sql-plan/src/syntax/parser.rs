//! The position of a recursive descent, and the rules that all others use.

use std::{mem, str::FromStr};

use palisade_sql_values::{
    error::{Result, unsupported},
    keywords::{Usable, usable},
    limits::MAX_DEPTH,
    types::truncate_name,
};

use super::{
    ast::{Name, Offset, Place},
    lexer::{Kind, Token, located, tokens},
};

/// Parses a whole text by one rule.
pub fn parse<T>(text: &str, rule: impl FnOnce(&mut Parser<'_>) -> Result<T>) -> Result<T> {
    let lower = &text.to_ascii_lowercase();
    let mut parser = Parser {
        text,
        lower,
        tokens: tokens(text)?,
        queries: Vec::new(),
        at: 0,
        depth: 0,
        deepest: 0,
    };
    parser.find_queries();
    let parsed = rule(&mut parser)?;
    if *parser.kind() == Kind::End { Ok(parsed) } else { parser.unexpected() }
}

pub struct Parser<'a> {
    text: &'a str,
    lower: &'a str,
    tokens: Vec<Token>,
    /// The positions of the parentheses around queries, in order.
    queries: Vec<usize>,
    at: usize,
    /// The depth in the tree of the present rule, and of the deepest node that it has produced.
    depth: usize,
    deepest: usize,
}

impl<'a> Parser<'a> {
    /// Tells `((SELECT 1) UNION ..)` from `((SELECT 1) + 2)`, without backtracking.
    fn find_queries(&mut self) {
        let mut open = Vec::<(usize, bool)>::new();
        for at in 0..self.tokens.len() {
            match (self.ahead(at), self.ahead(at + 1)) {
                ("(", "values") => open.push((at, self.ahead(at + 2) == "(")),
                ("(", next) => open.push((at, matches!(next, "select" | "with" | "table"))),
                (")", next) => {
                    let Some((start, true)) = open.pop() else { continue };
                    self.queries.push(start);
                    if let Some((_, is_query)) =
                        open.last_mut().filter(|outer| outer.0 + 1 == start)
                    {
                        *is_query = ") union intersect except order limit offset fetch for"
                            .split(' ')
                            .any(|word| word == next);
                    }
                }
                _ => {}
            }
        }
        self.queries.sort_unstable();
    }

    pub(super) fn is_at_subquery(&self) -> bool {
        self.queries.binary_search(&self.at).is_ok()
    }

    fn token(&self, ahead: usize) -> &Token {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)]
    }

    pub(super) fn kind(&self) -> &Kind {
        &self.token(0).kind
    }

    /// Returns the text of a later token in lower case, with its quotes.
    pub(super) fn ahead(&self, tokens: usize) -> &'a str {
        &self.lower[self.token(tokens).span.clone()]
    }

    pub(super) fn peek(&self) -> &'a str {
        self.ahead(0)
    }

    pub(super) fn next(&mut self) -> &'a str {
        let text = self.peek();
        self.at += 1;
        text
    }

    /// Takes a sequence of tokens, such as `order by`, if all of them come next.
    pub(super) fn eat(&mut self, words: &str) -> bool {
        let is_next = words.starts_with(self.peek())
            && words.split(' ').enumerate().all(|(at, word)| self.ahead(at) == word);
        if is_next {
            self.at += words.split(' ').count();
        }
        is_next
    }

    pub(super) fn expect(&mut self, words: &str) -> Result<()> {
        if words.split(' ').all(|word| self.eat(word)) { Ok(()) } else { self.unexpected() }
    }

    /// Takes the first of several sequences that comes next.
    pub(super) fn choose<T: Copy>(&mut self, choices: &[(&str, T)]) -> Option<T> {
        choices.iter().find(|(words, _)| self.eat(words)).map(|(_, choice)| *choice)
    }

    /// Like [`Parser::choose`], where one must come.
    pub(super) fn one_of<T: Copy>(&mut self, choices: &[(&str, T)]) -> Result<T> {
        self.choose(choices).map_or_else(|| self.unexpected(), Ok)
    }

    /// Fails if one of these valid sequences comes next.
    pub(super) fn refuse(&mut self, context: &str, clauses: &[&str]) -> Result<()> {
        match clauses.iter().find(|words| self.eat(words)) {
            Some(words) => unsupported(format_args!(
                "{} in {context}",
                words.trim_end_matches(" (").to_uppercase()
            )),
            None => Ok(()),
        }
    }

    pub(super) fn unexpected<T>(&self) -> Result<T> {
        let span = self.token(0).span.clone();
        let error = match unsupported_feature(self.peek()) {
            Some(feature) => error!(NotSupported, "{feature} is not supported"),
            None if span.is_empty() => error!(Syntax, "syntax error at end of input"),
            None => error!(Syntax, "syntax error at or near \"{}\"", &self.text[span.clone()]),
        };
        Err(located(error, self.text, span.start))
    }

    /// Applies a rule if some tokens come first.
    pub(super) fn after<T>(
        &mut self,
        words: &str,
        rule: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<Option<T>> {
        self.eat(words).then(|| rule(self)).transpose()
    }

    /// Returns to the present token unless the rule matches.
    pub(super) fn attempt<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let start = self.at;
        rule(self).inspect(|parsed| {
            if parsed.is_none() {
                self.at = start;
            }
        })
    }

    pub(super) fn list<T>(
        &mut self,
        mut rule: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        let mut items = vec![rule(self)?];
        while self.eat(",") {
            items.push(rule(self)?);
        }
        Ok(items)
    }

    /// Returns an empty list unless some tokens come first.
    pub(super) fn list_after<T>(
        &mut self,
        words: &str,
        rule: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        if self.eat(words) { self.list(rule) } else { Ok(Vec::new()) }
    }

    pub(super) fn parenthesized<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        self.expect("(")?;
        let parsed = rule(self)?;
        self.expect(")").map(|()| parsed)
    }

    /// Parses a list in parentheses.
    pub(super) fn tuple<T>(&mut self, rule: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.parenthesized(|parser| parser.list(rule))
    }

    pub(super) fn optional_tuple<T>(&mut self, rule: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        if self.peek() == "(" { self.tuple(rule) } else { Ok(Vec::new()) }
    }

    /// Applies a rule, and also returns the text that it has taken.
    pub(super) fn with_text<T>(
        &mut self,
        rule: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<(T, String)> {
        let start = self.token(0).span.start;
        Ok((rule(self)?, self.text[start..self.tokens[self.at - 1].span.end].to_owned()))
    }

    /// Returns the start of the present token.
    pub(super) fn offset(&self) -> Offset {
        Offset(self.token(0).span.start)
    }

    /// Returns the place of so many tokens before the present one.
    pub(super) fn place_of_last(&self, tokens: usize) -> Place {
        Place(self.tokens[self.at - tokens].span.start..self.tokens[self.at - 1].span.end)
    }

    /// Applies a rule that may recur.
    pub(super) fn nested<T>(&mut self, rule: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        let beside = mem::replace(&mut self.deepest, self.depth);
        self.deepen()?;
        self.depth += 1;
        let parsed = rule(self);
        (self.depth, self.deepest) = (self.depth - 1, self.deepest.max(beside));
        parsed
    }

    /// Notes that all which the present rule has produced moves below a new node.
    pub(super) fn deepen(&mut self) -> Result<()> {
        self.deepest += 1;
        if self.deepest > MAX_DEPTH {
            fail!(TooComplex, "a statement may nest or chain at most {MAX_DEPTH} parts");
        }
        Ok(())
    }

    pub(super) fn is_at_identifier(&self) -> bool {
        match self.kind() {
            Kind::Word => matches!(usable(self.peek()), Usable::Always | Usable::AsColumn),
            kind => matches!(kind, Kind::QuotedName(_)),
        }
    }

    pub(super) fn identifier(&mut self) -> Result<String> {
        if self.is_at_identifier() { self.label() } else { self.unexpected() }
    }

    /// Parses a name that may be any keyword.
    pub fn label(&mut self) -> Result<String> {
        let name = match self.kind() {
            Kind::Word => self.peek(),
            Kind::QuotedName(name) => name,
            _ => return self.unexpected(),
        };
        let name = truncate_name(name).to_owned();
        self.at += 1;
        Ok(name)
    }

    pub(super) fn optional_columns(&mut self) -> Result<Vec<String>> {
        if self.peek() == "(" && !self.is_at_subquery() {
            self.tuple(Self::identifier)
        } else {
            Ok(Vec::new())
        }
    }

    pub(super) fn name(&mut self) -> Result<Name> {
        if self.is_at_identifier() { self.any_name() } else { self.unexpected() }
    }

    /// Parses a qualified name that may begin with any keyword.
    pub(crate) fn any_name(&mut self) -> Result<Name> {
        let (start, name) = (self.token(0).span.start, Self::name_of(self.dotted()?)?);
        Ok(Name { bytes: start..self.tokens[self.at - 1].span.end, ..name })
    }

    pub(super) fn dotted(&mut self) -> Result<Vec<String>> {
        let mut parts = vec![self.label()?];
        while self.ahead(1) != "*" && self.eat(".") {
            parts.push(self.label()?);
        }
        Ok(parts)
    }

    pub(super) fn name_of(mut parts: Vec<String>) -> Result<Name> {
        if parts.len() > 3 {
            fail!(Syntax, "improper qualified name (too many dotted names): {}", parts.join("."));
        }
        Ok(Name {
            name: parts.pop().expect("it has a part"),
            schema: parts.pop(),
            database: parts.pop(),
            bytes: 0..0,
        })
    }

    pub(super) fn string(&mut self) -> Option<String> {
        let Kind::String(content) = &mut self.tokens.get_mut(self.at)?.kind else { return None };
        self.at += 1;
        Some(mem::take(content))
    }

    pub(super) fn literal(&mut self) -> Result<String> {
        self.string().map_or_else(|| self.unexpected(), Ok)
    }

    /// Parses a number with an optional sign.
    pub(super) fn number<T: FromStr>(&mut self) -> Result<T> {
        let sign = self.choose(&[("-", "-"), ("+", "")]).unwrap_or_default();
        match [sign, self.peek()].concat().parse() {
            Ok(number) if *self.kind() == Kind::Number => {
                self.at += 1;
                Ok(number)
            }
            _ => self.unexpected(),
        }
    }

    /// Parses the value of an option or a setting.
    pub(super) fn option_value(&mut self) -> Result<String> {
        match self.kind() {
            Kind::Number | Kind::Operator => self.number(),
            _ => self.string().map_or_else(|| self.label(), Ok),
        }
    }
}

/// Returns the feature of PostgreSQL that a word begins, where the parser does not expect it.
fn unsupported_feature(word: &str) -> Option<String> {
    const CLAUSES: &str = "compression concurrently cycle deferrable exclude inherits initially of \
        partition search tablesample tablespace";
    CLAUSES.split(' ').find(|clause| *clause == word).map(str::to_uppercase)
}
