//! The shape of a statement: its text, with parameters in place of the constants that usually vary.
//!
//! ```text
//! SELECT n + -5 FROM t WHERE id = 7 LIMIT 1   →   SELECT n + $1 FROM t WHERE id = $2 LIMIT 1
//! ```
//!
//! It looks only at tokens. So the result may be no valid statement, or may compute with nothing
//! but constants, which [`LogicalPlan::conversions`](crate::logical::LogicalPlan::conversions)
//! finds out.

use std::{fmt::Write, mem, ops::Range};

use palisade_sql_values::types::Type;

use super::lexer::{Kind, Token, first_word, tokens};

/// A longer text has no shape. It seldom repeats, and its plan would be large.
const MAX_TEXT_BYTES: usize = 4096;

/// The first words of the statements that have a shape.
const VERBS: [&str; 9] =
    ["select", "insert", "update", "delete", "with", "begin", "commit", "end", "rollback"];

/// A constant behind one of these becomes a parameter.
const OPERATORS: [&str; 9] = ["=", "<", ">", "<=", ">=", "<>", "!=", "+", "-"];

/// A constant with one of these may be a time that depends on when it is bound.
const RELATIVE_TIMES: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// A statement, divided into what it shares with others and its own constants.
#[derive(Debug, PartialEq, Eq)]
pub struct Shape {
    /// It has the parameters `$1`, `$2` and so on.
    pub text: String,
    /// The type of each parameter. That of a string is unknown.
    pub types: Vec<Type>,
    /// The value of each parameter, in the text format.
    pub constants: Vec<String>,
    /// The place of the statement in its text, without comments and `;` around it.
    pub bytes: Range<usize>,
}

impl Shape {
    /// Returns `None` unless the text is one short query, write, or begin or end of a transaction.
    /// That must have no parameters, and its meaning must not depend on the time.
    pub fn of(text: &str) -> Option<Self> {
        let verb = first_word(text);
        if text.len() > MAX_TEXT_BYTES
            || !VERBS.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(verb))
        {
            return None;
        }
        let mut tokens = tokens(text).ok()?;
        while tokens.pop_if(|last| matches!(&text[last.span.clone()], "" | ";")).is_some() {}
        let bytes = tokens.first()?.span.start..tokens.last()?.span.end;
        let (types, constants) = Default::default();
        let mut shape = Self { text: String::with_capacity(text.len()), types, constants, bytes };
        let (mut context, mut copied, mut rest) =
            (Context::default(), shape.bytes.start, &mut tokens[..]);
        while let Some(first) = rest.first() {
            let start = first.span.start;
            if context.expects_constant
                && let Some((ty, constant, end)) = take_constant(text, &mut rest)
            {
                if context.may_match_columns {
                    return None;
                }
                shape.types.push(ty);
                shape.constants.push(constant);
                _ = write!(shape.text, "{} ${} ", &text[copied..start], shape.types.len());
                (copied, context.expects_constant) = (end, false);
                continue;
            }
            let token = rest.split_off_first_mut()?;
            match (&token.kind, &text[token.span.clone()]) {
                (Kind::Parameter, _) | (_, ";") => return None,
                (Kind::String(content), _) if may_be_relative_time(content) => return None,
                (_, word) => context.pass(word),
            }
        }
        shape.text += &text[copied..shape.bytes.end];
        Some(shape)
    }
}

/// What the tokens so far mean for the next one.
#[derive(Default)]
struct Context {
    /// True if a constant would become a parameter.
    expects_constant: bool,
    /// True from `DISTINCT ON`, `GROUP BY` or `ORDER BY` on. An expression there may stand for an
    /// equal one among the columns, and two parameters are never equal.
    may_match_columns: bool,
    is_after_distinct: bool,
    /// True between `BETWEEN` and its `AND`.
    awaits_upper_bound: bool,
    /// True within the `VALUES` of the statement itself.
    is_in_values: bool,
    /// The open parentheses and brackets.
    depth: i32,
}

