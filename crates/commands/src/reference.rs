//! Generates `docs/reference/commands.md` from the definitions of the arguments, and checks it.

use std::{env, fs};

use clap::{Arg, Command};

use crate::command_line;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");

const INTRODUCTION: &str = "\
# Commands

<!-- Generated: PALISADE_BLESS=1 cargo test -p palisade-commands reference -->

- The exit status is 0 for success, 1 if a check fails, a key is absent or the command cannot finish, 2 for wrong
  usage, 3 if the condition of a write does not hold, and 130 after Ctrl-C. `palisade lock` has [more](../programming/coordination.md#from-the-shell).
- With `--json`, standard output holds only JSON. Errors and progress are text on standard error.
- The shared options apply to each command that connects, and may also precede it. All commands take `--json`.
- An option that several commands have is described at the first one.
- A `TIME` is a timestamp, `'10min ago'`, or a date as `date` reads and writes it. Without a zone, it is in local time.
- A node is `2` or `n2`, and a range `5` or `r5`. Values from a list of choices may have any letter case.
- `palisade --version` prints the release, its commit, and its formats.

[Data from the shell](../operating/data.md) has examples and the formats of files.

## Shared options

";

/// Returns all commands that can run, with their full names.
fn commands() -> Vec<(String, Command)> {
    let mut root = command_line().disable_help_subcommand(true).disable_help_flag(true);
    root.build();
    let (mut all, mut open) = (Vec::new(), vec![("palisade".to_owned(), root)]);
    while let Some((name, command)) = open.pop() {
        let inner = Vec::from_iter(command.get_subcommands().filter(|it| !it.is_hide_set()));
        open.extend(
            inner.into_iter().rev().map(|it| (format!("{name} {}", it.get_name()), it.clone())),
        );
        all.extend((!command.is_subcommand_required_set()).then_some((name, command)));
    }
    all
}

fn page() -> String {
    let shared = Vec::from_iter(command_line::shared_flags().get_arguments().map(entry));
    let mut page = INTRODUCTION.to_owned() + &shared.concat();
    for (name, command) in commands() {
        // `--planted` exists only in builds for tests.
        let is_own = |it: &&Arg| {
            !it.is_hide_set() && it.get_id() != "planted" && !shared.contains(&entry(it))
        };
        let (known, new): (Vec<_>, Vec<_>) =
            command.get_arguments().filter(is_own).partition(|it| page.contains(&entry(it)));
        let operands: String = command.get_positionals().map(|it| format!(" {it}")).collect();
        page += &format!("\n## `{name}{operands}`\n\n{}.\n", command.get_about().unwrap());
        let flags =
            Vec::from_iter(known.iter().filter_map(|it| Some(format!("`--{}`", it.get_long()?))));
        if !flags.is_empty() {
            page += &format!("Takes {}.\n", flags.join(", "));
        }
        if !new.is_empty() {
            page.push('\n');
            page.extend(new.into_iter().map(entry));
        }
    }
    page
}

fn entry(argument: &Arg) -> String {
    let takes_value = argument.get_action().takes_values();
    let choices = if takes_value { argument.get_possible_values() } else { Vec::new() };
    let choices: Vec<_> = choices.iter().map(|choice| choice.get_name()).collect();
    let value = match &choices[..] {
        [] => argument.get_value_names().unwrap()[0].to_string(),
        _ => choices.join("|"),
    };
    let words = [
        argument.get_short().map(|short| format!("-{short},")),
        argument.get_long().map(|long| format!("--{long}")),
        takes_value.then_some(value),
    ];
    let name = words.into_iter().flatten().collect::<Vec<_>>().join(" ");
    let remark = match argument.get_default_values() {
        [value] if takes_value && !value.is_empty() => format!(" [default: {}]", value.display()),
        _ if argument.is_required_set() && !argument.is_positional() => " [required]".to_owned(),
        _ => String::new(),
    };
    format!("- `{name}`: {}{remark}\n", argument.get_help().expect("each argument has a help text"))
}

#[test]
fn page_matches_the_arguments() {
    if env::var_os("PALISADE_BLESS").is_some_and(|value| value == "1") {
        fs::write(PAGE, page()).unwrap();
    }
    let is_current = fs::read_to_string(PAGE).unwrap() == page();
    assert!(is_current, "{PAGE} is outdated: run this test with PALISADE_BLESS=1");
}

#[test]
fn all_commands_take_json() {
    for (name, command) in commands() {
        assert!(command.get_arguments().any(|it| it.get_long() == Some("json")), "{name}");
    }
}
