use bytes::Bytes;
use ox_proto::{Acl, Id, SessionId, path};
use ox_tree::{MAX_TTL_MS, OwnerKind};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;

use super::*;
use crate::plan::{DesiredZnode, compare_paths_depth_first};

fn export_to_string(znodes: &[DesiredZnode]) -> String {
    let mut writer = ExportWriter::new(Vec::new());
    znodes.iter().for_each(|znode| writer.write(znode).unwrap());
    String::from_utf8(writer.finish().unwrap()).unwrap()
}

fn parse_export(text: &[u8]) -> Result<Vec<DesiredZnode>, ReadError> {
    ExportReader::new(text)?.collect()
}

fn make_znode(path: &str, data: &str) -> DesiredZnode {
    DesiredZnode {
        data: Some(Bytes::copy_from_slice(data.as_bytes())),
        ..DesiredZnode::empty(path.into())
    }
}

#[test]
fn export_matches_expected_text() {
    let digest = Acl {
        perms: Acl::ALL,
        id: Id::new("digest", "bob:X3rZ="),
    };
    let app = DesiredZnode {
        acl: vec![Acl::world(Acl::READ), digest],
        kind: OwnerKind::Container,
        sequence: 20,
        ..make_znode("/app", "")
    };
    let lock = DesiredZnode {
        kind: OwnerKind::Ephemeral(SessionId(7)),
        ..make_znode("/app/lock", "")
    };
    let key = DesiredZnode {
        data: Some(Bytes::from_iter(0..=57)),
        kind: OwnerKind::Ttl(5000),
        ..make_znode("/app/key", "")
    };
    let null = DesiredZnode {
        data: None,
        ..make_znode("/app/null", "")
    };
    let all = [
        app,
        make_znode("/app/C:\\ ", "no\n\n\tend"),
        make_znode("/app/conf", "a = 1 \r\nb = 2\n"),
        key,
        lock,
        null,
    ];
    let mut writer = ExportWriter::new(Vec::new());
    all.iter().for_each(|znode| writer.write(znode).unwrap());
    assert_eq!((writer.znodes, writer.ephemerals), (5, 1));
    let written = String::from_utf8(writer.finish().unwrap()).unwrap();
    let wanted = r"oxkeeper export 2

/app
container
sequence 20
acl world:anyone:r
acl digest:bob:X3rZ=:cdrwa

/app/C:\\\u{20}
| no
|
| 	end

/app/conf
\ a = 1 \r
| b = 2
|

/app/key
ttl 5000
base64 AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4
base64 OQ==

/app/null
null

end
";
    assert_eq!(written, wanted);
}

#[test]
fn documented_example_parses() {
    let page = include_str!("../../../../../docs/reference/export.md");
    let (_, rest) = page
        .split_once(&format!("```\n{EXPORT_HEADER_LINE}\n"))
        .unwrap();
    let (example, _) = rest.split_once("```").unwrap();
    let example = format!("{EXPORT_HEADER_LINE}\n{example}");
    assert_eq!(
        export_to_string(&parse_export(example.as_bytes()).unwrap()),
        example
    );
}

