//! Each statement in `trees.txt` is followed by its tree from the binder, and by that after each
//! rule which has changed it. `PALISADE_BLESS=1` records them again.

use std::{collections::BTreeSet, env, fs, path::Path, rc::Rc};

use palisade_base::Planted;
use palisade_sql_values::types::{Modifier, Type};

use super::{Context, RULES, rewrite_observed};
use crate::settings::RULE_NAMES;
use crate::{
    binder::bind,
    catalog::{Body, Column, Namespace, Object, PUBLIC_SCHEMA, keys::Keys},
    settings::Settings,
    syntax::parse,
    system::new_catalog,
};

/// Returns a database of customers and orders, in which only the ids are never NULL.
fn namespace() -> Namespace {
    let mut catalog = new_catalog("shop", Keys(1), 1);
    catalog.insert(Object::new(PUBLIC_SCHEMA, 0, "public", Body::Schema));
    let tables = [("c", &["id", "region"][..]), ("o", &["id", "customer", "total"])];
    for ((name, columns), id) in tables.into_iter().zip(20_000..) {
        let column = |name: &&str| Column {
            is_nullable: *name != "id",
            ..Column::new(name, Type::Int4, Modifier::NONE)
        };
        let columns = columns.iter().map(column).collect();
        catalog.insert(Object { columns, ..Object::new(id, PUBLIC_SCHEMA, name, Body::Table) });
    }
    Namespace::new(Rc::new(catalog), Rc::new(Settings::new("postgres")), 0)
}

/// Returns the trees of a statement, each after the name of its stage.
fn trees(text: &str, namespace: &Namespace) -> Vec<(String, String)> {
    let (statement, _) = parse(text, |parser| parser.statements()).unwrap().remove(0);
    let mut plan = bind(&statement, None, Some(&[]), namespace).unwrap();
    let mut trees = vec![("binder".to_owned(), plan.show(namespace))];
    rewrite_observed(&mut plan, &Context::new(namespace, Planted::default()), |rule, plan| {
        let tree = plan.show(namespace);
        if trees.last().is_some_and(|(_, last)| *last != tree) {
            trees.push((rule.to_owned(), tree));
        }
    });
    trees
}

#[test]
#[expect(clippy::disallowed_methods, reason = "only this test writes the file")]
fn each_rule_yields_its_recorded_trees() {
    let (path, namespace) =
        (Path::new(env!("CARGO_MANIFEST_DIR")).join("src/rules/trees.txt"), namespace());
    let (recorded, mut own) = (fs::read_to_string(&path).unwrap(), String::new());
    let mut unused = BTreeSet::from(RULE_NAMES);
    assert_eq!(unused, RULES.iter().map(|rule| rule.name).collect());
    for line in recorded.lines().filter(|line| !line.starts_with("  ")) {
        own += &format!("{line}\n");
        if line.is_empty() || line.starts_with("--") {
            continue;
        }
        for (stage, tree) in trees(line, &namespace) {
            unused.remove(&*stage);
            own += &format!("  {stage}:\n");
            own.extend(tree.lines().map(|line| format!("    {line}\n")));
        }
    }
    assert!(unused.is_empty(), "no statement shows {unused:?}");
    if env::var_os("PALISADE_BLESS").is_some() {
        return fs::write(path, own).unwrap();
    }
    own.lines().zip(recorded.lines()).for_each(|(own, recorded)| assert_eq!(own, recorded));
    assert_eq!(own, recorded);
}
