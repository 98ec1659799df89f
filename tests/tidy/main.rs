//! Rules for the text of the workspace: plain words, line widths, shared state, and the direction
//! of dependencies between crates and between the modules of a crate.
#![allow(clippy::disallowed_methods, reason = "reads the sources")]

mod blocking;
mod imports;

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Columns of a comment line.
const MAX_COLUMNS: usize = 100;

/// Words that comments, messages, names and documents do not use, as parts of a lower-case word.
/// Split, so that this file may hold them.
const BANNED_WORDS: [[&str; 2]; 9] = [
    ["who", "ever"],
    ["what", "ever"],
    ["some", "body"],
    ["no", "body"],
    ["any", "body"],
    ["like", "wise"],
    ["there", "by"],
    ["tor", "ment"],
    ["vou", "ch"],
];

fn root() -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    root.canonicalize().expect("the workspace is above the package")
}

/// All files below the workspace with one of the extensions, except build output.
fn files(extensions: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut directories = vec![root()];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            let name = path.file_name().expect("a name").to_string_lossy().into_owned();
            // Released programs stay as they were written.
            if path.ends_with("release_0650e8c/examples") {
                continue;
            }
            if path.is_dir() && !name.starts_with('.') && !name.starts_with("target") {
                directories.push(path);
            } else if path.extension().is_some_and(|e| extensions.iter().any(|x| e == *x)) {
                found.push(path);
            }
        }
    }
    found.sort();
    assert!(found.len() > 5, "the workspace has more files");
    found
}

fn shown(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).display().to_string()
}

fn assert_none(faults: &[String], rule: &str) {
    assert!(faults.is_empty(), "{rule}:\n{}", faults.join("\n"));
}

#[test]
fn tidy_text_avoids_banned_words() {
    let banned = BANNED_WORDS.map(|parts| parts.concat());
    let mut faults = Vec::new();
    for path in files(&["rs", "md", "toml"]) {
        let text = fs::read_to_string(&path).expect("text");
        let lines = text.lines().enumerate();
        for (number, line) in lines.filter(|(_, line)| !line.ends_with("// a released name")) {
            let lower = line.to_lowercase();
            let words = lower.split(|c: char| !c.is_alphanumeric());
            let found = words.into_iter().find(|word| {
                *word == ["a", "new"].concat()
                    || banned.iter().any(|banned| word.starts_with(banned.as_str()))
            });
            faults.extend(found.map(|word| format!("{}:{}: {word}", shown(&path), number + 1)));
        }
    }
    assert_none(&faults, "these words are banned");
}

#[test]
fn tidy_comments_fit_line_width() {
    let mut faults = Vec::new();
    for path in files(&["rs"]) {
        let text = fs::read_to_string(&path).expect("text");
        for (number, line) in text.lines().enumerate() {
            let columns = line.chars().count();
            if columns > MAX_COLUMNS && line.trim_start().starts_with("//") {
                faults.push(format!("{}:{}: {columns} columns", shown(&path), number + 1));
            }
        }
    }
    assert_none(&faults, "comments are at most 100 columns wide");
}

#[test]
fn tidy_documents_reference_existing_files() {
    let sources: Vec<_> = files(&["rs"]).iter().map(|path| format!("/{}", shown(path))).collect();
    let exists = |name: &str| sources.iter().any(|path| path.ends_with(&format!("/{name}")));
    let mut faults = Vec::new();
    // The changelog tells of files that are gone.
    for path in files(&["md"]).into_iter().filter(|path| !path.ends_with("CHANGELOG.md")) {
        let text = fs::read_to_string(&path).expect("text");
        for (number, line) in text.lines().enumerate() {
            let quoted = line.split('`').skip(1).step_by(2);
            let names = quoted.filter(|name| name.ends_with(".rs") && !name.contains(['*', ' ']));
            let missing = names.filter(|name| !exists(name));
            faults.extend(missing.map(|name| format!("{}:{}: {name}", shown(&path), number + 1)));
        }
    }
    assert_none(&faults, "these files do not exist");
}

#[test]
fn tidy_links_of_documents_lead_to_files_and_headings() {
    let anchor_of = |heading: &str| {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "")
    };
    let mut faults = Vec::new();
    for path in files(&["md"]) {
        let text = fs::read_to_string(&path).expect("a document");
        let links = text.split("](").skip(1).filter_map(|rest| Some(rest.split_once(')')?.0));
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let page = fs::read_to_string(&target).unwrap_or_default();
            let mut anchors = page.lines().filter(|line| line.starts_with('#')).map(anchor_of);
            if !target.exists() || !(anchor.is_empty() || anchors.any(|it| it == anchor)) {
                faults.push(format!("{}: {link}", shown(&path)));
            }
        }
    }
    assert_none(&faults, "links lead to files and headings that exist");
}

