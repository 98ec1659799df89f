//! Chooses among functions of one name, and among types, by the rules of PostgreSQL's manual in
//! its chapter on type conversion.
//!
//! `round(1, 2)` has no exact match. Of the signatures that implicit casts can reach, the rules
//! keep those with the most exact arguments, then those with the most preferred types, and then
//! they guess the types of the constants. Only `round(numeric, integer)` is left.

use std::ptr;

use super::{
    call::Call,
    declaration::{Function, Parameter, ParameterType},
};
use crate::{
    characters::CharacterRules,
    collation::Collation,
    error::Result,
    types::{Category, Context, TextDependency, Type, Value, Volatility, is_implicit},
};

/// How a call is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// With a name and parentheses, or as a keyword.
    Function,
    /// With a name, and with `VARIADIC` before an array that has the last arguments.
    Variadic,
    /// With the symbol of its operator.
    Operator,
}

/// A function with the types that it has in a call.
#[derive(Clone, Debug)]
pub struct Callee {
    /// The signature that fits.
    pub function: &'static Function,
    /// How the call is written.
    pub notation: Notation,
    /// The type to which each argument is converted, also that of each default. They are in the
    /// order of the parameters.
    pub types: Vec<Type>,
    /// The number of the arguments that are defaults.
    pub defaults: usize,
    /// The positions of the parameters that the call names, in the order of its text.
    pub named: Box<[usize]>,
    /// The type of its result.
    pub result: Type,
    /// The binder sets them if the function [depends on them](Function::classifies_characters).
    pub rules: CharacterRules,
    /// A linguistic collation on which the result depends, or else the default.
    pub collation: Collation,
}

impl PartialEq for Callee {
    fn eq(&self, other: &Self) -> bool {
        ptr::eq(self.function, other.function)
            && self.types == other.types
            && self.is_packed() == other.is_packed()
            && self.rules == other.rules
            && self.collation == other.collation
    }
}

impl Callee {
    /// Returns the symbol of the operator, if the call is written as one.
    #[inline]
    pub fn symbol(&self) -> Option<&'static str> {
        let operator = self.function.operator.filter(|_| self.notation == Notation::Operator);
        operator.map(|operator| operator.symbol)
    }

    /// Returns the symbol or the name by which the call is written.
    pub fn name(&self) -> &'static str {
        self.symbol().unwrap_or(self.function.name)
    }

    /// Returns the position in [`Callee::types`] of each argument that is written, in the order of
    /// the text. That is 0, 2, 1 for `make_date(2020, day => 3, month => 4)`.
    pub fn written(&self) -> impl Iterator<Item = usize> {
        let positional = self.types.len() - self.defaults - self.named.len();
        (0..positional).chain(self.named.iter().copied())
    }

    /// Returns true if one array has all arguments of a variadic parameter.
    #[inline]
    pub fn is_packed(&self) -> bool {
        self.notation != Notation::Function && is_variadic(self.function)
    }

    /// Returns true if the result is NULL because the array after `VARIADIC` is. Only `format`
    /// takes that for an empty array.
    #[inline]
    pub fn lacks_array(&self, arguments: &[Value]) -> bool {
        self.is_packed() && arguments.last().is_some_and(Value::is_null) && self.name() != "format"
    }

    /// Returns what the result depends on, with these types of arguments.
    pub fn volatility(&self) -> Volatility {
        let needs_session = |ty: &Type| ty.text_dependency() == TextDependency::Session;
        if self.function.follows_arguments && !self.types.iter().any(needs_session) {
            return Volatility::Immutable;
        }
        self.function.volatility
    }

    /// Returns the input of its body.
    #[inline]
    pub fn call<'a>(&'a self, arguments: &'a [Value], context: &'a dyn Context) -> Call<'a> {
        let Self { result, rules, collation, .. } = *self;
        Call {
            arguments,
            types: &self.types,
            result,
            is_packed: self.is_packed(),
            rules,
            collation,
            context,
        }
    }
}

