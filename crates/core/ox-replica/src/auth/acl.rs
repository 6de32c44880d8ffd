//! Validates the ACL of a create or setACL request, and expands `auth` to the client's identities.
//!
//! Source: `PrepRequestProcessor.fixupACL`; client-protocol.md 9.3.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ox_proto::{Acl, ErrorCode, Id, RawAcl};
use ox_tree::acl::{is_empty_subject_id, is_uri_id};

use crate::auth::AuthSettings;

/// The encoded size of an ACL entry in bytes, excluding the contents of its scheme and ID strings.
const ENTRY_OVERHEAD_BYTES: usize = 12;

/// Validates the ACL in a request, expands its `auth` entries to the client's identities `ids`, and
/// returns the ACL to store. Fails if the expansion would make the encoded ACL larger than about
/// `max_size` bytes. The result names a URI identity only with `uses_uri_identities`.
pub(crate) fn resolve_acl(
    settings: &AuthSettings,
    request_acl: Option<&[RawAcl]>,
    ids: &[Id],
    max_size: usize,
    uses_uri_identities: bool,
) -> Result<Vec<Acl>, ErrorCode> {
    let mut acl = Vec::new();
    let mut size = 0;
    let mut push = |acl: &mut Vec<Acl>, entry: Acl| {
        size += ENTRY_OVERHEAD_BYTES + entry.id.scheme.len() + entry.id.id.len();
        acl.push(entry);
        if size <= max_size {
            Ok(())
        } else {
            Err(ErrorCode::MarshallingError)
        }
    };
    let request_acl = request_acl.unwrap_or_default();
    if causes_null_pointer_exception_in_apache(request_acl) {
        return Err(ErrorCode::MarshallingError);
    }
    for entry in request_acl {
        let scheme = entry.scheme.as_deref().ok_or(ErrorCode::InvalidAcl)?;
        match (scheme, entry.id.as_deref()) {
            ("world", None) => return Err(ErrorCode::MarshallingError),
            ("world", Some("anyone")) => push(&mut acl, Acl::world(entry.perms))?,
            ("auth", _) => {
                // A client with a URI identity also has the empty subject. Only one is stored.
                let is_omitted = if uses_uri_identities && ids.iter().any(is_uri_id) {
                    is_empty_subject_id
                } else {
                    is_uri_id
                };
                let mut proven = ids
                    .iter()
                    .filter(|id| settings.is_authenticated(id) && !is_omitted(id));
                let first = proven.next().ok_or(ErrorCode::InvalidAcl)?;
                for id in [first].into_iter().chain(proven) {
                    push(
                        &mut acl,
                        Acl {
                            perms: entry.perms,
                            id: id.clone(),
                        },
                    )?;
                }
            }
            (scheme, Some(id)) if settings.is_valid_acl_id(scheme, id) => {
                let id = Id::new(scheme, id);
                if !uses_uri_identities && is_uri_id(&id) {
                    return Err(ErrorCode::InvalidAcl);
                }
                let perms = entry.perms;
                push(&mut acl, Acl { perms, id })?;
            }
            // Apache ZooKeeper passes the null ID to the provider, which does not expect it.
            (scheme, None) if settings.has_provider(scheme) => {
                return Err(ErrorCode::MarshallingError);
            }
            _ => return Err(ErrorCode::InvalidAcl),
        }
    }
    if acl.is_empty() {
        Err(ErrorCode::InvalidAcl)
    } else {
        drop_duplicates(&mut acl);
        Ok(acl)
    }
}

/// Returns the ACL to store if the request's ACL is a single `world:anyone` entry, and `None`
/// otherwise. This fast path for the common case reuses the request's allocations.
#[inline]
pub(crate) fn take_world_acl(request_acl: &mut Option<Vec<RawAcl>>) -> Option<Vec<Acl>> {
    let entries = request_acl.take_if(|entries| {
        matches!(&entries[..], [RawAcl { scheme: Some(scheme), id: Some(id), .. }]
            if scheme == "world" && id == "anyone")
    })?;
    let entries = entries.into_iter().map(|RawAcl { perms, scheme, id }| Acl {
        perms,
        id: Id::new(scheme.unwrap_or_default(), id.unwrap_or_default()),
    });
    Some(entries.collect())
}