/// The kinds of sharing between threads, each with the text that shows it in code.
const SHARING: [(&str, &[&str]); 6] = [
    ("atomic", &["AtomicBool", "AtomicCell", "AtomicI", "AtomicPtr", "AtomicU", "ArcSwap"]),
    ("lock", &["Mutex", "RwLock"]),
    (
        "channel",
        &[
            "channel::",
            "mpsc",
            "oneshot",
            "watch::Sender",
            "Notify",
            "Semaphore",
            "ArrayQueue",
            "SegQueue",
        ],
    ),
    (
        "wake-up",
        &[
            "AtomicWaker",
            "Condvar",
            "Barrier::new",
            "::park",
            "unpark",
            "parking::",
            "eventfd",
            "Wake for",
        ],
    ),
    ("once", &["OnceLock", "LazyLock", "Once::"]),
    ("unsafe", &["unsafe impl", "static mut", "UnsafeCell"]),
];

/// Returns the kinds of sharing in a source text, outside its comments and unit tests.
fn sharing_in(text: &str) -> Vec<&'static str> {
    let text = text.split("\nmod tests {").next().expect("a part");
    let code: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let used = SHARING.iter().filter(|(_, signs)| signs.iter().any(|sign| code.contains(sign)));
    used.map(|(kind, _)| *kind).collect()
}

/// Returns true if loom runs a file, which is given by its path below `crates`.
fn has_model(file: &str, text: &str) -> bool {
    let Some(name) = file.strip_prefix("sync/src/") else { return false };
    let model = root().join("crates/sync/tests/loom").join(name);
    name == "primitives.rs" || (model.exists() && text.contains("primitives::"))
}

#[test]
fn tidy_shared_state_has_a_model_or_a_reason() {
    let mut used = BTreeSet::new();
    for path in files(&["rs"]) {
        let (name, text) = (shown(&path), fs::read_to_string(&path).expect("text"));
        let Some(file) = name.strip_prefix("crates/") else { continue };
        if file.contains("/src/") && !file.contains("/tests") && !has_model(file, &text) {
            used.extend(sharing_in(&text).iter().map(|kind| format!("{file}: {kind}")));
        }
    }
    let page = fs::read_to_string(root().join("docs/design/threads.md")).expect("a document");
    let mut listed = BTreeSet::new();
    for row in page.lines().skip_while(|line| *line != "## Without a model") {
        if let [_, kind, files, _reason, _] = Vec::from_iter(row.split('|').map(str::trim))[..] {
            let files = files.split('`').skip(1).step_by(2);
            listed.extend(files.map(|file| format!("{file}: {kind}")));
        }
    }
    let unlisted = used.difference(&listed).map(|it| format!("{it} is not listed"));
    let unused = listed.difference(&used).map(|it| format!("{it} is listed, but not used"));
    let rule = "shared state has a model in crates/sync, or a reason in docs/design/threads.md";
    assert_none(&Vec::from_iter(unlisted.chain(unused)), rule);
}

#[test]
fn tidy_sharing_is_detected_only_in_production_code() {
    let text = "// A Mutex.\nmod tests;\nstruct Flag(AtomicBool);\nmod tests {\n use mpsc;\n}";
    assert_eq!(sharing_in(text), ["atomic"]);
}

/// The packages of the table in ARCHITECTURE.md, in their order, by directory.
fn layers() -> Vec<String> {
    let text = fs::read_to_string(root().join("ARCHITECTURE.md")).expect("ARCHITECTURE.md");
    let rows = text.lines().filter_map(|line| line.strip_prefix("| `"));
    let names = rows.filter_map(|row| row.split('`').next().map(str::to_owned));
    names.filter(|name| root().join(name).join("Cargo.toml").exists()).collect()
}

/// A package holds only the files of its own directory.
#[test]
fn tidy_crates_have_the_licences() {
    let wanted = layers().into_iter().flat_map(|directory| {
        ["LICENSE-APACHE", "LICENSE-MIT"].map(|licence| format!("{directory}/{licence}"))
    });
    let faults: Vec<_> = wanted.filter(|file| !root().join(file).exists()).collect();
    assert_none(&faults, "each crate links to the licences");
}

#[test]
fn tidy_crate_dependencies_follow_layer_order() {
    let layers = layers();
    let mut faults = Vec::new();
    for (own, directory) in layers.iter().enumerate() {
        let manifest = root().join(directory).join("Cargo.toml");
        let manifest = fs::read_to_string(manifest).expect("a manifest");
        let dependencies = manifest.split("[dev-dependencies]").next().expect("a part");
        for line in dependencies.lines() {
            let Some(name) = line.strip_prefix("palisade-") else { continue };
            let name = name.split(['.', ' ', '=']).next().expect("a name");
            let at = layers.iter().position(|layer| layer.ends_with(&format!("/{name}")));
            if at.is_none_or(|at| at >= own) {
                faults.push(format!("{directory} depends on {name}"));
            }
        }
    }
    assert!(layers.len() > 15, "the table in ARCHITECTURE.md has all crates: {layers:?}");
    assert_none(&faults, "a crate depends only on crates above it in ARCHITECTURE.md");
}
