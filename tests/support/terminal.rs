//! Answers the prompts of the program.
#![expect(unsafe_code, reason = "the standard library opens no pseudoterminal")]

use std::{
    fs::File,
    io::Write,
    os::fd::FromRawFd,
    process::{Command, Output},
    ptr,
};

/// Runs the program with a terminal as its standard input, at which a line is typed.
pub(crate) fn answer_prompt(arguments: &[&str], line: &str) -> Output {
    let (mut keyboard, mut input) = (0, 0);
    // SAFETY: the pointers are valid or null, and each new descriptor gets one owner.
    let (mut keyboard, input) = unsafe {
        let status = libc::openpty(
            &raw mut keyboard,
            &raw mut input,
            ptr::null_mut(),
            ptr::null(),
            ptr::null(),
        );
        assert_eq!(status, 0, "no pseudoterminal is available");
        (File::from_raw_fd(keyboard), File::from_raw_fd(input))
    };
    writeln!(keyboard, "{line}").unwrap();
    Command::new(env!("CARGO_BIN_EXE_palisade")).args(arguments).stdin(input).output().unwrap()
}
