//! Checks that the modules of one parent do not import each other in a cycle.
//!
//! A module depends on a sibling if it, or one of its descendants, names a path in that sibling. A
//! name that an ancestor imports or re-exports counts for the module that it comes from. Test code
//! is exempt, and so is a reference to an item that the parent itself defines.

#![expect(clippy::unwrap_used, reason = "a panic is a test failure")]

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::path::Path;

/// The checked crates, relative to `crates`.
const CRATES: [&str; 2] = ["core/oxkeeper-server", "operations/ox-admin"];

/// The segments of a path, starting below the crate root.
type ItemPath = Vec<String>;

/// The source text of each module that has a file.
type Sources = BTreeMap<ItemPath, String>;

/// The siblings that each module depends on, each with the first reference to it.
type Graph = BTreeMap<ItemPath, BTreeMap<ItemPath, String>>;

#[test]
fn sibling_modules_form_no_cycle() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut report = String::new();
    for name in CRATES {
        let mut sources = Sources::new();
        read_sources(&crates.join(name).join("src"), &[], &mut sources);
        let graph = build_graph(&sources);
        assert!(!graph.is_empty(), "found no imports in {name}");
        for cycle in find_cycles(&graph) {
            report += &format!("{name}: {cycle}\n");
        }
    }
    assert!(report.is_empty(), "import cycles:\n{report}");
}

#[test]
fn cycle_is_reported_with_its_imports() {
    let cycles = find_cycles_in(&[
        ("", "mod a; mod b; mod c; pub use c::Third as Renamed;"),
        ("a", "use crate::{b::{self, Second}, Root};"),
        ("b", "mod inner;"),
        (
            "b::inner",
            "fn f(quote: char = '\"') { crate::Renamed::new() }",
        ),
        ("c", "#[cfg(test)] use std::fs; use super::a::*;"),
    ]);
    let expected = "a -> b -> c -> a\n  a uses b\n  b::inner uses c::Third::new\n  c uses a";
    assert_eq!(cycles, [expected]);
}

#[test]
fn cycle_between_submodules_is_reported() {
    let cycles = find_cycles_in(&[
        ("", "mod events;"),
        ("events", "mod a; mod b; use a::First; use self::b::Second;"),
        ("events::a", "use super::Second;"),
        ("events::b", "mod inline { use super::super::First; }"),
    ]);
    assert_eq!(cycles.len(), 1);
    assert!(cycles[0].starts_with("events::a -> events::b -> events::a\n"));
}

