//! A program of release `0dc50e9`. It builds and runs with that release too.
//!
//! It names every variant and every public field, so it does not build if an exhaustive type gains
//! one. The remedy is never to change this program: `crates/client/src/frozen/mod.rs` says where
//! new things go.

/// Returns an array with each variant of an enum. Builds only if it has no other variant, and the
/// variants have no other fields.
macro_rules! variants {
    ($name:ident: $($variant:ident $({ $($fields:tt)* })? $(( $($items:tt)* ))?),* $(,)?) => {{
        let _ = |value: &$name| match value {
            $($name::$variant { .. } => {})*
        };
        [$($name::$variant $({ $($fields)* })? $(( $($items)* ))?),*]
    }};
}

/// Builds a struct and takes it apart, both without `..`.
macro_rules! fields {
    ($name:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let value = $name { $($field: $value),* };
        let $name { $($field: _),* } = &value;
        value
    }};
}

pub(crate) mod calls;
pub(crate) mod cluster_types;
pub(crate) mod errors;
pub(crate) mod router;
pub(crate) mod traits;
pub(crate) mod values;

/// Returns the text of `forms.txt`, which the release has written.
pub(crate) fn forms() -> String {
    let lines = [errors::rejections(), cluster_types::status_forms(), cluster_types::map_forms()];
    lines.concat().join("\n") + "\n"
}
