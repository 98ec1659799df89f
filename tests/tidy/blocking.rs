//! Every public call has a blocking form.

use std::{collections::BTreeSet, fs};

use crate::{assert_none, files, shown};

/// The calls that need no blocking form.
const EXEMPT: [&str; 5] = [
    // It runs on the caller's executor.
    "Client::connect_local",
    // Only the internal crates can call it.
    "Client::in_process",
    // A blocking scan is an iterator.
    "Scan::rows",
    "TableScan::next",
    "TableScan::into_stream",
];

/// Returns the documented public methods in a source text, as `Type::method`. Those of
/// `Table<K, V, BlockingClient>` count as `BlockingTable`, and those for any client are left out.
fn methods(text: &str) -> Vec<String> {
    let (mut found, mut owner, mut is_hidden, mut is_declared) = (Vec::new(), None, false, false);
    let first_word = |text: &str| text.split(['<', '(', ' ']).next().expect("a part").to_owned();
    for line in text.lines() {
        if let Some(head) = line.strip_prefix("impl") {
            let head = head.strip_prefix(' ').or(head.split_once("> ").map(|(_, rest)| rest));
            let prefix = if line.contains(", BlockingClient>") { "Blocking" } else { "" };
            let head = head.filter(|head| !head.contains(", D>"));
            owner = head.map(|head| format!("{prefix}{}", first_word(head)));
        }
        is_hidden |= line == "    #[doc(hidden)]";
        is_declared = line.starts_with("    blocking_calls! {") || is_declared && line != "    }";
        if let (Some(owner), Some((_, rest))) = (&owner, line.split_once("fn "))
            && (is_declared || line.starts_with("    pub "))
            && !std::mem::take(&mut is_hidden)
        {
            found.push(format!("{owner}::{}", first_word(rest)));
        }
    }
    found
}

/// Returns the methods whose type has a blocking form that lacks them.
fn missing(methods: &BTreeSet<String>) -> Vec<String> {
    let lacks_form = |method: &&String| {
        let form = format!("Blocking{method}");
        let owner = &form[..=form.rfind(':').expect("it has an owner")];
        !methods.contains(&form) && methods.iter().any(|other| other.starts_with(owner))
    };
    methods.iter().filter(lacks_form).cloned().collect()
}

#[test]
fn tidy_calls_have_blocking_forms() {
    let folders = ["crates/client/src", "crates/palisade/src/table"];
    let mut paths = files(&["rs"]);
    paths.retain(|path| folders.iter().any(|folder| shown(path).starts_with(folder)));
    let all = paths.iter().flat_map(|path| methods(&fs::read_to_string(path).expect("text")));
    let (exempt, faults): (Vec<_>, _) =
        missing(&all.collect()).into_iter().partition(|method| EXEMPT.contains(&method.as_str()));
    assert_none(&faults, "these calls have no blocking form");
    assert_eq!(exempt.len(), EXEMPT.len(), "the check finds only {exempt:?}");
}