impl Context {
    fn pass(&mut self, token: &str) {
        let is = |word: &str| token.eq_ignore_ascii_case(word);
        let is_after_distinct = mem::replace(&mut self.is_after_distinct, is("distinct"));
        self.may_match_columns |= is("by") || is_after_distinct && is("on");
        if self.depth == 0 && !matches!(token, "(" | ",") {
            self.is_in_values = is("values");
        }
        self.depth += i32::from(matches!(token, "(" | "[")) - i32::from(matches!(token, ")" | "]"));
        self.awaits_upper_bound |= is("between");
        self.expects_constant = OPERATORS.contains(&token)
            || is("between")
            || is("and") && mem::take(&mut self.awaits_upper_bound)
            || self.is_in_values && self.depth == 1 && matches!(token, "(" | ",");
    }
}

/// Takes a string, or a number with its sign. Returns its type, its value and the end of its text.
fn take_constant(text: &str, rest: &mut &mut [Token]) -> Option<(Type, String, usize)> {
    let word = |at: usize| rest.get(at).map_or("", |token| &text[token.span.clone()]);
    // A cast binds more tightly than a sign.
    let last = usize::from(word(0) == "-" && word(2) != "::");
    let digits = word(last);
    let (ty, constant) = match (&mut rest.get_mut(last)?.kind, last) {
        (Kind::String(content), 0) => (Type::Unknown, mem::take(content)),
        (Kind::Number, _) => {
            let number = [&"-"[..last], digits].concat();
            (type_of_number(&number), number)
        }
        _ => return None,
    };
    Some((ty, constant, rest.split_off_mut(..=last)?[last].span.end))
}

/// Returns the type of a constant that is written as a number.
pub(crate) fn type_of_number(digits: &str) -> Type {
    match digits.parse::<i64>().map(i32::try_from) {
        Ok(Ok(_)) => Type::Int4,
        Ok(Err(_)) => Type::Int8,
        Err(_) => Type::Numeric,
    }
}

fn may_be_relative_time(content: &str) -> bool {
    let lower = content.to_ascii_lowercase();
    RELATIVE_TIMES.iter().any(|word| lower.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the text without the spaces around its parameters, and then the constants.
    fn shown(text: &str) -> String {
        let shape = Shape::of(text).unwrap();
        let words = Vec::from_iter(shape.text.split_whitespace());
        format!("{} | {}", words.join(" "), shape.constants.join(" "))
    }

    #[test]
    fn constants_of_conditions_assignments_and_rows_become_parameters() {
        for (text, expected) in [
            (
                "/* a */ UPDATE t SET n=n+-5, s='a''b' WHERE k=7;;",
                "UPDATE t SET n=n+ $1 , s= $2 WHERE k= $3 | -5 a'b 7",
            ),
            (
                "SELECT 1 WHERE k between'a'and'b' AND 't' ORDER BY 1 LIMIT 5",
                "SELECT 1 WHERE k between $1 and $2 AND 't' ORDER BY 1 LIMIT 5 | a b",
            ),
            (
                "INSERT INTO t (a) VALUES (1, f(2), ARRAY[3, 4]), (-5) RETURNING (6)",
                "INSERT INTO t (a) VALUES ( $1 , f(2), ARRAY[3, 4]), ( $2 ) RETURNING (6) | 1 -5",
            ),
            ("SELECT a = -5::text", "SELECT a = - $1 ::text | 5"),
            ("SELECT a > date '2020-1-1'", "SELECT a > date '2020-1-1' | "),
        ] {
            assert_eq!(shown(text), expected);
        }
    }

    #[test]
    fn type_of_a_number_follows_its_sign() {
        let shape = Shape::of("SELECT a = -2147483648, a = 2147483648, a = 1.0, a = '1'").unwrap();
        assert_eq!(shape.types, [Type::Int4, Type::Int8, Type::Numeric, Type::Unknown]);
    }

    #[test]
    fn text_whose_plan_another_one_must_not_share_has_no_shape() {
        for text in [
            "",
            "SELECT 'open",
            "SELECT 1; SELECT 2",
            "SELECT a = $1",
            "SELECT timestamp 'Now'",
            "SELECT random() + 1 ORDER BY random() + 1",
            "SELECT DISTINCT ON (a + 1) b",
            "CREATE VIEW v AS SELECT a = 1",
            &format!("SELECT '{}'", "a".repeat(MAX_TEXT_BYTES)),
        ] {
            assert_eq!(Shape::of(text), None, "{text}");
        }
    }
}
