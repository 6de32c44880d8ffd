//! Checks that `commands.txt` covers every subcommand, its JSON form, and every script.

use std::fs;

use compat_tests::cache::repository_root;
use compat_tests::programs::expect_success;
use compat_tests::suite::SkipReason;

use super::tables::read_rows;

pub(super) fn every_subcommand_and_script_has_a_row() -> Result<(), SkipReason> {
    let rows = read_rows();
    let has_row = |name: &str, flag: &str| {
        let mut lines = rows.iter().map(|row| format!(" {} ", row.command));
        lines.any(|line| line.contains(&format!(" {name} ")) && line.contains(flag))
    };
    let mut missing = list_scripts();
    missing.retain(|script| !has_row(script, ""));
    let mut pending = list_top_level_subcommands();
    while let Some(name) = pending.pop() {
        let help = expect_success(&Vec::from_iter(["help"].into_iter().chain(name.split(' '))));
        pending.extend(list_nested_subcommands(&help).map(|nested| format!("{name} {nested}")));
        let has_json = help
            .lines()
            .any(|line| line.trim_start().starts_with("--json"));
        let flag = if has_json { " --json " } else { "" };
        if !has_row(&format!("oxkeeper {name}"), flag) {
            missing.push(format!("oxkeeper {name}{flag}"));
        }
    }
    assert!(
        missing.is_empty(),
        "add rows to commands.txt for {missing:?}"
    );
    Ok(())
}

fn list_scripts() -> Vec<String> {
    let files = fs::read_dir(repository_root().join("bin")).expect("list the directory");
    let names = files.map(|file| file.expect("read the entry").file_name());
    names
        .map(|name| name.to_string_lossy().into_owned())
        .collect()
}

/// Reads the variants of `Command`, because the help omits the hidden subcommands.
fn list_top_level_subcommands() -> Vec<String> {
    let source = fs::read_to_string(repository_root().join("crates/ox-cli/src/main.rs"));
    let source = source.expect("read the file");
    let (_, body) = source
        .split_once("\nenum Command {\n")
        .expect("the subcommands");
    let lines = body.lines().take_while(|line| *line != "}").map(str::trim);
    let variants = lines.filter(|line| line.starts_with(char::is_uppercase));
    variants.map(to_kebab_case).collect()
}

fn to_kebab_case(variant: &str) -> String {
    let mut name = String::new();
    for letter in variant.chars().take_while(char::is_ascii_alphanumeric) {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('-');
        }
        name.push(letter.to_ascii_lowercase());
    }
    name
}

fn list_nested_subcommands(help: &str) -> impl Iterator<Item = &str> {
    let section = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let lines = section.take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !["", "help"].contains(name))
}
