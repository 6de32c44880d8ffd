//! The Rust code in the manual compiles. `cargo test` builds the examples that its pages link to.

mod snippets;

const PAGES: [&str; 2] = [
    include_str!("../../../docs/getting-started/embedding.md"),
    include_str!("../../../docs/getting-started/rust-client.md"),
];

fn without_indentation(code: &str) -> String {
    code.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

#[test]
fn every_snippet_of_the_manual_is_compiled() {
    let compiled = without_indentation(include_str!("documented_api/snippets.rs"));
    for page in PAGES {
        let blocks: Vec<_> = page.split("```rust\n").skip(1).collect();
        assert!(!blocks.is_empty());
        for block in blocks {
            let (snippet, _) = block.split_once("```").unwrap();
            assert!(
                compiled.contains(&without_indentation(snippet)),
                "documented_api/snippets.rs lacks:\n{snippet}"
            );
        }
    }
}