/// Returns whether Apache ZooKeeper would throw a `NullPointerException` while checking this ACL
/// for duplicate entries. That check compares the permissions first, then the scheme, then the ID.
fn causes_null_pointer_exception_in_apache(request_acl: &[RawAcl]) -> bool {
    let (mut perms, mut schemes) = (BTreeSet::new(), BTreeSet::new());
    request_acl.iter().any(|entry| {
        let scheme = (entry.perms, entry.scheme.as_deref());
        let null = match (&entry.scheme, &entry.id) {
            (None, _) => perms.contains(&entry.perms),
            (Some(_), None) => schemes.contains(&scheme),
            (Some(_), Some(_)) => false,
        };
        perms.insert(entry.perms);
        schemes.insert(scheme);
        null
    })
}

/// Caches the results of one client's permission checks against long ACLs, because a request may
/// check the same ACL thousands of times. ACLs are keyed by memory address, so the cache holds a
/// reference to each: compaction may free an ACL between the steps of a read, and reuse its address.
#[derive(Debug, Default)]
pub(crate) struct AclPermissionCache(BTreeMap<(usize, i32), CachedPermission>);

#[derive(Debug)]
struct CachedPermission {
    is_allowed: bool,
    _acl: Arc<[Acl]>,
}

impl AclPermissionCache {
    /// The minimum number of entries that an ACL must have for its permission checks to be cached.
    const MIN_CACHED_ENTRIES: usize = 16;

    /// Clears the cache. Call this when the client changes.
    pub(crate) fn clear(&mut self) {
        // Clearing an empty map is not free, and it is almost always empty.
        if !self.0.is_empty() {
            self.0.clear();
        }
    }

    /// Returns whether `acl` grants `ids` any of the permissions in `perms`, like
    /// [`AuthSettings::has_permission`], but caches the result.
    pub(crate) fn has_permission(
        &mut self,
        settings: &AuthSettings,
        acl: &Arc<[Acl]>,
        perms: i32,
        ids: &[Id],
    ) -> bool {
        if acl.len() < Self::MIN_CACHED_ENTRIES {
            return settings.has_permission(acl, perms, ids);
        }
        let place = acl.as_ptr().addr();
        let allowed = self.0.entry((place, perms));
        let check = || CachedPermission {
            is_allowed: settings.has_permission(acl, perms, ids),
            _acl: Arc::clone(acl),
        };
        allowed.or_insert_with(check).is_allowed
    }
}

/// Removes exact duplicates, preserving order.
fn drop_duplicates(acl: &mut Vec<Acl>) {
    if acl.len() < 2 {
        return;
    }
    let mut seen = BTreeSet::new();
    let mut is_new = Vec::with_capacity(acl.len());
    for Acl { perms, id } in acl.iter() {
        is_new.push(seen.insert((*perms, id.scheme.as_str(), id.id.as_str())));
    }
    let mut is_new = is_new.into_iter();
    acl.retain(|_| is_new.next() == Some(true));
}

#[cfg(test)]
mod tests {
    use super::*;
    use ox_session::DigestAlgorithm;

    #[track_caller]
    fn assert_resolved_acl(
        request_acl: &[(i32, Option<&str>, Option<&str>)],
        ids: &[Id],
        expected: Result<&[Acl], ErrorCode>,
    ) {
        let settings = AuthSettings {
            digest: Some(DigestAlgorithm::Sha1),
            ..AuthSettings::default()
        };
        let request_acl: Vec<_> = request_acl
            .iter()
            .map(|(perms, scheme, id)| RawAcl {
                perms: *perms,
                scheme: scheme.map(str::to_owned),
                id: id.map(str::to_owned),
            })
            .collect();
        assert_eq!(
            resolve_acl(&settings, Some(&request_acl), ids, 1000, true).as_deref(),
            expected.as_ref().copied()
        );
    }

