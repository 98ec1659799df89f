//! The figures of the runs, and their table.

use std::fmt;

use comfy_table::Table;
use palisade_report::{format, median};

/// One result of a run.
pub(super) struct Figure {
    name: &'static str,
    unit: Unit,
    value: f64,
}

impl Figure {
    pub(super) fn new(name: &'static str, unit: Unit, value: f64) -> Self {
        Self { name, unit, value }
    }
}

#[derive(Clone, Copy)]
pub(super) enum Unit {
    PerSecond,
    Micros,
    Ratio,
    /// Processor time divided by real time.
    Cores,
}

impl Unit {
    fn format(self, value: f64) -> String {
        match self {
            Self::PerSecond => format::count(value),
            Self::Micros => format::micros(value),
            Self::Ratio => format::decimal(value, 2),
            Self::Cores => format!("{}% of a core", format::decimal(100.0 * value, 1)),
        }
    }

    /// Formats the median of some values, with their range if there are several.
    fn summarize(self, values: impl Iterator<Item = f64>) -> String {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        let median = self.format(median(values.iter().copied()).unwrap_or(f64::NAN));
        match values[..] {
            [min, .., max] => format!("{median} ({} to {})", self.format(min), self.format(max)),
            _ => median,
        }
    }
}

/// The figures of all rounds so far.
#[derive(Default)]
pub(super) struct Results {
    pub(super) etcd_version: String,
    rows: Vec<Row>,
}

struct Row {
    case: &'static str,
    figure: &'static str,
    unit: Unit,
    /// The values of Palisade and of etcd in each round.
    rounds: Vec<[f64; 2]>,
}

impl Results {
    /// Adds the figures of Palisade and of etcd in one round. Returns them as a line of progress.
    pub(super) fn add(&mut self, case: &'static str, [ours, theirs]: [Vec<Figure>; 2]) -> String {
        let mut line = case.to_owned();
        for (Figure { name: figure, unit, value }, theirs) in ours.into_iter().zip(theirs) {
            let values = [value, theirs.value];
            match self.rows.iter_mut().find(|row| (row.case, row.figure) == (case, figure)) {
                Some(row) => row.rounds.push(values),
                None => self.rows.push(Row { case, figure, unit, rounds: vec![values] }),
            }
            line += &format!("; {figure}: {}", values.map(|it| unit.format(it)).join(" and "));
        }
        line
    }
}

impl Row {
    fn cells(&self) -> [String; 5] {
        let [ours, theirs] =
            [0, 1].map(|at| self.unit.summarize(self.rounds.iter().map(|values| values[at])));
        // A ratio means nothing if a latency or a difference is negative or rounds to zero.
        let is_positive = |&value: &f64| {
            value > 0.0 && self.unit.format(value).contains(|digit| matches!(digit, '1'..='9'))
        };
        let has_ratio = self.rounds.as_flattened().iter().all(is_positive);
        let ratios = self.rounds.iter().filter(|_| has_ratio).map(|[ours, theirs]| ours / theirs);
        [self.case.to_owned(), self.figure.to_owned(), ours, theirs, Unit::Ratio.summarize(ratios)]
    }
}

impl fmt::Display for Results {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (mut table, etcd) = (Table::new(), format!("etcd {}", self.etcd_version));
        table.set_header(["case", "figure", "Palisade", &etcd, "Palisade / etcd"]);
        table.add_rows(self.rows.iter().map(Row::cells));
        write!(
            f,
            "{table}\nmedians of the rounds, with their range; a ratio pairs one round's runs"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_that_rounds_to_zero_has_no_ratio() {
        let ratio = |unit, values| {
            let [.., ratio] = Row { case: "", figure: "", unit, rounds: vec![values] }.cells();
            ratio
        };
        assert_eq!(ratio(Unit::Cores, [0.037, 0.001]), "37.00");
        for unit in [Unit::PerSecond, Unit::Micros, Unit::Ratio, Unit::Cores] {
            for values in [[1.0, 1e-8], [1e-8, 1.0], [1.0, 0.0], [1.0, -1.0]] {
                assert_eq!(ratio(unit, values), "–", "{values:?}");
            }
        }
    }
}
