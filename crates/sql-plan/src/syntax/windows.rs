//! The clauses `OVER` and `WINDOW`.

use std::rc::Rc;

use palisade_sql_values::error::Result;

use super::{
    Parser,
    ast::{Edge, FrameBound, FrameUnit, Window},
};

const UNITS: [(&str, FrameUnit); 3] =
    [("rows", FrameUnit::Rows), ("groups", FrameUnit::Groups), ("range", FrameUnit::Range)];

impl Parser<'_> {
    pub(super) fn window(&mut self) -> Result<Window> {
        if self.peek() == "(" {
            return self.parenthesized(Self::window_clauses);
        }
        Ok(Window { base: Some(self.identifier()?), is_reference: true, ..Window::default() })
    }

    pub(super) fn named_window(&mut self) -> Result<(String, Rc<Window>)> {
        let name = self.identifier()?;
        self.expect("as")?;
        Ok((name, Rc::new(self.parenthesized(Self::window_clauses)?)))
    }

    fn window_clauses(&mut self) -> Result<Window> {
        let has_base = self.is_at_identifier()
            && !matches!(self.peek(), "partition" | "rows" | "groups" | "range");
        Ok(Window {
            base: has_base.then(|| self.identifier()).transpose()?,
            is_reference: false,
            partition: self.list_after("partition by", Self::expr)?,
            order: self.order_by()?,
            frame: self
                .choose(&UNITS)
                .map(|unit| self.frame().map(|bounds| (unit, bounds)))
                .transpose()?,
        })
    }

    fn frame(&mut self) -> Result<[FrameBound; 2]> {
        let (has_end, start) = (self.eat("between"), self.frame_bound()?);
        let end = if has_end {
            self.expect("and").and_then(|()| self.frame_bound())?
        } else {
            (Edge::Current, None)
        };
        if start.0 > end.0 || start.0 == Edge::Last || end.0 == Edge::First {
            fail!(Windowing, "a frame cannot end before it starts");
        }
        self.eat("exclude no others");
        Ok([start, end])
    }

    fn frame_bound(&mut self) -> Result<FrameBound> {
        let fixed = [
            ("unbounded preceding", Edge::First),
            ("current row", Edge::Current),
            ("unbounded following", Edge::Last),
        ];
        if let Some(edge) = self.choose(&fixed) {
            return Ok((edge, None));
        }
        let offset = Some(self.expr()?);
        Ok((
            self.one_of(&[("preceding", Edge::Preceding), ("following", Edge::Following)])?,
            offset,
        ))
    }
}