    #[test]
    fn empty_or_missing_acl_is_invalid() {
        assert_resolved_acl(&[], &[], Err(ErrorCode::InvalidAcl));
        assert_eq!(
            resolve_acl(&AuthSettings::default(), None, &[], 1000, true),
            Err(ErrorCode::InvalidAcl)
        );
    }

    #[test]
    fn duplicates_are_removed_and_permissions_are_preserved() {
        let world = (-1, Some("world"), Some("anyone"));
        assert_resolved_acl(&[world, world], &[], Ok(&[Acl::world(-1)]));
    }

    #[test]
    fn auth_expands_to_the_authenticated_identities() {
        let ids = [
            Id::new("ip", "127.0.0.1"),
            Id::new("digest", "a:b"),
            Id::new("super", ""),
        ];
        let own = Acl {
            perms: 31,
            id: Id::new("digest", "a:b"),
        };
        assert_resolved_acl(&[(31, Some("auth"), Some("whatever"))], &ids, Ok(&[own]));
        assert_resolved_acl(
            &[(31, Some("auth"), None)],
            &ids[..1],
            Err(ErrorCode::InvalidAcl),
        );
    }

    #[test]
    fn acl_that_expands_beyond_the_record_limit_is_rejected() {
        let ids: Vec<_> = (0..20)
            .map(|n| Id::new("digest", format!("u{n}:h")))
            .collect();
        let auth = (31, Some("auth"), None);
        let own = |id: &Id| Acl {
            perms: 31,
            id: id.clone(),
        };
        let all: Vec<_> = ids.iter().map(own).collect();
        assert_resolved_acl(&[auth], &ids, Ok(&all));
        let four = [1, 2, 3, 4].map(|perms| (perms, Some("auth"), None));
        assert_resolved_acl(&four, &ids, Err(ErrorCode::MarshallingError));
    }

    #[test]
    fn cache_is_keyed_by_acl_and_permission() {
        let settings = AuthSettings::default();
        let ids = [Id::new("digest", "u:h")];
        let list = |length, id: &str| -> Arc<[Acl]> {
            let id = Id::new("digest", id);
            let perms = Acl::READ;
            vec![Acl { perms, id }; length].into()
        };
        let (own, other, short) = (list(20, "u:h"), list(20, "v:h"), list(1, "u:h"));
        let mut acl_cache = AclPermissionCache::default();
        for _ in 0..2 {
            for (acl, perms, allowed) in [
                (&own, Acl::READ, true),
                (&own, Acl::WRITE, false),
                (&other, Acl::READ, false),
                (&short, Acl::READ, true),
            ] {
                assert_eq!(
                    acl_cache.has_permission(&settings, acl, perms, &ids),
                    allowed
                );
            }
        }
        assert!(Arc::strong_count(&own) > 1, "its address cannot be reused");
        acl_cache.clear();
        assert!(!acl_cache.has_permission(&settings, &own, Acl::READ, &[]));
    }

    #[test]
    fn malformed_entries_are_invalid() {
        for entry in [
            (31, None, Some("anyone")),
            (31, Some("world"), Some("nobody")),
            (31, Some("digest"), Some("user")),
            (31, Some("super"), Some("")),
            (31, Some("sasl"), Some("u")),
            (31, Some("sasl"), None),
        ] {
            assert_resolved_acl(&[entry], &[], Err(ErrorCode::InvalidAcl));
        }
    }

    #[test]
    fn acl_that_causes_npe_in_apache_returns_marshalling_error() {
        let marshalling_error = Err(ErrorCode::MarshallingError);
        for scheme in ["world", "digest", "ip"] {
            assert_resolved_acl(&[(31, Some(scheme), None)], &[], marshalling_error);
        }
        let world = (31, Some("world"), Some("anyone"));
        let auth = (31, Some("auth"), None);
        assert_resolved_acl(&[world, (31, None, Some("x"))], &[], marshalling_error);
        assert_resolved_acl(&[auth, auth], &[], marshalling_error);
        // The comparison stops at differing permissions or schemes.
        assert_resolved_acl(
            &[world, (1, None, Some("x"))],
            &[],
            Err(ErrorCode::InvalidAcl),
        );
        assert_resolved_acl(&[world, auth], &[], Err(ErrorCode::InvalidAcl));
    }
}
