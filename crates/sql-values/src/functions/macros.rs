//! The syntax of the tables of functions.

/// Returns a table of [functions](crate::functions::Function).
///
/// A section names a [volatility](crate::types::Volatility) and a kind of
/// [body](crate::functions::Body). Each of its lines declares one signature:
///
/// ```
/// use palisade_sql_values::{functions, functions::Function};
///
/// const FUNCTIONS: &[Function] = functions! { |call|
///     Immutable Strict {
///         3696 starts_with(text: Text, prefix: Text) -> Bool, operator(3877, "^@")
///             => text.starts_with(prefix);
///     }
/// };
/// assert_eq!(FUNCTIONS[0].parameters[1].name, "prefix");
/// ```
///
/// - A type is a variant of [`Type`](crate::types::Type) or of
///   [`ParameterType`](crate::functions::ParameterType). `[Text]` is an array, and `[..Text]` is
///   variadic. `= "text"` gives a parameter a default.
/// - The attributes behind the result are the methods of `Function`.
/// - The body sees each parameter as a value of Rust: a number, a `&str`, a `&[u8]`, a
///   `Numeric`, an `Interval`, the `&[Value]` of an array, a `Typed` for `Any`, a `Rest` if it
///   is variadic, and else a `&Value`. If a body is called on NULL, all but a `Typed` and a `Rest`
///   are optional.
/// - Each string and each array [spends](crate::work::spend) the work of one pass over it. A body
///   that takes much longer spends the rest.
/// - It also sees the [`Call`](crate::functions::Call), or the `Position` in a section `Window`.
/// - It returns anything that converts to a `Value`, or a list of those in a section `Set`, and may
///   use `?`. In the sections `Aggregate` and `Effect` it is a constant, and in `Unsupported` `()`.
#[macro_export]
macro_rules! functions {
    (|$call:ident| $($volatility:ident $kind:ident {$(
        $oid:literal $name:ident($($parameter:ident: $ty:tt $(= $default:literal)?),* $(,)?)
            -> $result:tt $(, $attribute:ident $arguments:tt)* => $body:expr;
    )*})*) => {
        &[$($(
            $crate::functions::Function::new(
                $oid,
                stringify!($name),
                &[$($crate::functions::Parameter {
                    name: stringify!($parameter),
                    ty: $crate::function_part!(type $ty),
                    is_variadic: $crate::function_part!(is_variadic $ty),
                    default: $crate::function_part!(option $($default)?),
                }),*],
                $crate::function_part!(type $result),
                $crate::types::Volatility::$volatility,
                $crate::function_part!(body $kind $call ($($parameter: $ty),*) $body),
            )$(.$attribute $arguments)*,
        )*)*]
    };
}

