//! Expressions with types.

use std::{cmp::Ordering, rc::Rc};

use palisade_sql_values::{
    collation::Collation,
    functions::{Body, Callee},
    types::{
        Category, Coercion, Field, Modifier, Oid, Style, Type, Value, Volatility, cast_volatility,
    },
};

use super::derivation::Derivation;
use crate::{
    catalog::{DataType, Domain},
    syntax::ast::Form,
};

pub type Slot = usize;

#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: Kind,
    pub operands: Vec<Expr>,
    pub ty: Type,
    pub modifier: Modifier,
    /// The domain whose constraints its values are known to meet.
    pub domain: Option<Domain>,
    pub derivation: Derivation,
}

/// The constant that stands for a bound that a slice leaves out. No `integer` has this value.
pub(crate) const OPEN_BOUND: i64 = i64::MAX;

/// The part of a value that [`Kind::Replace`] replaces.
#[derive(Clone, Debug, PartialEq)]
pub enum Part {
    Element,
    Slice,
    /// The value at a path within a `jsonb`.
    Json,
    Field {
        position: usize,
        fields: Rc<[Field]>,
    },
}

/// A condition that the domains within a type put on its values.
#[derive(Debug)]
pub enum Rule {
    /// The checks of a domain, in the order of its descriptor. The value is their first slot.
    Domain(Oid, Vec<Expr>),
    /// Those of the type on which a domain rests.
    Base(Rules),
    Elements(Rules),
    /// With the position among the fields of a composite value.
    Field(usize, Rules),
}

/// The rules of one type. The types that contain it share them.
#[derive(Clone, Debug)]
pub struct Rules(pub Rc<[Rule]>);

/// The type that has them decides, and the expressions that hold them compare that.
impl PartialEq for Rules {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Kind {
    Constant(Type, Value),
    Slot(Slot),
    Parameter(usize),
    Call(Callee),
    Cast {
        from: Type,
        to: Type,
    },
    /// Applies the modifier of a type.
    Fit(Type, Modifier, Coercion),
    Form(Form),
    /// `LEAST` with `Less`, and `GREATEST` with `Greater`.
    Extreme(Ordering, Collation),
    /// Returns bytes whose order is that of its operand in a collation.
    SortKey(Collation),
    /// Makes a row of its operands.
    Row(Rc<[Field]>),
    /// Selects a field of a row.
    Field {
        position: usize,
        field: Rc<Field>,
    },
    /// Returns the second operand with the first one as a part. The subscripts follow those two.
    Replace(Part),
    /// Returns its operand, if that meets the rules of a type.
    Constrained(Option<Domain>, Rules),
    /// Evaluates the second operand, in which [`Kind::Subject`] has the value of the first one.
    Let,
    Subject,
    /// Compares a value with the elements of an array, which may be known to be in order.
    Quantified {
        operator: Callee,
        is_all: bool,
        is_sorted: bool,
    },
    /// The operands are the outer slots that it reads.
    Subquery {
        /// Its number in the plan.
        number: usize,
        /// True if it calls a volatile function, or has a locking clause.
        has_effects: bool,
    },
    /// Returns an array that is the same for all rows, with its elements in order. It is evaluated
    /// once, and then kept under this number, which no subquery has.
    Sorted(usize),
}

impl Kind {
    /// Returns what its result depends on, beyond its operands.
    pub(crate) fn volatility(&self) -> Volatility {
        match self {
            Self::Call(callee) | Self::Quantified { operator: callee, .. } => callee.volatility(),
            Self::Cast { from, to } => cast_volatility(*from, *to),
            _ => Volatility::Immutable,
        }
    }
}

/// A cast that changes no value changes only `ty`, and does not count.
impl PartialEq for Expr {
    fn eq(&self, other: &Self) -> bool {
        let constants = self.as_constant().zip(other.as_constant());
        self.kind == other.kind
            && self.operands == other.operands
            && constants.is_none_or(|(a, b)| a.is_identical(b))
    }
}

impl Expr {
    pub fn new(kind: Kind, operands: Vec<Self>, ty: Type) -> Self {
        let derivation = match ty.scalar().category() {
            Category::String => Self::common_derivation(&operands),
            _ => Derivation::Default,
        };
        Self { kind, operands, ty, modifier: Modifier::NONE, domain: None, derivation }
    }

    pub(crate) fn common_derivation<'a>(
        operands: impl IntoIterator<Item = &'a Self>,
    ) -> Derivation {
        operands.into_iter().fold(Derivation::Default, |all, operand| all.and(operand.derivation))
    }

    /// Gives it the collation of the values from which it stems, if its type has collations.
    pub(crate) fn collated(self, derivation: Derivation) -> Self {
        let has_collation = self.ty.scalar().category() == Category::String;
        if has_collation { Self { derivation, ..self } } else { self }
    }

    pub(crate) fn with_modifier(self, modifier: Modifier) -> Self {
        Self { modifier, ..self }
    }

    /// Returns an expression without operands that stands for the value of this one.
    pub(crate) fn stand_in(&self, kind: Kind) -> Self {
        Self { kind, operands: Vec::new(), ..*self }
    }

    pub fn data_type(&self) -> DataType {
        DataType { ty: self.ty, modifier: self.modifier, domain: self.domain }
    }

