//! Determines whether the members' tree digests agree.
//!
//! Only the result is published. Anyone may ask for the status, and successive digests would help
//! to guess the data of a znode.

/// A member's recent tree digests, each with its zxid, oldest first.
pub type DigestSamples = Vec<(i64, i64)>;

/// Returns the latest zxid for which both members have a digest, and whether those are equal.
pub fn compare_latest_digests(own: &[(i64, i64)], other: &[(i64, i64)]) -> Option<(i64, bool)> {
    own.iter().rev().find_map(|(zxid, digest)| {
        let index = other.binary_search_by_key(zxid, |(zxid, _)| *zxid).ok()?;
        Some((*zxid, other[index].1 == *digest))
    })
}

/// Compares each pair of members at their latest common zxid. A member disagrees if it differs from
/// more members than it matches. The result is `None` for a member that cannot be compared.
pub fn compare_digests(members: &[DigestSamples]) -> Vec<Option<bool>> {
    let assess = |(index, own): (usize, &DigestSamples)| {
        let others = members
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != index);
        let results: Vec<bool> = others
            .filter_map(|(_, other)| Some(compare_latest_digests(own, other)?.1))
            .collect();
        let matching = results.iter().filter(|is_match| **is_match).count();
        (!results.is_empty()).then_some(2 * matching >= results.len())
    };
    members.iter().enumerate().map(assess).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minority_disagrees_at_the_latest_common_zxid() {
        let ahead = vec![(128, 1), (256, 2), (300, 3)];
        let behind = vec![(128, 1), (256, 2)];
        let diverged = vec![(128, 1), (256, 9), (290, 9)];
        let members = [ahead.clone(), behind, diverged.clone(), vec![(7, 7)]];
        assert_eq!(
            compare_digests(&members),
            [Some(true), Some(true), Some(false), None]
        );
        assert_eq!(compare_digests(&[ahead, diverged]), [Some(false); 2]);
    }
}