#[test]
fn parse_errors_name_the_line_and_cause() {
    for (body, line, why) in [
        ("", 1, "contains no znodes"),
        ("\nacl x", 3, "is not a valid znode path"),
        ("\n/a/\n", 3, "is not a valid znode path"),
        (
            "\n/a\n/b",
            4,
            "/b is not a descendant of /a, the root of the export",
        ),
        ("\n/a\n/a/b/c", 4, "/a/b, the parent of /a/b/c, is missing"),
        ("\n/a\n/a/c\n/a/b", 5, "/a/b must come before /a/c"),
        ("\n/a\n/a/b\n/a/b", 5, "duplicate znode /a/b"),
        ("\n/a\n| x\n\n| y", 6, "value, write |"),
        ("\n/a\n|x", 4, "expected a space"),
        ("\n/a\nx = 1", 4, "\"x = 1\" is neither a path"),
        ("\n/a\n<<<<<<< HEAD", 4, "\"<<<<<<< HEAD\" is neither"),
        ("\n/a\n\\ C:\\dir", 4, "invalid escape sequence \"\\\\dir\""),
        ("\n/a\n\\ \\u{d800}", 4, "invalid escape sequence"),
        ("\n/a\n| x\nbase64 AA==", 5, "a base64 line cannot follow"),
        ("\n/a\nnull\n| x", 5, "a text line cannot follow"),
        ("\n/a\nbase64 A", 4, "invalid base64"),
        ("\n/a\nacl bob:r", 4, "such as world:anyone:r"),
        ("\n/a\nacl world:anyone:x", 4, "the letters cdrwa"),
        ("\n/a\nsequence -1", 4, "must be between 0 and"),
        ("\n/a\nsequence 2147483648", 4, "must be between 0 and"),
        ("\n/a\nsequence 1\nsequence 2", 5, "only one sequence"),
        ("\n/a\nttl 0", 4, "a TTL must be between 1 and"),
        ("\n/a\nttl 1\ncontainer", 5, "only one container or ttl"),
    ] {
        let text = format!("{EXPORT_HEADER_LINE}\n{body}");
        let error_for = parse_export(text.as_bytes()).unwrap_err().to_string();
        assert!(error_for.contains(why), "{body:?}: {error_for}");
        let line = format!("line {line}: ");
        assert!(error_for.starts_with(&line), "{body:?}: {error_for}");
    }
    let error_for = |bytes: &[u8]| parse_export(bytes).unwrap_err().to_string();
    assert!(error_for(b"").contains("the first line must be"));
    assert!(error_for(b"oxkeeper export 3\n").contains("unsupported export format version 3"));
    assert!(error_for(b"\xff\xfeo\0x\0").contains("UTF-16"));
    assert!(error_for(b"oxkeeper export 1\n\n/a\n| \xe4\n").starts_with("line 4: the line is not"));
}

fn arb_text() -> impl Strategy<Value = String> {
    // Characters that are awkward for editors, terminals or the parser, mixed with arbitrary ones.
    let odd = prop::sample::select(
        "a\\/|: \t\r\n\u{b}\u{a0}\u{85}\u{feff}\u{202e}\u{2028}ü\u{1b}"
            .chars()
            .collect::<Vec<_>>(),
    );
    vec(prop_oneof![4 => odd, 1 => any::<char>()], 0..12).prop_map(String::from_iter)
}

fn arb_acl() -> impl Strategy<Value = Acl> {
    let perms = prop_oneof![0..=31, any::<i32>()];
    (perms, arb_text(), arb_text()).prop_map(|(perms, scheme, id)| Acl {
        perms,
        id: Id::new(&scheme, &id),
    })
}

fn arb_znode() -> impl Strategy<Value = DesiredZnode> {
    let open = Just(vec![Acl::world(Acl::ALL)]);
    let data = prop_oneof![
        Just(None),
        arb_text().prop_map(|text| Some(text.into_bytes())),
        vec(any::<u8>(), 0..200).prop_map(Some),
    ];
    let kind = prop_oneof![
        Just(OwnerKind::Persistent),
        Just(OwnerKind::Container),
        (1..=MAX_TTL_MS).prop_map(OwnerKind::Ttl),
    ];
    let acl = prop_oneof![open, vec(arb_acl(), 0..3)];
    let sequence = prop_oneof![Just(0), 0..=i32::MAX];
    (data, acl, kind, sequence).prop_map(|(data, acl, kind, sequence)| DesiredZnode {
        sequence,
        version: 0,
        path: String::new(),
        data: data.map(Bytes::from),
        acl,
        kind,
    })
}

