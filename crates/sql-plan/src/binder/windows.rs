//! Calls with `OVER`.

use std::{iter::repeat, mem, rc::Rc};

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::{Aggregate, Body},
    types::{Modifier, Type, is_implicit},
};

use super::{calls::Spelling, scope::Clause, state::Binder};
use crate::{
    expr::{Expr, Window, WindowCall},
    logical::Node,
    syntax::ast::{self, Direction, Edge, Form, FrameBound, FrameUnit},
};

/// The clauses of a window, with those that it inherits.
struct Clauses<'a> {
    partition: &'a [ast::Expr],
    order: &'a [(ast::Expr, Direction)],
    frame: Option<&'a (FrameUnit, [FrameBound; 2])>,
}

impl<'a> Clauses<'a> {
    fn of(window: &'a ast::Window, named: &'a [(String, Rc<ast::Window>)]) -> Result<Self> {
        let own = Self {
            partition: &window.partition,
            order: &window.order,
            frame: window.frame.as_ref(),
        };
        let Some(name) = &window.base else { return Ok(own) };
        let Some(at) = named.iter().position(|(own, _)| *own == *name) else {
            fail!(UndefinedObject, "window \"{name}\" does not exist")
        };
        let base = Self::of(&named[at].1, &named[..at])?;
        match (own.partition, own.order, base.order, base.frame) {
            _ if window.is_reference => Ok(base),
            ([], [], order, None) | ([], order, [], None) => {
                Ok(Self { partition: base.partition, order, ..own })
            }
            _ => fail!(Windowing, "cannot override a clause of window \"{name}\""),
        }
    }
}

impl Binder {
    pub(super) fn name_windows(&mut self, named: &[(String, Rc<ast::Window>)]) -> Result<()> {
        for (at, (name, window)) in named.iter().enumerate() {
            self.count_relation()?;
            if named[..at].iter().any(|(earlier, _)| *earlier == *name) {
                fail!(Windowing, "window \"{name}\" is already defined");
            }
            Clauses::of(window, &named[..at])?;
        }
        self.scope().named_windows = named.to_vec();
        Ok(())
    }

    pub(super) fn window_call(&mut self, syntax: &ast::Call, window: &ast::Window) -> Result<Expr> {
        match self.scope().clause {
            Clause::Select | Clause::OrderBy => self.count_relation()?,
            clause @ Clause::Aggregate => {
                fail!(Grouping, "{clause} cannot contain window function calls")
            }
            clause => fail!(Windowing, "window functions are not allowed in {clause}"),
        }
        let named = self.scope().named_windows.clone();
        let clauses = Clauses::of(window, &named)?;
        let new = self.in_clause(Clause::Window, |binder| binder.window_of(syntax, &clauses))?;
        let WindowCall { slot, callee, arguments, .. } = &new.calls[0];
        let column = Expr::slot(*slot, callee.result, Modifier::NONE)
            .collated(Expr::common_derivation(arguments));
        let windows = &mut self.scope().windows;
        let is_same = |known: &&mut Window| {
            (&known.partition, &known.order, &known.directions)
                == (&new.partition, &new.order, &new.directions)
        };
        match windows.iter_mut().find(is_same) {
            Some(known) => known.calls.extend(new.calls),
            None => windows.push(new),
        }
        Ok(column)
    }

