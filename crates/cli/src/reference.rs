//! Generates `docs/reference/commands.md` from the definitions of the arguments, and checks it.

use std::{env, fs};

use clap::{Arg, Command};

use crate::command_line;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/commands.md");

const INTRODUCTION: &str = "\
# Commands

<!-- Generated: PALISADE_BLESS=1 cargo test --bin palisade reference -->

- The exit status is 0 for success, 1 if a check fails, a key is absent or the command cannot finish, 2 for wrong
  usage, 3 if the condition of a write does not hold, and 130 after Ctrl-C. `palisade lock` has [more](../programming/coordination.md#from-the-shell).
- With `--json`, standard output holds only JSON. Errors and progress are text on standard error.
- The shared options may also precede the command.
- A `TIME` is a timestamp, `'10min ago'`, or a date as `date` reads and writes it. Without a zone, it is in local time.
- A node is `2` or `n2`, and a range `5` or `r5`. Values from a list of choices may have any letter case.
- `palisade --version` prints the release, its commit, and its formats.

[Data from the shell](../operating/data.md) has examples and the formats of files.

## Shared options

";

fn page() -> String {
    let shared = command_line::shared_flags();
    let shared: Vec<_> = shared.get_arguments().map(entry).collect();
    let mut page = INTRODUCTION.to_owned() + &shared.concat();
    let mut root = command_line().disable_help_subcommand(true).disable_help_flag(true);
    root.build();
    add_sections(&mut page, &root, "palisade", &shared);
    page
}

fn add_sections(page: &mut String, command: &Command, name: &str, shared: &[String]) {
    if !command.is_subcommand_required_set() {
        add_section(page, command, name, shared);
    }
    for inner in command.get_subcommands().filter(|inner| !inner.is_hide_set()) {
        add_sections(page, inner, &format!("{name} {}", inner.get_name()), shared);
    }
}

fn add_section(page: &mut String, command: &Command, name: &str, shared: &[String]) {
    // `--planted` exists only in builds for tests.
    let arguments =
        command.get_arguments().filter(|it| !it.is_hide_set() && it.get_id() != "planted");
    let (common, own): (Vec<_>, Vec<_>) = arguments.partition(|it| shared.contains(&entry(it)));
    let operands: String = command.get_positionals().map(|it| format!(" {it}")).collect();
    *page += &format!("\n## `{name}{operands}`\n\n{}.\n", command.get_about().unwrap());
    if !common.is_empty() {
        let flags = common.iter().map(|it| format!("`--{}`", it.get_long().unwrap()));
        *page += &format!("Takes {}.\n", flags.collect::<Vec<_>>().join(", "));
    }
    if !own.is_empty() {
        page.push('\n');
        page.extend(own.into_iter().map(entry));
    }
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
    for section in page().split("\n## `palisade ").skip(1) {
        assert!(section.contains("`--json"), "{section}");
    }
}
