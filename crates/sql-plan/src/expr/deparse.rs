//! Expressions as text, in the spelling of PostgreSQL's catalog. The text has the same meaning.

use std::collections::BTreeMap;

use palisade_sql_values::{
    collation::Collation,
    functions::{Callee, Notation},
    keywords::quote_identifier,
    types::{Modifier, Type, Value},
};

use super::{
    calls::SortKey,
    derivation::Derivation,
    tree::{Expr, Kind, OPEN_BOUND, Slot},
};
use crate::{
    catalog::{Column, DataType, Namespace, Object},
    syntax::ast::Form,
};

/// A text that is repeated is cut at this size, because nested repetitions grow exponentially.
const MAX_REPEATED_BYTES: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    Or,
    And,
    Not,
    Other,
    Sum,
    Product,
    Atom,
}

#[derive(Clone)]
struct Text(String, Precedence);

pub(crate) struct Deparser<'a> {
    namespace: &'a Namespace,
    /// True to leave out the parentheses that are not needed.
    is_pretty: bool,
    /// Without a type, a slot is shown without the casts that change no value.
    slots: BTreeMap<Slot, (Text, Option<Type>)>,
}

impl Text {
    fn atom(text: impl Into<String>) -> Self {
        Self(text.into(), Precedence::Atom)
    }

    fn repeatable(self) -> Self {
        if self.0.len() > MAX_REPEATED_BYTES { Self::atom("...") } else { self }
    }
}

/// Returns the arguments that the text of a call has, with their names and with `VARIADIC`.
fn written_arguments(callee: &Callee, values: &[String]) -> String {
    let argument = |position: usize| {
        let mut text = String::new();
        if callee.is_packed() && position + 1 == values.len() {
            text += "VARIADIC ";
        }
        if callee.named.contains(&position) {
            text += &quote_identifier(callee.function.parameters[position].name);
            text += " => ";
        }
        text + &values[position]
    };
    callee.written().map(argument).collect::<Vec<_>>().join(", ")
}

impl<'a> Deparser<'a> {
    pub(crate) fn new(namespace: &'a Namespace, is_pretty: bool) -> Self {
        Self { namespace, is_pretty, slots: BTreeMap::new() }
    }

    pub(crate) fn add_table(&mut self, table: &Object, first_slot: Slot) {
        let name = |column: &Column| match table.domain_value() {
            Some(_) => column.name.to_uppercase(),
            None => quote_identifier(&column.name),
        };
        let columns =
            table.columns.iter().map(|column| (Text::atom(name(column)), Some(column.ty)));
        self.slots.extend((first_slot..).zip(columns));
    }

    pub(crate) fn add_name(&mut self, slot: Slot, name: String) {
        self.slots.insert(slot, (Text::atom(name).repeatable(), None));
    }

    pub(crate) fn add_result(&mut self, slot: Slot, expr: &Expr) {
        self.slots.insert(slot, (self.typed(expr, None).repeatable(), None));
    }

    pub(crate) fn name(&self, slot: Slot) -> &str {
        self.slots.get(&slot).map_or("...", |(Text(name, _), _)| name)
    }

    pub(crate) fn show(&self, expr: &Expr) -> String {
        self.operand(self.typed(expr, None), Precedence::Or)
    }

