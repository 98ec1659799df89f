//! The values of `palisade.disabled_rules`.

use palisade_sql_values::error::{Field, Result};

/// The names of all [rewrites](crate::rules), in the order of their first runs.
pub const RULE_NAMES: [&str; 13] = [
    "fold_constants",
    "narrow_dates",
    "factor_or",
    "inline_with",
    "simplify_outer_joins",
    "push_filters",
    "join_exists",
    "decorrelate",
    "carry_constants",
    "lift_projections",
    "push_limits",
    "prune_columns",
    "join_values",
];

/// Returns the rules in a list with commas.
pub(super) fn parse_rules(list: &str) -> Result<Vec<&'static str>> {
    let find = |name: &str| {
        RULE_NAMES.into_iter().find(|known| *known == name).ok_or_else(|| {
            error!(InvalidParameter, "there is no rule \"{name}\"")
                .with(Field::Hint, format_args!("The rules are {}.", RULE_NAMES.join(", ")))
        })
    };
    list.split(',').map(str::trim).filter(|name| !name.is_empty()).map(find).collect()
}
