//! Renders `docs/reference/configuration.md` from the key table.

use super::definition::{DefaultValue, Key, KeySection, KeySource, SupportLevel, ValueType};
use super::table::{DOCUMENTED_NAME_TO_ACTUAL_KEY, KEY_SECTIONS};

/// Renders the configuration reference page as Markdown.
pub(crate) fn render_reference_page() -> String {
    let mut page = include_str!("introduction.md").to_owned();
    for (section, keys) in KEY_SECTIONS {
        page += &format!("\n## {}\n\n", section.title);
        if !section.introduction.is_empty() {
            page += &format!("{}\n\n", section.introduction);
        }
        page +=
            "| Key | Set in | Type | Default | Description |\n| --- | --- | --- | --- | --- |\n";
        page.extend(keys.iter().map(|key| render_table_row(section, key)));
    }
    page += "\n## Names in the ZooKeeper manual\n\n\
             The ZooKeeper manual lists these settings under names that neither server reads.\n\n\
             | Name in the manual | Key |\n| --- | --- |\n";
    page.extend(
        DOCUMENTED_NAME_TO_ACTUAL_KEY
            .iter()
            .map(|(label, key)| format!("| `{label}` | `{key}` |\n")),
    );
    page
}

fn render_table_row(section: &KeySection, key: &Key) -> String {
    let prefixes = if section.client_only {
        &["zookeeper."]
    } else {
        section.prefixes
    };
    let names = prefixes.iter().map(|prefix| format!("`{prefix}{key}`"));
    let names = Vec::from_iter(names).join("<br>");
    let place = match key.place {
        _ if section.client_only => "client",
        KeySource::File => "file",
        KeySource::Property => "both",
        KeySource::Flag => "`-D`",
    };
    let kind = match key.kind {
        ValueType::Bool => "boolean",
        ValueType::Int => "integer",
        ValueType::Float => "number",
        ValueType::Port => "port",
        ValueType::Path => "path",
        ValueType::Text => "string",
        ValueType::List => "list",
    };
    let default = match key.default {
        DefaultValue::Unset => String::new(),
        DefaultValue::Value(value) => format!("`{value}`"),
        DefaultValue::Derived(description) => description.to_owned(),
    };
    let status = match key.support {
        SupportLevel::Supported | SupportLevel::Conditional(_) | SupportLevel::Family => "",
        SupportLevel::Accepted
        | SupportLevel::Ignored
        | SupportLevel::Unimplemented
        | SupportLevel::IgnoredInEnsemble => "**Ignored:** ",
        SupportLevel::Rejected | SupportLevel::RejectedWithTls => "**Rejected:** ",
    };
    let description = key.description.replace('|', "\\|");
    format!("| {names} | {place} | {kind} | {default} | {status}{description} |\n")
}
