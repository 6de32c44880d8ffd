//! Tests that the pages of every list hold exactly what the caller may see.

use compat_tests::cluster_command::{connect, describe_client, plan};
use compat_tests::ports::ReservedPort;
use compat_tests::server::ServerKind;
use compat_tests::suite::SkipReason;
use compat_tests::wire::{EPHEMERAL, op, request};
use serde_json::Value;

use super::cluster_commands::start_ensemble;
use super::{AUTHENTICATED_HEADERS, HOST_HEADER, create_private_znode, get, get_json};

/// The number of znodes in each of the three branches.
const BRANCH_LEN: usize = 150;

/// A list in the responses to one request.
struct List {
    request: String,
    field: &'static str,
    /// The prefix of its cursor parameters and of its position's field.
    prefix: &'static str,
}

impl List {
    /// Follows the cursors from one end to the other. Returns the paths, and the text of all pages.
    fn walk(&self, port: &ReservedPort, headers: &str, is_backward: bool) -> (Vec<String>, String) {
        let Self {
            request,
            field,
            prefix,
        } = self;
        let (parameter, link) = if is_backward {
            ("before", "previous")
        } else {
            ("after", "next")
        };
        let (mut pages, mut text) = (Vec::new(), String::new());
        let mut cursor = Some(String::new());
        while let Some(key) = cursor {
            let response = get_json(
                port,
                headers,
                &format!("{request}&{prefix}{parameter}={key}"),
            );
            let position = response[format!("{prefix}page")].clone();
            cursor = position[link].as_str().map(str::to_owned);
            text += &response.to_string();
            pages.push((
                position,
                response[field].as_array().expect("a list").clone(),
            ));
        }
        if is_backward {
            pages.reverse();
        }
        let total: usize = pages.iter().map(|(_, items)| items.len()).sum();
        let mut paths = Vec::new();
        for (position, items) in pages {
            // A count that included hidden items would let a caller guess their names.
            assert_eq!(position["start"], paths.len(), "{request}");
            assert_eq!(position["total"], total, "{request}");
            let path = |item: &Value| item.get("path").unwrap_or(item).as_str().map(str::to_owned);
            paths.extend(items.iter().filter_map(path));
        }
        (paths, text)
    }

    /// Asserts that each znode which a caller may see is listed `times` times, and no other.
    fn check(&self, port: &ReservedPort, all: &[String], times: usize) {
        for (headers, may_see_all) in [(HOST_HEADER, false), (AUTHENTICATED_HEADERS, true)] {
            let (mut listed, text) = self.walk(port, headers, false);
            let (backward, backward_text) = self.walk(port, headers, true);
            assert_eq!(listed, backward, "{}", self.request);
            assert_eq!(
                (text + &backward_text).contains("hidden"),
                may_see_all,
                "{}",
                self.request
            );
            listed.retain(|path| path.contains("leaf"));
            listed.sort();
            let visible = all
                .iter()
                .filter(|path| may_see_all || !path.contains("hidden"));
            let expected = visible.flat_map(|path| std::iter::repeat_n(path, times));
            assert!(listed.iter().eq(expected), "{}: {listed:?}", self.request);
        }
    }
}

pub(super) fn pages_hold_exactly_what_the_caller_may_see() -> Result<(), SkipReason> {
    let home = tempfile::tempdir().expect("create a temporary directory");
    let plan = plan(&[ServerKind::Oxkeeper; 3]).with_config("admin.consolePublicDetails", "true");
    let (ensemble, [port, ..]) = start_ensemble(&plan, home.path())?;
    let mut local = connect(ensemble.client_address(1));
    let mut ann = connect(ensemble.client_address(2));
    ann.authenticate("ann:secret");
    for path in ["/t", "/t/a", "/t/c"] {
        ann.create(path, b"", 0);
    }
    // The hidden paths sort between the others, across the end of the first page.
    create_private_znode(&mut ann, "/t/b", b"");
    let branch = |prefix| (0..BRANCH_LEN).map(move |number| format!("{prefix}-{number:03}"));
    let leaves = ["/t/a/leaf", "/t/b/hidden-leaf", "/t/c/leaf"].into_iter();
    let leaves = Vec::from_iter(leaves.flat_map(branch));
    let set_up = leaves.iter().enumerate().flat_map(|(index, path)| {
        // A path has a data watch, a child watch or both.
        let kinds = [
            op::GET_DATA,
            op::GET_CHILDREN,
            op::GET_DATA,
            op::GET_CHILDREN,
        ];
        let watches = [index % 3, index % 2].map(|kind| request::read(kinds[kind], path, true));
        [request::create(path, EPHEMERAL)]
            .into_iter()
            .chain(watches)
    });
    ann.pipeline(set_up).expect("the requests succeed");
    local.sync("/");

    let list = |request: &str, field, prefix| List {
        request: request.to_owned(),
        field,
        prefix,
    };
    let session = format!("session?id={}", describe_client(&mut ann).0);
    list(&session, "owns", "owns_").check(&port, &leaves, 1);
    list(&session, "watches", "watches_").check(&port, &leaves, 1);
    list("search?text=leaf", "paths", "").check(&port, &leaves, 1);

    // One transaction deletes all leaves, so pages end within it.
    ann.close();
    let mut ann = connect(ensemble.client_address(1));
    ann.authenticate("ann:secret");
    for path in ["/t/a", "/t/b", "/t/c", "/t"] {
        ann.delete(path);
    }
    list("history?path=/t", "changes", "").check(&port, &leaves, 2);

    for request in [
        "history?path=/t&after=0x1",
        "search?text=a&before=7:/a",
        "sessions?after=none",
        "children?path=/&after=a&before=b",
    ] {
        assert_eq!(get(&port, HOST_HEADER, request).status, 400, "{request}");
    }
    Ok(())
}
