//! Builds the library of `src/machine.rs`, so that an installed program needs no compiler.

use std::{env, path::Path};

const SOURCE: &str = "src/machine.c";

fn main() {
    println!("cargo::rerun-if-changed={SOURCE}");
    let library = Path::new(&env::var_os("OUT_DIR").expect("cargo sets it")).join("machine.so");
    let mut compiler = cc::Build::new().debug(false).pic(true).get_compiler().to_command();
    let status = compiler.args(["-shared", SOURCE, "-ldl", "-o"]).arg(library).status();
    assert!(status.expect("a C compiler is installed").success(), "{SOURCE} does not compile");
}
