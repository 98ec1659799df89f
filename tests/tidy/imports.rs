//! Neither the files nor the folders of a crate import each other in a cycle.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use crate::{assert_none, files, layers, root};

type Module = Vec<String>;
type Edges = BTreeSet<(Module, Module)>;

/// What the modules of a crate import from each other.
struct Imports {
    /// The paths that each module imports, absolute within the crate.
    of: BTreeMap<Module, Vec<Module>>,
    /// Where re-exported names come from.
    exported: BTreeMap<Module, Module>,
}

impl Imports {
    fn of_crate(source: &Path) -> Self {
        let all = files(&["rs"]).into_iter().filter(|path| path.starts_with(source));
        let mut texts = BTreeMap::new();
        for path in all {
            let relative = path.strip_prefix(source).expect("it is below").with_extension("");
            let mut module: Module =
                relative.iter().map(|part| part.to_string_lossy().into_owned()).collect();
            module.pop_if(|last| matches!(last.as_str(), "lib" | "main" | "mod"));
            texts.insert(module, fs::read_to_string(&path).expect("text"));
        }
        Self::of_texts(&texts)
    }

    fn of_texts(texts: &BTreeMap<Module, String>) -> Self {
        let mut imports = Self { of: BTreeMap::new(), exported: BTreeMap::new() };
        for (module, text) in texts {
            // Unit tests may import anything.
            let text = text.split("#[cfg(test)]\nmod tests {").next().expect("a part");
            let code: Vec<_> =
                text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
            let code = code.join(" ");
            let mut of_module = Vec::new();
            for statement in code.split(';') {
                let Some((before, tree)) = statement.rsplit_once("use ") else { continue };
                let before = before.trim_end();
                let is_public =
                    ["pub", "pub(crate)", "pub(super)"].iter().any(|it| before.ends_with(it));
                let begins = before.trim_start().is_empty() || before.ends_with(['}', ']', ')']);
                if !begins && !is_public {
                    continue;
                }
                for path in expand(&tree.replace(' ', "")) {
                    let Some(path) = absolute(module, &path, texts) else { continue };
                    if is_public && let Some(name) = path.last() {
                        let mut exported = module.clone();
                        exported.push(name.clone());
                        imports.exported.insert(exported, path);
                    } else {
                        of_module.push(path);
                    }
                }
            }
            imports.of.insert(module.clone(), of_module);
        }
        imports
    }

    /// The module that defines what a path names.
    fn definer(&self, path: &Module) -> Module {
        let mut path = path.clone();
        for _ in 0..8 {
            let known = (0..=path.len()).rev().find(|n| self.of.contains_key(&path[..*n]));
            let depth = known.expect("the crate's root is a module");
            let exported = path.get(..=depth).and_then(|name| self.exported.get(name));
            match exported {
                Some(from) => path = from.clone(),
                None => return path[..depth].to_vec(),
            }
        }
        panic!("{path:?} is exported in a circle");
    }

    /// Returns each module with each other one from which it imports.
    fn of_files(&self) -> Edges {
        let mut edges = Edges::new();
        for (module, paths) in &self.of {
            let definers = paths.iter().map(|path| self.definer(path));
            edges.extend(definers.filter(|to| to != module).map(|to| (module.clone(), to)));
        }
        edges
    }

    /// Returns the imports between the entries of each folder: one from `a::b::c` to `a::d::e`
    /// counts as one from `a::b` to `a::d`.
    fn of_folders(&self) -> Edges {
        let between_siblings = |(from, to): (Module, Module)| {
            let depth = from.iter().zip(&to).position(|(one, other)| one != other)?;
            let is_test = from.iter().any(|name| name == "tests");
            (!is_test).then(|| (from[..=depth].to_vec(), to[..=depth].to_vec()))
        };
        self.of_files().into_iter().filter_map(between_siblings).collect()
    }
}

/// Returns the modules that lie on a cycle or between two. They remain if those without imports or
/// without importers are removed repeatedly.
fn cycle(mut edges: Edges) -> Vec<String> {
    loop {
        let (froms, tos): (BTreeSet<_>, BTreeSet<_>) = edges.iter().cloned().unzip();
        let before = edges.len();
        edges.retain(|(from, to)| tos.contains(from) && froms.contains(to));
        if edges.len() == before {
            return froms.iter().map(|module| module.join("::")).collect();
        }
    }
}

/// The paths of a tree of imports without spaces.
fn expand(tree: &str) -> Vec<Vec<String>> {
    let Some((head, rest)) = tree.split_once('{') else {
        return vec![tree.split("::").map(str::to_owned).collect()];
    };
    let head: Vec<_> = head.split("::").filter(|p| !p.is_empty()).map(str::to_owned).collect();
    let body = &rest[..rest.rfind('}').unwrap_or(rest.len())];
    let (mut depth, mut start, mut parts) = (0, 0, Vec::new());
    for (at, c) in body.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(&body[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&body[start..]);
    let paths = parts.into_iter().filter(|part| !part.is_empty()).flat_map(expand);
    paths.map(|path| head.iter().cloned().chain(path).collect()).collect()
}

fn absolute(
    module: &Module,
    path: &[String],
    modules: &BTreeMap<Module, String>,
) -> Option<Module> {
    let supers = path.iter().take_while(|part| *part == "super").count();
    let (base, rest) = match path.first()?.as_str() {
        "crate" => (Vec::new(), &path[1..]),
        "self" => (module.clone(), &path[1..]),
        "super" => (module[..module.len().checked_sub(supers)?].to_vec(), &path[supers..]),
        first => {
            let mut child = module.clone();
            child.push(first.to_owned());
            modules.contains_key(&child).then(|| (module.clone(), path))?
        }
    };
    Some(base.into_iter().chain(rest.iter().cloned()).collect())
}

#[test]
fn tidy_modules_have_no_import_cycles() {
    let mut faults = Vec::new();
    for directory in layers() {
        let imports = Imports::of_crate(&root().join(&directory).join("src"));
        for names in [imports.of_files(), imports.of_folders()].map(cycle) {
            faults
                .extend((!names.is_empty()).then(|| format!("{directory}: {}", names.join(", "))));
        }
    }
    assert_none(&faults, "these modules are on a circle of imports, or between two");
}

/// Returns the cycles of files and of folders in a crate whose root exports `a::Exported`.
fn cycles_in(texts: &[(&str, &str)]) -> [String; 2] {
    let module = |name: &str| name.split("::").map(str::to_owned).collect::<Module>();
    let mut all = BTreeMap::from([(Module::new(), "pub use a::Exported;".to_owned())]);
    all.extend(texts.iter().map(|(name, text)| (module(name), (*text).to_owned())));
    let imports = Imports::of_texts(&all);
    [imports.of_files(), imports.of_folders()].map(|edges| cycle(edges).join(" "))
}

#[test]
fn tidy_import_cycle_through_reexport_is_detected() {
    assert_eq!(cycles_in(&[("a", "struct Exported;"), ("b", "use crate::a::Exported;")]), ["", ""]);
    for import in ["use super::a::{A, C};", "use crate::Exported;"] {
        assert_eq!(cycles_in(&[("a", "use crate::b::B;"), ("b", import)]), ["a b", "a b"]);
    }
}

#[test]
fn tidy_cycle_of_folders_without_one_of_files_is_detected() {
    let texts =
        [("a::upper", "use crate::b::B;"), ("b", "use crate::a::lower::L;"), ("a::lower", "")];
    assert_eq!(cycles_in(&texts), ["", "a b"]);
}
