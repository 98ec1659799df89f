//! The results of `palisade bench` and `palisade compare`: the format of their JSON.
//!
//! Every number has its unit in its name or its documentation. All floats are finite, because JSON
//! cannot represent any other. A field that a release lacks has a default.

mod figures;
mod file;
mod phase;
mod run;

pub use figures::{Bucket, Check, Kill, KindFigures, Large, Latency, Split, Switch, TpccFigures};
pub use file::{Machine, Results, Settings};
pub use phase::Phase;
pub use run::Run;
