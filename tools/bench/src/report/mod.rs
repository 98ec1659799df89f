//! The results of a benchmark as text, as a page, as JSON and as histograms.

mod charts;
mod findings;
mod histograms;
mod single_run;
mod tables;
mod whole;

pub use histograms::Histograms;
pub use whole::Report;
