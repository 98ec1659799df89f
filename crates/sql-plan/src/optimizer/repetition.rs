//! Plans a node that runs for each outer row. What is the same in all runs is computed once.
//!
//! ```text
//! Filter o.customer = c.id AND o.state = 'paid'
//!   Hash Lookup on (c.id) = (o.customer)
//!     Filter o.state = 'paid'
//!       Seq Scan on o
//! ```
//!
//! So no correlated subquery takes quadratic time for lack of an index.

use super::{
    costs::{self, HASH_PROBE, ROW},
    paths::{Goal, OrderKey, Path, Paths, path},
    planner::Planner,
    selectivity::restriction,
};
use crate::{
    expr::{Comparator, Expr, SlotSet},
    logical::Node,
    physical::{Algorithm, Estimate, HashLookup, KeyPair},
};

impl Planner<'_> {
    pub(super) fn plan_repeated(
        &mut self,
        node: &Node,
        conditions: &[&Expr],
        goal: &Goal<'_>,
    ) -> Paths {
        let row = node.slots();
        let keys: Vec<_> = conditions.iter().filter_map(|own| key_pair(own, &row)).collect();
        match node {
            Node::Scan(scan) => {
                let mut paths = self.plan_directly(node, conditions, goal);
                let is_lookup = paths.cheapest.as_scan().is_some_and(|(_, own)| own.is_by_key());
                if !keys.is_empty() && !is_lookup && scan.lock.is_none() {
                    let kept = self.kept(node, conditions, keys, &row, goal);
                    // A whole scan for each run is no option, however few runs are expected.
                    if !depends_on_outer_row(&paths.cheapest) {
                        paths.cheapest = kept.cheapest.clone();
                    }
                    paths.merge(kept, goal);
                }
                paths
            }
            Node::System { table, slots }
                if self.catalog_lookup(table, slots, conditions).is_some() =>
            {
                self.plan_directly(node, conditions, goal)
            }
            _ if (!keys.is_empty() || has_inputs(node)) && is_same_in_all_runs(node) => {
                self.kept(node, conditions, keys, &row, goal)
            }
            _ => self.plan_directly(node, conditions, goal),
        }
    }

    /// Returns the plans that keep the rows of a node in a hash table.
    fn kept(
        &mut self,
        node: &Node,
        conditions: &[&Expr],
        keys: Vec<(&Expr, KeyPair)>,
        row: &SlotSet,
        goal: &Goal<'_>,
    ) -> Paths {
        // A condition that can fail must not see the rows that no run asks for.
        let is_early = |own: &&Expr| {
            !own.uses(|slot| !row.contains(slot)) && own.is_movable() && !own.can_fail()
        };
        let (early, late): (Vec<_>, Vec<_>) = conditions.iter().copied().partition(is_early);
        let (equalities, keys): (Vec<_>, Vec<_>) = keys.into_iter().unzip();
        let [found, passed] = [&equalities, &late]
            .map(|conditions| self.estimator.selectivity(conditions.iter().copied(), row));
        // The rows with one key keep their order. That order must not depend on the run.
        let is_of_row = |key: &OrderKey| !key.value.uses(|slot| !row.contains(slot));
        let order = if goal.order.iter().all(is_of_row) { goal.order } else { &[] };
        let is_lazy = matches!(node, Node::Scan(_));
        let columns = self.width(row);
        let inputs = self.plan(node, &early, &Goal { order, ..Goal::ALL });
        inputs.map(|input| {
            let all = input.estimate;
            let reads = if is_lazy { 2.0 } else { 1.0 };
            let once = all.once + reads * all.total + costs::of_hash_table(all.rows, columns);
            let rows = all.rows * found;
            let estimate =
                Estimate { once, ..Estimate::new(rows, HASH_PROBE, HASH_PROBE + rows * ROW) };
            let lookup = HashLookup { input, keys: keys.clone(), is_lazy };
            self.filter(path(Algorithm::HashLookup(lookup), estimate), &late, all.rows * passed)
        })
    }
}

/// Returns the sides of an equality between the row and the outer one.
fn key_pair<'e>(condition: &'e Expr, row: &SlotSet) -> Option<(&'e Expr, KeyPair)> {
    let own = restriction(condition, row).filter(|own| own.comparator == Comparator::Equal)?;
    let is_key = row.determines(own.left) && own.right.uses(|_| true) && condition.is_movable();
    is_key.then(|| (condition, KeyPair { probe: own.right.clone(), build: own.left.clone() }))
}

fn is_same_in_all_runs(node: &Node) -> bool {
    node.free_slots().is_empty() && !node.has_effects()
}

fn has_inputs(node: &Node) -> bool {
    node.inputs().next().is_some()
}

/// Returns true if a plan begins with keys that an outer row gives.
pub(super) fn depends_on_outer_row(path: &Path) -> bool {
    let mut scans = Vec::new();
    path.first_scans(&mut scans);
    !scans.is_empty()
}
