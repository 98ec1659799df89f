//! Calls of operators, functions and aggregates.

use palisade_sql_values::{
    error::{Code, Result, unsupported},
    functions::{
        Aggregate, Body, Callee, Column, Effect, Function, Notation, Parameter, ParameterType,
        Rank, resolve,
    },
    types::{Modifier, Oid, Type},
};

use super::{scope::Clause, state::Binder};
use crate::{
    catalog::{DataType, INFORMATION_SCHEMA, SYSTEM_SCHEMA},
    expr::{AggregateCall, Expr, Kind},
    functions,
    missing::{self, Missing},
    syntax::ast,
};

/// All that the text of a call states about its function, except for the types of its arguments.
#[derive(Clone, Copy)]
pub(super) struct Spelling<'a> {
    /// The name of the function, or the symbol of the operator.
    name: &'a str,
    notation: Notation,
    /// The names of the last arguments.
    argument_names: &'a [String],
}

impl<'a> Spelling<'a> {
    pub(super) fn of_operator(symbol: &'a str) -> Self {
        Self { name: symbol, notation: Notation::Operator, argument_names: &[] }
    }

    pub(super) fn of_call(syntax: &'a ast::Call) -> Self {
        let notation = if syntax.is_variadic { Notation::Variadic } else { Notation::Function };
        Self { name: &syntax.name.name, notation, argument_names: &syntax.argument_names }
    }

    /// Returns a text such as `function f(integer, b => text)`.
    fn describe(self, types: &[Type]) -> String {
        let mut arguments: Vec<_> = types.iter().map(Type::to_string).collect();
        for (argument, name) in arguments.iter_mut().rev().zip(self.argument_names.iter().rev()) {
            *argument = format!("{name} => {argument}");
        }
        let word = if self.notation == Notation::Operator { "operator" } else { "function" };
        format!("{word} {}({})", self.name, arguments.join(", "))
    }

    /// Returns the one function or operator that fits some types of arguments.
    pub(super) fn callee(self, types: &[Type]) -> Result<Callee> {
        let (candidates, missing) = match self.notation {
            Notation::Operator => (functions::with_symbol(self.name), Missing::Operator),
            _ => (functions::named(self.name), Missing::Function),
        };
        if candidates.is_empty() {
            missing::check(missing, self.name)?;
        }
        let mut found =
            resolve(candidates.iter().copied(), types, self.argument_names, self.notation);
        match found.pop() {
            // Only columns of the catalog have this type.
            None if types.contains(&Type::Anyarray) => {
                unsupported(format_args!("the {}", self.describe(types)))
            }
            None => fail!(UndefinedFunction, "{} does not exist", self.describe(types)),
            Some(_) if !found.is_empty() => {
                fail!(AmbiguousFunction, "{} is not unique", self.describe(types))
            }
            Some(callee) if matches!(callee.function.body, Body::Unsupported) => {
                let positional = Self { argument_names: &[], ..self };
                unsupported(format_args!("the {}", positional.describe(&callee.types)))
            }
            Some(callee) => check_variadic(&callee).map(|()| callee),
        }
    }
}

/// Checks that the argument after `VARIADIC` is an array, and is that of the variadic parameter.
fn check_variadic(callee: &Callee) -> Result<()> {
    if !callee.is_packed() {
        return Ok(());
    }
    let last = callee.types.len() - 1;
    if callee.written().last() != Some(last) {
        fail!(UndefinedFunction, "VARIADIC must precede the last parameter of {}", callee.name());
    }
    if callee.types[last].element().is_none() {
        fail!(DatatypeMismatch, "VARIADIC argument must be an array");
    }
    Ok(())
}

/// Returns the kind of the hypothetical-set aggregate with a name.
fn hypothetical_rank(name: &str) -> Option<Rank> {
    functions::named(name).iter().find_map(|function| match function.body {
        Body::Aggregate(Aggregate::Hypothetical(kind)) => Some(kind),
        _ => None,
    })
}