/// Generates a tree with arbitrary znode names.
fn arb_tree() -> impl Strategy<Value = Vec<DesiredZnode>> {
    let name = arb_text().prop_filter("a name", |name| {
        path::is_valid(&format!("/{name}")) && !name.contains('/') && !name.is_empty()
    });
    let paths = btree_set(vec(name, 1..4), 0..8);
    (paths, vec(arb_znode(), 30)).prop_map(|(paths, znodes)| {
        let mut all = vec!["/top".to_owned()];
        for names in paths {
            let mut path = "/top".to_owned();
            for name in names {
                path = path::join_child(&path, &name);
                all.push(path.clone());
            }
        }
        all.sort_by(|a, b| compare_paths_depth_first(a, b));
        all.dedup();
        let znodes = all.into_iter().zip(znodes);
        znodes
            .map(|(path, znode)| DesiredZnode { path, ..znode })
            .collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn export_round_trips_despite_editor_changes(tree in arb_tree()) {
        let written = export_to_string(&tree);
        let lines: Vec<&str> = written.split('\n').collect();
        for line in &lines {
            prop_assert_eq!(line.trim_end(), *line);
        }
        let edited = [
            written.clone(),
            format!("\u{feff}{written}"),
            written.replace('\n', "\r\n"),
            written.trim_end().to_owned(),
            format!("{written}\n\n"),
            lines.iter().map(|&line| if line == "|" { "| " } else { line }).collect::<Vec<_>>().join("\n"),
        ];
        for edited in edited {
            prop_assert_eq!(&parse_export(edited.as_bytes()).unwrap(), &tree, "{}", edited);
        }
    }

    #[test]
    fn arbitrary_input_does_not_panic(body in vec(any::<u8>(), 0..100), text in arb_text()) {
        for bytes in [&body[..], text.as_bytes()] {
            let _ = parse_export(&[EXPORT_HEADER_LINE.as_bytes(), b"\n/a\n", bytes].concat());
            let _ = parse_export(bytes);
        }
    }
}

#[test]
fn truncated_export_is_rejected() {
    let intact = export_to_string(&[
        make_znode("/a", "one\ntwo"),
        make_znode("/a/b", ""),
        make_znode("/a/c", "3"),
    ]);
    assert_eq!(parse_export(intact.as_bytes()).unwrap().len(), 3);
    for length in 0..intact.len() - "\n".len() {
        assert!(
            parse_export(&intact.as_bytes()[..length]).is_err(),
            "{length}"
        );
    }
    let twice = intact.repeat(2);
    let error = parse_export(twice.as_bytes()).unwrap_err().to_string();
    assert!(error.contains("after the end of the export"), "{error}");
}

#[test]
fn comments_are_skipped_and_trailing_spaces_are_noticed() {
    let text = "oxkeeper export 1\n# top\n/a\n| 1\n# inside\n| # 2 \n\n# between\n/a/b\n\nend\n";
    let mut reader = ExportReader::new(text.as_bytes()).unwrap();
    let first = reader.next_znode().unwrap().unwrap();
    assert_eq!(first.data.unwrap(), "1\n# 2 ");
    assert_eq!(reader.first_padded_line(), Some(6));
    assert_eq!(reader.next_znode().unwrap().unwrap().path, "/a/b");
}

#[test]
fn long_text_lines_round_trip() {
    for unit in [
        "a",
        "é😀 ",
        "\\",
        "\u{1}\\ \u{10ffff}é\r",
        "\\\\\u{200b}u{41}",
    ] {
        for (shift, end) in (0..24).flat_map(|shift| [(shift, "x"), (shift, " ")]) {
            let line = "-".repeat(shift) + &unit.repeat(70_000 / unit.len()) + end;
            let tree = [make_znode("/a", &format!("{line}\n{line}"))];
            let text = export_to_string(&tree).replace('\n', "\r\n");
            let mut reader = ExportReader::new(text.as_bytes()).unwrap();
            let znode = reader.next_znode().unwrap().unwrap();
            assert!(znode == tree[0], "{unit:?} after {shift} bytes");
            assert_eq!(reader.first_padded_line(), None);
        }
    }
}

#[test]
fn oversized_line_is_rejected() {
    use std::io::{BufReader, Read, repeat};
    for (start, message) in [
        (
            "| ",
            "line 4: the data exceeds the maximum znode size of 256 MiB",
        ),
        ("/a/", "line 4: the line exceeds 32 MiB"),
        ("base64 ", "line 4: the line exceeds 32 MiB"),
    ] {
        let start = format!("{EXPORT_HEADER_LINE}\n\n/a\n{start}");
        let line = repeat(b'a').take(257 << 20);
        let mut reader = ExportReader::new(BufReader::new(start.as_bytes().chain(line))).unwrap();
        let error = reader.next_znode().unwrap_err().to_string();
        assert!(error.starts_with(message), "{error}");
    }
}
