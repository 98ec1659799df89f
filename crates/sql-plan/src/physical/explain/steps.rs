//! What `EXPLAIN` states about each operator, in any format.

use std::rc::Rc;

use super::{Measurement, Profile, per_run};
use crate::{
    catalog::Namespace,
    expr::{Deparser, Expr},
    logical::{Action, JoinKind, Write, names_of},
    physical::{Algorithm, Estimate, HashJoin, KeyPair, Operator, Plan, Scan},
    syntax::ast::ExplainOptions,
};

pub(super) struct Step {
    /// Such as `Index Scan`.
    pub(super) kind: String,
    /// Such as `Index Scan using i on t`.
    pub(super) title: String,
    /// The parts of the title, for JSON.
    pub(super) properties: Vec<(&'static str, String)>,
    pub(super) details: Vec<(&'static str, Detail)>,
    pub(super) estimate: Estimate,
    pub(super) measurement: Option<Measurement>,
    /// `Some` for the top of a subquery or of a query of `WITH`.
    pub(super) name: Option<String>,
    pub(super) inputs: Vec<Step>,
}

pub(super) enum Detail {
    Text(String),
    Count(u64),
}

impl Step {
    fn new(kind: &str, suffix: &str) -> Self {
        Self {
            kind: kind.to_owned(),
            title: [kind, suffix].concat(),
            properties: Vec::new(),
            details: Vec::new(),
            estimate: Estimate::default(),
            measurement: None,
            name: None,
            inputs: Vec::new(),
        }
    }

    fn with_property(mut self, name: &'static str, value: &str) -> Self {
        self.properties.push((name, value.to_owned()));
        self
    }

    /// Adds nothing for an empty text.
    fn with_detail(mut self, name: &'static str, text: String) -> Self {
        self.details.extend((!text.is_empty()).then_some((name, Detail::Text(text))));
        self
    }
}

/// Returns the top step. The other trees follow its inputs.
pub(super) fn of_plan(
    plan: &Plan,
    namespace: &Namespace,
    options: ExplainOptions,
    profile: Option<&Profile>,
) -> Step {
    let describer = Describer { names: names_of(&plan.logical, namespace), options, profile };
    let mut top = match &plan.trees.action {
        Action::Rows { node, .. } => describer.operator(node),
        Action::Write(write) => describer.write(write),
        Action::Nothing | Action::Ddl(_) | Action::CreateTable(_) => {
            unreachable!("only queries and writes are explained")
        }
    };
    let mut add = |name, step| top.inputs.push(Step { name: Some(name), ..step });
    for cte in &plan.trees.cte_writes {
        add(format!("CTE {}", cte.number + 1), describer.write(&cte.write));
    }
    for (cte, number) in plan.trees.ctes.iter().zip(1..) {
        if let Some(node) = &cte.node {
            add(format!("CTE {number}"), describer.operator(node));
        }
    }
    for (subquery, number) in plan.trees.subqueries.iter().zip(1..) {
        if let Some(subquery) = subquery {
            add(format!("Subquery {number}"), describer.operator(&subquery.node));
        }
    }
    top
}

struct Describer<'a> {
    names: Deparser<'a>,
    options: ExplainOptions,
    profile: Option<&'a Profile>,
}

impl Describer<'_> {
    fn write(&self, write: &Write<Rc<Operator>>) -> Step {
        let ((first, rest), table) = (write.verb().split_at(1), &write.target.table.object.name);
        let (kind, source) = ([first, &rest.to_lowercase()].concat(), self.operator(&write.source));
        let step = Step::new(&kind, &format!(" on {table}")).with_property("Relation Name", table);
        let (estimate, measurement) = (source.estimate, source.measurement);
        Step { estimate, measurement, inputs: vec![source], ..step }
    }

    fn operator(&self, operator: &Operator) -> Step {
        let measurement = self.profile.map(|profile| profile.operators[operator.id]);
        let mut inputs: Vec<_> = operator.inputs().map(|input| self.operator(input)).collect();
        let mut step = match &operator.algorithm {
            Algorithm::Project { .. } => inputs.remove(0),
            Algorithm::Filter { conditions, .. } => {
                self.filtered(inputs.remove(0), conditions, measurement)
            }
            algorithm => Step { inputs, ..self.algorithm(algorithm, measurement) },
        };
        (step.estimate, step.measurement) = (operator.estimate, measurement);
        if self.options.is_verbose {
            step.details.retain(|(name, _)| *name != "Output");
            step = step.with_detail("Output", self.names.show_slots(operator.outputs.clone()));
        }
        step
    }

    /// A step has each detail once, so one that has a filter gets a step above it.
    fn filtered(&self, input: Step, conditions: &[Expr], own: Option<Measurement>) -> Step {
        let removed = input.measurement.zip(own).map(|(all, own)| {
            ("Rows Removed by Filter", Detail::Count(per_run(all.rows - own.rows, own.runs)))
        });
        let step = match input.details.iter().any(|(name, _)| *name == "Filter") {
            true => Step { inputs: vec![input], ..Step::new("Result", "") },
            false => input,
        };
        let mut step = step.with_detail("Filter", self.names.show_conditions(conditions));
        step.details.extend(removed);
        step
    }

