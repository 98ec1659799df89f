//! The API that release `cede5b48` has added, with the types of its arguments and results. It
//! builds with that release too.

#[expect(dead_code, reason = "it is only built")]
mod calls;
pub(super) mod sql;
