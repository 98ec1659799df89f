//! Subqueries in expressions, and `ANY` and `ALL`.

use palisade_sql_values::{
    error::{Result, unsupported},
    functions::Callee,
    types::{Type, Value},
};

use super::{calls::Spelling, queries::Rows, scope::Clause, state::Binder};
use crate::{
    catalog::DataType,
    expr::{Expr, Kind, Slot},
    logical::{Node, Subquery},
    syntax::ast::{self, Form, SubqueryKind},
};

/// What the evaluation of a subquery depends on, and does.
struct Correlation {
    /// The outer slots that it reads.
    needs: Vec<Slot>,
    has_effects: bool,
}

impl Binder {
    /// `right` is the type of the values that the second side holds.
    fn comparison(&mut self, name: &str, sides: [&Expr; 2], right: Type) -> Result<Callee> {
        let mut operator = Spelling::of_operator(name).callee(&[sides[0].ty, right])?;
        if operator.result != Type::Bool {
            fail!(WrongObjectType, "ANY and ALL require an operator that yields boolean");
        }
        self.collate_call(&mut operator, sides.into_iter())?;
        Ok(operator)
    }

    /// Binds a subquery whose columns all have known types.
    fn nested_query(&mut self, query: &ast::Query) -> Result<(Rows, Correlation)> {
        let clause = self.scope().clause;
        if clause == Clause::Definition {
            fail!(NotSupported, "cannot use subquery in {clause}");
        }
        let effects = self.effects();
        let (mut rows, needs) = self.with_needs(|binder| binder.query(query, None))?;
        for (_, column) in &mut rows.columns {
            *column = self.known(column.clone())?;
            column.derivation = column.derivation.of_column();
        }
        Ok((rows, Correlation { needs, has_effects: self.effects() > effects }))
    }

    fn add_subquery(
        &mut self,
        subquery: Subquery<Node>,
        correlation: &Correlation,
        ty: Type,
    ) -> Expr {
        let Correlation { needs, has_effects } = correlation;
        let derivation = Expr::common_derivation(&subquery.columns);
        self.plan.trees.subqueries.push(Some(subquery));
        Expr::new(
            Kind::Subquery {
                number: self.plan.trees.subqueries.len() - 1,
                has_effects: *has_effects,
            },
            needs.iter().copied().map(Expr::untyped_slot).collect(),
            ty,
        )
        .collated(derivation)
    }

    /// Also returns the name of its first column.
    pub(super) fn subquery(
        &mut self,
        kind: SubqueryKind,
        query: &ast::Query,
    ) -> Result<(String, Expr)> {
        let (Rows { node, columns }, correlation) = self.nested_query(query)?;
        let (mut names, mut columns): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        let DataType { ty, modifier, domain } = match (kind, &columns[..]) {
            (SubqueryKind::Exists, _) => {
                columns.clear();
                Type::Bool.into()
            }
            (SubqueryKind::Scalar, [column]) => column.data_type(),
            (_, [column]) if column.ty.is_array() => DataType::new(column.ty, column.modifier),
            (_, [column]) => column.data_type().array()?,
            _ => fail!(Syntax, "subquery must return only one column"),
        };
        Ok((
            names.pop().unwrap_or_default(),
            Expr {
                modifier,
                domain,
                ..self.add_subquery(Subquery { kind, node, columns }, &correlation, ty)
            },
        ))
    }

    /// Binds the whole row again for each of its members, and keeps one value of it.
    pub(super) fn member(&mut self, member: &ast::Member) -> Result<Expr> {
        let pick = |mut values: Vec<Expr>| {
            if values.len() != member.count {
                fail!(Syntax, "number of columns does not match number of values");
            }
            Ok(values.swap_remove(member.position))
        };
        let volatile_calls = self.volatile_calls;
        let value = match &*member.row {
            ast::Expr::Subquery(kind, query) => {
                let (Rows { node, columns }, correlation) = self.nested_query(query)?;
                let column = pick(columns.into_iter().map(|(_, column)| column).collect())?;
                let declared = column.data_type();
                let subquery = Subquery { kind: *kind, node, columns: vec![column] };
                self.add_subquery(subquery, &correlation, declared.ty)
                    .with_modifier(declared.modifier)
            }
            ast::Expr::Form(_, values) => pick(self.row_values(values)?)?,
            _ => unreachable!("the parser admits no other row"),
        };
        if self.volatile_calls > volatile_calls && member.count > 1 {
            return unsupported("a volatile function in one assignment to several columns");
        }
        Ok(value)
    }

    pub(super) fn quantified(
        &mut self,
        name: &str,
        is_all: bool,
        [left, right]: &[ast::Expr; 2],
    ) -> Result<Expr> {
        let ast::Expr::Subquery(kind @ SubqueryKind::Set, query) = right else {
            let (left, right) = (self.expr(left)?, self.expr(right)?);
            return self.compare_with_array(name, is_all, left, right);
        };
        let (Rows { node, columns }, correlation) = self.nested_query(query)?;
        let fields = match left {
            ast::Expr::Form(Form::Row, fields) => self.exprs(fields)?,
            _ => vec![self.expr(left)?],
        };
        if fields.len() != columns.len() {
            fail!(
                Syntax,
                "subquery has too {} columns",
                if fields.len() < columns.len() { "many" } else { "few" }
            );
        }
        let (mut operator, mut sides) = (None, [Vec::new(), Vec::new()]);
        for (field, (_, column)) in fields.into_iter().zip(columns) {
            let types =
                &operator.insert(self.comparison(name, [&field, &column], column.ty)?).types;
            sides[0].push(self.convert(field, types[0])?);
            sides[1].push(self.convert(column, types[1])?);
        }
        let (operator, [mut fields, columns]) = (operator.expect("a row has a field"), sides);
        let right =
            self.add_subquery(Subquery { kind: *kind, node, columns }, &correlation, Type::Void);
        match (fields.len(), name, is_all) {
            (1, ..) => Ok(Expr::new(
                Kind::Quantified { operator, is_all, is_sorted: true },
                vec![fields.remove(0), right],
                Type::Bool,
            )),
            (_, "=", false) => Ok(Expr::test(
                Form::In,
                vec![Expr::new(Kind::Form(Form::Array), fields, Type::Void), right],
            )),
            _ => unsupported("this comparison of a row with a subquery"),
        }
    }

    pub(super) fn compare_with_array(
        &mut self,
        name: &str,
        is_all: bool,
        left: Expr,
        array: Expr,
    ) -> Result<Expr> {
        let Some(element) = array.ty.element().or((array.ty == Type::Unknown).then_some(array.ty))
        else {
            fail!(WrongObjectType, "op ANY/ALL (array) requires array on right side")
        };
        let operator = self.comparison(name, [&left, &array], element)?;
        let (left, mut array) = (
            self.convert(left, operator.types[0])?,
            self.convert(array, operator.types[1].array()?)?,
        );
        let is_sorted = matches!(array.kind, Kind::Constant(_, Value::Array(_)));
        if let Kind::Constant(_, Value::Array(elements)) = &mut array.kind
            && !self.keeps_constants
        {
            std::rc::Rc::make_mut(elements).sort();
        }
        Ok(Expr::new(
            Kind::Quantified { operator, is_all, is_sorted },
            vec![left, array],
            Type::Bool,
        ))
    }
}
