//! Routes copies and clock readings through this crate, and records the toolchain of the build.

use std::{env, process::Command};

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-link-arg=-Wl,--wrap=memcpy,--wrap=memmove,--wrap=clock_gettime");
    let variable = |name| env::var(name).expect("cargo sets it");
    println!("cargo::rustc-env=BUILD_COMPILER={}", output_of(&variable("RUSTC"), "--version"));
    println!("cargo::rustc-env=BUILD_TARGET={}", variable("TARGET"));
    println!("cargo::rustc-env=BUILD_C_LIBRARY={}", output_of("getconf", "GNU_LIBC_VERSION"));
}

fn output_of(program: &str, argument: &str) -> String {
    let output = Command::new(program).arg(argument).output().ok();
    let output = output.filter(|output| output.status.success());
    output.map_or("unknown".into(), |it| String::from_utf8_lossy(&it.stdout).trim().to_owned())
}
