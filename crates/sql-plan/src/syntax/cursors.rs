//! Cursors and prepared statements.

use std::rc::Rc;

use palisade_sql_values::error::Result;

use super::{
    Parser,
    ast::{CursorOptions, Movement, Statement},
};

impl Parser<'_> {
    pub(super) fn prepare(&mut self) -> Result<Statement> {
        self.refuse("PREPARE", &["transaction"])?;
        let (name, types) = (self.identifier()?, self.optional_tuple(Self::type_name)?);
        self.expect("as")?;
        Ok(Statement::Prepare {
            name,
            types,
            statement: Rc::new(self.query_or_write_in("PREPARE")?),
        })
    }

    pub(super) fn declare(&mut self) -> Result<Statement> {
        let name = self.identifier()?;
        let mut may_scroll = None;
        loop {
            self.refuse("DECLARE", &["binary"])?;
            if let Some(wanted) = self.choose(&[("scroll", true), ("no scroll", false)]) {
                if may_scroll.replace(wanted) == Some(!wanted) {
                    fail!(InvalidCursorDefinition, "cannot specify both SCROLL and NO SCROLL");
                }
            } else if !self.eat("insensitive") && !self.eat("asensitive") {
                break;
            }
        }
        self.expect("cursor")?;
        let is_held = !self.eat("without hold") && self.eat("with hold");
        self.expect("for")?;
        Ok(Statement::Declare {
            name,
            options: CursorOptions { may_scroll: may_scroll.unwrap_or(true), is_held },
            query: Box::new(self.query()?),
        })
    }

    pub(super) fn fetch(&mut self) -> Result<Statement> {
        let returns_rows = self.next() == "fetch";
        let fixed = [
            ("next", Movement::Rows(1)),
            ("prior", Movement::Rows(-1)),
            ("first", Movement::Absolute(1)),
            ("last", Movement::Absolute(-1)),
        ];
        let movement = match self.choose(&fixed) {
            Some(movement) => movement,
            None if self.eat("absolute") => Movement::Absolute(self.number::<i32>()?.into()),
            None if self.eat("relative") => Movement::Relative(self.number::<i32>()?.into()),
            None => {
                let sign = self.choose(&[("forward", 1), ("backward", -1)]).unwrap_or(1);
                let count = if self.eat("all") {
                    Some(i32::MAX)
                } else {
                    self.attempt(|parser| Ok(parser.number().ok()))?
                };
                Movement::Rows(sign * i64::from(count.unwrap_or(1)))
            }
        };
        _ = self.eat("from") || self.eat("in");
        Ok(Statement::Fetch(self.identifier()?, movement, returns_rows))
    }
}
