//! A Markdown page whose tables are generated from results.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use crate::{error::SuiteError, files, source::Source};

const BEGIN: &str = "<!-- table:";
const END: &str = "<!-- end of table -->";

/// A page with markers. This one stands for the table `ycsb` of the results named `suite`:
///
/// ```text
/// <!-- table: suite/ycsb -->
/// <!-- end of table -->
/// ```
///
/// For `docs/performance.md`, those results are kept in `docs/performance/suite.json`. If the page
/// names `suite.svg`, an import also draws that chart there.
#[derive(Debug)]
pub struct Document {
    path: PathBuf,
    text: String,
    /// Results that replace the kept ones, by name.
    imported: BTreeMap<String, Source>,
}

impl Document {
    /// Reads a page.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`] if it cannot be read.
    pub fn open(path: &Path) -> Result<Self, SuiteError> {
        Ok(Self { path: path.to_owned(), text: files::read(path)?, imported: BTreeMap::new() })
    }

    /// Reads a `results.json` of the suite, the peers or `palisade compare`. Returns the names of
    /// its tables, as markers have them.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`], or [`SuiteError::Invalid`] for another file or a name with other
    /// characters than letters, digits and hyphens.
    pub fn import(&mut self, name: &str, results: &Path) -> Result<Vec<String>, SuiteError> {
        self.kept_path(name)?;
        let source = Source::read(results)?;
        let tables = source.tables().into_keys().map(|table| format!("{name}/{table}")).collect();
        self.imported.insert(name.to_owned(), source);
        Ok(tables)
    }

    /// Keeps the imported results, and rewrites all tables. Returns true if the page has changed.
    ///
    /// # Errors
    ///
    /// Returns [`SuiteError::Io`], or [`SuiteError::Invalid`] with the line of a wrong marker. The
    /// latter changes no file.
    pub fn update(self) -> Result<bool, SuiteError> {
        let (text, dir) = (self.render()?, self.results_dir());
        for (name, source) in &self.imported {
            fs::create_dir_all(&dir).map_err(SuiteError::io("create", &dir))?;
            files::replace(&self.kept_path(name)?, &files::json(source))?;
            let picture = format!("{name}.svg");
            if let Some(chart) = source.chart().filter(|_| text.contains(&picture)) {
                files::replace(&dir.join(picture), &chart)?;
            }
        }
        files::replace(&self.path, &text)?;
        Ok(text != self.text)
    }

    fn render(&self) -> Result<String, SuiteError> {
        let (mut page, mut lines) = (String::new(), self.text.split_inclusive('\n').zip(1..));
        while let Some((line, number)) = lines.next() {
            let invalid =
                |why| SuiteError::Invalid(format!("{}:{number}: {why}", self.path.display()));
            page += line;
            if line.starts_with(END) {
                return Err(invalid(format!("no `{BEGIN} RESULTS/TABLE -->` begins this table")));
            }
            let Some(marker) = line.strip_prefix(BEGIN) else { continue };
            // Only a table is ever replaced, so a missing end cannot delete text.
            let end = lines.find(|(it, _)| !it.starts_with('|') && !it.trim().is_empty());
            let Some((end, _)) = end.filter(|(it, _)| it.starts_with(END)) else {
                return Err(invalid(format!("`{END}` must follow this table")));
            };
            let table = self.table(marker.trim().trim_end_matches("-->").trim());
            page += &format!("\n{}\n{end}", table.map_err(|error| invalid(error.to_string()))?);
        }
        Ok(page)
    }

    fn table(&self, marker: &str) -> Result<String, SuiteError> {
        let (name, table) = marker.split_once('/').unwrap_or((marker, ""));
        let tables = match self.imported.get(name) {
            Some(source) => source.tables(),
            None => Source::read(&self.kept_path(name)?)?.tables(),
        };
        tables.get(table).map(|table| table.markdown()).ok_or_else(|| {
            SuiteError::Invalid(format!("{name} has no table {table:?}, only {:?}", tables.keys()))
        })
    }

    fn results_dir(&self) -> PathBuf {
        self.path.with_extension("")
    }

    fn kept_path(&self, name: &str) -> Result<PathBuf, SuiteError> {
        if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-') {
            let message =
                format!("{name:?} is no name of results: use letters, digits and hyphens");
            return Err(SuiteError::Invalid(message));
        }
        Ok(self.results_dir().join(format!("{name}.json")))
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::results::Results;

    /// Returns a page that has imported the results `a`.
    fn document(text: &str) -> (TempDir, Document) {
        let dir = tempfile::tempdir().unwrap();
        let [page, results] = ["page.md", "results.json"].map(|name| dir.path().join(name));
        let systems = BTreeMap::from([("x".to_owned(), "synced".to_owned())]);
        fs::write(&results, files::json(&Results { systems, ..Results::default() })).unwrap();
        fs::write(&page, text).unwrap();
        let mut document = Document::open(&page).unwrap();
        document.import("a", &results).unwrap();
        fs::remove_file(results).unwrap();
        (dir, document)
    }

    #[test]
    fn update_replaces_only_tables_and_keeps_their_results() {
        let page = |table| format!("| own |\n<!-- table: a/systems -->\n{table}\n{END}\ntext");
        let (dir, document) = document(&page("| old |"));
        assert!(document.update().unwrap());
        let updated = Document::open(&dir.path().join("page.md")).unwrap();
        assert_eq!(updated.text, page("\n| system | settings |\n| --- | --- |\n| x | synced |\n"));
        assert!(!updated.update().unwrap());
    }

    #[test]
    fn wrong_marker_is_named_and_changes_no_file() {
        for (marker, cause) in [
            ("<!-- table: a/systems -->\ntext", ":1: `<!-- end of table -->` must follow"),
            ("<!-- tabel: a/systems -->", ":2: no `<!-- table:"),
            ("<!-- table: a/other -->", ":1: a has no table \"other\""),
            ("<!-- table: b/systems -->", ":1: cannot read"),
            ("<!-- table: ../a/systems -->", ":1: \"..\" is no name"),
        ] {
            let (dir, document) = document(&format!("{marker}\n{END}\n"));
            let error = document.update().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
            assert!(!dir.path().join("page").exists());
        }
    }

    #[test]
    fn performance_page_agrees_with_its_results() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/performance.md");
        let page = Document::open(&path).unwrap();
        let is_current = page.render().unwrap() == page.text;
        assert!(is_current, "a table is outdated: run `palisade suite --page docs/performance.md`");
    }
}
