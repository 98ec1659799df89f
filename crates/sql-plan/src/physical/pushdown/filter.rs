//! Translates conditions into the steps of a program.

use palisade_sql_values::{functions::Callee, rows::ScaledDigits, types::Value};
use palisade_wire::program::{
    self, Constant, MAX_LIST_ITEMS, MAX_STEPS, Number, Output, Program, Step, Truth,
};

use super::fields::{Fields, Operand};
use crate::{
    expr::{Comparator, Comparison, Expr, Kind},
    syntax::ast::Form,
};

/// The conjunction of the conditions that were added. It is always that of a valid program.
pub(super) struct Filter<'a> {
    pub(super) fields: Fields<'a>,
    pub(super) steps: Vec<Step>,
    value_of: &'a dyn Fn(&Expr) -> Option<Value>,
}

fn comparator_of(comparator: Comparator) -> program::Comparator {
    match comparator {
        Comparator::Equal => program::Comparator::Equal,
        Comparator::NotEqual => program::Comparator::NotEqual,
        Comparator::Less => program::Comparator::Less,
        Comparator::LessOrEqual => program::Comparator::LessOrEqual,
        Comparator::Greater => program::Comparator::Greater,
        Comparator::GreaterOrEqual => program::Comparator::GreaterOrEqual,
    }
}

/// Returns a value that is not NULL as a constant for the comparison with an operand.
fn constant_of(value: &Value, operand: Operand) -> Option<Constant> {
    if operand.is_number {
        let ScaledDigits { digits, scale } = ScaledDigits::of(value)?;
        let number = Number { digits: digits.try_into().ok()?, scale };
        return (scale <= program::MAX_SCALE).then_some(Constant::Number(number));
    }
    let bytes = match value {
        Value::Text(_) | Value::Bytes(_) => value.bytes(),
        Value::Padded(text) => text.trim_end_matches(' ').as_bytes(),
        _ => return None,
    };
    (bytes.len() <= program::MAX_COMPARED_BYTES).then(|| Constant::Bytes(bytes.to_vec()))
}

/// Each `push` method appends the steps for a condition. If it returns `None`, it may have appended
/// some of them.
impl<'a> Filter<'a> {
    pub(super) fn new(fields: Fields<'a>, value_of: &'a dyn Fn(&Expr) -> Option<Value>) -> Self {
        Self { fields, steps: Vec::new(), value_of }
    }

    /// Adds a condition. Returns false, and changes nothing, if no program can have it too.
    pub(super) fn add(&mut self, condition: &Expr) -> bool {
        let (fields, step_count) = (self.fields.clone(), self.steps.len());
        let is_added = self.push(condition).is_some() && {
            self.steps.extend((step_count > 0).then_some(Step::And));
            Program::new(self.fields.clone().define(self.steps.clone(), Output::Rows)).is_ok()
        };
        if !is_added {
            self.fields = fields;
            self.steps.truncate(step_count);
        }
        is_added
    }

    fn constant(&self, expr: &Expr) -> Option<Value> {
        self.fields.is_constant(expr).then(|| (self.value_of)(expr))?
    }

    fn push(&mut self, condition: &Expr) -> Option<()> {
        if self.steps.len() >= MAX_STEPS {
            return None;
        }
        if self.fields.is_constant(condition) {
            let value = (self.value_of)(condition)?;
            let truth = if value.is_null() { Truth::Unknown } else { value.is_true().into() };
            self.steps.push(Step::Push(truth));
            return Some(());
        }
        match (&condition.kind, &condition.operands[..]) {
            (Kind::Form(form @ (Form::And | Form::Or)), [first, others @ ..]) => {
                self.push(first)?;
                for other in others {
                    self.push(other)?;
                    self.steps.push(if *form == Form::And { Step::And } else { Step::Or });
                }
            }
            (Kind::Form(Form::Not), [operand]) => {
                self.push(operand)?;
                self.steps.push(Step::Not);
            }
            // A row is also NULL if all its fields are.
            (Kind::Form(form @ (Form::IsNull | Form::IsNotNull)), [operand])
                if !self.fields.column_of(operand)?.ty.is_row() =>
            {
                self.steps.push(Step::IsNull(self.fields.read(operand)?));
                self.steps.extend((*form == Form::IsNotNull).then_some(Step::Not));
            }
            (Kind::Slot(_), _) => {
                let field = self.fields.read_operand(condition)?.field;
                let truth = Constant::Number(1.into());
                self.steps.push(Step::Compare(field, program::Comparator::Equal, truth));
            }
            (Kind::Quantified { operator, is_all, .. }, [value, array]) => {
                self.push_quantified(operator, *is_all, value, array)?;
            }
            _ => self.push_comparison(condition.as_comparison()?)?,
        }
        Some(())
    }

    fn push_comparison(&mut self, comparison: Comparison<'_>) -> Option<()> {
        let mut ways = comparison.both_ways().into_iter();
        let Comparison { left, comparator, right } =
            ways.find(|way| !self.fields.is_constant(way.left))?;
        let (left, comparator) = (self.fields.read_operand(left)?, comparator_of(comparator));
        let step = if self.fields.is_constant(right) {
            match self.constant(right)? {
                Value::Null => Step::Push(Truth::Unknown),
                value => Step::Compare(left.field, comparator, constant_of(&value, left)?),
            }
        } else {
            Step::CompareFields(left.field, comparator, self.fields.read_operand(right)?.field)
        };
        self.steps.push(step);
        Some(())
    }

    /// Handles `= ANY`, and `<> ALL`, which is its negation.
    fn push_quantified(
        &mut self,
        operator: &Callee,
        is_all: bool,
        value: &Expr,
        array: &Expr,
    ) -> Option<()> {
        let expected = if is_all { Comparator::NotEqual } else { Comparator::Equal };
        if Comparator::of(operator)? != expected || operator.collation.is_linguistic() {
            return None;
        }
        // The executor may not have sorted the array yet.
        let unsorted = array.operands.first().filter(|_| matches!(array.kind, Kind::Sorted(_)));
        let array = self.constant(array).or_else(|| self.constant(unsorted?))?;
        let operand = self.fields.read_operand(value)?;
        let elements = Some(array.array()).filter(|all| all.len() <= MAX_LIST_ITEMS)?;
        let values = elements.iter().filter_map(Value::non_null);
        let mut list: Vec<_> =
            values.map(|value| constant_of(value, operand)).collect::<Option<_>>()?;
        let has_null = array.is_null() || list.len() < elements.len();
        list.sort();
        list.dedup();
        self.steps.push(match list.is_empty() {
            true => Step::Push(Truth::False),
            false => Step::In(operand.field, list),
        });
        if has_null {
            self.steps.extend([Step::Push(Truth::Unknown), Step::Or]);
        }
        self.steps.extend(is_all.then_some(Step::Not));
        Some(())
    }
}