/// Returns the type of a construct such as `UNION` or `CASE`. Constants alone make a `text`.
///
/// # Errors
///
/// `42804` if the types have different categories.
pub fn common_type(types: impl IntoIterator<Item = Type>, construct: &str) -> Result<Type> {
    let mut known = types.into_iter().filter(|ty| *ty != Type::Unknown);
    let mut best = known.next().unwrap_or(Type::Text);
    for ty in known {
        if best.category() != ty.category() && !(best.is_row() && ty.is_row()) {
            fail!(DatatypeMismatch, "{construct} types {best} and {ty} cannot be matched");
        }
        if !best.is_preferred() && is_implicit(best, ty) && !is_implicit(ty, best) {
            best = ty;
        }
    }
    Ok(best)
}

fn is_variadic(function: &Function) -> bool {
    function.parameters.last().is_some_and(|last| last.is_variadic)
}

/// A function as it would be called. Its methods count the arguments in the order of the text.
#[derive(Clone, Copy)]
struct Candidate<'a> {
    function: &'static Function,
    notation: Notation,
    /// The number of the arguments without a name, which come first.
    positional: usize,
    /// The names of the others.
    names: &'a [String],
}

impl Candidate<'_> {
    /// Returns true if each argument has a parameter, and each other parameter has a default.
    fn takes_arguments(self) -> bool {
        let parameters = self.function.parameters;
        let is_spread = self.notation == Notation::Function && is_variadic(self.function);
        if !self.names.is_empty() && (is_spread || !self.function.has_argument_names()) {
            return false;
        }
        let Some(left) = parameters.get(self.positional..) else {
            return is_spread;
        };
        let has_parameter = |name: &String| left.iter().any(|parameter| parameter.name == name);
        let is_named = |parameter: &Parameter| self.names.iter().any(|name| name == parameter.name);
        self.names.iter().all(has_parameter)
            && left.iter().all(|parameter| parameter.default.is_some() || is_named(parameter))
    }

    /// Returns the position that an argument has in the order of the parameters.
    fn position(self, argument: usize) -> usize {
        let Some(named) = argument.checked_sub(self.positional) else { return argument };
        let mut parameters = self.function.parameters.iter();
        parameters.position(|parameter| parameter.name == self.names[named]).expect("it takes it")
    }

    /// Returns the type of the parameter that takes an argument.
    fn parameter(self, argument: usize) -> ParameterType {
        self.parameter_at(self.position(argument))
    }

    /// An operator, or a call with `VARIADIC`, gives a variadic parameter one array.
    fn parameter_at(self, position: usize) -> ParameterType {
        let parameters = self.function.parameters;
        let parameter = parameters[position.min(parameters.len() - 1)];
        match parameter.ty {
            ParameterType::Exact(ty)
                if parameter.is_variadic && self.notation != Notation::Function =>
            {
                ParameterType::Exact(ty.array_if_any().expect("a variadic type has an array"))
            }
            ty => ty,
        }
    }

    /// Returns the type of a parameter, unless it is polymorphic.
    fn exact(self, position: usize) -> Option<Type> {
        if let ParameterType::Exact(ty) = self.parameter(position) { Some(ty) } else { None }
    }

    /// Returns the call, if implicit casts make the arguments fit.
    fn instantiate(self, arguments: &[Type]) -> Option<Callee> {
        let mut bindings = Bindings::default();
        for (position, &ty) in arguments.iter().enumerate() {
            if ty != Type::Unknown {
                bindings.add(self.parameter(position), ty)?;
            }
        }
        let has_exact_result = matches!(self.function.result, ParameterType::Exact(_));
        let defaults = self.function.parameters.len().saturating_sub(arguments.len());
        let mut types = vec![Type::Unknown; arguments.len() + defaults];
        for (argument, &ty) in arguments.iter().enumerate() {
            types[self.position(argument)] = ty;
        }
        for (position, ty) in types.iter_mut().enumerate() {
            *ty = match self.parameter_at(position) {
                ParameterType::Any => *ty,
                // Nothing depends on the type of this constant, so the body decides.
                ParameterType::AnyElement | ParameterType::AnyNonArray
                    if has_exact_result && bindings.element.is_none() =>
                {
                    Type::Unknown
                }
                parameter => bindings.actual(parameter)?,
            };
        }
        let Self { function, notation, positional, .. } = self;
        let named = (positional..arguments.len()).map(|argument| self.position(argument)).collect();
        let result = bindings.actual(function.result)?;
        let (rules, collation) = (CharacterRules::Ascii, Collation::DEFAULT);
        Some(Callee { function, notation, types, defaults, named, result, rules, collation })
    }
}

