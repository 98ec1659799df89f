//! Chooses among functions of one name, and among types, by the rules of PostgreSQL's manual in
//! its chapter on type conversion.

use super::table::{Function, Parameter};
use crate::{
    error::Result,
    types::{Category, Type, cast::is_implicit},
};

/// A function with the types that it has in a call.
#[derive(Clone, Debug)]
pub(crate) struct Callee {
    pub(crate) function: &'static Function,
    pub(crate) types: Vec<Type>,
    pub(crate) result: Type,
}

impl PartialEq for Callee {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.function, other.function) && self.types == other.types
    }
}

/// Returns the type of a construct such as `UNION` or `CASE`.
pub(crate) fn common_type(types: impl IntoIterator<Item = Type>, construct: &str) -> Result<Type> {
    let mut known = types.into_iter().filter(|ty| *ty != Type::Unknown);
    let first = known.next().unwrap_or(Type::Text);
    known.try_fold(first, |best, ty| {
        if best.category() != ty.category() {
            fail!(DatatypeMismatch, "{construct} types {best} and {ty} cannot be matched");
        }
        Ok(if !best.is_preferred() && is_implicit(best, ty) && !is_implicit(ty, best) {
            ty
        } else {
            best
        })
    })
}

impl Function {
    fn parameter(&self, at: usize) -> Parameter {
        self.parameters[at.min(self.parameters.len() - 1)]
    }

    fn exact(&self, at: usize) -> Option<Type> {
        if let Parameter::Exact(ty) = self.parameter(at) { Some(ty) } else { None }
    }

    fn takes(&self, count: usize) -> bool {
        count == self.parameters.len() || self.is_variadic && count > self.parameters.len()
    }

    /// Returns the call, if implicit casts make the arguments fit.
    fn instantiate(&'static self, arguments: &[Type]) -> Option<Callee> {
        let mut elements = Vec::new();
        for (at, &ty) in arguments.iter().enumerate().filter(|(_, ty)| **ty != Type::Unknown) {
            match self.parameter(at) {
                Parameter::Exact(to) if !is_implicit(ty, to) => return None,
                Parameter::Element | Parameter::NonArray if ty.element().is_some() => return None,
                Parameter::Array if !ty.is_array() => return None,
                Parameter::Enum | Parameter::Element => elements.push(ty),
                Parameter::Array | Parameter::Vector => elements.push(ty.element()?),
                _ => {}
            }
        }
        // Comparisons convert no arrays, unlike concatenations.
        if self.result == Parameter::Exact(Type::Bool)
            && elements.iter().any(|it| *it != elements[0])
        {
            return None;
        }
        let element = common_type(elements.iter().copied(), "")
            .ok()
            .filter(|to| elements.iter().all(|ty| is_implicit(*ty, *to)))?;
        let actual = |parameter, argument| match parameter {
            Parameter::Exact(ty) => Some(ty),
            Parameter::Any | Parameter::NonArray => Some(argument),
            Parameter::Element => Some(element),
            Parameter::Enum => Some(element).filter(|it| matches!(it, Type::Enum(_))),
            Parameter::Array | Parameter::Vector => element.array().ok(),
        };
        let types = arguments.iter().enumerate().map(|(at, ty)| actual(self.parameter(at), *ty));
        Some(Callee {
            function: self,
            types: types.collect::<Option<_>>()?,
            result: actual(self.result, element)?,
        })
    }
}

/// Returns the functions that fit best. A call needs exactly one.
pub(crate) fn resolve(
    functions: &'static [Function],
    arguments: &[Type],
    is_operator: bool,
) -> Vec<Callee> {
    let functions = functions.iter().filter(|it| it.takes(arguments.len()));
    let assumed = match *arguments {
        [Type::Unknown, ty] | [ty, Type::Unknown] if is_operator => &[ty, ty],
        _ => arguments,
    };
    let is_exact =
        |it: &&Function| assumed.iter().enumerate().all(|(at, ty)| it.exact(at) == Some(*ty));
    if let Some(function) = functions.clone().find(is_exact) {
        return Vec::from_iter(function.instantiate(assumed));
    }
    let mut left: Vec<_> = functions.filter_map(|it| it.instantiate(arguments)).collect();
    let known = || arguments.iter().copied().enumerate().filter(|(_, ty)| *ty != Type::Unknown);
    keep_best(&mut left, |it| known().filter(|&(at, ty)| it.exact(at) == Some(ty)).count());
    let is_preferred =
        |to: Type, ty: Type| to == ty || to.is_preferred() && to.category() == ty.category();
    keep_best(&mut left, |it| {
        known().filter(|&(at, ty)| it.exact(at).is_some_and(|to| is_preferred(to, ty))).count()
    });
    let wanted = |at| {
        let mut categories = left.iter().map(|it| it.function.exact(at).map(Type::category));
        if categories.clone().any(|it| it == Some(Category::String)) {
            return Some((at, Some(Category::String)));
        }
        let first = categories.next()?;
        categories.all(|it| it == first).then_some((at, first))
    };
    let wanted: Option<Vec<_>> =
        (0..arguments.len()).filter(|at| arguments[*at] == Type::Unknown).map(wanted).collect();
    for (at, category) in wanted.unwrap_or_default() {
        keep_best(&mut left, |it| {
            (
                it.exact(at).map(Type::category) == category,
                it.exact(at).is_some_and(Type::is_preferred),
            )
        });
    }
    if let Some((_, ty)) =
        known().next().filter(|first| left.len() > 1 && known().all(|it| it.1 == first.1))
    {
        keep_best(&mut left, |it| it.instantiate(&vec![ty; arguments.len()]).is_some());
    }
    left
}

fn keep_best<S: Ord>(callees: &mut Vec<Callee>, score: impl Fn(&'static Function) -> S) {
    let best = callees.iter().map(|it| score(it.function)).max();
    callees.retain(|it| Some(score(it.function)) == best);
}
