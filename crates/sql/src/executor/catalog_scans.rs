//! The operator that reads a table of the catalog. A statement computes its rows once for each key.

use std::{collections::BTreeMap, ops::Range, rc::Rc};

use palisade_sql_plan::{
    catalog::{Object, Oid},
    expr::Slot,
    physical::{CatalogLookup, Operator},
    system::{self, CatalogKey, Databases, Source, SystemTable},
};
use palisade_sql_values::{
    error::Result,
    types::{Row, Value},
};

use super::{
    caches::CatalogRows,
    execution::{Demand, Execution},
    session_values::SessionValues,
};

impl Execution<'_> {
    pub(super) async fn system_table(
        &self,
        operator: &Operator,
        (table, slots): (&Object, &Range<Slot>),
        lookup: Option<&CatalogLookup>,
        demand: Demand,
    ) -> Result<()> {
        // The filter above it reports the error of a key.
        let key = match lookup.and_then(|lookup| self.attempt(&lookup.key, None, &[]).ok()) {
            Some(Value::Null) => return Ok(()),
            value => value.as_ref().and_then(CatalogKey::of),
        };
        let declaration = system::table(table.id).expect("the table is one of the system");
        let positions: Vec<_> = operator.outputs.iter().map(|slot| slot - slots.start).collect();
        let has_statistics = declaration.needs_statistics(&positions);
        let wanted = CatalogRows { table: table.id, has_statistics, key };
        let known = self.caches.borrow().system.get(&wanted).cloned();
        let rows = match known {
            Some(rows) => rows,
            None => Rc::new(Box::pin(self.system_rows(declaration, &wanted)).await?),
        };
        self.caches.borrow_mut().system.insert(wanted, rows.clone());
        let mut output = self.output(operator, demand);
        for row in rows.iter() {
            self.set(
                operator.outputs.iter().copied(),
                positions.iter().map(|position| row[*position].clone()),
            );
            output.push_row().await;
        }
        output.finish(Ok(())).await
    }

    async fn system_rows(
        &self,
        declaration: &SystemTable,
        wanted: &CatalogRows,
    ) -> Result<Vec<Row>> {
        let (store, catalog) = (self.transaction.borrow().store.clone(), &self.namespace.catalog);
        let (listing, activity) = &{
            let SessionValues { listing, activity, .. } = &self.effects.borrow().session;
            (listing.clone(), activity.clone())
        };
        let sessions =
            if declaration.needs_sessions { self.sessions(activity).await? } else { Rc::default() };
        let mut source = Source {
            namespace: self.namespace,
            key: wanted.key.as_ref(),
            databases: Vec::new(),
            analyses: BTreeMap::new(),
            sessions,
            statements: Vec::new(),
            ranges: Vec::new(),
            listing,
            progress: store.shared.progress(catalog.keys.0),
        };
        if declaration.databases != Databases::None {
            let is_wanted =
                |_: &str, id: Oid| declaration.databases == Databases::All || id == catalog.keys.0;
            source.databases = store.described_databases(&is_wanted).await?;
        }
        if wanted.has_statistics {
            source.analyses = store.analyses(catalog).await?;
        }
        if declaration.needs_statements {
            source.statements = store.statements(activity, &self.namespace.settings.user).await;
        }
        if declaration.needs_ranges {
            source.ranges = store.ranges(catalog.keys).await?;
        }
        let mut rows = (declaration.rows)(&source)?;
        // The last slot is that of `tableoid`.
        rows.iter_mut().for_each(|row| row.push(wanted.table.into()));
        Ok(rows)
    }
}