    fn window_of(&mut self, syntax: &ast::Call, clauses: &Clauses<'_>) -> Result<Window> {
        let (name, arguments) = (&syntax.name.name, self.exprs(&syntax.arguments)?);
        let (callee, arguments) = self.apply(Spelling::of_call(syntax), arguments)?;
        match callee.function.body {
            _ if syntax.is_distinct || !syntax.order.is_empty() => {
                return unsupported("DISTINCT or ORDER BY in a window function");
            }
            Body::Aggregate(Aggregate::Ordered(_) | Aggregate::Hypothetical(_)) => {
                fail!(WrongObjectType, "WITHIN GROUP is required for aggregate {name}")
            }
            Body::Window(_) if syntax.filter.is_some() => {
                return unsupported(format_args!("FILTER for {name}"));
            }
            Body::Window(_) | Body::Aggregate(_) => {}
            _ => {
                fail!(WrongObjectType, "{name} is not a window function nor an aggregate function")
            }
        }
        let mut key =
            |expr| self.expr(expr).and_then(|key| key.ty.check_comparable().and(self.known(key)));
        let mut window = Window {
            partition: clauses.partition.iter().map(&mut key).collect::<Result<_>>()?,
            order: clauses.order.iter().map(|(expr, _)| key(expr)).collect::<Result<_>>()?,
            directions: clauses.order.iter().map(|(_, direction)| *direction).collect(),
            calls: Vec::new(),
        };
        let order = mem::take(&mut window.order).into_iter().map(|key| self.sort_key(key));
        window.order = order.collect::<Result<_>>()?;
        let usual = (FrameUnit::Range, [(Edge::First, None), (Edge::Current, None)]);
        let (unit, [start, end]) = clauses.frame.unwrap_or(&usual);
        if *unit == FrameUnit::Groups && window.order.is_empty() {
            fail!(Windowing, "GROUPS mode requires an ORDER BY clause");
        }
        let bounds =
            [self.frame_bound(*unit, start, &window)?, self.frame_bound(*unit, end, &window)?];
        let filter = self.conditions(syntax.filter.as_ref(), Clause::Filter)?;
        let filter = Vec::from_iter((!filter.is_empty()).then(|| Expr::test(Form::And, filter)));
        let slot = self.new_slots(1).start;
        window.calls.push(WindowCall { slot, callee, arguments, filter, unit: *unit, bounds });
        Ok(window)
    }

    fn frame_bound(
        &mut self,
        unit: FrameUnit,
        (edge, offset): &FrameBound,
        window: &Window,
    ) -> Result<(Edge, Vec<Expr>)> {
        let Some(offset) = offset else { return Ok((*edge, Vec::new())) };
        let offset = self.without_variables(offset, Clause::Frame)?;
        if unit != FrameUnit::Range {
            return Ok((*edge, vec![self.argument(offset, Type::Int8, "a window frame")?]));
        }
        let [key] = &window.order[..] else {
            fail!(Windowing, "RANGE with an offset requires exactly one ORDER BY column")
        };
        let (key_type, offset_type) = match key.ty {
            // A shifted integer must not overflow.
            ty if ty.is_integer() => (Type::Numeric, Type::Int8),
            Type::Numeric => (key.ty, key.ty),
            Type::Float4 | Type::Float8 => (Type::Float8, Type::Float8),
            Type::Date => (Type::Timestamp, Type::Interval),
            Type::Timestamp | Type::Timestamptz | Type::Interval => (key.ty, Type::Interval),
            ty => return unsupported(format_args!("RANGE with an offset for type {ty}")),
        };
        if key.is_volatile() || !is_implicit(offset.ty, offset_type) {
            return unsupported(format_args!("this RANGE with an offset of type {}", offset.ty));
        }
        let (key, offset) =
            (self.convert(key.clone(), key_type)?, self.convert(offset, offset_type)?);
        let sign = if (*edge == Edge::Preceding) == window.directions[0].is_descending {
            "+"
        } else {
            "-"
        };
        let shifted = self.operator(sign, vec![key.clone(), offset.clone()])?;
        Ok((*edge, vec![offset, key, shifted]))
    }

    /// Sorts the rows for each window of the query, and computes its calls.
    pub(super) fn windows(&mut self, mut node: Node) -> Result<Node> {
        let first_slot = self.scope().first_slot;
        for mut window in mem::take(&mut self.scope().windows) {
            let (mut keys, mut stored) = (Vec::new(), Vec::new());
            let order = window.order.iter_mut().zip(window.directions.iter().copied());
            for (key, direction) in
                window.partition.iter_mut().zip(repeat(Direction::default())).chain(order)
            {
                keys.push((self.store(key, first_slot, &mut stored)?, direction));
            }
            let input = Box::new(node.project(stored).sort(keys));
            node = Node::Window { input, window: Box::new(window) };
        }
        Ok(node)
    }
}