/// The types for which the polymorphic parameters of a call stand.
#[derive(Default)]
struct Bindings {
    /// That of `anyelement`.
    element: Option<Type>,
    /// That of `anyarray`, if an argument has given it.
    array: Option<Type>,
    /// The types among which `anycompatible` is the common one.
    compatible: Vec<Type>,
}

impl Bindings {
    /// Returns `None` if an argument does not fit its parameter, or the earlier arguments.
    fn add(&mut self, parameter: ParameterType, ty: Type) -> Option<()> {
        let agrees = |known: &mut Option<Type>, ty| *known.get_or_insert(ty) == ty;
        let fits = match parameter {
            ParameterType::Exact(to) => is_implicit(ty, to),
            ParameterType::Any => true,
            ParameterType::AnyElement => agrees(&mut self.element, ty),
            ParameterType::AnyNonArray => ty.element().is_none() && agrees(&mut self.element, ty),
            ParameterType::AnyEnum => matches!(ty, Type::Enum(_)) && agrees(&mut self.element, ty),
            ParameterType::AnyArray => {
                agrees(&mut self.element, ty.element()?) && agrees(&mut self.array, ty)
            }
            ParameterType::Compatible => {
                self.compatible.push(ty);
                true
            }
            ParameterType::CompatibleArray => {
                self.compatible.push(ty.element()?);
                true
            }
        };
        fits.then_some(())
    }

    /// Returns the type for which a parameter stands. If only constants decide it, that is `text`.
    fn actual(&self, parameter: ParameterType) -> Option<Type> {
        let element = self.element.unwrap_or(Type::Text);
        match parameter {
            ParameterType::Exact(ty) => Some(ty),
            ParameterType::Any | ParameterType::AnyElement | ParameterType::AnyNonArray => {
                Some(element)
            }
            ParameterType::AnyEnum => self.element,
            ParameterType::AnyArray => self.array.or_else(|| element.array().ok()),
            ParameterType::Compatible => self.common(),
            ParameterType::CompatibleArray => self.common()?.array().ok(),
        }
    }

    fn common(&self) -> Option<Type> {
        let common = common_type(self.compatible.iter().copied(), "").ok()?;
        self.compatible.iter().all(|ty| is_implicit(*ty, common)).then_some(common)
    }
}

/// Returns the functions that fit some arguments best. A call needs exactly one.
///
/// `names` are those of the last arguments. They differ from each other.
pub fn resolve(
    functions: impl Iterator<Item = &'static Function> + Clone,
    arguments: &[Type],
    names: &[String],
    notation: Notation,
) -> Vec<Callee> {
    let positional = arguments.len() - names.len();
    let candidates = functions
        .map(|function| Candidate { function, notation, positional, names })
        .filter(|candidate| candidate.takes_arguments());
    // A constant beside an operator is first tried with the type of the other side.
    let assumed = match *arguments {
        [Type::Unknown, ty] | [ty, Type::Unknown] if notation == Notation::Operator => &[ty, ty],
        _ => arguments,
    };
    let is_exact = |candidate: &Candidate<'_>| {
        assumed.iter().enumerate().all(|(position, ty)| candidate.exact(position) == Some(*ty))
    };
    if let Some(exact) = candidates.clone().find(is_exact) {
        return exact.instantiate(assumed).into_iter().collect();
    }
    let mut left: Vec<_> =
        candidates.filter(|candidate| candidate.instantiate(arguments).is_some()).collect();
    prefer_fixed_parameters(&mut left, arguments.len());
    prefer_known_types(&mut left, arguments);
    prefer_categories_of_constants(&mut left, arguments);
    prefer_the_only_known_type(&mut left, arguments);
    left.into_iter().filter_map(|candidate| candidate.instantiate(arguments)).collect()
}

