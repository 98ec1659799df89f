//! The parts of the command line that clap does not derive.

use std::ffi::OsString;

use clap::{Arg, Args, Command};

use crate::{database::Database, output::Output};

/// The heading of each group in the help, and its first command.
const GROUPS: [(&str, &str); 6] = [
    ("Data", "put"),
    ("Running nodes", "dev"),
    ("Operating a cluster", "status"),
    ("Security", "user"),
    ("Measuring and testing", "compare"),
    ("Other", "completion"),
];

/// Groups the commands in the help, and lets a value from a list of choices have any letter case.
pub(crate) fn complete(root: Command) -> Command {
    let mut help = "{about}\n\n{usage-heading} {usage}\n".to_owned();
    for command in root.get_subcommands().filter(|it| !it.is_hide_set()) {
        let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
        help.extend(GROUPS.iter().filter(|it| it.1 == name).map(|it| format!("\n{}:\n", it.0)));
        help += &format!("  {name:14}{about}\n");
    }
    ignore_case(root.help_template(help + "\nOptions:\n{options}{after-help}"))
}

fn ignore_case(command: Command) -> Command {
    command.mut_subcommands(ignore_case).mut_args(|argument| {
        let takes_values = argument.get_action().takes_values();
        argument.ignore_case(takes_values)
    })
}

/// Returns a command with the flags that most commands share.
pub(crate) fn shared_flags() -> Command {
    Output::augment_args(Database::augment_args(Command::new("shared")))
}

/// Moves the shared flags that precede the names of a command behind them.
pub(crate) fn reorder(
    mut command: &Command,
    words: impl Iterator<Item = OsString>,
) -> Vec<OsString> {
    let (shared, mut words, mut moved) = (shared_flags(), words.peekable(), Vec::new());
    let mut ordered = Vec::from_iter(words.next());
    while command.has_subcommands()
        && let Some(word) = words.peek().map(|it| it.to_string_lossy().into_owned())
    {
        let length =
            |flag: &Arg| 1 + usize::from(flag.get_action().takes_values() && !word.contains('='));
        if let Some(inner) = command.find_subcommand(&word) {
            command = inner;
            ordered.extend(words.next());
        } else if let Some(own) = find_flag(command, &word) {
            if !own.is_global_set() {
                break;
            }
            ordered.extend(words.by_ref().take(length(own)));
        } else if let Some(flag) = find_flag(&shared, &word) {
            moved.extend(words.by_ref().take(length(flag)));
        } else {
            break;
        }
    }
    ordered.into_iter().chain(moved).chain(words).collect()
}

fn find_flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let name = word.strip_prefix("--")?.split('=').next();
    command.get_arguments().find(|it| it.get_long() == name)
}
