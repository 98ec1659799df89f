//! Recorded costs, and how a run is judged against them.

use std::{collections::BTreeMap, fmt, fs, path::Path};

use serde::{Deserialize, Serialize};

use crate::{
    costs::{Costs, Count},
    failure::Failure,
};

/// A count fails above this factor of its budget.
const MAX_RISE: f64 = 1.02;

/// A budget should be lowered above this factor of its count.
const MAX_SLACK: f64 = 1.05;

/// A difference up to this is within the rounding of small counts.
const ROUNDING: f64 = 0.0015;

const HEAD: &str = "# The size of the program's code and the costs of one operation, written by\n\
                    # `cargo costs --record`.\n\n";

/// The content of a file of costs.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Budgets {
    /// The size of the program's machine code.
    pub(crate) code_bytes: u64,
    pub(crate) toolchain: Toolchain,
    /// By the name of the case.
    pub(crate) cases: BTreeMap<String, Costs>,
}

/// What decides the instructions of a program, beside its source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Toolchain {
    compiler: String,
    target: String,
    c_library: String,
}

impl Toolchain {
    pub(crate) fn of_this_build() -> Self {
        Self {
            compiler: env!("BUILD_COMPILER").to_owned(),
            target: env!("BUILD_TARGET").to_owned(),
            c_library: env!("BUILD_C_LIBRARY").to_owned(),
        }
    }
}

impl fmt::Display for Toolchain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} for {} with {}", self.compiler, self.target, self.c_library)
    }
}

/// How a count compares with its budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Within,
    Exceeded,
    BudgetTooHigh,
    /// The budget is for another toolchain.
    NotJudged,
}

impl Verdict {
    fn of(counted: f64, budget: f64) -> Self {
        if counted > budget * MAX_RISE + ROUNDING {
            Self::Exceeded
        } else if budget > counted * MAX_SLACK + ROUNDING {
            Self::BudgetTooHigh
        } else {
            Self::Within
        }
    }
}

impl Budgets {
    pub(crate) fn read(path: &Path) -> Result<Self, Failure> {
        let read = || Ok::<_, Failure>(toml::from_str(&fs::read_to_string(path)?)?);
        read().map_err(|error| format!("cannot read {}: {error}", path.display()).into())
    }

    pub(crate) fn write(&self, path: &Path) -> Result<(), Failure> {
        let written = fs::write(path, HEAD.to_owned() + &toml::to_string(self)?);
        written.map_err(|error| format!("cannot write {}: {error}", path.display()).into())
    }

    /// Returns the budget of a count. One that is not recorded is 0.
    pub(crate) fn get(&self, case: &str, count: Count) -> f64 {
        self.cases.get(case).and_then(|costs| costs.0.get(&count)).copied().unwrap_or(0.0)
    }

    pub(crate) fn judge(&self, case: &str, count: Count, counted: f64) -> Verdict {
        if count.depends_on_toolchain() && self.toolchain != Toolchain::of_this_build() {
            return Verdict::NotJudged;
        }
        Verdict::of(counted, self.get(case, count))
    }

    pub(crate) fn judge_code(&self, code_bytes: u64) -> Verdict {
        if self.toolchain != Toolchain::of_this_build() {
            return Verdict::NotJudged;
        }
        Verdict::of(code_bytes as f64, self.code_bytes as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::{Verdict::*, *};

    fn budgets() -> Budgets {
        let counts =
            [(Count::Instructions, 1e3), (Count::Allocations, 20.0), (Count::Messages, 0.004)];
        let cases = [("put/1".to_owned(), Costs(counts.into()))].into();
        Budgets { code_bytes: 1_000, toolchain: Toolchain::of_this_build(), cases }
    }

    #[test]
    fn count_may_rise_by_2_percent_and_a_budget_may_be_5_percent_too_high() {
        let judge = |counted| budgets().judge("put/1", Count::Instructions, counted);
        let verdicts = [952.0, 953.0, 1_020.0, 1_021.0].map(judge);
        assert_eq!(verdicts, [BudgetTooHigh, Within, Within, Exceeded]);
    }

    #[test]
    fn code_has_the_same_margins_as_a_count() {
        let verdicts = [952, 953, 1_020, 1_021].map(|bytes| budgets().judge_code(bytes));
        assert_eq!(verdicts, [BudgetTooHigh, Within, Within, Exceeded]);
    }

    #[test]
    fn small_count_may_differ_in_its_last_digit() {
        let judge = |counted| budgets().judge("put/1", Count::Messages, counted);
        let verdicts = [0.002, 0.003, 0.005, 0.006].map(judge);
        assert_eq!(verdicts, [BudgetTooHigh, Within, Within, Exceeded]);
    }

    #[test]
    fn cost_without_a_budget_fails() {
        assert_eq!(budgets().judge("get/1", Count::Allocations, 1.0), Exceeded);
        assert_eq!(budgets().judge("put/1", Count::LogBytes, 1.0), Exceeded);
    }

    #[test]
    fn other_toolchain_is_judged_by_the_counts_that_it_cannot_change() {
        let mut budgets = budgets();
        budgets.toolchain.compiler.push('x');
        assert_eq!(budgets.judge("put/1", Count::Instructions, 2_000.0), NotJudged);
        assert_eq!(budgets.judge_code(2_000), NotJudged);
        assert_eq!(budgets.judge("put/1", Count::Allocations, 21.0), Exceeded);
    }

    #[test]
    fn file_reads_back() {
        let file = tempfile::NamedTempFile::new().unwrap();
        budgets().write(file.path()).unwrap();
        assert_eq!(Budgets::read(file.path()).unwrap(), budgets());
    }
}
