//! Commands on the directories of stopped databases.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
};

use palisade::{Bytes, Client, EncryptionKey};

use super::text;

pub(crate) type Rows = BTreeMap<Bytes, Bytes>;

/// Runs the program in a directory. Returns whether it succeeded, and what it printed.
pub(crate) fn program(dir: &Path, arguments: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_palisade"));
    let output = command.current_dir(dir).args(arguments.split(' ')).output().unwrap();
    assert!(matches!(output.status.code(), Some(0 | 1)), "{}", text(&output));
    (output.status.success(), text(&output))
}

pub(crate) async fn rows(client: &Client) -> Rows {
    let rows = client.scan(..).all().await.unwrap();
    rows.into_iter().map(|row| (row.key, row.value)).collect()
}

/// Runs `palisade backup extract`. Returns the rows of its backup, or its error.
pub(crate) async fn extract(
    dir: &Path,
    arguments: &str,
    keys: &[EncryptionKey],
) -> Result<Rows, String> {
    let file = [dir.join("extracted")];
    let (succeeded, text) = program(dir, &format!("backup extract extracted {arguments}"));
    assert_eq!(file[0].exists(), succeeded, "{text}");
    if !succeeded {
        return Err(text);
    }
    let client = palisade::open("mem:").await.unwrap();
    palisade_backup::restore(&client, &file, keys, false).await.unwrap();
    std::fs::remove_file(&file[0]).unwrap();
    Ok(rows(&client).await)
}

/// Returns the checksums of all files below a directory, by their relative paths.
pub(crate) fn checksums(dir: &Path) -> BTreeMap<PathBuf, u32> {
    let (mut found, mut left) = (BTreeMap::new(), vec![dir.to_owned()]);
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
        } else {
            let checksum = crc32fast::hash(&std::fs::read(&path).unwrap());
            found.insert(path.strip_prefix(dir).unwrap().to_owned(), checksum);
        }
    }
    found
}