    /// Returns true if it checks the constraints of a domain anywhere.
    pub fn has_constraints(&self) -> bool {
        self.any(&mut |part| matches!(part.kind, Kind::Constrained(..)))
    }

    /// Returns the value whose domain it checks, or itself.
    pub fn without_constraints(&self) -> &Self {
        if matches!(self.kind, Kind::Constrained(..)) { &self.operands[0] } else { self }
    }

    /// Gives it the modifier and the domain of its type.
    pub fn declared_as(self, DataType { ty, modifier, domain }: DataType) -> Self {
        assert_eq!(self.ty, ty, "its values have that type");
        Self { modifier, domain, ..self }
    }

    pub(crate) fn constant(value: impl Into<Value>, ty: Type) -> Self {
        Self::new(Kind::Constant(ty, value.into()), Vec::new(), ty)
    }

    pub fn slot(slot: Slot, ty: Type, modifier: Modifier) -> Self {
        let (kind, derivation) = (Kind::Slot(slot), Derivation::Default);
        Self { kind, operands: Vec::new(), ty, modifier, domain: None, derivation }
    }

    /// Returns a reference to a slot for a place where only its value counts.
    pub(crate) fn untyped_slot(slot: Slot) -> Self {
        Self::slot(slot, Type::Void, Modifier::NONE)
    }

    pub fn test(form: Form, operands: Vec<Self>) -> Self {
        Self::new(Kind::Form(form), operands, Type::Bool)
    }

    pub fn as_slot(&self) -> Option<Slot> {
        if let Kind::Slot(slot) = self.kind { Some(slot) } else { None }
    }

    pub fn as_constant(&self) -> Option<&Value> {
        if let Kind::Constant(_, value) = &self.kind { Some(value) } else { None }
    }

    pub fn any(&self, holds: &mut impl FnMut(&Self) -> bool) -> bool {
        holds(self) || self.operands.iter().any(|it| it.any(holds))
    }

    pub fn uses(&self, is_meant: impl Fn(Slot) -> bool) -> bool {
        self.any(&mut |it| it.as_slot().is_some_and(&is_meant))
    }

    pub(crate) fn for_each_slot(&self, visit: &mut impl FnMut(Slot)) {
        self.as_slot().into_iter().for_each(&mut *visit);
        self.operands.iter().for_each(|operand| operand.for_each_slot(visit));
    }

    /// Visits the number of each subquery in it.
    pub(crate) fn for_each_subquery(&self, visit: &mut impl FnMut(usize)) {
        match self.kind {
            Kind::Subquery { number, .. } => visit(number),
            _ => self.operands.iter().for_each(|operand| operand.for_each_subquery(visit)),
        }
    }

    pub fn slots(&self) -> Vec<Slot> {
        let mut slots = Vec::new();
        self.for_each_slot(&mut |slot| slots.push(slot));
        slots
    }

    pub fn is_volatile(&self) -> bool {
        self.any(&mut |it| match &it.kind {
            Kind::Call(callee) => matches!(callee.function.body, Body::Effect(_)),
            _ => false,
        })
    }

    /// Returns true if its value under a style may differ from that under the default formats.
    pub(crate) fn depends_on(&self, style: &Style) -> bool {
        let is_text = |ty: Type| ty.scalar().category() == Category::String;
        self.any(&mut |part| match &part.kind {
            &Kind::Cast { from, to } => {
                is_text(from) && style.changes_text_of(to)
                    || is_text(to) && style.changes_text_of(from)
            }
            Kind::Call(callee) if callee.function.follows_arguments => {
                callee.types.iter().any(|ty| style.changes_text_of(*ty))
            }
            _ => false,
        })
    }

    /// Returns true if its value depends only on its slots: not on the time, the zone or a name.
    pub fn is_immutable(&self) -> bool {
        !self.any(&mut |part| part.kind.volatility() != Volatility::Immutable)
    }

    pub(crate) fn shift_slots(&mut self, distance: usize) {
        if let Kind::Slot(slot) = &mut self.kind {
            *slot += distance;
        }
        self.operands.iter_mut().for_each(|it| it.shift_slots(distance));
    }

    /// Returns the number of its nodes.
    pub fn size(&self) -> usize {
        1 + self.operands.iter().map(Self::size).sum::<usize>()
    }

    /// Returns the operands of nested `AND`s, or of nested `OR`s.
    pub(crate) fn flattened(&self, form: Form) -> Vec<&Self> {
        if self.kind == Kind::Form(form) {
            self.operands.iter().flat_map(|it| it.flattened(form)).collect()
        } else {
            vec![self]
        }
    }

    /// Returns the `AND` or the `OR` of at least one condition.
    pub(crate) fn combined(form: Form, mut conditions: Vec<Self>) -> Self {
        if conditions.len() == 1 { conditions.remove(0) } else { Self::test(form, conditions) }
    }

    /// Returns the conditions that must all hold.
    pub(crate) fn conjuncts(self) -> Vec<Self> {
        if self.kind == Kind::Form(Form::And) {
            self.operands.into_iter().flat_map(Self::conjuncts).collect()
        } else {
            vec![self]
        }
    }
}