    pub(crate) fn show_all<'e>(
        &self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        separator: &str,
    ) -> String {
        Vec::from_iter(exprs.into_iter().map(|expr| self.show(expr))).join(separator)
    }

    /// Shows conditions that must all hold.
    pub(crate) fn show_conditions(&self, conditions: &[Expr]) -> String {
        let least = if conditions.len() > 1 { Precedence::And } else { Precedence::Or };
        let show = |condition| self.operand(self.typed(condition, None), least);
        Vec::from_iter(conditions.iter().map(show)).join(" AND ")
    }

    pub(crate) fn show_slots(&self, slots: impl IntoIterator<Item = Slot>) -> String {
        Vec::from_iter(slots.into_iter().map(|slot| self.name(slot))).join(", ")
    }

    pub(crate) fn show_order(&self, keys: &[SortKey]) -> String {
        let show = |key: &SortKey| format!("{}{}", self.name(key.slot), key.direction);
        Vec::from_iter(keys.iter().map(show)).join(", ")
    }

    fn operand(&self, Text(text, own): Text, least: Precedence) -> String {
        if own < least || !self.is_pretty && own < Precedence::Atom {
            format!("({text})")
        } else {
            text
        }
    }

    fn cast(&self, text: Text, ty: Type, modifier: Modifier) -> Text {
        self.cast_to_declared(text, DataType::new(ty, modifier))
    }

    fn cast_to_declared(&self, text: Text, to: DataType) -> Text {
        let text = self.operand(text, Precedence::Atom);
        let ty = self.namespace.declared_name(to, Some(to.modifier));
        Text::atom(if self.is_pretty { format!("{text}::{ty}") } else { format!("({text})::{ty}") })
    }

    /// Returns the type of an expression before the casts that change no value.
    fn own_type(&self, expr: &Expr) -> Type {
        match &expr.kind {
            Kind::Slot(slot) => self.slots.get(slot).and_then(|(_, ty)| *ty).unwrap_or(expr.ty),
            Kind::Constant(ty, _) | Kind::Cast { to: ty, .. } | Kind::Fit(ty, ..) => *ty,
            Kind::Call(callee) => callee.result,
            Kind::Row(_) => Type::Record,
            Kind::Field { field, .. } => field.ty,
            Kind::Constrained(..) => expr.operands[0].ty,
            Kind::Form(Form::Subscript) => expr.operands[0].ty.element().unwrap_or(expr.ty),
            Kind::Form(Form::Case { .. } | Form::Coalesce | Form::NullIf)
            | Kind::Extreme(..)
            | Kind::Let => expr.operands.last().map_or(expr.ty, |it| it.ty),
            _ => expr.ty,
        }
    }

    fn typed(&self, expr: &Expr, subject: Option<&Text>) -> Text {
        let mut text = self.bare(expr, subject);
        if self.own_type(expr) != expr.ty {
            text = self.cast(text, expr.ty, Modifier::NONE);
        }
        let is_inherited = Expr::common_derivation(&expr.operands) == expr.derivation;
        match expr.derivation {
            Derivation::Explicit(collation) if !is_inherited => self.collate(text, collation),
            _ => text,
        }
    }

    fn collate(&self, text: Text, collation: Collation) -> Text {
        let operand = self.operand(text, Precedence::Atom);
        Text::atom(format!("({operand} COLLATE {})", quote_identifier(&collation.name())))
    }

    fn bare(&self, expr: &Expr, subject: Option<&Text>) -> Text {
        let first = || self.typed(&expr.operands[0], subject);
        match &expr.kind {
            Kind::Constant(ty, value) => self.constant(value, *ty),
            Kind::Slot(slot) => self.slots.get(slot).map_or(Text::atom("..."), |it| it.0.clone()),
            Kind::Parameter(at) => Text::atom(format!("${}", at + 1)),
            Kind::Sorted(_) => first(),
            Kind::Subquery { number, .. } => Text::atom(format!("(Subquery {})", number + 1)),
            Kind::Subject => subject.expect("it is within its `Let`").clone(),
            Kind::Let => self.typed(&expr.operands[1], Some(&first().repeatable())),
            Kind::Cast { to, .. } => self.cast(first(), *to, Modifier::NONE),
            Kind::Fit(ty, modifier, _) => {
                let inner = &expr.operands[0];
                let is_cast = matches!(inner.kind, Kind::Cast { to, .. } if to == *ty);
                self.cast(
                    self.bare(if is_cast { &inner.operands[0] } else { inner }, subject),
                    *ty,
                    *modifier,
                )
            }
            Kind::Quantified { operator, is_all, .. } => {
                self.quantified(expr, operator.name(), *is_all, subject)
            }
            Kind::Call(callee) => self.call(callee, expr, subject),
            Kind::Extreme(wanted, _) => {
                let name = if wanted.is_lt() { "LEAST" } else { "GREATEST" };
                Text::atom(format!(
                    "{name}({})",
                    self.list(expr, Precedence::Or, subject).join(", ")
                ))
            }
            &Kind::SortKey(collation)
                if expr.operands[0].derivation == Derivation::Implicit(collation) =>
            {
                self.collate(first(), collation)
            }
            Kind::SortKey(_) => first(),
            Kind::Row(_) => {
                Text::atom(format!("ROW({})", self.list(expr, Precedence::Or, subject).join(", ")))
            }
            Kind::Field { field, .. } => {
                let row = self.operand(first(), Precedence::Or);
                Text::atom(format!("({row}).{}", quote_identifier(&field.name)))
            }
            Kind::Constrained(None, _) => first(),
            &Kind::Constrained(domain, _) => {
                self.cast_to_declared(first(), DataType { domain, ..expr.data_type() })
            }
            Kind::Replace(_) => Text::atom(format!(
                "REPLACE({})",
                self.list(expr, Precedence::Or, subject).join(", ")
            )),
            Kind::Form(form) => self.form(*form, expr, subject),
        }
    }

    fn constant(&self, value: &Value, ty: Type) -> Text {
        // Only an anonymous record has no literal. `ROW` would lose the names of the fields.
        if let (Value::Record(record), Type::Record) = (value, ty) {
            let values = record.entries().map(|(field, value)| self.constant(value, field.ty).0);
            return Text::atom(format!("ROW({})", values.collect::<Vec<_>>().join(", ")));
        }
        let text = ty.describe(value, &self.namespace.style);
        let literal = match ty {
            _ if value.is_null() => "NULL".to_owned(),
            Type::Int4 if value.int() == OPEN_BOUND => return Text::atom(""),
            Type::Bool => return Text::atom(value.is_true().to_string()),
            Type::Int4 | Type::Numeric
                if !text.starts_with('-') && (ty == Type::Int4 || text.contains('.')) =>
            {
                return Text::atom(text);
            }
            _ => format!("'{}'", text.replace('\'', "''")),
        };
        let name = self.namespace.type_name(ty, Some(Modifier::NONE));
        Text::atom(if ty == Type::Unknown { literal } else { format!("{literal}::{name}") })
    }

    fn list(&self, expr: &Expr, least: Precedence, subject: Option<&Text>) -> Vec<String> {
        expr.operands.iter().map(|it| self.operand(self.typed(it, subject), least)).collect()
    }

    fn quantified(&self, expr: &Expr, name: &str, is_all: bool, subject: Option<&Text>) -> Text {
        let (sides, word) =
            (self.list(expr, Precedence::Atom, subject), if is_all { "ALL" } else { "ANY" });
        let name = self.symbol(name, expr.operands[0].ty);
        Text(format!("{} {name} {word} ({})", sides[0], sides[1]), Precedence::Other)
    }

    fn call(&self, callee: &Callee, expr: &Expr, subject: Option<&Text>) -> Text {
        let (name, list) = (callee.name(), |least| self.list(expr, least, subject));
        let (own, sides) = match (name, &expr.operands[..]) {
            _ if callee.function.is_keyword => return Text::atom(name.to_uppercase()),
            ("extract", [field, _]) if let Some(Value::Text(field)) = field.as_constant() => {
                return Text::atom(format!(
                    "EXTRACT({} FROM {})",
                    quote_identifier(field),
                    list(Precedence::Or)[1]
                ));
            }
            ("overlaps", [_, _, _, _]) => {
                let ends = list(Precedence::Or);
                let (left, right) = (ends[..2].join(", "), ends[2..].join(", "));
                return Text::atom(format!("(({left}) OVERLAPS ({right}))"));
            }
            _ if callee.notation != Notation::Operator => {
                let arguments = written_arguments(callee, &list(Precedence::Or));
                let catalog = &self.namespace.catalog;
                let extension = callee.function.home().and_then(|of| catalog.extension(of.name));
                let schema = extension.map(|object| self.namespace.qualifier(object.schema));
                let name = schema.unwrap_or_default() + &quote_identifier(name);
                return Text::atom(format!("{name}({arguments})"));
            }
            (_, [_]) => {
                return Text(format!("{name} {}", list(Precedence::Atom)[0]), Precedence::Other);
            }
            ("+" | "-", _) => (Precedence::Sum, [Precedence::Sum, Precedence::Product]),
            ("*" | "/" | "%", _) => (Precedence::Product, [Precedence::Product, Precedence::Atom]),
            _ => (Precedence::Other, [Precedence::Atom; 2]),
        };
        // An operator widens one integer by itself.
        let widens = expr.operands.iter().all(|it| it.ty.is_integer())
            && expr.operands.iter().any(|it| self.own_type(it) == it.ty)
            && !matches!(name, "<<" | ">>");
        let show = if widens { Self::bare } else { Self::typed };
        let [left, right] =
            [0, 1].map(|at| self.operand(show(self, &expr.operands[at], subject), sides[at]));
        Text(format!("{left} {} {right}", self.symbol(name, callee.types[0])), own)
    }

    /// The operators of an extension's type lie in its schema, which the search path may lack.
    fn symbol(&self, name: &str, operand: Type) -> String {
        let schema = self.namespace.schema_of_extension_type(operand);
        match schema.map(|schema| self.namespace.qualifier(schema)) {
            Some(qualifier) if !qualifier.is_empty() => format!("OPERATOR({qualifier}{name})"),
            _ => name.to_owned(),
        }
    }

    fn form(&self, form: Form, expr: &Expr, subject: Option<&Text>) -> Text {
        let list = |least| self.list(expr, least, subject);
        let test =
            |words| Text(format!("{} IS {words}", list(Precedence::Atom)[0]), Precedence::Other);
        match form {
            Form::Or => Text(list(Precedence::Or).join(" OR "), Precedence::Or),
            Form::And => Text(list(Precedence::And).join(" AND "), Precedence::And),
            Form::Not => match &expr.operands[0].kind {
                Kind::Quantified { operator, is_all: false, .. }
                    if operator.symbol() == Some("=") =>
                {
                    self.quantified(&expr.operands[0], "<>", true, subject)
                }
                _ => Text(format!("NOT {}", list(Precedence::Not)[0]), Precedence::Not),
            },
            Form::IsNull => test("NULL"),
            Form::IsNotNull => test("NOT NULL"),
            Form::Is(truth) => {
                test(truth.map_or("UNKNOWN", |it| if it { "TRUE" } else { "FALSE" }))
            }
            Form::IsDistinct => {
                Text(list(Precedence::Atom).join(" IS DISTINCT FROM "), Precedence::Other)
            }
            Form::In => Text(list(Precedence::Atom).join(" IN "), Precedence::Other),
            Form::Case { .. } => {
                let parts = list(Precedence::Or);
                let (pairs, _) = parts.as_chunks();
                let branches = pairs.iter().map(|[when, then]| format!(" WHEN {when} THEN {then}"));
                Text::atom(format!(
                    "CASE{} ELSE {} END",
                    String::from_iter(branches),
                    parts[parts.len() - 1]
                ))
            }
            Form::Array if expr.operands.is_empty() => {
                Text::atom(format!("ARRAY[]::{}", self.namespace.type_name(expr.ty, None)))
            }
            Form::Array => Text::atom(format!("ARRAY[{}]", list(Precedence::Or).join(", "))),
            Form::Subscript | Form::Slice => {
                let mut parts = list(Precedence::Or);
                let array = parts.remove(0);
                let array =
                    if expr.operands[0].as_slot().is_some() { array } else { format!("({array})") };
                let brackets = parts.chunks(if form == Form::Slice { 2 } else { 1 });
                Text::atom(
                    brackets.fold(array, |text, bounds| format!("{text}[{}]", bounds.join(":"))),
                )
            }
            _ => Text::atom(format!(
                "{}({})",
                format!("{form:?}").to_uppercase(),
                list(Precedence::Or).join(", ")
            )),
        }
    }
}