/// Expands the parts of a line of `functions!`.
#[doc(hidden)]
#[macro_export]
macro_rules! function_part {
    (option) => { None };
    (option $value:literal) => { Some($value) };

    (is_variadic [..$ty:ident]) => { true };
    (is_variadic $ty:tt) => { false };

    (type [..$ty:ident]) => { $crate::function_part!(type $ty) };
    (type [$ty:ident]) => {
        $crate::functions::ParameterType::Exact($crate::types::Type::Array(
            $crate::types::Element::Builtin(&$crate::types::Type::$ty),
        ))
    };
    (type Any) => { $crate::functions::ParameterType::Any };
    (type AnyElement) => { $crate::functions::ParameterType::AnyElement };
    (type AnyArray) => { $crate::functions::ParameterType::AnyArray };
    (type AnyNonArray) => { $crate::functions::ParameterType::AnyNonArray };
    (type AnyEnum) => { $crate::functions::ParameterType::AnyEnum };
    (type Compatible) => { $crate::functions::ParameterType::Compatible };
    (type CompatibleArray) => { $crate::functions::ParameterType::CompatibleArray };
    (type $ty:ident) => { $crate::functions::ParameterType::Exact($crate::types::Type::$ty) };

    (body Strict $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::Strict(|$call| {
            $crate::function_part!(bind required $call $parameters);
            Ok($crate::types::Value::from($body))
        })
    };
    (body CalledOnNull $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::CalledOnNull(|$call| {
            $crate::function_part!(bind optional $call $parameters);
            Ok($crate::types::Value::from($body))
        })
    };
    (body Set $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::Set(|$call| {
            $crate::function_part!(bind required $call $parameters);
            Ok(Box::new(IntoIterator::into_iter($body).map($crate::types::Value::from)))
        })
    };
    (body SetCalledOnNull $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::SetCalledOnNull(|$call| {
            $crate::function_part!(bind optional $call $parameters);
            Ok(Box::new(IntoIterator::into_iter($body).map($crate::types::Value::from)))
        })
    };
    (body Window $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::Window(|$call| Ok($crate::functions::WindowValue::from($body)))
    };
    (body Unsupported $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::Unsupported
    };
    (body $kind:ident $call:ident $parameters:tt $body:expr) => {
        $crate::functions::Body::$kind($body)
    };

    (bind $mode:ident $call:ident ($($parameter:ident: $ty:tt),*)) => {
        #[allow(unused_mut, unused_variables, reason = "a function may have no parameters")]
        let mut arguments = $crate::functions::Arguments::of($call);
        $(
            #[allow(unused_variables, reason = "a body may take its arguments from the call")]
            let $parameter = $crate::function_part!($mode arguments $ty);
        )*
    };
    (required $arguments:ident [..$ty:ident]) => { $arguments.rest() };
    (required $arguments:ident Any) => { $arguments.typed() };
    (required $arguments:ident $ty:tt) => { $crate::function_part!(native $ty $arguments.value()) };
    (optional $arguments:ident [..$ty:ident]) => { $arguments.rest() };
    (optional $arguments:ident Any) => { $arguments.typed() };
    (optional $arguments:ident $ty:tt) => {
        match $arguments.value() {
            $crate::types::Value::Null => None,
            value => Some($crate::function_part!(native $ty value)),
        }
    };

    (native Bool $value:expr) => { $value.is_true() };
    (native Int2 $value:expr) => { $value.int() };
    (native Int4 $value:expr) => { $value.int() };
    (native Int8 $value:expr) => { $value.int() };
    (native Date $value:expr) => { $value.int() };
    (native Time $value:expr) => { $value.int() };
    (native Timestamp $value:expr) => { $value.int() };
    (native Timestamptz $value:expr) => { $value.int() };
    (native Oid $value:expr) => { $value.oid() };
    (native Regclass $value:expr) => { $value.oid() };
    (native Float4 $value:expr) => { $value.float() };
    (native Float8 $value:expr) => { $value.float() };
    (native Numeric $value:expr) => { $value.numeric() };
    (native Text $value:expr) => { $crate::functions::counted_text($value)? };
    (native Bpchar $value:expr) => { $crate::functions::counted_text($value)? };
    (native Citext $value:expr) => { $crate::functions::counted_text($value)? };
    (native Bit $value:expr) => { $crate::functions::counted_text($value)? };
    (native Varbit $value:expr) => { $crate::functions::counted_text($value)? };
    (native Inet $value:expr) => { $crate::types::Address::of($value) };
    (native Cidr $value:expr) => { $crate::types::Address::of($value) };
    (native Timetz $value:expr) => { $crate::time::ZonedTime::unpack($value.int()) };
    (native Name $value:expr) => { $value.text() };
    (native Char $value:expr) => { $value.text() };
    (native Json $value:expr) => { $crate::functions::counted_text($value)? };
    (native Jsonb $value:expr) => { $crate::functions::counted_text($value)? };
    (native Bytea $value:expr) => { $crate::functions::counted_bytes($value)? };
    (native Interval $value:expr) => { $value.interval() };
    (native Record $value:expr) => { $value.record() };
    (native AnyArray $value:expr) => { $crate::functions::counted_array($value)? };
    (native CompatibleArray $value:expr) => { $crate::functions::counted_array($value)? };
    (native [$ty:ident] $value:expr) => { $crate::functions::counted_array($value)? };
    (native $ty:ident $value:expr) => { $value };
}
