//! The macro that declares blocking calls.

/// Declares methods that call those of the same names in `self.0`, and links their documentation.
///
/// A call marked `async` is run to its end on this thread. `as Wrapper` wraps the returned value,
/// and `=> Wrapper` wraps the value of an `Ok`.
macro_rules! blocking_calls {
    ($inner:ident: $(
        $(#[$attribute:meta])*
        $($words:ident)+ $(<$generic:ident: $bound:path>)? ($($parameters:tt)*)
        $(-> $output:ty)? $(as $wrap:path)? $(=> $wrap_ok:path)?;
    )*) => {$(
        blocking_calls!(@method $inner [$(#[$attribute])*] $($words)+ [$(<$generic: $bound>)?]
            ($($parameters)*) [$(-> $output)?] [$($wrap)?] [$($wrap_ok)?]);
    )*};
    (@method $inner:ident $attributes:tt async fn $($rest:tt)*) => {
        blocking_calls!(@method $inner $attributes fn $($rest)* $crate::transport::block_on);
    };
    (@method $inner:ident [$($attributes:tt)*] fn $name:ident [$($generics:tt)*]
        ($($parameters:tt)*) [$($output:tt)*] [$($wrap:path)?] [$($wrap_ok:path)?] $($run:path)?
    ) => {
        #[doc = concat!("Works like [`", stringify!($inner), "::", stringify!($name), "`],")]
        /// which documents the call, its limits and its errors.
        $($attributes)*
        #[allow(clippy::missing_errors_doc, reason = "the link leads to them")]
        pub fn $name $($generics)* ($($parameters)*) $($output)* {
            $($wrap)?($($run)?(blocking_calls!(@call $name $($parameters)*))) $(.map($wrap_ok))?
        }
    };
    (@call $name:ident &mut $($rest:tt)*) => { blocking_calls!(@call $name $($rest)*) };
    (@call $name:ident & $($rest:tt)*) => { blocking_calls!(@call $name $($rest)*) };
    (@call $name:ident $this:ident $(, $argument:ident: $type:ty)* $(,)?) => {
        $this.0.$name($($argument),*)
    };
}

pub(super) use blocking_calls;