/// Puts the written arguments into the order of the parameters, with defaults in the gaps.
fn arranged(callee: &Callee, written: Vec<Expr>) -> Vec<Expr> {
    if callee.defaults == 0 && callee.named.is_empty() {
        return written;
    }
    let default = |parameter: &Parameter| Expr::constant(parameter.default, Type::Unknown);
    let mut arguments: Vec<_> = callee.function.parameters.iter().map(default).collect();
    for (position, argument) in callee.written().zip(written) {
        arguments[position] = argument;
    }
    arguments
}

impl Binder {
    /// Chooses a function, converts the arguments to its parameters, and adds the defaults.
    pub(super) fn apply(
        &mut self,
        spelling: Spelling<'_>,
        mut arguments: Vec<Expr>,
    ) -> Result<(Callee, Vec<Expr>)> {
        // An earlier call may have found the type of a parameter, as in `$1 BETWEEN a AND b`.
        for argument in arguments.iter_mut().filter(|argument| argument.ty == Type::Unknown) {
            if let Kind::Parameter(number) = argument.kind {
                argument.ty = self.plan.parameters[number];
            }
        }
        let types: Vec<_> = arguments.iter().map(|argument| argument.ty).collect();
        let mut callee = spelling.callee(&types)?;
        self.collate_call(&mut callee, arguments.iter())?;
        let mut converted = Vec::with_capacity(callee.types.len());
        for (argument, &ty) in arranged(&callee, arguments).into_iter().zip(&callee.types) {
            converted.push(self.convert(argument, ty)?);
        }
        self.plan.reads_catalog |= callee.function.reads_catalog;
        Ok((callee, converted))
    }

    /// Makes one array of the arguments of a variadic parameter that has a fixed type.
    ///
    /// A dump of PostgreSQL spells `f(a, 'b')` as `f(a, VARIADIC ARRAY['b'])`. Both must be the
    /// same expression, so that a query with the first one finds an index with the second one.
    fn pack(&self, callee: &mut Callee, arguments: &mut Vec<Expr>) -> Result<()> {
        if let [fixed @ .., last] = callee.function.parameters
            && let ParameterType::Exact(element) = last.ty
            && last.is_variadic
            && !callee.is_packed()
            && callee.defaults == 0
        {
            let array = self.array(arguments.split_off(fixed.len()), element.array()?)?;
            callee.notation = Notation::Variadic;
            callee.types.splice(fixed.len().., [array.ty]);
            arguments.push(array);
        }
        Ok(())
    }

    pub(super) fn operator(&mut self, symbol: &str, operands: Vec<Expr>) -> Result<Expr> {
        let (callee, operands) = self.apply(Spelling::of_operator(symbol), operands)?;
        Ok(self.call_of(callee, operands))
    }

    pub(super) fn function(&mut self, name: &str, arguments: Vec<Expr>) -> Result<Expr> {
        let spelling = Spelling { name, notation: Notation::Function, argument_names: &[] };
        let (callee, arguments) = self.apply(spelling, arguments)?;
        Ok(self.call_of(callee, arguments))
    }

    fn call_of(&mut self, callee: Callee, operands: Vec<Expr>) -> Expr {
        let modifier = match callee.function.columns {
            columns @ [_, _, ..] => self.shape(Column::fields(columns, &callee.types)),
            _ => Modifier::NONE,
        };
        let ty = callee.result;
        Expr::new(Kind::Call(callee), operands, ty).with_modifier(modifier)
    }