    fn algorithm(&self, algorithm: &Algorithm, measurement: Option<Measurement>) -> Step {
        let plain = |kind| Step::new(kind, "");
        match algorithm {
            Algorithm::Values { .. } | Algorithm::Copy(_) => plain("Values"),
            Algorithm::Scan(scan) => self.scan(scan, measurement),
            Algorithm::System { table, lookup, .. } => {
                let step = Step::new("Catalog Scan", &format!(" on {}", table.name));
                let key = Vec::from_iter(lookup.iter().map(|own| own.condition.clone()));
                step.with_property("Relation Name", &table.name)
                    .with_detail("Key", self.names.show_conditions(&key))
            }
            Algorithm::Cte { number, .. } => {
                let name = format!("CTE {}", number + 1);
                Step { title: format!("Scan on {name}"), ..plain("CTE Scan") }
                    .with_property("CTE Name", &name)
            }
            Algorithm::Functions { .. } => plain("Function Scan"),
            Algorithm::NestedLoop(join) => {
                let suffix = if join.is_batched { " in batches" } else { "" };
                join_step("Nested Loop", &kind_name(join.kind, false), suffix)
            }
            Algorithm::HashJoin(join) => self.hash_join(join),
            Algorithm::HashLookup(lookup) if lookup.keys.is_empty() => plain("Materialize"),
            Algorithm::HashLookup(lookup) => {
                let keys = self.keys(&lookup.keys);
                Step::new("Hash Lookup", &format!(" on {keys}")).with_property("Hash Cond", &keys)
            }
            Algorithm::Collect { subquery, .. } => {
                Step::new("Subquery", &format!(" {:?}", subquery.kind))
            }
            Algorithm::Aggregate { keys, is_sorted, .. } => {
                let step = plain(if *is_sorted { "Group Aggregate" } else { "Aggregate" });
                step.with_detail("Group Key", self.names.show_slots(keys.clone()))
            }
            Algorithm::Window { .. } => plain("Window"),
            Algorithm::Distinct { .. } => plain("Distinct"),
            Algorithm::Sort { keys, .. } => {
                let keys = self.names.show_order(keys);
                Step::new("Sort", &format!(" by {keys}")).with_property("Sort Key", &keys)
            }
            Algorithm::SkipLocked { .. } => plain("Skip Locked"),
            Algorithm::LockRows { .. } => plain("Lock Rows"),
            Algorithm::Limit { .. } => plain("Limit"),
            Algorithm::Append(_) => plain("Append"),
            Algorithm::Set(set) if set.work_table.is_some() => plain("Recursive Union"),
            Algorithm::Set(set) => plain(&format!("{:?}", set.operator)),
            Algorithm::Filter { .. } | Algorithm::Project { .. } => {
                unreachable!("it is a part of its input")
            }
        }
    }

    fn scan(&self, scan: &Scan, measurement: Option<Measurement>) -> Step {
        let (table, alias) = (&scan.table().object.name, scan.source.name());
        let place =
            if alias == table { format!(" on {table}") } else { format!(" on {table} {alias}") };
        let step = match scan.index() {
            None => Step::new("Seq Scan", &place),
            Some(index) => {
                let kind = match (scan.is_index_only, scan.is_by_key()) {
                    (true, _) => "Index Only Scan",
                    (false, true) => "Key Lookup",
                    (false, false) => "Index Scan",
                };
                let (word, direction) = match scan.access.is_backward {
                    true => (" Backward", "Backward"),
                    false => ("", "Forward"),
                };
                Step::new(kind, &format!("{word} using {}{place}", index.name))
                    .with_property("Scan Direction", direction)
                    .with_property("Index Name", &index.name)
            }
        };
        let step = step.with_property("Relation Name", table).with_property("Alias", alias);
        let mut step = step.with_detail("Key", self.names.show_conditions(&scan.access.conditions));
        if let Some(buckets) = scan.buckets().filter(|_| scan.access.is_merged) {
            step.details.push(("Merged Buckets", Detail::Count(buckets.count() as u64)));
        }
        step.details.extend(measurement.map(|own| ("Keys Read", Detail::Count(own.keys_read))));
        step
    }

    fn hash_join(&self, HashJoin { kind, builds_left, keys, conditions, .. }: &HashJoin) -> Step {
        let kind = kind_name(*kind, *builds_left);
        let step = if keys.is_empty() {
            join_step("Hash", &kind, " without keys")
        } else {
            let keys = self.keys(keys);
            join_step("Hash", &kind, &format!(" on {keys}")).with_property("Hash Cond", &keys)
        };
        let step = Step { kind: "Hash Join".to_owned(), ..step };
        step.with_detail("Join Filter", self.names.show_conditions(conditions))
    }

    fn keys(&self, keys: &[KeyPair]) -> String {
        let probes = self.names.show_all(keys.iter().map(|key| &key.probe), ", ");
        format!("({probes}) = ({})", self.names.show_all(keys.iter().map(|key| &key.build), ", "))
    }
}

/// `is_mirrored` states that the left side of the join is shown second.
fn kind_name(kind: JoinKind, is_mirrored: bool) -> String {
    match kind {
        JoinKind::Left if is_mirrored => "Right".to_owned(),
        JoinKind::Semi | JoinKind::Anti if is_mirrored => format!("Right {kind:?}"),
        _ => format!("{kind:?}"),
    }
}

fn join_step(method: &str, kind: &str, suffix: &str) -> Step {
    let shown = if kind == "Inner" { String::new() } else { format!(" {kind}") };
    Step::new(method, &format!("{shown} Join{suffix}")).with_property("Join Type", kind)
}
