//! The size of the program's machine code, which the time of an optimized build follows.

use std::{env, fs, path::Path, process::Command};

use object::{Object, ObjectSection, SectionKind};

use crate::failure::Failure;

/// Builds the program beside this one, and returns the size of its machine code in bytes.
pub(crate) fn code_bytes() -> Result<u64, Failure> {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or("cargo".into()));
    cargo.args(["build", "--release", "--locked", "--package", "palisade-cli"]);
    // Cargo has set these for this program. Some build scripts would run again because of them.
    for (name, _) in env::vars_os() {
        let is_of_package = |prefix| name.to_string_lossy().starts_with(prefix);
        if ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"].into_iter().any(is_of_package) {
            cargo.env_remove(name);
        }
    }
    let status = cargo.status().map_err(|error| format!("cannot run cargo: {error}"))?;
    if !status.success() {
        return Err(format!("the build of the program has failed: {status}").into());
    }
    code_bytes_of(&env::current_exe()?.with_file_name("palisade"))
}

fn code_bytes_of(program: &Path) -> Result<u64, Failure> {
    let unreadable = |error: String| format!("cannot read {}: {error}", program.display());
    let bytes = fs::read(program).map_err(|error| unreadable(error.to_string()))?;
    let file = object::File::parse(&*bytes).map_err(|error| unreadable(error.to_string()))?;
    let code = file.sections().filter(|section| section.kind() == SectionKind::Text);
    Ok(code.map(|section| section.size()).sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_a_part_of_a_program_and_a_text_file_is_refused() {
        let program = env::current_exe().unwrap();
        let file_bytes = fs::metadata(&program).unwrap().len();
        assert!((100_000..file_bytes).contains(&code_bytes_of(&program).unwrap()));
        assert!(code_bytes_of(&Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml")).is_err());
    }
}
