//! Finds ACL entries for URI identities, which Apache ZooKeeper loads but never matches.

use ox_proto::path;
use ox_tree::DataTree;
use ox_tree::acl::is_uri_id;

/// Returns a warning with its remedy if any ACL names a URI identity.
pub(super) fn describe_entries(tree: &DataTree) -> Option<String> {
    let mut count = 0_usize;
    let mut example = None;
    let mut pending = vec![path::ROOT_PATH.to_owned()];
    while let Some(path) = pending.pop() {
        let Some(node) = tree.get_node(&path) else {
            continue;
        };
        pending.extend(node.child_names().map(|name| path::join_child(&path, name)));
        if node.acl().iter().any(|entry| is_uri_id(&entry.id)) {
            count += 1;
            example.get_or_insert(path);
        }
    }
    Some(format!(
        "Apache ZooKeeper and Oxkeeper 0.8 deny access through x509:URI: entries, which are in the \
         ACL of {} (znodes affected: {count})\n\
         remedy: stop the clients that create them. As a superuser, change each x509:URI:...:PERMS \
         entry to x509::PERMS with setAcl, and repeat the other entries of its ACL. All certificates \
         with an empty subject then share the znodes. 'oxkeeper export' lists the ACLs; see \
         docs/operating/tls.md",
        example?
    ))
}
