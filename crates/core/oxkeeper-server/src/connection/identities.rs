//! Limits the number and total size of a connection's identities.
//!
//! A learner attaches all identities to each forwarded write. Invariant: they fit in a packet that
//! the leader accepts. Otherwise a single client could make the leader disconnect the learner.

use std::sync::Arc;

use ox_proto::Id;

/// The maximum number of ACL identities per connection. The number is limited because each identity
/// slows down every ACL check.
const MAX_IDENTITIES: usize = 256;

/// The encoded size of an identity, excluding its scheme and ID.
const ID_OVERHEAD_BYTES: usize = 8;

/// The size in bytes of the element count that precedes an encoded list of identities.
const COUNT_FIELD_BYTES: usize = 4;

/// Returns the identities in `ids` together with those in `new_ids`. Returns `None` if there would
/// be too many identities, or if their encoded size would exceed `max_bytes`, the maximum request
/// size.
pub(crate) fn extend_identities(
    ids: &[Id],
    new_ids: Vec<Id>,
    max_bytes: usize,
) -> Option<Arc<[Id]>> {
    let mut ids = ids.to_vec();
    for id in new_ids {
        if !ids.contains(&id) {
            ids.push(id);
        }
    }
    let bytes = ids.iter().fold(COUNT_FIELD_BYTES, |bytes, id| {
        bytes + ID_OVERHEAD_BYTES + id.scheme.len() + id.id.len()
    });
    (ids.len() <= MAX_IDENTITIES && bytes <= max_bytes).then(|| ids.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_id_of_length(length: usize) -> Id {
        Id::new("digest", "u".repeat(length))
    }

    #[test]
    fn identities_are_deduplicated_and_limited() {
        let mut ids: Arc<[Id]> = [].into();
        for length in 0..MAX_IDENTITIES {
            for _ in 0..2 {
                ids =
                    extend_identities(&ids, vec![digest_id_of_length(length)], usize::MAX).unwrap();
            }
        }
        assert_eq!(ids.len(), MAX_IDENTITIES);
        assert_eq!(
            extend_identities(&ids, vec![digest_id_of_length(MAX_IDENTITIES)], usize::MAX),
            None
        );
    }

    #[test]
    fn identities_fit_in_a_quorum_packet() {
        use ox_jute::Jute;
        use ox_proto::{PacketType, QuorumPacket};

        let limit = 1000;
        let ids = extend_identities(
            &[],
            vec![digest_id_of_length(400), digest_id_of_length(568)],
            limit,
        )
        .unwrap();
        let mut packet = QuorumPacket::without_data(PacketType::Request, QuorumPacket::NO_ZXID);
        packet.authinfo = Some(Arc::clone(&ids));
        let mut bytes = Vec::new();
        packet.encode(&mut bytes);
        assert!(QuorumPacket::parse(&bytes, limit).unwrap().is_some());
        assert!(QuorumPacket::parse(&bytes, limit - 1).is_err());
        assert_eq!(
            extend_identities(&ids, vec![digest_id_of_length(0)], limit),
            None
        );
    }
}
