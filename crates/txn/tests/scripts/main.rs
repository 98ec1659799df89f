//! Tests the leader of range 1 alone, one input at a time.
//!
//! A line of a script is an input, and after `=>` all that it must cause, in that order:
//!
//! ```text
//! commit 7 a 2:b  => log Prepare 7; to 2 Prepare 7
//! ```
//!
//! `inputs` has the notation. Timestamps are microseconds. The wall clock stands at 100.

mod coordinator;
mod inputs;
mod participant;
mod range;

#[track_caller]
fn run(parts: &[&str]) {
    let mut leader = inputs::Leader::new();
    let lines = parts.iter().flat_map(|part| part.lines()).map(str::trim);
    for (number, line) in (1..).zip(lines.filter(|line| !line.is_empty())) {
        let (input, expected) = line.split_once("=>").unwrap_or((line, ""));
        assert_eq!(leader.input(input).join("; "), expected.trim(), "step {number}: {input}");
    }
}