#[test]
fn comments_strings_tests_and_items_of_the_parent_are_not_imports() {
    let exempt = r##"
        use super::Root;
        /// See [`crate::a::First`].
        pub(crate) const TEXT: [&'static str; 2] = ["\" crate::a", r#"" crate::a"#];
        #[cfg(test)]
        mod tests { fn f() {} use crate::a::First; }
        #[cfg(test)]
        mod fixture;
    "##;
    let cycles = find_cycles_in(&[
        ("", "mod a; mod b; struct Root(a::First);"),
        ("a", "use crate::b::TEXT;"),
        ("b", exempt),
        ("b::fixture", "use crate::a::First;"),
    ]);
    assert_eq!(cycles, [""; 0]);
}

fn find_cycles_in(modules: &[(&str, &str)]) -> Vec<String> {
    let sources = modules.iter().map(|&(path, text)| {
        let path = path.split_terminator("::").map(str::to_owned);
        (path.collect(), text.to_owned())
    });
    find_cycles(&build_graph(&sources.collect()))
}

fn read_sources(dir: &Path, parent: &[String], sources: &mut Sources) {
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        let mut module = parent.to_vec();
        if !matches!(name, "lib" | "mod") {
            module.push(name.to_owned());
        }
        if path.is_dir() {
            read_sources(&path, &module, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            sources.insert(module, fs::read_to_string(&path).unwrap());
        }
    }
}

/// Splits source text into words, `::` and single characters, without comments and literals.
fn tokenize(mut text: &str) -> Vec<&str> {
    let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
    let mut tokens = Vec::new();
    while let Some(first) = text.chars().next() {
        if let Some(rest) = skip_comment_or_literal(text) {
            text = rest;
            continue;
        }
        let length = if is_word(first) {
            text.len() - text.trim_start_matches(is_word).len()
        } else if text.starts_with("::") {
            2
        } else {
            first.len_utf8()
        };
        let (token, rest) = text.split_at(length);
        if !first.is_whitespace() {
            tokens.push(token);
        }
        text = rest;
    }
    tokens
}

/// Returns the text after the comment, string or character literal with which `text` starts.
fn skip_comment_or_literal(text: &str) -> Option<&str> {
    if text.starts_with("//") {
        return Some(text.split_once('\n').map_or("", |(_, rest)| rest));
    }
    if text.starts_with("/*") {
        return Some(text.split_once("*/")?.1);
    }
    if let Some(raw) = text.strip_prefix('r').or(text.strip_prefix("br")) {
        let (hashes, body) = raw.split_at(raw.len() - raw.trim_start_matches('#').len());
        let (_, rest) = body.strip_prefix('"')?.split_once(&format!("\"{hashes}"))?;
        return Some(rest);
    }
    let mut letters = text.chars();
    let quote = letters.next()?;
    let is_character = quote == '\'' && (text.starts_with("'\\") || text.chars().nth(2)? == quote);
    if quote != '"' && !is_character {
        return None;
    }
    loop {
        let letter = letters.next()?;
        if letter == quote {
            return Some(letters.as_str());
        }
        if letter == '\\' {
            letters.next();
        }
    }
}

/// The modules of a crate and the paths that they name, without test code.
#[derive(Default)]
struct Modules {
    /// The paths in each module as they are written, each with the name that an import gives it.
    paths: BTreeMap<ItemPath, Vec<(ItemPath, Option<String>)>>,
}

impl Modules {
    /// Adds `module` and its descendants. `tokens` is its body.
    fn add<'a>(&mut self, module: &[String], mut tokens: &'a [&'a str], sources: &Sources) {
        let mut paths = Vec::new();
        loop {
            tokens = match tokens {
                [] => break,
                ["#", "[", "cfg", "(", "test", ")", "]", rest @ ..] => &rest[item_length(rest)..],
                ["mod", name, rest @ ..] => {
                    let child = [module, &[(*name).to_owned()]].concat();
                    let (body, rest) = rest.split_at(item_length(rest));
                    if body == [";"] {
                        self.add(&child, &tokenize(&sources[&child]), sources);
                    } else {
                        self.add(&child, body, sources);
                    }
                    rest
                }
                ["use", first, ..] if *first != "<" => {
                    parse_import(&tokens[1..], Vec::new(), &mut paths)
                }
                ["crate" | "super" | "self", "::", ..] => {
                    let (path, rest) = parse_path(tokens, Vec::new());
                    paths.push((path, None));
                    rest
                }
                [_, rest @ ..] => rest,
            };
        }
        self.paths.insert(module.to_vec(), paths);
    }

    /// Returns the absolute form of a path that is written in `module`, unless it leads to another
    /// crate. Follows the imports of `user`'s ancestors.
    fn resolve(&self, module: &[String], path: &[String], user: &[String]) -> Option<ItemPath> {
        let mut absolute = module.to_vec();
        for (index, segment) in path.iter().enumerate() {
            match segment.as_str() {
                "crate" => absolute.clear(),
                "super" => absolute.truncate(absolute.len() - 1),
                "self" => {}
                _ => {
                    absolute.push(segment.clone());
                    if self.paths.contains_key(&absolute) {
                        continue;
                    }
                    if index == 0 {
                        return None;
                    }
                    let owner = &absolute[..absolute.len() - 1];
                    if user.starts_with(owner)
                        && let Some((import, _)) = self.paths[owner]
                            .iter()
                            .find(|(_, name)| name.as_ref() == Some(segment))
                    {
                        absolute = self.resolve(owner, import, user)?;
                    }
                }
            }
        }
        Some(absolute)
    }
}

/// Returns the number of tokens up to and including the first `;` or `}` outside any brackets.
fn item_length(tokens: &[&str]) -> usize {
    let mut depth = 0;
    for (index, &token) in tokens.iter().enumerate() {
        match token {
            "{" | "(" | "[" => depth += 1,
            // An attribute on a field or a variant applies up to the end of the list.
            "}" | ")" | "]" if depth == 0 => return index,
            "}" | ")" | "]" => depth -= 1,
            _ => {}
        }
        if depth == 0 && matches!(token, ";" | "}") {
            return index + 1;
        }
    }
    tokens.len()
}

/// Appends the leading segments of `tokens` to `path`, and returns it with the remaining tokens.
fn parse_path<'a>(mut tokens: &'a [&'a str], mut path: ItemPath) -> (ItemPath, &'a [&'a str]) {
    while let [segment, rest @ ..] = tokens
        && segment.starts_with(|letter: char| letter.is_alphabetic() || letter == '_')
    {
        path.push((*segment).to_owned());
        match rest {
            ["::", rest @ ..] => tokens = rest,
            _ => return (path, rest),
        }
    }
    (path, tokens)
}

/// Adds each leaf of a `use` tree to `paths`, and returns the remaining tokens.
fn parse_import<'a>(
    tokens: &'a [&'a str],
    prefix: ItemPath,
    paths: &mut Vec<(ItemPath, Option<String>)>,
) -> &'a [&'a str] {
    let (path, mut tokens) = parse_path(tokens, prefix);
    let (name, rest) = match tokens {
        ["{", ..] => {
            while let ["{" | ",", rest @ ..] = tokens {
                tokens = match rest {
                    ["}", ..] => rest,
                    _ => parse_import(rest, path.clone(), paths),
                };
            }
            return &tokens[1..];
        }
        ["*", rest @ ..] => (None, rest),
        ["as", name, rest @ ..] => (Some((*name).to_owned()), rest),
        _ => (path.iter().rfind(|name| *name != "self").cloned(), tokens),
    };
    paths.push((path, name));
    rest
}

