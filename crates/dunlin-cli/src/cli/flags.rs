//! Generates the table that ends each command's section in `docs/cli.md`, and checks that the page has it.

use std::collections::{BTreeMap, HashMap};

use clap::{Arg, Command, CommandFactory as _};

use super::Cli;

const HEADER: &str = "| argument | description |\n|---|---|\n";

/// What the page's previous tables have shown.
#[derive(Default)]
struct Tables {
    /// The command that first showed each flag's row. Later commands refer to it.
    owners: HashMap<String, String>,
}

impl Tables {
    /// Returns a command's rows, and then each subcommand's below a row with its name.
    fn rows_with_subcommands(&mut self, name: &str, command: &Command) -> Vec<String> {
        let mut rows = self.rows(name, command);
        for subcommand in subcommands(command) {
            let name = format!("{name} {}", subcommand.get_name());
            let about = subcommand.get_about().map(ToString::to_string).unwrap_or_default();
            rows.push(format!("| **`{name}`** | {about}. |"));
            rows.extend(self.rows_with_subcommands(&name, subcommand));
        }
        rows
    }

    /// Returns a row for each of the command's own arguments, and one for those it shares with another.
    fn rows(&mut self, name: &str, command: &Command) -> Vec<String> {
        let mut rows = Vec::new();
        let mut shared: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for argument in command.get_arguments().filter(|argument| !argument.is_hide_set()) {
            let row = row(argument);
            let owner = self.owners.entry(row.clone()).or_insert_with(|| name.to_owned());
            match argument.get_long() {
                Some(long) if owner.as_str() != name => {
                    shared.entry(owner.clone()).or_default().push(format!("`--{long}`"));
                }
                _ => rows.push(row),
            }
        }

        for (owner, flags) in shared {
            let anchor = owner.split(' ').next().unwrap_or_default();
            rows.push(format!("| {} | Same as in [`{owner}`](#{anchor}). |", flags.join(", ")));
        }
        rows
    }
}

fn subcommands(command: &Command) -> Vec<&Command> {
    let mut shown: Vec<_> = command.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    shown.sort_by_key(|command| command.get_name());
    shown
}

fn row(argument: &Arg) -> String {
    let defaults: Vec<_> =
        argument.get_default_values().iter().map(|value| format!("`{}`", value.display())).collect();

    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    let mut sentences = vec![format!("{}.", help.trim_end_matches('.').replace('|', "\\|"))];
    let choices = argument.get_possible_values();
    if argument.get_action().takes_values() && !choices.is_empty() {
        let names: Vec<_> = choices.iter().map(|choice| format!("`{}`", choice.get_name())).collect();
        sentences.push(format!("One of {}.", names.join(", ")));
    }
    if !defaults.is_empty() {
        sentences.push(format!("Default: {}.", defaults.join(", ")));
    }
    if let Some(variable) = argument.get_env() {
        sentences.push(format!("Variable: `{}`.", variable.display()));
    }

    format!("| `{}` | {} |", syntax(argument), sentences.join(" "))
}

/// Returns an argument as a user types it, such as `-c, --config FILE`, or `[KEY]` if it can be left out.
fn syntax(argument: &Arg) -> String {
    let names: Vec<_> = argument.get_value_names().into_iter().flatten().map(ToString::to_string).collect();
    let value = names.join(" ");
    let Some(long) = argument.get_long() else {
        return if argument.is_required_set() { value } else { format!("[{value}]") };
    };

    let short = argument.get_short().map(|short| format!("-{short}, ")).unwrap_or_default();
    if argument.get_action().takes_values() {
        format!("{short}--{long} {value}")
    } else {
        format!("{short}--{long}")
    }
}

#[test]
fn the_flags_in_the_documentation_are_current() {
    // Building the command would copy each global flag to every subcommand.
    let cli = Cli::command();
    let page = include_str!("../../../../docs/cli.md");
    let mut tables = Tables::default();

    for command in subcommands(&cli) {
        let name = command.get_name();
        let table = format!("{HEADER}{}\n", tables.rows_with_subcommands(name, command).join("\n"));
        let heading = format!("{name}\n");
        let section = page.split("\n## ").find(|section| section.starts_with(&heading)).unwrap_or_default();
        assert!(section.ends_with(&table), "put this at the end of `## {name}` in docs/cli.md:\n{table}");
    }
}
