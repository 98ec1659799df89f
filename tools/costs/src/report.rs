//! Prints counts beside their budgets.

use crate::{
    budgets::{Budgets, Toolchain, Verdict},
    costs::{Costs, Count},
};

/// Prints each count, with its ratio to the budget.
pub(crate) fn print_table(counted: &[(String, Costs)], budgets: &Budgets) {
    let titles = Count::ALL.map(|count| format!("{:>15}", count.title()));
    println!("{:20}{}", "workload/batch", titles.concat());
    for (case, costs) in counted {
        print!("{case:20}");
        for (&count, &value) in &costs.0 {
            let budget = budgets.get(case, count);
            print!("{value:>8} ({:.2})", if value == budget { 1.0 } else { value / budget });
        }
        println!();
    }
    let (recorded, own) = (&budgets.toolchain, Toolchain::of_this_build());
    if *recorded != own {
        println!(
            "\nInstructions and copied bytes are only reported, because the toolchain differs."
        );
        println!("  recorded with {recorded}\n  built with {own}");
    }
}

/// Prints what to do about the counts that differ from their budgets. Returns false if one is
/// exceeded.
pub(crate) fn print_verdicts(counted: &[(String, Costs)], budgets: &Budgets) -> bool {
    let print_those_with = |verdict, advice| {
        let mut lines = String::new();
        for (case, costs) in counted {
            for (&count, &value) in &costs.0 {
                if budgets.judge(case, count, value) == verdict {
                    let (title, budget) = (count.title(), budgets.get(case, count));
                    lines += &format!("\n  {case}: {value} {title}, with a budget of {budget}");
                }
            }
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