fn build_graph(sources: &Sources) -> Graph {
    let mut modules = Modules::default();
    modules.add(&[], &tokenize(&sources[&ItemPath::new()]), sources);
    let mut graph = Graph::new();
    for (module, paths) in &modules.paths {
        for (path, _) in paths {
            let Some(target) = modules.resolve(module, path, module) else {
                continue;
            };
            let Some(fork) = module
                .iter()
                .zip(&target)
                .position(|(own, other)| own != other)
            else {
                continue;
            };
            if modules.paths.contains_key(&target[..=fork]) {
                let siblings = graph.entry(module[..=fork].to_vec()).or_default();
                siblings
                    .entry(target[..=fork].to_vec())
                    .or_insert_with(|| format!("{} uses {}", module.join("::"), target.join("::")));
            }
        }
    }
    graph
}

/// Describes a shortest cycle through each module that is on one, unless an earlier cycle has it.
fn find_cycles(graph: &Graph) -> Vec<String> {
    let mut reported = BTreeSet::new();
    let mut cycles = Vec::new();
    for start in graph.keys() {
        if !reported.contains(start)
            && let Some(cycle) = find_shortest_cycle(graph, start)
        {
            let names: Vec<_> = cycle.iter().map(|module| module.join("::")).collect();
            let mut text = names.join(" -> ");
            for (from, to) in cycle.iter().zip(&cycle[1..]) {
                text += &format!("\n  {}", graph[*from][*to]);
            }
            cycles.push(text);
            reported.extend(cycle);
        }
    }
    cycles
}

/// Returns the modules of a cycle, with `start` at both ends.
fn find_shortest_cycle<'a>(graph: &'a Graph, start: &'a ItemPath) -> Option<Vec<&'a ItemPath>> {
    let mut visited = BTreeSet::new();
    let mut routes = VecDeque::from([vec![start]]);
    while let Some(route) = routes.pop_front() {
        let siblings = graph.get(*route.last()?);
        for next in siblings.into_iter().flat_map(BTreeMap::keys) {
            let longer = [route.as_slice(), &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if visited.insert(next) {
                routes.push_back(longer);
            }
        }
    }
    None
}
