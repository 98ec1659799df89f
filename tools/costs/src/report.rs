//! Prints counts beside their budgets.

use crate::{
    budgets::{Budgets, Toolchain, Verdict},
    costs::{Costs, Count},
};

/// What a run has measured.
pub(crate) struct Counted {
    /// By the name of the case.
    pub(crate) cases: Vec<(String, Costs)>,
    /// The size of the program's machine code, if that was measured.
    pub(crate) code_bytes: Option<u64>,
}

/// Prints each count, with its ratio to the budget.
pub(crate) fn print_table(counted: &Counted, budgets: &Budgets) {
    let titles = Count::ALL.map(|count| format!("{:>15}", count.title()));
    println!("{:20}{}", "workload/batch", titles.concat());
    for (case, costs) in &counted.cases {
        print!("{case:20}");
        for (&count, &value) in &costs.0 {
            let budget = budgets.get(case, count);
            print!("{value:>8} ({:.2})", if value == budget { 1.0 } else { value / budget });
        }
        println!();
    }
    if let Some(bytes) = counted.code_bytes {
        let ratio = bytes as f64 / budgets.code_bytes as f64;
        println!("\nThe program has {bytes} bytes of code ({ratio:.2}).");
    }
    let (recorded, own) = (&budgets.toolchain, Toolchain::of_this_build());
    if *recorded != own {
        println!("\nInstructions, copied bytes and code are only reported: the toolchain differs.");
        println!("  recorded with {recorded}\n  built with {own}");
    }
}

/// Prints what to do about the counts that differ from their budgets. Returns false if one is
/// exceeded.
pub(crate) fn print_verdicts(counted: &Counted, budgets: &Budgets) -> bool {
    let print_those_with = |verdict, advice| {
        let mut lines = String::new();
        for (case, costs) in &counted.cases {
            for (&count, &value) in &costs.0 {
                if budgets.judge(case, count, value) == verdict {
                    let (title, budget) = (count.title(), budgets.get(case, count));
                    lines += &format!("\n  {case}: {value} {title}, with a budget of {budget}");
                }
            }
        }
        if let Some(bytes) = counted.code_bytes
            && budgets.judge_code(bytes) == verdict
        {
            let budget = budgets.code_bytes;
            lines += &format!("\n  the program: {bytes} bytes of code, with a budget of {budget}");
        }
        if !lines.is_empty() {
            println!("\n{advice}:{lines}");
        }
        !lines.is_empty()
    };
    print_those_with(Verdict::BudgetTooHigh, "Lower these budgets with `cargo costs --record`");
    !print_those_with(
        Verdict::Exceeded,
        "These costs exceed their budgets. Remove the rise, or run `cargo costs --record` and give \
         its reason in the commit",
    )
}
