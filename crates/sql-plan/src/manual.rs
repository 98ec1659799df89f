//! Generates the manual's lists of types, functions, catalogs and settings from their declarations.

use std::{collections::BTreeSet, env, fs};

use palisade_sql_values::{
    encoding::Encoding,
    functions::{Body, EXTENSIONS, Function},
    types::{Category, Type},
};

use crate::{
    catalog::{INFORMATION_SCHEMA, Oid, SYSTEM_SCHEMA, keys::Keys},
    functions,
    settings::{Effect, Settings},
    system,
};

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/sql-lists.md");

const HEAD: &str = "# Lists of SQL

These are the names that [SQL](sql.md) supports. PostgreSQL 15's manual gives their meaning. A function may lack the forms for types
that are not listed. The page is generated from the declarations in the code.
";

const LINE_COLUMNS: usize = 130;

/// Returns a heading, and names in their order.
fn section<T: AsRef<str>>(title: &str, names: impl IntoIterator<Item = T>) -> String {
    let names = BTreeSet::from_iter(names.into_iter().map(|name| format!("`{}`", name.as_ref())));
    let mut lines = vec![String::new()];
    for name in names {
        if lines.last().is_some_and(|line| line.len() + name.len() >= LINE_COLUMNS) {
            lines.push(String::new());
        }
        lines.last_mut().expect("there is one").extend([" ", &name, ","]);
    }
    let lines = Vec::from_iter(lines.iter().map(|line| line.trim_start()));
    format!("\n## {title}\n\n{}.\n", lines.join("\n").trim_end_matches(','))
}

fn working() -> impl Iterator<Item = &'static Function> {
    functions::all().filter(|function| !matches!(function.body, Body::Unsupported))
}

/// Leaves out the names behind operators, which few statements use.
fn function_names(is_listed: impl Fn(&Function) -> bool) -> Vec<&'static str> {
    let listed = working().filter(|function| function.operator.is_none() && is_listed(function));
    listed.map(|function| function.name).collect()
}

fn function_sections() -> String {
    let is_aggregate = |function: &Function| matches!(function.body, Body::Aggregate(_));
    let is_window = |function: &Function| matches!(function.body, Body::Window(_));
    let is_set = |function: &Function| function.body.is_set();
    let is_other = |function: &Function| {
        function.extension.is_none()
            && !is_aggregate(function)
            && !is_window(function)
            && !is_set(function)
    };
    let mut text = [
        section("Operators", working().filter_map(|function| Some(function.operator?.symbol))),
        section("Functions", function_names(is_other)),
        section("Functions that return sets", function_names(is_set)),
        section("Aggregates", function_names(is_aggregate)),
        section("Window functions", function_names(is_window)),
    ]
    .concat();
    for extension in EXTENSIONS {
        let has =
            |function: &Function| function.extension.is_some_and(|own| own.name == extension.name);
        let names = function_names(has);
        if !names.is_empty() {
            text += &section(&format!("The extension {}", extension.name), names);
        }
    }
    text
}

fn relation_names(schema: Oid) -> Vec<String> {
    let catalog = system::new_catalog("", Keys(0), 0);
    let relations = catalog.objects().filter(|object| object.schema == schema);
    relations.map(|object| object.name.clone()).collect()
}

fn setting_names(is_listed: impl Fn(Effect) -> bool) -> Vec<&'static str> {
    let all = Settings::new("").described().into_iter();
    all.filter(|setting| is_listed(setting.effect)).map(|setting| setting.name).collect()
}

fn page() -> String {
    let has_values = |ty: &&Type| !matches!(ty.category(), Category::Pseudo | Category::Unknown);
    let works = |effect| matches!(effect, Effect::Works | Effect::OfTransaction(_));
    let has_one_value = |effect| matches!(effect, Effect::OnlyDefault(_));
    [
        HEAD.to_owned(),
        section("Types", Type::SCALARS.iter().filter(has_values).map(Type::to_string)),
        function_sections(),
        section("Tables and views of pg_catalog", relation_names(SYSTEM_SCHEMA)),
        section("Views of information_schema", relation_names(INFORMATION_SCHEMA)),
        section("Settings that work", setting_names(works)),
        section("Settings that accept only their default", setting_names(has_one_value)),
        section("Settings that can only be read", setting_names(|effect| effect == Effect::Fixed)),
        section("Settings without an effect", setting_names(|effect| effect == Effect::Ignored)),
        section("Encodings of clients", Encoding::all().map(Encoding::name)),
    ]
    .concat()
}

#[test]
#[expect(clippy::disallowed_methods, reason = "only this test writes the page")]
fn page_matches_the_declarations() {
    if env::var_os("PALISADE_BLESS").is_some_and(|value| value == "1") {
        fs::write(PAGE, page()).unwrap();
    }
    let is_current = fs::read_to_string(PAGE).unwrap() == page();
    assert!(is_current, "{PAGE} is outdated: run this test with PALISADE_BLESS=1");
}
