//! Statistics, tables and charts for the reports of Palisade's tools.
//!
//! - A page is one file. It loads nothing, runs no script, and fits any width.
//! - Every text is escaped: no function takes markup.
//! - Legends and labels are text of the page, outside the picture, so they wrap and never clip.
//! - A value that is not finite is left out of a chart, and is a dash in a text.
//!
//! ```
//! use palisade_report::{Axis, Estimate, Line, LineChart, Page, Point, format};
//!
//! let mut chart = LineChart::new(
//!     "Throughput",
//!     Axis::log("clients", format::plain),
//!     Axis::linear("operations/s", format::compact),
//! );
//! let repeats = Estimate::of([9_800.0, 10_100.0, 10_400.0]).unwrap();
//! chart.lines.push(Line::new("raft", 0, [Point::estimated(64.0, repeats)]));
//! let html = Page::new("A sweep").heading("Results").figures([chart.figure()]).html();
//! assert!(html.contains("<svg"));
//! ```

mod axis;
mod dots;
pub mod format;
mod html;
mod lines;
mod page;
mod scale;
mod statistics;
mod svg;
mod table;

pub use axis::Axis;
pub use dots::{Dot, DotChart, DotRow};
pub use html::Figure;
pub use lines::{Line, LineChart, Mark, Point};
pub use page::Page;
pub use statistics::{Estimate, Interval, Ratio, median};
pub use svg::Stroke;
pub use table::Table;
