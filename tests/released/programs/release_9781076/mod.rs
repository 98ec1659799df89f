//! The API that release `9781076` has added, with the types of its arguments and results. It builds
//! with that release too. Nothing here runs.
#![expect(dead_code, reason = "it is only built")]

mod calls;
mod traits;
