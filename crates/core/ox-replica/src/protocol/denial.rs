//! Explains `NoAuth` by comparing the client's identities with the deciding ACL.

use ox_proto::{Acl, Id, OpCode, path};
use ox_tree::DataTree;
use ox_tree::acl::grants_permission;

/// Why an ACL has denied a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    /// The client's only identity was its address.
    Unauthenticated,
    /// The ACL permits the request to the client's digest user, but with another password.
    OtherPassword,
    /// The ACL permits the request to none of the client's identities.
    NotPermitted,
}

impl Denial {
    /// Explains the denial of `op` on `path`, unless `tree` does not show its reason.
    pub(super) fn find(
        op: OpCode,
        path: &str,
        ids: &[Id],
        tree: Option<&DataTree>,
    ) -> Option<Self> {
        if ids.iter().all(|id| id.scheme == "ip") {
            return Some(Self::Unauthenticated);
        }
        // The path of a sequential znode may end with a slash.
        let parent = || Some(&path[..path.rfind('/')?.max(1)]);
        let (path, permissions) = match op {
            OpCode::Create | OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl => {
                (parent()?, Acl::CREATE)
            }
            OpCode::Delete => (parent()?, Acl::DELETE),
            OpCode::SetData => (path, Acl::WRITE),
            OpCode::SetAcl => (path, Acl::ADMIN),
            OpCode::GetAcl => (path, Acl::READ | Acl::ADMIN),
            _ => (path, Acl::READ),
        };
        if !path::is_valid(path) {
            return None;
        }
        Self::compare(tree?.get_node(path)?.acl(), permissions, ids)
    }

    fn compare(acl: &[Acl], permissions: i32, ids: &[Id]) -> Option<Self> {
        // An earlier operation of the same multi, or a later authentication, has made the difference.
        if grants_permission(acl, permissions, ids) {
            return None;
        }
        let permitted = acl.iter().filter(|entry| entry.perms & permissions != 0);
        let mut users = permitted.filter_map(|entry| digest_user(&entry.id));
        Some(
            if users.any(|user| ids.iter().any(|id| digest_user(id) == Some(user))) {
                Self::OtherPassword
            } else {
                Self::NotPermitted
            },
        )
    }
}

fn digest_user(id: &Id) -> Option<&str> {
    let (user, _) = id.id.split_once(':')?;
    (id.scheme == "digest").then_some(user)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_is_blamed_only_if_the_user_has_the_permission() {
        let acl = [(Acl::WRITE, "ann:one"), (Acl::READ, "bob:one")].map(|(perms, id)| Acl {
            perms,
            id: Id::new("digest", id),
        });
        for (scheme, id, expected) in [
            ("digest", "ann:two", Some(Denial::OtherPassword)),
            ("digest", "bob:two", Some(Denial::NotPermitted)),
            ("digest", "bob:one", Some(Denial::NotPermitted)),
            ("sasl", "ann:two", Some(Denial::NotPermitted)),
            ("digest", "ann:one", None),
        ] {
            let found = Denial::compare(&acl, Acl::WRITE, &[Id::new(scheme, id)]);
            assert_eq!(found, expected, "{scheme}:{id}");
        }
    }
}
