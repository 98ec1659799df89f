//! What a DDL statement locks before it looks at the catalog.

use std::slice;

use palisade_sql_plan::{
    catalog::{Namespace, Oid},
    logical::{Action, Node},
    syntax::ast::{BuildPhase, BuildStep, Ddl, ObjectKind},
};
use palisade_sql_values::error::Result;

use crate::store::Transaction;

/// Returns the namespace in which a statement runs. If the statement may change the catalog, that
/// has the present one.
pub(crate) async fn begin(
    action: &Action<Node>,
    namespace: &Namespace,
    transaction: &mut Transaction,
) -> Result<Namespace> {
    let ddl = if let Action::Ddl(ddl) = action { Some(&**ddl) } else { None };
    match ddl {
        Some(
            Ddl::Build(BuildStep { phase: BuildPhase::Fill(_), .. })
            | Ddl::CreateDatabase { .. }
            | Ddl::AlterDatabase { .. }
            | Ddl::Drop { kind: ObjectKind::Database, .. },
        ) => {}
        Some(Ddl::SetConstraints { .. } | Ddl::Lock { .. } | Ddl::Analyze(_) | Ddl::Hint(_)) => {
            transaction.rely_on(&[], true);
        }
        Some(ddl) => transaction.begin_ddl(&named_relations(ddl, namespace)).await?,
        None => transaction.begin_ddl(&[]).await?,
    }
    Ok(Namespace { catalog: transaction.catalog.clone(), ..namespace.clone() })
}

/// Returns the existing relations that a statement names in order to change them.
fn named_relations(ddl: &Ddl, namespace: &Namespace) -> Vec<Oid> {
    use ObjectKind::{Index, Sequence, Table, View};
    let names = match ddl {
        Ddl::Alter { kind: Table | View | Sequence | Index, name, .. } => slice::from_ref(name),
        Ddl::CreateIndex(index) => slice::from_ref(&index.table),
        Ddl::Drop { kind: Table | View | Sequence | Index, names, .. } => names,
        Ddl::Truncate { tables, .. } => tables,
        Ddl::Build(step) => return vec![step.table],
        _ => &[],
    };
    names.iter().filter_map(|name| namespace.find(name).ok().flatten()).collect()
}
