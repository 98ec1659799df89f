//! The hypothetical-set aggregates, such as `rank(3) WITHIN GROUP (ORDER BY x)`.
//!
//! That call counts the rows with `x < 3`, so it needs no sort. `dense_rank` counts the distinct
//! ones.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::{Callee, Rank},
    types::{Type, Value},
};

use super::state::Binder;
use crate::{
    expr::Expr,
    syntax::ast::{self, Direction, Form},
};

impl Binder {
    /// Returns the inputs of such a call, from its arguments and the keys of its `ORDER BY`.
    pub(super) fn rank_inputs(
        &mut self,
        syntax: &ast::Call,
        kind: Rank,
        callee: &mut Callee,
        arguments: Vec<Expr>,
        keys: Vec<Expr>,
    ) -> Result<Vec<Expr>> {
        if !syntax.is_within_group {
            fail!(
                WrongObjectType,
                "WITHIN GROUP is required for ordered-set aggregate {}",
                syntax.name
            );
        }
        if arguments.len() != keys.len() {
            fail!(
                UndefinedFunction,
                "{} needs one argument for each key of WITHIN GROUP",
                syntax.name
            );
        }
        if arguments.iter().chain(&keys).any(Expr::is_volatile) {
            return unsupported(format_args!("a volatile function in {}", syntax.name));
        }
        self.scope().direct_arguments.extend(arguments.iter().cloned());
        let (mut branches, mut typed_keys) = (Vec::new(), Vec::new());
        for ((mut key, mut argument), (_, direction)) in
            keys.into_iter().zip(arguments).zip(&syntax.order)
        {
            self.unify(vec![&mut key, &mut argument], "WITHIN GROUP")?.ty.check_comparable()?;
            branches.push(Expr::test(Form::IsDistinct, vec![key.clone(), argument.clone()]));
            branches.push(self.precedes(key.clone(), argument, *direction)?);
            typed_keys.push(key);
        }
        branches.push(Expr::constant(kind == Rank::Cumulative, Type::Bool));
        let mut inputs = vec![case(branches)];
        if kind == Rank::Dense {
            inputs.extend(typed_keys);
        }
        callee.types = inputs.iter().map(|input| input.ty).collect();
        Ok(inputs)
    }

    /// Returns the condition that a value comes before another one, from which it is distinct.
    fn precedes(&mut self, first: Expr, second: Expr, direction: Direction) -> Result<Expr> {
        // `IS NULL` would also hold for a row of NULLs.
        let is_null = |value: &Expr| {
            let null = Expr::constant(Value::Null, value.ty);
            Expr::test(Form::Not, vec![Expr::test(Form::IsDistinct, vec![value.clone(), null])])
        };
        Ok(case(vec![
            is_null(&first),
            Expr::constant(direction.has_nulls_first, Type::Bool),
            is_null(&second),
            Expr::constant(!direction.has_nulls_first, Type::Bool),
            self.operator(if direction.is_descending { ">" } else { "<" }, vec![first, second])?,
        ]))
    }
}

fn case(branches: Vec<Expr>) -> Expr {
    Expr::test(Form::Case { has_subject: false }, branches)
}