    pub(super) fn call(&mut self, syntax: &ast::Call) -> Result<Expr> {
        let name = &*syntax.name.name;
        let candidates = functions::named(name);
        // A call with another schema than `pg_catalog` may mean the signatures for `citext`.
        let is_foreign = syntax.name.schema.as_deref().is_some_and(|schema| schema != "pg_catalog");
        let of_type =
            || candidates.iter().find_map(|function| function.home()).filter(|_| is_foreign);
        match candidates.first().and_then(|function| function.extension).or_else(of_type) {
            Some(extension) => self.use_extension(extension, &syntax.name)?,
            None => self.check_schema(&syntax.name, candidates)?,
        }
        if let Some(window) = &syntax.window {
            if syntax.is_within_group {
                return unsupported("WITHIN GROUP for a window function");
            }
            return self.window_call(syntax, window);
        }
        // `rank` is a window function without arguments, and an aggregate with them.
        let has =
            |is_meant: fn(Body) -> bool| candidates.iter().any(|function| is_meant(function.body));
        let is_of_window =
            has(|body| matches!(body, Body::Window(_))) && syntax.arguments.is_empty();
        if has(|body| matches!(body, Body::Aggregate(_))) && !is_of_window {
            return self.aggregate(syntax);
        }
        let earlier_sets = self.scope().sets.len();
        let mut arguments = self.exprs(&syntax.arguments)?;
        let cast = self.type_as_function(syntax, &arguments, !candidates.is_empty())?;
        let (mut bound, body) = if let Some(ty) = cast {
            (self.explicit(arguments.remove(0), ty)?, None)
        } else {
            let (mut callee, mut arguments) = self.apply(Spelling::of_call(syntax), arguments)?;
            self.pack(&mut callee, &mut arguments)?;
            let body = callee.function.body;
            (self.call_of(callee, arguments), Some(body))
        };
        if syntax.has_star
            || syntax.is_distinct
            || !syntax.order.is_empty()
            || syntax.filter.is_some()
        {
            fail!(WrongObjectType, "{name} is not an aggregate function");
        }
        // A function that fills a composite value from JSON must keep the type's constraints.
        let filled = match &bound.operands[..] {
            [row, Expr { ty: Type::Json | Type::Jsonb, .. }, ..]
                if row.ty == bound.ty && row.ty.is_row() =>
            {
                Some(row.data_type())
            }
            _ => None,
        };
        match body {
            Some(Body::Effect(effect)) => self.note_effect(effect),
            Some(Body::Window(_)) => {
                fail!(WrongObjectType, "window function {name} requires an OVER clause")
            }
            Some(body) if body.is_set() && self.scope().sets.len() > earlier_sets => {
                return unsupported("a set as an argument of a set-returning function");
            }
            Some(body) if body.is_set() => bound = self.add_set(bound)?,
            Some(_) if bound.ty == Type::Regtype => return self.with_domain_as_type(bound),
            _ => {}
        }
        match filled {
            Some(declared) => self.constrain(bound, declared),
            None => Ok(bound),
        }
    }

    /// Returns the type to which a call such as `text(1)` casts, if the name is that of a type.
    ///
    /// A function of that name prevails, unless a built-in type gets a literal, as in
    /// `pg_lsn('0/1')`. So no type of a user changes the meaning of a call.
    fn type_as_function(
        &mut self,
        call: &ast::Call,
        arguments: &[Expr],
        has_function: bool,
    ) -> Result<Option<DataType>> {
        let ([argument], []) = (arguments, &call.argument_names[..]) else { return Ok(None) };
        let name = &call.name;
        if has_function && (argument.ty != Type::Unknown || Type::named(&name.name).is_none()) {
            return Ok(None);
        }
        let syntax = ast::TypeName { name: name.clone(), modifiers: Vec::new(), is_array: false };
        match self.data_type(&syntax) {
            Ok(declared) if declared.domain.is_none() && declared.ty.is_row() => Ok(None),
            Err(error) if error.code == Code::UndefinedObject => Ok(None),
            declared => declared.map(Some),
        }
    }

