//! Cross-realm paths: the realms that may lie between a client and a service.
//!
//! Invariant: a ticket that the KDC has not checked is accepted only if every realm that it passed
//! through is on the configured path. Source: RFC 4120 2.7 and 3.3.3.2; `KrbApReq` and `Realm` of JDK
//! 17.0.21.

use std::collections::BTreeMap;

use crate::messages::{DOMAIN_X500_COMPRESS, TransitedEncoding};
use crate::{Error, Principal, codes};

/// The maximum number of realms read from one `[capaths]` path.
const MAX_REALMS_PER_PATH: usize = 64;

/// The maximum number of characters of a transited realm's name that are included in an error
/// message.
const MAX_DISPLAY_LEN: usize = 200;

/// The `[capaths]` section of `krb5.conf`: the intermediate realms for cross-realm authentication,
/// keyed by client realm and then by service realm.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct CrossRealmPaths(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl CrossRealmPaths {
    pub(crate) fn add_path<'a>(
        &mut self,
        client: &str,
        service: &str,
        realms: impl Iterator<Item = &'a str>,
    ) {
        let paths = self.0.entry(client.to_owned()).or_default();
        let path = paths.entry(service.to_owned()).or_default();
        path.extend(
            realms
                .take(MAX_REALMS_PER_PATH - path.len())
                .map(str::to_owned),
        );
    }

    /// Returns the realms on the authentication path from the `client` realm to the `service`
    /// realm, excluding the latter. If `[capaths]` has no entry for the pair, the path follows the
    /// realm name hierarchy.
    pub(crate) fn find_realm_path<'a>(&'a self, client: &'a str, service: &'a str) -> Vec<&'a str> {
        let Some(paths) = self
            .0
            .get(client)
            .filter(|paths| paths.contains_key(service))
        else {
            return hierarchical_path(client, service);
        };
        // Built backwards, because the first intermediate realm may have an entry of its own.
        let (mut path, mut target) = (Vec::new(), service);
        while let Some(realms) = paths
            .get(target)
            .filter(|_| path.len() < MAX_REALMS_PER_PATH)
        {
            for realm in realms.iter().rev().map(String::as_str) {
                if ![".", client, service].contains(&realm) && !path.contains(&realm) {
                    path.push(realm);
                }
            }
            match path.last() {
                Some(&first) if first != target => target = first,
                _ => break,
            }
        }
        path.push(client);
        path.reverse();
        path
    }

    /// Validates the intermediate realms that the client's ticket passed through to reach the
    /// `service` realm.
    pub(crate) fn check_transited_realms(
        &self,
        transited: &TransitedEncoding,
        client: &Principal,
        service: &str,
    ) -> Result<(), Error> {
        if transited.contents.0.is_empty() {
            return Ok(());
        }
        let rejected = |reason: String| {
            Error::protocol(
                codes::NO_TRANSIT_PATH,
                format!("the ticket of {client} {reason}"),
            )
        };
        let names = str::from_utf8(&transited.contents.0).ok();
        let Some(names) = names.filter(|_| transited.tr_type == DOMAIN_X500_COMPRESS) else {
            return Err(rejected(
                "lists its transited realms in an unknown encoding".into(),
            ));
        };
        let allowed = self.find_realm_path(client.realm(), service);
        let mut realm = String::new();
        for name in names.split(',') {
            // A trailing dot abbreviates the previous name. As in the JDK, X.500 names, escapes and
            // omitted ranges are rejected.
            realm = if name.ends_with('.') {
                format!("{name}{realm}")
            } else {
                name.to_owned()
            };
            let is_plain = !name.is_empty() && !name.contains(['/', '\\', ' ']);
            if !is_plain || realm.ends_with('.') || !allowed.contains(&realm.as_str()) {
                let realm: String = realm.chars().take(MAX_DISPLAY_LEN).collect();
                return Err(rejected(format!(
                    "passed through the realm {realm:?}, which is not on the path from {} to \
                     {service}; if that realm is trusted, add it to [capaths] in krb5.conf",
                    client.realm()
                )));
            }
        }
        Ok(())
    }
}

/// Returns the hierarchical realm path: up from the realm `client` to the closest common ancestor,
/// then down to the parent of the realm `service`.
fn hierarchical_path<'a>(client: &'a str, service: &'a str) -> Vec<&'a str> {
    let ancestors = |realm: &'a str| {
        let parent = |realm: &&'a str| realm.split_once('.').map(|(_, parent)| parent);
        std::iter::successors(Some(realm), parent).collect::<Vec<_>>()
    };
    let (mut up, mut down) = (ancestors(client), ancestors(service));
    let mut common = None;
    while !up.is_empty() && up.last() == down.last() {
        common = up.pop();
        down.pop();
    }
    up.extend(common);
    up.extend(down.iter().rev());
    up.pop();
    up
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::KerberosOctetString;

    #[test]
    fn the_default_path_follows_the_hierarchy() {
        for (client, service, path) in [
            ("A.X.COM", "B.X.COM", "A.X.COM X.COM"),
            ("A.X.COM", "B.Y.ORG", "A.X.COM X.COM COM ORG Y.ORG"),
            ("A.B.X", "X", "A.B.X B.X"),
            ("X", "A.B.X", "X B.X"),
            ("A", "B", "A"),
            ("A.X", "A.X", ""),
        ] {
            assert_eq!(
                CrossRealmPaths::default()
                    .find_realm_path(client, service)
                    .join(" "),
                path
            );
        }
    }

    #[test]
    fn capaths_replace_the_hierarchy_and_may_be_chained() {
        let mut capaths = CrossRealmPaths::default();
        for (service, realms) in [
            ("B.X", "."),
            ("C", "B.X"),
            ("E", "C D"),
            ("F", "G"),
            ("G", "H"),
            ("H", "G F"),
        ] {
            capaths.add_path("A.X", service, realms.split(' '));
        }
        for (service, path) in [
            ("B.X", "A.X"),
            ("E", "A.X B.X C D"),
            ("F", "A.X H G"),
            ("OTHER.X", "A.X X"),
        ] {
            assert_eq!(capaths.find_realm_path("A.X", service).join(" "), path);
        }
    }

    #[test]
    fn every_transited_realm_must_be_on_the_path() {
        let client = Principal::parse("bob@A.B.X.COM", None).unwrap();
        let is_accepted = |tr_type, contents: &[u8]| {
            let contents = KerberosOctetString::new(contents);
            let transited = TransitedEncoding { tr_type, contents };
            let result =
                CrossRealmPaths::default().check_transited_realms(&transited, &client, "C.Y.ORG");
            result.is_ok()
        };
        for contents in ["", "X.COM", "COM,X.,B.,ORG,Y."] {
            assert!(is_accepted(1, contents.as_bytes()), "{contents}");
        }
        for contents in [
            "Z.COM",
            "COM,Z.",
            "COM,ORG,X.",
            "X.",
            ",",
            "COM,",
            " COM",
            "/COM",
            "com",
        ] {
            assert!(!is_accepted(1, contents.as_bytes()), "{contents}");
        }
        assert!(is_accepted(0, b""));
        assert!(!is_accepted(0, b"COM") && !is_accepted(1, b"\xff"));
    }
}
