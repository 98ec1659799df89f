//! Chooses among functions of one name, and among types, by the rules of PostgreSQL's manual in
//! its chapter on type conversion.
//!
//! `round(1, 2)` has no exact match. Of the signatures that implicit casts can reach, the rules keep
//! those with the most exact arguments, then those with the most preferred types, and then they
//! guess the types of the constants. Only `round(numeric, integer)` is left.

use std::ptr;

use super::{
    call::Call,
    declaration::{Function, ParameterType},
};
use crate::{
    error::Result,
    types::{Category, Context, TextDependency, Type, Value, Volatility, is_implicit},
};

/// How a call is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    /// With a name and parentheses, or as a keyword.
    Function,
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
    /// The type to which each argument is converted, also that of each default.
    pub types: Vec<Type>,
    /// The number of the last arguments that are defaults.
    pub defaults: usize,
    /// The type of its result.
    pub result: Type,
}

impl PartialEq for Callee {
    fn eq(&self, other: &Self) -> bool {
        ptr::eq(self.function, other.function) && self.types == other.types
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
        let is_packed = self.notation == Notation::Operator;
        Call { arguments, types: &self.types, result: self.result, is_packed, context }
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
        if best.category() != ty.category() {
            fail!(DatatypeMismatch, "{construct} types {best} and {ty} cannot be matched");
        }
        if !best.is_preferred() && is_implicit(best, ty) && !is_implicit(ty, best) {
            best = ty;
        }
    }
    Ok(best)
}

/// A function as it would be called with some number of arguments.
#[derive(Clone, Copy)]
struct Candidate {
    function: &'static Function,
    notation: Notation,
}

impl Candidate {
    fn takes(self, count: usize) -> bool {
        let parameters = self.function.parameters;
        let required = parameters.iter().filter(|parameter| parameter.default.is_none()).count();
        count >= required
            && (count <= parameters.len() || parameters.last().is_some_and(|last| last.is_variadic))
    }

    /// An operator takes the arguments of a variadic parameter as one array.
    fn parameter(self, position: usize) -> ParameterType {
        let parameters = self.function.parameters;
        let parameter = parameters[position.min(parameters.len() - 1)];
        match parameter.ty {
            ParameterType::Exact(ty)
                if parameter.is_variadic && self.notation == Notation::Operator =>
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
        let mut types = Vec::with_capacity(arguments.len() + defaults);
        for position in 0..arguments.len() + defaults {
            let argument = arguments.get(position).copied().unwrap_or(Type::Unknown);
            types.push(match self.parameter(position) {
                ParameterType::Any => argument,
                // Nothing depends on the type of this constant, so the body decides.
                ParameterType::AnyElement | ParameterType::AnyNonArray
                    if has_exact_result && bindings.element.is_none() =>
                {
                    Type::Unknown
                }
                parameter => bindings.actual(parameter)?,
            });
        }
        let Self { function, notation } = self;
        Some(Callee {
            function,
            notation,
            types,
            defaults,
            result: bindings.actual(function.result)?,
        })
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
pub fn resolve(
    functions: impl Iterator<Item = &'static Function> + Clone,
    arguments: &[Type],
    notation: Notation,
) -> Vec<Callee> {
    let candidates = functions
        .map(|function| Candidate { function, notation })
        .filter(|candidate| candidate.takes(arguments.len()));
    // A constant beside an operator is first tried with the type of the other side.
    let assumed = match *arguments {
        [Type::Unknown, ty] | [ty, Type::Unknown] if notation == Notation::Operator => &[ty, ty],
        _ => arguments,
    };
    let is_exact = |candidate: &Candidate| {
        assumed.iter().enumerate().all(|(position, ty)| candidate.exact(position) == Some(*ty))
    };
    if let Some(exact) = candidates.clone().find(is_exact) {
        return exact.instantiate(assumed).into_iter().collect();
    }
    let mut left: Vec<_> =
        candidates.filter(|candidate| candidate.instantiate(arguments).is_some()).collect();
    prefer_known_types(&mut left, arguments);
    prefer_categories_of_constants(&mut left, arguments);
    prefer_the_only_known_type(&mut left, arguments);
    left.into_iter().filter_map(|candidate| candidate.instantiate(arguments)).collect()
}

/// Keeps the candidates with the most exact arguments, and of those the ones that cast the most
/// arguments to the preferred type of their category.
fn prefer_known_types(left: &mut Vec<Candidate>, arguments: &[Type]) {
    let count = |candidate: Candidate, fits: fn(Type, Type) -> bool| {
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
fn prefer_categories_of_constants(left: &mut Vec<Candidate>, arguments: &[Type]) {
    let category = |candidate: Candidate, position| {
        candidate.exact(position).map_or(Category::Pseudo, Type::category)
    };
    let mut wanted = Vec::new();
    for position in (0..arguments.len()).filter(|position| arguments[*position] == Type::Unknown) {
        let categories: Vec<_> = left.iter().map(|other| category(*other, position)).collect();
        match categories[..] {
            _ if categories.contains(&Category::String) => {
                wanted.push((position, Category::String))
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
fn prefer_the_only_known_type(left: &mut Vec<Candidate>, arguments: &[Type]) {
    let mut known = arguments.iter().filter(|ty| **ty != Type::Unknown);
    if let Some(&ty) = known.next()
        && left.len() > 1
        && known.all(|other| *other == ty)
    {
        keep_best(left, |candidate| candidate.instantiate(&vec![ty; arguments.len()]).is_some());
    }
}

fn keep_best<S: Ord>(left: &mut Vec<Candidate>, score: impl Fn(Candidate) -> S) {
    let best = left.iter().map(|candidate| score(*candidate)).max();
    left.retain(|candidate| Some(score(*candidate)) == best);
}