    /// A value does not know its domain, so the binder answers `pg_typeof` for one.
    fn with_domain_as_type(&mut self, call: Expr) -> Result<Expr> {
        const PG_TYPEOF: Oid = 1619;
        match (&call.kind, &call.operands[..]) {
            (Kind::Call(callee), [Expr { domain: Some(domain), .. }])
                if callee.function.oid == PG_TYPEOF && !self.keeps_constants =>
            {
                self.convert(Expr::constant(domain.oid(), Type::Oid), Type::Regtype)
            }
            _ => Ok(call),
        }
    }

    /// Checks that the functions with a name lie in the schema that the call names.
    pub(super) fn check_schema(&self, name: &ast::Name, candidates: &[&Function]) -> Result<()> {
        let is_in_information_schema =
            candidates.iter().any(|function| function.is_in_information_schema);
        let own_schema = if is_in_information_schema { INFORMATION_SCHEMA } else { SYSTEM_SCHEMA };
        if self.namespace.schema_of(name)?.unwrap_or(SYSTEM_SCHEMA) != own_schema {
            fail!(UndefinedFunction, "function {name} does not exist");
        }
        Ok(())
    }

    fn note_effect(&mut self, effect: Effect) {
        self.volatile_calls += 1;
        self.plan.is_volatile = true;
        self.plan.changes_settings |= matches!(effect, Effect::SetSetting);
        self.plan.has_session_effects |= matches!(
            effect,
            Effect::CurrentValue
                | Effect::LastValue
                | Effect::SetSetting
                | Effect::CancelSession
                | Effect::TerminateSession
                | Effect::Lock { .. }
                | Effect::Unlock
                | Effect::UnlockAll
        );
        match effect {
            Effect::NextValue | Effect::SetValue => self.plan.needs_locks = true,
            Effect::Lock { .. } => self.plan.locks_in_order = true,
            _ => {}
        }
    }

    /// Adds a call that returns a set to its query, and returns the slot of its rows.
    fn add_set(&mut self, call: Expr) -> Result<Expr> {
        let clause = self.scope().clause;
        if !matches!(clause, Clause::Select | Clause::OrderBy | Clause::GroupBy | Clause::From) {
            fail!(NotSupported, "set-returning functions are not allowed in {clause}");
        }
        if let Some((slot, _)) = self.scope().sets.iter().find(|(_, known)| *known == call) {
            return Ok(call.stand_in(Kind::Slot(*slot)));
        }
        let slot = self.new_slots(1).start;
        let rows = call.stand_in(Kind::Slot(slot));
        self.scope().sets.push((slot, call));
        Ok(rows)
    }

    fn aggregate(&mut self, syntax: &ast::Call) -> Result<Expr> {
        let (callee, inputs) = self.aggregate_inputs(syntax)?;
        let filter = match &syntax.filter {
            Some(filter) => {
                Some(Expr::test(ast::Form::And, self.conditions(Some(filter), Clause::Filter)?))
            }
            None => None,
        };
        self.check_place_of_aggregate(inputs.iter().chain(&filter))?;
        let Body::Aggregate(aggregate) = callee.function.body else {
            unreachable!("only an aggregate of this name has such arguments")
        };
        let derivation = Expr::common_derivation(&inputs[..callee.types.len()]);
        let directions = syntax.order.iter().map(|(_, direction)| *direction);
        let order = directions.take(inputs.len() - callee.types.len()).collect();
        let mut call = AggregateCall {
            slot: self.next_slot(),
            aggregate,
            callee,
            inputs,
            order,
            is_distinct: syntax.is_distinct
                || matches!(aggregate, Aggregate::Hypothetical(Rank::Dense)),
            filter,
        };
        self.order_distinct_inputs(&mut call)?;
        let ty = call.callee.result;
        if let Some(known) = self.scope().aggregates.iter().find(|known| known.can_serve(&call)) {
            return Ok(Expr::slot(known.slot, ty, Modifier::NONE).collated(derivation));
        }
        let slot = self.new_slots(1).start;
        self.scope().aggregates.push(call);
        Ok(Expr::slot(slot, ty, Modifier::NONE).collated(derivation))
    }