/// Drops a variadic candidate if one that is not variadic takes the same types.
fn prefer_fixed_parameters(left: &mut Vec<Candidate<'_>>, count: usize) {
    let fixed: Vec<_> = left.iter().copied().filter(|other| !is_variadic(other.function)).collect();
    left.retain(|candidate| {
        let takes_the_same = |other: &Candidate<'_>| {
            (0..count).all(|argument| other.parameter(argument) == candidate.parameter(argument))
        };
        !is_variadic(candidate.function) || !fixed.iter().any(takes_the_same)
    });
}

/// Keeps the candidates with the most exact arguments, and of those the ones that cast the most
/// arguments to the preferred type of their category.
fn prefer_known_types(left: &mut Vec<Candidate<'_>>, arguments: &[Type]) {
    let count = |candidate: Candidate<'_>, fits: fn(Type, Type) -> bool| {
        let known = arguments.iter().enumerate().filter(|(_, ty)| **ty != Type::Unknown);
        known
            .filter(|(position, ty)| candidate.exact(*position).is_some_and(|to| fits(**ty, to)))
            .count()
    };
    keep_best(left, |candidate| count(candidate, |from, to| from == to));
    keep_best(left, |candidate| {
        count(candidate, |from, to| {
            from == to || to.is_preferred() && to.category() == from.category()
        })
    });
}

/// A constant is a string if any candidate takes one there, and else has the category on which all
/// agree. Without such a category for each constant, nothing is decided.
fn prefer_categories_of_constants(left: &mut Vec<Candidate<'_>>, arguments: &[Type]) {
    let category = |candidate: Candidate<'_>, position| {
        candidate.exact(position).map_or(Category::Pseudo, Type::category)
    };
    let mut wanted = Vec::new();
    for position in (0..arguments.len()).filter(|position| arguments[*position] == Type::Unknown) {
        let categories: Vec<_> = left.iter().map(|other| category(*other, position)).collect();
        match categories[..] {
            _ if categories.contains(&Category::String) => {
                wanted.push((position, Category::String));
            }
            [first, ..] if categories.iter().all(|other| *other == first) => {
                wanted.push((position, first));
            }
            _ => return,
        }
    }
    for (position, wanted) in wanted {
        keep_best(left, |candidate| {
            let is_preferred = candidate.exact(position).is_some_and(Type::is_preferred);
            (category(candidate, position) == wanted, is_preferred)
        });
    }
}

/// If all other arguments have one type, the constants may have it too.
fn prefer_the_only_known_type(left: &mut Vec<Candidate<'_>>, arguments: &[Type]) {
    let mut known = arguments.iter().filter(|ty| **ty != Type::Unknown);
    if let Some(&ty) = known.next()
        && left.len() > 1
        && known.all(|other| *other == ty)
    {
        keep_best(left, |candidate| candidate.instantiate(&vec![ty; arguments.len()]).is_some());
    }
}

fn keep_best<S: Ord>(left: &mut Vec<Candidate<'_>>, score: impl Fn(Candidate<'_>) -> S) {
    let best = left.iter().map(|candidate| score(*candidate)).max();
    left.retain(|candidate| Some(score(*candidate)) == best);
}
