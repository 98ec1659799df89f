//! The conditions that indexes, hash tables and statistics understand.

use std::cmp::Ordering;

use palisade_sql_values::{
    functions::{Callee, Notation, resolve},
    types::Type,
};

use super::tree::{Expr, Kind};
use crate::functions::with_symbol;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparator {
    pub(crate) fn of(callee: &Callee) -> Option<Self> {
        Some(match callee.symbol()? {
            "=" => Self::Equal,
            "<>" => Self::NotEqual,
            "<" => Self::Less,
            "<=" => Self::LessOrEqual,
            ">" => Self::Greater,
            ">=" => Self::GreaterOrEqual,
            _ => return None,
        })
    }

    fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::Less => "<",
            Self::LessOrEqual => "<=",
            Self::Greater => ">",
            Self::GreaterOrEqual => ">=",
        }
    }

    /// Returns true if it holds for two values with this order.
    pub(crate) fn holds(self, order: Ordering) -> bool {
        match self {
            Self::Equal => order.is_eq(),
            Self::NotEqual => order.is_ne(),
            Self::Less => order.is_lt(),
            Self::LessOrEqual => order.is_le(),
            Self::Greater => order.is_gt(),
            Self::GreaterOrEqual => order.is_ge(),
        }
    }

    /// Returns the one that has the same meaning if the sides are exchanged.
    fn mirrored(self) -> Self {
        match self {
            Self::Equal | Self::NotEqual => self,
            Self::Less => Self::Greater,
            Self::LessOrEqual => Self::GreaterOrEqual,
            Self::Greater => Self::Less,
            Self::GreaterOrEqual => Self::LessOrEqual,
        }
    }
}

/// A comparison in the order of values, which is also that of their keys.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comparison<'a> {
    pub(crate) left: &'a Expr,
    pub(crate) comparator: Comparator,
    pub(crate) right: &'a Expr,
}

impl Comparison<'_> {
    /// Returns it as it is written, and with its sides exchanged.
    pub(crate) fn both_ways(self) -> [Self; 2] {
        [self, Self { left: self.right, comparator: self.comparator.mirrored(), right: self.left }]
    }
}

impl Expr {
    /// Returns `left = right`, if an operator takes both without a cast.
    pub(crate) fn equality(left: Self, right: Self) -> Option<Self> {
        Self::comparison(left, Comparator::Equal, right)
    }

    /// Like [`Expr::equality`], with any comparator.
    pub(crate) fn comparison(left: Self, comparator: Comparator, right: Self) -> Option<Self> {
        let types = [left.ty, right.ty];
        let callee = resolve(
            with_symbol(comparator.symbol()).iter().copied(),
            &types,
            &[],
            Notation::Operator,
        )
        .into_iter()
        .find(|callee| callee.types == types)?;
        Some(Self::new(Kind::Call(callee), vec![left, right], Type::Bool))
    }

    /// Returns `None` also for a comparison in a linguistic collation, whose order no key has.
    pub(crate) fn as_comparison(&self) -> Option<Comparison<'_>> {
        match (&self.kind, &self.operands[..]) {
            (Kind::Call(callee), [left, right]) if !callee.collation.is_linguistic() => {
                Some(Comparison { left, comparator: Comparator::of(callee)?, right })
            }
            _ => None,
        }
    }

    pub(crate) fn as_equality(&self) -> Option<Comparison<'_>> {
        self.as_comparison().filter(|comparison| comparison.comparator == Comparator::Equal)
    }

    /// Returns the value and the array of `value = ANY (array)`.
    pub(crate) fn as_membership(&self) -> Option<[&Self; 2]> {
        match (&self.kind, &self.operands[..]) {
            (Kind::Quantified { operator, is_all: false, .. }, [value, array])
                if Comparator::of(operator) == Some(Comparator::Equal) =>
            {
                Some([value, array])
            }
            _ => None,
        }
    }

    /// Returns the sides of a binary operator with a symbol.
    pub(crate) fn as_operation(&self, symbol: &str) -> Option<[&Self; 2]> {
        match (&self.kind, &self.operands[..]) {
            (Kind::Call(callee), [left, right]) if callee.symbol() == Some(symbol) => {
                Some([left, right])
            }
            _ => None,
        }
    }
}