    /// PostgreSQL finds distinct inputs by a sort, and programs rely on its order.
    fn order_distinct_inputs(&self, call: &mut AggregateCall) -> Result<()> {
        let shows_order = matches!(call.aggregate, Aggregate::Collect(_) | Aggregate::Join);
        if call.is_distinct
            && shows_order
            && call.order.is_empty()
            && self.collation_of_sort(&call.inputs[0])?.is_some()
            && !call.inputs[0].is_volatile()
        {
            call.inputs.push(self.sort_key(call.inputs[0].clone())?);
            call.order.push(Default::default());
        }
        Ok(())
    }

    /// Returns the function of an aggregate, with its arguments and then the keys of its `ORDER
    /// BY`.
    fn aggregate_inputs(&mut self, syntax: &ast::Call) -> Result<(Callee, Vec<Expr>)> {
        let (mut arguments, keys) = self.in_clause(Clause::Aggregate, |binder| {
            let arguments = binder.exprs(&syntax.arguments)?;
            let keys = syntax.order.iter().map(|(key, _)| binder.expr(key));
            Ok((arguments, keys.collect::<Result<Vec<_>>>()?))
        })?;
        let has_other_keys = keys.iter().any(|key| !arguments.contains(key));
        if syntax.is_within_group {
            arguments.extend(keys.iter().cloned());
        }
        if let Some(kind) = hypothetical_rank(&syntax.name.name) {
            let types = Vec::from_iter(arguments.iter().map(|argument| argument.ty));
            let mut callee = Spelling::of_call(syntax).callee(&types)?;
            arguments.truncate(syntax.arguments.len());
            let inputs = self.rank_inputs(syntax, kind, &mut callee, arguments, keys)?;
            return Ok((callee, inputs));
        }
        let (mut callee, mut inputs) = self.apply(Spelling::of_call(syntax), arguments)?;
        let is_ordered = matches!(callee.function.body, Body::Aggregate(Aggregate::Ordered(_)));
        if is_ordered != syntax.is_within_group || is_ordered && keys.len() != 1 {
            let needs = if is_ordered { "needs one key" } else { "can have no key" };
            fail!(WrongObjectType, "aggregate {} {needs} in WITHIN GROUP", syntax.name);
        }
        // `count` takes any type, so its argument may still have none.
        if let ([input], Body::Aggregate(Aggregate::Count)) =
            (&mut inputs[..], callee.function.body)
        {
            *input = self.known(input.clone())?;
            callee.types[0] = input.ty;
        }
        if inputs.is_empty() && !syntax.has_star {
            fail!(
                WrongObjectType,
                "count(*) must be used to call a parameterless aggregate function"
            );
        }
        if syntax.is_distinct && has_other_keys {
            fail!(
                InvalidColumnReference,
                "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list"
            );
        }
        for key in keys {
            key.ty.check_comparable()?;
            let key = self.known(key)?;
            inputs.push(self.sort_key(key)?);
        }
        if syntax.is_distinct {
            inputs.iter().try_for_each(|input| input.ty.check_comparable())?;
        }
        Ok((callee, inputs))
    }

    fn check_place_of_aggregate<'e>(
        &mut self,
        inputs: impl Iterator<Item = &'e Expr>,
    ) -> Result<()> {
        let (first_slot, clause) = (self.scope().first_slot, self.scope().clause);
        let slots: Vec<_> = inputs.flat_map(Expr::slots).collect();
        if !slots.is_empty() && slots.iter().all(|slot| *slot < first_slot) {
            return unsupported("an aggregate over an enclosing query");
        }
        if !matches!(clause, Clause::Select | Clause::Having | Clause::OrderBy | Clause::Window) {
            fail!(Grouping, "aggregate functions are not allowed in {clause}");
        }
        Ok(())
    }
}
